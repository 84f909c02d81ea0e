//! Configuration of the task host.

use crate::containers::ContainerConfig;
use crate::fetch::BundleSource;
use crate::limits::LimitConfig;
use crate::settings::{Settings, TaskPolicy};
use std::path::PathBuf;
use std::time::Duration;

/// Settings of a [`TaskHost`](super::TaskHost).
#[derive(Clone, Debug)]
pub struct HostConfig {
    /// Directory for everything that must survive a restart; created if it does not exist.
    pub work_dir: PathBuf,
    /// Absolute path of the parent of all data directories; created when a task needs it.
    pub data_dir: PathBuf,
    /// Path of the executor binary.
    pub executor_path: PathBuf,
    /// The host name, as tasks see it in `{{mesos.hostname}}`.
    pub hostname: String,
    /// Whether tasks may run as root when the agent does.
    pub allow_root_tasks: bool,
    /// Key files that the user of a task must neither own nor be able to read. They need not exist.
    pub protected_keys: Vec<PathBuf>,
    /// The directory of `aurora quickstart`, whose log and keys belong to the user of the tasks.
    pub quickstart_dir: Option<PathBuf>,
    /// Grace period between SIGTERM and SIGKILL when a task is killed.
    pub kill_wait: Duration,
    /// Time after which a kill stops waiting for the executor and kills it.
    pub stop_timeout: Duration,
    /// Retention time for the sandbox of a terminal, acknowledged task; defaults to the leader's for its record.
    pub sandbox_age_max: Option<Duration>,
    /// Percentage of the disk to keep free. Below it, sandboxes of terminal, acknowledged tasks are removed, successes
    /// first; those less than a day old only when the disk is almost full.
    pub disk_headroom_percent: u8,
    /// Maximum number of retained sandboxes of terminal, acknowledged tasks.
    pub sandbox_count_max: usize,
    /// Size limit of the logs in those sandboxes, apart from the last of each instance.
    pub sandbox_log_bytes_max: u64,
    /// Directory of the fetch cache, with one subdirectory per agent; defaults to a subdirectory of the work directory.
    pub fetch_cache_dir: Option<PathBuf>,
    /// Size limit of the fetch cache, in bytes; zero disables it.
    pub fetch_cache_bytes: u64,
    /// The source of `Files` content; `None` on a host without a scheduler.
    pub bundles: Option<BundleSource>,
    /// Resource limits for tasks.
    pub limits: LimitConfig,
    /// Settings for tasks with an image.
    pub containers: ContainerConfig,
    /// The cluster's settings, which replace the initial values of the [`TaskPolicy`].
    pub settings: Settings,
}

impl HostConfig {
    /// Returns the defaults: upstream's timeouts, and up to 1,000 retained sandboxes, fewer on a full disk.
    pub fn new(work_dir: PathBuf, executor_path: PathBuf, hostname: &str) -> Self {
        let mut data_dir = work_dir.components().collect::<PathBuf>().into_os_string();
        data_dir.push("-data");
        Self {
            work_dir,
            data_dir: data_dir.into(),
            executor_path,
            hostname: hostname.to_owned(),
            allow_root_tasks: false,
            protected_keys: Vec::new(),
            quickstart_dir: None,
            kill_wait: aurora_model::RuntimeConfig::DEFAULT_STOP_TIMEOUT,
            stop_timeout: Duration::from_secs(120),
            sandbox_age_max: None,
            disk_headroom_percent: 10,
            sandbox_count_max: 1_000,
            sandbox_log_bytes_max: 5 << 30,
            fetch_cache_dir: None,
            fetch_cache_bytes: 2 << 30,
            bundles: None,
            limits: LimitConfig::default(),
            containers: ContainerConfig::default(),
            settings: Settings::default(),
        }
    }

    /// Returns the options that the cluster's settings can change.
    pub fn policy(&self) -> TaskPolicy {
        TaskPolicy {
            allow_root_tasks: self.allow_root_tasks,
            protected_keys: self.protected_keys.clone(),
            limits: self.limits.clone(),
            containers: self.containers.clone(),
        }
    }
}
