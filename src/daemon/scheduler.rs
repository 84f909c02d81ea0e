//! `aurora-scheduler`: the scheduler daemon.

use super::advertise::{advertise, register_metrics};
use super::awaited_members::AwaitedMembers;
use super::cluster_source::LogCluster;
use super::exit::{self, Failure};
use super::flags::{SCHEDULER_FLAGS, SchedulerPlan, Values, help};
use super::log_group::Group;
use super::notify::Notifier;
use super::services::Services;
use super::settings::LiveSettings;
use super::{
    discovery, hardening, health, held_ports, join, local_socket, logging, open_files, replica_key,
    signals,
};
use crate::daemon::timeouts;
use async_channel::Receiver;
use aurora_api::{Api, TokenIssuer};
use aurora_base::address::HostPort;
use aurora_base::rng::Rng;
use aurora_base::{stats, version};
use aurora_discovery::endpoints::EndpointRegistry;
use aurora_discovery::webhook::{Counters, Webhook};
use aurora_driver::embedded::{EmbeddedDriver, TaskCalls};
use aurora_driver::mesos::{self, MesosDriver, MesosOptions};
use aurora_mesos_calls::MesosCalls;
use aurora_model::AgentId;
use aurora_net::Protocol;
use aurora_net::http1::{Drained, Limits, Listeners};
use aurora_net::keyring::Keyring;
use aurora_net::keys::SecretKey;
use aurora_net::listener::PeerListener;
use aurora_net::rt::{self, Backlog, Fiber, Shutdown, ShutdownTrigger};
use aurora_net::tls::ServerTls;
use aurora_protocol::driver::{Driver, DriverEvent};
use aurora_replog::{LogEvent, LogHandle, NetworkSetup, Role, Standing};
use aurora_routes::{ForwardOptions, HttpState, Operator, TaskPeers};
use aurora_scheduler::bundles::Bundles;
use aurora_scheduler::coordinator;
use aurora_scheduler::keys::Keys;
use aurora_scheduler::{Handle, RunError};
use futures_lite::FutureExt;
use futures_lite::future::Boxed;
use nix::sys::signal::Signal;
use std::io::Write;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::net::UnixListener;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

/// Capacity of the scheduler loop's command queue.
const QUEUE: usize = 4096;

/// Runs the daemon until it receives a stop signal or hits a fatal error.
///
/// # Errors
///
/// Returns a one-line message for the operator and an exit status for the supervisor.
pub(crate) fn run(args: &[String], out: &mut dyn Write) -> Result<(), Failure> {
    held_ports::close_inherited();
    let flags = Values::parse(SCHEDULER_FLAGS, args)?.with_join_file()?;
    if flags.help {
        let purpose =
            "Schedules services, batch jobs and cron jobs on the agents that connect to it.";
        write!(
            out,
            "{}",
            help("aurora-scheduler", purpose, SCHEDULER_FLAGS)
        )?;
        return Ok(());
    }
    let (flags, ignored) = flags.with_libprocess(&|name| std::env::var(name).ok())?;
    let mut plan = SchedulerPlan::new(&flags, None)?;
    plan.warnings.extend(ignored);
    let signals = signals::listen()?;
    logging::start(plan.log_level)?;
    if plan.exits_with_parent && !signals::follow_parent() {
        return Ok(());
    }
    hardening::mask_secrets(&flags);
    hardening::disable_core_dumps();
    for warning in flags.warnings().into_iter().chain(plan.warnings.clone()) {
        log::warn!("{warning}");
    }
    for (name, value) in flags.effective() {
        log::debug!("flag -{name}={value}");
        stats::global().text(&format!("flag_{name}"), &value);
    }
    if flags.text("max_schedule_attempts_per_sec").is_none() {
        // COMPAT: this flag had a default, so its metric exists without it and parses as a number.
        stats::global().text("flag_max_schedule_attempts_per_sec", "Infinity");
    }
    let result = rt::block_on(start(&flags, plan, signals));
    logging::flush();
    result
}

/// `users` are the settings that refer to the port.
fn bind_error(
    flag: &'static str,
    users: &'static str,
    address: SocketAddr,
) -> impl Fn(std::io::Error) -> Failure {
    move |error| {
        let remedy = if error.kind() == std::io::ErrorKind::PermissionDenied {
            "allow privileged ports (see install.md)"
        } else {
            "free the port"
        };
        Failure::new(format!(
            "cannot listen on {address}: {error}; {remedy}, or choose another one with -{flag}=PORT and set it in \
             {users} too"
        ))
    }
}

/// Handler for `/quitquitquit` and `/abortabortabort`.
struct Stop(ShutdownTrigger);

impl Operator for Stop {
    fn quit(&self) {
        log::info!("shutdown requested over HTTP");
        self.0.fire();
    }

    // Exits immediately, without running any shutdown hooks.
    fn abort(&self) {
        logging::flush();
        std::process::exit(i32::from(exit::OK));
    }
}

/// Routes task calls to agents.
#[derive(Clone)]
enum Peers {
    Mesos(Arc<MesosCalls>),
    Own(TaskCalls),
}

impl Peers {
    fn new(own: TaskCalls, mesos: Option<&MesosDriver>, services: &Services) -> Arc<Self> {
        let handle = services.scheduler.clone();
        let calls = mesos.map(|driver| MesosCalls::new(driver, move || handle.tables()));
        Arc::new(calls.map_or(Self::Own(own), |calls| Self::Mesos(Arc::new(calls))))
    }
}

impl TaskPeers for Peers {
    fn call(
        &self,
        agent: AgentId,
        call: Vec<u8>,
        limit: Duration,
    ) -> Boxed<std::io::Result<Vec<u8>>> {
        let peers = self.clone();
        Box::pin(async move {
            match peers {
                Self::Mesos(calls) => calls
                    .call(&agent, &call, limit)
                    .await
                    .map_err(std::io::Error::other),
                Self::Own(calls) => {
                    let response = calls.call(&agent, call, limit).await;
                    response.map_err(std::io::Error::other)
                }
            }
        })
    }
}

/// Discovers the other replicas if necessary, then serves. Health checks succeed during discovery.
async fn start(
    flags: &Values,
    plan: SchedulerPlan,
    signals: Receiver<Signal>,
) -> Result<(), Failure> {
    let http = held_ports::listen("http_port", plan.http).map_err(bind_error(
        "http_port",
        "clusters.json",
        plan.http,
    ))?;
    let (Some(discovery), Some((key, _))) = (&plan.discovery, &plan.replica_key) else {
        return serve(plan, http, signals).await;
    };
    let (done, is_done) = Shutdown::new();
    let reason = "the scheduler is waiting for its peers in ZooKeeper";
    let health =
        aurora_routes::serve_opening(listeners(&http, None, &plan)?, reason, is_done.clone());
    let health = rt::spawn("http while discovering", health);
    let stopped = async {
        stop_on_signal(signals.clone(), done.clone())
            .or(is_done.wait())
            .await;
        None
    };
    let notifier = Notifier::from_env();
    let group = async { Some(discovery.join(key, &notifier).await) }
        .or(stopped)
        .await;
    let was_stopped = is_done.is_fired();
    done.fire();
    health.join().await?;
    match group.transpose()? {
        // Discovery may have replaced the keys.
        Some(group) if !was_stopped => {
            serve(SchedulerPlan::new(flags, Some(group))?, http, signals).await
        }
        _ => Ok(()),
    }
}

async fn serve(
    mut plan: SchedulerPlan,
    http: TcpListener,
    signals: Receiver<Signal>,
) -> Result<(), Failure> {
    let (mut peers, advertised) = bind(&mut plan, &http)?;
    let access = super::flags::open_access(&plan.access)?;
    let local = local_socket::open(plan.local_socket.as_deref())?;
    let replica_key = plan.replica_key.as_ref().map(|(key, _)| key.clone());
    let (keyring, keys) = replica_key::open_keys(&mut plan)?.unzip();
    let network = keyring.clone().map(|it| log_network(it, &mut peers));
    let notifier = Notifier::from_env();
    let opening = open_log(listeners(&http, local.as_ref(), &plan)?, &plan, network);
    let (log, log_events) = notifier.during(&reading_status(&plan), opening).await?;
    let forwarding = forwarding(&plan, replica_key.clone(), &mut peers, &log);
    let bundles = Bundles::open(plan.bundles.clone(), log.clone(), replica_key);
    let backups = plan.backups.start(&bundles)?;
    let (trigger, shutdown) = Shutdown::new();
    // Orders issued before the loop exits must still reach the agents.
    let (last_orders, orders_end) = Shutdown::new();
    let (agents, key) = (peers.route(Protocol::Agent), plan.agents_key.0.clone());
    let calls = TaskCalls::start(key.clone(), peers.route(Protocol::Calls), shutdown.clone());
    let (own, own_events) = EmbeddedDriver::start(key, agents, plan.driver, orders_end);
    // With a Mesos master, our own agents see this scheduler as having no leader.
    let (mesos, scheme) = (plan.mesos.clone(), ServerTls::scheme(plan.tls.as_ref()));
    let mesos = mesos.map(|(it, _)| MesosDriver::new(with_webui_url(it, scheme, &advertised.http)));
    let (driver, events) = choose_driver(mesos.as_ref(), (own.clone(), own_events.clone()));
    let settings = LiveSettings::new(&plan, advertised.url(&plan), &log);
    let (handle, running) = aurora_scheduler::start(
        loop_options(&plan, &advertised, keys.clone(), &settings),
        log.clone(),
        log_events,
        driver,
        events,
        shutdown.clone(),
    );
    aurora_scheduler::usage::collect(&handle, Arc::new(own.clone()));
    let keep = |it| replica_key::keep(it, &mut peers, &handle, &log, &shutdown);
    let keeper = keyring.zip(keys).map(keep);
    let cluster = LogCluster::new(&log, &handle, &bundles, settings.api.clone(), keeper);
    calls.follow_cluster(Arc::clone(&cluster) as _);
    // ORDER: agents trust a scheduler that reports no cluster ID.
    own.follow_cluster(Arc::clone(&cluster) as _, shutdown.clone());
    if let Some((mesos, _)) = &mesos {
        mesos.set_confirm(confirm(&handle));
    }
    let services = Services {
        scheduler: handle,
        log,
        access,
        agents: own.clone(),
        backups,
        bundles,
        cluster,
        settings,
        shutdown,
    };
    serve_peers(peers, &plan, &advertised, &services, calls.clone());
    watch(&plan, &services, notifier);
    let address = http.local_addr()?;
    let (live, advertising) = start_discovery(&mut plan, address.port(), &services);
    log::info!("serving {scheme}://{address}, agents on {}", plan.peers);
    let state = HttpState {
        live,
        forwarding,
        tasks: Peers::new(calls.clone(), mesos.as_ref().map(|it| &it.0), &services),
        ..http_state(&plan, advertised, &services, calls, &trigger)
    };
    let http = Listeners::tcp(http, plan.tls.clone()).and_unix(local);
    let server = serve_http(http, state, services.shutdown.clone());
    rt::spawn("signals", stop_on_signal(signals, trigger.clone())).detach();
    let ended = running.join().await;
    // Whatever stopped the loop, everything else must stop too.
    trigger.fire();
    last_orders.fire();
    finish(server, advertising, &services, plan.group.take()).await;
    ended.or_else(|error| outcome(&error, &plan, &services.log))
}

/// Binds the peer port. The log's address defaults to the bound peer port.
fn bind(
    plan: &mut SchedulerPlan,
    http: &TcpListener,
) -> Result<(PeerListener, Advertised), Failure> {
    let peers = held_ports::listen("peer_port", plan.peers)
        .and_then(|it| PeerListener::new(it, open_files::peer_limits()))
        .map_err(bind_error(
            "peer_port",
            "the scheduler addresses of all agents and peers",
            plan.peers,
        ))?;
    let advertised = Advertised {
        http: format!("{}:{}", plan.hostname, http.local_addr()?.port()),
        agents: format!("{}:{}", plan.hostname, peers.local_addr()?.port()),
    };
    if plan.log.address.is_empty() {
        plan.log.address.clone_from(&advertised.agents);
    }
    announce(plan);
    Ok((peers, advertised))
}

/// Adds the routes for files and joining hosts, and starts accepting peers.
fn serve_peers(
    mut peers: PeerListener,
    plan: &SchedulerPlan,
    advertised: &Advertised,
    services: &Services,
    calls: TaskCalls,
) {
    let (bundles, handle, shutdown) = (&services.bundles, &services.scheduler, &services.shutdown);
    let downloads = (peers.route(Protocol::AgentFiles), plan.agents_key.0.clone());
    let copies = peers.route(Protocol::ReplicaFiles);
    bundles.relay_builds(handle.clone(), call_agent(calls));
    bundles.start(handle.clone(), downloads, copies, shutdown.clone());
    let join = join_server(plan, advertised, services);
    rt::spawn("join", join.run(peers.route(Protocol::Join))).detach();
    rt::spawn("peer listener", peers.run(shutdown.clone())).detach();
}

/// Returns the log's routes on the peer port.
fn log_network(keyring: Arc<Keyring>, peers: &mut PeerListener) -> NetworkSetup {
    NetworkSetup {
        keyring,
        replicas: peers.route(Protocol::Replica),
        operators: peers.route(Protocol::Control),
    }
}

/// Configures forwarding to the leader's address in the log, which, unlike its `-hostname`, every member is known to
/// reach.
fn forwarding(
    plan: &SchedulerPlan,
    replica_key: Option<SecretKey>,
    peers: &mut PeerListener,
    log: &LogHandle,
) -> Option<ForwardOptions> {
    let log = log.clone();
    Some(ForwardOptions {
        key: replica_key?,
        incoming: peers.route(Protocol::Forward),
        leader_address: Arc::new(move || {
            let mut members = log.ensemble().members.into_iter();
            Some(members.find(|it| it.role == Role::Leader)?.address)
        }),
        includes_api_clients: plan.forwards_api_requests,
    })
}

/// Serves the API and web UI until `shutdown`, and reloads the security file when it changes.
fn serve_http(
    listeners: Listeners,
    state: HttpState,
    shutdown: Shutdown,
) -> Fiber<std::io::Result<Drained>> {
    let following = Arc::clone(&state.access).follow(shutdown.clone());
    rt::spawn("security file", following).detach();
    let limits = Limits {
        drain_timeout: timeouts::HTTP_DRAIN,
        ..Limits::default()
    };
    rt::spawn(
        "http",
        aurora_routes::serve(listeners, state, limits, shutdown),
    )
}

/// Completes the shutdown after the loop has exited.
async fn finish(
    server: Fiber<std::io::Result<Drained>>,
    advertising: Option<Fiber<()>>,
    services: &Services,
    group: Option<Group>,
) {
    if let Err(error) = server.join().await {
        log::warn!("the HTTP server failed: {error}");
    }
    if let Some(advertising) = advertising {
        advertising.join().await;
    }
    services.log.close().await;
    let access = Arc::clone(&services.access);
    let keeper = group.map(|group| group.keeper);
    rt::unblock(move || (access.audit.close(), drop(keeper))).await;
    log::info!("stopped");
}

/// Selects the Mesos driver if a master is configured, and the embedded driver otherwise.
fn choose_driver(
    mesos: Option<&(MesosDriver, Backlog<DriverEvent>)>,
    own: (EmbeddedDriver, Backlog<DriverEvent>),
) -> (Arc<dyn Driver>, Backlog<DriverEvent>) {
    match mesos {
        Some((mesos, events)) => (Arc::new(mesos.clone()), events.clone()),
        None => (Arc::new(own.0), own.1),
    }
}

/// The addresses at which other hosts reach this scheduler.
struct Advertised {
    http: String,
    agents: String,
}

impl Advertised {
    fn url(&self, plan: &SchedulerPlan) -> String {
        let scheme = ServerTls::scheme(plan.tls.as_ref());
        let http = HostPort::parse_with_port(&self.http).map(|it| it.to_string());
        format!("{scheme}://{}", http.unwrap_or_default())
    }
}

fn announce(plan: &SchedulerPlan) {
    log::info!(
        "starting aurora-scheduler {}: cluster {}, log {}{}",
        version::version(),
        plan.cluster,
        plan.log.path.display(),
        match plan.log.peers.join(", ") {
            peers if peers.is_empty() => String::new(),
            peers => format!(", members {peers}"),
        }
    );
}

/// Clones the listeners for use until the log is open.
fn listeners(
    http: &TcpListener,
    local: Option<&UnixListener>,
    plan: &SchedulerPlan,
) -> std::io::Result<Listeners> {
    let local = local.map(UnixListener::try_clone).transpose()?;
    Ok(Listeners::tcp(http.try_clone()?, plan.tls.clone()).and_unix(local))
}

/// Opens the log. Reading and verifying it may take a long time, so health checks are served in the meantime to keep
/// monitors from treating the scheduler as unhealthy.
async fn open_log(
    port: Listeners,
    plan: &SchedulerPlan,
    network: Option<NetworkSetup>,
) -> Result<(LogHandle, Receiver<LogEvent>), Failure> {
    let (opened, is_opened) = Shutdown::new();
    let alive = aurora_routes::serve_opening(port, "the scheduler is reading its log", is_opened);
    let alive = rt::spawn("http while opening", alive);
    let (options, has_key) = (plan.log.clone(), network.is_some());
    let open = || aurora_replog::open(options, network, Rng::from_os());
    let log = match rt::unblock(move || catch_unwind(AssertUnwindSafe(open))).await {
        Ok(Ok(log)) => log,
        Ok(Err(error)) => return Err(plan.backups.open_failure(&error)),
        Err(panic) => return Err(plan.backups.panic_failure(&*panic)),
    };
    if !has_key && log.0.has_other_voters() {
        // Fails with the advice for a missing key.
        replica_key::load(None, &plan.log.path, true)?;
    }
    opened.fire();
    alive.join().await?;
    Ok(log)
}

/// Adds this scheduler's web UI URL, which the master's UI links to.
fn with_webui_url(mut options: MesosOptions, scheme: &str, http: &str) -> MesosOptions {
    options.framework["webui_url"] = format!("{scheme}://{http}").into();
    options
}

/// Returns a callback that confirms leadership through the log and reads the framework ID.
fn confirm(handle: &Handle) -> mesos::Confirm {
    let handle = handle.clone();
    Arc::new(move || {
        let handle = handle.clone();
        Box::pin(async move {
            let tables = handle.read().await.ok()?;
            let framework = tables.framework_id().map(str::to_owned);
            Some(mesos::Leadership { framework })
        })
    })
}

fn loop_options(
    plan: &SchedulerPlan,
    advertised: &Advertised,
    keys: Option<Arc<Keys>>,
    settings: &Arc<LiveSettings>,
) -> aurora_scheduler::Options {
    // Mesos agents do not use the key.
    let agents_key = plan.mesos.is_none().then_some(&plan.agents_key.1);
    let health = settings.health.clone();
    let allowed = move || health.get().allowed_addresses.clone();
    aurora_scheduler::Options {
        coordinators: Some(coordinator::start(
            &plan.cluster,
            plan.coordinator_timeout,
            allowed,
        )),
        engine: plan.engine.clone(),
        queue: QUEUE,
        address: advertised.http.clone(),
        agents_address: advertised.agents.clone(),
        agents_key: agents_key.cloned(),
        keys,
        max_leading: plan.max_leading,
        awaits_master: plan.mesos.as_ref().map(|(_, delay)| *delay),
        settings: Some(Arc::clone(settings) as _),
    }
}

/// Starts the background tasks that monitor the log's members, that back up the cluster, and that report to the service
/// manager.
fn watch(plan: &SchedulerPlan, services: &Services, notifier: Notifier) {
    let (handle, log, shutdown) = (&services.scheduler, &services.log, &services.shutdown);
    super::backups::start_periodic_backups(services);
    super::cluster_backup::start(plan, services);
    stats::global().text("agent_key_fingerprint", &plan.agents_key.0.fingerprint());
    let waiting = AwaitedMembers::new(log.clone(), &plan.log);
    rt::spawn(
        "waiting",
        waiting.clone().log_periodically(shutdown.clone()),
    )
    .detach();
    let advice = aurora_base::advice::initialize_log(Some(&plan.log.path), waiting.has_peers());
    let following = notifier.follow(handle.clone(), advice, waiting, shutdown.clone());
    rt::spawn("service manager", following).detach();
    start_metrics(plan, handle, log);
}

/// Starts service discovery, the webhook and the ZooKeeper advertisement. Returns the endpoint registry, and the task
/// that removes the ZooKeeper entry at shutdown.
fn start_discovery(
    plan: &mut SchedulerPlan,
    port: u16,
    services: &Services,
) -> (Arc<EndpointRegistry>, Option<Fiber<()>>) {
    let (handle, shutdown) = (&services.scheduler, &services.shutdown);
    let live = Arc::<EndpointRegistry>::default();
    let webhook = plan.webhook.take().map(Webhook::start);
    let following = discovery::follow(handle.clone(), live.clone(), webhook, shutdown.clone());
    rt::spawn_dedicated("discovery", following).detach();
    let endpoint = (plan.hostname.clone(), port);
    let scheme = ServerTls::scheme(plan.tls.as_ref());
    let advertising = plan.advertisement.take().map(|mut advertisement| {
        // Clients use the endpoint name as the URL scheme.
        if advertisement.endpoint == "http" {
            advertisement.endpoint = scheme.to_owned();
        }
        let advertising = advertise(advertisement, endpoint, handle.clone(), shutdown.clone());
        rt::spawn("zookeeper", advertising)
    });
    (live, advertising)
}

/// Starts the tasks that update metrics.
fn start_metrics(plan: &SchedulerPlan, handle: &Handle, log: &LogHandle) {
    register_metrics();
    drop(Counters::global());
    let (wanted, interval) = plan.sla_metrics.clone();
    let sla = aurora_scheduler::publish_sla(handle.clone(), wanted, interval);
    rt::spawn("sla statistics", sla).detach();
    let (tasks, slots) = plan.usage_intervals;
    let usage = aurora_scheduler::publish_usage(handle.clone(), tasks);
    rt::spawn("usage statistics", usage).detach();
    let slots = aurora_scheduler::publish_slots(handle.clone(), slots);
    rt::spawn("slot statistics", slots).detach();
    rt::spawn("log statistics", publish_log(log.clone())).detach();
}

/// Returns the server that reports this scheduler's URL and flags to joining hosts.
fn join_server(plan: &SchedulerPlan, advertised: &Advertised, services: &Services) -> join::Server {
    join::Server {
        scheduler: services.scheduler.clone(),
        log: services.log.clone(),
        access: Arc::clone(&services.access),
        agent_key: plan.agents_key.0.clone(),
        replica_key: plan.replica_key.as_ref().map(|(key, _)| key.clone()),
        cluster: plan.cluster.clone(),
        url: advertised.url(plan),
        flags: join::shared_flags(&plan.flags),
    }
}

/// Starts the health monitor, and connects the API and the pages to the scheduler.
fn http_state(
    plan: &SchedulerPlan,
    advertised: Advertised,
    services: &Services,
    calls: TaskCalls,
    trigger: &ShutdownTrigger,
) -> HttpState {
    let health = health::start(plan, services);
    let issuer = plan.replica_key.as_ref().map(|(key, _)| TokenIssuer {
        replica_key: key.clone(),
        address: advertised.agents,
    });
    let api = Api::new(services.scheduler.clone(), plan.api.clone())
        .with_members(Arc::clone(&services.cluster) as _)
        .with_keys(services.cluster.keys.clone())
        .with_health(health.clone())
        .with_inspection(call_agent(calls))
        .with_token_issuer(issuer)
        .with_settings(Arc::clone(&services.settings) as _)
        .with_backups(services.backups.clone())
        .with_bundles(services.bundles.clone())
        .with_secret_cipher(plan.engine.secret_cipher.clone())
        .with_access(Arc::clone(&services.access));
    let cluster = Arc::clone(&services.cluster);
    HttpState {
        public_networks: Arc::new(move || cluster.public_networks()),
        backups: Some(aurora_routes::BackupSource {
            backups: services.backups.clone(),
            scheduler: services.scheduler.clone(),
        }),
        bundles: Some(services.bundles.clone()),
        tls: plan.tls.clone(),
        commit: super::COMMIT,
        usage: services.scheduler.usage().clone(),
        members: Some(Arc::clone(&services.cluster) as _),
        health,
        log_levels: Arc::new(logging::Levels),
        scheme: ServerTls::scheme(plan.tls.as_ref()),
        access: Arc::clone(&services.access),
        cors_origin: plan.cors_origin.clone(),
        trusted_proxies: plan.trusted_proxies.clone(),
        uses_mesos: plan.mesos.is_some(),
        tiers: plan.api.rules.tiers.clone(),
        ..HttpState::new(
            plan.cluster.clone(),
            advertised.http,
            Arc::new(services.scheduler.clone()),
            Arc::new(api),
            Arc::new(Stop(trigger.clone())),
        )
    }
}

/// Returns the process outcome for a scheduler loop that exited with `error`.
fn outcome(error: &RunError, plan: &SchedulerPlan, log: &LogHandle) -> Result<(), Failure> {
    let status = match error {
        RunError::Restored => {
            log::warn!("a recovery was committed: restart the scheduler to apply it");
            return Ok(());
        }
        RunError::Replay(_) => {
            return Err(plan.backups.replay_failure(error, log.has_other_voters()));
        }
        RunError::Poisoned(_) => exit::LOG_POISONED,
        RunError::Refused(_) => exit::LOG_REJECTED,
        RunError::Append(_) | RunError::Replaced(_) => exit::NOT_LEADER,
        RunError::Driver(_)
        | RunError::NotRegistered
        | RunError::Outdated(_)
        | RunError::SourceEnded(_) => exit::FAILED,
    };
    Err(Failure::with_status(error.to_string(), status))
}

async fn stop_on_signal(signals: Receiver<Signal>, trigger: ShutdownTrigger) {
    while let Ok(signal) = signals.recv().await {
        if signal == Signal::SIGHUP {
            continue;
        }
        log::info!("{signal}: stopping the scheduler");
        trigger.fire();
    }
}

/// Publishes the log's metrics under upstream's names.
async fn publish_log(log: LogHandle) {
    let registry = stats::global();
    loop {
        let activity = log.on_activity();
        let stats = log.stats();
        let show = |name: &str, value: u64| {
            registry
                .gauge(name)
                .set(i64::try_from(value).unwrap_or(i64::MAX));
        };
        let is = |standing| u64::from(log.standing() == standing);
        show("scheduler_log_voter", is(Standing::Voter));
        show("scheduler_log_learner", is(Standing::Learner));
        show("scheduler_log_removed", is(Standing::Removed));
        show("scheduler_log_entries_written", stats.appends);
        show("scheduler_log_bytes_written", stats.append_bytes);
        let kept = stats.learned.saturating_sub(stats.first);
        show("scheduler_log_un_snapshotted_transactions", kept);
        let nanos = stats.commit_nanos_total;
        show("scheduler_log_native_commit_nanos_total", nanos);
        let nanos = stats.commit_nanos_last;
        show("scheduler_log_native_commit_nanos_last", nanos);
        let nanos = stats.commit_nanos_max;
        show("scheduler_log_native_commit_nanos_max", nanos);
        show("scheduler_log_native_commit_events", stats.commits);
        show("scheduler_log_native_first_position", stats.first);
        show("scheduler_log_native_learned_position", stats.learned);
        show("scheduler_log_native_disk_bytes", stats.disk_bytes);
        activity.await;
        rt::tick(timeouts::LOG_METRICS_INTERVAL).await;
    }
}

fn call_agent(calls: TaskCalls) -> aurora_scheduler::bundles::CallAgent {
    Box::new(move |agent, call, limit| {
        let calls = calls.clone();
        Box::pin(async move {
            calls
                .call(&agent, call, limit)
                .await
                .map_err(std::io::Error::other)
        })
    })
}

fn reading_status(plan: &SchedulerPlan) -> String {
    let path = plan.log.path.display();
    format!("Reading and verifying the log at {path}")
}
