use super::*;
use crate::fixture::{cluster, site, site_with};
use aurora_engine::view::Lifecycle;
use aurora_model::{JobKey, Problem, ProblemKind, ScheduleStatus, Severity, Subject};
use aurora_storage::Op;
use aurora_testkit::{repository, tasks};

fn problem(kind: ProblemKind, subject: Subject) -> Problem {
    Problem {
        kind,
        subject,
        severity: Severity::Critical,
        summary: "private".to_owned(),
        detail: Some("private".to_owned()),
        remedy: String::new(),
        since: Timestamp(0),
    }
}

#[test]
fn scheduler_without_a_leader_reports_that_and_no_stale_jobs() {
    let mut source = cluster();
    Arc::make_mut(&mut source.view).lifecycle = Lifecycle::StoragePrepared;
    let no_leader = problem(ProblemKind::NoLeader, Subject::Cluster);
    let site = site_with(source, |state| {
        state.health.publish(u64::MAX, vec![no_leader])
    });
    let (status, _, text) = site.get(PATH);
    assert_eq!((status, site.get(CLUSTER_PATH).0), (200, 503));
    for line in [
        "aurora_has_leader 0",
        "aurora_cluster_metrics_up 0",
        r#"aurora_problem{kind="no_leader",severity="critical",subject_type="cluster",subject=""} 1"#,
    ] {
        assert!(text.lines().any(|it| it == line), "{line} in {text}");
    }
    assert!(!text.contains("aurora_job_instances") && !text.contains("private"));
}

#[test]
fn unmeasured_usage_is_absent_and_pending_tasks_reserve_nothing() {
    let text = site(cluster()).get(PATH).2;
    let labels =
        r#"{aurora_role="www-data",aurora_environment="prod",aurora_job="web",kind="service"}"#;
    for (name, value) in [
        ("instances_desired", "2"),
        ("instances_running", "1"),
        ("cpu_reserved_cores", "0.25"),
    ] {
        let line = format!("aurora_job_{name}{labels} {value}\n");
        assert!(text.contains(&line), "{line} in {text}");
    }
    let state = labels.replace('}', r#",state="crash_loop"} 1"#);
    assert!(text.contains(&format!("aurora_job_state{state}")), "{text}");
    assert!(!text.contains("aurora_job_cpu_used_cores"));
}

#[test]
fn cardinality_is_limited_and_every_role_and_kind_of_problem_keeps_a_series() {
    let mut source = cluster();
    let mut problems = vec![problem(ProblemKind::NotificationFailed, Subject::Cluster)];
    for index in 0..SUBJECTS_MAX + 5 {
        let role = if index == SUBJECTS_MAX { "z" } else { "r" };
        let job = JobKey::new(role, "e", &format!("j{index}")).unwrap();
        problems.push(problem(ProblemKind::CrashLoop, Subject::Job(job.clone())));
        let task = tasks::task(index, ScheduleStatus::Pending, 0, |it| it.job = job);
        let tables = Arc::make_mut(&mut source.tables);
        tables.apply(&Op::RestoreTask(task)).unwrap();
    }
    let text = site_with(source, |state| state.health.publish(u64::MAX, problems))
        .get(PATH)
        .2;
    for (name, kind, exempt, omitted) in [
        ("job_instances_desired", "job", 0, 6),
        ("problem", "problem", 1, 5),
    ] {
        assert_eq!(
            text.matches(&format!("aurora_{name}{{")).count(),
            SUBJECTS_MAX + exempt
        );
        assert!(text.contains(&format!(
            "aurora_metrics_omitted{{type=\"{kind}\"}} {omitted}\n"
        )));
    }
    assert!(text.contains("aurora_role=\"z\"") && text.contains("subject=\"z/e/"));
    assert!(text.contains("aurora_problem{kind=\"notification_failed\""));
}

#[test]
fn every_kind_of_problem_has_an_alert_rule() {
    let rules = repository().join("packaging/prometheus/aurora.rules.yml");
    let rules = std::fs::read_to_string(rules).unwrap();
    for kind in ProblemKind::ALL {
        let selector = format!("aurora_problem{{kind=\"{}\"}}", kind.name());
        assert!(rules.contains(&selector), "{selector}");
    }
}
