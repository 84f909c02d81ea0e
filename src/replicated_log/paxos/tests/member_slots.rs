//! Replacement of failed members, and durability of learned configurations.

use super::ensemble::{Durable, Ensemble};
use super::*;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);
const LITTLE: Duration = Duration::from_millis(100);

fn is_member(ensemble: &Ensemble, leader: u64, id: u64) -> bool {
    let members = &ensemble.configuration(leader).members;
    members.contains_key(&ReplicaId(id))
}

/// Member 3's host is lost, and an uninitialized replica starts at its address.
fn lose_three(ensemble: &mut Ensemble) {
    ensemble.crash(3);
    ensemble.nodes.remove(&3);
    ensemble.add(9, Ensemble::never_initialized(9));
    ensemble.crash(9);
    ensemble.start_at(9, 3);
}

#[test]
fn recently_active_member_is_replaced_after_two_seconds() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.pass(SECOND);
    lose_three(&mut ensemble);
    ensemble.pass(2 * SECOND - LITTLE);
    assert!(!is_member(&ensemble, 1, 9), "the member may only be slow");
    ensemble.pass(SECOND);
    assert!(is_member(&ensemble, 1, 9) && !is_member(&ensemble, 1, 3));
}

#[test]
fn member_silent_in_this_term_is_replaced_after_one_second() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(1);
    ensemble.pass(SECOND);
    lose_three(&mut ensemble);
    ensemble.elect(2);
    ensemble.pass(SECOND - LITTLE);
    assert!(
        !is_member(&ensemble, 2, 9),
        "the member may be about to respond"
    );
    // The join request is repeated every election timeout.
    ensemble.pass(8 * LITTLE);
    assert!(is_member(&ensemble, 2, 9) && !is_member(&ensemble, 2, 3));
    ensemble.pass_until("9 votes", |e| e.core(9).shown_status() == Status::Voting);
    ensemble.crash(1);
    ensemble.append(2, 1).unwrap();
    assert_eq!(ensemble.delivered(2).len(), 1);
}

#[test]
fn learned_configuration_is_durable_before_it_is_reported() {
    let mut driven = TestReplica::new(Recovered {
        configured: Position(1),
        learned: Position(1),
        ..recovered(&[1, 2, 3])
    });
    driven.sync();
    let term = ballot(5, 2);
    let next = Arc::new(Configuration {
        feature_level: 1,
        ..Configuration::majority(1, [1, 2, 3, 4].map(slot))
    });
    let run = Run {
        ballot: term,
        first: Position(2),
        values: [value(1), Value::Configure(Arc::clone(&next)), value(2)].into(),
    };
    let learn = Body::Learn {
        first_kept: Position::FIRST,
        configured: None,
        runs: vec![run],
    };
    let effects = driven.receive(2, term, learn);
    assert_eq!(learned_of(&effects).len(), 3);
    let output = |effects: &[Effect]| {
        let progress = |body: &&Body| matches!(body, Body::Progress { learned, .. } if *learned == Position(4));
        sent(effects).into_iter().filter(progress).count()
    };
    assert_eq!(output(&effects), 0, "nothing is durable yet: {effects:?}");
    // By the time of the report, the configuration record must be durable, not just its log entry.
    let mut durable = Vec::new();
    let mut tickets = Vec::new();
    for effect in effects {
        if let Effect::Persist { ticket, records } = effect {
            durable.extend(records);
            tickets.push(ticket);
        }
    }
    let mut is_reported = false;
    for ticket in tickets {
        driven.core.handle_persisted(NOW, ticket, &mut driven.rng);
        let effects = driven.effects();
        is_reported |= output(&effects) > 0;
        assert!(
            !effects.iter().any(|e| matches!(e, Effect::Persist { .. })),
            "{effects:?}"
        );
    }
    assert!(is_reported);
    let configured = Configured {
        position: Position(3),
        configuration: next,
    };
    assert!(
        durable.contains(&Record::Configuration(configured)),
        "{durable:?}"
    );
    assert!(
        durable.contains(&Record::Learned(Position(4))),
        "{durable:?}"
    );
}

#[test]
fn adding_replica_initialized_later_causes_no_election() {
    let mut ensemble = Ensemble::of(3);
    let term = ensemble.elect(1);
    ensemble.pass(SECOND);
    // Its own log has a higher initial round, which is not a binding promise.
    let durable = Durable {
        promised: ballot(1_000_000, 0),
        ..Ensemble::initialized(4)
    };
    ensemble.add(4, durable);
    let add = Change::Add {
        member: member(4),
        address: slot(4).1.address,
    };
    ensemble.change(1, add).unwrap();
    ensemble.pass_until("4 is a member", |e| is_member(e, 1, 4));
    ensemble.pass(5 * SECOND);
    assert_eq!(ensemble.leader(), Some((1, term)));
    ensemble.append(1, 1).unwrap();
    assert_eq!(ensemble.delivered(4).len(), 1);
    // Restarting it causes no election either, whether or not it has made a promise by then.
    for _ in 0..2 {
        ensemble.crash(4);
        ensemble.start(4);
        ensemble.pass(SECOND);
        ensemble.append(1, 2).unwrap();
    }
    assert_eq!(ensemble.leader(), Some((1, term)));
    assert!(ensemble.elect(4) > term);
}

#[test]
fn initial_round_does_not_bind_restarted_member() {
    let begins = ballot(1_000_000, 0);
    let formed = |configured| Recovered {
        promised: begins,
        configured: Position(configured),
        learned: Position(configured),
        ..recovered(&[1, 2, 3])
    };
    let prepare = |recovered, round| {
        let mut driven = TestReplica::new(recovered);
        driven.receive(2, ballot(round, 2), Body::Prepare);
        driven.sync();
        driven.core.promised()
    };
    assert_eq!(prepare(formed(1), 5), ballot(5, 2));
    // A real promise is binding.
    let bound = Recovered {
        promised: ballot(9, 3),
        ..formed(1)
    };
    assert_eq!(prepare(bound, 5), ballot(9, 3));
    // A newly formed ensemble starts above the initial rounds of all its members.
    assert_eq!(prepare(formed(0), 5), begins);
    assert_eq!(prepare(formed(0), 1_000_001), ballot(1_000_001, 2));
}
