//! Follows a log as it grows and is rotated, without missing or repeating a line.

use super::sandbox::open_file;
use aurora_assets::ansi;
use aurora_tasklog::{Segment, open_rotated, rotated_name};
use std::io;
use std::path::Path;

/// Size of the initial tail, and maximum size of one response.
pub(super) const CHUNK: u64 = 64 << 10;

/// Maximum number of rotated files searched for the one that was being read.
const ROTATED_MAX: u32 = 10;

/// A position in a log: a file, identified independently of its name, and an offset in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LogOffset {
    inode: u64,
    offset: u64,
}

impl LogOffset {
    /// Parses the output of [`LogOffset::text`].
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (inode, offset) = text.split_once('-')?;
        Some(Self {
            inode: inode.parse().ok()?,
            offset: offset.parse().ok()?,
        })
    }

    pub(super) fn text(self) -> String {
        format!("{}-{}", self.inode, self.offset)
    }
}

/// A part of a log.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) text: String,
    /// The position to continue from.
    pub(super) next: LogOffset,
    /// Whether lines before this part are missing because their file was deleted or truncated.
    pub(super) has_gap: bool,
}

/// Opens a file. Its ID is the inode, which browsers and schedulers send back.
fn open(root: &Path, path: &str) -> io::Result<Segment> {
    let mut file = Segment::of_file(open_file(root, path)?, 0)?;
    file.id = file.inode.unwrap_or(file.id);
    Ok(file)
}

/// Opens `path` and the rotated files of `stem`, oldest first. Starts at `inode` if that still exists.
fn open_from(root: &Path, path: &str, stem: &str, inode: u64) -> Vec<Segment> {
    open_rotated(Some(inode), |number| match number {
        0 => open(root, path).ok(),
        1..=ROTATED_MAX => open(root, &rotated_name(stem, number)).ok(),
        _ => None,
    })
}

/// Returns the tail of a log, starting at a line boundary.
pub(super) fn end(root: &Path, path: &str) -> io::Result<Part> {
    let file = open(root, path)?;
    let start = file.length.saturating_sub(CHUNK);
    let mut part = part_of(&file, start)?;
    if start > 0 {
        part.text = from_line(part.text);
        part.has_gap = true;
    } else if let Ok(before) = open(root, &rotated_name(path, 1)) {
        // The log was rotated recently, so the relevant lines may be in the previous file.
        let start = before.length.saturating_sub(CHUNK - file.length);
        let bytes = before.read(start, CHUNK)?;
        let text = String::from_utf8_lossy(&bytes).into_owned();
        let text = if start > 0 { from_line(text) } else { text };
        part.text.insert_str(0, &text);
        part.has_gap = true;
    }
    Ok(part)
}

/// Drops everything before the first complete line.
fn from_line(mut text: String) -> String {
    let line = text.find('\n').map_or(0, |at| at + 1);
    text.drain(..line);
    text
}

/// Returns the output after a position. Finishes a rotated file before moving to the next one.
pub(super) fn after(root: &Path, path: &str, position: LogOffset) -> io::Result<Part> {
    let files = open_from(root, path, path, position.inode);
    let [file, newer @ ..] = files.as_slice() else {
        return Err(io::ErrorKind::NotFound.into());
    };
    let is_deleted = file.id != position.inode;
    let is_truncated = newer.is_empty() && position.offset > file.length;
    if is_deleted || is_truncated {
        return Ok(Part {
            has_gap: true,
            ..part_of(file, 0)?
        });
    }
    let part = part_of(file, position.offset)?;
    match newer.first() {
        Some(next) if part.text.is_empty() => part_of(next, 0),
        _ => Ok(part),
    }
}

/// Opens `path`, or the file with this `inode` if rotation has renamed it since.
pub(super) fn reopen(root: &Path, path: &str, inode: Option<u64>) -> io::Result<Segment> {
    let Some(inode) = inode else {
        return open(root, path);
    };
    let (stem, _) = (path.rsplit_once('.'))
        .filter(|(_, number)| number.parse::<u32>().is_ok())
        .unwrap_or((path, ""));
    open_from(root, path, stem, inode)
        .into_iter()
        .find(|file| file.id == inode)
        .ok_or_else(|| io::ErrorKind::NotFound.into())
}

fn part_of(file: &Segment, offset: u64) -> io::Result<Part> {
    let mut bytes = file.read(offset, CHUNK)?;
    bytes.truncate(complete_utf8_length(&bytes));
    bytes.truncate(ansi::complete_length(&bytes));
    Ok(Part {
        next: LogOffset {
            inode: file.id,
            offset: offset + bytes.len() as u64,
        },
        text: String::from_utf8_lossy(&bytes).into_owned(),
        has_gap: false,
    })
}

/// Returns the length without a trailing incomplete UTF-8 sequence.
fn complete_utf8_length(bytes: &[u8]) -> usize {
    let tail = bytes.len().saturating_sub(3);
    let begins = bytes[tail..].iter().rposition(|byte| byte & 0xc0 == 0xc0);
    let Some(start) = begins.map(|at| tail + at) else {
        return bytes.len();
    };
    let length = match bytes[start] {
        0xf8.. => 0,
        0xf0.. => 4,
        0xe0.. => 3,
        _ => 2,
    };
    let is_continuation = bytes[start + 1..].iter().all(|byte| byte & 0xc0 == 0x80);
    if is_continuation && bytes.len() - start < length {
        start
    } else {
        bytes.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    use aurora_testkit::{TempDir, temp_dir};
    use std::fs;

    fn log(text: &str) -> TempDir {
        let temp = temp_dir("follow");
        fs::write(temp.path().join("out"), text).unwrap();
        temp
    }

    fn rotate(root: &Path, text: &str) {
        if root.join("out.1").exists() {
            fs::rename(root.join("out.1"), root.join("out.2")).unwrap();
        }
        fs::rename(root.join("out"), root.join("out.1")).unwrap();
        fs::write(root.join("out"), text).unwrap();
    }

    #[test]
    fn each_line_is_returned_once_across_rotations() {
        let temp = log("a\n");
        let root = temp.path();
        let first = end(root, "out").unwrap();
        assert_eq!((first.text.as_str(), first.has_gap), ("a\n", false));
        fs::write(root.join("out"), "a\nb\n").unwrap();
        rotate(root, "c\n");
        rotate(root, "d\n");
        let (mut position, mut seen) = (first.next, String::new());
        for _ in 0..4 {
            let part = after(root, "out", position).unwrap();
            assert!(!part.has_gap);
            seen.push_str(&part.text);
            position = LogOffset::parse(&part.next.text()).unwrap();
        }
        assert_eq!(seen, "b\nc\nd\n");
    }

    #[test]
    fn unfinished_rotation_is_not_a_gap() {
        let temp = log("a\n");
        let root = temp.path();
        let position = end(root, "out").unwrap().next;
        fs::write(root.join("out"), "a\nb\n").unwrap();
        rotate(root, "c\n");
        fs::rename(root.join("out.1"), root.join("out.2")).unwrap();
        let part = after(root, "out", position).unwrap();
        assert_eq!((part.text.as_str(), part.has_gap), ("b\n", false));
        assert_eq!(after(root, "out", part.next).unwrap().text, "c\n");
    }

    #[test]
    fn gaps_are_reported() {
        let temp = log("a long line\n");
        let root = temp.path();
        let position = end(root, "out").unwrap().next;
        fs::write(root.join("out"), "new\n").unwrap();
        let part = after(root, "out", position).unwrap();
        assert_eq!((part.text.as_str(), part.has_gap), ("new\n", true));
        let gone = LogOffset {
            inode: 1,
            offset: 7,
        };
        let part = after(root, "out", gone).unwrap();
        assert_eq!((part.text.as_str(), part.has_gap), ("new\n", true));
        rotate(root, "newest\n");
        assert_eq!(end(root, "out").unwrap().text, "new\nnewest\n");
        assert!(after(root, "none", position).is_err());
        assert_eq!(LogOffset::parse("1"), None);
    }

    #[test]
    fn tail_starts_at_line_and_ends_at_char_boundary() {
        let temp = log(&"0123456789abcde\n".repeat(5_000));
        let root = temp.path();
        let part = end(root, "out").unwrap();
        assert!(part.has_gap && part.text.starts_with("0123456789"));
        assert!(part.text.len() as u64 <= CHUNK);
        let bytes = "a\u{20ac}".as_bytes();
        assert_eq!(
            [1, 2, 3, 4].map(|length| complete_utf8_length(&bytes[..length])),
            [1, 1, 1, 4]
        );
        assert_eq!(complete_utf8_length(b"\xffab"), 3);
        assert_eq!(complete_utf8_length(b""), 0);
    }
}
