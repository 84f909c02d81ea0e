//! The states of jobs, and their findings.

use super::*;

#[test]
fn task_crash_loop_needs_repeated_failures_and_clears_with_uptime() {
    let failed = |secs| (S::Failed, secs, None);
    for (history, is_found) in [
        (vec![failed(-2), failed(-1), (S::Running, 0, None)], false),
        (vec![failed(-9), failed(-8), (S::Throttled, -8, None)], true),
        (
            vec![failed(-3), failed(-2), failed(-1), (S::Running, 0, None)],
            true,
        ),
        (
            vec![failed(-3), failed(-2), failed(-1), (S::Killing, 0, None)],
            false,
        ),
        (vec![failed(-3), failed(-2), failed(-1)], false),
        (
            vec![
                failed(-3),
                (S::Lost, -2, None),
                failed(-1),
                (S::Running, 0, None),
            ],
            false,
        ),
    ] {
        let mut cluster = Cluster::new();
        cluster.add_tasks(&history);
        assert_eq!(cluster.kinds(0) == [K::CrashLoop], is_found, "{history:?}");
        assert_eq!(cluster.health(0).condition == C::CrashLoop, is_found);
        if history.last().unwrap().0 == S::Running {
            assert_eq!(cluster.kinds(10), [], "{history:?}");
            assert_eq!(cluster.health(10).condition, C::Recovering);
        }
    }
}

#[test]
fn process_crash_loop_is_detected_in_running_task() {
    for (status, streak, ran_secs, secs, is_found) in [
        (S::Running, 2, None, 0, false),
        (S::Running, 3, None, 59, true),
        (S::Running, 3, Some(0), 9, true),
        (S::Running, 3, Some(0), 10, false),
        (S::Running, 3, Some(20), 39, true),
        (S::Running, 3, None, 60, false),
        (S::Killed, 3, None, 0, false),
    ] {
        let mut cluster = Cluster::new();
        cluster.add_tasks(&[(status, -100, None)]);
        cluster.set_sample(|it| {
            it.failure = Some(ProcessFailure {
                process: "main".to_owned(),
                streak,
                exit: Some(Exit::Status(1)),
                at: at(0),
                restarted_at: Some(at(0)),
                ran_secs,
                task_crashes: 0,
            });
        });
        assert_eq!(cluster.health(secs).condition == C::CrashLoop, is_found);
        assert_eq!(
            cluster.kinds(secs) == [K::CrashLoop],
            is_found,
            "{status} {streak} {secs}"
        );
    }
}

#[test]
fn instances_are_missing_while_pending_or_on_a_lost_host() {
    let mut cluster = Cluster::new();
    cluster.add_tasks(&[(S::Running, -1_000, None)]);
    assert_eq!(cluster.kinds(0), []);
    cluster.set_agent(false, "1");
    assert_eq!(cluster.kinds(0), [K::HostDown, K::InstancesMissing]);
    assert_eq!(cluster.health(0).condition, C::Down);
    cluster.add_instance(1, S::Running, 0);
    assert_eq!(cluster.health(0).condition, C::Degraded);
    for is_service in [true, false] {
        let mut cluster = Cluster::new();
        let task = tasks::task(0, S::Pending, at(0).as_ms(), |it| {
            it.is_service = is_service
        });
        cluster.view.pending = vec![PendingGroup {
            config: Arc::clone(&task.config),
            tasks: vec![task.id.clone()],
            penalty: Duration::ZERO,
            reasons: vec![PendingReason::Text("full".into())],
        }];
        let job = task.job().clone();
        cluster.tables.apply(&Op::RestoreTask(task)).unwrap();
        assert_eq!(cluster.kinds(0) == [K::InstancesMissing], is_service);
        let health = cluster.health(0);
        assert_eq!(health.condition, C::Pending);
        let record = cluster.tables.job_record(&job).unwrap();
        assert_eq!(health.is_failing(&record), is_service);
        assert_eq!(health.causes[0].summary, "1 pending: full");
    }
}

#[test]
fn state_and_findings_agree_on_failures() {
    let (failed, unready) = ((S::Failed, -1, None), (S::Failed, -1, Some(Cause::Timeout)));
    let (starting, running) = ((S::Starting, 0, None), (S::Running, 0, None));
    for (history, secs, condition, kinds) in [
        (vec![running], 0, C::Healthy, vec![]),
        (vec![starting], 600, C::Starting, vec![]),
        (
            vec![starting],
            601,
            C::NeverReady,
            vec![K::InstancesMissing],
        ),
        (vec![failed, failed, running], 0, C::Recovering, vec![]),
        (vec![failed, failed, running], 60, C::Healthy, vec![]),
        (
            vec![unready, starting],
            0,
            C::NeverReady,
            vec![K::InstancesMissing],
        ),
        (
            vec![unready, unready, unready, starting],
            0,
            C::NeverReady,
            vec![K::CrashLoop],
        ),
        (
            vec![unready, unready, unready, running],
            0,
            C::Recovering,
            vec![],
        ),
    ] {
        let mut cluster = Cluster::new();
        cluster.add_tasks(&history);
        let found = (cluster.health(secs).condition, cluster.kinds(secs));
        assert_eq!(found, (condition, kinds), "{history:?} {secs}");
    }
}

#[test]
fn update_hides_neither_an_outage_nor_a_lost_host() {
    let updating = |status| {
        let mut cluster = Cluster::new();
        cluster.add_tasks(&[(status, 0, None)]);
        cluster.add_update(aurora_model::UpdateStatus::RollingForward);
        cluster
    };
    let mut cluster = updating(S::Starting);
    assert_eq!(cluster.health(30).condition, C::Deploying);
    assert_eq!(cluster.health(31).condition, C::Down);
    assert_eq!(cluster.kinds(31), [K::InstancesMissing]);
    cluster.add_instance(1, S::Running, 0);
    assert_eq!(cluster.health(31).condition, C::Deploying);
    let mut cluster = updating(S::Killing);
    cluster.add_instance(1, S::Running, 0);
    assert_eq!(cluster.health(0).condition, C::Deploying);
    cluster.set_agent(false, "1");
    assert_eq!(cluster.health(0).condition, C::Degraded);
}

#[test]
fn probe_result_is_the_private_detail_of_a_starting_instance() {
    let mut cluster = Cluster::new();
    cluster.add_tasks(&[(S::Starting, 0, None)]);
    cluster.set_sample(|it| it.last_probe = Some("status 400\u{1b}".to_owned()));
    let cause = cluster.health(0).causes.remove(0);
    assert_eq!(cause.message(true), "1 starting: status 400");
    assert_eq!(cause.message(false), "1 starting");
}

#[test]
fn probe_result_of_a_replacement_is_the_detail_of_its_update() {
    let mut cluster = Cluster::new();
    cluster.add_instance(0, S::Running, 0);
    cluster.add_update(aurora_model::UpdateStatus::RollingForward);
    let mut task = tasks::task(0, S::Starting, at(0).as_ms(), |it| it.is_service = true);
    let fields = Arc::make_mut(&mut task);
    (fields.id, fields.is_secondary) = (TaskId::new("t0"), true);
    (fields.agent, fields.host) = (Some(AgentId::new("a")), Some("a".into()));
    cluster.tables.apply(&Op::RestoreTask(task)).unwrap();
    cluster.set_sample(|it| it.last_probe = Some("status 400".to_owned()));
    let cause = cluster.health(0).causes.remove(0);
    assert_eq!(cause.message(true), "update in progress: status 400");
}

#[test]
fn successful_restarts_of_a_process_are_noted_only_if_frequent() {
    let mut cluster = Cluster::new();
    cluster.add_tasks(&[(S::Running, 0, None)]);
    cluster.set_sample(|it| it.process_restarts = 50);
    let found = [2_999, 3_000].map(|secs| cluster.health(secs));
    let found = found.map(|it| (it.condition, it.causes.len()));
    assert_eq!(found, [(C::Healthy, 1), (C::Healthy, 0)]);
}

#[test]
fn mixed_versions_are_reported_until_they_end() {
    let mut cluster = Cluster::new();
    cluster.add_tasks(&[(S::Running, 0, None)]);
    let config = &cluster.tables.active_instance(&job(), 0).unwrap().config;
    let config = JobVersion::configuration(config, 3);
    let mut version = JobVersion::new(config, "ann", at(0), VersionOutcome::Failed);
    version.number = 2;
    let put = Op::Version(VersionOp::Put(Arc::new(version)));
    cluster.tables.apply(&put).unwrap();
    cluster.add_instance(1, S::Killing, 1);
    assert_eq!(cluster.health(0).condition, C::Healthy);
    cluster.add_instance(2, S::Running, 1);
    assert_eq!(cluster.health(0).condition, C::MixedVersions);
    assert_eq!(cluster.kinds(0), [], "a canary is deliberate");
    cluster.add_failed_update();
    assert_eq!(cluster.kinds(9 * DAY), [K::Rollback]);
    cluster.set_agent(false, "1");
    let health = cluster.health(0);
    let causes = Vec::from_iter(health.causes.iter().map(|it| &it.summary));
    assert_eq!(health.condition, C::Degraded);
    assert_eq!(
        causes,
        [
            "host a is unreachable",
            "last update failed (instance 0 needs an unreachable host)",
            "instance 2 does not run version 2"
        ]
    );
}

#[test]
fn aborted_first_deploy_is_not_reported_after_a_later_start() {
    for (created, is_reported) in [(-1, true), (1, false)] {
        let mut cluster = Cluster::new();
        cluster.add_update(aurora_model::UpdateStatus::Aborted);
        let task = tasks::task(0, S::Running, at(created).as_ms(), |it| {
            it.is_service = true
        });
        let config = JobVersion::configuration(&task.config, 1);
        cluster.tables.apply(&Op::RestoreTask(task)).unwrap();
        let mut version = JobVersion::new(config, "ann", at(-1), VersionOutcome::Aborted);
        (version.number, version.update) = (1, Some("u".into()));
        let put = Op::Version(VersionOp::Put(Arc::new(version)));
        cluster.tables.apply(&put).unwrap();
        let causes = cluster.health(2).causes;
        let is_found = causes.iter().any(|it| it.summary.contains("was aborted"));
        assert_eq!(is_found, is_reported, "task created at {created}");
    }
}

fn ended(failed: u32) -> CronOutcome {
    CronOutcome::Ended {
        started: at(-10),
        ended: at(0),
        failed,
    }
}

#[test]
fn successful_cron_run_clears_failure_and_kill_is_not_one() {
    for (status, cause, is_found) in [
        (S::Failed, None, true),
        (S::Killed, Some(Cause::CronCollision), true),
        (S::Killed, Some(Cause::Kill), false),
    ] {
        let mut cluster = Cluster::new();
        cluster.add_tasks(&[(status, -1, cause)]);
        cluster.set_cron_runs(&[ended(1), CronOutcome::Waiting]);
        assert_eq!(cluster.kinds(0) == [K::CronFailed], is_found, "{cause:?}");
        cluster
            .tables
            .apply(&Op::RemoveTask {
                task: TaskId::new("t0"),
            })
            .unwrap();
        assert_eq!(
            cluster.kinds(9 * DAY) == [K::CronFailed],
            is_found,
            "pruned"
        );
        cluster.set_cron_runs(&[ended(1), ended(0)]);
        assert_eq!(cluster.kinds(0), []);
    }
}

#[test]
fn cron_run_killed_by_the_next_run_reports_that_cause() {
    let mut cluster = Cluster::new();
    cluster.add_tasks(&[(S::Killed, -1, Some(Cause::CronCollision))]);
    cluster.set_cron_runs(&[ended(1)]);
    let problem = cluster.find(K::CronFailed).unwrap();
    assert!(problem.detail.unwrap().contains("next run was due"));
    assert!(problem.remedy.contains("CANCEL_NEW"));
}

#[test]
fn cron_run_that_blocks_the_schedule_for_an_hour_is_a_problem() {
    let mut cluster = Cluster::new();
    cluster.add_tasks(&[(S::Running, -1, None)]);
    cluster.set_cron_runs(&[ended(0), CronOutcome::Cancelled]);
    assert_eq!(cluster.kinds(600), []);
    assert_eq!(cluster.kinds(DAY), [K::CronFailed]);
    cluster.set_cron_runs(&[ended(0)]);
    assert_eq!(cluster.kinds(DAY), []);
}

#[test]
fn missed_cron_run_is_reported_despite_quick_catch_up() {
    let (mut cluster, missed) = (
        Cluster::new(),
        CronOutcome::Missed {
            first: at(-99),
            count: 2,
        },
    );
    cluster.set_cron_runs(&[ended(0), missed.clone()]);
    assert_eq!(cluster.kinds(DAY), [K::CronMissed]);
    cluster.set_cron_runs(&[missed, ended(0)]);
    assert_eq!(cluster.kinds(0), [K::CronMissed]);
    assert_eq!(cluster.kinds(60), []);
}

#[test]
fn unreachable_host_of_a_replacement_is_named_without_degrading_the_job() {
    let mut cluster = Cluster::new();
    cluster.add_instance(0, S::Running, 0);
    cluster.add_update(aurora_model::UpdateStatus::RollingBack);
    let mut task = Arc::clone(cluster.tables.active_instance(&job(), 0).unwrap());
    let fields = Arc::make_mut(&mut task);
    (fields.id, fields.status, fields.is_secondary) = (TaskId::new("new"), S::Assigned, true);
    (fields.agent, fields.host) = (Some(AgentId::new("a")), Some("a".into()));
    cluster.tables.apply(&Op::RestoreTask(task)).unwrap();
    cluster.set_agent(false, "1");
    let health = cluster.health(0);
    assert_eq!(health.condition, C::Deploying);
    assert_eq!(
        health.causes.last().unwrap().summary,
        "host a of a new task is unreachable"
    );
}

#[test]
fn remedies_do_not_refer_to_expired_logs() {
    for kind in [K::CronFailed, K::Rollback] {
        let mut cluster = Cluster::new();
        cluster.add_tasks(&[(S::Failed, -1, None)]);
        if kind == K::CronFailed {
            cluster.set_cron_runs(&[ended(1)]);
        } else {
            cluster.add_instance(1, S::Running, 0);
            cluster.add_failed_update();
        }
        assert_eq!(cluster.kinds(0), [kind]);
        assert!(cluster.find(kind).unwrap().remedy.contains("aurora logs"));
        let task = TaskId::new("t0");
        cluster.tables.apply(&Op::RemoveTask { task }).unwrap();
        let remedy = cluster.find(kind).unwrap().remedy;
        assert!(!remedy.contains("aurora logs"), "{remedy}");
    }
}
