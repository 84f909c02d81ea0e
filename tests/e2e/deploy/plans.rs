//! `aurora deploy` with the real binaries.

use crate::ensemble::failover::Ensemble;
use aurora_harness::world::{AURORA, World, client_program, free_port, role, text, wait};
use aurora_testkit::require_root;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use std::fs;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

const PRELUDE: &str = "
def job(name, cmd, cpu=0.1, watch=1, process={}, **more):
  task = Task(processes=[Process(name='main', cmdline=cmd, **process)],
              resources=Resources(cpu=cpu, ram=32*MB, disk=32*MB))
  base = Job(cluster='local', role='{{who}}', environment='prod', name=name, task=task,
             update_config=UpdateConfig(watch_secs=watch))
  return base(**more)
def service(name, cmd='exec sleep 600', **more):
  return job(name, cmd, service=True, **more)
";

pub(crate) fn started(name: &str) -> World {
    let mut world = World::new(name);
    world.start_all();
    await_agent(&world);
    world
}

/// Waits for the first agent. Until then a plan checks no host, and a build has none to run on.
pub(crate) fn await_agent(world: &World) {
    wait("the agent", || {
        world
            .get("/offers")
            .is_some_and(|(_, body)| body.contains("hostname"))
    });
}

/// Ends a command line. The health check on this port fails, so a slow exit cannot outlast the watch of an update.
pub(super) const NEVER_READY: &str = "# {{thermos.ports[health]}}";

/// Writes a job file and returns the command that deploys it. `{{dir}}` is the world's directory.
pub(crate) fn command(world: &World, jobs: &str, more: &[&str]) -> Command {
    let file = world.path("app.aurora");
    fs::write(&file, format!("{PRELUDE}jobs = [{jobs}]\n")).unwrap();
    let mut command = Command::new(client_program());
    command
        .arg("deploy")
        .arg(file)
        .arg(format!("--bind=who={}", role()))
        .arg(format!("--bind=dir={}", world.dir.display()))
        .args(more)
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .env("HOME", &world.dir)
        .stdin(Stdio::null());
    command
}

/// Deploys, checks the exit status, and returns both outputs with runs of spaces collapsed.
#[track_caller]
pub(crate) fn deploy(world: &World, jobs: &str, more: &[&str], status: i32) -> String {
    let output = command(world, jobs, more).output().unwrap();
    let printed = text(&output);
    assert_eq!(output.status.code(), Some(status), "{printed}");
    let words: Vec<&str> = printed.split(' ').filter(|word| !word.is_empty()).collect();
    words.join(" ").replace(&key(""), "")
}

/// Runs the client, checks the exit status, and returns both outputs.
#[track_caller]
pub(crate) fn run(world: &World, line: &str, status: i32) -> String {
    let output = world.client(&line.split(' ').collect::<Vec<_>>());
    assert_eq!(output.status.code(), Some(status), "{}", text(&output));
    text(&output)
}

pub(crate) fn spawn_deploy(world: &World, jobs: &str) -> Child {
    let mut command = command(world, jobs, &[]);
    let piped = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    piped.spawn().unwrap()
}

#[track_caller]
pub(crate) fn assert_has(output: &str, parts: &[&str]) {
    for part in parts {
        assert!(output.contains(part), "no {part:?} in:\n{output}");
    }
}

pub(crate) fn key(name: &str) -> String {
    format!("local/{}/prod/{name}", role())
}

/// The states of a job's active tasks.
pub(crate) fn active(world: &World, name: &str) -> Vec<String> {
    let output = world.client(&["job", "status", &key(name), "--json"]);
    let jobs: Value = serde_json::from_slice(&output.stdout).unwrap();
    let tasks = jobs[0]["active"].as_array().into_iter().flatten();
    tasks
        .map(|task| task["status"].as_str().unwrap().to_owned())
        .collect()
}

pub(crate) fn read(world: &World, name: &str) -> String {
    fs::read_to_string(world.path(name)).unwrap_or_default()
}

#[test]
fn jobs_are_applied_in_order_and_only_when_they_differ() {
    let world = started("deploy-order");
    let app = |version: &str, instances: u32| {
        format!(
            "job('migrate', 'echo migrate {version} >> {{{{dir}}}}/order'),
             service('web', 'echo web {version} >> {{{{dir}}}}/order; exec sleep 600', instances={instances}),
             job('backup', 'true', cron_schedule='0 3 * * *', cron_timezone='Europe/Berlin')"
        )
    };
    let plan = deploy(&world, &app("a", 1), &["--dry-run"], 0);
    let schedule = "schedule backup 0 3 * * * (Europe/Berlin)";
    assert_has(&plan, &["run migrate", "create web 1 instance", schedule]);
    assert!(world.client(&["job", "list", "local"]).stdout.is_empty());

    // A running task may not have executed its first command yet.
    let await_line = |line: &str| wait(line, || read(&world, "order").ends_with(line));
    deploy(&world, &app("a", 1), &[], 0);
    assert_eq!(active(&world, "web"), ["RUNNING"]);
    await_line("web a\n");
    let again = deploy(&world, &app("a", 1), &[], 0);
    assert_has(
        &again,
        &["unchanged migrate", "unchanged web", "unchanged backup"],
    );
    let changed = deploy(&world, &app("b", 1), &[], 0);
    assert_has(&changed, &["update web", "task.processes[main].cmdline"]);
    await_line("web b\n");
    let back = deploy(&world, &app("a", 1), &[], 0);
    assert_has(
        &back,
        &[
            "already succeeded as version 1",
            "latest run was of version 2",
            "--rerun",
        ],
    );
    assert!(!again.contains("Warning"), "{again}");
    await_line("web a\n");
    let expected = "migrate a\nweb a\nmigrate b\nweb b\nweb a\n";
    assert_eq!(read(&world, "order"), expected);

    let output = command(&world, &app("a", 2), &["web", "--json"]).output();
    let report: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
    let jobs = report["jobs"].as_array().unwrap();
    assert_eq!((jobs.len(), &report["status"]), (1, &0.into()), "{report}");
    assert_eq!(
        [&jobs[0]["action"], &jobs[0]["result"]],
        ["scale", "running"]
    );

    let stopped = world.client(&["job", "stop", &key("web")]);
    assert!(stopped.status.success(), "{}", text(&stopped));
    assert_has(&deploy(&world, &app("a", 1), &[], 0), &["start web"]);
    assert_eq!(active(&world, "web"), ["RUNNING"]);
}

#[test]
fn invalid_job_stops_deploy_before_any_change() {
    let world = started("deploy-invalid");
    let existing = "service('web', watch=0), job('tidy', 'true', cron_schedule='0 3 * * *')";
    deploy(&world, existing, &[], 0);
    let invalid =
        "service('new'), job('web', 'true'), service('tidy'), service('big', production=True),
                   job('late', 'true', cron_schedule='61 * * * *'), job('keyed', 'true', env={'K': Secret('nope')})";
    let output = deploy(&world, invalid, &[], 4);
    let kinds = ["aurora job remove web", "aurora job remove tidy"];
    assert_has(&output, &kinds);
    assert_has(&output, &["rejected keyed", "nope"]);
    assert_has(
        &output,
        &[
            "rejected big",
            "quota",
            "rejected late",
            "Nothing was changed",
        ],
    );
    let twice = deploy(&world, "service('new'), service('new')", &[], 3);
    assert_has(&twice, &["occurs 2 times"]);
    let exposed = |name| {
        format!("service('{name}', 'echo {{{{thermos.ports[p]}}}}', expose=[Expose('p', 18000)])")
    };
    let ports = deploy(
        &world,
        &format!("{}, {}", exposed("new"), exposed("b")),
        &[],
        3,
    );
    assert_has(&ports, &["new and b both expose port 18000"]);
    assert_has(
        &deploy(&world, existing, &["wob"], 6),
        &["did you mean 'web'"],
    );
    assert!(active(&world, "new").is_empty());
}

#[test]
fn failure_stops_deploy_with_cause_and_output() {
    let world = started("deploy-failure");
    deploy(&world, "service('web', watch=0)", &[], 0);
    // The service never becomes ready, so the outcome does not depend on the watch time.
    let broken = format!(
        r#"service('web', 'printf "no \\033[1mdatabase\\n" >&2; exit 7 # {{{{thermos.ports[p]}}}}', watch=0,
                   expose=[Expose('p', {})]), service('next')"#,
        free_port()
    );
    let output = deploy(&world, &broken, &[], 4);
    assert_has(
        &output,
        &["status 7", "| no \\x1b[1mdatabase", "was rolled back"],
    );
    assert_has(&output, &["Not deployed: next"]);
    assert_eq!(active(&world, "web"), ["RUNNING"]);
    assert!(active(&world, "next").is_empty());

    let migration = "job('migrate', 'echo bad column >&2; test -e {{dir}}/fixed')";
    assert_has(&deploy(&world, migration, &[], 4), &["| bad column"]);
    fs::write(world.path("fixed"), "").unwrap();
    assert_has(&deploy(&world, migration, &[], 0), &["migrate: succeeded"]);
}

#[test]
fn plan_rejects_a_task_that_fits_no_host() {
    let world = started("deploy-fit");
    deploy(&world, "service('web', watch=0)", &[], 0);
    let reason = "does not fit on any host: Insufficient: CPU (1000 cores requested, at most ";
    for job in ["service('web', cpu=1000)", "job('once', 'true', cpu=1000)"] {
        let output = deploy(&world, job, &[], 4);
        assert_has(&output, &[reason, "Nothing was changed."]);
    }
    assert_eq!(active(&world, "web"), ["RUNNING"]);
    assert!(active(&world, "once").is_empty());
    let cron = "job('nightly', 'true', cpu=1000, cron_schedule='0 3 1 1 *')";
    assert_has(
        &deploy(&world, cron, &[], 0),
        &[
            "Warning: the job currently does not fit",
            "nightly: scheduled",
        ],
    );
    // The job fits an empty host, so the plan accepts it only after a job that may shrink.
    let large = "service('large', cpu=255.95)";
    let output = deploy(&world, large, &["--dry-run"], 4);
    assert_has(&output, &["large does not fit on any host"]);
    let both = format!("service('web', cpu=0.01), {large}");
    let output = deploy(&world, &both, &["--dry-run"], 0);
    assert_has(&output, &["Warning: the job currently does not fit"]);
}

#[test]
fn plan_warns_about_a_finalization_wait_without_effect() {
    let world = started("deploy-stop-timeout");
    let plan = |more: &str| {
        let job =
            format!("service('web', task=service('web').task()(finalization_wait=300){more})");
        deploy(&world, &job, &["--dry-run"], 0)
    };
    assert_has(&plan(""), &["set stop_timeout_secs=300"]);
    assert!(!plan(", stop_timeout_secs=300").contains("finalization_wait"));
}

#[test]
fn plan_warns_about_the_data_of_root() {
    let world = started("deploy-root-data");
    let warns = |more: &str| {
        // A cron job is accepted although no agent runs tasks of root.
        let job = format!("job('dump', 'true', cron_schedule='0 3 1 1 *', {more})");
        deploy(&world, &job, &["--dry-run"], 0).contains("data directories of root")
    };
    assert!(warns("role='root', data=[Data('files')]"));
    assert!(!warns("role='root'") && !warns("data=[Data('files')]"));
}

#[test]
fn plan_warns_about_a_new_stop_timeout_that_a_shutdown_cuts_short() {
    const WARNING: &str = "a host shutdown waits only about four minutes";
    let world = started("deploy-long-stop");
    let warns = |more: &str, options: &[&str]| {
        deploy(&world, &format!("service('web', {more})"), options, 0).contains(WARNING)
    };
    assert!(!warns("stop_timeout_secs=240", &["--dry-run"]));
    assert!(warns("stop_timeout_secs=900", &[]));
    assert!(!warns("stop_timeout_secs=900, priority=1", &["--dry-run"]));
    assert!(warns("stop_timeout_secs=901", &["--dry-run"]));
}

#[test]
fn task_that_is_never_ready_is_rolled_back() {
    let world = started("deploy-stuck");
    let looping = format!(
        "service('loop', 'echo crash {{{{thermos.ports[p]}}}} >&2; exit 1', expose=[Expose('p', {})],
                 process=dict(max_failures=0, min_duration=1))",
        free_port()
    );
    let output = deploy(&world, &looping, &["--timeout=10s"], 9);
    assert_has(
        &output,
        &["is not ready after 10s", "| crash", "no instances"],
    );
}

#[test]
fn explicit_timeout_overrides_the_deadline_of_the_file() {
    let world = started("deploy-deadline");
    let web = |secs: u32| {
        format!(
            "service('web', 'exec sleep 600 # {{{{thermos.ports[p]}}}}', expose=[Expose('p', {})],
                     update_config=UpdateConfig(progress_deadline_secs={secs}))",
            free_port()
        )
    };
    assert_has(&deploy(&world, &web(2), &[], 9), &["not ready after 2s"]);
    assert_has(
        &deploy(&world, &web(20), &["--timeout=3s"], 9),
        &["not ready after 3s"],
    );
    // Each run is started first, so that a slow start cannot be what times out.
    let start = |name: &str, job: &str| {
        let mut first = spawn_deploy(&world, job);
        await_status(&world, name);
        wait("the run", || active(&world, name) == ["RUNNING"]);
        first.kill().unwrap();
        first.wait().unwrap();
    };
    let migration = "job('migrate', 'until [ -e {{dir}}/go ]; do sleep 0.2; done; sleep 4')";
    start("migrate", migration);
    let output = fs::File::create(world.path("attached")).unwrap();
    let mut second = command(&world, migration, &["--timeout=1s"])
        .stderr(output)
        .spawn()
        .unwrap();
    wait("the second deploy", || {
        read(&world, "attached").contains("RUNNING")
    });
    fs::write(world.path("go"), "").unwrap();
    assert!(second.wait().unwrap().success());
    let server = "exec python3 -m http.server {{thermos.ports[p]}}";
    let endless = format!(
        "job('endless', '{server}', expose=[Expose('p', {})])",
        free_port()
    );
    start("endless", &endless);
    assert_has(
        &deploy(&world, &endless, &["--timeout=1s"], 9),
        &["has not finished after 1s", "Service instead of Job"],
    );
    assert_eq!(active(&world, "endless"), ["RUNNING"]);
}

/// Returns the output of `aurora status` without its line breaks and alignment.
pub(crate) fn status_text(world: &World) -> String {
    Vec::from_iter(text(&world.client(&["status"])).split_whitespace()).join(" ")
}

pub(crate) fn await_status(world: &World, part: &str) {
    wait(part, || status_text(world).contains(part));
}

#[test]
fn unchanged_service_that_keeps_failing_fails_the_deploy() {
    let world = started("deploy-unchanged");
    let web = "service('web', 'until [ -e {{dir}}/broken ]; do sleep 0.1; done; sleep 5; exit 1', watch=0)";
    deploy(&world, web, &[], 0);
    fs::write(world.path("broken"), "").unwrap();
    await_status(&world, "status 1");
    let output = deploy(&world, web, &[], 4);
    assert_has(&output, &["keeps trying to run the job"]);
}

#[test]
fn release_whose_process_loops_within_its_task_is_rolled_back() {
    let world = started("deploy-process-loop");
    deploy(&world, "service('web', watch=0)", &[], 0);
    let looping = "service('web', 'echo no flask >&2; exit 1', watch=20, process=dict(max_failures=0, min_duration=1))";
    assert_has(
        &deploy(&world, looping, &[], 4),
        &[
            "is in a crash loop: process main failed",
            "| no flask",
            "rolled back",
        ],
    );
}

#[test]
fn restarts_inside_a_task_are_reported_with_the_failing_process() {
    let world = started("deploy-restarts");
    let web = |cmd: &str, process: &str| {
        let unguarded = "UpdateConfig(watch_secs=0, guarded=False)";
        format!("service('web', '{cmd}', update_config={unguarded}, process=dict({process}))")
    };
    let steady = deploy(
        &world,
        &web("exec sleep 600", "daemon=True, min_duration=1"),
        &[],
        0,
    );
    assert!(!steady.contains("crash loop"), "{steady}");
    let looping = web(
        "echo no flask >&2; exit 1",
        "max_failures=0, min_duration=1",
    );
    // Without a watch, the exit status depends on whether the crashes begin before the deploy ends.
    let start = |jobs: &str| command(&world, jobs, &[]).output().unwrap();
    start(&looping);
    await_status(&world, "crash_loop");
    let output = deploy(&world, &looping, &[], 0);
    assert_has(
        &output,
        &[
            "web: crash_loop",
            "instance 0",
            "process main failed",
            "crash loop",
            "| no flask",
        ],
    );
    let silent = web("exit 0", "daemon=True, min_duration=1");
    start(&silent);
    await_status(&world, "was restarted");
    assert_has(
        &deploy(&world, &silent, &[], 0),
        &["crash loop", "web: running"],
    );

    let two = "job('two', '')(task=SequentialTask(resources=Resources(cpu=0.1, ram=32*MB, disk=32*MB), processes=[
                 Process(name='setup', cmdline='echo harmless >&2'),
                 Process(name='main', cmdline='echo fatal; false')]))";
    let output = deploy(&world, two, &[], 4);
    assert!(
        output.contains("| fatal") && !output.contains("| harmless"),
        "{output}"
    );
}

#[test]
fn plan_checks_permissions_and_lists_shared_problem_once() {
    let mut world = World::new("deploy-access");
    let grant = |what: &str| format!("thrift.AuroraSchedulerManager:{what}");
    let grants = [
        grant("*:*:prod:a"),
        grant("*:*:prod:b"),
        grant("createJob:*:prod:code"),
    ];
    let ini = format!(
        "[users]\ndev = pw, dev\n[roles]\ndev = {}\n",
        grants.join(", ")
    );
    fs::write(world.path("security.ini"), ini).unwrap();
    world.flags = vec![
        "-http_authentication_mechanism=BASIC".into(),
        "-shiro_realm_modules=INI_AUTHNZ".into(),
        format!("-shiro_ini_path={}", world.path("security.ini").display()),
    ];
    world.start_scheduler();
    world.wait_for_leader();
    let jobs = "job('a', 'true', cron_schedule='0 3 * * *'), service('web'), job('once', 'true'),
                job('tidy', 'true', cron_schedule='0 3 * * *'), job('code', 'true', files=[Files('security.ini')])";
    deploy(&world, jobs, &["--dry-run"], 0);
    fs::write(
        world.path(".netrc"),
        "machine 127.0.0.1 login dev password pw\n",
    )
    .unwrap();
    for more in [&["--dry-run"][..], &[]] {
        let output = deploy(&world, jobs, more, 10);
        assert_has(
            &output,
            &[
                "startJobUpdate:",
                "createJob:",
                "scheduleCronJob:",
                "uploadFiles:",
            ],
        );
        assert!(!output.contains("rejected a:"), "{output}");
    }
    assert_has(
        &deploy(&world, jobs, &["a", "--dry-run"], 0),
        &["schedule a"],
    );

    let jobs =
        "service('a', env={'K': Secret('nope')}), job('b', 'true', env={'K': Secret('nope')})";
    let output = deploy(&world, jobs, &[], 10);
    assert_has(&output, &["rejected a, b:"]);
    assert_eq!(output.matches("aurora secret set").count(), 1, "{output}");
}

#[test]
fn revert_and_start_check_ports_and_files_like_a_submission() {
    let mut world = World::new("deploy-stored");
    world.flags = vec![format!("-allow_privileged_ports={}:81", role())];
    // Without an agent, nothing binds the port.
    world.start_scheduler();
    world.wait_for_leader();
    fs::write(world.path("code"), "v1").unwrap();
    let cron = |name: &str, more: &str| {
        format!("job('{name}', 'echo {{{{thermos.ports[p]}}}}', cron_schedule='0 3 1 1 *', {more})")
    };
    let files = "files=[Files('code')]";
    deploy(
        &world,
        &format!("{}, {}", cron("old", files), cron("stopped", files)),
        &[],
        0,
    );
    deploy(&world, &cron("old", ""), &[], 0);
    run(&world, "job stop stopped", 0);
    let web = "service('web', 'echo {{thermos.ports[p]}}', expose=[Expose('p', 81)])";
    deploy(&world, web, &["--timeout=1s"], 9);
    run(&world, "job stop web", 0);

    world.kill_scheduler();
    fs::remove_dir_all(world.path("db/files")).unwrap();
    world.flags.clear();
    world.start_scheduler();
    world.wait_for_leader();
    for line in ["job revert old", "job start stopped"] {
        assert_has(
            &run(&world, line, 10),
            &["Files('code')", "is not uploaded"],
        );
    }
    for line in ["job start web", "job scale web 1"] {
        assert_has(&run(&world, line, 10), &["set allow_privileged_ports"]);
    }
    deploy(&world, &cron("other", files), &[], 0);
    run(&world, "job revert old", 0);
    run(&world, "job start stopped", 0);
}

#[test]
fn flapping_service_is_retried_without_penalty() {
    let mut world = World::new("deploy-flapping");
    world.flags = vec!["-initial_flapping_task_delay=5mins".to_owned()];
    world.start_all();
    let web = "service('web', 'until test -e {{dir}}/broken; do sleep 0.1; done; exit 1', watch=0)";
    deploy(&world, web, &[], 0);
    fs::write(world.path("broken"), "").unwrap();
    wait("the penalty", || active(&world, "web") == ["THROTTLED"]);
    assert_has(&deploy(&world, web, &[], 4), &["unchanged web", "status 1"]);
    fs::remove_file(world.path("broken")).unwrap();
    let output = deploy(&world, web, &[], 0);
    assert!(!output.contains("THROTTLED"), "{output}");
}

#[test]
fn concurrent_deploys_run_a_migration_once() {
    let world = started("deploy-concurrent");
    let jobs = "job('gate', 'until test -e {{dir}}/go; do sleep 0.1; done'),
                job('migrate', 'echo run >> {{dir}}/runs'), service('web'),
                job('backup', 'true', cron_schedule='0 3 * * *', cron_timezone='Asia/Tokyo')";
    let slow = spawn_deploy(&world, jobs);
    wait("the gate", || active(&world, "gate") == ["RUNNING"]);
    deploy(&world, jobs, &["migrate"], 0);
    let mut other = spawn_deploy(&world, jobs);
    let mut plan = std::io::BufReader::new(other.stdout.as_mut().unwrap());
    std::io::BufRead::read_line(&mut plan, &mut String::new()).unwrap();
    fs::write(world.path("go"), "").unwrap();
    for child in [slow, other] {
        let output = child.wait_with_output().unwrap();
        assert!(output.status.success(), "{}", text(&output));
    }
    assert_eq!(read(&world, "runs"), "run\n");
    let shown = world.client(&["cron", "show", &key("backup")]);
    assert_has(&text(&shown), &["0 3 * * * (Asia/Tokyo)"]);

    fs::remove_file(world.path("go")).unwrap();
    let stale = spawn_deploy(&world, &jobs.replace("0.1", "0.2"));
    wait("the gate", || active(&world, "gate") == ["RUNNING"]);
    world.client(&["job", "stop", &key("web")]);
    fs::write(world.path("go"), "").unwrap();
    let output = stale.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(4), "{}", text(&output));
    assert_has(&text(&output), &["web was changed after the plan"]);
}

#[test]
fn interrupted_deploy_names_the_jobs_that_it_did_not_reach() {
    let world = started("deploy-interrupt");
    let mut command = command(&world, "service('web', watch=600), service('next')", &[]);
    let stderr = fs::File::create(world.path("stderr")).unwrap();
    let child = command
        .stdout(Stdio::null())
        .stderr(stderr)
        .spawn()
        .unwrap();
    wait("the update", || active(&world, "web") == ["RUNNING"]);
    // The test runner may have been started with SIGINT ignored.
    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM).unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), None);
    assert_has(
        &read(&world, "stderr"),
        &["has started continues", "Not deployed: next"],
    );
    await_status(&world, "deploying");
}

#[test]
fn interrupted_deploy_resumes_after_failover() {
    let mut ensemble = Ensemble::new("deploy-resume");
    ensemble.start_all();
    ensemble.wait_for_leader();
    wait("all replicas to vote", || ensemble.all_vote());
    let world = ensemble.world.view();
    let uris = world
        .http_ports
        .iter()
        .map(|port| format!("http://127.0.0.1:{port}"));
    let uris = uris.collect::<Vec<_>>().join(",");
    let clusters = serde_json::json!([{"name": "local", "scheduler_uri": uris}]);
    fs::write(world.path("clusters.json"), clusters.to_string()).unwrap();
    let migration = |version: &str| {
        format!(
            "job('migrate', 'echo {version} >> {{{{dir}}}}/runs; until test -e {{{{dir}}}}/go; do sleep 0.1; done')"
        )
    };
    let interrupt = |mut child: Child| {
        child.kill().unwrap();
        child.wait().unwrap();
    };
    let first = spawn_deploy(&world, &migration("a"));
    wait("the run", || read(&world, "runs") == "a\n");
    interrupt(first);
    let other = deploy(&world, &migration("b"), &[], 4);
    assert_has(&other, &["still running with another configuration"]);
    let mut second = spawn_deploy(&world, &migration("a"));
    let plan = std::io::BufReader::new(second.stdout.as_mut().unwrap());
    let mut lines = std::io::BufRead::lines(plan).map(Result::unwrap);
    assert!(lines.any(|line| line.contains("in progress")));
    ensemble.kill(ensemble.wait_for_leader());
    fs::write(world.path("go"), "").unwrap();
    let output = second.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    assert_eq!(read(&world, "runs"), "a\n");

    let web = "service('web', watch=600)";
    let first = spawn_deploy(&world, web);
    wait("the update", || active(&world, "web") == ["RUNNING"]);
    interrupt(first);
    assert_has(&deploy(&world, web, &["--dry-run"], 0), &["wait web"]);
    for other in ["service('web', cpu=0.2)", "service('web', instances=2)"] {
        assert_has(&deploy(&world, other, &[], 4), &["another configuration"]);
    }
    world.client(&["update", "pause", &key("web")]);
    assert_has(&deploy(&world, web, &[], 4), &["aurora update resume web"]);
}

/// Starts an agent that has a user database of its own, and returns the path of its `passwd` file.
fn start_host(world: &World, host: &str) -> (Child, std::path::PathBuf) {
    let passwd = world.path(&format!("passwd-{host}"));
    fs::copy("/etc/passwd", &passwd).unwrap();
    let script = r#"mount --bind "$0" /etc/passwd && exec "$@""#;
    let wrapper = ["-m", "sh", "-c", script, passwd.to_str().unwrap(), AURORA];
    let own = [
        format!("-hostname={host}"),
        format!("-observer_port={}", free_port()),
        format!("-work_dir={}", world.path(host).display()),
    ];
    let name = |flag: &str| flag.split('=').next().map(str::to_owned);
    let mut args = world.agent_args();
    args.retain(|arg| own.iter().all(|flag| name(flag) != name(arg)));
    let args: Vec<String> = wrapper
        .map(str::to_owned)
        .into_iter()
        .chain(args)
        .chain(own)
        .collect();
    (world.spawn(Path::new("unshare"), host, &args), passwd)
}

#[test]
fn hosts_without_the_user_are_skipped_and_named() {
    if !require_root() {
        return;
    }
    let mut world = World::new("deploy-user");
    world.start_scheduler();
    world.wait_for_leader();
    let (mut one, passwd) = start_host(&world, "one");
    let (mut two, _) = start_host(&world, "two");
    wait("both agents", || {
        let vars = world.get("/vars").unwrap_or_default().1;
        vars.contains("outstanding_offers 2")
    });
    let add_user = |name: &str, id: u32| {
        let mut file = fs::File::options().append(true).open(&passwd).unwrap();
        writeln!(file, "{name}:x:{id}:{id}::/tmp:/bin/sh").unwrap();
    };
    add_user("only-on-one", 54_321);
    let output = deploy(
        &world,
        "service('web', role='only-on-one', instances=2, watch=0, data=[Data('d')])",
        &[],
        0,
    );
    assert_has(
        &output,
        &["does not exist on two", "useradd --create-home only-on-one"],
    );

    // A host that was skipped must not keep the pin of the data directory.
    let jobs = "job('once', 'true', role='nowhere', data=[Data('d')]), service('web', role='nowhere', watch=0)";
    let output = deploy(&world, jobs, &[], 4);
    assert_has(
        &output,
        &["does not fit on any host: User nowhere does not exist on one, two"],
    );
    add_user("nowhere", 54_322);
    deploy(&world, jobs, &[], 0);
    for agent in [&mut one, &mut two] {
        agent.kill().unwrap();
        agent.wait().unwrap();
    }
}

#[test]
fn quickstart_without_root_runs_any_role() {
    let world = World::uninitialized("deploy-quickstart");
    // The build directory may be closed to other users.
    for program in [AURORA, env!("CARGO_BIN_EXE_aurora-executor")] {
        let copy = world.dir.join(Path::new(program).file_name().unwrap());
        fs::hard_link(program, &copy)
            .or_else(|_| fs::copy(program, &copy).map(drop))
            .unwrap();
    }
    let user = nix::unistd::User::from_name(&role()).unwrap().unwrap();
    let as_user = |args: &[&str]| {
        let mut command = Command::new(world.path("aurora"));
        command
            .args(args)
            .uid(user.uid.as_raw())
            .gid(user.gid.as_raw())
            .current_dir(&world.dir);
        command
            .env_clear()
            .env("PATH", "/usr/local/bin:/usr/bin:/bin")
            .env("HOME", &world.dir);
        command
    };
    let mut quickstart = as_user(&["quickstart"])
        .arg(format!("--http_port={}", world.http_port))
        .arg(format!("--peer_port={}", world.peer_port))
        .arg(format!("--observer_port={}", world.observer_port))
        .stdout(fs::File::create(world.path("out")).unwrap())
        .spawn()
        .unwrap();
    wait("quickstart", || read(&world, "out").contains("Ctrl-C"));
    let jobs = format!(
        "job('who', 'id -un > {}/who', role='shop')",
        world.dir.display()
    );
    fs::write(
        world.path("app.aurora"),
        format!("{PRELUDE}jobs = [{jobs}]\n"),
    )
    .unwrap();
    let mut client = as_user(&["deploy", "app.aurora"]);
    // An installed cluster file takes precedence over that of quickstart.
    if Path::new("/etc/aurora/clusters.json").exists() {
        let quickstart = world.path(".local/state/aurora/quickstart");
        client.env("AURORA_CONFIG_ROOT", quickstart);
    }
    let output = client.output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    assert_eq!(read(&world, "who").trim(), user.name);
    let pid = Pid::from_raw(quickstart.id().cast_signed());
    kill(pid, Signal::SIGTERM).unwrap();
    quickstart.wait().unwrap();
}
