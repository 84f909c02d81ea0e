//! Settings of a host of tasks.

use crate::containers::ContainerConfig;
use crate::fetch::BundleSource;
use crate::limits::LimitConfig;
use std::path::PathBuf;
use std::time::Duration;

/// Settings of a [`TaskHost`](super::TaskHost).
#[derive(Clone, Debug)]
pub struct HostConfig {
    /// Directory for everything that must survive a restart; created if it does not exist.
    pub work_dir: PathBuf,
    /// Absolute path below which the data directories of instances are; created when a task needs it.
    pub data_dir: PathBuf,
    /// The executor's program.
    pub executor_path: PathBuf,
    /// The machine's name, as tasks see it in `{{mesos.hostname}}`.
    pub hostname: String,
    /// Whether tasks may run as root when the agent does.
    pub allow_root_tasks: bool,
    /// Key files that the user of a task must neither own nor be able to read. They need not exist.
    pub protected_keys: Vec<PathBuf>,
    /// How long the processes of a killed task may take to end by themselves after SIGTERM.
    pub kill_wait: Duration,
    /// After this long a kill stops waiting for the executor and kills the executor itself.
    pub stop_timeout: Duration,
    /// How long the sandbox of an ended and acknowledged task is kept.
    pub sandbox_age_max: Duration,
    /// Percentage of the disk that should be free. When less is free, sandboxes of ended and acknowledged tasks are
    /// removed, the oldest first; those of the last day only when hardly anything is free.
    pub disk_headroom_percent: u8,
    /// How many sandboxes of ended and acknowledged tasks are kept.
    pub sandbox_count_max: usize,
    /// Directory of the cache of fetched files, with a directory for each agent in it; by default in the work
    /// directory.
    pub fetch_cache_dir: Option<PathBuf>,
    /// Size limit of this cache, in bytes; zero for no cache.
    pub fetch_cache_bytes: u64,
    /// Where the content of `Files` comes from; `None` on a host without a scheduler.
    pub bundles: Option<BundleSource>,
    /// Limits on the resources of tasks.
    pub limits: LimitConfig,
    /// Settings for tasks with an image.
    pub containers: ContainerConfig,
}

impl HostConfig {
    /// The usual settings: upstream's time limits, sandboxes kept a week, a thousand at most, and
    /// fewer on a full disk.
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
            kill_wait: Duration::from_secs(60),
            stop_timeout: Duration::from_secs(120),
            sandbox_age_max: Duration::from_secs(7 * 86_400),
            disk_headroom_percent: 10,
            sandbox_count_max: 1_000,
            fetch_cache_dir: None,
            fetch_cache_bytes: 2 << 30,
            bundles: None,
            limits: LimitConfig::default(),
            containers: ContainerConfig::default(),
        }
    }
}
