//! Records with every operation, field and variant that feature level 5 added.

use super::*;
use crate::{Alert, AlertStatus};
use aurora_model::{NotifyUrl, Problem, ProblemKind, Severity, Subject};

fn alert_ops() -> Vec<Op> {
    let job = JobKey::new("role", "prod", "job").unwrap();
    let alert = |severity, job_url| {
        Op::SetAlert(Arc::new(Alert {
            problem: Problem {
                kind: ProblemKind::CrashLoop,
                subject: Subject::Job(job.clone()),
                severity,
                summary: "summary".into(),
                detail: Some("detail".into()),
                remedy: "remedy".into(),
                since: Timestamp(1_000),
            },
            resolved: Some(Timestamp(2_000)),
            recurrences: 2,
            job_url: Some(job_url),
            job_format: None,
            sent_to_cluster: Some(AlertStatus::Resolved),
            sent_to_job: Some(AlertStatus::Firing),
        }))
    };
    let mut config = TaskConfig::empty(job.clone());
    config.notify = Some(NotifyUrl::Secret("hook".into()));
    let mut ops = vec![
        alert(Severity::Critical, NotifyUrl::Plain("https://chat/".into())),
        alert(Severity::Warning, NotifyUrl::Secret("hook".into())),
        Op::AddTasks {
            config: Arc::new(config),
            tasks: vec![(0, TaskId::new("t-0"))],
            event: event(ScheduleStatus::Pending),
        },
    ];
    let subjects = [
        Subject::Cluster,
        Subject::Member("host:8083".into()),
        Subject::Host("host".into()),
    ];
    let keys = ProblemKind::ALL
        .into_iter()
        .filter(|kind| Alert::level_of(*kind) == 5)
        .zip(subjects.into_iter().cycle());
    ops.extend(keys.map(|(kind, subject)| Op::RemoveAlert { kind, subject }));
    ops
}

fn image_ops() -> Vec<Op> {
    let job = JobKey::new("role", "prod", "job").unwrap();
    let (mut image, mut fixed) = (TaskConfig::empty(job.clone()), TaskConfig::empty(job));
    image.runtime.image_process = Some(aurora_model::ImageProcess {
        entrypoint: Some(Vec::new()),
        command: vec!["serve".into()],
        user: Some("app".into()),
        workdir: Some("/app".into()),
        stop_signal: Some("INT".into()),
        init: None,
    });
    fixed.runtime.expose.push(aurora_model::ExposedPort {
        name: "http".into(),
        port: 8_080,
        is_public: false,
        check: None,
        uses_proxy_protocol: false,
        users: Vec::new(),
        drain_secs: 10,
        target: Some(80),
        is_http: false,
    });
    let add = |config| Op::AddTasks {
        config: Arc::new(config),
        tasks: vec![(0, TaskId::new("t-0"))],
        event: event(ScheduleStatus::Pending),
    };
    vec![add(image), add(fixed)]
}

fn groups() -> Vec<Vec<Op>> {
    vec![alert_ops(), image_ops()]
}

pub(super) fn records() -> Vec<Record> {
    groups().into_iter().map(batch).collect()
}

#[test]
fn every_operation_requires_level_5() {
    for op in groups().concat() {
        assert_eq!(required_level(std::slice::from_ref(&op)), 5, "{op:?}");
    }
}
