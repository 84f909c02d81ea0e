//! Quorum reads, stepping down, pre-votes and leadership transfer.

use super::ensemble::Ensemble;
use super::*;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

fn read(ensemble: &mut Ensemble, id: u64, token: u64) {
    ensemble.call(id, |core, now, rng| core.read(now, token, rng));
}

fn response(ensemble: &Ensemble, id: u64, requested: u64) -> Option<Option<Position>> {
    let emitted = ensemble.nodes[&id].emitted.iter();
    let mut responses = emitted.filter_map(|effect| match effect {
        Effect::ReadReady { token, position } if *token == requested => Some(Some(*position)),
        Effect::ReadFailed { token } if *token == requested => Some(None),
        _ => None,
    });
    let response = responses.next();
    assert!(responses.next().is_none(), "duplicate response");
    response
}

#[test]
fn single_replica_serves_reads_immediately() {
    let mut alone = Ensemble::of(1);
    let at = alone.append(1, 1).unwrap();
    read(&mut alone, 1, 5);
    assert_eq!(response(&alone, 1, 5), Some(Some(at)));
}

#[test]
fn waiting_reads_share_one_quorum_round() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    let at = ensemble.append(1, 1).unwrap();
    ensemble.holds_up = |_, to, body| to == 1 && matches!(body, Body::Progress { .. });
    for token in 0..10 {
        read(&mut ensemble, 1, token);
    }
    assert_eq!(response(&ensemble, 1, 0), None);
    ensemble.release_messages();
    for token in 0..10 {
        assert_eq!(response(&ensemble, 1, token), Some(Some(at)));
    }
}

#[test]
fn earlier_round_does_not_confirm_later_read() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.holds_up = |_, to, body| to == 1 && matches!(body, Body::Progress { .. });
    read(&mut ensemble, 1, 1);
    read(&mut ensemble, 1, 2);
    let round_one = ensemble.held_up.remove(0).2;
    ensemble.call(1, |core, now, rng| core.handle_message(now, round_one, rng));
    assert!(response(&ensemble, 1, 1).is_some());
    assert_eq!(response(&ensemble, 1, 2), None);
}

#[test]
fn deposed_leader_serves_no_reads() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.isolate(1);
    ensemble.elect(2);
    ensemble.append(2, 9).unwrap();
    read(&mut ensemble, 1, 1);
    assert_eq!(response(&ensemble, 1, 1), None);
    ensemble.cut.clear();
    ensemble.pass(SECOND);
    assert_eq!(response(&ensemble, 1, 1), Some(None));
    read(&mut ensemble, 1, 2);
    assert_eq!(response(&ensemble, 1, 2), Some(None), "it follows");
}

#[test]
fn leader_without_quorum_steps_down_and_fails_reads() {
    let mut ensemble = Ensemble::of(3);
    let term = ensemble.elect(1);
    ensemble.isolate(1);
    read(&mut ensemble, 1, 1);
    ensemble.pass(SECOND);
    assert_eq!(ensemble.core(1).leading(), None);
    assert_eq!(response(&ensemble, 1, 1), Some(None));
    let discarded = Effect::Discarded { ballot: term };
    assert!(ensemble.node(1).emitted.contains(&discarded));
    assert!(
        ensemble.leader().is_some(),
        "the other replicas must continue"
    );
}

#[test]
fn reconnecting_replica_does_not_depose_leader() {
    let mut ensemble = Ensemble::of(3);
    let term = ensemble.elect(1);
    ensemble.pass(SECOND);
    ensemble.isolate(3);
    ensemble.pass(SECOND * 30);
    ensemble.cut.clear();
    ensemble.pass(SECOND * 5);
    assert_eq!(ensemble.leader(), Some((1, term)));
    assert_eq!(ensemble.core(3).leader(), Some(term));
}

#[test]
fn follower_cut_off_from_leader_loses_pre_vote() {
    let mut ensemble = Ensemble::of(3);
    let term = ensemble.elect(1);
    ensemble.pass(SECOND);
    ensemble.cut.insert((1, 3));
    ensemble.pass(SECOND * 30);
    assert_eq!(ensemble.leader(), Some((1, term)));
}

#[test]
fn stalled_disk_triggers_no_election() {
    let mut ensemble = Ensemble::of(3);
    let term = ensemble.elect(1);
    ensemble.pass(SECOND);
    for id in 1..=3 {
        ensemble.node(id).is_stalled = true;
    }
    ensemble.append(1, 1).unwrap();
    ensemble.pass(SECOND);
    for id in 1..=3 {
        ensemble.node(id).is_stalled = false;
    }
    ensemble.pass(SECOND);
    assert_eq!(ensemble.leader(), Some((1, term)));
    assert_eq!(ensemble.delivered(1).len(), 1);
}

#[test]
fn leader_disconnect_triggers_failover_without_timeout() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.pass(SECOND);
    let died = ensemble.now;
    ensemble.crash(1);
    for id in [2, 3] {
        ensemble.call(id, |core, now, rng| {
            core.handle_disconnected(now, ReplicaId(1), rng)
        });
    }
    ensemble.pass_until("a leader", |e| e.leader().is_some());
    assert!(ensemble.now.since(died) < Duration::from_millis(150));
}

#[test]
fn leadership_transfer_needs_no_timeout_and_loses_nothing() {
    let mut ensemble = Ensemble::of(3);
    let term = ensemble.elect(1);
    ensemble.pass(SECOND);
    ensemble.append(1, 1).unwrap();
    let before = ensemble.now;
    assert!(ensemble.call(1, Replica::hand_over));
    let (leader, later) = ensemble.leader().expect("another leads");
    assert_ne!(leader, 1);
    assert!(later > term);
    assert_eq!(ensemble.now, before);
    ensemble.append(leader, 2).unwrap();
    assert_eq!(ensemble.delivered(leader).len(), 2);
    assert_eq!(ensemble.append(1, 3), Err(ProposeError::NotCoordinator));
}

#[test]
fn lost_transfer_is_aborted_and_leader_continues() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.pass(SECOND);
    ensemble.holds_up = |_, _, body| matches!(body, Body::TimeoutNow);
    assert!(ensemble.call(1, Replica::hand_over));
    assert_eq!(ensemble.append(1, 1), Err(ProposeError::Full));
    ensemble.pass(SECOND);
    ensemble.append(1, 1).unwrap();
    let mut alone = Ensemble::of(1);
    assert!(!alone.call(1, Replica::hand_over), "there is no successor");
    alone.append(1, 1).unwrap();
}

#[test]
fn replicas_track_leader_and_its_absence() {
    let mut ensemble = Ensemble::of(3);
    let term = ensemble.elect(1);
    ensemble.pass(SECOND);
    for id in 1..=3 {
        assert_eq!(ensemble.core(id).leader(), Some(term));
    }
    assert_eq!(ensemble.core(1).peers().len(), 2);
    ensemble.crash(1);
    ensemble.cut.extend([(2, 3), (3, 2)]);
    ensemble.pass(SECOND * 2);
    for id in 2..=3 {
        assert_eq!(ensemble.core(id).leader(), None);
        let emitted = &ensemble.nodes[&id].emitted;
        assert!(emitted.contains(&Effect::Leader(None)));
    }
}

#[test]
fn lost_catch_up_batch_is_resent_despite_new_acks() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.isolate(3);
    for number in 0..20 {
        ensemble.append(1, number).unwrap();
    }
    ensemble.pass(Duration::from_millis(300));
    ensemble.cut.clear();
    ensemble.holds_up = |_, to, body| to == 3 && matches!(body, Body::Learn { .. });
    for number in 20..60 {
        ensemble.append(1, number).unwrap();
        ensemble.pass(Duration::from_millis(20));
        if ensemble.held_up.len() == 1 {
            ensemble.held_up.clear();
            ensemble.holds_up = |_, _, _| false;
        }
    }
    assert_eq!(ensemble.core(3).learned(), ensemble.core(1).learned());
}
