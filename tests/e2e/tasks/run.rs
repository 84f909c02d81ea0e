//! `aurora run`, and the API of temporary tasks.

use crate::deploy::plans::{
    active, assert_has, await_agent, deploy, key, read, run, spawn_deploy, started,
};
use aurora_harness::job;
use aurora_harness::world::{World, client_program, free_port, role, text, wait};
use aurora_thrift::api::{Build, RuntimeConfig, Temporary};
use aurora_thrift::protocol::plain_json;
use aurora_thrift::service::Request;
use serde_json::Value;
use std::fs::{self, File};
use std::io::Read;
use std::process::{Child, Command, Stdio};

fn command(world: &World, job: &str, script: &str) -> Command {
    let mut command = Command::new(client_program());
    command.args(["run", job, "--", "sh", "-c", script]);
    command
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .env("HOME", &world.dir)
        .stdin(Stdio::null());
    command
}

/// Starts a run that does not end by itself.
fn attach(world: &World, job: &str) -> Child {
    let mut command = command(world, job, "echo; exec sleep 600");
    let mut child = command
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
    child
}

/// Returns the job names of the running temporary tasks.
fn running(world: &World) -> Vec<String> {
    let query = br#"{"query":{"statuses":["RUNNING"]}}"#;
    let (_, body) = world
        .post("/apibeta/getTasksWithoutConfigs", &[], query)
        .unwrap();
    let response: Value = serde_json::from_slice(&body).unwrap();
    let tasks = response["result"]["scheduleStatusResult"]["tasks"]
        .as_array()
        .unwrap();
    let names = tasks
        .iter()
        .filter_map(|it| it["assignedTask"]["task"]["job"]["name"].as_str());
    names
        .filter(|it| it.contains("-run-"))
        .map(str::to_owned)
        .collect()
}

#[test]
fn run_has_the_jobs_files_and_data_but_not_its_processes() {
    let world = started("run-data");
    fs::write(world.path("note"), "uploaded").unwrap();
    let job = |version: u32| {
        format!(
            "service('db', 'echo start >> {{{{dir}}}}/starts; exec python3 -m http.server -b 127.0.0.1 $P', cpu=200,
               files=[Files('note')], data=[Data('pg')], expose=[Expose('http', {})],
               env={{'V': '{version}', 'P': '{{{{thermos.ports[aurora]}}}}'}}, announce=Announcer())",
            free_port()
        )
    };
    deploy(&world, &job(1), &[], 0);
    let mut console = attach(&world, "db");
    deploy(&world, &job(2), &["--yes"], 0);
    assert_eq!(running(&world).len(), 1);
    let pages = ["/endpoints", "/metrics", "/vars"].map(|it| world.get(it).unwrap().1);
    let lists = ["status", "job list local"].map(|it| run(&world, it, 0));
    for listing in pages.iter().chain(&lists) {
        assert!(!listing.contains("db-run-"), "{listing}");
    }
    console.kill().unwrap();
    console.wait().unwrap();

    let script = "echo $V {{mesos.instance}} $(cat note); exit 7";
    let output = command(&world, "db", script).output().unwrap();
    assert_eq!(output.stdout, b"2 0 uploaded\n", "{}", text(&output));
    assert_eq!(output.status.code(), Some(7));

    run(&world, "job stop db", 0);
    let bytes: Vec<u8> = (0..=255).cycle().take(1 << 20).collect();
    fs::write(world.path("backup"), &bytes).unwrap();
    let mut restore = command(&world, "db/0", "cat > {{data[pg]}}/all");
    restore.stdin(File::open(world.path("backup")).unwrap());
    assert!(restore.status().unwrap().success());
    assert!(
        world
            .client(&["run", "db", "cat", "-u", "{{data[pg]}}/all"])
            .stdout
            == bytes
    );
    assert_has(&run(&world, "run db/3 true", 10), &["no instance 3"]);
    assert_has(
        &run(&world, "run db /no-such-program", 127),
        &["cannot run"],
    );
    assert_has(&run(&world, "run db echo {{secret[a]}}", 6), &["secret"]);
    wait("the temporary tasks to end", || running(&world).is_empty());
    assert_eq!(read(&world, "starts"), "start\nstart\n");
}

#[test]
fn permissions_are_those_of_the_job() {
    let mut world = World::new("run-permission");
    let grants =
        ["scheduleCronJob:*", "*:*:prod:a"].map(|it| format!("thrift.AuroraSchedulerManager:{it}"));
    let ini = format!(
        "[users]\ndev = pw, dev\n[roles]\ndev = {}\n",
        grants.join(", ")
    );
    fs::write(world.path("security.ini"), ini).unwrap();
    fs::write(
        world.path(".netrc"),
        "machine 127.0.0.1 login dev password pw\n",
    )
    .unwrap();
    world.flags = vec![
        "-http_authentication_mechanism=BASIC".into(),
        "-shiro_realm_modules=INI_AUTHNZ".into(),
        format!("-shiro_ini_path={}", world.path("security.ini").display()),
    ];
    world.start_all();
    deploy(
        &world,
        "job(it, 'true', cron_schedule='0 3 1 1 *') for it in 'ab'",
        &[],
        0,
    );
    let denied = text(&world.client(&["run", "b", "true"]));
    assert_has(&denied, &[&format!("startRun:{}:prod:b", role())]);
    await_agent(&world);
    let console = attach(&world, "a");
    assert_has(
        &crate::deploy::plans::status_text(&world),
        &["run of", "ago by dev"],
    );
    let temporary = key(&running(&world)[0]);
    run(&world, &format!("task logs {temporary}"), 0);
    run(&world, &format!("job killall {temporary}"), 0);
    assert_has(
        &text(&console.wait_with_output().unwrap()),
        &["was stopped: Killed by dev"],
    );
}

#[test]
fn only_the_scheduler_creates_temporary_tasks() {
    let mut world = World::new("run-api");
    world.start_scheduler();
    world.wait_for_leader();
    let call = |method: &str, runtime: &RuntimeConfig| {
        let Request::CreateJob(mut create) = job::create("web", 1, true, "true") else {
            panic!("another call");
        };
        let description = create.description.as_mut().unwrap();
        description.task_config.as_mut().unwrap().runtime = Some(runtime.clone());
        let (id, body) = (
            [("X-Aurora-Request-Id", method)],
            plain_json::to_bytes(&*create),
        );
        String::from_utf8(
            world
                .post(&format!("/apibeta/{method}"), &id, &body)
                .unwrap()
                .1,
        )
        .unwrap()
    };
    let build = Some(Build {
        command: Some("mkdir out".to_owned()),
        outputs: vec!["out".to_owned()],
        ..Build::default()
    });
    let mut runtime = RuntimeConfig {
        build,
        ..RuntimeConfig::default()
    };
    let first = call("startBuild", &runtime);
    assert_has(&first, &["web-build-"]);
    assert_eq!(call("startBuild", &runtime), first);
    runtime.temporary = Some(Temporary::default());
    assert_has(&call("createJob", &runtime), &["Only the scheduler"]);
}

fn json(world: &World, line: &str) -> Value {
    let args: Vec<_> = line.split(' ').chain(["--json"]).collect();
    serde_json::from_slice(&world.client(&args).stdout).unwrap()
}

fn page(world: &World, name: &str) -> String {
    world
        .get(&format!("/scheduler/{}/prod/{name}", role()))
        .unwrap()
        .1
}

#[test]
fn run_is_shown_and_ended_with_its_job() {
    let world = started("run-stop");
    let jobs = "service('db', 'exec sleep 600', data=[Data('pg')]),
                service('reader', 'exec sleep 600', data=[Data('pg', of='db')])";
    deploy(&world, jobs, &[], 0);
    let mut console = attach(&world, "db");
    assert_has(
        &run(&world, "status", 0),
        &[&format!("run of {}/prod/db: RUNNING on", role())],
    );
    assert_eq!(
        json(&world, "status db")[0]["builds_and_runs"][0]["kind"],
        "run"
    );
    assert_has(&page(&world, "db"), &["Builds and runs", "1 of 1 running"]);
    assert_eq!(active(&world, "db"), ["RUNNING"]);
    assert_eq!(json(&world, "job history db").as_array().unwrap().len(), 1);

    let reader = format!("{}/prod/reader", role());
    assert_has(
        &run(&world, "stop db", 4),
        &[&format!("but its data is still in use by {reader}.")],
    );
    assert_has(&run(&world, "job status db", 0), &["run: ended on"]);
    assert_has(
        &run(&world, "job history db", 0),
        &["BEGAN", "run: ended on"],
    );
    assert!(!console.wait().unwrap().success());
    assert_eq!(json(&world, "stop db")["data_used_by"][0], reader);
    run(&world, "stop reader", 0);

    for end in ["stop db", "job killall db", "remove db --yes"] {
        let mut console = attach(&world, "db");
        assert_eq!(json(&world, "status db")[0]["state"], "stopped");
        assert!(!run(&world, end, 0).contains("in use"), "{end}");
        let status = json(&world, &format!("job status {}", key("db")));
        assert_eq!(status[0]["builds_and_runs"][0]["state"], "KILLED", "{end}");
        assert!(!console.wait().unwrap().success());
    }
}

#[test]
fn first_build_is_shown_and_ended_before_its_job_exists() {
    let world = started("run-first-build");
    let job = "service('web', 'true', build=Build('exec sleep 600', output='out'))";
    for end in ["stop web", "job killall web", "remove web --yes"] {
        let mut deploy = spawn_deploy(&world, job);
        wait("the build", || {
            run(&world, "status", 0).contains("/prod/web: STARTING")
        });
        assert_has(&run(&world, "status web", 0), &["deploying", "build of"]);
        assert_has(
            &run(&world, "job status web", 0),
            &["Active tasks (0)", "build: STARTING"],
        );
        assert_has(
            &run(&world, "logs web", 6),
            &[&format!("aurora logs {}", key("web-build-"))],
        );
        assert_has(&page(&world, "web"), &["Builds and runs", "do=stop"]);
        run(&world, end, 0);
        assert_has(&run(&world, "status", 0), &["has no jobs"]);
        assert!(!deploy.wait().unwrap().success());
    }
}
