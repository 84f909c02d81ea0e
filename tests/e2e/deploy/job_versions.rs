//! `aurora status` and the job verbs that need no file, and the length of sandbox paths.

use super::plans::NEVER_READY;
use aurora_harness::job::{id_of, tasks};
use aurora_harness::world::{
    World, client_program, create_shared_dir, free_port, role, text, wait,
};
use serde_json::{Value, json};
use std::fs;
use std::os::unix::fs::FileTypeExt;
use std::process::Command;

const JOBS: &str = r#"
def job(name, cmdline, **more):
  return Job(cluster='local', role='ROLE', environment='devel', name=name,
    update_config=UpdateConfig(batch_size=2, watch_secs=1),
    task=Task(processes=[Process(name='main', cmdline=cmdline)],
              resources=Resources(cpu=0.05, ram=64*MB, disk=8*MB)), **more)

jobs = [
  job('web', 'COMMAND', service=True),
  job('migrate', 'COMMAND'),
  job('nightly', 'COMMAND', cron_schedule='0 3 1 1 *'),
  job('homeless', 'COMMAND', service=True, constraints={'rack': 'none'}),
  job('exposed', 'COMMAND', service=True, expose=[Expose('http', PORT, check='/up')]),
  job('secretive', 'COMMAND', service=True, env={'PW': Secret('db')}),
  job('x' * 150, 'COMMAND'),
]
"#;

/// A cluster, and a free port to expose.
struct Fixture(World, u16);

impl Fixture {
    fn new(name: &str) -> Self {
        let mut world = World::new(name);
        world.start_all();
        Self(world, free_port())
    }

    /// Runs a verb that takes a job and its file, in which the job runs `command`.
    fn submit(&self, verb: &str, name: &str, command: &str) -> bool {
        let file = self.0.path("jobs.aurora");
        let jobs = JOBS
            .replace("ROLE", &role())
            .replace("PORT", &self.1.to_string());
        let jobs = jobs.replace("COMMAND", command);
        fs::write(&file, jobs).unwrap();
        let key = format!("local/{}/devel/{name}", role());
        let mut args: Vec<&str> = verb.split(' ').collect();
        args.extend([&key, file.to_str().unwrap()]);
        self.0.client(&args).status.success()
    }

    fn expect(&self, status: i32, line: &str) -> String {
        let output = self.0.client(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(
            output.status.code(),
            Some(status),
            "{line}: {}",
            text(&output)
        );
        text(&output)
    }

    fn json(&self, line: &str) -> Value {
        let args: Vec<&str> = line.split(' ').chain(["--json"]).collect();
        let output = self.0.client(&args);
        assert!(output.status.success(), "{line}: {}", text(&output));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// Runs a change and returns the job's state, version, running count and desired count.
    fn change(&self, line: &str) -> Value {
        let report = self.json(line);
        let fields = ["state", "version", "running", "desired"];
        fields.iter().map(|it| report[it].clone()).collect()
    }

    fn status(&self, name: &str) -> Value {
        self.json(&format!("status {name}"))[0].clone()
    }
}

#[test]
fn service_is_scaled_reverted_stopped_and_started_by_name() {
    let mut fixture = Fixture::new("job-versions");
    assert!(fixture.submit("update start --wait", "web", "exec sleep 86401"));
    assert!(fixture.submit("update start --wait", "web", "exec sleep 86402"));
    assert_eq!(
        fixture.change("job scale web 2"),
        json!(["active", 2, 2, 2])
    );
    let broken = format!("exit 1 {NEVER_READY}");
    assert!(!fixture.submit("update start --wait", "web", &broken));
    let status = fixture.expect(0, "status");
    assert!(
        status.contains("update to version 3 was rolled back"),
        "{status}"
    );
    assert_eq!(
        (
            status.lines().filter(|it| !it.starts_with(' ')).count(),
            &fixture.status("web")["version"]
        ),
        (2, &json!(2))
    );
    assert_eq!(
        fixture.change("job revert web --yes"),
        json!(["active", 4, 2, 2])
    );
    assert!(
        fixture
            .expect(10, "job revert web")
            .contains("already reverted")
    );
    let versions = fixture.json("job versions web");
    assert_eq!(
        (&versions[0]["reverts_to"], &versions[1]["outcome"]),
        (&json!(1), &json!("rolled_back"))
    );
    assert!(versions[0]["configuration"].to_string().contains("86401"));
    assert!(
        fixture
            .expect(0, "job versions web")
            .contains("4 (current)")
    );
    assert!(
        fixture
            .expect(10, "job revert web 9")
            .contains("versions are 1, 2, 3, 4")
    );
    assert!(
        fixture
            .expect(4, "job revert web 3")
            .contains("rolled back")
    );

    for _ in 0..2 {
        assert_eq!(fixture.change("job stop web"), json!(["stopped", 4, 0, 2]));
    }
    assert_eq!(fixture.status("web")["problems"], json!([]));
    fixture.0.kill_scheduler();
    fixture.0.start_scheduler();
    fixture.0.wait_for_leader();
    assert_eq!(fixture.change("job start web"), json!(["active", 4, 2, 2]));
    assert_eq!(
        fixture.change("job scale web 0"),
        json!(["active", 4, 0, 0])
    );
    assert!(fixture.expect(6, "job stop wbe").contains("web"));
    let log = fixture.0.scheduler_log();
    assert!(
        log.contains(&format!("scaleJob {}/devel/web to 0", role())),
        "{log}"
    );
}

#[test]
fn status_reports_schedules_and_problems() {
    let fixture = Fixture::new("job-status");
    assert!(fixture.expect(0, "status").contains("no jobs"));
    assert!(fixture.submit("cron schedule", "nightly", "exit 3"));
    let flag = fixture.0.path("fixed");
    assert!(fixture.submit(
        "job create",
        "migrate",
        &format!("test -e {}", flag.display())
    ));
    assert!(fixture.submit("job create", "web", "exit 1"));
    assert!(fixture.submit("job create", "homeless", "true"));
    fixture.expect(0, &format!("cron start local/{}/devel/nightly", role()));
    for (name, kind) in [
        ("nightly", "run_failed"),
        ("migrate", "run_failed"),
        ("web", "crash_loop"),
        ("homeless", "pending"),
    ] {
        wait(name, || fixture.status(name)["problems"][0]["kind"] == kind);
    }
    assert!(fixture.status("web")["restarts"].as_i64() >= Some(1));
    assert!(
        fixture
            .expect(4, "job start homeless")
            .contains("does not fit on any host")
    );

    assert!(fixture.expect(4, "job start migrate").contains("failed"));
    fs::write(flag, "").unwrap();
    assert_eq!(fixture.change("job start migrate")[0], "succeeded");

    assert_eq!(fixture.change("job stop nightly")[0], "stopped");
    assert_eq!(fixture.status("nightly")["next_run"], Value::Null);
    assert_eq!(fixture.change("job start nightly")[0], "scheduled");
    assert!(fixture.status("nightly")["next_run"].is_string());
    let table = fixture.expect(0, "status devel");
    assert_eq!(table.lines().filter(|it| !it.starts_with(' ')).count(), 5);
    assert!(table.lines().all(|it| it.len() <= 80), "{table}");
    fixture.expect(6, "status prod");
    let typo = fixture.expect(6, "status nihgtly");
    assert!(typo.contains("did you mean 'nightly'?"), "{typo}");
}

#[test]
fn status_reports_the_port_and_an_instance_that_stops_being_ready() {
    let fixture = Fixture::new("job-unready");
    let root = fixture.0.path("www");
    create_shared_dir(&root);
    fs::write(root.join("up"), "").unwrap();
    let serve = format!(
        "exec python3 -m http.server -d {} {{{{thermos.ports[http]}}}}",
        root.display()
    );
    assert!(fixture.submit("update start --wait", "exposed", &serve));
    let status = || fixture.status("exposed");
    assert_eq!(status()["ports"], json!([fixture.1]));
    wait("no problem", || status()["problems"] == json!([]));
    fs::remove_file(root.join("up")).unwrap();
    wait("unready", || status()["problems"][0]["kind"] == "unready");
    assert_eq!(status()["health"], "down");
}

#[test]
fn starting_instance_shows_its_last_probe_without_log_entries() {
    let fixture = Fixture::new("job-probe");
    let root = fixture.0.path("www");
    create_shared_dir(&root);
    let serve = format!(
        "exec python3 -m http.server -d {} {{{{thermos.ports[http]}}}}",
        root.display()
    );
    assert!(fixture.submit("job create", "exposed", &serve));
    let (key, result) = (format!("{}/devel/exposed", role()), "returned status 404");
    super::plans::await_status(
        &fixture.0,
        &format!("{result}: Error response. Set `check`"),
    );
    assert_eq!(fixture.status("exposed")["health"], "starting");
    let tasks = fixture.expect(0, &format!("job status local/{key}"));
    let lines = Vec::from_iter(tasks.lines().filter(|it| it.contains(result)));
    assert!(
        matches!(lines[..], [it] if it.contains("last probe: ")),
        "{tasks}"
    );
    let page = fixture.0.get(&format!("/scheduler/{key}/0")).unwrap().1;
    assert!(page.contains(result), "{page}");
    fs::write(root.join("up"), "").unwrap();
    wait("health", || {
        fixture.status("exposed")["health"] == "healthy"
    });
    assert!(
        !fixture
            .expect(0, &format!("job status local/{key}"))
            .contains(result)
    );
}

#[test]
fn job_with_a_long_name_binds_a_socket_in_its_sandbox() {
    let fixture = Fixture::new("socket");
    let bind = "mkdir .gunicorn && python3 -c \"import os, socket, sys; \
                [socket.socket(socket.AF_UNIX).bind(it) for it in sys.argv[1:]]\" \
                $(pwd -P)/.gunicorn/gunicorn.ctl $HOME/.s.PGSQL.31000";
    let name = "x".repeat(150);
    assert!(fixture.submit("job create --wait-until=FINISHED", &name, bind));
    assert_eq!(fixture.status(&name)["state"], "succeeded");
    let task = &tasks(&fixture.0).unwrap()[0];
    let sandbox = fixture
        .0
        .path("agent/tasks")
        .join(id_of(task))
        .join("sandbox");
    let socket = fs::metadata(sandbox.join(".gunicorn/gunicorn.ctl")).unwrap();
    assert!(socket.file_type().is_socket());
}

#[test]
fn revert_and_start_keep_the_deployed_secret_value() {
    let fixture = Fixture::new("job-revert-secret");
    let set = |value: &str| {
        let file = fixture.0.path("value");
        fs::write(&file, value).unwrap();
        let output = Command::new(client_program())
            .args(["secret", "set", &format!("local/{}/devel/db", role())])
            .env("AURORA_CONFIG_ROOT", &fixture.0.dir)
            .env("HOME", &fixture.0.dir)
            .stdin(fs::File::open(file).unwrap())
            .output()
            .unwrap();
        assert!(output.status.success(), "{}", text(&output));
    };
    let seen = fixture.0.path("out/seen");
    create_shared_dir(seen.parent().unwrap());
    let deploy = |code: &str| {
        let command = format!("echo {code} $PW > {}; exec sleep 86403", seen.display());
        assert!(fixture.submit("update start --wait", "secretive", &command));
    };
    let runs = |expected: &str| {
        wait(expected, || {
            fs::read_to_string(&seen).unwrap_or_default().trim() == expected
        });
    };
    set("one");
    deploy("old");
    set("two");
    deploy("old");
    deploy("new");
    set("three");
    fixture.expect(0, "job revert secretive 1");
    runs("old two");
    fixture.expect(0, "job stop secretive");
    fs::remove_file(&seen).unwrap();
    assert_eq!(
        fixture.change("job start secretive"),
        json!(["active", 4, 1, 1])
    );
    runs("old two");
}
