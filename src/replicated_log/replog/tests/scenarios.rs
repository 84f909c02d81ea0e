//! Simulator-style scenarios on real disks and connections: replicas are randomly stopped, started, wiped and corrupted
//! while entries are appended. Fewer and slower than the simulation, but they exercise fjall itself.
//!
//! `AURORA_LOG_SCENARIOS=N` runs N seeds; `AURORA_LOG_SCENARIO=SEED` runs one.

use super::ensemble::{Node, addresses, append, formed, leader, stop, until, until_all_have};
use crate::{MemberStatus, ReplicaStatus, Role};
use aurora_base::rng::Rng;
use aurora_net::rt;
use std::fs;

/// An event applied to one replica.
#[derive(Clone, Copy, Debug)]
enum Event {
    Restart,
    Wipe,
    DiskFault,
    Compact,
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Corrupts the replica's newest journal.
fn corrupt(node: &Node, rng: &mut Rng) {
    let mut files = Vec::new();
    let mut directories = vec![node.path().join("replica")];
    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                directories.push(path);
            } else {
                files.push(path);
            }
        }
    }
    files.sort();
    // Corruption that makes fjall panic is covered by the sweep, which uses child processes. Here the journal only
    // loses its end.
    let journals = |p: &&std::path::PathBuf| p.extension().is_some_and(|e| e == "jnl");
    let Some(path) = files.iter().filter(journals).max() else {
        return;
    };
    let bytes = fs::read(path).unwrap();
    let used = crate::torn::used_length(&bytes);
    if used == 0 {
        return;
    }
    let journal = fs::File::options().write(true).open(path).unwrap();
    journal.set_len(rng.index(used) as u64).unwrap();
}

async fn scenario(seed: u64, size: usize) {
    let mut rng = Rng::from_seed(seed);
    let mut nodes = formed(size).await;
    let peers = addresses(&nodes);
    let quorum = size as u32 / 2 + 1;
    let mut payloads = Vec::new();
    for round in 0..6 {
        for number in 0..3 {
            let payload = format!("seed {seed} round {round} entry {number}");
            append(&mut nodes, &payload).await;
            payloads.push(payload);
        }
        let victim = rng.index(size);
        let events = [
            Event::Restart,
            Event::Wipe,
            Event::DiskFault,
            Event::Compact,
        ];
        let event = events[rng.index(events.len())];
        println!(
            "seed {seed}: round {round}: {event:?} of {victim}, leader {:?}",
            leader(&nodes)
        );
        nodes[victim].stop().await;
        if rng.one_in(2) {
            let payload = format!("seed {seed} round {round} without {victim}");
            append(&mut nodes, &payload).await;
            payloads.push(payload);
        }
        match event {
            Event::Restart => {}
            Event::Wipe => fs::remove_dir_all(nodes[victim].path()).unwrap(),
            Event::DiskFault => corrupt(&nodes[victim], &mut rng),
            Event::Compact => {
                let (disk, _) = crate::open::open_disk(&nodes[victim].path()).unwrap();
                disk.store().compact().unwrap();
            }
        }
        nodes[victim].start(&peers, quorum).await;
        // One at a time, as an operator would: losing the disks of a quorum is unrecoverable.
        until(&mut nodes, "all replicas are voting members", |nodes| {
            leader(nodes).is_some_and(|at| are_all_voters(&nodes[at], size))
        })
        .await;
    }
    append(&mut nodes, "the last").await;
    until_all_have(&mut nodes, "the last").await;
    // All replicas agree, and every acknowledged entry appears once and in order.
    for node in &nodes {
        assert!(
            node.entries == nodes[0].entries,
            "seed {seed}: the replicas diverged"
        );
    }
    let held: Vec<String> = nodes[0].entries.values().map(|p| text(p)).collect();
    let mut at = 0;
    for payload in &payloads {
        let found = held[at..].iter().position(|entry| entry == payload);
        at += found
            .unwrap_or_else(|| panic!("seed {seed}: '{payload}' is missing or out of order"))
            + 1;
    }
    stop(&mut nodes).await;
}

/// Whether the leader sees the expected number of members, all of them voting.
///
/// A replica's own status is not sufficient: a wiped replica has caught up and reports that it is voting before it has
/// replaced its former identity.
fn are_all_voters(leader: &Node, size: usize) -> bool {
    let members = leader.log().ensemble().members;
    let votes = |m: &MemberStatus| {
        m.role != Role::Learner && m.is_connected && m.status == Some(ReplicaStatus::Voting)
    };
    members.len() == size && members.iter().all(votes)
}

fn text(payload: &[u8]) -> String {
    String::from_utf8_lossy(payload).into_owned()
}

#[test]
fn random_events_on_real_disks_lose_nothing() {
    let seeds = match number("AURORA_LOG_SCENARIO") {
        Some(seed) => seed..seed + 1,
        None => 1..1 + number("AURORA_LOG_SCENARIOS").unwrap_or(3),
    };
    rt::block_on(async {
        for seed in seeds {
            scenario(seed, if seed % 3 == 0 { 5 } else { 3 }).await;
        }
    });
}
