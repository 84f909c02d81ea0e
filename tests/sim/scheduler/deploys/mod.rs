//! Guarded deploys of good and broken versions, with and without `overlap` and `switch`, under partitions and
//! failovers.
//!
//! The log is reduced to a list whose tail a failover loses, and connected agents report without delay. The checks can
//! therefore compare each decision with what was really running at that moment.
//!
//! `AURORA_SEED=n cargo test -p aurora-sim-scheduler replay_deploys` reruns one seed in all modes.

mod checker;
mod cluster;
mod hosts;
mod traffic;

use aurora_model::{UpdateKey, UpdateStatus};
use aurora_policy::update::InjectedBug;
use checker::Violation;
use cluster::{Cluster, Mode, Release};
use std::collections::BTreeSet;
use std::time::Duration;

const DEPLOYS: u32 = 4;
/// Time within which an update must end, while the faults continue.
const ENDS_WITHIN: Duration = Duration::from_secs(900);
/// Time within which the hosts must run what is recorded, once the faults have ended.
const CONVERGES_WITHIN: Duration = Duration::from_secs(60);

/// Runs one seed, and returns how its updates ended.
fn run(seed: u64, mode: Mode) -> Result<Vec<UpdateStatus>, Violation> {
    live(&mut Cluster::new(seed, mode))
}

fn live(cluster: &mut Cluster) -> Result<Vec<UpdateStatus>, Violation> {
    let mut ends = vec![deploy(cluster, Release::Good)?];
    for _ in 0..DEPLOYS {
        let release = choose_release(cluster);
        cluster.has_partitions = cluster.rng.one_in(2);
        if cluster.rng.one_in(4) {
            cluster.break_instance();
        }
        let lead = cluster
            .rng
            .duration(Duration::ZERO, Duration::from_secs(20));
        cluster.run(lead, |_| false)?;
        ends.push(deploy(cluster, release)?);
        cluster.heal();
        if !cluster.run(CONVERGES_WITHIN, Cluster::has_converged)? {
            return Err(Violation::NoConvergence);
        }
    }
    Ok(ends)
}

fn choose_release(cluster: &mut Cluster) -> Release {
    use Release::{CrashesLate, CrashesOnTraffic, FailsRequests, Good, NeverReady};
    let releases: &[_] = match cluster.mode {
        Mode::StopFirst | Mode::Overlap => &[Good, CrashesLate, NeverReady],
        Mode::Switch => &[
            Good,
            Good,
            CrashesLate,
            CrashesOnTraffic,
            FailsRequests,
            NeverReady,
        ],
    };
    releases[cluster.rng.index(releases.len())]
}

fn deploy(cluster: &mut Cluster, mut release: Release) -> Result<UpdateStatus, Violation> {
    let before = cluster.versions();
    let mut key = cluster.deploy(release)?;
    let status =
        |it: &Cluster, key: &UpdateKey| it.checker.tables.updates().get(key).unwrap().status();
    if cluster.mode == Mode::Switch && !before.is_empty() {
        let is_rolling = |it: &Cluster| status(it, &key) == UpdateStatus::RollingForward;
        cluster.run(ENDS_WITHIN, |it| {
            it.host_in_watch().is_some() || !is_rolling(it)
        })?;
        match (
            cluster.host_in_watch().filter(|_| is_rolling(cluster)),
            cluster.rng.below(3),
        ) {
            (Some(host), 0) if cluster.checker.has_room => cluster.lose_host(host),
            (Some(_), 1) => {
                release = choose_release(cluster);
                key = cluster.deploy(release)?;
            }
            _ => {}
        }
    }
    if !cluster.run(ENDS_WITHIN, |it| !status(it, &key).is_active())? {
        return Err(Violation::NoEnd);
    }
    let status = status(cluster, &key);
    cluster.checker.check_end(&key)?;
    if cluster.mode == Mode::Switch
        && status == UpdateStatus::RolledBack
        && cluster.versions() != before
    {
        return Err(Violation::WrongWayBack);
    }
    // A partition can keep all requests from a version, and one that fails them is no worse than its like.
    let is_judged = !cluster.has_partitions && cluster.are_good(&before);
    match (release, status == UpdateStatus::RolledForward) {
        (Release::Good, false) if !cluster.has_partitions => Err(Violation::GoodReleaseFailed),
        (Release::NeverReady, true) => Err(Violation::BadReleaseDeployed),
        (Release::CrashesOnTraffic | Release::FailsRequests, true) if is_judged => {
            Err(Violation::BadReleaseDeployed)
        }
        _ => Ok(status),
    }
}

#[test]
fn deploys_keep_the_service_available_and_end() {
    run_seeds(Mode::StopFirst);
}

#[test]
fn overlapping_deploys_keep_the_service_available_and_end() {
    run_seeds(Mode::Overlap);
}

#[test]
fn switching_deploys_keep_the_service_available_and_end() {
    run_seeds(Mode::Switch);
}

fn run_seeds(mode: Mode) {
    let first = crate::number("AURORA_FIRST_SEED").unwrap_or(0);
    let count = aurora_testkit::by_effort(8, 60, 3_000);
    let run = |seed| run(seed, mode).unwrap_or_else(|it| panic!("seed {seed}: {it:?}"));
    let ends: BTreeSet<_> = (first..first + count).flat_map(run).collect();
    let expected = [
        UpdateStatus::RolledForward,
        UpdateStatus::RolledBack,
        UpdateStatus::Failed,
    ];
    assert_eq!(ends, expected.into());
}

#[test]
fn switch_keeps_a_starting_task_on_an_unreachable_host() {
    for seed in [144, 427, 976] {
        assert_eq!(run(seed, Mode::Switch).err(), None, "seed {seed}");
    }
}

#[test]
fn lost_task_keeps_its_route_if_its_replacement_was_rescheduled_or_cancelled() {
    for (seed, mode) in [
        (2874, Mode::Overlap),
        (2381, Mode::Switch),
        (2813, Mode::Switch),
    ] {
        assert_eq!(run(seed, mode).err(), None, "seed {seed}");
    }
}

#[test]
fn replay_deploys() {
    for mode in [Mode::StopFirst, Mode::Overlap, Mode::Switch] {
        let mut cluster = Cluster::new(crate::number("AURORA_SEED").unwrap_or(1), mode);
        if let Err(violation) = live(&mut cluster) {
            panic!("{mode:?}: {violation:?}\n{}", cluster.describe());
        }
    }
}

#[test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "release builds have no injection points"
)]
fn every_broken_rule_is_found() {
    let bugs = [
        (InjectedBug::IgnoreDownInstances, Violation::TooManyDown),
        (InjectedBug::UpdateInOrder, Violation::GoodReleaseFailed),
        (InjectedBug::TrustUnseenAgents, Violation::TooManyDown),
        (InjectedBug::IgnoreLateFailures, Violation::FailureIgnored),
        (InjectedBug::ForgetLateFailures, Violation::FailureIgnored),
        (InjectedBug::WaitForever, Violation::NoEnd),
        (InjectedBug::RestartDeadline, Violation::NoEnd),
        (InjectedBug::StartInBatches, Violation::GoodReleaseFailed),
        (InjectedBug::AbandonInstances, Violation::NoConvergence),
        (InjectedBug::DropRouteEarly, Violation::RouteDropped),
    ];
    find_bugs(Mode::StopFirst, &bugs);
}

#[test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "release builds have no injection points"
)]
fn every_broken_rule_of_overlap_is_found() {
    let bugs = [
        (InjectedBug::WaitForever, Violation::NoEnd),
        (InjectedBug::KeepReplacements, Violation::ReplacementLeft),
        (InjectedBug::ReplaceTwice, Violation::InvalidLog),
        (InjectedBug::HandOverUnready, Violation::StoppedBeforeStart),
        (InjectedBug::StopAfterOthers, Violation::TooManyDown),
    ];
    find_bugs(Mode::Overlap, &bugs);
}

#[test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "release builds have no injection points"
)]
fn every_broken_rule_of_switch_is_found() {
    let bugs = [
        (InjectedBug::IgnoreTraffic, Violation::BadReleaseDeployed),
        (InjectedBug::DropStandby, Violation::StandbyKilled),
        (InjectedBug::BlameLostHosts, Violation::GoodReleaseFailed),
        (InjectedBug::ForgetWayBack, Violation::WrongWayBack),
    ];
    find_bugs(Mode::Switch, &bugs);
}

fn find_bugs(mode: Mode, bugs: &[(InjectedBug, Violation)]) {
    let run = |seed| run(seed, mode);
    for &(bug, expected) in bugs {
        InjectedBug::set(Some(bug));
        // The rare bugs start at a seed that has found them. All seeds are tried if it no longer does.
        let first = match bug {
            InjectedBug::KeepReplacements => 47,
            InjectedBug::BlameLostHosts => 87,
            InjectedBug::StopAfterOthers => 95,
            InjectedBug::AbandonInstances => 134,
            _ => 0,
        };
        let seed = (first..300)
            .chain(0..first)
            .find(|seed| run(*seed) == Err(expected));
        InjectedBug::set(None);
        let seed = seed.unwrap_or_else(|| panic!("{bug:?} was not found"));
        assert_eq!(run(seed).err(), None, "seed {seed} fails without {bug:?}");
        println!("seed {seed} finds {bug:?}");
    }
}
