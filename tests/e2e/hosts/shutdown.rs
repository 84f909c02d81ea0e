//! The order in which a host stops its tasks.

use crate::deploy::plans::{read, run, started};
use crate::images::image_jobs::write_jobs;
use aurora_harness::world::{free_port, role, text, wait};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

#[test]
fn database_stops_after_the_jobs_that_may_use_it() {
    assert_eq!(stop_order(2), "worker\nsite\ndb\n");
}

#[test]
fn slow_job_delays_the_others_but_keeps_their_order() {
    assert_eq!(stop_order(38), "site\ndb\nworker\n");
}

#[test]
fn job_is_not_blamed_while_its_host_stops_it() {
    let world = started("shutdown-blame");
    let source = format!(
        "jobs = [Service(role='{}', name='web', data=Data('d'), expose={}, stop_timeout_secs=600,
                 command='trap : TERM; python3 -m http.server $PORT & while :; do sleep 1; done')]",
        role(),
        free_port()
    );
    run(
        &world,
        &format!("deploy --yes {}", write_jobs(&world, &source)),
        0,
    );
    kill(
        Pid::from_raw(world.agent_pid().cast_signed()),
        Signal::SIGPWR,
    )
    .unwrap();
    let doctor = || text(&world.client(&["doctor"]));
    wait("the problem", || {
        doctor().contains("its agent is stopping or paused")
    });
    let report = doctor();
    assert!(
        !report.contains("cannot start again") && !report.contains("revert"),
        "{report}"
    );
}

fn stop_order(worker_secs: u32) -> String {
    let mut world = started("shutdown-order");
    let source = format!(
        r#"
def job(name, seconds, **fields):
  script = "trap 'sleep %d; echo %s >> {log}; exit' TERM; echo >> {log}.ready; " % (seconds, name)
  if 'expose' in fields:
    script += 'python3 -m http.server $PORT & '
  return Service(role='{role}', name=name, command=script + 'while :; do sleep 0.1; done', **fields,
                 isolate=False, update_config=UpdateConfig(watch_secs=1))
jobs = [job('db', 0, data=Data('db'), expose=Expose('sql', {port})),
        job('site', 1, data=Data('uploads'), expose=Expose('http', {site}, check='/')),
        job('worker', {worker_secs}, stop_timeout_secs=60)]"#,
        log = world.path("stopped").display(),
        role = role(),
        port = free_port(),
        site = free_port(),
    );
    run(
        &world,
        &format!("deploy --yes {}", write_jobs(&world, &source)),
        0,
    );
    wait("the traps", || read(&world, "stopped.ready").len() == 3);
    let (mut scheduler, mut agent) = world.take();
    kill(Pid::from_raw(agent.id().cast_signed()), Signal::SIGPWR).unwrap();
    agent.wait().unwrap();
    scheduler.kill().unwrap();
    scheduler.wait().unwrap();
    read(&world, "stopped")
}
