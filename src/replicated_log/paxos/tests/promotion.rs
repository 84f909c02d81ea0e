//! Promoting learners in one entry.

use super::ensemble::Ensemble;
use super::*;
use std::time::Duration;

const SECOND: Duration = Duration::from_secs(1);

/// Replica 1 is the only member; 2 and 3 are learners.
fn single_with_learners() -> Ensemble {
    let mut ensemble = Ensemble::of(1);
    ensemble.append(1, 1).unwrap();
    for id in [2, 3] {
        ensemble.add(id, Ensemble::never_initialized(id));
    }
    ensemble.pass(SECOND);
    ensemble
}

fn promote(ids: &[u64], replaces: Option<u64>) -> Change {
    let learners = ids.iter().map(|id| (member(*id), slot(*id).1.address));
    Change::Promote {
        learners: learners.collect(),
        replaces: replaces.map(ReplicaId),
    }
}

#[test]
fn growth_to_three_survives_learner_crash_during_promotion() {
    for dead in [2, 3] {
        let mut ensemble = single_with_learners();
        // The leader has just received a message from it and considers it ready.
        ensemble.crash(dead);
        ensemble.change(1, promote(&[2, 3], None)).unwrap();
        assert_eq!(ensemble.configuration(1).members.len(), 3);
        ensemble.append(1, 2).unwrap();
        assert_eq!(ensemble.delivered(5 - dead).len(), 2);
    }
}

#[test]
fn promotion_completes_after_leader_restart() {
    let mut ensemble = single_with_learners();
    ensemble.isolate(1);
    ensemble.change(1, promote(&[2, 3], None)).unwrap();
    ensemble.crash(1);
    ensemble.crash(3);
    ensemble.cut.clear();
    ensemble.start(1);
    ensemble.pass_until("a leader", |it| it.leader().is_some());
    assert_eq!(ensemble.configuration(1).members.len(), 3);
}

#[test]
fn promotion_does_not_wait_for_dead_learner() {
    let mut ensemble = single_with_learners();
    ensemble.crash(3);
    ensemble.pass(SECOND);
    let rejected = ensemble.change(1, promote(&[2, 3], None));
    assert_eq!(rejected, Err(ChangeError::NotReady(ReplicaId(3))));
    assert!(!ensemble.core(1).is_changing());
    ensemble.append(1, 2).unwrap();
}

#[test]
fn learner_replaces_only_member() {
    let mut ensemble = single_with_learners();
    ensemble.change(1, promote(&[2], Some(1))).unwrap();
    ensemble.pass_until("2 leads", |it| it.leader().is_some_and(|(id, _)| id == 2));
    assert!(ensemble.core(2).is_alone());
    assert_eq!(ensemble.delivered(2).len(), 1);
}

#[test]
fn single_leader_awaiting_feature_level_sends_heartbeats_to_learners() {
    let mut ensemble = Ensemble::of(1);
    let options = Options {
        feature_level: 2,
        feature_level_delay: SECOND * 3600,
        ..Options::default()
    };
    let recovered = ensemble.node(1).durable.recovered();
    ensemble.node(1).core = Some(Replica::new(recovered, options));
    ensemble.call(1, Replica::start);
    ensemble.pass(SECOND);
    ensemble.add(2, Ensemble::never_initialized(2));
    assert!(ensemble.core(1).deadline() < ensemble.now + SECOND);
}
