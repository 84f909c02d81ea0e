//! Which hosts a job uses, and what `status` and `doctor` say about that.

use super::commands::agent;
use crate::deploy::plans::{assert_has, key, run, started};
use crate::images::image_jobs::write_jobs;
use aurora_harness::job::{status_of, tasks_with_retries};
use aurora_harness::world::{free_port, role, text, wait};
use aurora_thrift::api::ScheduleStatus;
use std::collections::BTreeSet;

#[test]
fn stacked_service_is_reported_and_the_remedy_spreads_it() {
    let world = started("not-spread");
    let source = format!(
        "job = Service(role='{}', instances=2, command='exec python3 -m http.server $PORT',
              update_config=UpdateConfig(watch_secs=1))
jobs = [job(name='web', expose={}), job(name='bound', command='exec sleep 600', constraints={{'host': '127.0.0.1'}})]",
        role(),
        free_port()
    );
    run(
        &world,
        &format!("deploy --yes {}", write_jobs(&world, &source)),
        0,
    );
    let status = || run(&world, "status", 0);
    assert!(!status().contains("run on host"));
    let _second = agent(&world, "127.0.0.2", world.peer_port);
    let doctor = || text(&world.client(&["doctor"]));
    wait("the problem", || doctor().contains("depends on one host"));
    let remedy = format!("aurora restart {}", key("web"));
    assert_has(
        &Vec::from_iter(doctor().split_whitespace()).join(" "),
        &[&remedy],
    );
    assert!(!doctor().contains("bound"));
    assert_has(&status(), &["all 2 instances run on host 127.0.0.1"]);
    run(&world, remedy.trim_start_matches("aurora "), 0);
    let mut tasks = tasks_with_retries(&world);
    tasks.retain(|it| status_of(it) == ScheduleStatus::Running);
    let hosts = tasks
        .into_iter()
        .filter_map(|it| it.assigned_task?.slave_host);
    assert_eq!(BTreeSet::from_iter(hosts).len(), 2);
    wait("the problem to clear", || {
        !doctor().contains("depends on one host")
    });
}

#[test]
fn cron_job_leaves_a_host_on_which_it_fails_and_that_host_is_named() {
    let world = started("fails-on-host");
    let _second = agent(&world, "127.0.0.2", world.peer_port);
    wait("the second host", || {
        run(&world, "host list", 0).contains("127.0.0.2")
    });
    let source = format!(
        "jobs = [Job(role='{}', name='report', cron_schedule='0 3 29 2 *',
            command='test {{{{mesos.hostname}}}} = 127.0.0.1')]",
        role()
    );
    run(
        &world,
        &format!("deploy --yes {}", write_jobs(&world, &source)),
        0,
    );
    let count = |status| {
        tasks_with_retries(&world)
            .iter()
            .filter(|it| status_of(it) == status)
            .count()
    };
    for runs in 1..=5 {
        run(&world, &format!("cron start {}", key("report")), 0);
        wait("the run", || {
            count(ScheduleStatus::Finished) + count(ScheduleStatus::Failed) == runs
        });
    }
    assert_eq!(count(ScheduleStatus::Failed), 1);
    for command in ["status", "doctor"] {
        let output = text(&world.client(&[command]));
        let words = Vec::from_iter(output.split_whitespace()).join(" ");
        assert_has(
            &words,
            &["failed on host 127.0.0.2, but works on 127.0.0.1"],
        );
    }
}
