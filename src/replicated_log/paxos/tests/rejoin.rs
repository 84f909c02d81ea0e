//! Rejoining after state loss.

use super::ensemble::Ensemble;
use super::membership::{SECOND, members, three};
use super::*;
use std::time::Duration;

#[test]
fn wiped_replica_rejoins_as_new_incarnation_without_election() {
    let mut ensemble = three();
    ensemble.append(1, 1).unwrap();
    let term = ensemble.leader();
    ensemble.wipe(3);
    ensemble.append(1, 2).unwrap();
    ensemble.start(3);
    assert_eq!(ensemble.core(3).status(), Status::Recovering);
    ensemble.pass_until("3 votes", |e| e.core(3).status() == Status::Voting);
    assert_eq!(ensemble.core(3).me().incarnation, Incarnation(1));
    assert!(ensemble.configuration(1).counts(ensemble.core(3).me()));
    assert_eq!(ensemble.leader(), term);
    assert_eq!(
        ensemble
            .delivered(3)
            .iter()
            .filter(|(_, n)| *n == 2)
            .count(),
        1
    );
}

#[test]
fn wiped_replica_votes_only_after_learning_its_readmission() {
    let mut ensemble = three();
    for number in 1..=9 {
        ensemble.append(1, number).unwrap();
    }
    ensemble.wipe(3);
    ensemble.holds_up = |_, to, body| to == 3 && matches!(body, Body::Learn { .. });
    ensemble.start(3);
    ensemble.pass(SECOND);
    // The readmission is chosen, but the replica has not learned it.
    let seated = member_of(3, 1);
    assert!(ensemble.configuration(1).counts(seated));
    assert_eq!(ensemble.core(3).status(), Status::Recovering);
    let prepare = Message {
        from: member(2),
        ballot: ballot(1 << 20, 2),
        body: Body::Prepare,
    };
    ensemble.call(3, |core, now, rng| core.handle_message(now, prepare, rng));
    assert!(ensemble.core(3).promised() < ballot(1 << 20, 2));
    ensemble.release_messages();
    ensemble.pass_until("3 votes", |e| e.core(3).status() == Status::Voting);
    assert!(ensemble.core(3).learned() >= ensemble.core(3).configured());
    assert!(
        ensemble.core(3).promised() > Ballot::ZERO,
        "the promise is the ballot of its readmission"
    );
}

fn member_of(id: u64, incarnation: u32) -> Member {
    Member {
        id: ReplicaId(id),
        incarnation: Incarnation(incarnation),
    }
}

#[test]
fn acks_of_old_incarnation_are_ignored_once_new_one_appears() {
    let mut ensemble = three();
    ensemble.isolate(2);
    // Replica 3 accepts, and loses its disk while the response is in flight.
    ensemble.holds_up = |_, to, body| to == 1 && matches!(body, Body::Accepted { .. });
    let at = ensemble.append(1, 7).unwrap();
    ensemble.wipe(3);
    ensemble.start(3);
    let late = std::mem::take(&mut ensemble.held_up);
    assert!(late.iter().any(|(from, ..)| *from == 3));
    // The entry must not count as chosen once the new incarnation has identified itself.
    let join = Message {
        from: member_of(3, 1),
        ballot: Ballot::ZERO,
        body: Body::Progress {
            feature_level: 1,
            learned: Position::ZERO,
            round: 0,
            status: Status::Recovering,
        },
    };
    ensemble.call(1, |core, now, rng| core.handle_message(now, join, rng));
    for (_, _, message) in late {
        ensemble.call(1, |core, now, rng| core.handle_message(now, message, rng));
    }
    assert!(ensemble.core(1).learned() < at);
}

#[test]
fn second_disk_loss_gets_fresh_incarnation() {
    let mut ensemble = three();
    ensemble.wipe(3);
    ensemble.start(3);
    ensemble.pass_until("3 votes", |e| e.core(3).status() == Status::Voting);
    ensemble.wipe(3);
    // Restored from an old backup, which has no record of the newer incarnation.
    ensemble.node(3).durable.me = member(3);
    ensemble.start(3);
    ensemble.pass_until("3 votes", |e| e.core(3).status() == Status::Voting);
    assert_eq!(ensemble.core(3).me(), member_of(3, 2));
}

#[test]
fn welcome_with_stale_nonce_is_ignored() {
    let mut ensemble = three();
    ensemble.wipe(3);
    ensemble.holds_up = |_, to, body| to == 3 && matches!(body, Body::Welcome { .. });
    ensemble.start(3);
    ensemble.pass(SECOND);
    let (_, _, welcome) = ensemble
        .held_up
        .pop()
        .expect("the replica received a welcome");
    ensemble.wipe(3);
    ensemble.start(3);
    ensemble.call(3, |core, now, rng| core.handle_message(now, welcome, rng));
    assert!(ensemble.core(3).needs_incarnation());
}

#[test]
fn replica_with_stale_disk_rejoins() {
    let mut ensemble = three();
    ensemble.append(1, 1).unwrap();
    let old = ensemble.node(3).durable.clone();
    ensemble.wipe(3);
    ensemble.start(3);
    ensemble.pass_until("3 votes", |e| e.core(3).status() == Status::Voting);
    ensemble.append(1, 2).unwrap();
    ensemble.crash(3);
    ensemble.node(3).durable = old;
    ensemble.start(3);
    assert_eq!(
        ensemble.core(3).status(),
        Status::Voting,
        "the replica cannot detect this yet"
    );
    ensemble.pass_until("3 votes again", |e| {
        e.core(3).me() == member_of(3, 2) && e.core(3).status() == Status::Voting
    });
    assert_eq!(ensemble.leader().map(|(id, _)| id), Some(1));
}

#[test]
fn new_replica_replaces_failed_member_at_same_address() {
    let mut ensemble = three();
    ensemble.append(1, 1).unwrap();
    ensemble.crash(3);
    ensemble.nodes.remove(&3);
    ensemble.add(9, Ensemble::never_initialized(9));
    ensemble.crash(9);
    ensemble.start_at(9, 3);
    ensemble.pass(SECOND);
    assert_eq!(members(&ensemble, 1), [1, 2, 3], "3 may only be slow");
    // It responds as a voter, but its votes do not count and it is shown as recovering.
    assert_eq!(ensemble.core(9).status(), Status::Voting);
    assert_eq!(ensemble.core(9).shown_status(), Status::Recovering);
    ensemble.pass_until("replaced", |e| members(e, 1) == [1, 2, 9]);
    ensemble.pass_until("9 votes", |e| e.core(9).shown_status() == Status::Voting);
    ensemble.crash(2);
    ensemble.append(1, 2).unwrap();
    assert_eq!(ensemble.delivered(9).last().map(|(_, n)| *n), Some(2));
}

#[test]
fn lost_quorum_does_not_recover_automatically() {
    let mut ensemble = three();
    ensemble.append(1, 1).unwrap();
    ensemble.wipe(2);
    ensemble.wipe(3);
    ensemble.start(2);
    ensemble.start(3);
    ensemble.pass(SECOND * 60);
    assert_eq!(ensemble.leader(), None);
    for id in [2, 3] {
        assert_eq!(ensemble.core(id).status(), Status::Recovering);
        assert!(ensemble.core(id).needs_incarnation());
    }
    assert!(
        ensemble.delivered(1).iter().any(|(_, n)| *n == 1),
        "the surviving data must be intact"
    );
}

#[test]
fn overlapping_disk_losses_recover_in_turn() {
    let mut ensemble = Ensemble::of(5);
    ensemble.elect(1);
    ensemble.append(1, 1).unwrap();
    ensemble.wipe(4);
    ensemble.wipe(5);
    ensemble.start(4);
    ensemble.pass(Duration::from_millis(20));
    ensemble.start(5);
    ensemble.pass_until("both vote", |e| {
        [4, 5]
            .iter()
            .all(|id| e.core(*id).status() == Status::Voting)
    });
    for id in [4, 5] {
        assert_eq!(ensemble.core(id).me(), member_of(id, 1));
    }
}

#[test]
fn recovery_restarts_after_crash() {
    let mut ensemble = three();
    for number in 1..=9 {
        ensemble.append(1, number).unwrap();
    }
    ensemble.wipe(3);
    ensemble.holds_up = |_, to, body| to == 3 && matches!(body, Body::Learn { .. });
    ensemble.start(3);
    ensemble.pass(SECOND);
    ensemble.crash(3);
    ensemble.release_messages();
    ensemble.start(3);
    assert_eq!(ensemble.core(3).status(), Status::Recovering);
    ensemble.pass_until("3 votes", |e| e.core(3).status() == Status::Voting);
}
