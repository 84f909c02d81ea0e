//! A log below the feature level floor. The test ensemble checks that no term is announced below it.

use super::ensemble::Ensemble;
use super::membership::SECOND;
use super::*;

const FLOOR: u32 = 3;

/// Returns a stopped ensemble with one entry at level 1. Its replicas start again as a release above the floor.
fn upgraded(size: u64) -> Ensemble {
    let mut ensemble = Ensemble::of(size);
    ensemble.elect(1);
    ensemble.append(1, 7).unwrap();
    ensemble.pass(SECOND);
    (1..=size).for_each(|id| ensemble.crash(id));
    ensemble.options = Options {
        feature_level: FLOOR + 1,
        feature_level_floor: FLOOR,
        feature_level_delay: SECOND * 3600,
        ..Options::default()
    };
    ensemble
}

/// Waits for a leader, and asserts that these replicas are at the floor and have lost nothing.
fn assert_raised(ensemble: &mut Ensemble, ids: &[u64]) {
    ensemble.pass_until("a leader", |it| it.leader().is_some());
    let (leader, _) = ensemble.leader().unwrap();
    ensemble.append(leader, 8).unwrap();
    ensemble.pass(SECOND);
    for id in ids {
        assert_eq!(ensemble.configuration(*id).feature_level, FLOOR);
        let mut values = Vec::from_iter(ensemble.delivered(*id).into_iter().map(|it| it.1));
        values.dedup();
        assert_eq!(values, [7, 8], "replica {id}");
    }
}

#[test]
fn single_replica_raises_the_level_without_waiting() {
    let mut ensemble = upgraded(1);
    ensemble.start(1);
    assert!(ensemble.leader().is_some());
    assert_raised(&mut ensemble, &[1]);
}

#[test]
fn log_that_was_only_initialized_is_raised() {
    let mut ensemble = upgraded(1);
    ensemble.node(1).durable = Ensemble::initialized(1);
    ensemble.start(1);
    assert!(ensemble.leader().is_some());
    assert_eq!(ensemble.configuration(1).feature_level, FLOOR);
}

#[test]
fn quorum_raises_the_level_and_the_dead_member_follows_later() {
    let mut ensemble = upgraded(3);
    ensemble.start(1);
    ensemble.pass(SECOND * 5);
    assert_eq!(ensemble.configuration(1).feature_level, 1);
    ensemble.start(2);
    assert_raised(&mut ensemble, &[1, 2]);
    ensemble.start(3);
    ensemble.pass(SECOND * 5);
    assert_eq!(ensemble.configuration(3).feature_level, FLOOR);
}

#[test]
fn raise_survives_a_crash_at_every_step() {
    // Each case has the ensemble's size, the replicas that crash, and those that run afterwards.
    let cases: [(u64, &[u64], &[u64]); 5] = [
        (1, &[1], &[1]),
        (3, &[1], &[2, 3]),
        (3, &[2], &[1, 3]),
        (3, &[1, 2], &[2, 3]),
        (3, &[1, 2], &[1, 2]),
    ];
    for (size, crashing, running) in cases {
        for steps in 0.. {
            let mut ensemble = upgraded(size);
            ensemble.steps_left = steps;
            ensemble.start(1);
            if size > 1 {
                ensemble.start(2);
                ensemble.call(1, |core, now, rng| {
                    core.campaign(now, rng);
                    core.settle(now, rng);
                });
            }
            let is_complete = ensemble.steps_left > 0;
            assert!(!is_complete || ensemble.leader().is_some());
            crashing.iter().for_each(|id| ensemble.crash(*id));
            ensemble.steps_left = usize::MAX;
            for id in running {
                if ensemble.node(*id).core.is_none() {
                    ensemble.start(*id);
                }
            }
            assert_raised(&mut ensemble, running);
            if is_complete {
                break;
            }
        }
    }
}
