//! The driver for an Apache Mesos cluster, using the master's v1 HTTP API with JSON.
//!
//! - `session` runs a term: it finds the master, subscribes, and relays events and calls between master and scheduler.
//! - `cluster` is the state machine that handles each of them.
//! - `find` tracks the leading master, by its address or through ZooKeeper.
//! - `connection` is one subscription; `transport` opens HTTP and HTTPS connections to masters and agents.
//! - `task_info` builds task descriptions; `shares` allocates their resources from offers.
//! - `events` parses what the master sends.
//! - `agent_api` sends requests to agents, for `task logs` and `task cp`.
//!
//! A framework is identified by its ID. The scheduler generates it and writes it to the log before it first registers,
//! so that every leader uses the same one. The last scheduler to register owns the framework, and a scheduler registers
//! only after a quorum has just confirmed its leadership. An old leader that resumes therefore does not compete with
//! the new one.

mod agent_api;
mod cluster;
mod connection;
mod events;
mod find;
mod session;
mod shares;
mod task_info;
#[cfg(test)]
mod tests;
mod transport;

pub use agent_api::{AgentApi, AgentClient};
pub use cluster::OfferRules;
pub use connection::Credentials;
pub use find::MasterAddress;
pub use task_info::{
    AURORA_EXECUTOR, Executor, TaskInfos, aurora_executor, is_own_executor, volume,
};
pub use transport::{Endpoint, Transport};

use async_channel::{Sender, TrySendError};
use aurora_base::sync::Mutex;
use aurora_model::Resources;
use aurora_net::rt::{self, Backlog, Shutdown, ShutdownTrigger};
use aurora_protocol::driver::{Driver, DriverCommand, DriverEvent, KnownWork};
use futures_lite::FutureExt;
use serde_json::Value;
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use thiserror::Error;

/// Capacity of the scheduler's event queue. When it is full, the master's events wait in the connection.
const EVENTS: usize = 1_024;
/// Capacity of the command queue. Reconciliation recovers commands that are dropped when it is full.
const COMMANDS: usize = 100_000;

/// Options of the Mesos driver.
#[derive(Clone, Debug)]
pub struct MesosOptions {
    pub master: MasterAddress,
    /// Connects to masters and agents.
    pub transport: Transport,
    /// A Mesos `FrameworkInfo`, without its ID.
    pub framework: Value,
    /// The credentials, if the master requires authentication.
    pub credentials: Option<Credentials>,
    /// The builder of `TaskInfo` messages.
    pub infos: TaskInfos,
    /// The offer handling policy.
    pub offers: OfferRules,
    /// The executor overhead that the scheduler adds to each task.
    pub overhead: Resources,
}

/// An error communicating with a master.
#[derive(Debug, Error)]
pub(super) enum MesosError {
    #[error("{0}")]
    Address(String),
    #[error("{0}")]
    Http(String),
    #[error("the master at {0} was elected")]
    NewLeader(Endpoint),
    #[error("{0}")]
    Rejected(String),
    #[error("event stream: {0}")]
    Stream(&'static str),
}

/// The state of the log while this scheduler is the leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The framework ID, if one has been created.
    pub framework: Option<String>,
}

/// Returns the state of the log if a quorum confirms that this scheduler is the leader.
pub type Confirm =
    Arc<dyn Fn() -> Pin<Box<dyn Future<Output = Option<Leadership>> + Send>> + Send + Sync>;

/// State shared between the driver and the fiber of a term.
struct Shared {
    options: MesosOptions,
    confirm: OnceLock<Confirm>,
    /// The master of the current subscription.
    master: Mutex<Option<Endpoint>>,
    state: Mutex<State>,
    events: Sender<DriverEvent>,
    /// Used to discard the events of a previous term.
    unread: Backlog<DriverEvent>,
}

#[derive(Default)]
struct State {
    known: KnownWork,
    /// Increases with each term of this process.
    terms: u64,
    term: Option<(Sender<DriverCommand>, ShutdownTrigger)>,
}

/// The driver for a Mesos master. Cheap to clone; clones share the same state.
#[derive(Clone)]
pub struct MesosDriver {
    shared: Arc<Shared>,
}

impl fmt::Debug for MesosDriver {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MesosDriver")
    }
}

impl MesosDriver {
    /// Creates a driver that stays idle until [`Driver::lead`].
    pub fn new(options: MesosOptions) -> (Self, Backlog<DriverEvent>) {
        let (events, unread) = async_channel::bounded(EVENTS);
        let unread = Backlog::from(unread);
        let shared = Arc::new(Shared {
            options,
            confirm: OnceLock::new(),
            master: Mutex::new(None),
            state: Mutex::new(State::default()),
            events,
            unread: unread.clone(),
        });
        (Self { shared }, unread)
    }

    /// Sets the source of the framework ID. Without it the driver never registers.
    pub fn set_confirm(&self, confirm: Confirm) {
        // Only the first call has an effect.
        drop(self.shared.confirm.set(confirm));
    }
}

impl Driver for MesosDriver {
    fn command(&self, command: DriverCommand) {
        let state = self.shared.state.lock();
        match state
            .term
            .as_ref()
            .map(|(commands, _)| commands.try_send(command))
        {
            Some(Ok(())) => {}
            Some(Err(TrySendError::Full(_))) => {
                log::warn!("dropped an order: the queue for the Mesos master is full");
            }
            Some(Err(TrySendError::Closed(_))) | None => {
                log::debug!("dropped an order: this scheduler is not the leader");
            }
        }
    }

    fn recall(&self, known: &dyn Fn() -> KnownWork) {
        self.shared.state.lock().known = known();
    }

    fn lead(&self, term: u64) {
        let mut state = self.shared.state.lock();
        self.shared.end_term(&mut state);
        let (commands, orders) = async_channel::bounded(COMMANDS);
        let (over, is_over) = Shutdown::new();
        state.terms += 1;
        state.term = Some((commands, over));
        log::debug!("starting term {term} of the Mesos driver");
        let known = std::mem::take(&mut state.known);
        let session = session::serve(Arc::clone(&self.shared), state.terms, known, orders);
        let serving = async move { session.or(is_over.wait()).await };
        rt::spawn("mesos", serving).detach();
    }

    fn set_leader(&self, _leader: Option<String>) {
        // Mesos agents never connect to a scheduler, so there is nothing to redirect.
    }

    fn step_down(&self) {
        let mut state = self.shared.state.lock();
        self.shared.end_term(&mut state);
    }
}

impl Shared {
    fn end_term(&self, state: &mut State) {
        if let Some((commands, over)) = state.term.take() {
            commands.close();
            over.fire();
        }
        state.terms += 1;
        *self.master.lock() = None;
        // Events are sent under the lock held here, so no more can arrive while draining.
        while self.unread.try_recv().is_ok() {}
    }

    /// Passes an event to the scheduler, waiting while its queue is full. The event is dropped if the term has ended.
    async fn emit(&self, term: u64, mut event: DriverEvent) {
        loop {
            {
                let state = self.state.lock();
                if state.terms != term {
                    return;
                }
                match self.events.try_send(event) {
                    Ok(()) | Err(TrySendError::Closed(_)) => return,
                    Err(TrySendError::Full(back)) => event = back,
                }
            }
            self.unread.below(EVENTS).await;
        }
    }
}
