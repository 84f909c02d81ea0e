//! The backup directory, and recovery advice for a lost log.

use super::exit::Failure;
use super::services::Services;
use aurora_net::keys::LOG_KEYS_DIRECTORY;
use aurora_net::rt;
use aurora_replog::OpenError;
use aurora_scheduler::RunError;
use aurora_scheduler::backups::{BackupOptions, Backups};
use aurora_scheduler::bundles::Bundles;
use futures_lite::FutureExt;
use std::any::Any;
use std::path::PathBuf;

/// Backup settings from the flags.
#[derive(Clone, Debug)]
pub(crate) struct BackupPlan {
    pub options: BackupOptions,
    /// Whether a flag specifies the directory. Otherwise it is created on demand.
    pub is_named: bool,
    /// The log's directory.
    pub log: PathBuf,
}

/// Writes the automatic backups until the shutdown.
pub(super) fn start_periodic_backups(services: &Services) {
    let services = services.clone();
    rt::spawn("periodic backups", async move {
        let running = services.backups.run_periodically(&services.scheduler);
        running.or(services.shutdown.wait()).await;
    })
    .detach();
}

impl BackupPlan {
    /// Starts the backup service.
    ///
    /// # Errors
    ///
    /// Fails if an explicitly configured directory is not writable.
    pub(crate) fn start(&self, bundles: &Bundles) -> Result<Backups, Failure> {
        if self.is_named {
            let prepared = self.options.directory.prepare();
            prepared.map_err(|error| {
                Failure::new(format!(
                    "-backup_dir={}: {error}",
                    self.options.directory.dir.display()
                ))
            })?;
        }
        Ok(Backups::start_with(
            self.options.clone(),
            Some(bundles.clone()),
        ))
    }

    /// Builds the error for a log that cannot be opened, with recovery advice.
    pub(crate) fn open_failure(&self, error: &OpenError) -> Failure {
        let path = self.log.display();
        let mut text = format!("cannot open the log at {path}: {error}");
        if let OpenError::Unproven { .. } = error {
            text.push_str(&self.advice());
        }
        Failure::new(text)
    }

    /// Builds the error for a log that cannot be replayed: its entries are inconsistent, so the disk does not hold what
    /// was written.
    pub(crate) fn replay_failure(&self, error: &RunError, has_peers: bool) -> Failure {
        let path = self.log.display();
        let advice = if has_peers {
            format!(
                "This replica's log differs from the others': one of their directories was restored from an old copy. \
                 Stop this scheduler, move its log aside ({}), and start it again: it rejoins automatically. Keep the \
                 old log: it may hold changes that the others have lost",
                self.move_log_aside_command("aside")
            )
        } else {
            format!(
                "The directory is corrupt, or was restored partially or from an old copy. If possible, restore a \
                 complete copy from when the scheduler last ran{}",
                self.advice()
            )
        };
        Failure::new(format!("{error} (in {path}). {advice}"))
    }

    /// Builds the error for a panic in the log's database while reading its files.
    pub(crate) fn panic_failure(&self, _panic: &(dyn Any + Send)) -> Failure {
        let path = self.log.display();
        Failure::new(format!(
            "cannot open the log at {path}: its database cannot be read, see above. {}",
            self.advice()
        ))
    }

    /// Returns the shell command that moves the current log aside, so that a new log can be created.
    fn move_log_aside_command(&self, suffix: &str) -> String {
        let path = self.log.display();
        if !self.log.join(LOG_KEYS_DIRECTORY).is_dir() {
            return format!("mv {path} {path}.{suffix}");
        }
        // Move only `replica`: the keys must stay in the log directory, which may also be a mount point.
        format!("mkdir -p {path}/set-aside && mv {path}/replica {path}/set-aside/{suffix}")
    }

    /// Returns advice on which backup to restore, and how.
    fn advice(&self) -> String {
        let dir = self.options.directory.dir.display();
        match self.options.directory.newest_good() {
            Ok((Some((name, header)), bad)) => {
                let taken = jiff::Timestamp::from_millisecond(header.taken.as_ms());
                let taken = taken.unwrap_or_default();
                let path = self.log.display();
                let newer = match bad {
                    0 => String::new(),
                    bad => format!(" ({bad} newer one(s) are corrupt)"),
                };
                format!(
                    ". The newest valid backup in {dir} is {name}{newer}, taken {taken:.0} with {} task(s). To \
                     restore it: {}; aurora-log initialize --path={path}; start the scheduler; \
                     aurora_admin scheduler_restore {} {name}",
                    header.tasks,
                    self.move_log_aside_command("damaged"),
                    self.options.cluster
                )
            }
            Ok((None, 0)) => format!(". There is no backup in {dir}"),
            Ok((None, bad)) => format!(". None of the {bad} backup(s) in {dir} is intact"),
            Err(error) => format!(". Backups in {dir} cannot be read: {error}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_scheduler::backups::BackupDirectory;
    use aurora_storage::ReplayError;
    use std::time::Duration;

    #[test]
    fn replay_failure_includes_recovery_advice() {
        let temp = aurora_testkit::temp_dir("replay");
        let log = temp.path().join("db");
        let directory = BackupDirectory {
            dir: log.with_file_name("backups"),
            keep: 1,
        };
        let plan = BackupPlan {
            options: BackupOptions {
                directory,
                interval: Duration::ZERO,
                cluster: "c".to_owned(),
            },
            is_named: false,
            log: log.clone(),
        };
        let error = RunError::Replay(ReplayError::Repeated {
            version: 1330,
            have: 1330,
        });
        let several = plan.replay_failure(&error, true).to_string();
        let command = format!("mv {0} {0}.aside", log.display());
        assert!(several.contains("duplicate change 1330"), "{several}");
        assert!(several.contains(&command), "{several}");
        let alone = plan.replay_failure(&error, false).to_string();
        assert!(!alone.contains(&command), "{alone}");
        assert!(alone.contains("backup"), "{alone}");
    }
}
