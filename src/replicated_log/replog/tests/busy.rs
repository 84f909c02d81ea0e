//! A process whose other fibers are starved for longer than an election timeout.

use super::ensemble::{Node, append, formed, leader, stop, until_all_have, wait_for_leader};
use aurora_base::clock;
use aurora_net::rt;
use aurora_paxos::Timing;
use std::sync::mpsc;
use std::time::Duration;

/// Appends while all fibers except those on workers are blocked. Returns whether the leader stayed the same.
async fn leader_survives_stall(nodes: &mut [Node], round: u32) -> bool {
    let text = |number| format!("{number} of round {round}");
    append(nodes, &text(0)).await;
    until_all_have(nodes, &text(0)).await;
    let at = wait_for_leader(nodes).await;
    let ballot = nodes[at].leading;
    let (release, released) = mpsc::sync_channel::<()>(1);
    let jam = rt::spawn("jam", async move { released.recv().is_err() });
    let behind = rt::spawn("behind", async { clock::now() });
    let started = clock::now();
    // A follower's timeout is at most twice the minimum, unless heartbeats have been late.
    let enough = 8 * Timing::default().election;
    let mut appended = 0;
    while clock::now().since(started) < enough {
        appended += 1;
        append(nodes, &text(appended)).await;
        rt::sleep(Duration::from_millis(50)).await;
    }
    let ended = clock::now();
    drop(release);
    assert!(jam.join().await);
    assert!(behind.join().await >= ended, "no delay was injected");
    until_all_have(nodes, &text(appended)).await;
    leader(nodes) == Some(at) && nodes[at].leading == ballot
}

#[test]
fn busy_process_triggers_no_election() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let mut round = 1;
        // Retry, since the host itself may stall for just as long.
        while !leader_survives_stall(&mut nodes, round).await {
            round += 1;
            assert!(round < 8, "the leader changed in every attempt");
        }
        stop(&mut nodes).await;
    });
}
