//! Daemon logging: levels that can change at run time, a bounded queue, and one line per message.
//!
//! `simple_logger` writes the lines with a macro that panics when the stream is closed, so it never gets the real
//! stderr. File descriptor 2 is replaced with a pipe, which a thread drains into the real stderr, dropping whatever
//! cannot be written. A closed or blocked stderr therefore loses lines but does not stop the daemon.

use crate::daemon::timeouts;
use async_channel::{Receiver, TrySendError};
use aurora_base::secret::hide;
use aurora_base::sync::RwLock;
use aurora_base::terminal;
use aurora_net::rt::{self, QueueSender};
use aurora_routes::LogLevels;
use log::{Level, LevelFilter, Log, Metadata, Record};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::unistd;
use simple_logger::SimpleLogger;
use std::backtrace::{Backtrace, BacktraceStatus};
use std::fmt::Write as _;
use std::os::fd::{AsFd, OwnedFd};
use std::panic::PanicHookInfo;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};

/// Maximum number of lines queued for a slow stderr.
const QUEUE: usize = 4096;
/// Maximum line length; longer lines are truncated.
const LINE_BYTES: usize = 16 << 10;

struct Line {
    level: Level,
    target: String,
    text: String,
}

struct Logger {
    lines: QueueSender<Line>,
    dropped: AtomicU64,
    levels: RwLock<Vec<(String, LevelFilter)>>,
}

static LOGGER: OnceLock<Logger> = OnceLock::new();

/// Returns the level of the longest prefix that matches `target`. The root, which is the empty prefix, always matches.
fn level_of(levels: &[(String, LevelFilter)], target: &str) -> LevelFilter {
    let matching = levels
        .iter()
        .filter(|(prefix, _)| target.starts_with(prefix));
    matching
        .max_by_key(|(prefix, _)| prefix.len())
        .map_or(LevelFilter::Off, |(_, level)| *level)
}

impl Log for Logger {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        let (level, target) = (metadata.level(), metadata.target());
        // Their debug output includes request URLs, which may be secrets.
        let shows_urls =
            level > Level::Info && ["ureq", "rustls"].iter().any(|it| target.starts_with(it));
        !shows_urls && level <= level_of(&self.levels.read(), target)
    }

    fn log(&self, record: &Record<'_>) {
        if !self.enabled(record.metadata()) {
            return;
        }
        let mut text = String::new();
        // A failing `Display` implementation leaves partial output.
        let failed = write!(text, "{}", record.args()).is_err();
        let text = one_line(&text, failed);
        let line = Line {
            level: record.level(),
            target: record.target().to_owned(),
            text,
        };
        if let Err(TrySendError::Full(_)) = self.lines.try_send(line) {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    fn flush(&self) {}
}

/// Formats a message as one truncated line without control characters.
fn one_line(text: &str, failed: bool) -> String {
    // Any logged URL may contain a password.
    let text = hide(text);
    let mut line = String::with_capacity(text.len().min(LINE_BYTES));
    for c in text.chars() {
        match c {
            '\n' => line.push_str("\\n"),
            c if terminal::is_control(c) => write!(line, "\\x{:02x}", c as u32).unwrap_or_default(),
            c => line.push(c),
        }
        if line.len() > LINE_BYTES {
            line.push_str("...");
            break;
        }
    }
    if failed {
        line.push_str(" (message incomplete)");
    }
    line
}

/// Starts logging at `level` and returns once lines can be written.
///
/// # Errors
///
/// Fails if a pipe or a thread cannot be created.
pub(crate) fn start(level: LevelFilter) -> std::io::Result<()> {
    let (lines, queue) = rt::queue(QUEUE);
    let levels = RwLock::new(vec![
        (String::new(), level),
        // These libraries are verbose, so their details are logged only on request.
        ("fjall".to_owned(), level.min(LevelFilter::Warn)),
        ("lsm_tree".to_owned(), level.min(LevelFilter::Warn)),
        // It warns at every start about the log's cache, which is small on purpose.
        ("lsm_tree::tree".to_owned(), level.min(LevelFilter::Error)),
        ("tide".to_owned(), level.min(LevelFilter::Warn)),
        ("rustls".to_owned(), level.min(LevelFilter::Warn)),
    ]);
    let logger = LOGGER.get_or_init(|| Logger {
        lines,
        dropped: AtomicU64::new(0),
        levels,
    });
    divert_stderr()?;
    std::thread::Builder::new()
        .name("log".to_owned())
        .spawn(move || write_lines(&queue))?;
    if log::set_logger(logger).is_ok() {
        log::set_max_level(LevelFilter::Trace);
    }
    Ok(())
}

fn write_lines(queue: &Receiver<Line>) {
    let sink = SimpleLogger::new()
        .with_level(LevelFilter::Trace)
        .with_utc_timestamps();
    while let Ok(line) = queue.recv_blocking() {
        let write = |level, target: &str, text: &str| {
            sink.log(
                &Record::builder()
                    .level(level)
                    .target(target)
                    .args(format_args!("{text}"))
                    .build(),
            );
        };
        write(line.level, &line.target, &line.text);
        let dropped = LOGGER
            .get()
            .map_or(0, |l| l.dropped.swap(0, Ordering::Relaxed));
        if dropped > 0 {
            write(
                Level::Warn,
                "aurora::log",
                &format!("{dropped} lines were dropped: stderr is slow"),
            );
        }
    }
}

/// Replaces stderr with a pipe that is drained into the real stderr.
fn divert_stderr() -> std::io::Result<()> {
    let real = std::io::stderr().as_fd().try_clone_to_owned()?;
    let (reader, writer) = unistd::pipe2(nix::fcntl::OFlag::O_CLOEXEC)?;
    unistd::dup2_stderr(&writer)?;
    drop(writer);
    let direct = real.try_clone()?;
    std::panic::set_hook(Box::new(move |panic| report_panic(&direct, panic)));
    std::thread::Builder::new()
        .name("stderr".to_owned())
        .spawn(move || drain(&reader, &real))?;
    Ok(())
}

/// Writes a panic to the real stderr. A release build aborts next, so nothing would drain it from the pipe.
fn report_panic(real: &OwnedFd, panic: &PanicHookInfo<'_>) {
    flush();
    let thread = std::thread::current();
    let name = thread.name().unwrap_or("<unnamed>");
    let mut text = one_line(&format!("thread '{name}' {panic}"), false) + "\n";
    let backtrace = Backtrace::capture();
    if backtrace.status() == BacktraceStatus::Captured {
        write!(text, "{backtrace}").unwrap_or_default();
    }
    write_some(real, text.as_bytes());
}

fn drain(reader: &OwnedFd, real: &OwnedFd) {
    // At most PIPE_BUF bytes: a stream that polls as writable accepts that many without blocking.
    let mut buffer = [0; 4096];
    let mut lines = Lines::default();
    loop {
        let length = match unistd::read(reader, &mut buffer) {
            Ok(0) => return,
            Ok(length) => length,
            Err(nix::Error::EINTR) => continue,
            Err(_) => return,
        };
        lines.pass(&buffer[..length], |bytes| write_some(real, bytes));
    }
}

/// Writes until the stream stalls for [`timeouts::STDERR_STALL_MS`], and returns the number of bytes written.
fn write_some(real: &OwnedFd, bytes: &[u8]) -> usize {
    let mut written = 0;
    while written < bytes.len() {
        let mut fds = [PollFd::new(real.as_fd(), PollFlags::POLLOUT)];
        let ready =
            poll(&mut fds, PollTimeout::from(timeouts::STDERR_STALL_MS)).is_ok_and(|n| n > 0);
        if !ready {
            break;
        }
        match unistd::write(real, &bytes[written..]) {
            Ok(length) => written += length,
            Err(nix::Error::EINTR) => {}
            Err(_) => break,
        }
    }
    written
}

/// Preserves line boundaries across partial writes: the rest of a truncated line is dropped, and the next one starts on
/// a new line.
#[derive(Debug, Default)]
struct Lines {
    /// Whether the stream ends with a line whose remainder was dropped.
    is_cut: bool,
    /// Whether incoming bytes belong to a line whose start was dropped.
    is_skipping: bool,
    /// Whether the last byte written was not a newline.
    is_within: bool,
}

impl Lines {
    fn pass(&mut self, mut bytes: &[u8], mut write: impl FnMut(&[u8]) -> usize) {
        if self.is_skipping {
            let Some(end) = bytes.iter().position(|b| *b == b'\n') else {
                return;
            };
            self.is_skipping = false;
            bytes = &bytes[end + 1..];
        }
        if bytes.is_empty() {
            return;
        }
        if self.is_cut {
            if write(b"\n") == 0 {
                self.is_skipping = bytes.last() != Some(&b'\n');
                return;
            }
            (self.is_cut, self.is_within) = (false, false);
        }
        let written = write(bytes);
        if written < bytes.len() {
            self.is_skipping = bytes.last() != Some(&b'\n');
        }
        if let Some(last) = bytes[..written].last() {
            self.is_within = *last != b'\n';
        }
        // The next line would continue this one.
        self.is_cut = written < bytes.len() && self.is_within;
    }
}

/// Waits up to half a second for queued lines to be written.
pub(crate) fn flush() {
    let Some(logger) = LOGGER.get() else { return };
    for _ in 0..50 {
        std::thread::sleep(timeouts::STDERR_FLUSH_INTERVAL);
        if logger.lines.is_empty() {
            // The last line may still be in the pipe.
            std::thread::sleep(timeouts::STDERR_FLUSH_GRACE);
            return;
        }
    }
}

/// The levels of this process's logger.
pub(crate) struct Levels;

impl LogLevels for Levels {
    fn levels(&self) -> Vec<(String, LevelFilter)> {
        let levels = LOGGER.get().map(|logger| logger.levels.read().clone());
        levels.unwrap_or_default()
    }

    fn set_level(&self, prefix: &str, level: Option<LevelFilter>) {
        let Some(logger) = LOGGER.get() else { return };
        let mut levels = logger.levels.write();
        if let Some(level) = level {
            levels.retain(|(p, _)| p != prefix);
            levels.push((prefix.to_owned(), level));
            levels.sort();
        } else if !prefix.is_empty() {
            levels.retain(|(p, _)| p != prefix);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn message_is_escaped_and_truncated_to_one_line() {
        assert_eq!(one_line("a\nb\x1b[31m", false), "a\\nb\\x1b[31m");
        assert!(one_line(&"x".repeat(1 << 20), false).len() < LINE_BYTES + 16);
        assert_eq!(
            one_line("a\r\u{85}b\u{2028}c\u{202e}d", false),
            "a\\x0d\\x85b\\x2028c\\x202ed"
        );
        assert_eq!(one_line("part", true), "part (message incomplete)");
    }

    #[test]
    fn panic_reaches_stderr_without_the_pipe() {
        const IS_CHILD: &str = "AURORA_TEST_PANIC";
        if std::env::var_os(IS_CHILD).is_some() {
            start(LevelFilter::Info).unwrap();
            // As after an abort, nothing that is written to file descriptor 2 is passed on.
            unistd::dup2_stderr(std::fs::File::create("/dev/null").unwrap()).unwrap();
            panic!("the cause");
        }
        let output = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["panic_reaches_stderr_without_the_pipe", "--nocapture"])
            .env(IS_CHILD, "1")
            .output()
            .unwrap();
        let stderr = String::from_utf8_lossy(&output.stderr);
        assert!(stderr.contains("panicked at"), "{stderr}");
        assert!(stderr.contains("the cause"), "{stderr}");
    }

    #[test]
    fn longest_matching_prefix_sets_the_level() {
        let levels = [
            (String::new(), LevelFilter::Info),
            ("aurora_routes::forward".to_owned(), LevelFilter::Debug),
            ("aurora_middleware".to_owned(), LevelFilter::Warn),
        ];
        for (target, level) in [
            ("aurora_routes::forward::relay", LevelFilter::Debug),
            ("aurora_routes::operate", LevelFilter::Info),
            ("aurora_middleware::access", LevelFilter::Warn),
        ] {
            assert_eq!(level_of(&levels, target), level, "{target}");
        }
    }

    #[test]
    fn url_passwords_are_hidden() {
        assert_eq!(
            one_line("'http://me:pw@host/x': gone", false),
            "'http://***@host/x': gone"
        );
    }

    #[test]
    fn partial_writes_yield_only_prefixes_of_logged_lines() {
        let mut rng = aurora_base::rng::Rng::from_seed(7);
        for _ in 0..2_000 {
            let mut lines = Lines::default();
            let mut taken = Vec::new();
            let input: String = (0..30)
                .map(|n| format!("{n:02}{}\n", "x".repeat((rng.next_u64() % 9) as usize)))
                .collect();
            let mut rest = input.as_bytes();
            while !rest.is_empty() {
                let length = (rng.next_u64() % 16 + 1) as usize;
                let (now, later) = rest.split_at(length.min(rest.len()));
                lines.pass(now, |bytes| {
                    let takes = match rng.next_u64() % 3 {
                        0 => rng.next_u64() as usize % (bytes.len() + 1),
                        _ => bytes.len(),
                    };
                    taken.extend_from_slice(&bytes[..takes]);
                    takes
                });
                rest = later;
            }
            let taken = String::from_utf8(taken).unwrap();
            for line in taken.lines() {
                let is_start = input.lines().any(|whole| whole.starts_with(line));
                assert!(is_start, "{line:?} of {taken:?}");
            }
        }
    }
}
