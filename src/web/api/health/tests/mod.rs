//! A cluster to evaluate, and the findings about its hosts and schedulers.

mod admission;
mod jobs;
mod notifications;
mod ports;
mod requests;
mod shares;

use super::*;
use aurora_base::clock::{Instant, Now};
use aurora_engine::view::{AgentView, PendingGroup};
use aurora_model::JobCondition as C;
use aurora_model::ProblemKind as K;
use aurora_model::ScheduleStatus as S;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Cause, CronJob, CronOutcome, CronRun, CronTrigger, Exit,
    HostAttributes, JobKey, JobUpdate, MaintenanceMode, NotifyUrl, TaskId, UpdateEvent,
    UpdateFailure, UpdateFailureCause, UpdateKey,
};
use aurora_policy::placement::PendingReason;
use aurora_protocol::usage::{ProcessFailure, TaskFiles, TaskSample, UsageReport};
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
                overlap: true,
                ..aurora_model::UpdateSettings::default()
            },
            old_probe: None,
        });
        let event = UpdateEvent {
            at: at(0),
            status,
            user: None,
            message: None,
            failure: Some(UpdateFailure {
                cause: UpdateFailureCause::HostUnreachable,
                instance: 0,
                task: Some(TaskId::new("t0")),
            }),
            waits_for_build: false,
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
            database: None,
            written_file: None,
            last_probe: None,
            build: None,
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
            is_of_round: false,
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

    fn find(&self, kind: ProblemKind) -> Option<Problem> {
        let findings = self.evaluate(0).findings.into_iter();
        findings.map(|it| it.problem).find(|it| it.kind == kind)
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
fn replaced_scheduler_reports_that_it_does_not_lead() {
    let mut cluster = Cluster::new();
    cluster.view.is_outranked = true;
    assert_eq!(cluster.kinds(0), [K::NoLeader]);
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
        cluster.report.disks = vec![DiskSpace {
            path,
            free_bytes,
            total_bytes: 1_000 * GB,
            ..DiskSpace::default()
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
fn lack_of_inodes_is_reported_with_the_largest_job() {
    let mut cluster = Cluster::new();
    cluster.add_tasks(&[(S::Running, 0, None)]);
    let mut disk = DiskSpace {
        path: "/work".to_owned(),
        free_bytes: 30 * GB,
        total_bytes: 40 * GB,
        free_inodes: 200_000,
        total_inodes: 1_000_000,
        largest_task: Some(TaskFiles {
            task: TaskId::new("t0"),
            bytes: 0,
            count: 700_000,
        }),
    };
    cluster.report.disks = vec![disk.clone()];
    assert_eq!(cluster.kinds(0), []);
    disk.free_inodes = 90_000;
    cluster.report.disks = vec![disk];
    assert_eq!(
        cluster.find(K::LowDisk).unwrap().summary,
        "a is low on inodes: 90000 of 1000000 free; a task of r/e/j has 0 B in 700000 files"
    );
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
fn flags_differ_only_between_schedulers_that_report_them() {
    let mut cluster = Cluster::new();
    cluster.set_members(&[true; 3]);
    let mut report = |member: &str, name: &str, value: &str| {
        let flags = [(name.to_owned(), value.to_owned())].into();
        cluster.leader.member_flags.insert(member.to_owned(), flags);
        cluster.find(K::FlagsDiffer).and_then(|it| it.detail)
    };
    assert_eq!(report("a", "public_reads", "false"), None);
    assert_eq!(report("b", "newer_flag", "true"), None);
    assert_eq!(
        report("c", "public_reads", "true").unwrap(),
        "-public_reads=false on a; -public_reads=true on c"
    );
    assert_eq!(report("c", "public_reads", "false"), None);
}

#[test]
fn version_skew_names_the_hosts() {
    let mut cluster = Cluster::new();
    cluster.set_agent(true, "2");
    let summary = cluster.evaluate(0).findings.remove(0).problem.summary;
    assert_eq!(summary, "versions differ: 1 on the leader, 2 on a");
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
fn private_network_is_blocked_on_a_host_without_links() {
    for (link_port, is_private, is_blocked) in [
        (None, true, true),
        (None, false, false),
        (Some(1), true, false),
    ] {
        let mut cluster = Cluster::new();
        cluster.set_agent(true, "1");
        let mut agent = cluster.view.agents[0].clone();
        agent.profile.capabilities = [aurora_model::Capability::Runtime].into_iter().collect();
        agent.profile.link_port = link_port;
        cluster.view.agents = vec![agent].into();
        let blocked = crate::expose::blocked_port(&cluster.view, 80, is_private);
        assert_eq!(blocked.is_some(), is_blocked);
    }
}

#[test]
fn unreadable_secret_is_critical_if_a_job_needs_it() {
    use aurora_storage::secrets::{SecretId, StoredSecret};
    let mut cluster = Cluster::new();
    let config = tasks::config("j", |_| {});
    let id = SecretId::new(config.job.role(), config.job.environment(), "db");
    let cipher = Arc::new(SecretCipher::new(&[1; 32]));
    let secret = StoredSecret {
        sealed: cipher.seal(&id, 1, b"value", [0; 12]),
        id,
        version: 1,
        at: at(0),
        user: "ann".to_owned(),
    };
    cluster
        .tables
        .apply(&Op::SetSecret(Arc::new(secret)))
        .unwrap();
    let severity = |cluster: &Cluster| Some(cluster.find(K::SecretsUnreadable)?.severity);
    cluster.leader.secret_cipher = Some(cipher);
    assert_eq!(severity(&cluster), None);
    cluster.leader.secret_cipher = Some(Arc::new(SecretCipher::new(&[2; 32])));
    assert_eq!(severity(&cluster), Some(Severity::Warning));
    let task = tasks::task(0, S::Running, 0, |it| {
        let (name, version) = ("db".to_owned(), 1);
        it.runtime
            .secrets
            .insert("DB".to_owned(), aurora_model::SecretRef { name, version });
    });
    cluster.tables.apply(&Op::RestoreTask(task)).unwrap();
    assert_eq!(severity(&cluster), Some(Severity::Critical));
}

#[test]
fn missing_copies_are_critical_below_a_quorum() {
    let mut cluster = Cluster::new();
    cluster.set_members(&[true, true, true]);
    for (index, expected) in [(1, Severity::Warning), (2, Severity::Critical)] {
        cluster.members[index].problem = Some("lacks 1 Files upload(s)".to_owned());
        assert_eq!(
            cluster.find(K::FilesCopiesMissing).unwrap().severity,
            expected
        );
    }
}

#[test]
fn scheduler_without_a_leader_does_not_advise_a_second_cluster() {
    let mut cluster = Cluster::new();
    cluster.set_members(&[true, false, false]);
    let problem = no_leader(&cluster.members, 2, &cluster.view).problem;
    assert!(problem.summary.starts_with("no leader is known at a:8083"));
    assert!(problem.remedy.contains("firewall") && !problem.remedy.contains("force"));
    cluster.view.replica = crate::EMPTY;
    let problem = no_leader(&[], 1, &cluster.view).problem;
    assert!(problem.remedy.starts_with("If this is the first host"));
}

#[test]
fn long_cause_keeps_its_remedy() {
    let cause = "x".repeat(800) + "; run this";
    assert_eq!(one_line(&cause), cause);
    assert!(one_line(&cause.repeat(2)).ends_with("x..."));
}
