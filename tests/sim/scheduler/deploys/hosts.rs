//! Hosts that are drained, are cut off while a run ends, or cannot run the job.

use super::checker::Violation;
use super::cluster::{Cluster, HOSTS, Mode, Release};
use super::{CONVERGES_WITHIN, ENDS_WITHIN, deploy};
use aurora_engine::command::{AdminCommand, Command};
use aurora_model::{MaintenanceMode, ScheduleStatus, SlaPolicy};
use aurora_policy::update::InjectedBug;
use std::collections::BTreeSet;
use std::time::Duration;

type Scenario = fn(u64) -> Result<(), Violation>;

fn wait(cluster: &mut Cluster, max_secs: u64) -> Result<(), Violation> {
    let time = cluster
        .rng
        .duration(Duration::ZERO, Duration::from_secs(max_secs));
    cluster.run(time, |_| false).map(drop)
}

fn require(cluster: &mut Cluster, is_done: impl Fn(&Cluster) -> bool) -> Result<(), Violation> {
    let is_reached = cluster.run(ENDS_WITHIN, is_done)?;
    assert!(is_reached, "{}", cluster.describe());
    Ok(())
}

fn drain(cluster: &mut Cluster, host: &str) -> Result<(), Violation> {
    cluster.submit(&Command::Admin(AdminCommand::DrainHosts {
        hosts: BTreeSet::from([host.to_owned()]),
        default_policy: SlaPolicy::Percentage {
            milli_percent: 0,
            duration_secs: 0,
        },
        timeout_secs: 86_400,
    }))
}

fn activate(cluster: &mut Cluster, host: &str) -> Result<(), Violation> {
    let hosts = BTreeSet::from([host.to_owned()]);
    cluster.submit(&Command::Admin(AdminCommand::EndMaintenance { hosts }))
}

fn is_drained(cluster: &Cluster, host: &str) -> bool {
    cluster.checker.tables.host(host).unwrap().mode == MaintenanceMode::Drained
}

fn failures(cluster: &Cluster) -> usize {
    let job = cluster.job();
    let tasks = cluster.checker.tables.tasks_of_job(&job);
    tasks
        .filter(|it| it.status == ScheduleStatus::Failed)
        .count()
}

/// Returns a cluster with room whose service deploys side by side.
fn deployed(seed: u64) -> Result<Cluster, Violation> {
    let mode = [Mode::Overlap, Mode::Switch][seed as usize % 2];
    let mut clusters = (0..).map(|it| Cluster::new(seed + it * 1_000_003, mode));
    let mut cluster = clusters.find(|it| it.checker.has_room).unwrap();
    deploy(&mut cluster, Release::Good)?;
    Ok(cluster)
}

fn drains(seed: u64) -> Result<(), Violation> {
    let cluster = &mut deployed(seed)?;
    for _ in 0..4 {
        let host = cluster.host_name(cluster.busy_host().unwrap());
        drain(cluster, &host)?;
        wait(cluster, 6)?;
        match cluster.rng.below(6) {
            0 => activate(cluster, &host)?,
            1 => drop(deploy(cluster, Release::Good)?),
            2 => {
                cluster.break_instance();
                wait(cluster, 10)?;
            }
            3 => {
                let lost = cluster.rng.index(HOSTS);
                cluster.lose_host(lost);
                wait(cluster, 30)?;
            }
            _ => {}
        }
        cluster.heal();
        require(cluster, |it| {
            it.checker.tables.maintenance(&host).is_none() && it.has_converged()
        })?;
        activate(cluster, &host)?;
    }
    Ok(())
}

/// The last host that a service can move to is the emptiest one, and lacks its program.
fn failing_host_of_a_service(seed: u64) -> Result<(), Violation> {
    let cluster = &mut deployed(seed)?;
    let failing = cluster.busy_host().unwrap();
    let name = cluster.host_name(failing);
    drain(cluster, &name)?;
    require(cluster, |it| is_drained(it, &name))?;
    cluster.failing_host = Some(failing);
    activate(cluster, &name)?;
    cluster.lose_host(cluster.busy_host().unwrap());
    cluster.run(CONVERGES_WITHIN, |_| false)?;
    let before = failures(cluster);
    cluster.heal();
    let has_converged = cluster.run(CONVERGES_WITHIN, Cluster::has_converged)?;
    (has_converged && failures(cluster) == before)
        .then_some(())
        .ok_or(Violation::FailedHostChosen)
}

fn start_run(cluster: &mut Cluster) -> Result<(), Violation> {
    cluster.submit(&Command::StartCronJob {
        job: cluster.job(),
        user: "u".into(),
    })
}

fn is_idle(cluster: &Cluster) -> bool {
    cluster
        .checker
        .tables
        .active_tasks_of_job(&cluster.job())
        .next()
        .is_none()
}

fn failing_host_of_a_cron_job(seed: u64) -> Result<(), Violation> {
    let cluster = &mut Cluster::new(seed, Mode::Overlap);
    cluster.failing_host = Some(cluster.rng.index(HOSTS));
    cluster.schedule()?;
    for _ in 0..3 * HOSTS {
        wait(cluster, 10)?;
        start_run(cluster)?;
        require(cluster, is_idle)?;
    }
    // After a failover, the failing host may be the only one that has connected.
    (failures(cluster) <= 2)
        .then_some(())
        .ok_or(Violation::FailedHostChosen)
}

fn runs_that_end_during_a_cut(seed: u64) -> Result<(), Violation> {
    let cluster = &mut Cluster::new(seed, Mode::Overlap);
    cluster.schedule()?;
    for _ in 0..4 {
        start_run(cluster)?;
        require(cluster, |it| it.busy_host().is_some())?;
        wait(cluster, 3)?;
        for host in 0..HOSTS {
            cluster.lose_host(host);
        }
        wait(cluster, 40)?;
        cluster.heal();
        require(cluster, |it| is_idle(it) && it.busy_host().is_none())?;
    }
    Ok(())
}

/// Checks that the scenario passes, and that it finds each bug.
fn check(scenario: Scenario, bugs: &[(InjectedBug, Violation)]) {
    let first = crate::number("AURORA_FIRST_SEED").unwrap_or(0);
    for seed in first..first + aurora_testkit::by_effort(8, 30, 3_000) {
        assert_eq!(scenario(seed), Ok(()), "seed {seed}");
    }
    for &(bug, expected) in bugs.iter().filter(|_| cfg!(debug_assertions)) {
        InjectedBug::set(Some(bug));
        let is_found = (0..100).any(|seed| scenario(seed) == Err(expected));
        InjectedBug::set(None);
        assert!(is_found, "{bug:?} was not found");
    }
}

#[test]
fn drain_starts_each_replacement_first_and_leaves_none_behind() {
    let bugs = [
        (InjectedBug::StopBeforeMove, Violation::StoppedBeforeStart),
        (InjectedBug::KeepReplacements, Violation::ReplacementLeft),
    ];
    check(drains, &bugs);
}

#[test]
fn jobs_leave_a_host_on_which_they_fail() {
    for scenario in [failing_host_of_a_service, failing_host_of_a_cron_job] {
        check(
            scenario,
            &[(InjectedBug::IgnoreFailedHosts, Violation::FailedHostChosen)],
        );
    }
}

#[test]
fn run_that_ended_during_a_cut_is_not_repeated() {
    check(
        runs_that_end_during_a_cut,
        &[(InjectedBug::DropLateResults, Violation::RunRepeated)],
    );
}
