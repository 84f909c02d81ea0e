//! The driver for Aurora's own agents, which connect to the scheduler.
//!
//! - `registry` holds the leadership term and the connected agents. Everything that must be atomic (announcing an
//!   agent, queuing an order on its connection) happens under its lock, and nothing waits while holding it.
//! - `link` is one connection: handshake, hello, task list, then a reader and a writer.
//! - `cluster` is the membership reported to agents.
//! - `routes` holds the route table and completes it for each agent.
//! - `calls` relays task calls to agents over a second connection; `pending_calls` tracks them.
//!
//! No order is skipped on a live connection. Backpressure bounds an agent's queue: the engine limits the launches in
//! flight, and reports, which cause acknowledgments, are not read while the queue is long. An agent that stops reading
//! is disconnected, and the scheduler reconciles when it reconnects.

mod calls;
mod cluster;
mod link;
mod pending_calls;
mod registry;
mod routes;

use async_channel::Receiver;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_model::settings::SettingValues;
use aurora_model::{AgentId, ReadPolicy};
use aurora_net::Throttle;
use aurora_net::keys::SecretKey;
use aurora_net::listener::Incoming;
use aurora_net::rt::{self, Backlog, Shutdown, Worker};
use aurora_protocol::driver::{Driver, DriverCommand, DriverEvent};
use aurora_protocol::housekeeping::Housekeeping;
use aurora_protocol::routes::RouteTable;
use aurora_protocol::usage::UsageSink;
pub use calls::TaskCalls;
pub use cluster::ClusterSource;
use cluster::ClusterState;
use futures_lite::FutureExt;
pub use pending_calls::CallError;
use registry::Registry;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::timeouts;

/// Options of the embedded driver.
#[derive(Clone, Copy, Debug)]
pub struct EmbeddedOptions {
    /// Time without a message after which an agent is reported as down.
    pub agent_timeout: Duration,
    /// Timeout for an agent's hello, and again for its task list.
    pub timeout: Duration,
    /// Capacity of the scheduler's event queue. Agents wait when it is full.
    pub events: usize,
    /// Length of an agent's order queue at which its reports wait.
    pub orders: usize,
    /// The policy that agents apply to their observers.
    pub read_policy: ReadPolicy,
}

impl Default for EmbeddedOptions {
    fn default() -> Self {
        Self {
            agent_timeout: Duration::from_secs(10),
            timeout: Duration::from_secs(10),
            events: 1_024,
            orders: 1_024,
            read_policy: ReadPolicy::default(),
        }
    }
}

/// State shared by all connections.
#[derive(Debug)]
struct Shared {
    key: SecretKey,
    options: EmbeddedOptions,
    registry: Registry,
    /// Throttles log messages about failed handshakes.
    handshake_errors: Throttle,
    /// Throttles log messages about rejected agents.
    rejections: Throttle,
    /// See [`EmbeddedDriver::last_rejection`].
    last_rejection: Mutex<Option<(Instant, String)>>,
    usage: OnceLock<Arc<dyn UsageSink>>,
    cluster: OnceLock<Arc<dyn ClusterSource>>,
    /// Notified when the addresses of a host have changed the membership.
    new_addresses: rt::Notify,
}

/// The driver for Aurora's own agents. Cheap to clone; clones share the same state.
#[derive(Clone, Debug)]
pub struct EmbeddedDriver {
    shared: Arc<Shared>,
}

impl EmbeddedDriver {
    /// Serves the connections of `incoming` (see `PeerListener::route`) until `shutdown`.
    ///
    /// Agents are rejected until [`Driver::lead`] is called.
    ///
    /// # Panics
    ///
    /// If `key` is not an agent key.
    pub fn start(
        key: SecretKey,
        incoming: Receiver<Incoming>,
        options: EmbeddedOptions,
        shutdown: Shutdown,
    ) -> (Self, Backlog<DriverEvent>) {
        let (sender, events) = rt::queue(options.events);
        let events = Backlog::from(events);
        let shared = Arc::new(Shared {
            key,
            options,
            registry: Registry::new(sender, events.clone()),
            handshake_errors: Throttle::new(timeouts::AGENT_ERROR_LOG_INTERVAL),
            rejections: Throttle::new(timeouts::AGENT_ERROR_LOG_INTERVAL),
            last_rejection: Mutex::new(None),
            usage: OnceLock::new(),
            cluster: OnceLock::new(),
            new_addresses: rt::Notify::default(),
        });
        let accepting = accept_agents(Arc::clone(&shared), incoming, shutdown);
        rt::spawn("agent-connections", accepting).detach();
        (Self { shared }, events)
    }

    /// Reports the membership from `source` to agents, until `shutdown`.
    pub fn follow_cluster(&self, source: Arc<dyn ClusterSource>, shutdown: Shutdown) {
        let shared = Arc::clone(&self.shared);
        shared.cluster.get_or_init(|| Arc::clone(&source));
        shared
            .registry
            .set_cluster(ClusterState::read(Arc::clone(&source)));
        let following = async move {
            loop {
                let change = source.on_change();
                let new_addresses = shared.new_addresses.listen();
                rt::sleep(timeouts::MEMBERSHIP_INTERVAL).await;
                shared.registry.refresh_cluster();
                if let Some(change) = change {
                    change.or(new_addresses).await;
                }
            }
        };
        let following = async move { following.or(shutdown.wait()).await };
        rt::spawn("membership", following).detach();
    }

    /// Returns why an agent was last rejected, unless that agent has stopped trying or any agent has been admitted
    /// since.
    pub fn last_rejection(&self) -> Option<String> {
        let (at, reason) = self.shared.last_rejection.lock().clone()?;
        (clock::now().since(at) < timeouts::AGENT_REJECTION_AGE_MAX).then_some(reason)
    }

    /// Returns the number of connected agents.
    pub fn connected(&self) -> usize {
        self.shared.registry.connected()
    }
}

impl Driver for EmbeddedDriver {
    fn command(&self, command: DriverCommand) {
        self.shared.registry.command(command);
    }

    fn lead(&self, term: u64) {
        // ORDER: agents check a leader's cluster ID, which a new log has only from this point.
        self.shared.registry.refresh_cluster();
        self.shared.registry.lead(term);
    }

    fn set_leader(&self, leader: Option<String>) {
        self.shared.registry.set_leader(leader);
    }

    fn set_routes(&self, table: Arc<RouteTable>) {
        self.shared.registry.set_routes(table);
    }

    fn set_settings(&self, values: Arc<SettingValues>) {
        self.shared.registry.set_settings(values);
    }

    fn set_housekeeping(&self, inputs: Arc<Housekeeping>) {
        self.shared.registry.set_housekeeping(inputs);
    }

    fn collect_usage(&self, sink: Arc<dyn UsageSink>) {
        self.shared.usage.get_or_init(|| sink);
        self.request_usage(None);
    }

    fn request_usage(&self, agent: Option<&AgentId>) {
        self.shared.registry.request_usage(agent);
    }

    fn step_down(&self) {
        self.shared.registry.step_down();
    }
}

async fn accept_agents(shared: Arc<Shared>, incoming: Receiver<Incoming>, shutdown: Shutdown) {
    // All agents connect to a new leader simultaneously, each with its full task list. A dedicated thread keeps them
    // from delaying clients and the log.
    let worker = Worker::start("agents");
    let accepting = async {
        while let Ok(unauthenticated) = incoming.recv().await {
            let (shared, shutdown) = (Arc::clone(&shared), shutdown.clone());
            let serving = async move {
                link::serve(&shared, unauthenticated)
                    .or(shutdown.wait())
                    .await;
            };
            const NAME: &str = "agent-connection";
            worker.spawn(NAME, serving).detach();
        }
    };
    accepting.or(shutdown.wait()).await;
}

#[cfg(test)]
mod tests;
