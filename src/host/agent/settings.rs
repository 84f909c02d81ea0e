//! The options of this agent that follow the cluster's settings.
//!
//! Settings include credentials, so they are kept only in memory. The leader sends them before any launch. A marker
//! file makes the tasks that a restarted agent has yet to start wait for them too.

use crate::containers::ContainerConfig;
use crate::limits::LimitConfig;
use aurora_base::durable;
use aurora_base::missing::MissingOk;
use aurora_base::sync::Live;
use aurora_model::settings::{OwnFlags, SettingValues};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, fs, io};

const MARKER: &str = "has_settings";

/// How the edge obtains certificates. The fields hold the contents of files, not their paths.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct EdgeSettings {
    pub acme_server: Option<String>,
    pub acme_ca: Option<String>,
    pub acme_email: Option<String>,
    /// Chains with their private keys; [`aurora_net::tls::split_key_pairs`] separates them.
    pub certificates: Option<String>,
}

impl fmt::Debug for EdgeSettings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("EdgeSettings").finish_non_exhaustive()
    }
}

/// The options for new tasks that can change while the agent runs; see [`HostConfig`](crate::host::HostConfig).
#[derive(Clone, Debug, Default)]
pub struct TaskPolicy {
    pub allow_root_tasks: bool,
    pub protected_keys: Vec<PathBuf>,
    pub limits: LimitConfig,
    pub containers: ContainerConfig,
}

/// The agent's flags.
pub trait HostFlags: Send + Sync {
    /// The flags that take precedence over settings.
    fn own(&self) -> OwnFlags;

    /// Returns the options that result from the flags and these settings, or logs why there are none.
    fn combine(&self, values: &SettingValues) -> Option<(TaskPolicy, EdgeSettings)>;
}

/// A handle to the settings in effect. Cheap to clone; clones share one state. The default ignores all settings.
#[derive(Clone, Default)]
pub struct Settings {
    flags: Option<Arc<dyn HostFlags>>,
    edge: Live<Option<Arc<EdgeSettings>>>,
    is_awaited: Live<bool>,
}

impl Settings {
    pub fn new(flags: Arc<dyn HostFlags>) -> Self {
        Self {
            flags: Some(flags),
            ..Self::default()
        }
    }

    /// Returns `None` until this agent has received the cluster's settings from a leader.
    pub fn edge(&self) -> Option<Arc<EdgeSettings>> {
        Option::clone(&self.edge.get())
    }

    pub(crate) fn own_flags(&self) -> Option<OwnFlags> {
        Some(self.flags.as_ref()?.own())
    }

    pub(crate) fn open(&self, work_dir: &Path) {
        self.is_awaited.set(work_dir.join(MARKER).exists());
    }

    /// Whether the previous agent had settings, and this one has not received them yet.
    pub(crate) fn is_awaited(&self) -> bool {
        *self.is_awaited.get()
    }

    pub(crate) fn stop_awaiting(&self) {
        self.is_awaited.set(false);
    }

    /// Applies the leader's settings. Blocks.
    pub(crate) fn apply(&self, values: &SettingValues, policy: &Live<TaskPolicy>, work_dir: &Path) {
        if let Some((tasks, edge)) = self.flags.as_ref().and_then(|it| it.combine(values)) {
            policy.set(tasks);
            self.edge.set(Some(Arc::new(edge)));
        }
        self.stop_awaiting();
        if let Err(error) = update_marker(values, work_dir) {
            log::warn!("cannot update {}: {error}", work_dir.join(MARKER).display());
        }
    }
}

fn update_marker(values: &SettingValues, work_dir: &Path) -> io::Result<()> {
    let path = work_dir.join(MARKER);
    if values.by_name.is_empty() {
        fs::remove_file(path).missing_ok()?;
    } else if !path.exists() {
        durable::write(work_dir, MARKER, b"")?;
    }
    Ok(())
}

impl fmt::Debug for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Settings").finish_non_exhaustive()
    }
}
