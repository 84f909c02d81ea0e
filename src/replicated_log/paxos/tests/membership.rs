//! Bootstrapping and membership changes.

use super::ensemble::Ensemble;
use super::*;
use std::time::Duration;

pub(super) const SECOND: Duration = Duration::from_secs(1);

/// Returns three replicas with replica 1 as the leader.
pub(super) fn three() -> Ensemble {
    let mut three = Ensemble::of(3);
    three.elect(1);
    three.pass(SECOND);
    three
}

fn add(id: u64) -> Change {
    Change::Add {
        member: member(id),
        address: slot(id).1.address,
    }
}

pub(super) fn members(ensemble: &Ensemble, id: u64) -> Vec<u64> {
    let members = ensemble.configuration(id).members.keys();
    members.map(|id| id.0).collect()
}

fn together(ids: impl IntoIterator<Item = u64>) -> Configuration {
    Configuration::majority(77, ids.into_iter().map(slot))
}

fn is_leader(ensemble: &Ensemble, id: u64) -> bool {
    ensemble.nodes[&id]
        .core
        .as_ref()
        .is_some_and(|core| core.leading().is_some())
}

#[test]
fn ensemble_does_not_form_without_form_call() {
    let mut ensemble = Ensemble::empty(true);
    for id in 1..=3 {
        ensemble.add(id, Ensemble::initialized(id));
    }
    ensemble.pass(SECOND * 30);
    assert_eq!(ensemble.leader(), None);
    for id in 1..=3 {
        assert_eq!(ensemble.core(id).status(), Status::Starting);
        assert_eq!(ensemble.core(id).promised(), Ballot::ZERO);
    }
}

#[test]
fn first_election_writes_configuration_as_first_entry() {
    let mut ensemble = Ensemble::empty(true);
    for id in 1..=3 {
        ensemble.add(id, Ensemble::initialized(id));
    }
    ensemble.call(2, |core, now, rng| core.form(now, together(1..=3), rng));
    assert!(
        !ensemble.core(2).is_bound(),
        "the lowest ID forms the ensemble"
    );
    ensemble.call(1, |core, now, rng| core.form(now, together(1..=3), rng));
    ensemble.pass_until("formed", |e| (1..=3).all(|id| e.core(id).is_formed()));
    for id in 1..=3 {
        assert_eq!(ensemble.configuration(id), &together(1..=3));
        assert_eq!(ensemble.core(id).configured(), Position(1));
    }
}

#[test]
fn bound_replica_rejects_other_ensembles() {
    let mut ensemble = Ensemble::empty(true);
    for id in 1..=4 {
        ensemble.add(id, Ensemble::initialized(id));
    }
    ensemble.isolate(4);
    ensemble.call(1, |core, now, rng| core.form(now, together(1..=3), rng));
    ensemble.pass_until("formed", |e| e.leader().is_some());
    ensemble.cut.clear();
    let other = Configuration {
        cluster: 78,
        ..together(2..=4)
    };
    ensemble.call(2, |core, now, rng| core.form(now, other.clone(), rng));
    let configuration = Arc::new(other);
    let message = Message {
        from: member(2),
        ballot: Ballot::ZERO,
        body: Body::Form { configuration },
    };
    ensemble.call(3, |core, now, rng| core.handle_message(now, message, rng));
    ensemble.pass(SECOND);
    assert_eq!(ensemble.configuration(2).cluster, 77);
    assert_eq!(ensemble.configuration(3).cluster, 77);
}

#[test]
fn initial_configuration_survives_crash_of_all_replicas() {
    let mut ensemble = Ensemble::empty(true);
    for id in 1..=3 {
        ensemble.add(id, Ensemble::initialized(id));
    }
    ensemble.holds_up = |_, _, body| !matches!(body, Body::Form { .. });
    ensemble.call(1, |core, now, rng| core.form(now, together(1..=3), rng));
    ensemble.holds_up = |_, _, _| false;
    for id in 1..=3 {
        ensemble.crash(id);
        ensemble.start(id);
        assert!(ensemble.core(id).is_bound());
    }
    ensemble.pass_until("formed", |e| (1..=3).all(|id| e.core(id).is_formed()));
    assert_eq!(ensemble.configuration(2).cluster, 77);
}

#[test]
fn ensemble_grows_to_seven_and_shrinks_without_loss() {
    let mut ensemble = Ensemble::of(1);
    ensemble.append(1, 1).unwrap();
    for id in 2..=7 {
        ensemble.add(id, Ensemble::initialized(id));
        // Only the first replica is configured without peers.
        let mut options = Options {
            has_peers: true,
            ..Options::default()
        };
        options.address = slot(id).1.address;
        let recovered = Ensemble::initialized(id).recovered();
        ensemble.node(id).core = Some(Replica::new(recovered, options));
        ensemble.call(id, Replica::start);
        ensemble.change(1, add(id)).unwrap();
        ensemble.pass_until("added", |e| members(e, 1).contains(&id));
        ensemble.append(1, u8::try_from(id).unwrap()).unwrap();
        assert_eq!(
            ensemble.configuration(1).quorum,
            u32::try_from(id / 2 + 1).unwrap()
        );
    }
    for id in 2..=6 {
        let gone = Change::Remove { id: ReplicaId(id) };
        ensemble.change(1, gone).unwrap();
        ensemble.pass_until("removed", |e| !members(e, 1).contains(&id));
        ensemble.crash(id);
        ensemble.append(1, u8::try_from(10 + id).unwrap()).unwrap();
    }
    assert_eq!(members(&ensemble, 7), [1, 7]);
    ensemble.pass(SECOND);
    let all: Vec<u8> = ensemble.delivered(7).into_iter().map(|(_, n)| n).collect();
    assert_eq!(all, [1, 2, 3, 4, 5, 6, 7, 12, 13, 14, 15, 16]);
}

#[test]
fn pending_configuration_blocks_appends() {
    let mut ensemble = three();
    ensemble.add(4, Ensemble::initialized(4));
    ensemble.pass_until("4 follows", |e| e.core(4).learned() == e.core(1).learned());
    ensemble.holds_up = |_, to, body| to == 1 && matches!(body, Body::Accepted { .. });
    ensemble.change(1, add(4)).unwrap();
    ensemble.pass(Duration::from_millis(100));
    assert!(!ensemble.core(1).has_capacity());
    assert_eq!(ensemble.append(1, 9), Err(ProposeError::Full));
    assert!(members(&ensemble, 1) == [1, 2, 3]);
    ensemble.release_messages();
    ensemble.pass(SECOND);
    assert_eq!(members(&ensemble, 1), [1, 2, 3, 4]);
    ensemble.append(1, 9).unwrap();
}

#[test]
fn change_waits_for_in_flight_entries() {
    let mut ensemble = three();
    ensemble.holds_up = |_, to, body| to == 1 && matches!(body, Body::Accepted { .. });
    let at = ensemble.append(1, 1).unwrap();
    let gone = Change::Remove { id: ReplicaId(3) };
    ensemble.change(1, gone).unwrap();
    assert_eq!(ensemble.core(1).end(), at, "the change is not appended yet");
    assert_eq!(ensemble.append(1, 2), Err(ProposeError::Full));
    ensemble.release_messages();
    ensemble.pass(SECOND);
    assert_eq!(members(&ensemble, 1), [1, 2]);
    assert_eq!(ensemble.core(1).configured(), at.next());
}

#[test]
fn change_needs_old_and_new_quorums() {
    // From {1, 2} to {1, 2, 3}: a new quorum without 2 is not a quorum of the old configuration.
    let mut ensemble = Ensemble::of(2);
    ensemble.elect(1);
    ensemble.pass(SECOND);
    ensemble.add(3, Ensemble::initialized(3));
    ensemble.pass_until("3 follows", |e| e.core(3).learned() == e.core(1).learned());
    ensemble.holds_up =
        |from, to, body| from == 2 && to == 1 && matches!(body, Body::Accepted { .. });
    ensemble.change(1, add(3)).unwrap();
    ensemble.pass(Duration::from_millis(200));
    assert_eq!(
        members(&ensemble, 1),
        [1, 2],
        "3 has accepted, 2 has not acknowledged"
    );
    ensemble.release_messages();
    assert_eq!(members(&ensemble, 1), [1, 2, 3]);
}

#[test]
fn new_leader_recovers_possibly_chosen_configuration() {
    let mut ensemble = three();
    ensemble.add(4, Ensemble::initialized(4));
    ensemble.pass_until("4 follows", |e| e.core(4).learned() == e.core(1).learned());
    // Accepted by all replicas, but learned by none.
    ensemble.holds_up = |_, to, body| to == 1 && matches!(body, Body::Accepted { .. });
    ensemble.change(1, add(4)).unwrap();
    ensemble.pass(Duration::from_millis(50));
    ensemble.crash(1);
    ensemble.holds_up = |_, _, _| false;
    ensemble.pass_until("a leader", |e| e.leader().is_some());
    let (leader, _) = ensemble.leader().unwrap();
    assert_eq!(members(&ensemble, leader), [1, 2, 3, 4]);
    // The quorum is three of four, which 2, 3 and 4 form.
    ensemble.append(leader, 5).unwrap();
    ensemble.crash(4);
    ensemble.append(leader, 6).unwrap();
    ensemble.pass(Duration::from_millis(200));
    assert!(
        !ensemble
            .delivered(leader)
            .contains(&(ensemble.core(leader).end().0, 6))
    );
}

#[test]
fn candidate_restarts_campaign_under_newer_configuration() {
    let mut ensemble = three();
    ensemble.isolate(3);
    let gone = Change::Remove { id: ReplicaId(3) };
    ensemble.change(1, gone).unwrap();
    ensemble.pass(Duration::from_millis(300));
    assert_eq!(members(&ensemble, 2), [1, 2]);
    ensemble.crash(1);
    ensemble.cut.clear();
    // Replica 3 still has the three-member configuration, in which 2 and 3 would be a quorum.
    ensemble.call(3, |core, now, rng| {
        core.campaign(now, rng);
        core.settle(now, rng);
    });
    ensemble.pass(SECOND * 5);
    assert_eq!(ensemble.leader(), None);
    assert_eq!(
        members(&ensemble, 3),
        [1, 2],
        "the candidate learned the configuration while campaigning"
    );
}

#[test]
fn removed_leader_transfers_leadership() {
    let mut ensemble = three();
    ensemble.append(1, 1).unwrap();
    let gone = Change::Remove { id: ReplicaId(1) };
    ensemble.change(1, gone).unwrap();
    // No timeout is needed.
    assert!(!is_leader(&ensemble, 1));
    let (leader, _) = ensemble.leader().expect("another replica has taken over");
    assert_eq!(members(&ensemble, leader), [2, 3]);
    ensemble.append(leader, 2).unwrap();
    ensemble.pass(SECOND * 10);
    assert_eq!(
        ensemble.leader().map(|(id, _)| id),
        Some(leader),
        "1 does not disrupt the ensemble"
    );
}

#[test]
fn invalid_changes_are_rejected_with_reason() {
    let mut ensemble = three();
    let quorum = |size| Change::Quorum { size };
    let unsound = |size, least| ChangeError::Quorum {
        size,
        members: 3,
        least,
    };
    assert_eq!(ensemble.change(1, quorum(1)), Err(unsound(1, 2)));
    assert_eq!(ensemble.change(1, quorum(4)), Err(unsound(4, 2)));
    assert_eq!(ensemble.change(2, quorum(2)), Err(ChangeError::NotLeader));
    let known = ChangeError::AlreadyMember(ReplicaId(2));
    assert_eq!(ensemble.change(1, add(2)), Err(known));
    let stranger = Change::Remove { id: ReplicaId(9) };
    let unknown = ChangeError::NotMember(ReplicaId(9));
    assert_eq!(ensemble.change(1, stranger), Err(unknown));
    let stale = Change::Rejoin {
        id: ReplicaId(2),
        incarnation: Incarnation(0),
    };
    assert_eq!(ensemble.change(1, stale), Err(ChangeError::Stale(0)));
    let own = Change::Rejoin {
        id: ReplicaId(1),
        incarnation: Incarnation(5),
    };
    let leads = ChangeError::AlreadyMember(ReplicaId(1));
    assert_eq!(ensemble.change(1, own), Err(leads));
    let level = Change::FeatureLevel { level: 2 };
    let unread = ChangeError::FeatureLevel {
        level: 2,
        id: ReplicaId(1),
        reads: 1,
    };
    assert_eq!(ensemble.change(1, level), Err(unread));
    let mut alone = Ensemble::of(1);
    let last = Change::Remove { id: ReplicaId(1) };
    assert_eq!(alone.change(1, last), Err(ChangeError::LastMember));
}

#[test]
fn larger_quorum_is_kept_when_ensemble_grows() {
    let mut ensemble = three();
    ensemble.change(1, Change::Quorum { size: 3 }).unwrap();
    assert_eq!(ensemble.configuration(1).quorum, 3);
    for id in 4..=5 {
        ensemble.add(id, Ensemble::initialized(id));
        ensemble.change(1, add(id)).unwrap();
        ensemble.pass_until("added", |e| members(e, 1).contains(&id));
    }
    assert_eq!(ensemble.configuration(1).quorum, 3);
}

#[test]
fn removal_that_would_lose_quorum_is_rejected() {
    let mut ensemble = three();
    ensemble.crash(3);
    ensemble.pass(SECOND);
    let gone = Change::Remove { id: ReplicaId(2) };
    let alone = ChangeError::NoQuorum { up: 1, needed: 2 };
    assert_eq!(ensemble.change(1, gone), Err(alone));
    ensemble.append(1, 1).unwrap();
    assert_eq!(ensemble.delivered(2).last().map(|(_, n)| *n), Some(1));
}

#[test]
fn change_that_needs_a_member_that_has_just_failed_is_abandoned() {
    for (change, up, needed) in [
        (Change::Remove { id: ReplicaId(2) }, 1, 2),
        (Change::Quorum { size: 3 }, 2, 3),
    ] {
        let mut ensemble = three();
        ensemble.crash(3);
        ensemble.change(1, change).unwrap();
        ensemble.append(1, 1).unwrap();
        ensemble.pass(SECOND);
        let error = ChangeError::NoQuorum { up, needed };
        let failed = Effect::ChangeFailed { error };
        assert!(ensemble.node(1).emitted.contains(&failed));
        ensemble.append(1, 2).unwrap();
        assert_eq!(ensemble.delivered(2).last().map(|(_, n)| *n), Some(2));
    }
}

#[test]
fn adding_absent_replica_times_out() {
    let mut ensemble = three();
    ensemble.change(1, add(9)).unwrap();
    ensemble.append(1, 1).unwrap();
    assert_eq!(ensemble.change(1, add(8)), Err(ChangeError::Busy));
    ensemble.pass(SECOND * 61);
    let failed = Effect::ChangeFailed {
        error: ChangeError::NotReady(ReplicaId(9)),
    };
    assert!(ensemble.node(1).emitted.contains(&failed));
    ensemble.add(4, Ensemble::initialized(4));
    ensemble.change(1, add(4)).unwrap();
    ensemble.pass_until("added", |e| members(e, 1).contains(&4));
}

#[test]
fn lagging_follower_skips_truncation_and_gets_configuration() {
    let mut ensemble = three();
    ensemble.crash(3);
    ensemble.add(4, Ensemble::initialized(4));
    ensemble.change(1, add(4)).unwrap();
    ensemble.pass_until("added", |e| members(e, 1).contains(&4));
    for number in 1..=9 {
        ensemble.append(1, number).unwrap();
    }
    let to = ensemble.append(1, 10).unwrap();
    let term = ensemble.core(1).leading().unwrap();
    let truncate = vec![Value::Truncate { to }];
    ensemble
        .call(1, |core, now, rng| core.propose(now, term, truncate, rng))
        .unwrap();
    ensemble.pass(SECOND);
    // Truncated entries cannot be read.
    ensemble.node(1).durable.runs.retain(|run| run.last() >= to);
    ensemble.start(3);
    ensemble.pass_until("3 follows", |e| e.core(3).learned() == e.core(1).learned());
    assert!(
        ensemble
            .node(3)
            .emitted
            .contains(&Effect::Skipped { first: to })
    );
    assert_eq!(ensemble.configuration(3), ensemble.configuration(1));
}

#[test]
fn replica_does_not_lead_before_learning_its_configuration() {
    let mut driven = TestReplica::new(recovered(&[1, 2, 3]));
    let configuration = Arc::new(Configuration::majority(1, (1..=4).map(slot)));
    let learn = Body::Learn {
        first_kept: Position(10),
        configured: Some(Configured {
            position: Position(12),
            configuration: Arc::clone(&configuration),
        }),
        runs: vec![run(ballot(1, 2), 10, &[1])],
    };
    driven.receive(2, ballot(1, 2), learn);
    driven.sync();
    assert_eq!(driven.core.learned(), Position(10));
    assert_eq!(driven.core.configuration(), &*configuration);
    for _ in 0..5 {
        driven.pass_deadline();
        assert_eq!(sent(&driven.effects()), Vec::<&Body>::new());
    }
}

#[test]
fn entries_of_another_ensemble_are_rejected() {
    let mut ensemble = three();
    let learned = ensemble.core(3).learned();
    let other = Configuration {
        cluster: 99,
        ..Configuration::majority(1, (1..=3).map(slot))
    };
    let foreign = Run {
        ballot: ballot(1, 2),
        first: learned.next(),
        values: [Value::Configure(Arc::new(other))].into(),
    };
    let message = Message {
        from: member(2),
        ballot: ballot(1, 2),
        body: Body::Learn {
            first_kept: Position::FIRST,
            configured: None,
            runs: vec![foreign],
        },
    };
    ensemble.call(3, |core, now, rng| core.handle_message(now, message, rng));
    assert_eq!(ensemble.core(3).learned(), learned);
}

#[test]
fn replica_below_feature_level_accepts_but_does_not_lead() {
    let mut newer = recovered(&[1, 2, 3]);
    newer.configuration.feature_level = 2;
    newer.configured = Position(1);
    newer.learned = Position(1);
    newer.first = Position(2);
    let mut driven = TestReplica::new(newer);
    for _ in 0..3 {
        driven.pass_deadline();
        assert_eq!(sent(&driven.effects()), Vec::<&Body>::new());
    }
    let write = Body::Write {
        run: run(ballot(1, 2), 2, &[1]),
        learned: Position(1),
    };
    driven.receive(2, ballot(1, 2), write);
    assert_eq!(sent(&driven.sync()).len(), 1, "it accepts");
}

#[test]
fn feature_level_rises_only_when_all_members_support_it() {
    let mut ensemble = three();
    let upgrade = |ensemble: &mut Ensemble, id: u64| {
        ensemble.crash(id);
        let options = Options {
            address: slot(id).1.address,
            has_peers: true,
            feature_level: 2,
            ..Options::default()
        };
        let recovered = ensemble.node(id).durable.recovered();
        ensemble.node(id).core = Some(Replica::new(recovered, options));
        ensemble.call(id, Replica::start);
        ensemble.pass(SECOND * 3);
    };
    upgrade(&mut ensemble, 2);
    upgrade(&mut ensemble, 1);
    let (leader, _) = ensemble.leader().unwrap();
    assert_eq!(ensemble.configuration(leader).feature_level, 1);
    upgrade(&mut ensemble, 3);
    let (leader, _) = ensemble.leader().unwrap();
    assert_eq!(ensemble.configuration(leader).feature_level, 2);
    // A replica that does not support the level is not admitted.
    ensemble.add(4, Ensemble::initialized(4));
    ensemble.pass(SECOND);
    let unread = ChangeError::FeatureLevel {
        level: 2,
        id: ReplicaId(4),
        reads: 1,
    };
    assert_eq!(ensemble.change(leader, add(4)), Err(unread));
}

#[test]
fn single_replica_raises_feature_level_after_delay() {
    let delay = SECOND * 5;
    let mut lone = Ensemble::of(1);
    lone.pass(SECOND);
    assert!(lone.leader().is_some());
    lone.crash(1);
    let options = Options {
        feature_level: 2,
        feature_level_delay: delay,
        ..Options::default()
    };
    let recovered = lone.node(1).durable.recovered();
    lone.node(1).core = Some(Replica::new(recovered, options));
    lone.call(1, Replica::start);
    lone.pass(SECOND * 4);
    assert!(lone.leader().is_some());
    assert_eq!(
        lone.configuration(1).feature_level,
        1,
        "a rollback to the old version is still possible"
    );
    lone.pass(SECOND * 2);
    assert_eq!(lone.configuration(1).feature_level, 2);
    assert_eq!(
        lone.core(1).deadline(),
        Instant::NEVER,
        "the replica must then be idle"
    );
}

#[test]
fn configuration_settles_once_durable_on_quorum() {
    let mut ensemble = three();
    let gone = Change::Remove { id: ReplicaId(3) };
    // Replica 2 accepts the change but does not learn that it is chosen.
    ensemble.holds_up =
        |_, to, body| to == 2 && matches!(body, Body::Heartbeat { learned, .. } if learned.0 >= 2);
    ensemble.change(1, gone).unwrap();
    let position = ensemble.core(1).configured();
    assert_eq!(position, Position(2));
    let settled = Effect::Settled { position };
    assert_eq!(members(&ensemble, 1), [1, 2]);
    assert!(!ensemble.node(1).emitted.contains(&settled));
    assert!(!ensemble.core(1).is_settled());
    ensemble.holds_up = |_, _, _| false;
    ensemble.release_messages();
    ensemble.pass(SECOND);
    assert!(ensemble.node(1).emitted.contains(&settled));
    // Replica 3 can now be shut down: its vote is not needed even if all others crash.
    ensemble.crash(3);
    for id in [1, 2] {
        assert!(ensemble.node(id).durable.learned >= position);
        ensemble.crash(id);
    }
    ensemble.start(1);
    ensemble.start(2);
    ensemble.pass_until("a leader", |e| e.leader().is_some());
}

#[test]
fn followers_serve_catch_up_when_there_is_no_leader() {
    let mut driven = TestReplica::new(Recovered {
        learned: Position(5),
        configured: Position(1),
        ..recovered(&[1, 2, 3])
    });
    let join = Join {
        address: "here:1".into(),
        feature_level: 1,
        learned: Position(2),
        needs_incarnation: false,
        nonce: 0,
        status: Status::Voting,
    };
    let effects = driven.receive(9, Ballot::ZERO, Body::Join(join));
    let read = Effect::Read {
        peer: ReplicaId(9),
        from: Position(3),
        through: Position(5),
    };
    assert!(effects.contains(&read), "{effects:?}");
}
