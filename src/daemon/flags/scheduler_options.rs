//! Converts the scheduler's flags to options. Supported flags are read only in this module and its siblings.

use super::access::{access, local_socket, lockout_warning, unused_security_file, warning};
use super::mesos::{check_driver, check_without_master, mesos_options};
use super::networks::{networks, open_by_default_at, public_networks};
use super::shared::{address, certificate_name_warning, hostname, listen_address, log_level, tls};
use super::{Values, containers, zookeeper};
use crate::daemon::advertise::Advertisement;
use crate::daemon::backups::BackupPlan;
use crate::daemon::exit::Failure;
use crate::daemon::log_group::{Group, PeerDiscovery};
use crate::daemon::{agents_key, log_tool, replica_key, tier_config};
use aurora_access::AccessOptions;
use aurora_agent::session::Timing;
use aurora_api::{ApiConfig, ExposeRules};
use aurora_base::backoff::Backoff;
use aurora_base::config_file;
use aurora_base::sync::Live;
use aurora_discovery::webhook::WebhookConfig;
use aurora_driver::embedded::EmbeddedOptions;
use aurora_driver::mesos::{MesosOptions, Transport, is_own_executor};
use aurora_engine::EngineOptions;
use aurora_engine::RevocableRules;
use aurora_executor::flags::ExecutorFlags;
use aurora_model::tier::Tiers;
use aurora_model::{ExecutorSetup, MilliCpus, Resources};
use aurora_net::keys::SecretKey;
use aurora_net::tls::ServerTls;
use aurora_policy::cron::Zone;
use aurora_policy::flapping::Flapping;
use aurora_policy::placement::OfferOrder;
use aurora_policy::sla::{Metric, MetricSelection, SlaRules};
use aurora_policy::validate::{ContainerType, EnvironmentRule, IsolationPolicy, Rules};
use aurora_replog::{FILES_DIRECTORY, LogOptions, Peers};
use aurora_routes::TrustedProxies;
use aurora_scheduler::AgentsKey;
use aurora_scheduler::backups::{BackupDirectory, BackupOptions};
use aurora_scheduler::bundles::BundleOptions;
use log::LevelFilter;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

/// The validated settings of the scheduler.
pub(crate) struct SchedulerPlan {
    pub cluster: String,
    pub hostname: String,
    /// Whether the flags name other schedulers, or a way to find them.
    pub has_peers: bool,
    pub http: SocketAddr,
    /// The certificate of the HTTP port, if it serves HTTPS.
    pub tls: Option<ServerTls>,
    pub peers: SocketAddr,
    pub log: LogOptions,
    /// Set while the replicas still have to be discovered. The plan is then rebuilt, with the group.
    pub discovery: Option<PeerDiscovery>,
    /// This replica's entry for the others, if they use ZooKeeper discovery.
    pub group: Option<Group>,
    /// The replicas' key, and its path.
    pub replica_key: Option<(SecretKey, PathBuf)>,
    pub agents_key: (SecretKey, AgentsKey),
    pub engine: EngineOptions,
    pub driver: EmbeddedOptions,
    pub api: ApiConfig,
    pub access: AccessOptions,
    /// The Unix socket for local clients.
    pub local_socket: Option<PathBuf>,
    pub cors_origin: Option<String>,
    pub forwards_api_requests: bool,
    /// The reverse proxies whose `X-Forwarded-*` headers are trusted.
    pub trusted_proxies: TrustedProxies,
    pub coordinator_timeout: Duration,
    pub sla_metrics: (MetricSelection, Duration),
    /// The intervals at which consumption and empty slots are counted.
    pub usage_intervals: (Duration, Duration),
    pub max_leading: Duration,
    pub backups: BackupPlan,
    pub bundles: BundleOptions,
    /// The Mesos driver's options and the registration timeout, if a master is configured.
    pub mesos: Option<(MesosOptions, Duration)>,
    /// The webhook for task state changes.
    pub webhook: Option<WebhookConfig>,
    pub health: super::health::HealthOptions,
    /// The leader's advertisement in ZooKeeper, if configured.
    pub advertisement: Option<Advertisement>,
    pub log_level: LevelFilter,
    /// Whether the scheduler exits when its parent process exits.
    pub exits_with_parent: bool,
    /// All flags, for joining schedulers and for the cluster's backups.
    pub flags: Values,
    /// Warnings about settings without effect.
    pub warnings: Vec<String>,
}

/// Binding does not detect this while systemd holds the port.
fn check_distinct(http: SocketAddr, peers: SocketAddr) -> Result<(), Failure> {
    let overlaps =
        http.ip() == peers.ip() || http.ip().is_unspecified() || peers.ip().is_unspecified();
    if overlaps && http.port() == peers.port() && http.port() != 0 {
        return Err(Failure::new(format!(
            "-http_port and -peer_port are both {}; change one of them",
            http.port()
        )));
    }
    Ok(())
}

impl SchedulerPlan {
    /// Reads the flags, and the files that they name.
    ///
    /// # Errors
    ///
    /// Fails on the first invalid flag.
    pub(crate) fn new(flags: &Values, group: Option<Group>) -> Result<Self, Failure> {
        let path = std::path::absolute(flags.required("native_log_file_path")?)?;
        let ip = listen_address(flags)?;
        let peer_ip = address(flags, "peer_ip")?.unwrap_or(ip);
        let hostname = hostname(flags)?;
        let peer_port = flags.count("peer_port")?;
        let discovery = zookeeper::peer_discovery(flags, &hostname, &path)?;
        let log = log_options(flags, &path, &hostname, group.as_ref(), discovery.is_some())?;
        let has_peers = log.peers.len() > 1 || !log.join.is_empty() || discovery.is_some();
        let replica_key = replica_key::load(flags.text("replica_key_file"), &path, has_peers)?;
        let (executor, mut warnings) = executor_setup(flags)?;
        let tiers = tiers(flags)?;
        let http = SocketAddr::new(ip, flags.count("http_port")?);
        check_distinct(http, SocketAddr::new(peer_ip, peer_port))?;
        let access = access(flags)?;
        warnings.extend(super::health::format_warning(flags));
        warnings.extend(agent_timeout_warning(flags));
        warnings.extend(unused_security_file(flags));
        warnings.extend(certificate_name_warning(flags, &hostname));
        warnings.extend(warning(&access, http).or_else(|| lockout_warning(flags, &access)));
        let mut engine = engine_options(flags, &hostname, executor, tiers.clone())?;
        let mut api = api_config(flags, tiers)?;
        let mesos = mesos_plan(flags, &hostname, &mut engine, &mut api, &mut warnings)?;
        warnings.extend(match mesos {
            Some(_) => check_driver(flags)?.into_iter().collect(),
            None => check_without_master(flags)?,
        });
        Ok(Self {
            engine,
            cluster: flags.required("cluster_name")?.to_owned(),
            http,
            tls: tls(flags)?,
            peers: SocketAddr::new(peer_ip, peer_port),
            log,
            discovery: discovery.filter(|_| group.is_none()),
            group,
            replica_key,
            agents_key: agents_key(flags, &path)?,
            driver: EmbeddedOptions {
                // An agent serves little but output and files.
                read_policy: access.output_policy(),
                ..driver_options(flags)
            },
            api,
            hostname,
            has_peers,
            sla_metrics: sla_metrics(flags)?,
            usage_intervals: (
                flags.time("async_task_stat_update_interval"),
                flags.time("async_slot_stat_update_interval"),
            ),
            coordinator_timeout: flags.time("sla_coordinator_timeout"),
            access,
            local_socket: local_socket(flags)?,
            cors_origin: flags.text("enable_cors_for").map(str::to_owned),
            forwards_api_requests: flags.is_on("forward_api_requests"),
            trusted_proxies: TrustedProxies(networks(flags, "trusted_proxies")?),
            max_leading: flags.time("max_leading_duration"),
            mesos,
            backups: backup_plan(flags, &path)?,
            bundles: bundle_options(flags, &path),
            webhook: webhook(flags)?,
            health: super::health::options(flags)?,
            advertisement: zookeeper::advertisement(flags)?,
            log_level: log_level(flags)?,
            exits_with_parent: flags.is_on("exit_with_parent"),
            flags: flags.clone(),
            warnings,
        })
    }
}

fn sla_metrics(flags: &Values) -> Result<(MetricSelection, Duration), Failure> {
    let selection = MetricSelection {
        production: metrics(flags, "sla_prod_metrics")?,
        other: metrics(flags, "sla_non_prod_metrics")?,
    };
    Ok((selection, flags.time("sla_stat_refresh_interval")))
}

fn webhook(flags: &Values) -> Result<Option<WebhookConfig>, Failure> {
    let read = |path: &str| {
        let config = config_file::load(path, WebhookConfig::parse);
        config.map_err(|error| Failure::new(format!("-webhook_config={error}")))
    };
    flags.text("webhook_config").map(read).transpose()
}

/// Returns the Mesos driver's options and the registration timeout, if a master is configured. Also registers its
/// executors with the engine and with job validation.
fn mesos_plan(
    flags: &Values,
    hostname: &str,
    engine: &mut EngineOptions,
    api: &mut ApiConfig,
    warnings: &mut Vec<String>,
) -> Result<Option<(MesosOptions, Duration)>, Failure> {
    let master = flags.text("mesos_master_address").map(str::trim);
    let Some(master) = master.filter(|master| !master.is_empty()) else {
        return Ok(None);
    };
    let overhead = engine.executor_overhead;
    let mut options = mesos_options(flags, master, hostname, &engine.executor, overhead)?;
    let transport = Transport::from_variables(&|name| std::env::var(name).ok());
    let (transport, tls_warnings) = transport.map_err(Failure::new)?;
    options.transport = transport;
    warnings.extend(tls_warnings);
    engine.executor_overhead = options.overhead;
    engine.agent_reconnect_timeout = None;
    let names = options.infos.executors.keys().cloned();
    api.rules.executors.extend(names);
    api.rules.is_mesos = true;
    Ok(Some((options, flags.time("max_registration_delay"))))
}

fn log_options(
    flags: &Values,
    path: &Path,
    hostname: &str,
    group: Option<&Group>,
    uses_discovery: bool,
) -> Result<LogOptions, Failure> {
    let (named, host) = match group {
        Some(group) => (&*group.peers, &*group.host),
        None => (flags.text("native_log_peers").unwrap_or_default(), hostname),
    };
    let quorum_size: u32 = flags.count("native_log_quorum_size")?;
    let replicas = Peers::parse(named, host, flags.count("peer_port")?)
        .map_err(|reason| Failure::new(format!("-native_log_peers={reason}")))?;
    let join = Peers::parse_addresses(flags.text("native_log_join").unwrap_or_default())
        .map_err(|reason| Failure::new(format!("-native_log_join={reason}")))?;
    // Without a list, the size is checked against the members that the log stores.
    let has_stored_members = !join.is_empty() || aurora_replog::is_initialized(path);
    if !replicas.addresses.is_empty() || !(has_stored_members || uses_discovery) {
        replicas
            .check_quorum(quorum_size)
            .map_err(|reason| Failure::of_flag("native_log_quorum_size", reason))?;
    }
    Ok(LogOptions {
        path: path.to_owned(),
        quorum_size,
        empty_notice_interval: flags.time("empty_notice_interval"),
        peers: replicas.addresses,
        join,
        address: replicas.own,
        feature_level_delay: flags.time("feature_level_delay"),
    })
}

/// Reads the agents' key, which is next to the log unless a flag names it.
fn agents_key(flags: &Values, log: &Path) -> Result<(SecretKey, AgentsKey), Failure> {
    let file = match flags.text("agent_key_file") {
        Some(file) => PathBuf::from(file),
        None => log_tool::agent_key_beside(log),
    };
    agents_key::load(&file, flags.text("agent_key_replaces"))
}

/// Returns `-agent_timeout`, unless it would expire between two heartbeats of a healthy agent.
fn agent_timeout(flags: &Values) -> Duration {
    // A heartbeat may be late, so the interval alone is not enough.
    let minimum = Timing::default().heartbeat * 3 / 2;
    flags.time("agent_timeout").max(minimum)
}

fn agent_timeout_warning(flags: &Values) -> Option<String> {
    let used = agent_timeout(flags);
    if used == flags.time("agent_timeout") {
        return None;
    }
    Some(format!(
        "-agent_timeout would disconnect healthy agents, which send a heartbeat every {} seconds; using {}secs instead",
        Timing::default().heartbeat.as_secs(),
        used.as_secs()
    ))
}

fn driver_options(flags: &Values) -> EmbeddedOptions {
    EmbeddedOptions {
        agent_timeout: agent_timeout(flags),
        ..EmbeddedOptions::default()
    }
}

/// COMPAT: upstream writes a backup with every snapshot if the interval is zero.
fn backup_interval(flags: &Values) -> Duration {
    match flags.time("backup_interval") {
        Duration::ZERO => flags.time("dlog_snapshot_interval"),
        interval => interval,
    }
}

/// The settings of backups. Without `-backup_dir` they are kept next to the log.
fn backup_plan(flags: &Values, log: &Path) -> Result<BackupPlan, Failure> {
    let named = flags.text("backup_dir").filter(|dir| !dir.is_empty());
    let dir = match named {
        Some(dir) => std::path::absolute(dir)?,
        None => log.parent().unwrap_or(Path::new("/")).join("backups"),
    };
    let keep: usize = flags.count("max_saved_backups")?;
    if dir.starts_with(log) {
        return Err(Failure::new(format!(
            "-backup_dir={}: must be outside -native_log_file_path, so that backups survive the loss of \
             the log",
            dir.display()
        )));
    }
    Ok(BackupPlan {
        options: BackupOptions {
            directory: BackupDirectory { dir, keep },
            interval: backup_interval(flags),
            cluster: flags.required("cluster_name")?.to_owned(),
        },
        is_named: named.is_some(),
        log: log.to_path_buf(),
    })
}

/// Bundles are inside the log's directory: only that is known to be writable, durable and this scheduler's alone.
fn bundle_options(flags: &Values, log: &Path) -> BundleOptions {
    BundleOptions {
        dir: log.join(FILES_DIRECTORY),
        bytes_max: Live::new(flags.size("max_files_size")),
        grace: flags.time("files_grace_period"),
    }
}

/// The tiers of `-tier_config`, or the defaults.
fn tiers(flags: &Values) -> Result<Tiers, Failure> {
    let path = flags.text("tier_config");
    path.map_or_else(|| Ok(Tiers::default()), tier_config::load)
}

/// Returns the executor setup for agents, and warnings about settings without effect.
pub(super) fn executor_setup(flags: &Values) -> Result<(ExecutorSetup, Vec<String>), Failure> {
    let text = |name| flags.text(name).unwrap_or_default().trim();
    let path = Some(text("thermos_executor_path")).filter(|path| !path.is_empty());
    let files = flags.list("thermos_executor_resources");
    let files: Vec<String> = files.map(str::to_owned).collect();
    let is_mesos = !text("mesos_master_address").is_empty();
    let all = path.into_iter().chain(files.iter().map(String::as_str));
    let mut names = BTreeSet::new();
    for file in all {
        let name = Path::new(file).file_name();
        // Mesos also fetches URLs, and paths relative to its --frameworks_home.
        if !(is_mesos || file.starts_with('/')) || name.is_none() || !names.insert(name) {
            return Err(Failure::new(format!(
                "-thermos_executor_path, -thermos_executor_resources: {file}: expected the absolute \
                 path of a file on the agents, with a unique file name"
            )));
        }
    }
    let mut warnings = Vec::new();
    if path.is_none() && !files.is_empty() {
        let reason = "-thermos_executor_resources has no effect without -thermos_executor_path";
        warnings.push(reason.to_owned());
    }
    // ORDER: first, so that a mode among the operator's options overrides it.
    let rotation = if flags.is_on("rotate_task_logs") {
        "--runner-logger-mode=rotate"
    } else {
        ""
    };
    let options = text("thermos_executor_flags");
    let setup = ExecutorSetup {
        flags: format!("{rotation} {options}").trim().to_owned(),
        path: path.map(str::to_owned),
        resources: files,
        mounts: containers::mounts(text("global_container_mounts"))?,
    };
    // Another executor has its own options.
    if !is_mesos || is_own_executor(&setup) {
        warnings.extend(check_executor_flags(options)?);
    }
    Ok((setup, warnings))
}

/// Returns warnings about options of our executor that have no effect.
fn check_executor_flags(options: &str) -> Result<Vec<String>, Failure> {
    let invalid = |reason: String| Failure::of_flag("thermos_executor_flags", reason);
    let read = ExecutorFlags::of_text(options).map_err(|error| invalid(error.to_string()))?;
    if read.task_dir.is_some() {
        return Err(invalid("--task-dir is reserved for the agent".to_owned()));
    }
    let idle =
        |(name, reason)| format!("-thermos_executor_flags: --{name} has no effect: {reason}");
    Ok(read.ignored.into_iter().map(idle).collect())
}

pub(super) fn engine_options(
    flags: &Values,
    hostname: &str,
    executor: ExecutorSetup,
    tiers: Tiers,
) -> Result<EngineOptions, Failure> {
    let size_mb = |name| i64::try_from(flags.size(name) >> 20).unwrap_or(i64::MAX);
    Ok(EngineOptions {
        cluster: flags.required("cluster_name")?.into(),
        scheduler: hostname.into(),
        executor,
        executor_overhead: Resources {
            cpus: MilliCpus::from_cores(flags.float("thermos_executor_cpu")),
            ram_mb: size_mb("thermos_executor_ram"),
            ..Resources::default()
        },
        tiers,
        closes_task_ports: flags.is_on("close_task_ports"),
        max_tasks_per_job: flags.count("max_tasks_per_job")?,
        max_role_storage: flags.size("max_role_storage"),
        cron_zone: cron_zone(flags)?,
        cron_catch_up: flags.time("cron_catch_up_window"),
        sla: SlaRules {
            for_non_production: flags.is_on("sla_aware_kill_non_prod"),
            min_instances: flags.count("min_required_instances_for_sla_check")?,
        },
        maintenance_interval: flags.time("host_maintenance_polling_interval"),
        unavailability_threshold: flags.time("unavailability_threshold"),
        coordinators: flags.count("max_parallel_coordinated_maintenance")?,
        snapshot_interval: flags.time("dlog_snapshot_interval"),
        ..placement_options(flags, timeout_options(flags, history_options(flags)?)?)?
    })
}

/// Adds the placement options to `others`.
fn placement_options(flags: &Values, others: EngineOptions) -> Result<EngineOptions, Failure> {
    const RATE_FLAG: &str = "max_schedule_attempts_per_sec";
    const BATCH_FLAG: &str = "max_tasks_per_schedule_attempt";
    const RATE_LIMITED_BATCH: usize = 5;
    let order = flags.text("offer_order").unwrap_or_default();
    let invalid = |reason| Failure::new(format!("-offer_order={order}: {reason}"));
    let is_given = |name: &str| flags.given.contains_key(name);
    let rate = is_given(RATE_FLAG).then(|| flags.float(RATE_FLAG));
    // COMPAT: a rate that an operator has set keeps upstream's number of tasks per attempt.
    let max_tasks_per_attempt = match rate {
        Some(_) if !is_given(BATCH_FLAG) => RATE_LIMITED_BATCH,
        Some(_) | None => flags.count(BATCH_FLAG)?,
    };
    Ok(EngineOptions {
        max_tasks_per_attempt,
        // At least one per second; the cast saturates.
        max_attempts_per_sec: rate.map(|rate| rate.ceil() as u32),
        first_schedule_delay: flags.time("first_schedule_delay"),
        schedule_penalty: Backoff::new(
            flags.time("initial_schedule_penalty"),
            flags.time("max_schedule_penalty"),
        ),
        max_startup_delay: flags.time("max_reschedule_task_delay_on_startup"),
        flapping: Flapping {
            backoff: Backoff::new(
                flags.time("initial_flapping_task_delay"),
                flags.time("max_flapping_task_delay"),
            ),
            threshold: flags.time("flapping_task_threshold"),
        },
        preemption_initial_delay: flags
            .is_on("enable_preemptor")
            .then(|| flags.time("preemption_slot_search_initial_delay")),
        preemption_interval: flags.time("preemption_slot_search_interval"),
        preemption_delay: flags.time("preemption_delay"),
        preemption_batch: flags.count("preemption_reservation_max_batch_size")?,
        reservation: flags.time("offer_reservation_duration"),
        offer_order: OfferOrder::parse(order).map_err(|it| invalid(it.to_string()))?,
        revocable: RevocableRules {
            receive: flags.is_on("receive_revocable_resources"),
            cpus: flags.is_on("enable_revocable_cpus"),
            ram: flags.is_on("enable_revocable_ram"),
        },
        ..others
    })
}

/// Adds the timeouts for unresponsive tasks and agents, and the reconciliation options, to `others`.
fn timeout_options(flags: &Values, others: EngineOptions) -> Result<EngineOptions, Failure> {
    let first = flags.time("reconciliation_initial_delay");
    Ok(EngineOptions {
        transient_timeout: flags.time("transient_task_state_timeout"),
        kill_retry: Backoff::new(
            flags.time("initial_task_kill_retry_interval"),
            flags.time("transient_task_state_timeout"),
        ),
        unreachable_agent_grace: flags.time("unreachable_agent_grace"),
        // The rest of the timeout covers the election, in case the agent failed with the previous leader.
        agent_reconnect_timeout: Some(agent_timeout(flags) / 5 * 4),
        reconcile: (first, flags.time("reconciliation_explicit_interval")),
        reconcile_batch: flags.count("reconciliation_explicit_batch_size")?,
        reconcile_batch_delay: flags.time("reconciliation_explicit_batch_interval"),
        reconcile_implicitly: (
            first + flags.time("reconciliation_schedule_spread"),
            flags.time("reconciliation_implicit_interval"),
        ),
        ..others
    })
}

/// The options of job updates and of history; all others have their defaults.
fn history_options(flags: &Values) -> Result<EngineOptions, Failure> {
    let defaults = EngineOptions::default();
    // If the operator has set a retention period, the cluster's limit on old tasks must not prune them earlier.
    let is_default_period = flags.source("history_prune_threshold").is_none();
    Ok(EngineOptions {
        history_old_max: defaults.history_old_max.filter(|_| is_default_period),
        history_min_retention: flags.time("history_min_retention_threshold"),
        history_retention: flags.time("history_prune_threshold"),
        history_per_job: flags.count("history_max_per_job_threshold")?,
        update_affinity: flags
            .is_on("enable_update_affinity")
            .then(|| flags.time("update_affinity_reservation_hold_time")),
        sla_kill_retry: Backoff::new(
            flags.time("sla_aware_kill_retry_min_delay"),
            flags.time("sla_aware_kill_retry_max_delay"),
        ),
        update_history: flags.time("job_update_history_pruning_threshold"),
        updates_per_job: flags.count("job_update_history_per_job_threshold")?,
        update_pruning_interval: flags.time("job_update_history_pruning_interval"),
        ..defaults
    })
}

/// The name of the time zone for new cron jobs.
fn cron_zone(flags: &Values) -> Result<Arc<str>, Failure> {
    let text = flags.text("cron_timezone").unwrap_or("GMT");
    let zone = Zone::named(text);
    let zone = zone.map_err(|error| Failure::of_flag("cron_timezone", error))?;
    Ok(zone.name().into())
}

pub(super) fn api_config(flags: &Values, tiers: Tiers) -> Result<ApiConfig, Failure> {
    let pattern = flags.text("allowed_job_environments").unwrap_or_default();
    let environments = EnvironmentRule::new(pattern)
        .map_err(|e| Failure::of_flag("allowed_job_environments", e))?;
    let mut container_types = BTreeSet::new();
    for name in flags.list("allowed_container_types") {
        container_types.insert(match name {
            "DOCKER" => ContainerType::Docker,
            "MESOS" => ContainerType::Mesos,

            other => {
                return Err(Failure::new(format!(
                    "-allowed_container_types: {other} is neither MESOS nor DOCKER"
                )));
            }
        });
    }
    let default_docker_parameters =
        containers::parameters(flags.text("default_docker_parameters").unwrap_or_default())?;
    let rules = Rules {
        environments,
        tiers,
        container_types,
        allow_docker_parameters: flags.is_on("allow_docker_parameters"),
        isolation: isolation_policy(flags, &default_docker_parameters)?,
        default_docker_parameters,
        require_docker_use_executor: flags.is_on("require_docker_use_executor"),
        allow_burst: flags.is_on("allow_burst"),
        allow_gpus: flags.is_on("allow_gpu_resource"),
        allow_fetcher: flags.is_on("enable_mesos_fetcher"),
        allow_volumes: flags.is_on("allow_container_volumes"),
        sla_for_non_production: flags.is_on("sla_aware_kill_non_prod"),
        sla_min_instances: flags.count("min_required_instances_for_sla_check")?,
        sla_max_duration: flags.time("max_sla_duration_secs"),
        max_update_failures: flags.count("max_update_instance_failures")?,
        ..Rules::default()
    };
    Ok(ApiConfig {
        cluster_name: flags.required("cluster_name")?.to_owned(),
        stats_url_prefix: flags
            .text("viz_job_url_prefix")
            .unwrap_or_default()
            .to_owned(),
        rules,
        expose: expose_rules(flags)?,
        public_networks: public_networks(flags)?,
        open_by_default_at: open_by_default_at(flags)?,
    })
}

fn expose_rules(flags: &Values) -> Result<ExposeRules, Failure> {
    let privileged = flags.text("allow_privileged_ports").unwrap_or_default();
    Ok(ExposeRules {
        privileged: ExposeRules::parse_privileged(privileged)
            .map_err(|error| Failure::of_flag("allow_privileged_ports", error))?,
        reserved: [flags.count("http_port")?, flags.count("peer_port")?].into(),
        has_private_networks: flags.is_on("private_image_networks"),
    })
}

/// The SLA metrics that a flag selects.
fn metrics(flags: &Values, name: &str) -> Result<BTreeSet<Metric>, Failure> {
    let metric = |text: &str| {
        Metric::from_name(text).ok_or_else(|| {
            Failure::new(format!(
                "-{name}={text}: expected a comma-separated list of JOB_UPTIMES, PLATFORM_UPTIME or MEDIANS"
            ))
        })
    };
    flags.list(name).map(metric).collect()
}

fn isolation_policy(
    flags: &Values,
    parameters: &[aurora_model::DockerParameter],
) -> Result<IsolationPolicy, Failure> {
    let [roles, paths] =
        ["require_isolation", "allow_paths"].map(|it| Vec::from_iter(flags.list(it)));
    IsolationPolicy::new(&roles, &paths, parameters.to_vec()).map_err(|it| Failure::new(it.message))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::flags::SCHEDULER_FLAGS;

    fn values(args: &[&str]) -> Values {
        let args: Vec<String> = args.iter().map(|it| (*it).to_owned()).collect();
        Values::parse(SCHEDULER_FLAGS, &args).unwrap()
    }

    fn engine(args: &[&str]) -> Result<EngineOptions, Failure> {
        let flags = values(&[&["-cluster_name=cluster"], args].concat());
        let tiers = tiers(&flags)?;
        engine_options(&flags, "localhost", ExecutorSetup::default(), tiers)
    }

    fn setup(args: &[&str]) -> Result<(ExecutorSetup, Vec<String>), Failure> {
        executor_setup(&values(args))
    }

    /// Compares the debug output, so that new fields are compared too.
    #[test]
    fn option_defaults_match_flag_defaults() {
        let flags = values(&["-cluster_name=cluster"]);
        assert_eq!(
            format!("{:#?}", engine(&[]).unwrap()),
            format!("{:#?}", EngineOptions::default())
        );
        assert_eq!(
            format!("{:#?}", driver_options(&flags)),
            format!("{:#?}", EmbeddedOptions::default())
        );
        let api = api_config(&flags, Tiers::default()).unwrap();
        assert_eq!(
            format!("{:#?}", api.rules),
            format!("{:#?}", Rules::default())
        );
    }

    #[test]
    fn agent_timeout_exceeds_the_heartbeat_interval() {
        for (flag, seconds, warns) in [
            ("-agent_timeout=1ms", 3, true),
            ("-agent_timeout=2001ms", 3, true),
            ("-agent_timeout=3secs", 3, false),
        ] {
            let flags = values(&[flag]);
            let expected = Duration::from_secs(seconds);
            assert_eq!(driver_options(&flags).agent_timeout, expected, "{flag}");
            assert_eq!(agent_timeout_warning(&flags).is_some(), warns, "{flag}");
        }
    }

    #[test]
    fn placement_flags_reach_the_engine() {
        let options = engine(&[
            "-offer_order=MEMORY,CPU",
            "-receive_revocable_resources=true",
            "-enable_revocable_ram=true",
            "-max_schedule_attempts_per_sec=0.5",
            "-max_reschedule_task_delay_on_startup=3secs",
        ])
        .unwrap();
        assert_eq!(options.offer_order, [OfferOrder::Memory, OfferOrder::Cpu]);
        assert!(options.revocable.receive && options.revocable.cpus && options.revocable.ram);
        assert_eq!(options.max_attempts_per_sec, Some(1));
        assert_eq!(options.max_tasks_per_attempt, 5);
        assert_eq!(options.max_startup_delay.as_secs(), 3);
        assert!(engine(&["-offer_order=CPUS"]).is_err());
    }

    #[test]
    fn executor_options_override_default_rotation() {
        for (options, rotates) in [
            ("", true),
            ("--preserve_env", true),
            ("--runner-logger-mode=standard", false),
        ] {
            let options = format!("-thermos_executor_flags={options}");
            let (setup, _) = setup(&["-rotate_task_logs", &options]).unwrap();
            assert_eq!(
                ExecutorFlags::of_text(&setup.flags).unwrap().logger.rotates,
                rotates
            );
        }
    }

    #[test]
    fn executor_flags_reach_the_executor_setup() {
        let (plain, warnings) = setup(&[]).unwrap();
        assert_eq!((plain, warnings), (ExecutorSetup::default(), Vec::new()));
        let (setup, warnings) = setup(&[
            "-thermos_executor_flags=--log_to_disk DEBUG --preserve_env",
            "-thermos_executor_path=/opt/wrapper.sh",
            "-thermos_executor_resources=/opt/a, /opt/b",
        ])
        .unwrap();
        assert_eq!(setup.path.as_deref(), Some("/opt/wrapper.sh"));
        assert_eq!(setup.resources, ["/opt/a", "/opt/b"]);
        assert!(setup.flags.ends_with("--preserve_env"));
        assert!(warnings[0].contains("--log_to_disk"), "{warnings:?}");
    }

    #[test]
    fn invalid_executor_flags_fail_with_one_line() {
        for (arg, part) in [
            (
                "-thermos_executor_flags=--runner-logger-mod=rotate",
                "did you mean",
            ),
            ("-thermos_executor_flags=--task-dir=/x", "--task-dir"),
            ("-thermos_executor_path=wrapper.sh", "absolute"),
            ("-thermos_executor_resources=/a/x,/b/x", "/b/x"),
        ] {
            let Err(failure) = setup(&[arg]) else {
                panic!("{arg} was accepted");
            };
            let text = failure.to_string();
            assert!(text.contains(part) && !text.contains('\n'), "{arg}: {text}");
        }
    }

    #[test]
    fn explicit_retention_applies_to_any_number_of_tasks() {
        let args = ["-history_prune_threshold=7days".to_owned()];
        let flags = Values::parse(SCHEDULER_FLAGS, &args).unwrap();
        assert_eq!(history_options(&flags).unwrap().history_old_max, None);
    }
}
