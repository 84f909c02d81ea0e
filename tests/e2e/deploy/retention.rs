//! What a host keeps after a job has run, and after it has been removed.

use super::plans::{assert_has, await_agent, run, started};
use crate::images::image_jobs::write_jobs;
use aurora_harness::world::{World, role, text, wait};
use std::fs;
use std::process::Command;
use std::time::Duration;

fn deploy(world: &World, jobs: &str) {
    let source = format!(
        "batch = Job(role='{}', isolate=False, command='true')
cron = batch(cron_schedule='0 3 1 1 *')
jobs = [{jobs}]",
        role()
    );
    run(world, &format!("deploy {}", write_jobs(world, &source)), 0);
}

#[test]
fn output_of_the_last_run_outlives_the_retention() {
    let mut world = World::new("last-run");
    world.start_scheduler();
    let mut args = world.agent_args();
    args.push("-sandbox_keep=15secs".to_owned());
    world.start_agent_as(args);
    await_agent(&world);
    deploy(
        &world,
        "cron(name='monthly', command='echo run $$; false'), cron(name='other', command='date +at-%s%N'),
         batch(name='migrate', command='echo migrated $((6 * 7))')",
    );
    let runs = || {
        let output = text(&world.client(&["logs", "--history", "monthly"]));
        output.matches("run ").count()
    };
    for count in [1, 2] {
        wait("the start", || {
            world.client(&["cron", "start", "monthly"]).status.success()
        });
        wait("the run", || {
            text(&world.client(&["cron", "history", "monthly"]))
                .matches("failed")
                .count()
                >= count
        });
    }
    let mut later_run = None;
    wait("a later run of another job to expire", || {
        // The end of any task makes the agent collect garbage.
        world.client(&["cron", "start", "other"]);
        std::thread::sleep(Duration::from_secs(1));
        let output = text(&world.client(&["logs", "--history", "other"]));
        if later_run.is_none() {
            later_run = output
                .split_whitespace()
                .find(|it| it.starts_with("at-"))
                .map(str::to_owned);
        }
        later_run.as_ref().is_some_and(|it| !output.contains(it))
    });
    assert_eq!(runs(), 1);
    assert_has(&run(&world, "logs monthly", 0), &["run "]);
    assert_has(&run(&world, "logs migrate", 0), &["migrated 42"]);
}

#[test]
fn builds_go_with_the_last_job_that_uses_them() {
    let world = started("removed-builds");
    deploy(
        &world,
        "cron(name='a', build='touch shared'), cron(name='b', build='touch shared'),
         cron(name='c', build='touch own')",
    );
    let builds = world.path("agent/builds");
    let has = |name: &str| {
        let found = Command::new("find")
            .arg(&builds)
            .args(["-name", name])
            .output();
        !found.unwrap().stdout.is_empty()
    };
    wait("the agent to learn the jobs", || {
        fs::read_to_string(builds.join("listed-jobs")).is_ok_and(|it| it.contains("/c"))
    });
    assert!(has("shared") && has("own"));
    for job in ["a", "c"] {
        run(&world, &format!("job remove {job}"), 0);
    }
    wait("the removal of one build", || !has("own"));
    assert!(has("shared"));
    run(&world, "job remove b", 0);
    wait("an empty store", || {
        let mut entries = fs::read_dir(&builds).unwrap().flatten();
        entries.all(|it| !it.path().is_dir())
    });
}
