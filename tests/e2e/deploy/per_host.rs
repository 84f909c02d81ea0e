//! A service with `instances='per-host'`.

use aurora_harness::world::{AURORA, World, role, text, wait};
use std::fs;
use std::path::Path;

#[track_caller]
fn run(world: &World, args: &[&str], succeeds: bool) -> String {
    let output = world.client(args);
    let text = text(&output);
    assert_eq!(output.status.success(), succeeds, "{args:?}: {text}");
    text
}

fn job_file(world: &World, version: &str, service: &str) -> String {
    let (file, role) = (world.path("job.aurora"), role());
    let text = format!(
        "jobs = [Job(cluster='local', role='{role}', environment='prod', name='node', service={service},
           instances='per-host', update_config=UpdateConfig(watch_secs=1), lifecycle=LifecycleConfig(),
           task=Task(processes=[Process(name='main', cmdline='echo {version}; exec sleep 600')],
                     resources=Resources(cpu=0.1, ram=32*MB, disk=16*MB)))]"
    );
    fs::write(&file, text).unwrap();
    file.display().to_string()
}

#[track_caller]
fn wait_for_instances(world: &World, count: usize) {
    let key = format!("local/{}/prod/node", role());
    wait("the instances", || {
        let status = world.client(&["job", "status", &key, "--json"]).stdout;
        let jobs: serde_json::Value = serde_json::from_slice(&status).unwrap();
        let active = jobs[0]["active"].as_array().unwrap();
        active.len() == count && active.iter().all(|it| it["status"] == "RUNNING")
    });
}

#[test]
fn instances_follow_hosts_that_join_and_drain() {
    let mut world = World::new("per-host");
    world.flags.push("-agent_timeout=10secs".to_owned());
    world
        .flags
        .push("-unreachable_agent_grace=10mins".to_owned());
    world.start_all();
    super::plans::await_agent(&world);
    let batch = job_file(&world, "v1", "False");
    assert!(run(&world, &["deploy", &batch], false).contains("a batch or cron job"));
    let direct = job_file(
        &world,
        "v1",
        "True, expose=[Expose('peer', 2380, target=2380)]",
    );
    let plan = run(&world, &["deploy", "--dry-run", &direct], true);
    assert!(plan.contains("port 2380: instances that connect"), "{plan}");
    let file = job_file(&world, "v1", "True");
    assert!(run(&world, &["deploy", &file], true).contains("1 instance, one per host"));

    let mut args = world.agent_args();
    let replaced = ["-work_dir", "-observer_port", "-hostname"];
    args.retain(|it| !replaced.iter().any(|flag| it.starts_with(flag)));
    args.extend([
        format!("-work_dir={}", world.path("second").display()),
        "-observer_port=0".to_owned(),
        "-hostname=localhost".to_owned(),
    ]);
    let mut second = world.spawn(Path::new(AURORA), "second", &args);
    wait_for_instances(&world, 2);
    let plan = run(&world, &["deploy", &file], true);
    assert!(
        plan.contains("unchanged") && plan.contains("2 instances"),
        "{plan}"
    );
    assert!(run(&world, &["job", "scale", "node", "3"], false).contains("per-host"));

    run(&world, &["host", "drain", "localhost"], true);
    wait_for_instances(&world, 1);
    run(&world, &["deploy", &job_file(&world, "v2", "True")], true);
    run(&world, &["host", "activate", "localhost"], true);
    wait_for_instances(&world, 2);

    second.kill().unwrap();
    second.wait().unwrap();
    wait("the host to be down", || {
        text(&world.client(&["host", "list"])).contains("dead")
    });
    let status = run(&world, &["status"], true);
    assert!(
        status.contains("healthy") && status.contains(" 1/1 "),
        "{status}"
    );
    run(&world, &["deploy", &job_file(&world, "v3", "True")], true);
    // The deploy has not waited until the dead host's task is given up.
    let key = format!("local/{}/prod/node", role());
    assert!(run(&world, &["job", "status", &key], true).contains("status: KILLING"));
    assert!(run(&world, &["status"], true).contains(" 1/1 "));
}
