//! The agent daemon: runs the task host, the scheduler session and the observer until shutdown.

use super::calls;
use super::fetch::BundleSource;
use super::forwarder::Supervisor;
use super::host::{HostConfig, HostError, SupportMonitor, TaskHost, offered_ports, with_causes};
use super::observe::{self, Observer};
use super::resources::{self, ResourceSpec};
use super::session::{self, AgentKey, Drain, SessionConfig, SessionStatus, Timing};
use super::stop;
use crate::read_policy::StoredReadPolicy;
use crate::timeouts;
use aurora_access::Access;
use aurora_base::rng::Rng;
use aurora_model::{AgentSession, Attribute, ObserverPort, Resources};
use aurora_net::http1::Listeners;
use aurora_net::rt::{self, Notified, Shutdown};
use aurora_net::tls::ServerTls;
use futures_lite::{FutureExt, future};
use std::fs;
use std::io;
use std::net::{SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use thiserror::Error;

const DEFAULT_OBSERVER_PORT: u16 = 1338;

/// Settings of an agent.
#[derive(Clone, Debug)]
pub struct AgentOptions {
    /// Configuration of the task host.
    pub host: HostConfig,
    /// The schedulers' peer addresses, `host:port`; never empty.
    pub schedulers: Vec<String>,
    /// The shared agent key.
    pub key: AgentKey,
    /// Resources for tasks; unset ones are detected.
    pub resources: ResourceSpec,
    /// CPU and memory for revocable tasks, in addition to `resources`.
    pub revocable: Resources,
    /// Host attributes in addition to `host`.
    pub attributes: Vec<Attribute>,
    /// Listen address of the observer; `None` disables it.
    pub observer: Option<SocketAddr>,
    /// TLS configuration of the observer; `None` serves plain HTTP.
    pub observer_tls: Option<ServerTls>,
    /// Access control for the observer.
    pub access: Arc<Access>,
    /// Whether tasks are killed when the agent stops. Otherwise they keep running.
    pub kill_tasks_on_exit: bool,
    /// Controls draining of the host.
    pub drain: Drain,
    /// Session timeouts.
    pub timing: Timing,
}

/// Failure to start an agent.
#[derive(Debug, Error)]
pub enum AgentError {
    /// The work directory cannot be used.
    #[error("{}", with_causes(.0))]
    Host(#[from] HostError),
    /// The work directory cannot be inspected.
    #[error("cannot stat {path}: {source}")]
    WorkDir {
        /// Path of the work directory.
        path: String,
        /// The underlying error.
        source: io::Error,
    },
    /// The original of this work directory is connected.
    #[error(
        "this agent is a copy of a running one. From its next start on, it is a new host without the original's tasks \
         and data pins"
    )]
    Duplicate,
}

/// Runs an agent until `exit`. Its tasks keep running, unless the host shuts down or the options require otherwise.
/// Calls `report` with a status line once the agent has recovered its tasks, and whenever its connection changes.
///
/// # Errors
///
/// The work directory is unusable, in use, or a copy of a connected agent's.
pub async fn run(
    mut options: AgentOptions,
    exit: Shutdown,
    mut report: impl FnMut(&str),
) -> Result<(), AgentError> {
    let (work_dir, hostname) = (options.host.work_dir.clone(), options.host.hostname.clone());
    let kill_limit = options.host.kill_wait + options.host.stop_timeout + timeouts::KILL_ALL_SLACK;
    let docker_socket = Some(options.host.containers.docker_socket.clone());
    let executor = options.host.executor_path.clone();
    let bundles = BundleSource::new(options.key.clone());
    options.host.bundles = Some(bundles.clone());
    let (host, reports) = TaskHost::open(options.host.clone())?;
    options.key.open_host(&work_dir);
    let mut forwarder = Supervisor::new(&work_dir, executor, options.key.clone(), &host);
    let config = session_config(&options, &host, &mut forwarder).await?;
    host.ports().watch(config.ports.clone());
    options.drain.open(&work_dir);
    warn_if_draining(&options);
    let mut status = SessionStatus::new(options.drain.clone(), host.disk_space(), docker_socket);
    status.missing_users = host.missing_users();
    status.ports = host.ports();
    status.read_policy = StoredReadPolicy::open(&work_dir);
    let image_store = options.host.containers.image_store(&work_dir);
    status.support = SupportMonitor::probe(&work_dir, &image_store, host.cgroup_error());
    status
        .support
        .probe_view(&options.host.executor_path, host.tasks_dir());
    host.adapt_to_quickstart(&mut status.support);
    status.work_dir = Some(work_dir.clone());
    bundles.follow(&status);
    let (trigger, shutdown) = Shutdown::new();
    let observer_fiber = options.observer.map(|address| {
        let observer = Observer::new(work_dir.clone(), hostname.clone(), status.clone());
        let observer = observer.with_access(options.access);
        let tls = options.observer_tls;
        if let Some(tls) = &tls {
            host.report_certificate(tls.clone());
        }
        rt::spawn(
            "observer",
            serve_observer(address, tls, observer, shutdown.clone()),
        )
    });
    let call_fiber = calls::run(
        host.clone(),
        config.key.clone(),
        config.timing,
        status.clone(),
        shutdown.clone(),
    );
    let call_fiber = rt::spawn("task calls", call_fiber);
    report(&format!("Connecting; {} tasks found", host.reports().len()));
    let reporting = report_status(status.clone(), exit.clone(), report);
    let (routing, duplicate) = (status.routing.clone(), status.duplicate.listen());
    let session = session::run(host.clone(), reports.clone(), config, status, shutdown);
    let stopping = stop::close_session_on_exit(exit, &options.drain, &host, kill_limit, trigger);
    let edge = forwarder.edge.clone();
    let edge = edge.run(&work_dir, &options.host.settings, &host);
    let forwarding = async { match forwarder.run(&routing).or(edge).await {} };
    let serving = future::zip(session, stopping).or(forwarding).or(reporting);
    unless_duplicate(serving, duplicate, &work_dir).await?;
    call_fiber.join().await;
    if options.kill_tasks_on_exit {
        stop::kill_tasks_after_session(&host, &reports, kill_limit).await;
    }
    if options.kill_tasks_on_exit || options.drain.is_host_shutting_down() {
        forwarder.stop().await;
    }
    if let Some(observer_fiber) = observer_fiber {
        observer_fiber.join().await;
    }
    log::info!("agent {} stopped", host.agent_id());
    Ok(())
}

/// Ends a copy, which would otherwise take over as soon as its original restarts.
async fn unless_duplicate<T>(
    serving: impl Future<Output = T>,
    duplicate: Notified,
    work_dir: &Path,
) -> Result<T, AgentError> {
    let is_duplicate = async {
        duplicate.await;
        None
    };
    if let Some(served) = async { Some(serving.await) }.or(is_duplicate).await {
        return Ok(served);
    }
    let path = work_dir.to_owned();
    crate::host::disown(work_dir).map_err(|source| HostError::File { path, source })?;
    Err(AgentError::Duplicate)
}

fn warn_if_draining(options: &AgentOptions) {
    if options.drain.is_on() {
        log::warn!("this host is draining and offers no resources; send SIGUSR2 to resume");
    }
}

/// Reports every change of the connection until `exit`. Never returns.
async fn report_status<T>(
    status: SessionStatus,
    exit: Shutdown,
    mut report: impl FnMut(&str),
) -> T {
    let reporting = async {
        loop {
            let change = status.summary_change();
            let summary = status.summary();
            if !summary.is_empty() {
                report(&summary);
            }
            change.await;
        }
    };
    exit.wait().or(reporting).await;
    future::pending().await
}

/// Detects and logs the resources that this host offers.
async fn session_config(
    options: &AgentOptions,
    host: &TaskHost,
    forwarder: &mut Supervisor,
) -> Result<SessionConfig, AgentError> {
    let (work_dir, hostname) = (&options.host.work_dir, &options.host.hostname);
    let (mut total, ports) = resources::detect(&options.resources, work_dir);
    let link_port = forwarder.open_link(&ports).await;
    let ports = offered_ports(&ports, &link_port.into_iter().collect());
    total.ports = ports.count();
    if let (_, Some(error)) = options.key.candidates() {
        log::error!("{error}; waiting for a copy of the scheduler's agent.key at -agent_key_file");
    }
    let session = AgentSession(Rng::from_os().next_u64());
    log::info!(
        "agent {} on {hostname} offers {} cpus, {} MB ram, {} MB disk, {} ports",
        host.agent_id(),
        total.cpus.as_cores(),
        total.ram_mb,
        total.disk_mb,
        total.ports
    );
    Ok(SessionConfig {
        schedulers: options.schedulers.clone(),
        key: options.key.clone(),
        session,
        work_dir_identity: work_dir_identity(work_dir)?,
        work_dir: work_dir.to_str().map(str::to_owned),
        host: hostname.clone(),
        total,
        ports,
        attributes: resources::with_host(options.attributes.clone(), hostname),
        revocable: options.revocable,
        observer: observer_port(options.observer),
        link_port,
        timing: options.timing,
    })
}

fn observer_port(observer: Option<SocketAddr>) -> ObserverPort {
    match observer.map(|address| address.port()) {
        Some(DEFAULT_OBSERVER_PORT) => ObserverPort::Default,
        // An ephemeral port appears only in the agent's log.
        None | Some(0) => ObserverPort::Disabled,
        Some(port) => ObserverPort::At(port),
    }
}

/// Serves the observer. If the port is in use, the agent runs without it and retries until the port is free.
async fn serve_observer(
    address: SocketAddr,
    tls: Option<ServerTls>,
    observer: Observer,
    shutdown: Shutdown,
) {
    let scheme = ServerTls::scheme(tls.as_ref());
    let mut is_logged = false;
    loop {
        let bound =
            TcpListener::bind(address).and_then(|listener| Ok((listener.local_addr()?, listener)));
        match bound {
            Ok((address, listener)) => {
                log::info!("observer listening on {scheme}://{address}/");
                return observe::serve(Listeners::tcp(listener, tls), observer, shutdown).await;
            }
            Err(error) if !is_logged => {
                is_logged = true;
                log::error!(
                    "observer cannot listen on {address}: {error}; tasks are unaffected, retrying every \
                     {:?}. Use -observer_port to choose another port",
                    timeouts::OBSERVER_BIND_RETRY_DELAY
                );
            }
            Err(_) => {}
        }
        let stopped = rt::timeout(timeouts::OBSERVER_BIND_RETRY_DELAY, shutdown.wait());
        if stopped.await.is_ok() {
            return;
        }
    }
}

/// Identifies this copy of the work directory: a copied directory has a different inode, and another host a different
/// boot ID.
fn work_dir_identity(work_dir: &Path) -> Result<String, AgentError> {
    let meta = fs::metadata(work_dir).map_err(|source| AgentError::WorkDir {
        path: work_dir.display().to_string(),
        source,
    })?;
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default();
    Ok(format!("{}/{}/{}", boot.trim(), meta.dev(), meta.ino()))
}
