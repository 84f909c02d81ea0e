//! The timeouts, intervals and delays of the client.

use aurora_base::backoff::Backoff;
use std::time::Duration;

// Requests to the scheduler

pub(crate) const CONNECT: Duration = Duration::from_secs(10);
/// Applies while another scheduler is untried, so that a dead host does not stall every command.
pub(crate) const FAILOVER: Duration = Duration::from_secs(2);
pub(crate) const RESPONSE: Duration = Duration::from_secs(120);
pub(crate) const UPLOAD: Duration = Duration::from_secs(3600);
pub(crate) const LOCAL_CONNECT: Duration = Duration::from_secs(1);
/// The least time between two returns to the local scheduler. If it is cut off from its peers, each takes seconds.
pub(crate) const LOCAL_RETURN_INTERVAL: Duration = Duration::from_secs(30);
/// Total time to keep retrying a call.
pub(crate) const CALL_RETRY: Duration = Duration::from_secs(600);
/// Time to keep retrying a scheduler that has never responded. A restart takes less, and retrying does not fix a wrong
/// address.
pub(crate) const FIRST_CONTACT: Duration = Duration::from_secs(120);
/// A scheduler restart that the command itself has caused is reported only if it takes longer than this.
pub(crate) const EXPECTED_RESTART: Duration = Duration::from_secs(30);
/// Delays between attempts; the last one repeats.
pub(crate) const CALL_RETRY_DELAYS: [Duration; 3] = [
    Duration::from_secs(1),
    Duration::from_secs(2),
    Duration::from_secs(5),
];
/// Lookup timeout, the same as upstream's.
pub(crate) const ZOOKEEPER_LOOKUP: Duration = Duration::from_secs(10);
pub(crate) const TUNNEL_OPEN: Duration = Duration::from_secs(60);
/// Time for ssh to exit after its input is closed, and again after SIGTERM.
pub(crate) const SSH_EXIT: Duration = Duration::from_secs(1);

// Job files and plans

/// Timeout for running a job file.
pub(crate) const JOB_FILE_RUN: Duration = Duration::from_secs(120);
/// Timeout for Python to exit after its last response.
pub(crate) const PYTHON_EXIT: Duration = Duration::from_secs(5);
/// Retention period of plans.
pub(crate) const PLAN_RETENTION: Duration = Duration::from_secs(7 * 24 * 60 * 60);

// Waiting for tasks

/// The first interval of `Pace::Backoff`.
pub(crate) const TASK_POLL_INTERVAL: Duration = Duration::from_millis(100);
pub(crate) const TASK_POLL_BACKOFF: Backoff =
    Backoff::new(TASK_POLL_INTERVAL, Duration::from_secs(10));
/// Minimum and maximum interval of `Pace::Adaptive`.
pub(crate) const ADAPTIVE_POLL_MIN: Duration = Duration::from_millis(50);
pub(crate) const ADAPTIVE_POLL_MAX: Duration = Duration::from_secs(1);
/// Delay before querying the scheduler for pending reasons.
pub(crate) const PENDING_REASON_DELAY: Duration = Duration::from_secs(3);
/// Interval between checks for unreachable hosts, for which the scheduler computes the job's whole status.
pub(crate) const HOST_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval at which a wait for an unreachable host reports its duration.
pub(crate) const HOST_REMINDER_SECS: u64 = 30;
/// How long the scheduler may take to try another host before a pending task counts as stuck.
pub(crate) const TASK_PENDING: Duration = Duration::from_secs(3);
/// How long a busy host may take to accept or reject a new task before the client stops watching.
pub(crate) const TASK_LAUNCH: Duration = Duration::from_secs(60);
/// Timeout for a kill: the sum of upstream's backoff delays.
pub(crate) const JOB_KILL: Duration = Duration::from_secs(254);
/// Exceeds the scheduler's default timeout, after which it marks the task as lost.
pub(crate) const JOB_STOP: Duration = Duration::from_secs(330);
/// Interval between spinner frames.
pub(crate) const SPINNER_INTERVAL: Duration = Duration::from_millis(120);

// Rollouts

/// Default timeout for a task to be scheduled or to become ready.
pub(crate) const ROLLOUT: Duration = Duration::from_secs(300);
/// Delay before querying the scheduler for a task's pending reason.
pub(crate) const ROLLOUT_REASON_DELAY: Duration = Duration::from_secs(1);
/// Delay before checking whether the host of a task is reachable.
pub(crate) const HOST_CHECK_DELAY: Duration = Duration::from_secs(3);
/// Time for which a permanent reason must persist. Covers the lag of the scheduler's view and of agents' user lookups.
pub(crate) const UNPLACEABLE_GRACE: Duration = Duration::from_secs(3);
/// The same for Apache Aurora's scheduler, which does not report whether a reason is temporary.
pub(crate) const UNPLACEABLE_GRACE_UPSTREAM: Duration = Duration::from_secs(30);
/// Short, because the other jobs of an application go back only once a failure is noticed.
pub(crate) const WATCH_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long the end of a deploy waits for a service that has stopped being ready.
pub(crate) const READINESS_RECOVERY: Duration = Duration::from_secs(60);
/// Polling interval for updates.
pub(crate) const UPDATE_POLL_INTERVAL: Duration = Duration::from_secs(5);

// Temporary tasks

/// A third of the time after which the scheduler ends the build of a silent client.
pub(crate) const BUILD_HEARTBEAT_INTERVAL: Duration = Duration::from_secs(10);
pub(crate) const TEMPORARY_POLL_INTERVAL: Duration = Duration::from_millis(200);
pub(crate) const RUN_POLL_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(25), Duration::from_millis(400));
/// A faster start prints nothing.
pub(crate) const RUN_PROGRESS_DELAY: Duration = Duration::from_secs(2);
/// Time for the end of a task to reach the scheduler.
pub(crate) const RUN_END_REPORT: Duration = Duration::from_secs(2);

// Commands in tasks

/// Time for an agent to reconnect, as it does whenever its offer changes.
pub(crate) const EXEC_START: Duration = Duration::from_secs(5);
pub(crate) const EXEC_FAILOVER: Duration = Duration::from_secs(30);
pub(crate) const EXEC_RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// Time without a response after which the agent will have terminated the command.
pub(crate) const EXEC_RESPONSE: Duration = Duration::from_secs(60);
/// Must be well below the time that the agent waits for a client to reconnect.
pub(crate) const EXEC_KEEPALIVE_MS: u32 = 2_000;
/// Timeout for the agent to confirm that the command has terminated.
pub(crate) const EXEC_CLOSE: Duration = Duration::from_secs(6);
/// Grace period for the command to exit after SIGTERM or SIGHUP.
pub(crate) const EXEC_TERMINATION_GRACE: Duration = Duration::from_secs(5);
/// Time for the main thread to react to an interrupt. It may be blocked on a pipe.
pub(crate) const INTERRUPT_GRACE: Duration = Duration::from_secs(1);
/// How often the size of the terminal is checked. macOS discards a SIGWINCH that has no handler.
pub(crate) const TERMINAL_RESIZE_INTERVAL: Duration = Duration::from_millis(250);

// Logs

/// Long-poll timeout of a log request.
pub(crate) const LOG_WAIT_MS: u32 = 2_000;
/// Minimum interval between polls for new tasks, and between requests to an unreachable host.
pub(crate) const LOG_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Delay after a small response, so that further output is batched into one request.
pub(crate) const LOG_BATCH_DELAY: Duration = Duration::from_millis(40);
/// Time without active tasks after which a job counts as finished. There may be a gap between two tasks of an instance.
pub(crate) const LOG_IDLE: Duration = Duration::from_secs(3);
/// Time that a task's log waits for the rest of its predecessor's log if that host is unreachable.
pub(crate) const LOG_PREDECESSOR: Duration = Duration::from_secs(10);
/// Time to wait for the rest of a log on an unreachable host after the job has finished.
pub(crate) const LOG_UNREACHABLE: Duration = Duration::from_secs(15);
/// Delay for a preview that other output is unlikely to interrupt.
pub(crate) const QUICK_PREVIEW_DELAY: Duration = Duration::from_millis(250);
pub(crate) const PREVIEW_DELAY: Duration = Duration::from_secs(2);
/// Delay for a line that was more likely truncated by the program's output buffer than meant to be displayed.
pub(crate) const SLOW_PREVIEW_DELAY: Duration = Duration::from_secs(5);

// Hosts

/// Must exceed the duration of a failover.
pub(crate) const LEADER_WAIT: Duration = Duration::from_secs(10);
pub(crate) const HOST_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Time after which the scheduler ignores SLA policies, as with `aurora_admin sla_host_drain`.
pub(crate) const DRAIN_SLA_SECS: i64 = 7 * 86_400;
/// How long to wait for the last replacements once the host is empty.
pub(crate) const DRAIN_REPLACEMENT: Duration = Duration::from_secs(60);
pub(crate) const ADMIN_DRAIN: Duration = Duration::from_secs(300);
pub(crate) const ADMIN_DRAIN_POLL_INTERVAL: Duration = Duration::from_secs(5);

// Data and backups

/// Timeout and polling interval of `data remove` while it waits for the hosts.
pub(crate) const DATA_REMOVE: Duration = Duration::from_secs(60);
/// Time for a host to report the directories that a restore has set aside.
pub(crate) const REPLACED_DATA_REPORT: Duration = Duration::from_secs(3);
pub(crate) const DATA_POLL_INTERVAL: Duration = Duration::from_millis(200);
pub(crate) const BACKUP_POLL_INTERVAL: Duration = Duration::from_millis(500);
pub(crate) const RESTORE_AGENT: Duration = Duration::from_secs(30);
pub(crate) const RESTORE_RESTART_INTERVAL: Duration = Duration::from_secs(2);
/// The leader exits after a restore, but its port may stay open for a moment.
pub(crate) const LEADER_EXIT_DELAY: Duration = Duration::from_millis(500);

// Doctor

/// Must exceed the time that a follower waits for a leader.
pub(crate) const DOCTOR_RESPONSE: Duration = Duration::from_secs(15);
/// For a request that a scheduler answers by itself.
pub(crate) const DOCTOR_PROBE: Duration = Duration::from_secs(3);
/// Covers an election, and a restart by systemd.
pub(crate) const DOCTOR_RETRY: Duration = Duration::from_secs(5);
pub(crate) const DOCTOR_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout of each request, and the time after which no further quote is started.
pub(crate) const DOCTOR_QUOTE: Duration = Duration::from_secs(5);

// Other commands

pub(crate) const ACME_REQUEST: Duration = Duration::from_secs(15);
pub(crate) const INIT_RESPONSE: Duration = Duration::from_secs(10);
/// Short, because the user's shell blocks meanwhile.
pub(crate) const SHELL_COMPLETION: Duration = Duration::from_secs(2);

const _: () = assert!(FAILOVER.as_millis() < CONNECT.as_millis());
const _: () = assert!(ADAPTIVE_POLL_MIN.as_millis() <= ADAPTIVE_POLL_MAX.as_millis());
const _: () = assert!((LOG_WAIT_MS as u128) < RESPONSE.as_millis());
