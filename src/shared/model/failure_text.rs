//! The parts of a host's failure messages by which the client chooses a remedy.
//!
//! A task event has no field for these causes. Executors outlive upgrades, so a reworded phrase loses its remedy for
//! the tasks that are already running.

/// The task has used more than its `disk`.
pub const DISK_LIMIT: &str = "Disk limit exceeded";
/// Precedes the reason for which a health check failed.
pub const HEALTH_CHECK: &str = "Failed health check! ";
/// Precedes a path that exists only outside the task's view.
pub const HIDDEN_PATH: &str = "The task is isolated and does not see";
/// Precedes the name of an image.
pub const IMAGE_PULL: &str = "Cannot pull image";
/// The remedy for a job that runs `sendmail` or `mail`.
pub const MAIL_REMEDY: &str = "A job that runs sendmail needs isolate=False, setuid=True. Or send its mail by SMTP to localhost.";
/// A script exists, but cannot be executed.
pub const NO_INTERPRETER: &str = "The interpreter in the script's first line was not found";
/// Follows the name of a port, and precedes the error of its last probe.
pub const PORT_NOT_READY: &str = "is not ready:";
/// Precedes the value of `timeout_secs`.
pub const TIMED_OUT: &str = "Task timed out after";
/// Precedes the address or port that the task uses instead of the expected one.
pub const WRONG_LISTENER: &str = "the task listens on";
