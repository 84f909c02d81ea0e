//! How a process logs: where to, and when its files are rotated.

use super::log_file::Rotation;
use crate::supervise::limits::MB;
pub(crate) use aurora_model::job_data::Destination;
use aurora_model::job_data::{LogMode, LogSettings};

/// The most rotated logs that are kept, whatever a job asks for.
const BACKUPS_MAX: u64 = 1_000;
/// The logs that the processes of a task share take at most a tenth of its disk if they only repeat the processes'
/// own.
const COPY_PART: u64 = 10;
/// They take at most a quarter if they are the only logs of some processes.
const ONLY_LOG_PART: u64 = 4;
/// The smallest size of a shared log, however little disk there is.
const SHARED_BYTES_MIN: u64 = 4 << 10;

/// How a process logs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Logger {
    /// Where its output goes.
    pub destination: Destination,
    /// Whether its own files are rotated.
    pub rotates: bool,
    /// The size in bytes at which a file is rotated.
    pub log_bytes: u64,
    /// How many rotated files are kept.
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
    /// Whether the executor has to copy the output; otherwise the process writes to its files itself, or nowhere.
    pub(super) fn is_piped(self) -> bool {
        match self.destination {
            Destination::Both | Destination::Console => true,
            Destination::File => self.rotates,
            Destination::None => false,
        }
    }

    /// When its files are rotated, if they are.
    pub(super) fn rotation(self) -> Rotation {
        Rotation {
            log_bytes: self.log_bytes,
            backups: self.backups,
        }
    }

    /// The rotation of the files that processes with these loggers share: that of the largest, and no more than a
    /// part of the task's disk, if its size is known.
    pub(super) fn shared_rotation(loggers: &[Self], disk_mb: i64) -> Rotation {
        let shared = loggers
            .iter()
            .filter(|it| matches!(it.destination, Destination::Both | Destination::Console));
        let mut rotation = Rotation {
            log_bytes: 1,
            backups: 1,
        };
        let mut part = COPY_PART;
        for logger in shared {
            rotation.log_bytes = rotation.log_bytes.max(logger.log_bytes);
            rotation.backups = rotation.backups.max(logger.backups);
            if logger.destination == Destination::Console {
                part = ONLY_LOG_PART;
            }
        }
        if let Some(disk) = u64::try_from(disk_mb).ok().filter(|disk| *disk > 0) {
            // Two streams, each with its old files.
            let files = 2 * (u64::from(rotation.backups) + 1);
            let most = disk.saturating_mul(MB) / part / files;
            rotation.log_bytes = rotation.log_bytes.min(most).max(SHARED_BYTES_MIN);
        }
        rotation
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_processes_share_stays_a_part_of_the_disk() {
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
        // Never more than the processes' own files, nor more than is useful.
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
