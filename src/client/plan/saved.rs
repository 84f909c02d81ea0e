//! Plans: updates previewed by `aurora job plan` and stored until they are applied.

use crate::context::{Context, Settings};
use crate::exit::{CommandError, Outcome};
use crate::timeouts;
use serde::{Deserialize, Serialize};
use std::collections::hash_map::DefaultHasher;
use std::fs::{self, DirBuilder, OpenOptions};
use std::hash::{Hash, Hasher};
use std::io::Write;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

/// A previewed update. It contains neither the job file nor the job configuration.
#[derive(Clone, Debug, Hash, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Plan {
    /// The job and any instance restriction.
    pub job: String,
    /// The job file.
    pub file: PathBuf,
    /// `--bind`.
    pub bind: Vec<(String, String)>,
    /// `--read-json`.
    pub read_json: bool,
    /// Fingerprint of the desired configuration.
    pub wanted: u64,
    /// Fingerprint of the running instances and the planned changes to them.
    pub running: u64,
}

/// Hashes `text`. The hash detects changes but is not cryptographic.
pub(crate) fn fingerprint(text: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    text.hash(&mut hasher);
    hasher.finish()
}

/// Returns the plan directory, next to the user's cluster file.
fn directory(settings: &Settings) -> Option<PathBuf> {
    Some(settings.cluster_files.last()?.parent()?.join("plans"))
}

impl Plan {
    pub(crate) fn id(&self) -> String {
        let mut hasher = DefaultHasher::new();
        self.hash(&mut hasher);
        format!("{:016x}", hasher.finish())
    }

    /// Saves the plan and removes expired ones. Warns and returns false on failure.
    pub(crate) fn save(&self, ctx: &mut Context<'_>) -> bool {
        let Some(folder) = directory(&ctx.settings) else {
            return false;
        };
        let saved = self.write(&folder);
        if let Err(error) = &saved {
            let text = format!("failed to save the plan in {}: {error}", folder.display());
            ctx.warn(&text);
        }
        saved.is_ok()
    }

    fn write(&self, directory: &Path) -> std::io::Result<()> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)?;
        for entry in fs::read_dir(directory)?.flatten() {
            let age = entry.metadata().and_then(|data| data.modified());
            if age.is_ok_and(|time| {
                time.elapsed()
                    .is_ok_and(|age| age > timeouts::PLAN_RETENTION)
            }) {
                fs::remove_file(entry.path())?;
            }
        }
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(directory.join(self.id()))?;
        file.write_all(&serde_json::to_vec(self)?)
    }

    /// Loads the plan with the given ID.
    ///
    /// # Errors
    ///
    /// Fails with status 6 if there is no such plan.
    pub(crate) fn load(settings: &Settings, id: &str) -> Outcome<Self> {
        let is_id = !id.is_empty() && id.chars().all(|c| c.is_ascii_hexdigit());
        let text = directory(settings)
            .filter(|_| is_id)
            .and_then(|folder| fs::read(folder.join(id)).ok());
        let plan = text.and_then(|text| serde_json::from_slice(&text).ok());
        plan.ok_or_else(|| {
            CommandError::parameter(format!(
                "Plan {id} not found: create one with \"aurora job plan\""
            ))
        })
    }

    /// Deletes the plan.
    pub(crate) fn remove(&self, settings: &Settings) {
        if let Some(folder) = directory(settings) {
            // If this fails, the plan is removed when it expires.
            fs::remove_file(folder.join(self.id())).ok();
        }
    }
}
