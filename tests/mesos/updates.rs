//! Updates and cron jobs, through the client.

use crate::cluster::{Mesos, start_scheduler};
use crate::lifecycle::{count, lines};
use aurora_harness::job::key;
use aurora_harness::world::{World, text, wait};
use aurora_thrift::api::ScheduleStatus as S;
use std::fs;

const JOBS: &str = r#"
def task(cmdline):
  return Task(processes=[Process(name='main', cmdline=cmdline)], resources=Resources(cpu=0.05, ram=8*MB, disk=8*MB))

health = HealthCheckConfig(initial_interval_secs=1, interval_secs=0.2, health_checker=HealthCheckerConfig(
  shell=ShellHealthChecker(shell_command='test -e healthy')))

jobs = [
  Service(cluster='local', role='ROLE', environment='devel', name='web', instances=2,
          update_config=UpdateConfig(batch_size=1, watch_secs=1), health_check_config=health, task=task('COMMAND')),
  Job(cluster='local', role='ROLE', environment='devel', name='nightly', cron_schedule='15 3 * * *',
      task=task('echo ran >> RUNS')),
]
"#;

#[test]
fn unhealthy_update_rolls_back_and_cron_job_runs() {
    let mut world = World::new("mesos-updates");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    start_scheduler(&mut world, &mesos);
    let role = key("").role.unwrap();
    let file = world.path("jobs.aurora").display().to_string();
    let client = |status: i32, verb: &str, name: &str, command: &str| {
        let runs = world.path("runs").display().to_string();
        let jobs = JOBS.replace("ROLE", &role).replace("RUNS", &runs);
        fs::write(&file, jobs.replace("COMMAND", command)).unwrap();
        let job = format!("local/{role}/devel/{name}");
        let mut args: Vec<&str> = verb.split(' ').collect();
        args.push(&job);
        args.extend((!command.is_empty()).then_some(&*file));
        let out = world.client(&args);
        assert_eq!(out.status.code(), Some(status), "{verb}: {}", text(&out));
        text(&out)
    };
    let good = format!(
        "echo good >> {}; touch healthy; exec sleep 1000",
        world.path("starts").display()
    );
    client(0, "job create --wait-until=RUNNING", "web", &good);
    let output = client(4, "update start --wait", "web", "exec sleep 1000");
    assert!(output.contains("Current state ROLLED_BACK"), "{output}");
    wait("the old version", || count(&world, "web", S::Running) == 2);
    // The first instance was updated and rolled back; the second was untouched.
    assert_eq!(lines(&world, "starts"), 3);

    client(0, "cron schedule", "nightly", "true");
    client(0, "cron start", "nightly", "");
    wait("the run", || count(&world, "nightly", S::Finished) == 1);
    assert_eq!(lines(&world, "runs"), 1);
}
