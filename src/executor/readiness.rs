//! The readiness file: whether a running task should get traffic.
//!
//! Readiness may change any number of times, so it is not appended to the checkpoint. The executor overwrites one
//! fixed-size frame instead, which agents of older releases never open. Its sequence number comes from the same counter
//! as those of the checkpoint. It is not synced, because the task does not survive a power loss.
//!
//! A second frame holds the result of the last failed probe. Agents before 0.6.0 read only the first.

use super::paths;
use aurora_base::{frame, terminal};
use aurora_model::ExposedPort;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::time::Duration;

/// The sequence number and the flag.
const PAYLOAD_BYTES: usize = 9;
const PROBE_OFFSET: usize = frame::HEADER_BYTES + PAYLOAD_BYTES;
/// Maximum length of a probe result, in characters.
const PROBE_CHARS_MAX: usize = 300;
/// Maximum drain time. Together with the kill timeouts, it stays below the five minutes after which the scheduler and
/// systemd time out a stopping task.
const DRAIN_MAX: Duration = Duration::from_secs(120);

/// How long open connections to this port may delay the stop signal.
pub fn drain_time(exposed: &ExposedPort) -> Duration {
    Duration::from_secs(exposed.drain_secs.into()).min(DRAIN_MAX)
}

/// The content of the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadinessRecord {
    /// The record applies if this is above the sequence number of the checkpoint's last state.
    pub sequence: u64,
    /// Whether the task fails a check or is stopping.
    pub is_unready: bool,
}

impl ReadinessRecord {
    /// Returns `None` for a torn read. The executor notifies the agent after each write.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (payload, _) = frame::decode(bytes, 0, PAYLOAD_BYTES).ok()??;
        let (sequence, flag) = payload.split_first_chunk()?;
        Some(Self {
            sequence: u64::from_le_bytes(*sequence),
            is_unready: flag != [0],
        })
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        frame::encode_with(&mut bytes, |payload| {
            payload.extend(self.sequence.to_le_bytes());
            payload.push(self.is_unready.into());
        });
        bytes
    }
}

/// Returns the probe result in the content of the file, as printable text. A task's container may be able to write it.
pub fn last_probe(bytes: &[u8]) -> Option<String> {
    let (payload, _) = frame::decode(bytes, PROBE_OFFSET, PROBE_CHARS_MAX * 4).ok()??;
    let text = String::from_utf8_lossy(payload).replace(terminal::is_control, " ");
    Some(text).filter(|it| !it.is_empty())
}

/// Writes the readiness file.
#[derive(Debug)]
pub(super) struct ReadinessWriter {
    file: File,
    last_probe: String,
}

impl ReadinessWriter {
    /// Creates the file in the current directory with its block allocated, so that later writes succeed on a full disk.
    pub(super) fn create() -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let writer = Self {
            file: options.open(paths::READINESS)?,
            last_probe: String::new(),
        };
        writer.write(ReadinessRecord::default())?;
        Ok(writer)
    }

    pub(super) fn write(&self, record: ReadinessRecord) -> io::Result<()> {
        self.file.write_all_at(&record.encode(), 0)
    }

    /// Replaces the probe result, or clears it with an empty one. Returns whether it changed.
    pub(super) fn write_probe(&mut self, result: &str) -> io::Result<bool> {
        let result: String = result.chars().take(PROBE_CHARS_MAX).collect();
        if result == self.last_probe {
            return Ok(false);
        }
        let mut bytes = Vec::new();
        frame::encode_with(&mut bytes, |payload| payload.extend(result.as_bytes()));
        self.file.write_all_at(&bytes, PROBE_OFFSET as u64)?;
        self.last_probe = result;
        Ok(true)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn probe_result_is_bounded_printable_and_leaves_the_record_intact() {
        let directory = aurora_testkit::temp_dir("probe");
        let path = directory.path().join("readiness");
        let (file, last_probe) = (File::create(&path).unwrap(), String::new());
        let mut writer = ReadinessWriter { file, last_probe };
        writer.write(ReadinessRecord::default()).unwrap();
        let mut write = |text: &str| {
            let has_changed = writer.write_probe(text).unwrap();
            let bytes = std::fs::read(&path).unwrap();
            assert!(ReadinessRecord::decode(&bytes).is_some());
            (has_changed, super::last_probe(&bytes))
        };
        let longest = "\u{1f4a5}".repeat(PROBE_CHARS_MAX);
        assert_eq!(write(&format!("{longest}x")), (true, Some(longest)));
        assert_eq!(write("a\n\u{1b}b"), (true, Some("a  b".to_owned())));
        assert!(!write("a\n\u{1b}b").0);
        assert_eq!(write(""), (true, None));
    }

    #[test]
    fn format_is_stable_and_torn_reads_are_rejected() {
        let record = ReadinessRecord {
            sequence: 258,
            is_unready: true,
        };
        let mut bytes = record.encode();
        assert_eq!(bytes[frame::HEADER_BYTES..], [2, 1, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(ReadinessRecord::decode(&bytes), Some(record));
        bytes[frame::HEADER_BYTES] = 3;
        assert_eq!(ReadinessRecord::decode(&bytes), None);
        assert_eq!(ReadinessRecord::decode(&[]), None);
    }
}
