//! Rotation, the cap, outages and the index, on real files.

use super::clock::OutputClock;
use super::store::{LogStore, Source};
use crate::log_index::{IndexReader, Stamp, file_name};
use crate::logger::{Destination, Logger};
use crate::recent_runs::RUNS_MAX;
use crate::supervise::Run;
use crate::supervise::limits::MB;
use crate::timeouts;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_base::rng::Rng;
use aurora_testkit::{TempDir, temp_dir};
use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};
use std::time::Duration;

const START_MS: i64 = 1_000_000;

/// The logs of the processes `a` and `b`, with a simulated clock.
struct Fixture {
    directory: TempDir,
    store: LogStore,
    clock: OutputClock,
    now: Now,
}

fn rotating(log_bytes: u64, backups: u32) -> Logger {
    Logger {
        rotates: true,
        log_bytes,
        backups,
        ..Logger::default()
    }
}

fn source(process: usize, number: u32, stream: usize) -> Source {
    let run = Run { process, number };
    Source { run, stream }
}

/// The disk space of the files below `path`, in blocks of 4 KiB.
fn usage(path: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(path) else {
        return fs::metadata(path).unwrap().len().next_multiple_of(4096);
    };
    entries.map(|entry| usage(&entry.unwrap().path())).sum()
}

impl Fixture {
    fn new(logger: Logger, disk_mb: i64) -> Self {
        let directory = temp_dir("logs");
        let now = Now {
            mono: Instant::ZERO,
            wall: Timestamp(START_MS),
        };
        Self {
            store: LogStore::new(directory.path(), &["a", "b"], &[logger; 2], disk_mb),
            clock: OutputClock::new(now),
            directory,
            now,
        }
    }

    fn advance(&mut self, duration: Duration) {
        self.now.mono = self.now.mono + duration;
        self.now.wall = self.now.wall + duration;
    }

    fn write_to(&mut self, source: Source, text: &str) {
        let id = (source.run.process * 2 + source.stream) as u64;
        let time = self.clock.tick(id, self.now);
        self.store.write(source, text.as_bytes(), time);
    }

    fn write(&mut self, text: &str) {
        self.write_to(source(0, 0, 0), text);
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap_or_default()
    }

    fn index_path(&self, stream: &str, suffix: &str) -> PathBuf {
        let log = fs::metadata(self.path(&format!("a/0/{stream}{suffix}"))).unwrap();
        self.path("a/0").join(file_name(stream, log.ino()))
    }

    fn stamp(&self, stream: &str, suffix: &str, offset: u64) -> Stamp {
        let index = File::open(self.index_path(stream, suffix)).unwrap();
        IndexReader::new(index).lookup(offset).unwrap().0
    }
}

#[test]
fn rotation_neither_splits_nor_loses_lines() {
    let mut rng = Rng::from_seed(5);
    for _ in 0..4 {
        let limit = 60 + rng.below(200);
        let mut logs = Fixture::new(rotating(limit, 1_000), 0);
        let line = |n| format!("{n}:{}\n", "x".repeat(rng.index(limit as usize - 8)));
        let all: String = (0..200).map(line).collect();
        let mut rest = all.as_str();
        while !rest.is_empty() {
            let (part, more) = rest.split_at(1 + rng.index(rest.len().min(500)));
            logs.write(part);
            rest = more;
        }
        let mut read = logs.read("a/0/stdout");
        let backups = (1..).map(|number| logs.read(&format!("a/0/stdout.{number}")));
        for old in backups.take_while(|text| !text.is_empty()) {
            assert!(old.ends_with('\n') && (limit..2 * limit).contains(&(old.len() as u64)));
            read.insert_str(0, &old);
        }
        assert!(read == all);
    }
}

#[test]
fn endless_line_is_rotated_and_old_indexes_are_deleted() {
    let mut logs = Fixture::new(rotating(10, 2), 0);
    (0..100).for_each(|_| logs.write("abc"));
    assert_eq!(logs.read("a/0/stdout.1").len(), 10);
    assert_eq!(logs.read("a/0/stdout.2").len(), 10);
    assert_eq!(fs::read_dir(logs.path("a/0")).unwrap().count(), 6);
}

#[test]
fn cap_holds_after_every_write_across_processes_runs_and_the_console() {
    let logger = Logger {
        destination: Destination::Both,
        ..rotating(100 * MB, 5)
    };
    let mut logs = Fixture::new(logger, 2);
    let mut rng = Rng::from_seed(1);
    let chunks = ["a line of a log\n".repeat(4_000), "x".repeat(64_000)];
    logs.write_to(source(1, 0, 1), "panic\n");
    logs.store.close(source(1, 0, 1));
    for run in 0..40 {
        let sources = [source(0, run, 0), source(0, run, 1), source(1, run, 0)];
        for _ in 0..6 {
            logs.write_to(sources[rng.index(3)], &chunks[rng.index(2)]);
            assert!(usage(logs.directory.path()) <= MB);
        }
        // Children of the other runs keep their pipes open.
        if run % 2 == 0 {
            sources.into_iter().for_each(|it| logs.store.close(it));
        }
    }
    assert!(usage(logs.directory.path()) > MB / 2);
    assert_eq!(logs.read("b/0/stderr"), "panic\n");
    assert!(!logs.path("a/0").exists());
}

#[test]
fn only_recent_runs_keep_their_logs() {
    for logger in [rotating(MB, 1), Logger::default()] {
        let mut logs = Fixture::new(logger, 0);
        for run in 0..=RUNS_MAX as u32 {
            logs.write_to(source(0, run, 0), "");
            logs.store.close(source(0, run, 0));
        }
        assert!(!logs.path("a/0").exists());
        assert!(logs.path("a/1/stdout").exists());
    }
}

#[test]
fn runs_with_lingering_children_share_two_descriptors() {
    let mut logs = Fixture::new(Logger::default(), 0);
    for run in (0..10).chain([0]) {
        logs.advance(Duration::from_secs(1));
        logs.write_to(source(0, run, 0), "x\n");
    }
    let descriptors = fs::read_dir("/proc/self/fd").unwrap();
    let files = descriptors.filter_map(|it| fs::read_link(it.ok()?.path()).ok());
    let directory = logs.path("a").canonicalize().unwrap();
    assert_eq!(files.filter(|it| it.starts_with(&directory)).count(), 2);
    assert_eq!(logs.read("a/0/stdout"), "x\nx\n");
    let times = [0, 2].map(|offset| logs.stamp("stdout", "", offset).wall_ms() - START_MS);
    assert_eq!(times, [1_000, 11_000]);
}

#[test]
fn unwritable_log_drops_output_and_resumes_at_line_start() {
    let mut logs = Fixture::new(rotating(6, 2), 0);
    logs.write("first\n");
    // Rotation cannot replace a directory.
    fs::create_dir(logs.path("a/0/stdout.1")).unwrap();
    logs.write("two\n");
    fs::remove_dir(logs.path("a/0/stdout.1")).unwrap();
    logs.write("thr");
    logs.advance(timeouts::LOG_RETRY_DELAY);
    logs.write("ee\nfour\n");
    assert_eq!(logs.read("a/0/stdout.1"), "first\n");
    assert_eq!(logs.read("a/0/stdout"), "four\n");
}

#[test]
fn deleted_or_truncated_log_restarts_with_new_timestamps() {
    let mut logs = Fixture::new(Logger::default(), 0);
    logs.write("one\n");
    fs::remove_dir_all(logs.path("a")).unwrap();
    logs.write("two\n");
    assert_eq!(logs.read("a/0/stdout"), "two\n");
    File::create(logs.path("a/0/stdout")).unwrap();
    logs.advance(Duration::from_millis(7));
    logs.write("3\n");
    assert_eq!(logs.read("a/0/stdout"), "3\n");
    assert_eq!(logs.stamp("stdout", "", 0).wall_ms(), START_MS + 7);
}

#[test]
fn links_and_fifos_are_not_opened() {
    let mut logs = Fixture::new(Logger::default(), 0);
    logs.write("");
    symlink(logs.path("other"), logs.index_path("stdout", "")).unwrap();
    logs.write("kept\n");
    assert_eq!(logs.read("a/0/stdout"), "kept\n");
    symlink(logs.path("other"), logs.path("a/0/stderr")).unwrap();
    logs.write_to(source(0, 0, 1), "x");
    fs::create_dir_all(logs.path("b/0")).unwrap();
    nix::unistd::mkfifo(&logs.path("b/0/stdout"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    logs.write_to(source(1, 0, 0), "x");
    assert!(!logs.path("other").exists());
}

#[test]
fn timestamps_stay_ordered_across_rotation_and_clock_step() {
    let mut logs = Fixture::new(rotating(4, 2), 0);
    logs.write("1\n");
    logs.write_to(source(0, 0, 1), "2\n");
    logs.write("3\n");
    logs.now.wall = Timestamp(5);
    logs.write("4\n");
    let stamps = [
        logs.stamp("stdout", ".1", 0),
        logs.stamp("stderr", "", 0),
        logs.stamp("stdout", ".1", 2),
        logs.stamp("stdout", "", 0),
    ];
    assert!(stamps.is_sorted_by(|a, b| a.steady_us < b.steady_us));
    assert_eq!(
        stamps.map(Stamp::wall_ms),
        [START_MS, START_MS, START_MS, 5]
    );
}

#[test]
fn index_of_tiny_writes_stays_within_budget() {
    let mut logs = Fixture::new(Logger::default(), 0);
    for _ in 0..20_000 {
        logs.advance(Duration::from_millis(2));
        logs.write("\n");
    }
    let index = fs::metadata(logs.index_path("stdout", "")).unwrap();
    assert!(index.len() < (17 << 10) + 20_000 / 4, "{}", index.len());
    let lag_ms = logs.now.wall.as_ms() - logs.stamp("stdout", "", 19_999).wall_ms();
    assert!(lag_ms < 1_000, "{lag_ms}");
}
