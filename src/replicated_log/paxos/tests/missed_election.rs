//! A member that has missed an election, and has received no write from its winner.

use super::ensemble::Ensemble;
use super::*;
use std::time::Duration;

const HEARTBEAT: Body = Body::Heartbeat {
    learned: Position::ZERO,
    round: 0,
};

/// Returns replica 1 of three, which knows of `term` only from a heartbeat.
fn following(term: Ballot) -> TestReplica {
    let mut driven = TestReplica::new(recovered(&[1, 2, 3]));
    driven.receive(term.replica.0, term, HEARTBEAT);
    driven
}

#[test]
fn member_that_missed_the_election_takes_over() {
    let mut ensemble = Ensemble::of(3);
    ensemble.elect(2);
    ensemble.crash(3);
    ensemble.elect(1);
    ensemble.call(2, |core, now, rng| core.set_warm(now, false, rng));
    ensemble.start(3);
    ensemble.pass(Duration::from_secs(1));
    assert!(ensemble.call(1, Replica::hand_over));
    ensemble.pass_until("it leads", |e| e.leader().is_some_and(|(id, _)| id == 3));
}

#[test]
fn offer_that_precedes_the_first_heartbeat_is_taken() {
    let mut driven = TestReplica::new(recovered(&[1, 2, 3]));
    driven.receive(2, ballot(5, 2), Body::TimeoutNow);
    assert_eq!(driven.core.promised(), ballot(6, 1));
}

#[test]
fn earlier_terms_cannot_displace_the_followed_leader() {
    let (old, term) = (ballot(4, 3), ballot(5, 2));
    let write = Body::Write {
        run: run(old, 1, &[1]),
        learned: Position::ZERO,
    };
    let reject = Body::Reject { promised: term };
    for (request, responses) in [
        (HEARTBEAT, vec![&reject]),
        (Body::Prepare, vec![&reject]),
        (write, vec![&reject]),
        (Body::TimeoutNow, Vec::new()),
    ] {
        let mut driven = following(term);
        let effects = driven.receive(3, old, request.clone());
        assert_eq!(sent(&effects), responses, "{request:?}");
        assert_eq!(driven.core.leader(), Some(term), "{request:?}");
    }
}

#[test]
fn promise_from_a_heartbeat_is_stored_once_and_before_any_vote() {
    let term = ballot(5, 2);
    let mut driven = TestReplica::new(recovered(&[1, 2, 3]));
    let effects = driven.receive(2, term, HEARTBEAT);
    let stores_it = |effect: &Effect| match effect {
        Effect::Persist { records, .. } => records.contains(&Record::Promise(term)),
        _ => false,
    };
    assert!(effects.iter().any(stores_it), "{effects:?}");
    assert_eq!(sent(&effects), [&progress(0, 0)]);
    assert!(!driven.receive(2, term, HEARTBEAT).iter().any(stores_it));
    assert!(sent(&driven.receive(2, term, Body::Prepare)).is_empty());
    assert_eq!(sent(&driven.sync()), [&promise(0, Vec::new())]);
}
