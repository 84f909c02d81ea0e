//! A service whose instances all run on one host.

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
