//! The readiness file: whether a running task should get traffic.
//!
//! Readiness may change any number of times, so it is not appended to the checkpoint. The executor overwrites one
//! fixed-size frame instead. The frame's sequence number comes from the same counter as the checkpoint's. The
//! file is not synced, because the task does not survive a power loss.
//!
//! A second frame holds the result of the last failed probe, a third the ports that respond only on ::1, and a fourth
//! the response that a visitor would get. Executors before 0.6.0 write only the first.

use super::paths;
use crate::timeouts;
use aurora_base::{frame, terminal};
use aurora_model::{ExposedPort, ProbeResult};
use std::collections::BTreeSet;
use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::time::Duration;

/// The sequence number and the flags.
const PAYLOAD_BYTES: usize = 9;
/// The flag for a tolerated failure. Any flag means that the task is not ready.
const TOLERATED: u8 = 2;
const PROBE_OFFSET: usize = frame::HEADER_BYTES + PAYLOAD_BYTES;
/// Maximum length of a probe result, in characters.
const PROBE_CHARS_MAX: usize = 300;
const IPV6_OFFSET: usize = PROBE_OFFSET + frame::HEADER_BYTES + PROBE_CHARS_MAX * 4;
/// Two bytes per port.
const IPV6_BYTES_MAX: usize = 2_048;
/// The offset of the last frame, which ends within the file's first block.
const PROBE_RESULT_OFFSET: usize = IPV6_OFFSET + frame::HEADER_BYTES + IPV6_BYTES_MAX;
const PROBE_RESULT_BYTES: usize = 3;

/// How long open connections to this port may delay the stop signal.
pub fn drain_time(exposed: &ExposedPort) -> Duration {
    Duration::from_secs(exposed.drain_secs.into()).min(timeouts::DRAIN_MAX)
}

/// The content of the file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReadinessRecord {
    /// The record applies if this is above the sequence number of the checkpoint's last state.
    pub sequence: u64,
    /// Whether the task fails a check or is stopping.
    pub is_unready: bool,
    /// Whether it is unready only for a failure of its health check that the job tolerates.
    pub is_failure_tolerated: bool,
}

impl ReadinessRecord {
    /// Returns `None` for a torn read. The executor notifies the agent after each write.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let (payload, _) = frame::decode(bytes, 0, PAYLOAD_BYTES).ok()??;
        let (sequence, flag) = payload.split_first_chunk()?;
        Some(Self {
            sequence: u64::from_le_bytes(*sequence),
            is_unready: flag != [0],
            is_failure_tolerated: flag == [TOLERATED],
        })
    }

    fn encode(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        frame::encode_with(&mut bytes, |payload| {
            payload.extend(self.sequence.to_le_bytes());
            payload.push(if self.is_failure_tolerated {
                TOLERATED
            } else {
                self.is_unready.into()
            });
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

/// Returns the task's ports on which the last successful readiness probe connected to ::1 rather than 127.0.0.1.
pub fn ipv6_ports(bytes: &[u8]) -> Vec<u16> {
    let Ok(Some((payload, _))) = frame::decode(bytes, IPV6_OFFSET, IPV6_BYTES_MAX) else {
        return Vec::new();
    };
    let ports = payload.as_chunks().0.iter();
    ports.copied().map(u16::from_le_bytes).collect()
}

/// Returns the response that a visitor would get, according to the first successful probe.
pub fn probe_result(bytes: &[u8]) -> Option<ProbeResult> {
    let (payload, _) = frame::decode(bytes, PROBE_RESULT_OFFSET, PROBE_RESULT_BYTES).ok()??;
    let (status, flag) = payload.split_first_chunk()?;
    Some(ProbeResult {
        status: u16::from_le_bytes(*status),
        is_loop: flag != [0],
    })
}

/// Writes the readiness file.
#[derive(Debug)]
pub(super) struct ReadinessWriter {
    file: File,
    last_probe: String,
    ipv6_ports: BTreeSet<u16>,
}

impl ReadinessWriter {
    /// Creates the file in the current directory with its block allocated, so that later writes succeed on a full disk.
    pub(super) fn create() -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        let writer = Self {
            file: options.open(paths::READINESS)?,
            last_probe: String::new(),
            ipv6_ports: BTreeSet::new(),
        };
        writer.write(ReadinessRecord::default())?;
        Ok(writer)
    }

    pub(super) fn write(&self, record: ReadinessRecord) -> io::Result<()> {
        self.file.write_all_at(&record.encode(), 0)
    }

    /// Records the address family of a successful probe. Returns whether it changed.
    pub(super) fn write_family(&mut self, port: u16, is_ipv6: bool) -> io::Result<bool> {
        if self.ipv6_ports.contains(&port) == is_ipv6 {
            return Ok(false);
        }
        let ports = &self.ipv6_ports ^ &BTreeSet::from([port]);
        let mut bytes = Vec::new();
        frame::encode_with(&mut bytes, |payload| {
            payload.extend(ports.iter().flat_map(|it| it.to_le_bytes()));
        });
        self.file.write_all_at(&bytes, IPV6_OFFSET as u64)?;
        self.ipv6_ports = ports;
        Ok(true)
    }

    pub(super) fn write_probe_result(&self, probe_result: ProbeResult) -> io::Result<()> {
        let mut bytes = Vec::new();
        frame::encode_with(&mut bytes, |payload| {
            payload.extend(probe_result.status.to_le_bytes());
            payload.push(probe_result.is_loop.into());
        });
        self.file.write_all_at(&bytes, PROBE_RESULT_OFFSET as u64)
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

    fn writer(path: &std::path::Path) -> ReadinessWriter {
        let writer = ReadinessWriter {
            file: File::create(path).unwrap(),
            last_probe: String::new(),
            ipv6_ports: BTreeSet::new(),
        };
        writer.write(ReadinessRecord::default()).unwrap();
        writer
    }

    #[test]
    fn only_changes_of_the_address_family_are_written() {
        let directory = aurora_testkit::temp_dir("family");
        let path = directory.path().join("readiness");
        let mut writer = writer(&path);
        for (port, is_ipv6, has_changed, expected) in [
            (80, false, false, &[][..]),
            (443, true, true, &[443]),
            (80, true, true, &[80, 443]),
            (80, true, false, &[80, 443]),
            (443, false, true, &[80]),
        ] {
            assert_eq!(writer.write_family(port, is_ipv6).unwrap(), has_changed);
            let bytes = std::fs::read(&path).unwrap();
            assert_eq!(ipv6_ports(&bytes), expected);
            assert_eq!(last_probe(&bytes), None);
        }
    }

    #[test]
    fn probe_result_is_bounded_printable_and_leaves_the_record_intact() {
        let directory = aurora_testkit::temp_dir("probe");
        let path = directory.path().join("readiness");
        let mut writer = writer(&path);
        writer.write_family(80, true).unwrap();
        let mut write = |text: &str| {
            let has_changed = writer.write_probe(text).unwrap();
            let bytes = std::fs::read(&path).unwrap();
            assert!(ReadinessRecord::decode(&bytes).is_some());
            assert_eq!(ipv6_ports(&bytes), [80]);
            (has_changed, last_probe(&bytes))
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
            is_failure_tolerated: false,
        };
        let tolerated = ReadinessRecord {
            is_failure_tolerated: true,
            ..record
        };
        assert_eq!(tolerated.encode().last(), Some(&2));
        assert_eq!(
            ReadinessRecord::decode(&tolerated.encode()),
            Some(tolerated)
        );
        let mut bytes = record.encode();
        assert_eq!(bytes[frame::HEADER_BYTES..], [2, 1, 0, 0, 0, 0, 0, 0, 1]);
        assert_eq!(ReadinessRecord::decode(&bytes), Some(record));
        bytes[frame::HEADER_BYTES] = 3;
        assert_eq!(ReadinessRecord::decode(&bytes), None);
        assert_eq!(ReadinessRecord::decode(&[]), None);
    }
}
