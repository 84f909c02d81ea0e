//! `/endpoints` follows health checks and agents, and does not change over restarts.

use aurora_harness::job::{key, status_of, tasks_with_retries};
use aurora_harness::world::{World, create_shared_dir, text, wait};
use aurora_thrift::api::ScheduleStatus;
use std::fs;

/// The version of the list and its number of tasks. `None` while no scheduler serves it.
fn endpoints(world: &World, query: &str) -> Option<(String, usize)> {
    let (_, body) = world.get(&format!("/endpoints{query}"))?;
    let list: serde_json::Value = serde_json::from_str(&body).ok()?;
    let version = list["version"].as_str()?.to_owned();
    Some((version, body.matches("\"task\"").count()))
}

fn wait_for_count(world: &World, what: &str, count: usize) {
    wait(what, || {
        endpoints(world, "").is_some_and(|it| it.1 == count)
    });
}

#[test]
fn endpoints_follow_health_and_agents_but_not_restarts() {
    let mut world = World::new("readiness");
    world.start_all();
    let role = key("").role.unwrap();
    create_shared_dir(&world.path("flags"));
    let (sick, file) = (world.path("flags/sick"), world.path("web.aurora"));
    let job = format!(
        r#"
main = Process(name='main', cmdline='exec sleep 1000 # {{{{thermos.ports[http]}}}}')
check = ShellHealthChecker(shell_command='test ! -e {sick}-{{{{mesos.instance}}}}')
jobs = [Service(cluster='local', role='{role}', environment='devel', name='web', instances=2, announce=Announcer(),
  task=Task(processes=[main], resources=Resources(cpu=0.05, ram=32*MB, disk=8*MB)),
  health_check_config=HealthCheckConfig(interval_secs=0.1, timeout_secs=60, max_consecutive_failures=100000,
    health_checker=HealthCheckerConfig(shell=check)))]
"#,
        sick = sick.display()
    );
    fs::write(&file, job).unwrap();
    let (job, file) = (format!("local/{role}/devel/web"), file.to_str().unwrap());
    let created = world.client(&["job", "create", &job, file]);
    assert!(created.status.success(), "{}", text(&created));
    wait_for_count(&world, "both instances", 2);
    let before = tasks_with_retries(&world);

    let sick = world.path("flags/sick-0");
    fs::write(&sick, "").unwrap();
    wait_for_count(&world, "the sick instance to leave", 1);

    let listed = endpoints(&world, "").unwrap();
    world.kill_agent();
    world.start_agent();
    let unchanged = endpoints(&world, &format!("?wait=2&version={}", listed.0));
    assert_eq!(unchanged.as_ref(), Some(&listed));

    world.kill_scheduler();
    world.flags = vec!["-agent_timeout=4secs".to_owned()];
    world.start_scheduler();
    wait("the agent to report readiness again", || {
        endpoints(&world, "").as_ref() == Some(&listed)
    });

    fs::remove_file(&sick).unwrap();
    wait_for_count(&world, "the instance to recover", 2);
    world.kill_agent();
    wait_for_count(&world, "the dead host to leave", 0);
    world.start_agent();
    wait_for_count(&world, "the host to return", 2);

    let after = tasks_with_retries(&world);
    assert!(
        after
            .iter()
            .all(|it| status_of(it) == ScheduleStatus::Running)
    );
    assert_eq!(before, after, "readiness adds no events");
}
