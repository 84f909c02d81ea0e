//! Replicas keep operating while they replay learned entries to their owners.

use super::ensemble::{
    Node, addresses, append, formed, leader, stop, until, until_all_have, wait_for_leader,
};
use crate::{EnsembleStatus, ReplicaStatus};
use aurora_net::rt;
use aurora_paxos::Position;

/// Exceeds the event channel's capacity and the size of one read, so that a replay cannot complete while the owner
/// ignores events.
const ENTRIES: usize = 3_000;

/// Appends many entries without waiting. Some are lost if the term ends in the meantime, as it may on a busy host.
async fn append_many(nodes: &mut [Node], prefix: &str) {
    let mut term = None;
    for number in 0..ENTRIES {
        if term.is_none() {
            let at = wait_for_leader(nodes).await;
            term = nodes[at].leading.map(|ballot| (at, ballot));
        }
        if let Some((at, ballot)) = term {
            let payload = format!("{prefix}{number:01000}").into_bytes();
            let sent = nodes[at].log().append(ballot, 0, payload).await;
            term = term.filter(|_| sent.is_ok());
        }
        if number % 100 == 0 {
            nodes.iter_mut().for_each(Node::poll_events);
        }
    }
    append(nodes, &format!("{prefix}, all of them")).await;
}

/// Truncates all existing entries, and waits until the truncation is learned.
async fn truncate(nodes: &mut [Node]) -> Position {
    loop {
        let at = wait_for_leader(nodes).await;
        let ballot = nodes[at].leading.unwrap();
        let to = Position(nodes[at].log().stats().learned + 1);
        let requested = nodes[at].log().truncate(ballot, to).await;
        append(nodes, &format!("after the truncation to {to}")).await;
        let first = nodes[at].log().stats().first;
        if requested.is_ok() && first == to.0 {
            return to;
        }
    }
}

fn status_of(report: &EnsembleStatus, address: &str) -> Option<ReplicaStatus> {
    let member = report.members.iter().find(|m| m.address == address)?;
    member.status.filter(|_| member.is_connected)
}

#[test]
fn replaying_member_votes_but_does_not_lead() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let peers = addresses(&nodes);
        append_many(&mut nodes, "before").await;
        append(&mut nodes, "known to all").await;
        until_all_have(&mut nodes, "known to all").await;
        let first = wait_for_leader(&mut nodes).await;
        let (slow, other) = ((first + 1) % 3, (first + 2) % 3);
        nodes[slow].stop().await;
        nodes[slow].ignores_events = true;
        nodes[slow].start(&peers, 2).await;
        let address = nodes[slow].address();
        until(&mut nodes, "it votes", |nodes| {
            let report = nodes[first].log().ensemble();
            status_of(&report, &address) == Some(ReplicaStatus::Voting)
        })
        .await;
        assert_eq!(nodes[slow].log().status(), ReplicaStatus::Recovering);
        // The replaying member alone keeps the leader's quorum, however much is appended.
        nodes[other].stop().await;
        append_many(&mut nodes, "meanwhile").await;
        assert_eq!(nodes[slow].log().status(), ReplicaStatus::Recovering);
        // Even with the leader gone, the replaying member does not campaign.
        nodes[first].stop().await;
        nodes[other].start(&peers, 2).await;
        append(&mut nodes, "after").await;
        assert_eq!(leader(&nodes), Some(other));
        assert_eq!(nodes[slow].log().leading(), None);
        assert_eq!(nodes[slow].log().status(), ReplicaStatus::Recovering);
        // Its owner receives every entry, in order and exactly once.
        nodes[slow].ignores_events = false;
        until_all_have(&mut nodes, "after").await;
        until(&mut nodes, "its replay is done", |nodes| {
            nodes[slow].log().status() == ReplicaStatus::Voting
        })
        .await;
        assert_eq!(nodes[slow].entries, nodes[other].entries);
        // Now it may become the leader.
        nodes[first].ignores_events = true;
        nodes[first].start(&peers, 2).await;
        nodes[other].stop().await;
        until(&mut nodes, "it leads", |nodes| leader(nodes) == Some(slow)).await;
        stop(&mut nodes).await;
    });
}

/// The owner restarts from the new start of the log, whether the truncation happens during the replay or while the
/// replica is down.
#[test]
fn entries_truncated_during_replay_are_not_delivered() {
    rt::block_on(async {
        for is_behind in [false, true] {
            let mut nodes = formed(3).await;
            let peers = addresses(&nodes);
            append_many(&mut nodes, "before").await;
            append(&mut nodes, "known to all").await;
            until_all_have(&mut nodes, "known to all").await;
            let slow = (wait_for_leader(&mut nodes).await + 1) % 3;
            nodes[slow].stop().await;
            let mut missed = None;
            if is_behind {
                append(&mut nodes, "missed").await;
                missed = Some(truncate(&mut nodes).await);
            }
            nodes[slow].ignores_events = true;
            nodes[slow].start(&peers, 2).await;
            let first = truncate(&mut nodes).await;
            until(&mut nodes, "it has learned so", |nodes| {
                nodes[slow].log().stats().first == first.0
            })
            .await;
            // If it learned of the truncation before reading anything, its replay is already complete.
            nodes[slow].ignores_events = false;
            append(&mut nodes, "after").await;
            until_all_have(&mut nodes, "after").await;
            until(&mut nodes, "its replay is done", |nodes| {
                nodes[slow].log().status() == ReplicaStatus::Voting
            })
            .await;
            let other = (slow + 1) % 3;
            let kept: Vec<_> = nodes[other].entries.range(first.0..).collect();
            let given: Vec<_> = nodes[slow].entries.range(first.0..).collect();
            assert_eq!(given, kept, "is behind: {is_behind}");
            // The few entries between the two truncations may arrive before the second one is learned.
            let mut truncated = nodes[slow].entries.range(..missed.unwrap_or(first).0);
            assert_eq!(truncated.next(), None, "is behind: {is_behind}");
            stop(&mut nodes).await;
        }
    });
}

/// Stalls the followers' owners until they lag too far behind to lead. Returns the leader.
async fn stall_followers(nodes: &mut [Node]) -> usize {
    const ENOUGH: u64 = 500;
    loop {
        let first = wait_for_leader(nodes).await;
        let others = [(first + 1) % 3, (first + 2) % 3];
        let ballot = nodes[first].leading.unwrap();
        let enough = nodes[first].log().stats().learned + ENOUGH;
        for other in others {
            nodes[other].ignores_events = true;
        }
        for _ in 0..ENOUGH {
            // If the term has ended, the owners are resumed below.
            let sent = nodes[first].log().append(ballot, 0, b"some".to_vec());
            sent.await.unwrap_or_default();
        }
        let is_lost = |nodes: &[Node]| nodes[first].log().leading() != Some(ballot);
        let are_behind = |nodes: &[Node]| {
            let mut learned = others
                .map(|other| nodes[other].log().stats().learned)
                .into_iter();
            learned.all(|learned| learned >= enough)
        };
        until(nodes, "they are behind", |nodes| {
            is_lost(nodes) || are_behind(nodes)
        })
        .await;
        if !is_lost(nodes) {
            return first;
        }
        for other in others {
            nodes[other].ignores_events = false;
        }
    }
}

/// Slow followers block neither the log nor the leader's term.
#[test]
fn stalled_owners_block_nothing_and_catch_up_later() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        append(&mut nodes, "known to all").await;
        until_all_have(&mut nodes, "known to all").await;
        let first = stall_followers(&mut nodes).await;
        let others = [(first + 1) % 3, (first + 2) % 3];
        for round in ["a", "b", "c", "d"] {
            append_many(&mut nodes, round).await;
        }
        // No other replica was ready to start a term.
        assert_eq!(leader(&nodes), Some(first));
        for other in others {
            assert_eq!(nodes[other].log().status(), ReplicaStatus::Voting);
            nodes[other].ignores_events = false;
        }
        append(&mut nodes, "after").await;
        until_all_have(&mut nodes, "after").await;
        for other in others {
            assert!(nodes[other].entries == nodes[first].entries);
        }
        // They have caught up, so one of them can take over.
        nodes[first].stop().await;
        append(&mut nodes, "later").await;
        stop(&mut nodes).await;
    });
}
