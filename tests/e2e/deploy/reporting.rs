//! Port conflicts, plans, and what the client and webhooks report.

use super::plans::{NEVER_READY, started};
use aurora_harness::world::{World, free_ports, program_for, role, text, wait};
use serde_json::Value;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, UdpSocket};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::sync::mpsc;

fn key(name: &str) -> String {
    format!("local/{}/devel/{name}", role())
}

/// Writes a job file and returns its path. `cmdline` and `attributes` are Python.
fn job_file(world: &World, name: &str, cmdline: &str, attributes: &str) -> String {
    let source = format!(
        "job = Job(cluster='local', role='{}', environment='devel', name='{name}', task=Task(\n\
         processes=[Process(name='main', cmdline={cmdline})], finalization_wait=1,\n\
         resources=Resources(cpu=0.1, ram=64*MB, disk=8*MB)))\n\
         jobs = [job({attributes})]\n",
        role()
    );
    let path = world.path(&format!("{name}.aurora"));
    fs::write(&path, source).unwrap();
    path.display().to_string()
}

/// Runs the client, and checks its exit status and that its output has all `parts`.
#[track_caller]
fn expect(world: &World, args: &[&str], status: i32, parts: &[&str]) -> String {
    let output = world.client(args);
    let all = text(&output);
    assert_eq!(output.status.code(), Some(status), "{args:?}: {all}");
    for part in parts {
        assert!(all.contains(part), "{args:?} lacks {part:?}: {all}");
    }
    all
}

fn history(world: &World, name: &str) -> Vec<Value> {
    let output = world.client(&["job", "history", &key(name), "--json"]);
    serde_json::from_slice(&output.stdout).unwrap_or_default()
}

fn command(world: &World, args: &[&str]) -> Command {
    let mut command = Command::new(program_for(args));
    command.args(args).current_dir(&world.dir);
    command.env("AURORA_CONFIG_ROOT", &world.dir);
    command.env("HOME", &world.dir).stdin(Stdio::null());
    command
}

fn scheduler_only(mut world: World) -> World {
    world.start_scheduler();
    world.wait_for_leader();
    world
}

#[test]
fn ports_of_other_programs_are_skipped_until_released() {
    let mut world = scheduler_only(World::new("ports"));
    let [early, late] = free_ports();
    let _early = UdpSocket::bind(("127.0.0.2", early)).unwrap();
    let mut args = world.agent_args();
    args.retain(|it| !it.starts_with("-resources="));
    args.push(format!(
        "-resources=cpus:4;mem:1024;disk:1024;ports:[{early},{late}]"
    ));
    world.start_agent_as(args);
    wait("the offer", || {
        world
            .get("/offers")
            .is_some_and(|it| it.1.contains("hostname"))
    });
    let holder = TcpListener::bind(("127.0.0.1", late)).unwrap();

    // One failure would roll this update back.
    let attributes = "service=True, update_config=UpdateConfig(watch_secs=0), health_check_config=\
                      HealthCheckConfig(initial_interval_secs=0, min_consecutive_successes=1)";
    let cmdline = "'echo port={{thermos.ports[web]}}; exec sleep 600'";
    let file = job_file(&world, "web", cmdline, attributes);
    let web = key("web");
    expect(&world, &["update", "start", &web, &file], 0, &[]);
    wait("the task to wait for a port", || {
        text(&world.client(&["job", "status", &web])).contains("Insufficient: ports")
    });
    let runs = history(&world, "web");
    let states: Vec<_> = runs.iter().map(|run| &run["state"]).collect();
    assert_eq!(states, ["PENDING", "LOST"]);
    assert_eq!(runs[1]["cause"], "PORT_CONFLICT");
    let reason = runs[1]["reason"].as_str().unwrap();
    assert!(
        reason.starts_with(&format!("Port {late} is in use")),
        "{reason}"
    );

    drop(holder);
    wait("the update", || {
        text(&world.client(&["update", "info", &web])).contains("status: ROLLED_FORWARD")
    });
    wait("the released port", || {
        text(&world.client(&["task", "logs", &web])).contains(&format!("port={late}"))
    });
}

#[test]
fn job_file_with_sets_loads_the_same_every_time() {
    let world = World::new("sets");
    // The loader must stay isolated from the working directory and from PYTHONPATH.
    fs::write(world.path("json.py"), "raise SystemExit('shadowed')").unwrap();
    let cmdline =
        "' '.join({'n%d' % n for n in range(30)}) + __import__('os').environ['PYTHONPATH']";
    let file = job_file(&world, "sets", cmdline, "");
    let load = |seed| {
        let mut command = command(&world, &["job", "inspect", &key("sets"), &file, "--json"]);
        command.env("PYTHONHASHSEED", seed);
        let output = command.env("PYTHONPATH", &world.dir).output().unwrap();
        assert!(output.status.success(), "{}", text(&output));
        text(&output)
    };
    let first = load("1");
    assert!(first.contains(world.dir.to_str().unwrap()), "{first}");
    assert_eq!(load("random"), first);
}

#[test]
fn plan_diff_and_show_cover_cron_jobs() {
    let mut world = scheduler_only(World::new("cron-plans"));
    let job = key("c");
    let file = job_file(&world, "c", "'echo old'", "cron_schedule='5 3 1 1 *'");
    let (plan, diff) = (["job", "plan", &file], ["job", "diff", &job, &file]);
    let show = ["cron", "show", &job];
    expect(
        &world,
        &plan,
        0,
        &["new [0]", "5 3 1 1 *", "aurora cron schedule"],
    );
    expect(&world, &["cron", "schedule", &job, &file], 0, &[]);
    expect(&world, &plan, 0, &["unchanged [0]"]);
    let unchanged = expect(&world, &diff, 0, &[]);
    assert_eq!(
        unchanged,
        "This job update will:\nnot change instances: [0]\n"
    );

    world.kill_scheduler();
    world.flags = vec!["-cron_timezone=Asia/Tokyo".to_owned()];
    let world = scheduler_only(world);
    let kept = "keeps the time zone GMT";
    wait("the scheduler's zone", || {
        text(&world.client(&show)).contains(kept)
    });
    expect(&world, &show, 0, &["Time zone: GMT", "-01-01 03:05:00 GMT"]);
    assert!(
        world
            .scheduler_log()
            .contains("-cron_timezone is Asia/Tokyo")
    );

    job_file(&world, "c", "'echo new'", "cron_schedule='7 4 1 1 *'");
    let changes = ["echo old -> echo new", "5 3 1 1 * -> 7 4 1 1 *", kept];
    let deploy = ["deploy", "--dry-run", &file];
    for is_stopped in [false, true] {
        if is_stopped {
            expect(&world, &["job", "stop", &job], 0, &[]);
        }
        for args in [&plan[..], &diff, &deploy] {
            let output = expect(&world, args, 0, &changes);
            assert_eq!(output.contains("stopped"), is_stopped, "{output}");
        }
    }
    expect(
        &world,
        &show,
        0,
        &["5 3 1 1 *", "Time zone: GMT", "is stopped"],
    );
    expect(
        &world,
        &["cron", "start", &job],
        10,
        &["is stopped", "aurora job start"],
    );
}

/// Accepts webhook requests and sends their bodies to the returned channel.
fn receiver(listener: TcpListener) -> mpsc::Receiver<Value> {
    let (sender, events) = mpsc::sync_channel(16);
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            let head = stream.by_ref().lines().map(Result::unwrap);
            let head: Vec<_> = head.take_while(|line| !line.is_empty()).collect();
            let length = head
                .iter()
                .find_map(|it| it.strip_prefix("content-length: "));
            let body = stream.by_ref().take(length.unwrap().parse().unwrap());
            sender.send(serde_json::from_reader(body).unwrap()).unwrap();
            let response = b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n";
            stream.get_mut().write_all(response).unwrap();
        }
    });
    events
}

#[test]
fn cron_run_without_a_host_is_reported() {
    let mut world = World::new("cron-unplaced");
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let config = serde_json::json!({
        "headers": {}, "timeoutMsec": 30_000, "statuses": ["FAILED"],
        "targetURL": format!("http://{}/", listener.local_addr().unwrap()),
    });
    let path = world.path("webhook.json");
    fs::write(&path, config.to_string()).unwrap();
    world.flags = vec![format!("-webhook_config={}", path.display())];
    let (world, events) = (scheduler_only(world), receiver(listener));
    for policy in ["KILL_EXISTING", "CANCEL_NEW"] {
        let attributes = format!("cron_schedule='0 3 1 1 *', cron_collision_policy='{policy}'");
        let (job, file) = (key(policy), job_file(&world, policy, "'true'", &attributes));
        expect(&world, &["cron", "schedule", &job, &file], 0, &[]);
        for _ in 0..2 {
            expect(&world, &["cron", "start", &job], 0, &[]);
        }
        let event = events
            .recv_timeout(aurora_harness::world::WAIT_TIMEOUT)
            .unwrap();
        let task = &event["task"];
        assert_eq!(task["assignedTask"]["task"]["job"]["name"], policy);
        assert!(
            task["taskEvents"].to_string().contains("found no host"),
            "{event}"
        );
        assert!(event["eventId"].is_string(), "{event}");
    }
    let history = ["cron", "history", &key("KILL_EXISTING")];
    expect(&world, &history, 0, &["FAILED", "found no host"]);
}

#[test]
fn history_shows_actor_and_updates_report_cause() {
    let world = started("history");
    let job = key("s");
    let attributes = "service=True, update_config=UpdateConfig(watch_secs=1)";
    let file = job_file(&world, "s", "'exec sleep 600'", attributes);
    let await_running = |count| {
        wait("the next task", || {
            let runs = history(&world, "s");
            runs.len() >= count && runs[0]["state"] == "RUNNING"
        });
    };
    expect(&world, &["job", "create", &job, &file], 0, &[]);
    await_running(1);
    expect(&world, &["update", "info", &job], 6, &["no earlier update"]);

    let broken = format!("'echo broken-build >&2; exit 3 {NEVER_READY}'");
    job_file(&world, "s", &broken, attributes);
    let cause = ["ROLLED_BACK", "failed with status 3", "| broken-build"];
    expect(
        &world,
        &["update", "start", "--wait", &job, &file],
        4,
        &cause,
    );
    expect(&world, &["update", "info", &job], 0, &cause);

    let script = world.path("after.sh");
    fs::write(&script, "#!/bin/sh\necho \"$1\" >drained\n").unwrap();
    let drain = [
        "admin",
        "host_drain",
        "--post_drain_script=after.sh",
        "--hosts=127.0.0.1",
        "local",
    ];
    let rejected = command(&world, &drain).output().unwrap();
    assert!(
        text(&rejected).contains("not executable"),
        "{}",
        text(&rejected)
    );
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755)).unwrap();
    let output = command(&world, &drain).output().unwrap();
    let drained = fs::read_to_string(world.path("drained"));
    assert_eq!(drained.unwrap_or_else(|_| text(&output)), "127.0.0.1\n");

    let count = history(&world, "s").len();
    expect(
        &world,
        &["admin", "host_activate", "--hosts=127.0.0.1", "local"],
        0,
        &[],
    );
    await_running(count);
    expect(&world, &["job", "killall", "--no-batching", &job], 0, &[]);
    let reasons = ["Killed for job update", "Draining machine", "Killed by"];
    expect(&world, &["job", "history", &job], 0, &reasons);
}

#[test]
fn wait_until_finished_reports_a_failed_job() {
    let world = started("wait-until");
    let run = |name, cmdline, parts: &[&str]| {
        let (job, file) = (key(name), job_file(&world, name, cmdline, ""));
        expect(
            &world,
            &["job", "create", "--wait-until=FINISHED", &job, &file],
            0,
            parts,
        )
    };
    let parts = ["The job failed", "failed with status 3", "| no-table"];
    run("bad", "'echo no-table >&2; exit 3'", &parts);
    assert!(!run("good", "'seq 100000'", &[]).contains("fail"));

    for args in [
        &["task", "logs", &key("good")][..],
        &["job", "list", "local", "--json"],
        &["admin", "get_scheduler", "local"],
        &["scheduler", "--help"],
        &["thermos", "--help"],
        &["log", "--version"],
    ] {
        let full = File::options().write(true).open("/dev/full").unwrap();
        let output = command(&world, args).stdout(full).output().unwrap();
        let error = text(&output);
        assert!(!output.status.success(), "{args:?}: {error}");
        assert!(
            error.contains("cannot write to standard output"),
            "{args:?}: {error}"
        );

        let (_, closed) = std::io::pipe().unwrap();
        let output = command(&world, args).stdout(closed).output().unwrap();
        let error = text(&output);
        assert!(
            output.status.success() && !error.contains("pipe"),
            "{args:?}: {error}"
        );
    }
}

#[test]
fn wait_until_fails_if_no_host_has_the_user() {
    // A non-root agent runs every task as its own user.
    if !aurora_testkit::require_root() {
        return;
    }
    let world = started("no-user");
    let file = job_file(&world, "j", "'true'", "role='no-such-user'");
    let args = [
        "job",
        "create",
        "--wait-until=RUNNING",
        "local/no-such-user/devel/j",
        &file,
    ];
    expect(&world, &args, 4, &["is still pending", "useradd"]);
}

#[test]
fn rejections_name_their_remedy() {
    let world = scheduler_only(World::new("remedies"));
    let volume =
        "container=Mesos(volumes=[Volume(host_path='/a', container_path='/b', mode='RO')])";
    for (environment, attributes, remedy) in [
        (
            "devel",
            "tier='preferred', production=True",
            "aurora_admin set_quota",
        ),
        ("devel", volume, "setting set allow_container_volumes true"),
        (
            "qa",
            "environment='qa'",
            r"setting set allowed_job_environments '^(prod|devel|test|staging\d*)$|qa'",
        ),
    ] {
        let file = job_file(&world, "j", "'true'", attributes);
        let job = key("j").replace("devel", environment);
        expect(&world, &["job", "create", &job, &file], 4, &[remedy]);
        expect(&world, &["deploy", "--dry-run", &file], 10, &[remedy]);
    }
}

#[test]
fn problem_is_reported_from_the_first_moment_after_a_restart() {
    let mut world = started("problem-restart");
    super::plans::deploy(&world, "job('broken', 'false')", &[], 4);
    let is_reported =
        |world: &World| text(&world.client(&["doctor", "--json"])).contains("run_failed");
    wait("the problem", || is_reported(&world));
    // A later change is stored after the problem.
    super::plans::deploy(&world, "job('fine', 'true')", &[], 0);
    for _ in 0..3 {
        world.kill_scheduler();
        world.start_scheduler();
        world.wait_for_leader();
        assert!(is_reported(&world));
    }
}

#[test]
fn failed_deploy_quotes_only_the_failed_process() {
    let world = started("failed-process");
    let task = "task=job.task()(constraints=order('setup', 'main'), processes=[\
                Process(name='setup', cmdline='echo noise >&2'), job.task().processes()[0]])";
    let file = job_file(&world, "two", "'echo reason; exit 3'", task);
    let output = text(&world.client(&["deploy", "--yes", &file]));
    assert!(
        output.contains("stdout of process main:\n  | reason"),
        "{output}"
    );
    assert!(!output.contains("of process setup"), "{output}");
    expect(
        &world,
        &["job", "status", &key("two"), "--json"],
        0,
        &["failedProcess"],
    );
}

#[test]
fn failed_deploy_quotes_each_process_if_several_failed() {
    let world = started("failed-processes");
    let task = "task=job.task()(max_failures=2, processes=[\
                Process(name='other', cmdline='echo noise; echo cause >&2; exit 4'), job.task().processes()[0]])";
    let file = job_file(&world, "two", "'echo reason; exit 3'", task);
    let output = text(&world.client(&["deploy", "--yes", &file]));
    for quote in [
        "stdout of process main:\n  | reason",
        "stderr of process other:\n  | cause",
    ] {
        assert!(output.contains(quote), "{output}");
    }
    assert!(!output.contains("| noise"), "{output}");
}
