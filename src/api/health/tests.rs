use super::*;
use aurora_base::clock::{Instant, Now};
use aurora_domain::placement::PendingReason;
use aurora_engine::view::{AgentView, PendingGroup};
use aurora_model::JobCondition as C;
use aurora_model::ProblemKind as K;
use aurora_model::ScheduleStatus as S;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Cause, CronJob, CronOutcome, CronRun, CronTrigger, Exit,
    HostAttributes, JobKey, JobUpdate, MaintenanceMode, NotifyUrl, TaskId, UpdateEvent,
    UpdateFailure, UpdateFailureCause, UpdateKey,
};
use aurora_protocol::usage::{ProcessFailure, TaskSample, UsageReport};
use aurora_scheduler::usage::UsageStore;
use aurora_storage::{AlertStatus, JobVersion, Op, UpdateOp, VersionOp, VersionOutcome};
use aurora_testkit::{agents, tasks};
use aurora_thrift::api::MemberRole;
use std::sync::Arc;

const DAY: i64 = 86_400;
const GB: u64 = 1 << 30;

/// Seconds relative to the start of a test.
fn at(secs: i64) -> Timestamp {
    Timestamp((1_000 * DAY + secs) * 1_000)
}

fn now(secs: u32) -> Now {
    let mono = Instant::ZERO + Duration::from_secs(secs.into());
    Now {
        mono,
        wall: at(secs.into()),
    }
}

fn job() -> JobKey {
    JobKey::new("r", "e", "j").unwrap()
}

/// Starts as one healthy host.
#[derive(Default)]
struct Cluster {
    tables: Tables,
    view: View,
    members: Vec<MemberSummary>,
    report: HostReport,
    usage: Usage,
    leader: Leader,
    open: BTreeSet<ProblemKey>,
}

impl Cluster {
    fn new() -> Self {
        let mut cluster = Self::default();
        cluster.leader.version = "1".to_owned();
        cluster.leader.leading_for = Duration::from_secs(60);
        cluster.leader.backup_interval = Duration::from_secs(3_600);
        cluster.report.host = "a".to_owned();
        cluster.set_members(&[true]);
        cluster.set_mode(MaintenanceMode::None);
        cluster.set_agent(true, "1");
        cluster
    }

    fn set_members(&mut self, reachable: &[bool]) {
        let member = |(name, is_reachable): (char, &bool)| MemberSummary {
            address: Some(format!("{name}:8083")),
            role: Some(if name == 'a' {
                MemberRole::Leader
            } else {
                MemberRole::Follower
            }),
            version: Some("1".to_owned()),
            is_reachable: *is_reachable,
            ..MemberSummary::default()
        };
        self.members = ('a'..).zip(reachable).map(member).collect();
        self.leader.quorum = reachable.len() / 2 + 1;
    }

    fn set_mode(&mut self, mode: MaintenanceMode) {
        let host = HostAttributes {
            mode,
            ..agents::host(AgentId::new("a"), "a")
        };
        self.tables.apply(&Op::SetHost(Arc::new(host))).unwrap();
    }

    fn set_agent(&mut self, connected: bool, version: &str) {
        let agent = AgentView {
            agent: AgentId::new("a"),
            session: AgentSession(1),
            host: "a".to_owned(),
            connected,
            attributes: Vec::new(),
            mode: MaintenanceMode::None,
            total: Default::default(),
            ports: Default::default(),
            free: Default::default(),
            revocable: Default::default(),
            profile: AgentProfile {
                version: version.to_owned(),
                ..AgentProfile::default()
            },
        };
        self.view.agents = vec![agent].into();
    }

    /// Adds successive tasks of one instance, each with its last state, time and cause.
    fn add_tasks(&mut self, history: &[(S, i64, Option<Cause>)]) {
        for (index, (status, secs, cause)) in history.iter().enumerate() {
            let mut task = tasks::task(0, *status, at(*secs).as_ms(), |it| it.is_service = true);
            let fields = Arc::make_mut(&mut task);
            fields.id = TaskId::new(&format!("t{index}"));
            fields.ancestor = index
                .checked_sub(1)
                .map(|it| TaskId::new(&format!("t{it}")));
            (fields.agent, fields.host) = (Some(AgentId::new("a")), Some("a".into()));
            fields.events[0].cause = *cause;
            // A timeout stands for a task that failed without an exit, like one that is never ready.
            let has_exited = *status == S::Failed && *cause != Some(Cause::Timeout);
            fields.events[0].exit = has_exited.then_some(Exit::Status(1));
            self.tables.apply(&Op::RestoreTask(task)).unwrap();
        }
    }

    /// Adds another instance, which runs the configuration with this priority.
    fn add_instance(&mut self, instance: usize, status: S, priority: i32) {
        let mut task = tasks::task(instance, status, at(0).as_ms(), |it| {
            it.is_service = true;
            it.priority += priority;
        });
        Arc::make_mut(&mut task).id = TaskId::new(&format!("i{instance}"));
        self.tables.apply(&Op::RestoreTask(task)).unwrap();
    }

    fn add_failed_update(&mut self) {
        self.add_update(aurora_model::UpdateStatus::Failed);
    }

    fn add_update(&mut self, status: aurora_model::UpdateStatus) {
        let (job, id) = (job(), "u".into());
        let update = Arc::new(JobUpdate {
            key: UpdateKey { job, id },
            user: "ann".to_owned(),
            metadata: BTreeSet::new(),
            initial: Vec::from_iter(self.tables.active_instance(&self::job(), 0).map(|it| {
                aurora_model::InstanceConfig {
                    config: Arc::clone(&it.config),
                    instances: aurora_model::InstanceRange::of([0]),
                }
            })),
            desired: None,
            settings: aurora_model::UpdateSettings {
                min_wait_in_running_ms: 0,
                rollback_on_failure: false,
                ..aurora_model::UpdateSettings::default()
            },
        });
        let event = UpdateEvent {
            at: at(0),
            status,
            user: None,
            message: None,
            failure: Some(UpdateFailure {
                cause: UpdateFailureCause::HostUnreachable,
                instance: 0,
                task: None,
            }),
        };
        let start = Op::Update(UpdateOp::Start { update, event });
        self.tables.apply(&start).unwrap();
    }

    /// Reports a sample of the first task.
    fn set_sample(&mut self, change: impl FnOnce(&mut TaskSample)) {
        let mut sample = TaskSample {
            task: TaskId::new("t0"),
            cpu_milli: 0,
            memory_bytes: 0,
            disk_bytes: 0,
            process_restarts: 0,
            failure: None,
            is_shared_memory_at_risk: false,
            last_probe: None,
        };
        change(&mut sample);
        let report = UsageReport {
            at: at(0),
            tasks: vec![sample],
            ..UsageReport::default()
        };
        let mut store = UsageStore::default();
        store.handle_report(now(0), &self.tables, &AgentId::new("a"), "a", report);
        self.usage = store.into();
    }

    /// Returns the state of the job, which a search through the indexes must find too.
    fn health(&self, secs: i64) -> JobHealth {
        let open = self.open.iter().cloned();
        let mut states = JobStates::new(at(secs), &self.tables, &self.view, &self.usage, open);
        let health = states.of_key(&job());
        states.suspects = Some(instances::suspects(&states));
        assert_eq!(states.of_key(&job()).condition, health.condition);
        health
    }

    fn set_cron_runs(&mut self, outcomes: &[CronOutcome]) {
        let run = |(number, outcome): (u64, &CronOutcome)| CronRun {
            number,
            trigger: CronTrigger::Schedule,
            at: at(-10),
            decided: at(-10),
            outcome: outcome.clone(),
            unplaced: 0,
        };
        let cron = CronJob {
            job: Arc::new(JobVersion::configuration(
                &Arc::new(tasks::config("j", |_| {})),
                1,
            )),
            zone: "UTC".into(),
            version: 1,
            cursor: at(0),
            runs: (1..).zip(outcomes).map(run).collect(),
        };
        self.tables.apply(&Op::SetCronJob(Arc::new(cron))).unwrap();
    }

    fn evaluate(&self, secs: i64) -> Evaluation {
        evaluate(&Facts {
            now: at(secs),
            tables: &self.tables,
            view: &self.view,
            members: &self.members,
            reports: std::slice::from_ref(&self.report),
            usage: &self.usage,
            leader: &self.leader,
            open: &self.open,
        })
    }

    /// Returns the kinds of the findings, and marks them as open.
    fn kinds(&mut self, secs: i64) -> Vec<ProblemKind> {
        let findings = self.evaluate(secs).findings;
        self.open = findings.iter().map(|it| it.problem.key()).collect();
        findings.iter().map(|it| it.problem.kind).collect()
    }
}

#[test]
fn quorum_needs_a_margin_unless_there_is_one_scheduler() {
    for (reachable, expected) in [
        (&[true][..], &[][..]),
        (&[true, true], &[K::QuorumAtRisk]),
        (&[true, true, true], &[]),
        (&[true, true, false], &[K::QuorumAtRisk, K::MemberDown]),
        (&[true, true, true, true, false], &[K::MemberDown]),
    ] {
        let mut cluster = Cluster::new();
        cluster.set_members(reachable);
        assert_eq!(cluster.kinds(0), expected, "{reachable:?}");
    }
}

#[test]
fn lost_host_is_detected_after_failover_unless_drained() {
    let mut cluster = Cluster::new();
    cluster.set_agent(false, "1");
    assert_eq!(cluster.kinds(0), [K::HostDown]);
    cluster.view = View::default();
    assert_eq!(cluster.kinds(0), [K::HostDown]);
    cluster.leader.uses_mesos = true;
    assert_eq!(cluster.kinds(0), []);
    cluster.leader.uses_mesos = false;
    cluster.set_mode(MaintenanceMode::Drained);
    assert_eq!(cluster.kinds(0), []);
}

#[test]
fn disk_and_clock_clear_beyond_their_thresholds() {
    let mut cluster = Cluster::new();
    for (free_gb, clock_offset_ms, is_found) in [
        (5, 4_999, false),
        (4, -5_000, true),
        (5, 3_000, true),
        (6, 2_000, false),
    ] {
        let (path, free_bytes) = ("/work".to_owned(), free_gb * GB);
        cluster.report.disks = vec![Disk {
            path,
            free_bytes,
            total_bytes: 1_000 * GB,
        }];
        cluster.leader.disks.clone_from(&cluster.report.disks);
        cluster.report.clock_offset_ms = clock_offset_ms;
        let expected = if is_found {
            vec![K::LowDisk, K::ClockSkew]
        } else {
            vec![]
        };
        assert_eq!(cluster.kinds(0), expected, "{free_gb}");
    }
}

#[test]
fn shared_memory_is_at_risk_while_the_agent_reports_it() {
    let mut cluster = Cluster::new();
    cluster.report.shared_memory_at_risk.insert(job());
    assert_eq!(cluster.kinds(0), [K::SharedMemoryAtRisk]);
    cluster.report.shared_memory_at_risk.clear();
    assert_eq!(cluster.kinds(0), []);
}

#[test]
fn alert_is_stored_once_the_feature_level_has_its_kind() {
    let mut cluster = Cluster::new();
    cluster.report.shared_memory_at_risk.insert(job());
    cluster.report.clock_offset_ms = 60_000;
    let mut tracker = Tracker::new([], true);
    tracker.handle_evaluation(now(0), cluster.evaluate(0), &cluster.tables);
    for (level, expected) in [
        (4, vec![]),
        (5, vec![K::ClockSkew]),
        (6, vec![K::SharedMemoryAtRisk]),
    ] {
        let kinds: Vec<_> = tracker
            .unsaved(level)
            .0
            .iter()
            .map(|it| it.problem.kind)
            .collect();
        assert_eq!(kinds, expected, "level {level}");
        tracker.handle_saved(level);
    }
}

#[test]
fn problem_of_a_lost_host_does_not_clear() {
    let mut cluster = Cluster::new();
    let key = (K::ClockSkew, Subject::Host("a".to_owned()));
    cluster.open.insert(key.clone());
    assert!(cluster.evaluate(0).unknown.is_empty());
    cluster.set_agent(false, "1");
    assert_eq!(cluster.evaluate(0).unknown, [key].into());
}

#[test]
fn certificate_becomes_critical_before_it_expires() {
    let mut cluster = Cluster::new();
    cluster.leader.certificate_expiry = Some(at(20 * DAY));
    let severity = |days| {
        cluster
            .evaluate(days * DAY)
            .findings
            .pop()
            .map(|it| it.problem.severity)
    };
    let (warning, critical) = (Some(Severity::Warning), Some(Severity::Critical));
    assert_eq!(
        [0, 7, 18, 21].map(severity),
        [None, warning, critical, critical]
    );
}

#[test]
fn version_skew_names_the_hosts() {
    let mut cluster = Cluster::new();
    cluster.set_agent(true, "");
    let summary = cluster.evaluate(0).findings.remove(0).problem.summary;
    assert_eq!(
        summary,
        "versions differ: 1 on the leader, before 0.4.0 on a"
    );
}

#[test]
fn backups_are_stale_by_age_or_failure() {
    let mut cluster = Cluster::new();
    cluster.leader.backups.newest = Some(at(0));
    assert_eq!(cluster.kinds(7_200), []);
    assert_eq!(cluster.kinds(7_201), [K::BackupStale]);
    cluster.set_members(&[true; 3]);
    assert_eq!(
        cluster.kinds(DAY),
        [K::BackupStale],
        "a failover must not reset the backup age"
    );
    cluster.open.clear();
    assert_eq!(
        cluster.kinds(DAY),
        [],
        "the previous leader's recent backups must count"
    );
    cluster.leader.backups.error = Some("disk full".to_owned());
    assert_eq!(cluster.kinds(0), [K::BackupStale]);
}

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
            assert_eq!(cluster.kinds(60), [], "{history:?}");
        }
    }
}

#[test]
fn process_crash_loop_is_detected_in_running_task() {
    for (status, streak, secs, is_found) in [
        (S::Running, 2, 0, false),
        (S::Running, 3, 59, true),
        (S::Running, 3, 60, false),
        (S::Killed, 3, 0, false),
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

/// A leader with one possible problem, of a job that has a URL.
struct Monitor {
    tracker: Tracker,
    tables: Tables,
    outcome: Result<(), DeliveryError>,
    requests: Vec<Notification>,
}

impl Monitor {
    fn new() -> Self {
        let url = Some(NotifyUrl::Secret("hook".to_owned()));
        let config =
            JobVersion::configuration(&Arc::new(tasks::config("j", |it| it.notify = url)), 1);
        let version = JobVersion::new(config, "ann", at(0), VersionOutcome::Deployed);
        let mut tables = Tables::default();
        tables
            .apply(&Op::Version(VersionOp::Put(Arc::new(version))))
            .unwrap();
        Self {
            tracker: Tracker::new([], true),
            tables,
            outcome: Ok(()),
            requests: Vec::new(),
        }
    }

    fn run(&mut self, seconds: std::ops::Range<u32>, is_found: impl Fn(u32) -> bool) {
        for secs in seconds {
            let finding = Finding::new(K::CrashLoop, Subject::Job(job()), "loop", String::new());
            let findings =
                Vec::from_iter(is_found(secs).then(|| finding.after(Duration::from_secs(3))));
            let evaluation = Evaluation {
                findings,
                ..Evaluation::default()
            };
            self.tracker
                .handle_evaluation(now(secs), evaluation, &self.tables);
            for request in self.tracker.poll_notifications(now(secs).mono) {
                self.tracker
                    .handle_outcome(now(secs).mono, &request, self.outcome.clone());
                self.requests.push(request);
            }
            let (changed, removed) = self.tracker.unsaved(u32::MAX);
            let removed = removed
                .into_iter()
                .map(|(kind, subject)| Op::RemoveAlert { kind, subject });
            for op in changed.into_iter().map(Op::SetAlert).chain(removed) {
                self.tables.apply(&op).unwrap();
            }
            self.tracker.handle_saved(u32::MAX);
        }
    }

    fn fail_over(&mut self) {
        self.tracker = Tracker::new(self.tables.alerts(), true);
    }

    fn statuses(&self, receiver: &Receiver) -> Vec<AlertStatus> {
        let requests = self.requests.iter().filter(|it| it.receiver == *receiver);
        requests
            .filter(|it| it.problem.kind == K::CrashLoop)
            .map(|it| it.status)
            .collect()
    }
}

const PAIR: [AlertStatus; 2] = [AlertStatus::Firing, AlertStatus::Resolved];

#[test]
fn each_receiver_gets_one_alert_and_resolution_across_failovers() {
    for failover in 0..60 {
        let mut monitor = Monitor::new();
        monitor.run(0..failover, |secs| secs < 20);
        monitor.fail_over();
        monitor.run(failover..100, |secs| secs < 20);
        for receiver in [Receiver::Cluster, Receiver::Job(job())] {
            assert_eq!(monitor.statuses(&receiver), PAIR, "{failover}");
        }
    }
}

#[test]
fn finding_shorter_than_its_grace_is_ignored() {
    let mut monitor = Monitor::new();
    monitor.run(0..100, |secs| secs % 4 != 0);
    assert!(monitor.requests.is_empty() && monitor.tables.alerts().next().is_none());
}

#[test]
fn flapping_causes_few_messages_and_ends_resolved() {
    for (period, pairs) in [(10, 1), (100, 3), (600, 5)] {
        let mut monitor = Monitor::new();
        monitor.run(0..30_000, |secs| {
            secs < 20_000 && secs % period < period / 2
        });
        assert_eq!(
            monitor.statuses(&Receiver::Cluster),
            PAIR.repeat(pairs),
            "{period}"
        );
        assert_eq!(monitor.tables.alerts().count(), 0);
    }
}

#[test]
fn messages_survive_receiver_outage_and_job_removal() {
    let mut monitor = Monitor::new();
    monitor.outcome = Err(DeliveryError::Temporary("refused".to_owned()));
    monitor.run(0..100, |secs| secs < 20);
    let kinds = Vec::from_iter(monitor.tracker.problems().map(|it| it.kind));
    assert_eq!(kinds, [K::NotificationFailed; 2]);
    monitor
        .tables
        .apply(&Op::Version(VersionOp::Remove { job: job() }))
        .unwrap();
    (monitor.outcome, monitor.requests) = (Ok(()), Vec::new());
    monitor.run(100..200, |_| false);
    for receiver in [Receiver::Cluster, Receiver::Job(job())] {
        assert_eq!(monitor.statuses(&receiver), PAIR);
    }
    assert!(monitor.tracker.is_idle() && !monitor.tracker.has_undelivered());
}

#[test]
fn message_without_a_response_is_retried_once() {
    let mut monitor = Monitor::new();
    monitor.outcome = Err(DeliveryError::NoResponse("timeout".to_owned()));
    monitor.run(0..500, |_| true);
    assert_eq!(
        monitor.statuses(&Receiver::Cluster),
        [AlertStatus::Firing; 2]
    );
}

#[test]
fn user_text_cannot_mention_link_or_format() {
    let hostile = format!(
        "`<!channel>` @everyone [a](b) &\u{202e}{}",
        "@\u{1f4a5}".repeat(999)
    );
    let finding = Finding::new(K::CrashLoop, Subject::Job(job()), &hostile, hostile.clone());
    let notification = Notification {
        receiver: Receiver::Cluster,
        job_url: None,
        status: AlertStatus::Firing,
        problem: finding.with_detail(Some(&hostile)).problem,
    };
    let body: serde_json::Value = serde_json::from_str(&notification.body(&hostile)).unwrap();
    let (text, content) = (
        body["text"].as_str().unwrap(),
        body["content"].as_str().unwrap(),
    );
    assert!(
        text.starts_with("WARNING in `'&lt;!channel&gt;' @\u{200b}everyone [a](b) &amp; @"),
        "{text}"
    );
    assert_eq!(content.matches('`').count(), 8);
    assert!(content.encode_utf16().count() <= 2_000);
    assert_eq!(body["allowed_mentions"]["parse"], serde_json::json!([]));
}
