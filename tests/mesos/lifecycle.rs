//! The job lifecycle on a Mesos cluster.

use crate::cluster::{Mesos, arguments, start_scheduler, wait_until_registered};
use aurora_harness::job::{self, Outcome, call, create, is_ok, kill, status_of};
use aurora_harness::world::{AURORA, World, exchange, role, wait};
use aurora_testkit::require_root;
use aurora_thrift::Value as _;
use aurora_thrift::api::{
    AssignedTask, ExecutorConfig, Hosts, MaintenanceMode, ResponseResult, RuntimeConfig,
    ScheduleStatus as S, ScheduledTask,
};
use aurora_thrift::protocol::binary::BinaryInput;
use aurora_thrift::service::{MaintenanceStatus, Request};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

pub(crate) fn submit(world: &World, request: &Request) {
    let Outcome::Responded(response) = call(world, request, None) else {
        panic!("the scheduler is not responding");
    };
    assert!(is_ok(&response), "{response:?}");
}

pub(crate) fn count(world: &World, job: &str, status: S) -> usize {
    let tasks = job::tasks(world).unwrap_or_default();
    let of_job = tasks.iter().filter(|task| job::job_of(task) == job);
    of_job.filter(|task| status_of(task) == status).count()
}

pub(crate) fn lines(world: &World, name: &str) -> usize {
    let text = fs::read_to_string(world.path(name)).unwrap_or_default();
    text.lines().count()
}

/// Returns a command that records its start and keeps running.
pub(crate) fn service(world: &World, name: &str) -> String {
    format!("echo $$ >> {}; exec sleep 1000", world.path(name).display())
}

/// Checks that the web UI links to the tasks in `thermos_observer` on the Mesos agent.
fn observe(world: &World, mesos: &Mesos) {
    let args = [
        "observer".to_owned(),
        format!("--mesos-root={}", mesos.agent_dir()),
        "--ip=127.0.0.1".to_owned(),
        format!("--port={}", world.observer_port),
    ];
    let mut observer = world.spawn(Path::new(AURORA), "observer", &args);
    let place = format!("http://localhost:{}", world.observer_port);
    let page = format!("/scheduler/{}/devel/web", job::key("").role.unwrap());
    let (_, page) = world.get(&page).unwrap();
    let links = page
        .split('"')
        .filter_map(|part| part.strip_prefix(&*place));
    let links: BTreeSet<&str> = links.collect();
    let tasks = job::tasks(world).unwrap();
    for id in tasks.iter().map(job::id_of) {
        let leads_there = |link: &&str| link.contains(&id);
        assert!(links.iter().any(leads_there), "no link to {id}: {links:?}");
    }
    for link in links {
        let mut at = link.to_owned();
        wait(link, || {
            let request = format!("GET {at} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
            let Ok((status, head, _)) = exchange(world.observer_port, request.as_bytes()) else {
                return false;
            };
            let mut lines = head.lines().filter_map(|line| line.split_once(": "));
            if let Some((_, next)) = lines.find(|(name, _)| name.eq_ignore_ascii_case("location")) {
                at = next.to_owned();
            }
            status == 200
        });
    }
    observer.kill().unwrap();
    observer.wait().unwrap();
}

fn mode(world: &World) -> Option<MaintenanceMode> {
    let hosts = Hosts {
        host_names: vec!["localhost".to_owned()],
    };
    let request = MaintenanceStatus { hosts: Some(hosts) };
    let request = Request::MaintenanceStatus(Box::new(request));
    let Outcome::Responded(response) = call(world, &request, None) else {
        return None;
    };
    match response.result {
        Some(ResponseResult::MaintenanceStatusResult(found)) => found.statuses.first()?.mode,
        Some(_) | None => None,
    }
}

#[test]
fn host_in_maintenance_schedule_is_drained_and_reactivated() {
    let mut world = World::new("mesos-maintenance");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    start_scheduler(&mut world, &mesos);
    submit(&world, &create("web", 1, true, &service(&world, "starts")));
    wait("the service to run", || {
        count(&world, "web", S::Running) == 1
    });
    mesos.schedule_maintenance(Some(36_000));
    wait("the host to be scheduled for maintenance", || {
        mode(&world) == Some(MaintenanceMode::Scheduled)
    });
    // The master's maintenance status shows that the scheduler accepted the inverse offer.
    wait("the response to the inverse offer", || {
        let request = b"GET /maintenance/status HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        let response = exchange(mesos.master, request);
        response.is_ok_and(|(_, _, body)| String::from_utf8_lossy(&body).contains("ACCEPT"))
    });
    mesos.schedule_maintenance(Some(60));
    wait("the host to be drained", || {
        mode(&world) == Some(MaintenanceMode::Drained)
    });
    wait("the replacement task to be pending", || {
        count(&world, "web", S::Pending) == 1
    });
    mesos.schedule_maintenance(None);
    wait("the service to run again", || {
        count(&world, "web", S::Running) == 1
    });
}

#[test]
fn jobs_run_finish_and_are_killed_on_mesos() {
    let mut world = World::new("mesos-life");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    // A standby master redirects to the leading one.
    mesos.start_standby(&mesos.address);
    let mut args = arguments(&world, &mesos);
    args.retain(|arg| !arg.starts_with("-mesos_master_address"));
    args.push(format!("-mesos_master_address=127.0.0.1:{}", mesos.standby));
    world.start_scheduler_as(args);
    wait_until_registered(&world);
    submit(&world, &create("web", 3, true, &service(&world, "starts")));
    wait("the service to run", || {
        count(&world, "web", S::Running) == 3
    });
    assert_eq!(lines(&world, "starts"), 3);
    observe(&world, &mesos);

    submit(&world, &create("batch", 2, false, "echo done"));
    wait("the batch job to finish", || {
        count(&world, "batch", S::Finished) == 2
    });
    submit(&world, &create("bad", 1, false, "exit 3"));
    wait("the failing job to fail", || {
        count(&world, "bad", S::Failed) == 1
    });
    let tasks = job::tasks(&world).unwrap();
    let bad = tasks
        .iter()
        .find(|task| job::job_of(task) == "bad")
        .unwrap();
    let output = bad
        .task_events
        .iter()
        .filter_map(|event| event.message.as_deref());
    assert!(output.collect::<String>().contains("main"), "{bad:?}");
    let exit_status = |task: &ScheduledTask| task.task_events.last().unwrap().exit_status;
    assert_eq!(exit_status(bad), Some(3));
    let end = bad.task_events.last().unwrap();
    assert_eq!(end.failed_process.as_deref(), Some("main"));
    // No message implies this status, so it came in the label.
    let finished = tasks.iter().find(|task| status_of(task) == S::Finished);
    assert_eq!(exit_status(finished.unwrap()), Some(0));

    submit(&world, &kill("web"));
    wait("the service to terminate", || {
        count(&world, "web", S::Killed) == 3
    });
    // The master treats acknowledged tasks as completed and frees their resources.
    wait("the master to remove the tasks", || {
        let framework = &mesos.state()["frameworks"][0];
        framework["tasks"].as_array().is_some_and(Vec::is_empty)
            && framework["completed_tasks"]
                .as_array()
                .is_some_and(|all| all.len() == 6)
    });
    assert_eq!(lines(&world, "starts"), 3);
}

/// Any executor receives the task in the format that Apache Aurora used.
#[test]
fn custom_executor_receives_complete_task() {
    let mut world = World::new("mesos-custom");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mesos/executor.py");
    let given = world.path("given");
    let config = serde_json::json!([{
        "executor": {
            "name": "Custom",
            "command": {
                "value": format!("./executor.py {}", given.display()),
                "uris": [{"value": program, "executable": true}],
            },
            "resources": [{"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.25}}],
        },
        "task_prefix": "custom-",
    }]);
    fs::write(world.path("executors.json"), config.to_string()).unwrap();
    let mut args = arguments(&world, &mesos);
    let file = world.path("executors.json");
    args.push(format!("-custom_executor_config={}", file.display()));
    world.start_scheduler_as(args);
    wait_until_registered(&world);
    let mut request = create("other", 1, false, "true");
    if let Request::CreateJob(job) = &mut request {
        let task = job.description.as_mut().unwrap().task_config.as_mut();
        task.unwrap().executor_config = Some(ExecutorConfig {
            name: Some("Custom".to_owned()),
            data: Some("anything".to_owned()),
        });
    }
    submit(&world, &request);
    wait("the task to finish", || {
        count(&world, "other", S::Finished) == 1
    });
    let bytes = fs::read(given).unwrap();
    let got = AssignedTask::read(&mut BinaryInput::new(&bytes)).unwrap();
    let task = job::tasks(&world).unwrap().pop().unwrap();
    assert_eq!(Some(got), task.assigned_task);
}

#[test]
fn task_runs_as_its_role_without_access_to_executor_files() {
    if !require_root() {
        return;
    }
    let mut world = World::new("mesos-role");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    start_scheduler(&mut world, &mesos);
    let script = format!(
        r#"exec > {} 2>&1
        id -un
        touch "$HOME/file"
        stat -c '%U %a' ..
        test -w .. && echo writable
        for name in order checkpoint lock control stdout stderr aurora-executor; do
            test -e ../$name || echo missing $name
            if test -r ../$name || test -w ../$name; then echo accessible $name; fi
        done"#,
        world.path("report").display()
    );
    submit(&world, &create("who", 1, false, &script));
    wait("the task to finish", || {
        assert_eq!(count(&world, "who", S::Failed), 0);
        count(&world, "who", S::Finished) == 1
    });
    let report = fs::read_to_string(world.path("report")).unwrap();
    assert_eq!(report, format!("{}\nroot 750\n", role()));
}

#[test]
fn task_gets_env_and_stop_signal_on_timeout() {
    let mut world = World::new("mesos-timeout");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    start_scheduler(&mut world, &mesos);
    let signals = world.path("signals");
    let cmdline = format!(
        "trap 'echo $GREETING >> {}; exit' INT; sleep 1000",
        signals.display()
    );
    let mut request = create("slow", 1, false, &cmdline);
    if let Request::CreateJob(job) = &mut request {
        let description = job.description.as_mut().unwrap();
        let task = description.task_config.as_mut().unwrap();
        let data = task
            .executor_config
            .as_mut()
            .unwrap()
            .data
            .as_mut()
            .unwrap();
        *data = data.replace(r#""cmdline""#, r#""stop_signal":"INT","cmdline""#);
        task.runtime = Some(RuntimeConfig {
            env: [("GREETING".into(), "hello {{mesos.instance}}".into())].into(),
            timeout_secs: 3,
            has_stop_signal: true,
            ..RuntimeConfig::default()
        });
    }
    submit(&world, &request);
    wait("the run to fail", || count(&world, "slow", S::Failed) == 1);
    let tasks = format!("{:?}", job::tasks(&world));
    assert!(tasks.contains("timed out after 3s"), "{tasks}");
    assert_eq!(fs::read_to_string(signals).unwrap(), "hello 0\n");
}
