//! The protocol scenarios of the Mesos log's test suite, plus the five that it declares but leaves empty. Disk, tools
//! and messages are tested in their own crates.

use super::ensemble::Ensemble;
use super::*;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// Starts a campaign without waiting for the outcome.
fn campaign(ensemble: &mut Ensemble, id: u64) {
    ensemble.call(id, |core, now, rng| {
        core.campaign(now, rng);
        core.settle(now, rng);
    });
}

fn numbers(ensemble: &Ensemble, id: u64) -> Vec<u8> {
    ensemble.delivered(id).into_iter().map(|(_, n)| n).collect()
}

fn truncate(ensemble: &mut Ensemble, id: u64, to: u64) -> Result<Position, ProposeError> {
    let term = ensemble.core(id).leading().unwrap();
    let values = vec![Value::Truncate { to: Position(to) }];
    ensemble.call(id, |core, now, rng| core.propose(now, term, values, rng))
}

// Replica.Promise, .Append, .Restore, .NonVoting: see also `acceptor` and `leading`.

#[test]
fn only_owner_gets_promise_again_and_rejections_carry_it() {
    let mut driven = TestReplica::new(recovered(&[1, 2, 3]));
    driven.receive(2, ballot(2, 2), Body::Prepare);
    driven.sync();
    let again = driven.receive(2, ballot(2, 2), Body::Prepare);
    assert_eq!(sent(&again), [&promise(0, Vec::new())]);
    let promised = ballot(2, 2);
    for lower in [ballot(1, 3), ballot(2, 3)] {
        let rejected = driven.receive(3, lower, Body::Prepare);
        assert_eq!(sent(&rejected), [&Body::Reject { promised }]);
    }
    driven.receive(3, ballot(3, 3), Body::Prepare);
    assert_eq!(sent(&driven.sync()), [&promise(0, Vec::new())]);
}

#[test]
fn write_to_learned_position_is_acknowledged_without_effect() {
    let mut ensemble = Ensemble::of(3);
    let term = ensemble.elect(1);
    let at = ensemble.append(1, 7).unwrap();
    ensemble.pass(SECOND);
    let write = Body::Write {
        run: run(term, at.0, &[8]),
        learned: at,
    };
    let message = Message {
        from: member(1),
        ballot: term,
        body: write,
    };
    ensemble.holds_up = |from, _, body| from == 3 && matches!(body, Body::Accepted { .. });
    ensemble.call(3, |core, now, rng| core.handle_message(now, message, rng));
    assert_eq!(
        ensemble.held_up.len(),
        1,
        "a missing ack would stall the coordinator"
    );
    assert_eq!(numbers(&ensemble, 3), [7]);
    assert_eq!(ensemble.node(3).durable.at(at).unwrap().value, value(7));
}

#[test]
fn promises_and_accepted_entries_survive_restart() {
    let mut ensemble = Ensemble::of(3);
    let term = ensemble.elect(1);
    let at = ensemble.append(1, 7).unwrap();
    for id in 1..=3 {
        ensemble.crash(id);
        ensemble.start(id);
        assert_eq!(ensemble.core(id).promised(), term);
        assert_eq!(ensemble.core(id).end(), at);
    }
}

#[test]
fn unsynced_promise_is_never_sent() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.node(2).is_stalled = true;
    ensemble.node(3).is_stalled = true;
    campaign(&mut ensemble, 2);
    assert_eq!(ensemble.core(2).leading(), None);
    assert_eq!(ensemble.core(3).promised().replica, ReplicaId(2));
    ensemble.crash(3);
    ensemble.start(3);
    assert_eq!(
        ensemble.core(3).promised().replica,
        ReplicaId(1),
        "the promise must not have been sent"
    );
}

#[test]
fn election_needs_no_timeout_and_writes_first_entry() {
    let mut ensemble = Ensemble::of(2);
    ensemble.elect(1);
    assert_eq!(ensemble.now, NOW);
    assert_eq!(ensemble.core(1).end(), Position(1));
    assert_eq!(ensemble.append(1, 1), Ok(Position(2)));
}

#[test]
fn no_election_or_append_without_quorum() {
    let mut ensemble = Ensemble::of(3);
    ensemble.crash(2);
    ensemble.crash(3);
    campaign(&mut ensemble, 1);
    ensemble.pass(SECOND * 12);
    assert_eq!(ensemble.leader(), None);
    ensemble.start(2);
    ensemble.pass_until("a leader", |e| e.leader().is_some());
    let (leader, term) = ensemble.leader().unwrap();
    ensemble.crash(3 - leader);
    ensemble.append(leader, 1).unwrap();
    ensemble.pass(SECOND * 12);
    assert!(numbers(&ensemble, leader).is_empty());
    let discarded = Effect::Discarded { ballot: term };
    assert!(
        ensemble.node(leader).emitted.contains(&discarded),
        "the outcome of the append is unknown"
    );
}

#[test]
fn discarded_append_is_recovered_once_by_next_leader() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.holds_up = |_, to, body| to == 1 && matches!(body, Body::Accepted { .. });
    ensemble.append(1, 7).unwrap();
    ensemble.elect(2);
    ensemble.release_messages();
    assert_eq!(ensemble.append(1, 8), Err(ProposeError::NotCoordinator));
    ensemble.pass(SECOND);
    for id in 1..=3 {
        assert_eq!(numbers(&ensemble, id), [7]);
    }
}

#[test]
fn new_coordinator_demotes_old_one() {
    let mut ensemble = Ensemble::of(3);
    let old = ensemble.elect(1);
    ensemble.append(1, 1).unwrap();
    ensemble.elect(2);
    assert_eq!(numbers(&ensemble, 2), [1]);
    let values = vec![value(9)];
    let stale = ensemble.call(1, |core, now, rng| core.propose(now, old, values, rng));
    assert_eq!(stale, Err(ProposeError::NotCoordinator));
    ensemble.append(2, 2).unwrap();
    ensemble.pass(SECOND);
    for id in 1..=3 {
        assert_eq!(numbers(&ensemble, id), [1, 2]);
    }
}

#[test]
fn empty_replica_recovers_learned_and_unlearned_entries() {
    for gets_watermark in [true, false] {
        let mut ensemble = Ensemble::of(3);
        ensemble.isolate(3);
        ensemble.elect(1);
        if !gets_watermark {
            // Replica 2 accepts everything but never receives the watermark.
            ensemble.holds_up = |from, _, body| from == 1 && matches!(body, Body::Heartbeat { .. });
        }
        for number in 1..=10 {
            ensemble.append(1, number).unwrap();
        }
        ensemble.crash(1);
        ensemble.cut.clear();
        ensemble.holds_up = |_, _, _| false;
        ensemble.held_up.clear();
        ensemble.elect(3);
        assert_eq!(numbers(&ensemble, 3), [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);
    }
}

#[test]
fn truncation_applies_when_learned_and_survives_failover() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    for number in 1..=10 {
        ensemble.append(1, number).unwrap();
    }
    let at = truncate(&mut ensemble, 1, 7).unwrap();
    assert_eq!(ensemble.core(1).first(), Position(7));
    assert_eq!(at, Position(12));
    ensemble.elect(2);
    assert_eq!(ensemble.core(2).first(), Position(7));
    // Truncating backward or to the same position has no effect.
    truncate(&mut ensemble, 2, 3).unwrap();
    truncate(&mut ensemble, 2, 7).unwrap();
    assert_eq!(ensemble.core(2).first(), Position(7));
    ensemble.pass(SECOND);
    for id in 1..=3 {
        assert_eq!(ensemble.core(id).first(), Position(7));
        ensemble.crash(id);
        ensemble.start(id);
        assert_eq!(ensemble.core(id).first(), Position(7));
    }
}

#[test]
fn non_voters_report_their_status_to_candidate() {
    let mut ensemble = Ensemble::of(3);
    for id in [2, 3] {
        ensemble.crash(id);
        ensemble.node(id).durable.status = Status::Recovering;
        ensemble.node(id).durable.needs_incarnation = true;
        ensemble.start(id);
    }
    ensemble.holds_up = |_, to, body| to == 1 && matches!(body, Body::Ignored { .. });
    campaign(&mut ensemble, 1);
    assert_eq!(ensemble.held_up.len(), 2, "every replica must respond");
    assert_eq!(ensemble.leader(), None);
}

#[test]
fn positions_near_integer_boundaries_work() {
    for at in [1 << 31, 1 << 32, 10_000_000_000, 1 << 63_u64] {
        let mut alone = recovered(&[1]);
        alone.first = Position(at - 3);
        alone.learned = Position(at - 3);
        alone.configured = Position(1);
        let mut driven = TestReplica::new(alone);
        driven.sync();
        let term = driven.core.leading().unwrap();
        let values = vec![value(1), value(2), value(3)];
        let first = driven.core.propose(NOW, term, values, &mut driven.rng);
        assert_eq!(first, Ok(Position(at - 1)));
        driven.sync();
        assert_eq!(driven.core.learned(), Position(at + 1));
    }
}

#[test]
fn proposals_near_maximum_position_are_rejected() {
    let mut alone = recovered(&[1]);
    alone.first = Position(u64::MAX - 4);
    alone.learned = Position(u64::MAX - 4);
    alone.configured = Position(1);
    let mut driven = TestReplica::new(alone);
    driven.sync();
    let term = driven.core.leading().unwrap();
    for _ in 0..4 {
        driven
            .core
            .propose(NOW, term, vec![value(1)], &mut driven.rng)
            .ok();
        driven.sync();
    }
    let values = vec![value(1)];
    let full = driven.core.propose(NOW, term, values, &mut driven.rng);
    assert_eq!(full, Err(ProposeError::Full));
    assert!(driven.core.end() < Position(u64::MAX));
}

#[test]
fn empty_entry_is_learned() {
    let mut ensemble = Ensemble::of(1);
    let term = ensemble.core(1).leading().unwrap();
    let empty = vec![Value::Append(Arc::from([]))];
    let at = ensemble.call(1, |core, now, rng| core.propose(now, term, empty, rng));
    assert_eq!(ensemble.core(1).learned(), at.unwrap());
}

#[test]
fn stale_replica_campaigns_above_rejecting_ballot() {
    let mut ensemble = Ensemble::of(3);
    ensemble.isolate(3);
    for _ in 0..20 {
        ensemble.elect(1);
        ensemble.elect(2);
    }
    let high = ensemble.core(1).promised();
    ensemble.cut.clear();
    campaign(&mut ensemble, 3);
    let (leader, term) = ensemble.leader().unwrap();
    assert_eq!(
        (leader, term.round),
        (3, high.round + 1),
        "on the second attempt"
    );
}

#[test]
fn delayed_write_from_old_leader_cannot_change_chosen_value() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.holds_up = |from, _, body| from == 1 && matches!(body, Body::Write { .. });
    ensemble.append(1, 4).unwrap();
    ensemble.cut.extend([(2, 1), (3, 1)]);
    ensemble.elect(2);
    ensemble.append(2, 5).unwrap();
    ensemble.cut.clear();
    ensemble.release_messages();
    ensemble.pass(SECOND);
    for id in 1..=3 {
        assert_eq!(numbers(&ensemble, id), [5]);
    }
}

// The five tests that upstream's suite declares but does not implement.

#[test]
fn stub_racing_candidates_elect_exactly_one_leader() {
    let mut ensemble = Ensemble::of(3);
    ensemble.holds_up = |_, _, body| matches!(body, Body::Promise { .. });
    campaign(&mut ensemble, 1);
    campaign(&mut ensemble, 2);
    ensemble.release_messages();
    let leading = (1..=3).filter(|id| ensemble.core(*id).leading().is_some());
    assert!(leading.count() <= 1);
    ensemble.pass_until("a leader", |e| e.leader().is_some());
    let (leader, _) = ensemble.leader().unwrap();
    ensemble.append(leader, 1).unwrap();
    ensemble.pass(SECOND);
    for id in 1..=3 {
        assert_eq!(numbers(&ensemble, id), [1]);
    }
}

#[test]
fn stub_fill_without_quorum_delivers_nothing() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.holds_up = |_, to, body| to == 1 && matches!(body, Body::Accepted { .. });
    ensemble.append(1, 7).unwrap();
    ensemble.crash(1);
    // Replica 2 gets its promises, but none of its writes arrive.
    ensemble.holds_up = |from, _, body| from == 2 && matches!(body, Body::Write { .. });
    campaign(&mut ensemble, 2);
    ensemble.pass(SECOND);
    assert_eq!(ensemble.leader(), None);
    assert!(numbers(&ensemble, 2).is_empty());
    ensemble.release_messages();
    ensemble.pass_until("a leader", |e| e.leader().is_some());
    let (leader, _) = ensemble.leader().unwrap();
    assert_eq!(numbers(&ensemble, leader), [7]);
}

#[test]
fn stub_inconsistent_fill_keeps_value_of_highest_ballot() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    // Replica 1 writes 4 only to itself.
    ensemble.isolate(1);
    ensemble.append(1, 4).unwrap();
    // Replica 2, elected with 3's vote, writes 5 at the same position to itself and 3; the response is lost.
    ensemble.elect(2);
    ensemble.holds_up = |_, to, body| to == 2 && matches!(body, Body::Accepted { .. });
    ensemble.append(2, 5).unwrap();
    ensemble.cut.clear();
    ensemble.crash(2);
    ensemble.holds_up = |_, _, _| false;
    ensemble.pass(SECOND * 3);
    let (leader, _) = ensemble.leader().unwrap();
    assert_eq!(numbers(&ensemble, leader), [5]);
    ensemble.start(2);
    ensemble.pass(SECOND * 2);
    for id in 1..=3 {
        assert_eq!(numbers(&ensemble, id), [5]);
    }
}

#[test]
fn stub_entry_learned_on_one_replica_spreads_to_another() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.pass(SECOND);
    ensemble.holds_up = |from, to, body| {
        (from, to) == (1, 3) && matches!(body, Body::Write { .. } | Body::Heartbeat { .. })
    };
    ensemble.append(1, 7).unwrap();
    assert_eq!(numbers(&ensemble, 2), [7]);
    assert!(numbers(&ensemble, 3).is_empty());
    ensemble.crash(1);
    ensemble.held_up.clear();
    ensemble.elect(3);
    assert_eq!(numbers(&ensemble, 3), [7]);
}

#[test]
fn stub_entry_learned_on_one_replica_survives_its_restart() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.pass(SECOND);
    ensemble.holds_up = |_, to, body| to == 3 && !matches!(body, Body::Prepare);
    ensemble.append(1, 7).unwrap();
    ensemble.crash(1);
    ensemble.crash(2);
    ensemble.start(2);
    ensemble.held_up.clear();
    ensemble.holds_up = |_, _, _| false;
    ensemble.elect(3);
    ensemble.append(3, 8).unwrap();
    ensemble.start(1);
    ensemble.pass(SECOND * 2);
    for id in 1..=3 {
        let last: Vec<u8> = numbers(&ensemble, id);
        assert!(
            last.ends_with(&[7, 8]) || last == [8],
            "{id} received {last:?}"
        );
        assert_eq!(ensemble.core(id).learned(), ensemble.core(3).learned());
    }
}
