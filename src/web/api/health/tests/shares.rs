//! One role's problems do not hide or delay those of others.

use super::*;

fn failing(role: &str, count: usize) -> Vec<Finding> {
    let job = |it| Subject::Job(JobKey::new(role, "e", &format!("j{it}")).unwrap());
    let finding = |it| Finding::new(K::CrashLoop, job(it), role, String::new());
    (0..count).map(finding).collect()
}

fn track(tracker: &mut Tracker, secs: u32, findings: Vec<Finding>, tables: &Tables) {
    let unknown = BTreeSet::new();
    tracker.handle_evaluation(now(secs), Evaluation { findings, unknown }, tables);
}

fn count(tracker: &Tracker, summary: &str) -> usize {
    tracker
        .problems()
        .filter(|it| it.summary == summary)
        .count()
}

#[test]
fn other_roles_and_all_hosts_fit_and_omissions_are_reported() {
    let (mut tracker, tables) = (Tracker::new([], false), Tables::default());
    let host = |it| {
        Finding::new(
            K::HostDown,
            Subject::Host(format!("h{it}")),
            "host",
            String::new(),
        )
    };
    let all = [
        failing("a", 510),
        failing("b", 64),
        (0..600).map(host).collect(),
    ];
    track(&mut tracker, 0, all.concat(), &tables);
    assert_eq!(
        ["a", "b", "host"].map(|it| count(&tracker, it)),
        [500, 63, 600]
    );
    let omitted = "some problems of jobs are not listed: 10 of role a, 1 of role b";
    assert_eq!(count(&tracker, omitted), 1);
    // Resolved alerts make room.
    for secs in [1, 20, 21] {
        track(&mut tracker, secs, failing("b", 100), &tables);
    }
    assert_eq!(
        (count(&tracker, "b"), tracker.problems().count()),
        (100, 100)
    );
}

#[test]
fn hanging_urls_and_a_backlog_delay_no_other_role() {
    let (mut tracker, mut tables) = (Tracker::new([], true), Tables::default());
    let findings = [failing("a", 100), failing("b", 1)].concat();
    for finding in &findings {
        let config = tasks::config("j", |it| {
            it.job = finding.problem.subject.job().unwrap().clone();
            it.notify = Some(NotifyUrl::Secret("hook".to_owned()));
        });
        let config = JobVersion::configuration(&Arc::new(config), 1);
        let version = JobVersion::new(config, "ann", at(0), VersionOutcome::Deployed);
        tables
            .apply(&Op::Version(VersionOp::Put(Arc::new(version))))
            .unwrap();
    }
    track(&mut tracker, 0, findings, &tables);
    let sent = tracker.poll_notifications(now(0).mono);
    let roles: String = sent.iter().map(|it| it.problem.summary.as_str()).collect();
    assert_eq!(
        (&sent[0].receiver, &*roles),
        (&Receiver::Cluster, "baaaaaaaab")
    );
    assert!(tracker.poll_notifications(now(1).mono).is_empty());
}
