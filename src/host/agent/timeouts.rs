//! Timeouts, intervals and delays of the agent.

use aurora_base::backoff::Backoff;
use std::time::Duration;

// Startup and shutdown

pub(crate) const WORK_DIR_LOCK_RETRY_DELAY: Duration = Duration::from_millis(100);
/// Extra time allowed for killing all tasks, on top of the host's own timeouts.
pub(crate) const KILL_ALL_SLACK: Duration = WITHDRAWAL.saturating_add(Duration::from_secs(10));
/// How long tasks with data keep running while the others stop. The scripts `stop-tasks-at-shutdown` and `end-tasks`
/// allow for this delay.
pub(crate) const DATA_CLIENTS_STOP: Duration = Duration::from_secs(30);
/// How long websites with data wait for the tasks without data to stop. Shorter than [`DATA_CLIENTS_STOP`], so that the
/// websites can still use their database while they stop.
pub(crate) const STATELESS_TASKS_STOP: Duration = Duration::from_secs(20);
pub(crate) const KILL_ALL_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Covers a reconnect or a failover. It is short because the whole cluster may be shutting down.
pub(crate) const SHUTDOWN_ACKNOWLEDGEMENT: Duration = Duration::from_secs(5);

// Session with the leader

/// Time to flush the last messages before closing.
pub(crate) const SESSION_FLUSH: Duration = Duration::from_secs(1);
/// Interval between checks for a Docker engine and for newly installed packages.
pub(crate) const CAPABILITY_POLL_INTERVAL: Duration = Duration::from_secs(4);
/// A shorter search is not logged: it is a failover, or the host has just started.
pub(crate) const LEADER_SEARCH_QUIET: Duration = Duration::from_secs(5);
/// Interval between log lines about one search.
pub(crate) const LEADER_SEARCH_LOG_INTERVAL: Duration = Duration::from_secs(300);

// Executors and wrappers

pub(crate) const SETTINGS_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Delay before another attempt to start, inspect or kill an executor.
pub(crate) const EXECUTOR_RETRY_DELAY: Duration = Duration::from_millis(250);
/// Initial and maximum interval between checks of an executor that cannot be followed. Most are about to exit, and this
/// is the only delay for short tasks.
pub(crate) const EXECUTOR_POLL_MIN: Duration = Duration::from_millis(1);
pub(crate) const EXECUTOR_POLL_MAX: Duration = Duration::from_millis(10);
/// Interval between rounds of SIGKILL for the processes of a dead executor.
pub(crate) const ORPHAN_SWEEP_INTERVAL: Duration = Duration::from_millis(50);
/// Extra time for an executor to kill its task.
pub(crate) const EXECUTOR_STOP_SLACK: Duration = Duration::from_secs(5);
/// Delay between attempts to store a task's terminal state.
pub(crate) const VERDICT_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Time for an executor to exit on its own after it has reported a terminal state.
pub(crate) const EXECUTOR_EXIT: Duration = Duration::from_secs(1);
/// Delays between checks for that exit. When many tasks stop, frequent checks would starve their executors.
pub(crate) const EXECUTOR_EXIT_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(1), Duration::from_millis(100));
/// Timeout for a wrapper to start the executor, as upstream.
pub(crate) const WRAPPER_START: Duration = Duration::from_secs(120);
/// Time that a wrapper may keep running after the executor has started.
pub(crate) const WRAPPER_EXIT: Duration = Duration::from_secs(10);
/// Interval between checks of a running wrapper.
pub(crate) const WRAPPER_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A failed task's output may name a path on a dead network mount.
pub(crate) const ISOLATION_ADVICE: Duration = Duration::from_secs(5);
/// Timeout for reading from an executor's socket, which root in a Docker container can replace.
pub(crate) const SECRET_RECOVERY: Duration = Duration::from_secs(5);
/// How long an adopted task waits for the scheduler to resend its secrets.
pub(crate) const SECRETS_RESEND_WAIT: Duration = Duration::from_secs(30);

// Users

/// Shorter than the 10 seconds that logind waits after a logout.
pub(crate) const LINGER_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between requests to logind for a user that does not linger.
pub(crate) const LINGER_RETRY_INTERVAL: Duration = Duration::from_secs(300);
/// Interval between lookups of the missing users, so that a new user is noticed without a restart.
pub(crate) const USER_LOOKUP_INTERVAL: Duration = Duration::from_secs(1);
/// A role expires after this long, which stops its lookups. Its next task adds it again.
pub(crate) const MISSING_USER_RETENTION: Duration = Duration::from_secs(600);
/// A lookup may be a request to a directory server.
pub(crate) const ROLE_CHECK_INTERVAL: Duration = Duration::from_secs(15);

// Limits, usage and old sandboxes

/// Interval between checks of processes that are being killed or frozen.
pub(crate) const CGROUP_POLL_INTERVAL: Duration = Duration::from_millis(2);
pub(crate) const PERMIT_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Interval between the first memory samples of a task.
pub(crate) const EARLY_MEMORY_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between checks of free disk space.
pub(crate) const DISK_SPACE_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while space is ample. A failed write is detected immediately in any case.
pub(crate) const AMPLE_DISK_SPACE_INTERVAL: Duration = Duration::from_secs(10);
pub(crate) const FULL_DISK_SCAN_INTERVAL: Duration = Duration::from_secs(10);
pub(crate) const DISK_SCAN_PAUSE_MAX: Duration = Duration::from_secs(1);
/// Minimum period for a CPU average: `/proc` counts in hundredths of a second.
pub(crate) const CPU_SAMPLE_PERIOD_MIN: Duration = Duration::from_secs(1);
/// Lifetime of an idle task's sample, unless the scheduler requests a report. Keeps an idle host cheap.
pub(crate) const IDLE_SAMPLE_AGE_MAX: Duration = Duration::from_secs(170);
/// For this long, the cached copy of an upload is not verified again.
pub(crate) const DOWNLOAD_FRESHNESS: Duration = Duration::from_secs(60);
/// Delay before a new task is first searched for databases. An immediate search would slow down the start of many
/// tasks.
pub(crate) const FIRST_DATABASE_SEARCH_DELAY: Duration = Duration::from_secs(10);
/// Minimum time between searches of one task. They happen only when a report is sent anyway.
pub(crate) const DATABASE_SEARCH_INTERVAL: Duration = Duration::from_secs(100);
/// Delay from a change to its report. It batches changes, and lets a new task finish starting.
pub(crate) const USAGE_REPORT_DELAY: Duration = Duration::from_secs(2);
/// Like [`USAGE_REPORT_DELAY`], but after a forwarded request. Limits how often a busy host reports.
pub(crate) const REQUESTS_REPORT_DELAY: Duration = Duration::from_secs(9);
/// Interval between checks while no task terminates.
pub(crate) const SANDBOX_GC_INTERVAL: Duration = Duration::from_secs(60);
/// Age up to which a directory counts as recent, so that an overnight failure can be investigated in the morning.
pub(crate) const SANDBOX_RECENT_AGE: Duration = Duration::from_secs(86_400);

// Logs, exec and cp

/// Maximum reconnect backoff.
pub(crate) const CALL_LINK_BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Backoff between polls for new output.
pub(crate) const LOG_POLL_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(15), Duration::from_millis(240));
/// A client that has sent no step for this long is considered gone. Long enough to cover a failover.
pub(crate) const CLIENT_IDLE: Duration = Duration::from_secs(60);
/// The timeout after the client has closed its connection during a step. A live client reconnects immediately.
pub(crate) const CLIENT_RECONNECT: Duration = Duration::from_secs(5);
pub(crate) const COMMAND_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// Time between SIGHUP and SIGKILL. Longer than the executor's own grace period.
pub(crate) const EXEC_GRACE: Duration = Duration::from_secs(4);
/// Time for the copy helper to remove its staged files.
pub(crate) const COPY_GRACE: Duration = Duration::from_secs(300);
/// Time to wait for more output, so that it can be batched.
pub(crate) const OUTPUT_BATCH_DELAY: Duration = Duration::from_millis(2);
/// After a command exits, an output stream that stays idle this long is treated as closed.
pub(crate) const OUTPUT_IDLE: Duration = Duration::from_millis(300);
/// Time for the client to start its command once the task is running. Long enough to cover a failover.
pub(crate) const RUN_ATTACH: Duration = Duration::from_secs(60);
pub(crate) const RUN_POLL_INTERVAL: Duration = Duration::from_millis(200);

// Fetching

/// Timeout for fetching all files of a task.
pub(crate) const FETCH: Duration = Duration::from_secs(600);
/// Initial retry delay. It doubles each time, which gives a server half a minute to recover.
pub(crate) const FETCH_RETRY_DELAY: Duration = Duration::from_secs(1);
/// Interval between cancellation checks.
pub(crate) const CANCEL_POLL_INTERVAL: Duration = Duration::from_millis(50);
pub(crate) const FETCH_CONNECT: Duration = Duration::from_secs(30);
/// Timeout for the response headers.
pub(crate) const FETCH_RESPONSE: Duration = Duration::from_secs(60);
/// Idle timeout while reading a response, as in Mesos' fetcher.
pub(crate) const FETCH_IDLE: Duration = Duration::from_secs(60);
pub(crate) const BUNDLE_CONNECT: Duration = Duration::from_secs(5);
pub(crate) const BUNDLE_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(100), Duration::from_secs(2));
/// A longer download is reported, because the scheduler times out a task that stays ASSIGNED.
pub(crate) const SLOW_DOWNLOAD: Duration = Duration::from_secs(2);

// Images and containers

/// Timeout for connecting to the engine.
pub(crate) const DOCKER_CONNECT: Duration = Duration::from_secs(5);
/// Response timeout. Creating and starting a container is slow on a busy host.
pub(crate) const DOCKER_RESPONSE: Duration = Duration::from_secs(60);
/// Idle timeout during an image pull.
pub(crate) const DOCKER_PULL_IDLE: Duration = Duration::from_secs(120);
/// Timeout for a command to start.
pub(crate) const DOCKER_EXEC_START: Duration = Duration::from_secs(30);
/// Interval between checks whether the command has failed to start.
pub(crate) const DOCKER_EXEC_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between checks whether a download has started.
pub(crate) const PULL_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Delay before the first progress report of a pull. It doubles after each report.
pub(crate) const PULL_PROGRESS_DELAY: Duration = Duration::from_secs(5);
/// Timeout for an executor to claim its task once the container has started.
pub(crate) const CONTAINER_START: Duration = Duration::from_secs(60);
/// Interval between checks for the executor's first record.
pub(crate) const CONTAINER_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Backoff between attempts to remove a container.
pub(crate) const CONTAINER_REMOVE_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(500), Duration::from_secs(60));

// Builds

pub(crate) const BUILD_CLAIM_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(2), Duration::from_millis(50));
/// Each report counts as progress toward the deadline of an update.
pub(crate) const BUILD_REPORT_INTERVAL: Duration = Duration::from_secs(30);
pub(crate) const BUILD_POLL_MIN: Duration = Duration::from_millis(200);
pub(crate) const BUILD_POLL_MAX: Duration = Duration::from_secs(2);
/// A host that has a result waits until its task is this old to learn whether the others prefer another one. The delays
/// that a silent host causes thus do not add up over steps and queued tasks.
pub(crate) const BUILD_CONFIRM: Duration = Duration::from_secs(3);
/// The wait for that answer once the task is older than [`BUILD_CONFIRM`].
pub(crate) const BUILD_CONFIRM_MIN: Duration = Duration::from_millis(500);
/// A host that is connected, but answers no call for this long, no longer holds up a step.
pub(crate) const BUILD_SILENCE: Duration = Duration::from_secs(30);
pub(crate) const BUILD_TRANSFER_RETRY_DELAY: Duration = Duration::from_secs(1);
/// An agent is not notified when a job is removed. A quarterly cron job keeps its build.
pub(crate) const BUILD_IDLE_MAX: Duration = Duration::from_secs(100 * 86_400);
pub(crate) const BUILD_IDLE_MAX_LOW_SPACE: Duration = Duration::from_secs(2 * 86_400);
pub(crate) const BUILD_IDLE_MAX_SCRATCH: Duration = Duration::from_secs(30 * 86_400);
/// Time to read the log of a failed build; a minute while disk space is low.
pub(crate) const BUILD_IDLE_MIN: Duration = Duration::from_secs(3_600);
pub(crate) const BUILD_SECS: u32 = 3_600;
/// The result of an interrupted build is discarded, so it has nothing to save.
pub(crate) const BUILD_KILL_WAIT_MS: u64 = 2_000;
/// A cache starts empty after this time, since package managers never shrink theirs.
pub(crate) const BUILD_CACHE_LIFETIME_MS: i64 = 60 * 86_400_000;

// Data directories and backups

/// Backoff between attempts to open the directories.
pub(crate) const DATA_OPEN_BACKOFF: Backoff =
    Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// Shorter waits for the previous task are normal, and not reported.
pub(crate) const DATA_QUIET_WAIT: Duration = Duration::from_secs(1);
/// How long a task waits for a missing directory, which may be on a volume that is mounted late.
pub(crate) const DATA_MISSING: Duration = Duration::from_secs(30);
/// How long other orders wait for a listing or a deletion.
pub(crate) const DATA_ORDER: Duration = Duration::from_secs(2);
/// How long other orders wait for the sizes of directories. The next survey reports those that take longer.
pub(crate) const DATA_SIZE: Duration = Duration::from_millis(100);
/// Minimum interval between surveys that change generations.
pub(crate) const DATA_MARK_PAUSE: Duration = Duration::from_secs(50);
/// How often a running task outdates the earlier copies of its directories. Each time costs an entry in the log.
pub(crate) const GENERATION_INTERVAL: Duration = Duration::from_secs(600);
/// Staged directories that no task has used for this long count as abandoned. A restore installs nothing until it has
/// filled the directories of all instances, and each backup may have taken 20 hours.
pub(crate) const INCOMING_DATA_IDLE: Duration = Duration::from_secs(24 * 3_600);
pub(crate) const DATA_LISTING_PAGE: Duration = Duration::from_secs(2);
/// Covers a failover, or a restart of the source's agent.
pub(crate) const DATA_CALL: Duration = Duration::from_secs(60);
pub(crate) const DATA_CALL_RETRY_INTERVAL: Duration = Duration::from_millis(250);
pub(crate) const BACKUP_POLL_INTERVAL: Duration = Duration::from_secs(1);

// Ports and the firewall

/// Interval between checks whether busy ports were released.
pub(crate) const BUSY_PORT_POLL_INTERVAL: Duration = Duration::from_secs(3);
/// How long a task waits for a fixed port.
pub(crate) const FIXED_PORT: Duration = Duration::from_secs(5);
pub(crate) const FIXED_PORT_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// Time for a program to listen again on a port that it held before the agent started.
pub(crate) const PORT_RESERVATION: Duration = Duration::from_secs(120);
/// Interval between attempts to close ports, each of which runs a program.
pub(crate) const FIREWALL_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// Other programs change many rules in a row.
pub(crate) const FIREWALL_SETTLE_TIME: Duration = Duration::from_millis(50);
pub(crate) const FOREIGN_SOCKET_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Short enough that another program of an isolated task's user answers a client's second attempt, after one second.
pub(crate) const OTHER_PORT_POLL_INTERVAL: Duration = Duration::from_millis(250);
pub(crate) const REJECTION_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the firewall remembers a rejected connection, and how often a client that keeps trying is logged.
pub(crate) const REJECTION_LOG_INTERVAL: Duration = Duration::from_mins(1);
/// How long a rejected client is reported after its last attempt.
pub(crate) const REJECTION_RETENTION: Duration = Duration::from_mins(10);
/// A task may bind its port before the agent knows its processes, so a new socket is not foreign at once.
pub(crate) const FOREIGN_SOCKET_GRACE: Duration = Duration::from_millis(500);
/// A socket that has been foreign for this long is not checked again.
pub(crate) const FOREIGN_SOCKET_SETTLED: Duration = Duration::from_secs(30);

// Forwarding

/// Interval between attempts to bind a port, resolve a host or start a forwarder.
pub(crate) const FORWARDER_RETRY_INTERVAL: Duration = Duration::from_secs(1);
pub(crate) const FORWARDER_RESPONSE: Duration = Duration::from_secs(10);
/// How long a task's start waits for the supervisor, which may be waiting for a forwarder that does not respond.
pub(crate) const FORWARDER_APPLY: Duration = Duration::from_secs(30);
/// How long a task's kill waits for the supervisor, which a slow disk or `nft` can delay.
pub(crate) const WITHDRAWAL: Duration = Duration::from_secs(10);
/// How long a kill waits for the forwarder to report, or to repeat, that the task has a transfer.
pub(crate) const TRANSFER_REPORT: Duration = Duration::from_secs(3);
pub(crate) const TRANSFER_POLL_INTERVAL: Duration = Duration::from_millis(50);
pub(crate) const HOST_ADDRESS_POLL_INTERVAL: Duration = Duration::from_secs(2);
pub(crate) const IMAGE_NETWORK_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Allows one retransmitted SYN.
pub(crate) const LINK_CHECK: Duration = Duration::from_millis(1_500);
pub(crate) const LINK_CHECK_INTERVAL: Duration = Duration::from_secs(30);
pub(crate) const FAILED_LINK_CHECK_INTERVAL: Duration = Duration::from_secs(3);
pub(crate) const DNS_TTL: Duration = Duration::from_secs(30);
pub(crate) const DNS_FAILURE_TTL: Duration = Duration::from_secs(5);
/// How long a route table waits for a new host's address.
pub(crate) const DNS_FIRST_LOOKUP: Duration = Duration::from_secs(1);

// Edge

/// Interval between checks of the settings and of failing certificates, while the edge runs here.
pub(crate) const EDGE_POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Caddy holds a handshake while it obtains the certificate.
pub(crate) const EDGE_HANDSHAKE: Duration = Duration::from_secs(10);
/// The longest interval between two checks. Let's Encrypt allows five failed validations per hour.
pub(crate) const CERTIFICATE_CHECK_INTERVAL: Duration = Duration::from_secs(30 * 60);
pub(crate) const CERTIFICATE_RETRY_DELAY: Duration = Duration::from_secs(10);
pub(crate) const CERTIFICATE_BACKOFF: Backoff =
    Backoff::new(CERTIFICATE_RETRY_DELAY, CERTIFICATE_CHECK_INTERVAL);
pub(crate) const CERTIFICATE_EXPIRY_NOTICE: Duration = Duration::from_secs(14 * 24 * 3_600);

// Observer

/// Delay between attempts to bind the observer's port.
pub(crate) const OBSERVER_BIND_RETRY_DELAY: Duration = Duration::from_secs(2);
pub(crate) const OBSERVER_DRAIN: Duration = Duration::from_secs(2);
pub(crate) const PROFILE_DURATION: Duration = Duration::from_secs(1);
/// How long a scan of `/proc` is cached.
pub(crate) const PROCESS_SCAN_TTL: Duration = Duration::from_secs(1);
/// How long a disk usage measurement is cached.
pub(crate) const DISK_USAGE_TTL: Duration = Duration::from_secs(60);

// Required relations

// The bounds of a `clamp`, which panics if they are reversed.
const _: () = assert!(BUILD_POLL_MIN.as_millis() <= BUILD_POLL_MAX.as_millis());
const _: () = assert!(EDGE_POLL_INTERVAL.as_millis() <= CERTIFICATE_CHECK_INTERVAL.as_millis());
// A task's start outlasts the supervisor's wait for a forwarder that does not respond.
const _: () = assert!(FORWARDER_APPLY.as_millis() > FORWARDER_RESPONSE.as_millis());
// A closed connection is noticed before a silent client.
const _: () = assert!(CLIENT_RECONNECT.as_millis() < CLIENT_IDLE.as_millis());
