//! Tests of reading logs during writes, rotation and task termination.

use super::*;
use aurora_executor::checkpoint::{TaskRecord, TaskStateRecord};
use aurora_executor::log_index::{self, IndexEntry, IndexWriter, Stamp};
use aurora_protocol::order::Order;
use aurora_protocol::task_calls::{LogPart, LogStart};
use aurora_testkit::{TempDir, temp_dir};
use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// A tasks directory with a single task, whose files the test writes.
struct Task(TempDir);

fn order(data: &str) -> Order {
    Order {
        task: "t".to_owned(),
        role: "r".to_owned(),
        environment: "e".to_owned(),
        job: "j".to_owned(),
        data: data.to_owned(),
        ..Order::default()
    }
}

const ONE: &str = r#"{"task": {"processes": [{"name": "p", "cmdline": ""}]}}"#;

impl Task {
    fn new(data: &str) -> Self {
        let task = Self(temp_dir("calls"));
        fs::create_dir_all(task.path("sandbox")).unwrap();
        fs::write(task.path(paths::ORDER), order(data).encode()).unwrap();
        fs::write(task.path(paths::CHECKPOINT), b"").unwrap();
        task
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join("t").join(name)
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.path("sandbox/.logs").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let mut options = OpenOptions::new();
        let mut file = options.append(true).create(true).open(path).unwrap();
        file.write_all(text.as_bytes()).unwrap();
    }

    fn index_path(&self, name: &str) -> PathBuf {
        let path = self.path("sandbox/.logs").join(name);
        let stream = path.file_stem().unwrap().to_str().unwrap();
        path.with_file_name(log_index::file_name(stream, path.metadata().unwrap().ino()))
    }

    /// Writes a file and its index from chunks with their times in milliseconds.
    fn write_indexed(&self, name: &str, chunks: &[(u64, &str)]) {
        self.write(name, "");
        let file = File::create(self.index_path(name)).unwrap();
        let (mut index, mut offset) = (IndexWriter::default(), 0);
        for (at_ms, text) in chunks {
            let stamp = Stamp {
                steady_us: at_ms * 1_000,
                skew_ms: 0,
            };
            index.push(&file, IndexEntry { offset, stamp }).unwrap();
            self.write(name, text);
            offset += text.len() as u64;
        }
    }

    fn rename(&self, from: &str, to: &str) {
        let logs = self.path("sandbox/.logs");
        fs::rename(logs.join(from), logs.join(to)).unwrap();
    }

    fn end(&self) {
        let mut bytes = Vec::new();
        let end = TaskRecord {
            sequence: 1,
            state: TaskStateRecord::Finished,
            message: None,
            at_ms: 0,
            exit: None,
            failed_process: None,
            is_down: false,
        };
        Record::Task(end).encode(&mut bytes);
        fs::write(self.path(paths::CHECKPOINT), bytes).unwrap();
    }
}

/// Reads like a client, carrying its position from call to call.
struct Follower {
    query: LogQuery,
    masks: Arc<Masks>,
    text: BTreeMap<(String, Output), String>,
    parts: Vec<LogPart>,
    is_torn: bool,
}

impl Follower {
    fn new(last_lines: Option<u32>) -> Self {
        Self::from(LogStart {
            last_lines,
            since_ms: None,
        })
    }

    fn from(begin: LogStart) -> Self {
        let from = TaskPosition {
            task: "t".to_owned(),
            positions: Vec::new(),
            begin,
        };
        Self {
            query: LogQuery {
                tasks: vec![from],
                process: None,
                output: None,
                one_by_one: false,
                wait_ms: 0,
                bytes_max: 256 << 10,
                options: LogOptions::default(),
            },
            text: BTreeMap::new(),
            masks: Arc::default(),
            parts: Vec::new(),
            is_torn: false,
        }
    }

    fn read(&mut self, task: &Task) -> LogState {
        let log = Reader::open(task.0.path(), self.query.clone(), self.masks.clone())
            .read()
            .remove(0);
        let from = &mut self.query.tasks[0];
        from.begin = LogStart::default();
        for part in log.parts {
            self.is_torn |= part.is_torn;
            self.parts.push(part.clone());
            let key = (part.end.process.clone(), part.end.output);
            let text = String::from_utf8(part.bytes).unwrap();
            self.text.entry(key.clone()).or_default().push_str(&text);
            from.positions
                .retain(|it| (&it.process, it.output) != (&key.0, key.1));
            from.positions.push(part.end);
        }
        log.state
    }

    /// Reads a terminal task, and returns the output of all logs in arrival order.
    fn read_all(&mut self, task: &Task) -> String {
        while self.read(task) != LogState::Ended {}
        let bytes = self.parts.iter().flat_map(|part| part.bytes.clone());
        String::from_utf8(bytes.collect()).unwrap()
    }

    fn out(&self) -> &str {
        let found = self.text.get(&("p".to_owned(), Output::Stdout));
        found.map_or("", String::as_str)
    }
}

#[test]
fn lines_are_read_once_across_rotation_runs_and_exit() {
    let task = Task::new(ONE);
    let mut follower = Follower::new(None);
    assert_eq!(follower.read(&task), LogState::Open);
    task.write("p/0/stdout", "1\n2\n3");
    follower.read(&task);
    assert_eq!(
        follower.out(),
        "1\n2\n",
        "the unterminated third line must be withheld"
    );
    task.write("p/0/stdout", "3\n4\n");
    task.rename("p/0/stdout", "p/0/stdout.1");
    task.write("p/0/stdout", "5\n");
    follower.read(&task);
    assert_eq!(follower.out(), "1\n2\n33\n4\n5\n");
    task.rename("p/0/stdout.1", "p/0/stdout.2");
    task.rename("p/0/stdout", "p/0/stdout.1");
    task.write("p/1/stdout", "6");
    task.write("p/1/stderr", "bad");
    for _ in 0..4 {
        assert_eq!(follower.read(&task), LogState::Open);
    }
    assert_eq!(follower.out(), "1\n2\n33\n4\n5\n");
    task.end();
    assert_eq!(follower.read(&task), LogState::Ended);
    assert_eq!(follower.out(), "1\n2\n33\n4\n5\n6");
    let errors = &follower.text[&("p".to_owned(), Output::Stderr)];
    assert_eq!(errors, "bad");
    assert!(!follower.is_torn);
}

#[test]
fn gap_after_rotation_is_reported() {
    let task = Task::new(ONE);
    let mut follower = Follower::new(None);
    task.write("p/0/stdout", "1\n");
    follower.read(&task);
    // Keep it open, so that its inode is not reused immediately.
    let _lost = File::open(task.path("sandbox/.logs/p/0/stdout")).unwrap();
    fs::remove_file(task.path("sandbox/.logs/p/0/stdout")).unwrap();
    task.write("p/0/stdout", "3\n");
    follower.read(&task);
    assert_eq!(follower.out(), "1\n3\n");
    assert!(follower.is_torn);
}

#[test]
fn tail_spans_all_files() {
    let task = Task::new(ONE);
    task.write("p/0/stdout.1", "1\n2\n");
    task.write("p/0/stdout", "3\n4\n");
    task.write("p/1/stdout", "5\n6\nmore");
    for (lines, expected) in [
        (1, "more"),
        (2, "6\nmore"),
        (4, "4\n5\n6\nmore"),
        (6, "2\n3\n4\n5\n6\nmore"),
        (9, "1\n2\n3\n4\n5\n6\nmore"),
    ] {
        let mut follower = Follower::new(Some(lines));
        for _ in 0..4 {
            follower.read(&task);
        }
        // The last line is unterminated, and is returned once it is complete.
        let ended = expected.trim_end_matches("more");
        assert_eq!(follower.out(), ended, "{lines}");
        let path = task.path("sandbox/.logs/p/1/stdout");
        let before = fs::read(&path).unwrap();
        task.write("p/1/stdout", ".\n");
        follower.read(&task);
        assert_eq!(follower.out(), format!("{ended}more.\n"), "{lines}");
        let file = OpenOptions::new().write(true).open(&path).unwrap();
        file.set_len(before.len() as u64).unwrap();
    }
    let mut follower = Follower::new(Some(0));
    follower.read(&task);
    task.write("p/1/stdout", "!\n7\n");
    follower.read(&task);
    assert_eq!(follower.out(), "!\n7\n");
}

#[test]
fn shared_log_lines_are_returned_once() {
    let data = r#"{"task": {"processes": [
        {"name": "a", "cmdline": "", "logger": {"destination": "both"}},
        {"name": "b", "cmdline": "", "logger": {"destination": "console"}},
        {"name": "c", "cmdline": "", "logger": {"destination": "none"}},
        {"name": "d", "cmdline": ""}]}}"#;
    let task = Task::new(data);
    task.write("a/0/stdout", "a\n");
    task.write(".console/stdout", "a\nb\n");
    task.write("d/0/stdout", "d\n");
    let mut follower = Follower::new(None);
    follower.read(&task);
    let all: Vec<&str> = follower.text.values().map(String::as_str).collect();
    assert_eq!(all.concat(), "a\nb\nd\n");
    let mut named = Follower::new(None);
    named.query.process = Some("b".to_owned());
    named.read(&task);
    assert_eq!(named.text.len(), 1);
    named.query.process = Some("x".to_owned());
    let LogState::Missing(reason) = named.read(&task) else {
        panic!("expected a no-such-process error");
    };
    assert!(
        reason.contains("'x'") && reason.contains("a, b, c, d"),
        "{reason}"
    );
}

#[test]
fn long_line_is_split_across_bounded_responses() {
    let task = Task::new(ONE);
    let long = format!("{}\nend\n", "x".repeat(100_000));
    task.write("p/0/stdout", &long);
    let mut follower = Follower::new(None);
    follower.query.bytes_max = 32 << 10;
    let mut reads = 0;
    while follower.out().len() < long.len() {
        follower.read(&task);
        reads += 1;
    }
    assert!(follower.out() == long);
    assert_eq!(reads, 4);
}

#[test]
fn start_of_every_log_is_fixed_by_first_request() {
    let data = r#"{"task": {"processes": [
        {"name": "a", "cmdline": ""}, {"name": "b", "cmdline": ""}]}}"#;
    let task = Task::new(data);
    let long = "x".repeat(99);
    task.write("a/0/stdout", &format!("{long}\n").repeat(9));
    task.write("b/0/stdout", "1\n2\n");
    let mut follower = Follower::new(Some(9));
    follower.query.bytes_max = 500;
    follower.read(&task);
    // The first log filled the response. New output must not move the start of the second log.
    task.write("b/0/stdout", "3\n".repeat(20).as_str());
    for _ in 0..4 {
        follower.read(&task);
    }
    let text = &follower.text[&("b".to_owned(), Output::Stdout)];
    assert!(text.starts_with("1\n2\n3\n"), "{text}");
}

#[test]
fn since_falls_back_to_line_timestamps_and_mtime() {
    let task = Task::new(ONE);
    let line = |second: u32| {
        let (minute, second) = (second / 60, second % 60);
        format!(
            "2020-01-01T00:{minute:02}:{second:02}Z {}\n",
            "x".repeat(99)
        )
    };
    let lines = |seconds: std::ops::Range<u32>| seconds.map(line).collect::<String>();
    task.write("p/0/stdout.1", &lines(0..600));
    task.write("p/0/stdout", &lines(600..3_600));
    let first_ms = 1_577_836_800_000;
    for (second, last_lines, expected) in [
        (0, None, 0),
        (5, None, 5),
        (599, None, 599),
        (600, None, 600),
        (2_000, None, 2_000),
        (3_599, None, 3_599),
        (2_000, Some(5), 3_595),
        (3_597, Some(5), 3_597),
    ] {
        let mut follower = Follower::from(LogStart {
            last_lines,
            since_ms: Some(first_ms + second * 1_000),
        });
        follower.read(&task);
        let found = follower
            .out()
            .lines()
            .next()
            .map(|line| format!("{line}\n"));
        assert_eq!(found, Some(line(expected)), "{second} {last_lines:?}");
    }
    // No line is that recent, and lines without timestamps use the file's modification time.
    let later = clock::wall().as_ms() + 100_000;
    let since = |since_ms| LogStart {
        last_lines: None,
        since_ms: Some(since_ms),
    };
    let mut follower = Follower::from(since(later));
    follower.read(&task);
    assert_eq!(follower.out(), "");
    task.write("p/1/stdout", "a\nb\n");
    let mut follower = Follower::from(since(later - 200_000));
    follower.read(&task);
    assert_eq!(follower.out(), "a\nb\n");
}

/// A terminal task whose line `n` was written at `n` ms.
fn interleaved_task() -> Task {
    let task = Task::new(ONE);
    task.write_indexed("p/0/stdout.1", &[(1, "1\n"), (3, "3"), (5, "3\n5\n")]);
    task.write_indexed("p/0/stdout", &[(7, "7")]);
    task.write_indexed("p/0/stderr", &[(2, "2\n"), (4, "4\n"), (6, "6\n")]);
    task.write_indexed("p/1/stdout", &[(9, "9\n")]);
    task.write_indexed("p/1/stderr", &[(8, "8\n")]);
    task.end();
    task
}

#[test]
fn streams_are_merged_by_line_across_rotation_runs_and_responses() {
    let task = interleaved_task();
    for bytes_max in [3, 60, 130, 1 << 20] {
        let mut follower = Follower::new(None);
        follower.query.bytes_max = bytes_max;
        follower.query.options = LogOptions {
            partial_lines: true,
            times: true,
        };
        assert_eq!(follower.read_all(&task), "1\n2\n33\n4\n5\n6\n78\n9\n");
        assert!(!follower.is_torn);
        for part in follower.parts.iter().filter(|it| !it.bytes.is_empty()) {
            let expected = i64::from(part.bytes[0] - b'0');
            assert_eq!(part.details.time_at(0), Some(expected));
            assert_eq!(part.details.is_unterminated, expected == 7);
        }
    }
}

#[test]
fn since_uses_the_index_and_starts_at_line_boundary() {
    let task = Task::new(ONE);
    let now = clock::wall().as_ms();
    let ago = |ms: i64| (now - ms).cast_unsigned();
    let chunks = [(ago(900), "a\nb"), (ago(600), "b\n"), (ago(300), "c\n")];
    task.write_indexed("p/0/stdout", &chunks);
    task.end();
    for (ms, expected) in [
        (900, "a\nbb\nc\n"),
        (899, "bb\nc\n"),
        (599, "c\n"),
        (299, ""),
    ] {
        let mut follower = Follower::from(LogStart {
            last_lines: None,
            since_ms: Some(now - ms),
        });
        assert_eq!(follower.read_all(&task), expected, "{ms}");
    }
}

#[test]
fn corrupt_index_loses_no_output() {
    let corruptions: [fn(&Path); 6] = [
        |path| fs::remove_file(path).unwrap(),
        |path| fs::write(path, b"").unwrap(),
        |path| fs::write(path, &fs::read(path).unwrap()[..29]).unwrap(),
        |path| fs::write(path, [b"ATI\x01".as_slice(), &[0xff; 3_000]].concat()).unwrap(),
        |path| File::create(path).unwrap().set_len(1 << 40).unwrap(),
        |path| {
            fs::remove_file(path).unwrap();
            nix::unistd::mkfifo(path, nix::sys::stat::Mode::S_IRWXU).unwrap();
        },
    ];
    for corrupt in corruptions {
        let task = interleaved_task();
        corrupt(&task.index_path("p/0/stdout.1"));
        let mut follower = Follower::new(None);
        follower.read_all(&task);
        assert_eq!(follower.out(), "1\n33\n5\n79\n");
    }
}

#[test]
fn partial_line_is_sent_immediately_on_request() {
    let task = Task::new(ONE);
    let mut follower = Follower::new(None);
    follower.query.options.partial_lines = true;
    task.write("p/0/stdout", "\r1 of 2");
    follower.read(&task);
    assert_eq!(follower.out(), "\r1 of 2");
    let details = &follower.parts[0].details;
    assert!(details.is_caught_up && !details.is_unterminated);
}

#[test]
fn deleted_run_is_reported() {
    let task = Task::new(ONE);
    let mut follower = Follower::new(None);
    task.write("p/0/stdout", "0\n");
    follower.read(&task);
    task.write("p/2/stdout", "2\n");
    follower.read(&task);
    assert!(follower.is_torn && follower.out() == "0\n2\n");
}

#[test]
fn quoted_logs_are_masked_across_reads_or_withheld() {
    let (task, mut order) = (Task::new(ONE), order(ONE));
    let (name, version) = ("db".to_owned(), 1);
    order
        .runtime
        .named_secrets
        .push(aurora_model::SecretRef { name, version });
    fs::write(task.path(paths::ORDER), order.encode()).unwrap();
    task.write("p/0/stdout.1", "a password b pass");
    task.write("p/0/stdout", "word c\n");
    task.end();
    let mut exact = Follower::new(None);
    exact.query.options.partial_lines = true;
    assert_eq!(exact.read_all(&task), "a password b password c\n");
    let value = aurora_model::SecretValue(b"password".to_vec());
    let secrets = aurora_executor::secrets::Secrets([("A".to_owned(), value)].into());
    let id = TaskId::new("t");
    for bytes_max in 2..20 {
        let mut follower = Follower::new(None);
        (follower.query.options, follower.query.bytes_max) = (LogOptions::QUOTED, bytes_max);
        follower.query.options.times = bytes_max > 10;
        assert!(matches!(follower.read(&task), LogState::Missing(_)));
        follower
            .masks
            .insert(&id, &TaskDirectory::of(task.0.path(), &id), &secrets);
        assert_eq!(follower.read_all(&task).replace('*', ""), "a  b  c\n");
    }
}
