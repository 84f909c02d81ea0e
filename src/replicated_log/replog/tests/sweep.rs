//! Flips bits and truncates or removes files throughout small logs. Opening must never silently lose or change an
//! acknowledged entry. A single replica refuses to start; an ensemble member returns as an empty, non-voting new
//! incarnation (see `repair` for how its peers handle that).
//!
//! By default every file is sampled. `AURORA_LOG_SWEEP=all` flips a bit in every byte and truncates at every length of
//! the used part of every file. `AURORA_LOG_SWEEP=5000..9000` runs that range of those cases, to resume an earlier run.
//!
//! A last write torn by a power failure is tested with every subset of its pages lost. It must be dropped if it was
//! never acknowledged, and cause an error if it was.
//!
//! A child process opens the corrupt logs, so that an abort is reported with its case. Any panic, abort or hang fails
//! the test. A log that opens must also accept a commit and a compaction.

use super::older::open_as_version_1;
use super::{Scratch, leading, learned, opened};
use crate::error::OpenError;
use crate::layout;
use crate::open::{open_disk, recover_from_peers};
use aurora_base::rng::Rng;
use aurora_logstore::cursor::Cursor;
use aurora_logstore::disk::Disk;
use aurora_net::rt;
use aurora_paxos::{
    Configuration, Configured, Entry, Incarnation, MemberSlot, Position, Record, Recovered,
    ReplicaId, Run, Status, Value,
};
use std::collections::BTreeMap;
use std::fmt::{self, Display};
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::str::FromStr;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

/// The used part of a file, and its total length.
struct Saved {
    used: Vec<u8>,
    length: u64,
}

/// Saves every file below `directory`, keyed by its path relative to `root`.
fn save(root: &Path, directory: &Path, files: &mut BTreeMap<PathBuf, Saved>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            save(root, &path, files);
            continue;
        }
        let mut used = fs::read(&path).unwrap();
        let length = used.len() as u64;
        used.truncate(crate::torn::used_length(&used));
        let name = path.strip_prefix(root).unwrap().to_path_buf();
        files.insert(name, Saved { used, length });
    }
}

fn restore(root: &Path, files: &BTreeMap<PathBuf, Saved>) {
    for (name, saved) in files {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        let file = File::create(path).unwrap();
        file.write_all_at(&saved.used, 0).unwrap();
        file.set_len(saved.length).unwrap();
    }
}

/// A corruption of one file.
#[derive(Clone, Copy)]
enum DiskFault {
    Cut {
        at: usize,
    },
    Flip {
        at: usize,
        bit: usize,
    },
    Removed,
    /// Some pages of the last write, which starts at `at`, never reached the disk. `lost` has one bit per page.
    Torn {
        at: usize,
        lost: usize,
    },
    Zeros {
        at: usize,
        end: usize,
    },
}

/// The file system's unit of writing.
const PAGE: usize = 4096;

impl DiskFault {
    fn inject(self, path: &Path) {
        let open = || File::options().read(true).write(true).open(path).unwrap();
        match self {
            Self::Cut { at } => open().set_len(at as u64).unwrap(),
            Self::Flip { at, bit } => {
                let (file, mut byte) = (open(), [0]);
                file.read_exact_at(&mut byte, at as u64).unwrap();
                byte[0] ^= 1 << bit;
                file.write_all_at(&byte, at as u64).unwrap();
            }
            Self::Removed => fs::remove_file(path).unwrap(),
            Self::Torn { at, lost } => {
                let length = fs::metadata(path).unwrap().len() as usize;
                for number in (0..16).filter(|number| lost & (1 << number) != 0) {
                    let page = (at / PAGE + number) * PAGE;
                    let (at, end) = (page.max(at), (page + PAGE).min(length));
                    Self::Zeros { at, end }.inject(path);
                }
            }
            Self::Zeros { at, end } => open().write_all_at(&vec![0; end - at], at as u64).unwrap(),
        }
    }
}

/// A test case. Its text form is passed to the child process and shown in failures.
#[derive(Clone)]
struct Case {
    log: usize,
    file: PathBuf,
    fault: DiskFault,
}

impl Display for Case {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} ", self.log, self.file.display())?;
        match self.fault {
            DiskFault::Cut { at } => write!(f, "cut {at} 0"),
            DiskFault::Flip { at, bit } => write!(f, "flip {at} {bit}"),
            DiskFault::Removed => write!(f, "removed 0 0"),
            DiskFault::Torn { at, lost } => write!(f, "torn {at} {lost}"),
            DiskFault::Zeros { at, end } => write!(f, "zeros {at} {end}"),
        }
    }
}

impl FromStr for Case {
    type Err = ();

    fn from_str(line: &str) -> Result<Self, ()> {
        let words: Vec<&str> = line.split(' ').collect();
        let [log, file, what, one, two] = words.as_slice() else {
            return Err(());
        };
        let number = |word: &str| word.parse::<usize>().map_err(drop);
        let (at, other) = (number(one)?, number(two)?);
        let fault = match *what {
            "cut" => DiskFault::Cut { at },
            "flip" => DiskFault::Flip { at, bit: other },
            "removed" => DiskFault::Removed,
            "torn" => DiskFault::Torn { at, lost: other },
            "zeros" => DiskFault::Zeros { at, end: other },
            _ => return Err(()),
        };
        Ok(Self {
            log: number(log)?,
            file: PathBuf::from(file),
            fault,
        })
    }
}

/// Environment of the child process: the directory with the logs, and the case list, next to which the results are
/// written.
const ROOT_VARIABLE: &str = "AURORA_TEST_SWEEP_ROOT";
const LIST_VARIABLE: &str = "AURORA_TEST_SWEEP_LIST";
/// Timeout for opening one corrupt log.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the last commit and all appended payloads of an opened replica, or `None` if it cannot be read.
pub(super) fn held(disk: &Disk, recovered: &Recovered) -> Option<(u64, Vec<String>)> {
    let store = disk.store().as_ref();
    let mut entries: BTreeMap<Position, Entry> = BTreeMap::new();
    let mut next = recovered.first;
    while next <= recovered.learned {
        let page = Cursor::default()
            .read(store, next, recovered.learned, usize::MAX)
            .ok()?;
        next = page.last()?.position.next();
        entries.extend(page.into_iter().map(|entry| (entry.position, entry)));
    }
    for run in &recovered.accepted {
        for entry in run.entries() {
            let held = entries.get(&entry.position);
            if held.is_none_or(|held| held.ballot < entry.ballot) {
                entries.insert(entry.position, entry);
            }
        }
    }
    let payloads = entries.into_values().filter_map(|entry| match entry.value {
        Value::Append(bytes) => Some(String::from_utf8_lossy(&bytes).into_owned()),
        _ => None,
    });
    Some((disk.sequence(), payloads.collect()))
}

/// Opens a replica as a starting process would, and describes the outcome.
fn reply(path: &Path, is_member: bool) -> String {
    match open_disk(path) {
        Ok((mut disk, recovered)) => {
            let (sequence, payloads) = held(&disk, &recovered).unwrap();
            // Corruption that surfaces only now would stop the log after every restart.
            disk.commit([Record::Learned(recovered.learned)]).unwrap();
            disk.store().compact().unwrap();
            format!("held {sequence} {}", payloads.join(","))
        }
        Err(OpenError::Unproven { cause, .. }) if is_member => {
            match recover_from_peers(path, cause, true) {
                Ok(Some((_, recovered))) => {
                    assert!(recovered.needs_incarnation, "{recovered:?}");
                    assert_eq!(recovered.status, Status::Recovering);
                    assert_eq!(recovered.learned, Position::ZERO);
                    "renewed".to_owned()
                }
                // It rejoins under a new identity once it is invited.
                Ok(None) => "nameless".to_owned(),
                Err(error) => format!("not recovered: {error}"),
            }
        }
        Err(OpenError::Unproven { .. }) => "refused".to_owned(),
        Err(error) => format!("no remedy: {error}"),
    }
}

/// Runs in the child process: reports what the replica holds after each case in `list`.
fn inspect_cases(root: PathBuf, list: PathBuf) {
    let mut results = File::create(list.with_extension("answers")).unwrap();
    let logs = [0, 1, 2, 3, 4, 5, 6, 7, 8].map(|log| {
        let mut files = BTreeMap::new();
        let log = root.join(log.to_string());
        save(&log, &log, &mut files);
        files
    });
    let place = list.with_extension("place");
    // As in a release build, and also for fjall's threads.
    std::panic::set_hook(Box::new(|panic| {
        writeln!(std::io::stderr(), "{panic}").ok();
        std::process::abort();
    }));
    static DONE: AtomicUsize = AtomicUsize::new(0);
    std::thread::spawn(|| {
        let mut seen = 0;
        loop {
            std::thread::sleep(TIMEOUT);
            let done = DONE.load(Ordering::Relaxed);
            if done == seen {
                writeln!(std::io::stderr(), "case {done} of the list hangs").ok();
                std::process::abort();
            }
            seen = done;
        }
    });
    for line in fs::read_to_string(&list).unwrap().lines() {
        let case: Case = line.parse().unwrap();
        let path = place.join(DONE.fetch_add(1, Ordering::Relaxed).to_string());
        restore(&path, &logs[case.log]);
        let file = path.join(&case.file);
        case.fault.inject(&file);
        let is_member = matches!(case.log, 1 | 2 | 5 | 8);
        let struck = matches!(case.fault, DiskFault::Torn { .. }).then(|| fs::read(&file).unwrap());
        let mut answer = reply(&path, is_member);
        if struck.is_some_and(|struck| answer == "refused" && fs::read(&file).unwrap() == struck) {
            answer.push_str(" untouched");
        }
        writeln!(results, "{answer}").unwrap();
        fs::remove_dir_all(&path).ok();
    }
}

/// A replica with known contents.
pub(super) struct Log {
    name: &'static str,
    /// The last commit, and all payloads.
    sequence: u64,
    payloads: Vec<String>,
    /// The last commit covered by the evidence.
    attested: u64,
    /// Offset of the last write in the journal, if that write is the target of the corruption.
    last_write: Option<usize>,
}

impl Log {
    /// Whether the log must open regardless of which parts of its last write are lost.
    fn must_open(&self) -> bool {
        self.last_write.is_some() && self.attested < self.sequence
    }

    /// Whether the contents of an opened replica are acceptable.
    fn is_faithful(&self, sequence: u64, payloads: &str) -> bool {
        let whole = self.payloads.join(",");
        if sequence < self.sequence {
            // Its peers know its last commit and make it rejoin as a new incarnation.
            return sequence >= self.attested && whole.starts_with(payloads);
        }
        payloads == whole
    }
}

/// Returns the payloads in position order.
fn payloads(count: u64) -> Vec<String> {
    (0..count).map(|index| format!("entry-{index}")).collect()
}

/// Creates a single replica with a few dozen entries: some in tables, some in the journal, and the latest only in the
/// write-ahead file.
pub(super) fn standalone(path: &Path) -> Log {
    crate::initialize(path, &mut Rng::from_seed(3)).unwrap();
    let wanted = payloads(35);
    rt::block_on(async {
        for round in 0..3 {
            let (log, events) = opened(path);
            let (ballot, _) = leading(&events).await;
            for index in round * 10..round * 10 + 10 {
                let payload = wanted[index as usize].clone().into_bytes();
                log.append(ballot, index, payload).await.unwrap();
                learned(&events, index).await;
            }
            log.close().await;
            if round == 1 {
                let (disk, _) = open_disk(path).unwrap();
                disk.store().compact().unwrap();
            }
        }
    });
    let (mut disk, recovered) = open_disk(path).unwrap();
    for (number, payload) in (0..).zip(&wanted[30..]) {
        let run = Run {
            ballot: recovered.promised,
            first: recovered.learned.next().plus(number),
            values: [Value::Append(payload.clone().into_bytes().into())].into(),
        };
        disk.commit([Record::Run(run)]).unwrap();
    }
    drop(disk);
    let (disk, recovered) = open_disk(path).unwrap();
    let (sequence, held) = held(&disk, &recovered).unwrap();
    assert_eq!(held, wanted);
    Log {
        name: "a single replica",
        sequence,
        payloads: wanted,
        attested: sequence,
        last_write: None,
    }
}

/// Creates a member of a three-replica ensemble, optionally with deferred evidence for its last commits.
pub(super) fn member(path: &Path, is_behind: bool) -> Log {
    crate::initialize(path, &mut Rng::from_seed(5)).unwrap();
    let (mut disk, recovered) = open_disk(path).unwrap();
    let slot = |number: u8| MemberSlot {
        incarnation: Incarnation(0),
        address: format!("host{number}:8083").into(),
    };
    let ids = [recovered.me.id, ReplicaId(7), ReplicaId(8)];
    let slots = ids.into_iter().zip([1, 2, 3].map(slot));
    let configuration = Configuration::majority(0xabcd, slots);
    disk.commit([Record::Configuration(Configured {
        position: Position(1),
        configuration: configuration.into(),
    })])
    .unwrap();
    let wanted = payloads(20);
    let ballot = aurora_paxos::Ballot {
        round: recovered.promised.round + 1,
        replica: recovered.me.id,
    };
    disk.commit([Record::Promise(ballot)]).unwrap();
    let mut attested = disk.sequence();
    for (payload, position) in wanted.iter().zip(1..) {
        let run = Run {
            ballot,
            first: Position(position),
            values: [Value::Append(payload.clone().into_bytes().into())].into(),
        };
        disk.commit([Record::Run(run), Record::Learned(Position(position - 1))])
            .unwrap();
        if position == 9 {
            disk.store().compact().unwrap();
        }
        if position == 14 || !is_behind {
            disk.attest().unwrap();
            attested = disk.sequence();
        }
    }
    assert_eq!(disk.is_evidence_behind(), is_behind);
    let sequence = disk.sequence();
    Log {
        name: if is_behind {
            "a member whose evidence is behind"
        } else {
            "a member"
        },
        sequence,
        payloads: wanted,
        attested,
        last_write: None,
    }
}

/// The release that made a log's last write.
#[derive(Clone, Copy)]
enum Writer {
    This,
    Version1,
}

/// Creates a replica whose last write spans several pages and may or may not have been acknowledged.
fn long_at_its_end(path: &Path, is_member: bool, is_acknowledged: bool, by: Writer) -> Log {
    let mut log = if is_member {
        member(path, false)
    } else {
        standalone(path)
    };
    let (mut disk, recovered) = match by {
        Writer::This => open_disk(path),
        Writer::Version1 => {
            // Checkpoint the write-ahead file first.
            let (disk, _) = open_disk(path).unwrap();
            disk.store().checkpoint_all().unwrap();
            drop(disk);
            fs::remove_file(path.join("replica/ahead")).unwrap();
            Ok(open_as_version_1(path).unwrap())
        }
    }
    .unwrap();
    let evidence = fs::read(layout::evidence_path(path)).unwrap();
    let mut files = BTreeMap::new();
    save(path, path, &mut files);
    log.last_write = Some(match by {
        // The first write after opening starts at offset 0.
        Writer::This => 0,
        Writer::Version1 => last_written(&files).1.used.len(),
    });
    let accepted = recovered.accepted.iter().map(Run::last).max();
    let first = accepted
        .unwrap_or(recovered.learned)
        .max(recovered.learned)
        .next();
    // Larger than a page, so that some pages hold only part of an entry.
    let runs: Vec<Record> = (0..2_u64)
        .map(|number| {
            let payload = format!("end-{number}-").repeat(1800);
            log.payloads.push(payload.clone());
            Record::Run(Run {
                ballot: recovered.promised,
                first: first.plus(number),
                values: [Value::Append(payload.into_bytes().into())].into(),
            })
        })
        .collect();
    disk.commit(runs).unwrap();
    log.sequence = disk.sequence();
    if is_acknowledged {
        disk.attest().unwrap();
        log.attested = log.sequence;
    }
    drop(disk);
    if !is_acknowledged {
        fs::write(layout::evidence_path(path), evidence).unwrap();
    }
    log.name = match (is_member, is_acknowledged) {
        (true, _) => "a member cut off in its last write",
        (false, true) => "a single replica that has acknowledged its last write",
        (false, false) => "a single replica interrupted in its last write",
    };
    log
}

fn is_journal(name: &Path) -> bool {
    name.extension().is_some_and(|extension| extension == "jnl")
}

/// Returns the most recently written file.
fn last_written(files: &BTreeMap<PathBuf, Saved>) -> (&PathBuf, &Saved) {
    let mut files = files.iter();
    let ahead = files.clone().find(|(name, _)| name.ends_with("ahead"));
    ahead.unwrap_or_else(|| files.rfind(|(name, _)| is_journal(name)).unwrap())
}

/// Adds a case for every subset of the last write's pages.
fn torn_cases(log: usize, at: usize, files: &BTreeMap<PathBuf, Saved>, cases: &mut Vec<Case>) {
    let (file, saved) = last_written(files);
    let pages = saved.used.len().div_ceil(PAGE) - at / PAGE;
    assert!((5..9).contains(&pages), "{pages} pages");
    cases.extend((1..1 << pages).map(|lost| Case {
        log,
        file: file.clone(),
        fault: DiskFault::Torn { at, lost },
    }));
}

/// Adds a case for every byte and every length.
fn all_cases(log: usize, files: &BTreeMap<PathBuf, Saved>, cases: &mut Vec<Case>) {
    for (file, saved) in files {
        let mut push = |fault| {
            cases.push(Case {
                log,
                file: file.clone(),
                fault,
            });
        };
        for at in 0..saved.used.len() {
            push(DiskFault::Flip {
                at,
                bit: (at * 5 + log) % 8,
            });
            push(DiskFault::Cut { at });
            if at.is_multiple_of(512) {
                let end = (at + 512).min(saved.used.len());
                push(DiskFault::Zeros { at, end });
            }
        }
        push(DiskFault::Removed);
    }
}

/// Adds a sample of cases for every file.
fn some_cases(log: usize, files: &BTreeMap<PathBuf, Saved>, rng: &mut Rng, cases: &mut Vec<Case>) {
    for (file, saved) in files {
        let used = saved.used.len();
        let mut push = |fault| {
            cases.push(Case {
                log,
                file: file.clone(),
                fault,
            });
        };
        push(DiskFault::Removed);
        for _ in 0..24.min(used) {
            let (at, bit) = (rng.index(used), rng.index(8));
            push(DiskFault::Flip { at, bit });
        }
        for _ in 0..8.min(used) {
            push(DiskFault::Cut {
                at: rng.index(used),
            });
        }
        for _ in 0..3.min(used) {
            let at = rng.index(used);
            let end = (at + 512).min(used);
            push(DiskFault::Zeros { at, end });
        }
    }
}

/// The outcomes of all cases.
#[derive(Debug, Default)]
struct Totals {
    rejected: usize,
    /// Number of logs rejected for their last write that were left unchanged for inspection. fjall itself truncates an
    /// incomplete batch.
    untouched: usize,
    /// Numbers of replicas that returned as new incarnations, and under new identities.
    renewed: usize,
    nameless: usize,
    whole: usize,
    behind: usize,
    wrong: Vec<String>,
}

/// Maximum number of cases per child process.
const BATCH_SIZE: usize = 500;

/// Returns a command for this program, with a small private file system at `place` if it may mount one.
///
/// Each case allocates a reserve in proportion to its file system, which on a large tmpfs takes most of the time.
fn child_command(place: &Path) -> Command {
    let with_small_disk = |program: &Path| {
        let script = r#"mkdir -p "$0" && mount -t tmpfs -o size=40m tmpfs "$0" && exec "$@""#;
        let mut command = Command::new("unshare");
        command.args(["--mount", "sh", "-c", script]);
        command.args([place, program]);
        command
    };
    let program = std::env::current_exe().unwrap();
    let probe = with_small_disk(Path::new("true")).output();
    if probe.is_ok_and(|it| it.status.success()) {
        with_small_disk(&program)
    } else {
        Command::new(program)
    }
}

/// Opens the corrupt replicas of a case list in child processes.
fn check_cases(root: &Path, name: &str, logs: &[Log], cases: &[Case], sum: &Mutex<Totals>) {
    let list = root.join(name);
    let mut next = 0;
    while next < cases.len() {
        let portion = &cases[next..(next + BATCH_SIZE).min(cases.len())];
        let lines: Vec<String> = portion.iter().map(Case::to_string).collect();
        fs::write(&list, lines.join("\n")).unwrap();
        let child = child_command(&list.with_extension("place"))
            .args(["tests::sweep::corruption_of_any_file_is_detected"])
            .args(["--exact", "--nocapture"])
            .env(ROOT_VARIABLE, root)
            .env(LIST_VARIABLE, &list)
            .stdout(Stdio::null())
            .output()
            .unwrap();
        fs::remove_dir_all(list.with_extension("place")).ok();
        let results = fs::read_to_string(list.with_extension("answers")).unwrap_or_default();
        let crash = format!("crashed: {}", String::from_utf8_lossy(&child.stderr));
        let mut results: Vec<&str> = results.lines().collect();
        if results.len() < portion.len() {
            assert!(!child.status.success(), "{results:?}");
            results.push(&crash);
        }
        let mut sum = sum.lock().unwrap();
        for (reply, case) in results.iter().zip(portion) {
            let words: Vec<&str> = reply.split(' ').collect();
            let log = &logs[case.log];
            if log.must_open() && !reply.starts_with("held") {
                sum.wrong.push(format!("{}: {case}: {reply}", log.name));
                continue;
            }
            match words.as_slice() {
                ["refused"] => sum.rejected += 1,
                ["refused", "untouched"] => {
                    sum.rejected += 1;
                    sum.untouched += 1;
                }
                ["renewed"] => sum.renewed += 1,
                ["nameless"] => sum.nameless += 1,
                ["held", sequence, held] => {
                    let sequence = sequence.parse().unwrap();
                    if !log.is_faithful(sequence, held) {
                        let what = format!("{}: {case}: {sequence} {held}", log.name);
                        sum.wrong.push(what);
                    } else if sequence < log.sequence {
                        sum.behind += 1;
                    } else {
                        sum.whole += 1;
                    }
                }
                _ => sum.wrong.push(format!("{}: {case}: {reply}", log.name)),
            }
        }
        next += results.len();
    }
}

/// Returns the range of cases to run, or `None` for samples.
fn wanted_cases() -> Option<std::ops::Range<usize>> {
    let wanted = std::env::var("AURORA_LOG_SWEEP").ok()?;
    if wanted == "all" {
        return Some(0..usize::MAX);
    }
    let (from, to) = wanted.split_once("..").expect("a range such as 0..1000");
    Some(from.parse().unwrap()..to.parse().unwrap())
}

#[test]
fn corruption_of_any_file_is_detected() {
    let variable = |name| std::env::var_os(name).map(PathBuf::from);
    if let (Some(root), Some(list)) = (variable(ROOT_VARIABLE), variable(LIST_VARIABLE)) {
        return inspect_cases(root, list);
    }
    let scratch = Scratch::in_memory();
    let root = scratch.path();
    let logs = [
        standalone(&root.join("0")),
        member(&root.join("1"), false),
        member(&root.join("2"), true),
        long_at_its_end(&root.join("3"), false, false, Writer::This),
        long_at_its_end(&root.join("4"), false, true, Writer::This),
        long_at_its_end(&root.join("5"), true, false, Writer::This),
        long_at_its_end(&root.join("6"), false, false, Writer::Version1),
        long_at_its_end(&root.join("7"), false, true, Writer::Version1),
        long_at_its_end(&root.join("8"), true, false, Writer::Version1),
    ];
    let (mut cases, mut rng, wanted) = (Vec::new(), Rng::from_seed(4), wanted_cases());
    for (log, is) in logs.iter().enumerate() {
        let (path, mut files) = (root.join(log.to_string()), BTreeMap::new());
        save(&path, &path, &mut files);
        match (is.last_write, &wanted) {
            (Some(at), _) => torn_cases(log, at, &files, &mut cases),
            (None, Some(_)) => all_cases(log, &files, &mut cases),
            (None, None) => some_cases(log, &files, &mut rng, &mut cases),
        }
    }
    let is_long = wanted.is_some();
    let is_thinned = !is_long && aurora_testkit::by_effort(true, false, false);
    if is_thinned {
        cases = cases.into_iter().step_by(7).collect();
    }
    let range = wanted.unwrap_or(0..usize::MAX);
    let is_everything = range.start == 0 && range.end >= cases.len();
    let cases = &cases[range.start.min(cases.len())..range.end.min(cases.len())];
    let (next, sum) = (AtomicUsize::new(0), Mutex::new(Totals::default()));
    std::thread::scope(|scope| {
        for name in ["one", "two"] {
            let (next, sum, logs) = (&next, &sum, &logs);
            scope.spawn(move || {
                loop {
                    let from = next.fetch_add(BATCH_SIZE, Ordering::Relaxed);
                    if from >= cases.len() {
                        return;
                    }
                    let portion = &cases[from..(from + BATCH_SIZE).min(cases.len())];
                    check_cases(root, name, logs, portion, sum);
                    if is_long {
                        let done = from + portion.len();
                        writeln!(std::io::stderr(), "{done} of {} cases", cases.len()).ok();
                    }
                }
            });
        }
    });
    let sum = sum.into_inner().unwrap();
    println!("{} cases: {sum:?}", cases.len());
    assert!(sum.wrong.is_empty(), "{:#?}", sum.wrong);
    let done = sum.rejected + sum.renewed + sum.nameless + sum.whole + sum.behind;
    assert_eq!(done, cases.len(), "{sum:?}");
    if is_everything && !is_thinned {
        assert!(
            sum.rejected > done / 20 && sum.renewed > done / 20,
            "{sum:?}"
        );
        assert!(
            sum.whole > 0 && sum.behind > 0 && sum.nameless > 0 && sum.untouched > 0,
            "{sum:?}"
        );
    }
}

/// As after a journal rotation: all earlier data is in tables, and the journal holds only the torn write.
#[test]
fn journal_with_only_a_torn_write_opens() {
    let scratch = Scratch::new();
    let path = scratch.path().join("db");
    let log = standalone(&path);
    let journals = || {
        let files = fs::read_dir(layout::store_path(&path)).unwrap();
        let files = files.map(|entry| entry.unwrap().path());
        files.filter(|path| is_journal(path)).collect::<Vec<_>>()
    };
    let (disk, _) = open_disk(&path).unwrap();
    disk.store().compact().unwrap();
    drop(disk);
    for journal in journals() {
        fs::remove_file(journal).unwrap();
    }
    let (mut disk, recovered) = open_as_version_1(&path).unwrap();
    let evidence = fs::read(layout::evidence_path(&path)).unwrap();
    let payload = vec![7; 5 * PAGE];
    let run = Run {
        ballot: recovered.promised,
        first: recovered.learned.next(),
        values: [Value::Append(payload.into())].into(),
    };
    disk.commit([Record::Run(run)]).unwrap();
    drop(disk);
    fs::write(layout::evidence_path(&path), evidence).unwrap();
    let journals = journals();
    assert_eq!(journals.len(), 1);
    DiskFault::Torn { at: 0, lost: 0b100 }.inject(&journals[0]);
    for _ in 0..2 {
        let (disk, recovered) = open_disk(&path).unwrap();
        let held = held(&disk, &recovered).unwrap();
        assert_eq!(held, (log.sequence, log.payloads.clone()));
    }
}
