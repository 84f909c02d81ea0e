//! Timeouts, intervals and delays.

use std::time::Duration;

// Readiness and health checks

/// Time for exposed ports to become ready, unless the job sets one or has a longer `initial_interval_secs`.
pub(crate) const READY: Duration = Duration::from_secs(120);
/// Timeout of a readiness probe, unless the health check's is longer. Probes queue behind requests on a busy server.
pub(crate) const PORT_PROBE: Duration = Duration::from_secs(3);
/// Bounds of the interval between probes until a port is ready for the first time. A deploy waits for that, so it is a
/// tenth of the time so far.
pub(crate) const STARTUP_PROBE_INTERVAL_MIN: Duration = Duration::from_millis(10);
pub(crate) const STARTUP_PROBE_INTERVAL_MAX: Duration = Duration::from_millis(100);
/// Interval between probes afterwards.
pub(crate) const PORT_PROBE_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between probes after status 429.
pub(crate) const RATE_LIMITED_PROBE_INTERVAL: Duration = Duration::from_secs(5);
/// Bounds of the delay before an early probe. The delay grows with the age of the task, because a probe may be
/// expensive.
pub(crate) const EARLY_PROBE_DELAY_MIN: Duration = Duration::from_millis(100);
pub(crate) const EARLY_PROBE_DELAY_MAX: Duration = Duration::from_secs(1);
pub(crate) const HEALTH_CHECK_INTERVAL_MIN: Duration = Duration::from_millis(10);
/// Interval between scans of `/proc`. Most tasks are ready before the first one.
pub(crate) const PORT_SCAN_INTERVAL: Duration = Duration::from_secs(1);

// Requests for the home page

/// The timeout of a request. It doubles whenever it expires, because the first request may load the application.
pub(crate) const HOME_PAGE_MIN: Duration = Duration::from_secs(3);
pub(crate) const HOME_PAGE_MAX: Duration = Duration::from_secs(48);
/// Time for which a starting server may close connections. PostgreSQL and Redis do that to every HTTP request.
pub(crate) const HOME_PAGE_CLOSING_MAX: Duration = Duration::from_secs(5);
/// How long a task waits for a status below 500 during an outage. After that, a task of an accepted version counts as
/// ready, because its other paths may work, and a task of a new version fails.
pub(crate) const HOME_PAGE_ERRORS_MAX: Duration = Duration::from_secs(10);
/// Minimum interval between requests to the previous version.
pub(crate) const HOME_PAGE_COMPARISON_INTERVAL: Duration = Duration::from_secs(2);

// Stopping a task

/// Time for external load balancers to pick up `/endpoints` before a task is stopped.
pub(crate) const ENDPOINTS_DELAY: Duration = Duration::from_secs(1);
/// Time for a new route table to reach the forwarders.
pub(crate) const ROUTES_DELAY: Duration = Duration::from_millis(300);
/// Maximum drain time. Together with the kill timeouts, it stays below the five minutes after which the scheduler and
/// systemd time out a stopping task.
pub(crate) const DRAIN_MAX: Duration = Duration::from_secs(120);
/// Bounds of the interval between checks for open connections. It grows, because a check lists all sockets.
pub(crate) const DRAIN_POLL_MIN: Duration = Duration::from_millis(50);
pub(crate) const DRAIN_POLL_MAX: Duration = Duration::from_millis(500);
/// Timeout for a request to a shutdown endpoint.
pub(crate) const SHUTDOWN_ENDPOINT: Duration = Duration::from_secs(1);
/// Interval between rounds of SIGTERM or SIGKILL while processes remain.
pub(crate) const SIGNAL_INTERVAL: Duration = Duration::from_millis(100);
/// A process that survives SIGKILL for this long is considered stuck in the kernel, and the task terminates without it.
pub(crate) const KILL: Duration = Duration::from_secs(30);

// Output and logs

/// Time that a filter such as `tee` gets to drain the output of an exited process before it is killed.
pub(crate) const OUTPUT_DRAIN: Duration = Duration::from_secs(1);
/// Time that a freshly forked process gets to become such a filter.
pub(crate) const OUTPUT_FILTER_START: Duration = Duration::from_millis(20);
pub(crate) const OUTPUT_DRAIN_INTERVAL: Duration = Duration::from_millis(5);
/// The delay before a failed write is retried.
pub(crate) const LOG_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Most of the buffer is released this long after its last use.
pub(crate) const LOG_BUFFER_RELEASE_DELAY: Duration = Duration::from_secs(1);
/// Time limit for one call of `Logs::pump`.
pub(crate) const LOG_PUMP: Duration = Duration::from_millis(50);
/// A write that takes longer is followed by a pause.
pub(crate) const SLOW_LOG_WRITE: Duration = Duration::from_millis(100);

// The executor's loop

/// Delay between attempts to write the checkpoint.
pub(crate) const CHECKPOINT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time after the start of a process at which the executor is probably idle.
pub(crate) const MEMORY_RELEASE_DELAY: Duration = Duration::from_secs(1);
pub(crate) const SECRETS_READ: Duration = Duration::from_secs(30);
/// Short, because the executor's loop waits for the write.
pub(crate) const SECRETS_WRITE: Duration = Duration::from_secs(1);

// Commands that enter a task

/// Time for background processes to flush their output after the command has exited.
pub(crate) const COMMAND_LINGER: Duration = Duration::from_millis(300);
/// Time between SIGHUP and SIGKILL.
pub(crate) const COMMAND_GRACE: Duration = Duration::from_secs(2);
pub(crate) const COMMAND_KILL_INTERVAL: Duration = Duration::from_millis(20);

// The task's network

pub(crate) const NETWORK_START_MS: u16 = 30_000;
pub(crate) const NETWORK_POLL_INTERVAL_MS: u16 = 5;
/// The helper reports a timeout as an orderly end of the stream, so the agent resets the connection instead. The kernel
/// keeps probing for this much longer, and gives up itself only if the agent is stopped.
pub(crate) const KEEPALIVE_RESET_MARGIN: Duration = Duration::from_secs(30);

// systemd

pub(crate) const LOGINCTL: Duration = Duration::from_secs(3);
pub(crate) const LOGINCTL_POLL_INTERVAL: Duration = Duration::from_millis(5);

// ZooKeeper

/// ZooKeeper session timeout; the same as in upstream's client.
pub(crate) const ZOOKEEPER_SESSION: Duration = Duration::from_secs(10);
/// Maximum wait for deregistration at task exit. Session expiry removes the znode in any case.
pub(crate) const ZOOKEEPER_LEAVE: Duration = Duration::from_secs(2);

// Mesos

/// Delay between connection attempts.
pub(crate) const MESOS_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Timeout for a call or a subscription.
pub(crate) const MESOS_RESPONSE: Duration = Duration::from_secs(10);
/// Mesos' default recovery timeout, used if the agent specifies none.
pub(crate) const MESOS_RECOVERY: Duration = Duration::from_secs(900);
pub(crate) const DISK_CHECK_INTERVAL_MIN: Duration = Duration::from_secs(10);
pub(crate) const DISK_CHECK_INTERVAL_MAX: Duration = Duration::from_secs(60);
