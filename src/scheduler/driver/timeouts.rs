//! The timeouts, intervals and delays of this crate.

use std::time::Duration;

use aurora_base::backoff::Backoff;

// Aurora's agents

/// Timeout for an agent's hello.
pub(crate) const AGENT_HELLO: Duration = Duration::from_secs(10);
/// Heartbeat timeout for an agent that is waiting for a leader.
pub(crate) const WAITING_AGENT_SILENCE: Duration = Duration::from_secs(60);
/// Maximum interval between two messages to an agent.
pub(crate) const AGENT_HEARTBEAT_MAX: Duration = Duration::from_secs(2);
/// Minimum interval between checks for membership changes.
pub(crate) const MEMBERSHIP_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum interval between log messages about failed handshakes or rejected agents.
pub(crate) const AGENT_ERROR_LOG_INTERVAL: Duration = Duration::from_secs(10);
/// A rejected agent that is still running connects again much sooner than this.
pub(crate) const AGENT_REJECTION_AGE_MAX: Duration = Duration::from_secs(60);

// The Mesos master

/// Shorter than the masters' 10 s: if a ZooKeeper server fails together with the leading master, the watch moves to
/// another server before the election.
pub(crate) const ZOOKEEPER_SESSION: Duration = Duration::from_secs(6);
/// The heartbeat interval of a master that does not report one.
pub(crate) const MASTER_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(15);
pub(crate) const MASTER_SILENCE_MAX: Duration = Duration::from_secs(600);
pub(crate) const MASTER_PROBE: Duration = Duration::from_secs(5);
/// Timeout for a call to the master.
pub(crate) const MASTER_CALL: Duration = Duration::from_secs(30);
/// Backoff between registration attempts. It stays short because a new master rejects subscriptions until it has
/// recovered, and does not announce when that is.
pub(crate) const REGISTRATION_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// Interval between repeated log messages for the same error.
pub(crate) const MASTER_ERROR_LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Delay between attempts to confirm leadership.
pub(crate) const LEADERSHIP_RETRY_DELAY: Duration = Duration::from_millis(50);

// Offers, tasks and agents of Mesos

/// How long to wait for the remainder of an accepted offer. The master normally offers it again after a second.
pub(crate) const REOFFER: Duration = Duration::from_secs(5);
/// How long a launch waits for an offer from its host.
pub(crate) const LAUNCH_OFFER: Duration = Duration::from_secs(20);
/// Interval between expiry checks.
pub(crate) const EXPIRY_INTERVAL: Duration = Duration::from_secs(1);
/// Backoff between reconciliation requests for tasks that the master has not reported yet.
pub(crate) const RECONCILE_BACKOFF: Backoff =
    Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// How long after registration the master may still be missing agents that are about to reregister. A new master knows
/// no agents, and an agent can take more than a minute to notice that the old one is gone.
pub(crate) const AGENT_REREGISTRATION: Duration = Duration::from_secs(120);
/// Shorter than the timeout of a task call, so that the error names the agent.
pub(crate) const MESOS_AGENT_CALL: Duration = Duration::from_secs(4);
/// Time for the steps of a stop before and after its `stop_timeout_secs`.
pub(crate) const SHUTDOWN_SLACK: Duration = Duration::from_secs(30);
