//! Elections, recovery of earlier terms, and demotion.

use super::*;

#[test]
fn single_replica_elects_itself_and_recovers_accepted_entries() {
    let old = ballot(3, 1);
    let mut driven = TestReplica::new(Recovered {
        promised: old,
        // Position 2 is a gap: no value can have been chosen there.
        accepted: vec![run(old, 1, &[1]), run(old, 3, &[3])],
        ..recovered(&[1])
    });
    let effects = driven.sync();
    let learned = learned_of(&effects);
    assert_eq!(learned[..3], [value(1), Value::Nop, value(3)]);
    assert!(
        matches!(learned[3], Value::Configure(_)),
        "the first term forms the ensemble"
    );
    let ballot = ballot(4, 1);
    assert!(effects.contains(&Effect::Leading { ballot }));
    let position = driven.core.configured();
    assert_eq!(effects.last(), Some(&Effect::Settled { position }));
    assert_eq!(driven.core.leading(), Some(ballot));
}

#[test]
fn single_replica_leads_only_after_promise_is_durable() {
    let mut driven = TestReplica::new(recovered(&[1]));
    let effects = driven.effects();
    let [Effect::Persist { ticket, records }] = &effects[..] else {
        panic!("{effects:?}");
    };
    assert_eq!(records, &[Record::Promise(ballot(1, 1))]);
    assert_eq!(driven.core.leading(), None);
    let rejected = driven
        .core
        .propose(NOW, ballot(1, 1), vec![value(1)], &mut driven.rng);
    assert_eq!(rejected, Err(ProposeError::NotCoordinator));
    driven.core.handle_persisted(NOW, *ticket, &mut driven.rng);
    assert_eq!(
        driven.core.leading(),
        None,
        "the candidate's first entry is not durable yet"
    );
    driven.sync();
    assert_eq!(driven.core.leading(), Some(ballot(1, 1)));
}

#[test]
fn leader_recovers_highest_ballot_values_before_leading() {
    let mut driven = TestReplica::new(Recovered {
        promised: ballot(4, 2),
        accepted: vec![run(ballot(4, 2), 1, &[42])],
        ..recovered(&[1, 2, 3])
    });
    driven.campaign(3);
    let term = ballot(5, 1);
    let promise = Body::Promise {
        learned: Position::ZERO,
        accepted: vec![run(ballot(3, 3), 1, &[31]), run(ballot(3, 3), 2, &[32])],
    };
    driven.receive(3, term, promise);
    driven.sync();
    let first = driven.receive(3, term, accepted(1, 1));
    assert_eq!(learned_of(&first), [value(42)]);
    assert_eq!(
        driven.core.leading(),
        None,
        "position 2 and the candidate's entry are not learned yet"
    );
    driven.receive(3, term, accepted(2, 2));
    assert_eq!(
        driven.core.leading(),
        None,
        "the candidate's entry is not learned yet"
    );
    driven.receive(3, term, accepted(3, 3));
    assert_eq!(
        driven.core.leading(),
        None,
        "the entry is a configuration, and the peer has not learned the preceding entries"
    );
    driven.receive(3, term, progress(2, 0));
    assert_eq!(driven.core.leading(), Some(term));
}

#[test]
fn rejected_candidate_retries_with_higher_ballot() {
    let (mut driven, _) = candidate_of_three();
    let promised = ballot(41, 3);
    driven.receive(2, ballot(1, 1), Body::Reject { promised });
    driven.sync();
    assert_eq!(driven.core.promised(), ballot(42, 1));
}

#[test]
fn new_replica_accepts_time_based_rounds_but_not_implausible_ones() {
    // Roughly the current Unix time in milliseconds, which is the initial round of a new log.
    let time = 1_800_000_000_000;
    let fresh = || {
        TestReplica::new(Recovered {
            status: Status::Recovering,
            ..recovered(&[1])
        })
    };
    let heartbeat = Body::Heartbeat {
        learned: Position::ZERO,
        round: 0,
    };
    let gets_response = |driven: &mut TestReplica, round| {
        let effects = driven.receive(2, ballot(round, 2), heartbeat.clone());
        !sent(&effects).is_empty()
    };
    assert!(gets_response(&mut fresh(), time));
    assert!(!gets_response(&mut fresh(), time * 1_000));
    assert!(!gets_response(&mut fresh(), u64::MAX));
    // Beyond that, rounds increase only through elections.
    let mut driven = fresh();
    assert!(gets_response(&mut driven, 1 << 44));
    assert!(gets_response(&mut driven, (1 << 44) + u64::from(u32::MAX)));
    assert!(!gets_response(&mut driven, 1 << 46));
}

#[test]
fn votes_of_non_members_and_other_incarnations_are_ignored() {
    let (mut driven, _) = candidate_of_three();
    let promise = Body::Promise {
        learned: Position::ZERO,
        accepted: Vec::new(),
    };
    driven.receive(9, ballot(1, 1), promise.clone());
    let newer = Message {
        from: Member {
            id: ReplicaId(2),
            incarnation: Incarnation(1),
        },
        ballot: ballot(1, 1),
        body: promise.clone(),
    };
    driven.core.handle_message(NOW, newer, &mut driven.rng);
    assert_eq!(driven.core.end(), Position::ZERO);
    driven.receive(2, ballot(1, 1), promise);
    assert_eq!(driven.core.end(), Position(1), "the barrier is written");
}

#[test]
fn followers_stagger_campaigns_after_losing_leader() {
    // Holds for any jitter. If the first replica cannot campaign, it loses its turn.
    for seed in 0..50 {
        let mut deadlines = Vec::new();
        for me in [2, 3] {
            let ids = [me, 1, 5 - me];
            let mut rng = Rng::from_seed(seed);
            let mut core = Replica::new(recovered(&ids), Options::default());
            core.start(NOW, &mut rng);
            let heartbeat = Body::Heartbeat {
                learned: Position::ZERO,
                round: 0,
            };
            let message = Message {
                from: member(1),
                ballot: ballot(1, 1),
                body: heartbeat,
            };
            core.handle_message(NOW, message, &mut rng);
            core.handle_disconnected(NOW, ReplicaId(1), &mut rng);
            deadlines.push(core.deadline().since(NOW).as_millis());
        }
        assert!((5..=10).contains(&deadlines[0]), "{deadlines:?}");
        assert!((55..=60).contains(&deadlines[1]), "{deadlines:?}");
    }
}

#[test]
fn replica_that_becomes_ineligible_during_the_pre_vote_does_not_campaign() {
    let mut driven = TestReplica::new(recovered(&[1, 2, 3]));
    driven.pass_deadline();
    assert!(sent(&driven.effects()).contains(&&Body::PreVote));
    driven.core.set_warm(NOW, false, &mut driven.rng);
    let grant = Body::PreVoteReply {
        is_granted: true,
        promised: Ballot::ZERO,
    };
    let effects = driven.receive(2, ballot(1, 1), grant);
    assert!(sent(&effects).is_empty(), "{effects:?}");
}
