//! A log file that is rotated at the ends of lines and survives a full disk.
//!
//! Rotation renames `stdout` to `stdout.1`, that to `stdout.2`, and so on. It happens at the end of a line, once the
//! file has reached its size. So a file exceeds its size by part of one line at most, and only a line longer than the
//! size is torn. While a log cannot be written, its output is dropped and counted; then it goes on with a whole line.

use aurora_base::clock::Instant;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The pause between two attempts to write a log that could not be written.
const TRY_AGAIN: Duration = Duration::from_secs(1);

/// When a file is rotated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Rotation {
    /// The size in bytes, above zero.
    pub(super) log_bytes: u64,
    /// How many old files are kept.
    pub(super) backups: u32,
}

/// A change that belongs in the executor's own log.
#[derive(Debug)]
pub(super) enum LogFileEvent {
    /// Writing has stopped, for this reason.
    Stopped(io::Error),
    /// Writing goes on, after so many bytes were lost.
    Resumed(u64),
}

/// One log. The first write makes its file, even if it writes no bytes.
#[derive(Debug)]
pub(super) struct LogFile {
    path: PathBuf,
    rotation: Option<Rotation>,
    file: Option<File>,
    size: u64,
    /// Bytes of the line that is not ended yet.
    line: u64,
    dropped: u64,
    /// Set while nothing can be written.
    try_again: Option<Instant>,
}

/// Opens the file, in a directory that the user may have removed.
fn open(path: &Path) -> io::Result<File> {
    match open_there(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            path.parent().map_or(Ok(()), fs::create_dir_all)?;
            open_there(path)
        }
        opened => opened,
    }
}

fn open_there(path: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    // A name that the user made a pipe must not stop the executor.
    let flags = nix::libc::O_NOFOLLOW | nix::libc::O_NONBLOCK;
    options.append(true).create(true).mode(0o644);
    let file = options.custom_flags(flags).open(path)?;
    if file.metadata()?.is_file() {
        Ok(file)
    } else {
        Err(io::Error::other("it is not a file"))
    }
}

impl LogFile {
    /// Without `rotation` the file grows for ever.
    pub(super) fn new(path: PathBuf, rotation: Option<Rotation>) -> Self {
        Self {
            path,
            rotation,
            file: None,
            size: 0,
            line: 0,
            dropped: 0,
            try_again: None,
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Writes or drops all bytes; without any it only makes the file. Returns what has changed.
    pub(super) fn write(&mut self, now: Instant, mut bytes: &[u8]) -> Option<LogFileEvent> {
        let mut news = None;
        if let Some(due) = self.try_again {
            if now < due {
                self.dropped += bytes.len() as u64;
                return None;
            }
            bytes = self.skip_torn_line(bytes);
        }
        match self.append(&mut bytes) {
            Ok(()) if self.try_again.take().is_some() => {
                news = Some(LogFileEvent::Resumed(std::mem::take(&mut self.dropped)));
            }
            Ok(()) => {}
            Err(error) => {
                self.dropped += bytes.len() as u64;
                if self.try_again.replace(now + TRY_AGAIN).is_none() {
                    news = Some(LogFileEvent::Stopped(error));
                }
                // The next attempt opens it again.
                self.file = None;
            }
        }
        news
    }

    /// Drops the rest of a line whose beginning was dropped.
    fn skip_torn_line<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        let end = bytes.iter().position(|byte| *byte == b'\n');
        let rest = end.map_or(bytes, |end| &bytes[end + 1..]);
        self.dropped += (bytes.len() - rest.len()) as u64;
        rest
    }

    fn append(&mut self, bytes: &mut &[u8]) -> io::Result<()> {
        self.write_all(&mut [].as_slice())?;
        if self.try_again.is_some() && self.line > 0 {
            self.write_all(&mut b"\n".as_slice())?;
        }
        while !bytes.is_empty() {
            let (mut part, rest) = match self.rotation {
                None => (*bytes, [].as_slice()),
                Some(rotation) => {
                    if self.is_due(rotation) {
                        self.rotate(rotation)?;
                    }
                    bytes.split_at(self.part(rotation, bytes))
                }
            };
            let written = self.write_all(&mut part);
            if let Err(error) = written {
                *bytes = &bytes[bytes.len() - rest.len() - part.len()..];
                return Err(error);
            }
            *bytes = rest;
        }
        Ok(())
    }

    fn is_due(&self, rotation: Rotation) -> bool {
        let at_line_end = self.line == 0 || self.line >= rotation.log_bytes;
        self.size >= rotation.log_bytes && at_line_end
    }

    /// Returns how many of these bytes go into the present file: up to its size, and then to the end of the line,
    /// unless the line is too long.
    fn part(&self, rotation: Rotation, bytes: &[u8]) -> usize {
        let room = usize::try_from(rotation.log_bytes.saturating_sub(self.size));
        let room = room.unwrap_or(usize::MAX).min(bytes.len());
        if room > 0 {
            return room;
        }
        let line = usize::try_from(rotation.log_bytes.saturating_sub(self.line));
        let line = line.unwrap_or(usize::MAX).min(bytes.len());
        let end = bytes[..line].iter().position(|byte| *byte == b'\n');
        end.map_or(line, |end| end + 1)
    }

    /// Writes `bytes`, and moves it past what is written.
    fn write_all(&mut self, bytes: &mut &[u8]) -> io::Result<()> {
        if self.file.is_none() {
            let file = open(&self.path)?;
            self.size = file.metadata()?.size();
            self.file = Some(file);
        }
        let Some(file) = self.file.as_mut() else {
            return Ok(());
        };
        while !bytes.is_empty() {
            let written = match file.write(bytes) {
                Ok(0) => return Err(ErrorKind::WriteZero.into()),
                Ok(written) => written,
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            self.size += written as u64;
            let done = &bytes[..written];
            match done.iter().rposition(|byte| *byte == b'\n') {
                Some(end) => self.line = (written - end - 1) as u64,
                None => self.line += written as u64,
            }
            *bytes = &bytes[written..];
        }
        Ok(())
    }

    fn rotate(&mut self, rotation: Rotation) -> io::Result<()> {
        let numbered = |number: u32| {
            let mut name = self.path.clone().into_os_string();
            name.push(format!(".{number}"));
            PathBuf::from(name)
        };
        // Only those that exist, as a thousand renames would take long.
        let mut last = 1;
        while last < rotation.backups && numbered(last).symlink_metadata().is_ok() {
            last += 1;
        }
        for number in (1..last).rev() {
            rename(&numbered(number), &numbered(number + 1))?;
        }
        rename(&self.path, &numbered(1))?;
        self.file = None;
        self.size = 0;
        self.line = 0;
        Ok(())
    }
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    match fs::rename(from, to) {
        // The user may remove old logs.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::clock;
    use aurora_base::rng::Rng;
    use aurora_testkit::{TempDir, temp_dir};

    fn contents(dir: &TempDir, name: &str) -> String {
        fs::read_to_string(dir.path().join(name)).unwrap_or_default()
    }

    fn rotation(log_bytes: u64, backups: u32) -> Option<Rotation> {
        Some(Rotation { log_bytes, backups })
    }

    #[test]
    fn no_line_is_torn_or_lost_however_the_bytes_come() {
        let mut rng = Rng::from_seed(5);
        for _ in 0..8 {
            let scratch = temp_dir("log");
            let limit = 20 + rng.below(200);
            let mut log = LogFile::new(scratch.path().join("out"), rotation(limit, 1_000));
            let mut all = String::new();
            for line in 0..300 {
                let length = rng.index(usize::try_from(limit).unwrap() - 8);
                all.push_str(&format!("{line}:{}\n", "x".repeat(length)));
            }
            let mut rest = all.as_bytes();
            while !rest.is_empty() {
                let (part, more) = rest.split_at(1 + rng.index(rest.len().min(500)));
                assert!(log.write(clock::now(), part).is_none());
                rest = more;
            }
            let mut read = contents(&scratch, "out");
            for number in 1.. {
                let name = format!("out.{number}");
                if !scratch.path().join(&name).exists() {
                    break;
                }
                let old = contents(&scratch, &name);
                assert!(old.ends_with('\n'));
                let size = old.len() as u64;
                assert!((limit..2 * limit).contains(&size), "{size} of {limit}");
                read.insert_str(0, &old);
            }
            assert!(read == all);
        }
    }

    #[test]
    fn an_endless_line_is_cut_and_old_files_go() {
        let scratch = temp_dir("log");
        let mut log = LogFile::new(scratch.path().join("out"), rotation(10, 2));
        for _ in 0..100 {
            assert!(log.write(clock::now(), b"abc").is_none());
        }
        assert_eq!(contents(&scratch, "out.1").len(), 10);
        assert_eq!(contents(&scratch, "out.2").len(), 10);
        assert!(!scratch.path().join("out.3").exists());
    }

    #[test]
    fn a_log_that_cannot_be_written_drops_counts_and_resumes_with_a_whole_line() {
        let scratch = temp_dir("log");
        let path = scratch.path().join("out");
        let mut log = LogFile::new(path.clone(), None);
        let now = clock::now();
        assert!(log.write(now, b"one\ntw").is_none());
        log.file = Some(OpenOptions::new().write(true).open("/dev/full").unwrap());
        let news = log.write(now, b"o\nthree\n");
        assert!(matches!(news, Some(LogFileEvent::Stopped(_))), "{news:?}");
        assert!(log.write(now, b"fo").is_none());
        let news = log.write(now + TRY_AGAIN, b"ur\nfive\n");
        assert!(matches!(news, Some(LogFileEvent::Resumed(13))), "{news:?}");
        assert_eq!(contents(&scratch, "out"), "one\ntw\nfive\n");
        assert!(log.write(now + TRY_AGAIN, b"six\n").is_none());
        assert_eq!(contents(&scratch, "out"), "one\ntw\nfive\nsix\n");
    }

    #[test]
    fn a_log_whose_directory_was_removed_begins_again() {
        let scratch = temp_dir("log");
        let directory = scratch.path().join("logs");
        let mut log = LogFile::new(directory.join("out"), rotation(4, 2));
        assert!(log.write(clock::now(), b"one\n").is_none());
        fs::remove_dir_all(&directory).unwrap();
        assert!(log.write(clock::now(), b"two\n").is_none());
        assert_eq!(contents(&scratch, "logs/out"), "two\n");
    }

    #[test]
    fn a_name_that_leads_elsewhere_is_not_followed() {
        let scratch = temp_dir("log");
        let path = scratch.path().join("out");
        std::os::unix::fs::symlink(scratch.path().join("other"), &path).unwrap();
        let news = LogFile::new(path.clone(), None).write(clock::now(), b"x");
        assert!(matches!(news, Some(LogFileEvent::Stopped(_))));
        fs::remove_file(&path).unwrap();
        nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU).unwrap();
        let news = LogFile::new(path, None).write(clock::now(), b"x");
        assert!(matches!(news, Some(LogFileEvent::Stopped(_))));
        assert!(!scratch.path().join("other").exists());
    }
}
