//! Log settings of a process: destination and rotation.

use crate::supervise::limits::MB;
pub(crate) use aurora_model::job_data::Destination;
use aurora_model::job_data::{LogMode, LogSettings};
use aurora_protocol::order::Order;

/// Upper limit on the number of rotated logs, regardless of the job's setting.
const BACKUPS_MAX: u64 = 1_000;
/// Shared console logs use at most a tenth of the task's disk if they only duplicate the per-process logs.
const DUPLICATE_LOG_DIVISOR: u64 = 10;
/// Shared console logs use at most a quarter if they are the only logs of some process.
const ONLY_LOG_DIVISOR: u64 = 4;
/// Lower limit on the file size, however small the disk.
const FILE_BYTES_MIN: u64 = 4 << 10;
/// All rotated logs of a task together use at most this fraction of its disk.
const CAP_DIVISOR: u64 = 2;
/// Maximum number of files that a capped log is split into, unless the task has many logs.
const CAPPED_FILES: u64 = 8;

/// Rotation assumes at least this disk size for a task without a disk limit.
const UNLIMITED_DISK_MB: i64 = 512;

/// Returns the disk size to which the logs of a task are fitted.
pub(super) fn disk_mb(order: &Order) -> i64 {
    if order.runtime.burst.disk {
        order.disk_mb.max(UNLIMITED_DISK_MB)
    } else {
        order.disk_mb
    }
}

/// Rotation policy of a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rotation {
    /// File size that triggers rotation; positive.
    pub(super) log_bytes: u64,
    /// Number of rotated files to keep.
    pub(super) backups: u32,
}

impl Rotation {
    fn files(self) -> u64 {
        u64::from(self.backups) + 1
    }
}

/// The rotation of all logs of a task, fitted to its disk.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct RotationPlan {
    /// Per process; `None` if its own files are not rotated.
    pub(super) processes: Vec<Option<Rotation>>,
    /// For the shared console files, which are always rotated.
    pub(super) console: Option<Rotation>,
    /// The limit on their total size, if the task has a disk limit.
    pub(super) cap_bytes: Option<u64>,
}

impl RotationPlan {
    pub(super) fn new(loggers: &[Logger], disk_mb: i64) -> Self {
        let limit_mb = u64::try_from(disk_mb).ok().filter(|disk| *disk > 0);
        let has_console = loggers.iter().any(|logger| logger.uses_console());
        let mut plan = Self {
            processes: loggers.iter().map(|logger| logger.rotation()).collect(),
            console: has_console.then(|| Logger::shared_rotation(loggers, disk_mb)),
            cap_bytes: limit_mb.map(|disk| disk.saturating_mul(MB) / CAP_DIVISOR),
        };
        let all = plan.processes.iter_mut().chain([&mut plan.console]);
        let all: Vec<&mut Rotation> = all.flatten().collect();
        let requested = all
            .iter()
            .map(|it| it.log_bytes.saturating_mul(2 * it.files()));
        let requested = requested.fold(0, u64::saturating_add);
        if let Some(cap_bytes) = plan.cap_bytes.filter(|cap| requested > *cap) {
            // Space is freed in whole files. With space for two per stream, the newest one survives.
            let files_min = 4 * all.len() as u64;
            for rotation in all {
                let files = rotation.files().min(CAPPED_FILES).max(files_min);
                let limit = (cap_bytes / files).max(FILE_BYTES_MIN);
                rotation.log_bytes = rotation.log_bytes.min(limit);
            }
        }
        plan
    }
}

/// Log settings of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Logger {
    /// Output destination.
    pub destination: Destination,
    /// Whether its own files are rotated.
    pub rotates: bool,
    /// The size in bytes at which a file is rotated.
    pub log_bytes: u64,
    /// Number of rotated files to keep.
    pub backups: u32,
}

impl Default for Logger {
    fn default() -> Self {
        Self::from(&LogSettings::default())
    }
}

impl From<&LogSettings> for Logger {
    fn from(settings: &LogSettings) -> Self {
        Self {
            destination: settings.destination,
            rotates: settings.mode == LogMode::Rotate,
            log_bytes: settings.rotate.log_size.0,
            backups: settings.rotate.backups.0.min(BACKUPS_MAX) as u32,
        }
    }
}

impl Logger {
    fn uses_console(self) -> bool {
        matches!(self.destination, Destination::Both | Destination::Console)
    }

    /// Returns the rotation policy of the process's own files, if it has any and they are rotated.
    pub(super) fn rotation(self) -> Option<Rotation> {
        let has_files = matches!(self.destination, Destination::Both | Destination::File);
        (has_files && self.rotates).then_some(Rotation {
            log_bytes: self.log_bytes,
            backups: self.backups,
        })
    }

    /// Returns the rotation policy of the shared console files: the largest among these loggers, capped at a fraction
    /// of the task's disk if that is known.
    fn shared_rotation(loggers: &[Self], disk_mb: i64) -> Rotation {
        let shared = loggers.iter().filter(|it| it.uses_console());
        let mut rotation = Rotation {
            log_bytes: 1,
            backups: 1,
        };
        let mut part = DUPLICATE_LOG_DIVISOR;
        for logger in shared {
            rotation.log_bytes = rotation.log_bytes.max(logger.log_bytes);
            rotation.backups = rotation.backups.max(logger.backups);
            if logger.destination == Destination::Console {
                part = ONLY_LOG_DIVISOR;
            }
        }
        if let Some(disk) = u64::try_from(disk_mb).ok().filter(|disk| *disk > 0) {
            // Two streams, each with its backups.
            let files = 2 * rotation.files();
            let limit = disk.saturating_mul(MB) / part / files;
            rotation.log_bytes = rotation.log_bytes.min(limit).max(FILE_BYTES_MIN);
        }
        rotation
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_shrink_only_if_the_policies_exceed_the_cap() {
        let file_mb = |log_mb: u64, backups, processes, disk_mb| {
            let logger = Logger {
                rotates: true,
                log_bytes: log_mb.saturating_mul(MB),
                backups,
                ..Logger::default()
            };
            let plan = RotationPlan::new(&vec![logger; processes], disk_mb);
            plan.processes[0].unwrap().log_bytes / MB
        };
        assert_eq!(file_mb(100, 5, 1, 2_400), 100);
        assert_eq!(file_mb(100, 5, 1, 0), 100);
        assert_eq!(file_mb(100, 5, 1, 120), 10);
        assert_eq!(file_mb(100, 5, 3, 120), 5);
        assert_eq!(file_mb(u64::MAX, 1_000, 1, 160), 10);
        assert_eq!(RotationPlan::new(&[Logger::default()], 1).processes, [None]);
    }

    #[test]
    fn console_logs_are_capped_by_disk_size() {
        let logger = |destination| Logger {
            destination,
            ..Logger::default()
        };
        let bytes = |loggers: &[Logger], disk_mb| {
            let rotation = Logger::shared_rotation(loggers, disk_mb);
            2 * (u64::from(rotation.backups) + 1) * rotation.log_bytes
        };
        let both = [logger(Destination::Both), logger(Destination::File)];
        let console = [logger(Destination::Both), logger(Destination::Console)];
        let near = |all: u64, part: u64| all <= part && all > part - 100;
        assert!(near(bytes(&both, 1_000), 100 * MB));
        assert!(near(bytes(&console, 1_000), 250 * MB));
        // Never larger than the per-process files, and never zero.
        let small = Logger {
            log_bytes: MB,
            backups: 2,
            ..logger(Destination::Both)
        };
        assert_eq!(bytes(&[small], 1_000), 6 * MB);
        assert_eq!(bytes(&both, 0), 12 * 100 * MB);
        assert_eq!(bytes(&both, -1), 12 * 100 * MB);
        assert!(Logger::shared_rotation(&[], 1).log_bytes > 0);
    }
}
