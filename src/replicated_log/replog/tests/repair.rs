//! Flips bits and truncates files throughout the disk of a replica in an ensemble. Afterwards the replica must deliver
//! every acknowledged entry, repaired from its peers, or be rejected by them as rolled back.
//!
//! The replica under test runs in a child process, and a crash fails the test. It keeps its repaired disk, so that
//! later corruption hits journals, tables and set-aside files from many incarnations. `AURORA_LOG_SWEEP=all` injects
//! ten times as many faults. See `sweep` for exhaustive coverage.

use super::ensemble::{
    Node, addresses, append, formed, stop, until, until_all_have, wait_for_leader,
};
use crate::ReplicaStatus;
use aurora_base::rng::Rng;
use aurora_net::rt;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Environment of the child process: the replica's directory, its port, all peers, the end of the log, and its last
/// entry.
const ROOT: &str = "AURORA_TEST_REPAIR_ROOT";
const PORT: &str = "AURORA_TEST_REPAIR_PORT";
const PEERS: &str = "AURORA_TEST_REPAIR_PEERS";
const END: &str = "AURORA_TEST_REPAIR_END";
const LAST: &str = "AURORA_TEST_REPAIR_LAST";

/// Default number of faults, spread over the files in turn.
const SAMPLES: usize = 40;

fn result_path(root: &Path) -> PathBuf {
    root.join("answer")
}

/// Formats positions and payloads as one line.
fn line(entries: &BTreeMap<u64, Vec<u8>>) -> String {
    let entries = entries.iter();
    let entries = entries.map(|(at, payload)| format!("{at}={}", String::from_utf8_lossy(payload)));
    entries.collect::<Vec<_>>().join(";")
}

/// Runs in the child process, until the replica has all entries.
fn run_replica(root: PathBuf) {
    let variable = |name: &str| std::env::var(name).unwrap();
    let port = variable(PORT).parse().unwrap();
    let end: u64 = variable(END).parse().unwrap();
    let last = variable(LAST);
    let peers: Vec<String> = variable(PEERS).split(',').map(str::to_owned).collect();
    let reply = rt::block_on(async {
        let mut nodes = [Node::at(root.clone(), port)];
        nodes[0].start(&peers, 2).await;
        until(&mut nodes, "it votes and holds everything", |nodes| {
            let log = nodes[0].log();
            let has_ended = nodes[0].ended.is_some();
            let has_learned = log.stats().learned >= end && nodes[0].has(last.as_bytes());
            has_ended || (log.status() == ReplicaStatus::Voting && has_learned)
        })
        .await;
        if let Some(ended) = &nodes[0].ended {
            return format!("refused {ended:?}");
        }
        let reply = format!("held {}", line(&nodes[0].entries));
        nodes[0].stop().await;
        reply
    });
    fs::write(result_path(&root), reply).unwrap();
}

/// The result of starting the corrupted replica.
#[derive(Debug, PartialEq, Eq)]
enum Outcome {
    Held(String),
    Rejected(String),
}

/// Runs the replica in a child process while the others keep running in this one.
async fn run_child(nodes: &mut [Node], victim: usize, end: u64, last: &str) -> Outcome {
    let root = nodes[victim].root().to_path_buf();
    fs::remove_file(result_path(&root)).ok();
    let mut command = Command::new(std::env::current_exe().unwrap());
    command
        .args(["tests::repair::corrupt_member_is_repaired_or_rejected"])
        .arg("--exact")
        .env(ROOT, &root)
        .env(PORT, nodes[victim].port().to_string())
        .env(PEERS, addresses(nodes).join(","))
        .env(END, end.to_string())
        .env(LAST, last)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let child = command.spawn().unwrap();
    let (received, ended) = async_channel::bounded(1);
    rt::spawn("child", async move {
        let output = rt::unblock(move || child.wait_with_output()).await;
        received.send(output.unwrap()).await.unwrap();
    })
    .detach();
    let mut output = None;
    // Wait longer than the child's own timeout.
    for _ in 0..2 {
        until(nodes, "the child exits", |_| {
            output = ended.try_recv().ok();
            output.is_some()
        })
        .await;
        if output.is_some() {
            break;
        }
    }
    let output = output.unwrap();
    let printed = format!(
        "{}{}",
        String::from_utf8_lossy(&output.stdout),
        String::from_utf8_lossy(&output.stderr)
    );
    let Ok(reply) = fs::read_to_string(result_path(&root)) else {
        panic!("the replica crashed: {printed}");
    };
    match reply.split_once(' ') {
        Some(("held", entries)) => Outcome::Held(entries.to_owned()),
        _ => Outcome::Rejected(reply),
    }
}

/// Returns every file of the replica with its used length, sorted by path.
fn files(node: &Node) -> Vec<(PathBuf, usize)> {
    let mut files = Vec::new();
    let mut directories = vec![node.path().join("replica")];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.push(path);
                continue;
            }
            let bytes = fs::read(&path).unwrap();
            let used = crate::torn::used_length(&bytes);
            files.push((path, used));
        }
    }
    files.sort();
    files
}

fn flip(path: &Path, at: usize, bit: usize) {
    let file = File::options().read(true).write(true).open(path).unwrap();
    let mut byte = [0];
    file.read_exact_at(&mut byte, at as u64).unwrap();
    byte[0] ^= 1 << bit;
    file.write_all_at(&byte, at as u64).unwrap();
}

fn cut(path: &Path, at: usize) {
    let file = File::options().write(true).open(path).unwrap();
    file.set_len(at as u64).unwrap();
}

/// Chooses the next fault, until the samples are exhausted.
struct Plan {
    rng: Rng,
    count: usize,
    samples: usize,
}

impl Plan {
    fn inject(&mut self, node: &Node) -> Option<String> {
        let files = files(node);
        let used: Vec<&(PathBuf, usize)> = files.iter().filter(|(_, used)| *used > 0).collect();
        let name = |path: &Path| {
            path.strip_prefix(node.root())
                .unwrap()
                .display()
                .to_string()
        };
        self.count += 1;
        if self.count > self.samples {
            return None;
        }
        let (path, used) = used[self.count % used.len()];
        let at = self.rng.index(*used);
        if self.count.is_multiple_of(4) {
            cut(path, at);
            return Some(format!("{}: cut at {at}", name(path)));
        }
        let bit = self.rng.index(8);
        flip(path, at, bit);
        Some(format!("{}: bit {bit} of byte {at} flipped", name(path)))
    }
}

#[test]
fn corrupt_member_is_repaired_or_rejected() {
    if let Some(root) = std::env::var_os(ROOT) {
        return run_replica(root.into());
    }
    let is_long = std::env::var_os("AURORA_LOG_SWEEP").is_some();
    let mut plan = Plan {
        rng: Rng::from_seed(9),
        count: 0,
        samples: if is_long { 10 * SAMPLES } else { SAMPLES },
    };
    rt::block_on(async {
        let mut nodes = formed(3).await;
        for number in 0..10 {
            append(&mut nodes, &format!("entry {number}")).await;
        }
        until_all_have(&mut nodes, "entry 9").await;
        let victim = (wait_for_leader(&mut nodes).await + 1) % 3;
        let witness = (victim + 1) % 3;
        nodes[victim].stop().await;
        let (mut held, mut rejected, mut lives) = (0, 0, 0);
        for round in 0.. {
            if round % 3 == 0 {
                // Compact, so that there are tables as well.
                let path = nodes[victim].path();
                let (disk, _) = crate::open::open_disk(&path).unwrap();
                disk.store().compact().unwrap();
            }
            let last = format!("round {round}");
            append(&mut nodes, &last).await;
            let Some(what) = plan.inject(&nodes[victim]) else {
                break;
            };
            let end = nodes[witness].log().stats().learned;
            let aside = nodes[victim].path().join("replica.unproven");
            match run_child(&mut nodes, victim, end, &last).await {
                Outcome::Held(entries) => {
                    nodes[witness].poll_events();
                    let wanted = &nodes[witness].entries;
                    let wanted: BTreeMap<_, _> =
                        wanted.iter().map(|(k, v)| (*k, v.clone())).collect();
                    // Only entries appended while the child was exiting may be missing, at the end.
                    let wanted = line(&wanted);
                    assert!(
                        wanted.starts_with(&entries) && !entries.is_empty(),
                        "{what}: the replica has {entries} of {wanted} entries"
                    );
                    assert!(entries.contains(&format!("={last}")), "{what}: {entries}");
                    held += 1;
                    lives += usize::from(aside.exists());
                    fs::remove_dir_all(aside).ok();
                }
                Outcome::Rejected(reason) => {
                    println!("{what}: {}", reason.lines().next_back().unwrap_or_default());
                    rejected += 1;
                    // Wipe the directory, as an operator would; the peers then restore it.
                    fs::remove_dir_all(nodes[victim].path()).unwrap();
                    let again = run_child(&mut nodes, victim, end, &last).await;
                    assert!(matches!(again, Outcome::Held(_)), "{what}: {again:?}");
                }
            }
        }
        println!("{held} recovered, {lives} of them as a new incarnation; {rejected} rejected");
        assert!(lives > 5 && held > lives, "{held} {lives} {rejected}");
        stop(&mut nodes).await;
    });
}
