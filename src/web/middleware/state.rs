//! The interface between the routes and the rest of the scheduler.

use super::api_service::ApiService;
use super::excerpts::{StderrCache, TailCache};
use super::process::ProcessClock;
use super::proxy::TrustedProxies;
use super::series::Series;
use async_channel::Receiver;
use aurora_access::Access;
use aurora_api::LogMembers;
use aurora_base::clock::Instant;
use aurora_base::stats::{self, Registry};
use aurora_discovery::endpoints::EndpointRegistry;
use aurora_engine::view::{Lifecycle, View};
use aurora_model::AgentId;
use aurora_model::tier::Tiers;
use aurora_net::keys::SecretKey;
use aurora_net::listener::Incoming;
use aurora_net::network::PublicNetworks;
use aurora_net::rt::ShutdownTrigger;
use aurora_net::tls::ServerTls;
use aurora_scheduler::Handle;
use aurora_scheduler::backups::Backups;
use aurora_scheduler::bundles::Bundles;
use aurora_scheduler::usage::Usage;
use aurora_storage::Tables;
use aurora_thrift::api::MemberSummary;
use futures_lite::future::Boxed;
use std::sync::Arc;
use std::time::Duration;

/// The data source for pages and metrics.
pub trait Source: Send + Sync + 'static {
    /// Returns the current committed tables.
    fn tables(&self) -> Arc<Tables>;
    /// Returns the most recently published view.
    fn view(&self) -> Arc<View>;
    /// Returns the time of the loop's latest iteration, or zero before the first.
    fn last_turn(&self) -> Instant;
}

impl Source for Handle {
    fn tables(&self) -> Arc<Tables> {
        Self::tables(self)
    }

    fn view(&self) -> Arc<View> {
        Self::view(self)
    }

    fn last_turn(&self) -> Instant {
        Self::last_turn(self)
    }
}

/// Control over the process, for operators.
pub trait Operator: Send + Sync + 'static {
    /// Starts a graceful shutdown and returns.
    fn quit(&self);
    /// Exits immediately with status 0, without running any hooks.
    fn abort(&self);
}

/// Quitting and aborting both fire the shutdown.
impl Operator for ShutdownTrigger {
    fn quit(&self) {
        self.fire();
    }

    fn abort(&self) {
        self.fire();
    }
}

/// Relays task calls to the agents that run the tasks.
pub trait TaskPeers: Send + Sync + 'static {
    /// Returns the agent's response, or an error if there is none within `limit`.
    fn call(
        &self,
        agent: AgentId,
        call: Vec<u8>,
        limit: Duration,
    ) -> Boxed<std::io::Result<Vec<u8>>>;
}

/// An implementation without agents.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoTaskPeers;

impl TaskPeers for NoTaskPeers {
    fn call(&self, _: AgentId, _: Vec<u8>, _: Duration) -> Boxed<std::io::Result<Vec<u8>>> {
        Box::pin(async { Err(std::io::Error::other("this scheduler has no native agents")) })
    }
}

/// The log levels that `/logconfig` reads and changes.
pub trait LogLevels: Send + Sync + 'static {
    /// Returns target prefixes with their levels. The empty prefix is the root.
    fn levels(&self) -> Vec<(String, log::LevelFilter)>;
    /// Sets the level of a prefix. With `None`, it inherits the level of the next shorter prefix.
    fn set_level(&self, prefix: &str, level: Option<log::LevelFilter>);
}

/// Uses the `log` crate's global level for all targets.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoLogLevels;

impl LogLevels for NoLogLevels {
    fn levels(&self) -> Vec<(String, log::LevelFilter)> {
        vec![(String::new(), log::max_level())]
    }

    fn set_level(&self, _: &str, level: Option<log::LevelFilter>) {
        if let Some(level) = level {
            log::set_max_level(level);
        }
    }
}

/// Configuration and dependencies of the routes. Built by the daemon.
#[derive(Clone)]
pub struct HttpState {
    /// The cluster's name, for titles and links.
    pub cluster: String,
    /// The `host:port` at which clients reach this scheduler. Compared with the leader's address.
    pub advertised: String,
    /// Tables and view.
    pub source: Arc<dyn Source>,
    /// The endpoints of running tasks.
    pub live: Arc<EndpointRegistry>,
    /// The current problems, shared with `api`.
    pub health: aurora_api::Health,
    /// The Thrift services.
    pub api: Arc<dyn ApiService>,
    /// `http` or `https`: the scheme of this scheduler's port. Other schedulers and the agents are assumed to use the
    /// same.
    pub scheme: &'static str,
    /// Access control, shared with `api`.
    pub access: Arc<Access>,
    /// Shuts down the process.
    pub operator: Arc<dyn Operator>,
    /// Relays task calls to agents.
    pub tasks: Arc<dyn TaskPeers>,
    /// Serves and receives off-host backups.
    pub backups: Option<BackupSource>,
    /// The measured usage of jobs and hosts.
    pub usage: Usage,
    pub members: Option<Arc<dyn LogMembers>>,
    /// The certificate of this scheduler's port.
    pub tls: Option<ServerTls>,
    /// The commit that this binary was built from.
    pub commit: &'static str,
    /// Stores uploaded `Files`.
    pub bundles: Option<Bundles>,
    /// Forwarding to and from other schedulers; `None` without a replica key.
    pub forwarding: Option<ForwardOptions>,
    pub log_levels: Arc<dyn LogLevels>,
    /// Counters and gauges.
    pub stats: &'static Registry,
    /// The value of `Access-Control-Allow-Origin` on `/api`, if any (`-enable_cors_for`).
    pub cors_origin: Option<String>,
    /// The tiers of the cluster, for `/tiers`.
    pub tiers: Tiers,
    /// The default observer port, used in links. Upstream's is 1338.
    pub observer_port: u16,
    /// Whether tasks run on Mesos, whose agents cannot relay their pages.
    pub uses_mesos: bool,
    /// The reverse proxies in front of this scheduler.
    pub trusted_proxies: TrustedProxies,
    /// Returns the networks that `-allow_public_networks` lists now, and the addresses of the cluster's hosts.
    pub public_networks: Arc<dyn Fn() -> PublicNetworks + Send + Sync>,
    /// Time without an iteration after which `/health` reports the scheduler's loop as stuck. It iterates at
    /// least once a second.
    pub stuck_after: Duration,
}

impl HttpState {
    /// Creates the state with defaults for everything else.
    pub fn new(
        cluster: String,
        advertised: String,
        source: Arc<dyn Source>,
        api: Arc<dyn ApiService>,
        operator: Arc<dyn Operator>,
    ) -> Self {
        Self {
            cluster,
            advertised,
            source,
            live: Arc::default(),
            health: aurora_api::Health::default(),
            api,
            scheme: "http",
            access: Arc::default(),
            operator,
            tasks: Arc::new(NoTaskPeers),
            backups: None,
            usage: Usage::default(),
            members: None,
            tls: None,
            commit: "",
            bundles: None,
            forwarding: None,
            log_levels: Arc::new(NoLogLevels),
            stats: stats::global(),
            cors_origin: None,
            tiers: Tiers::default(),
            observer_port: 1338,
            uses_mesos: false,
            trusted_proxies: TrustedProxies::default(),
            public_networks: Arc::new(PublicNetworks::default),
            stuck_after: Duration::from_secs(30),
        }
    }

    pub fn member_list(&self) -> Vec<MemberSummary> {
        self.members.iter().flat_map(|it| it.list()).collect()
    }
}

/// The state that all endpoints share.
pub struct App {
    pub config: HttpState,
    pub process: ProcessClock,
    /// The last hour of metrics.
    pub series: Series,
    pub stderr: StderrCache,
    pub tails: TailCache,
    pub calls: crate::tasks::CallPools,
}

/// A handle to [`App`]; cheap to clone.
pub type Shared = Arc<App>;

impl App {
    pub fn new(config: HttpState) -> Shared {
        Arc::new(Self {
            config,
            process: ProcessClock::start(),
            series: Series::default(),
            stderr: StderrCache::default(),
            tails: TailCache::default(),
            calls: Default::default(),
        })
    }

    /// Returns the current leader, as known to this scheduler.
    pub fn leadership(&self) -> Leadership {
        let view = self.config.source.view();
        match &view.leader {
            Some(leader) if *leader != self.config.advertised => Leadership::Other(leader.clone()),
            Some(_) => Leadership::Here,
            None if is_serving(view.lifecycle) => Leadership::Here,
            None => Leadership::Nobody,
        }
    }
}

/// The location of the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Leadership {
    Here,
    Nobody,
    /// Another scheduler, at this `host:port`.
    Other(String),
}

/// Whether the tables can be read and changed in this state.
pub const fn is_serving(lifecycle: Lifecycle) -> bool {
    match lifecycle {
        Lifecycle::Active | Lifecycle::LeaderAwaitingRegistration => true,
        Lifecycle::Dead
        | Lifecycle::Idle
        | Lifecycle::PreparingStorage
        | Lifecycle::StoragePrepared => false,
    }
}

/// Dependencies of the backup routes.
#[derive(Clone, Debug)]
pub struct BackupSource {
    /// Exports and receives backups.
    pub backups: Backups,
    /// Provides tables that a quorum has just confirmed.
    pub scheduler: Handle,
}

/// Configuration of forwarding, in both directions.
#[derive(Clone)]
pub struct ForwardOptions {
    /// The replica key.
    pub key: SecretKey,
    /// Connections from followers.
    pub incoming: Receiver<Incoming>,
    /// Returns the leader's peer address, if it is known.
    pub leader_address: Arc<dyn Fn() -> Option<String> + Send + Sync>,
    /// Whether API clients on the network are forwarded instead of redirected.
    pub includes_api_clients: bool,
}
