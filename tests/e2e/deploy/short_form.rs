//! Jobs without a key, a task or resources.

use super::plans::{assert_has, key, read, run, started};
use aurora_harness::world::{World, create_shared_dir, free_port, free_ports, role, text, wait};
use std::fs;

/// Returns the path of a new job file.
fn write(world: &World, source: &str) -> String {
    let path = world.path("short.aurora");
    fs::write(&path, source).unwrap();
    path.display().to_string()
}

#[test]
fn key_has_defaults_that_references_and_hooks_see() {
    let mut world = World::new("short-key");
    world.start_scheduler();
    world.wait_for_leader();
    let source = "
class Hook:
  def pre_create_job(self, config):
    print('hook in', config.environment())
    config.update_job(config.raw()(ram='40MB'))
    return True
hooks = [Hook()]
job = Job(command='echo {{word[{{environment}}]}}').bind({'word[prod]': 'live', 'word[test]': 'trial'})
jobs = [job(name='a', cron_schedule='0 3 1 1 *'), job(name='b', environment='prod', enable_hooks=True)]";
    let file = write(&world, source);
    let check = |line: &str, status, part: &str| {
        assert_has(&run(&world, &line.replace('@', &file), status), &[part])
    };
    let staged = key("a").replace("/prod/", "/test/");
    check("config list @", 0, &key("a"));
    check("deploy @ a", 0, &key("a"));
    check("deploy @ a --environment test", 0, &staged);
    check("deploy @ --environment test", 6, "/prod/b sets its own");
    check("remove @ --yes --environment test", 0, "/test/a");
    check("deploy @ --dry-run other/test", 0, "local/other/test/a");
    check("job inspect other/test/a @", 0, "echo trial");
    check("job create local/other/prod/b @", 0, "hook in prod");
    check(
        "deploy @ a --bind environment=test",
        6,
        "--environment=test",
    );
    write(
        &world,
        "jobs = [Service(name='w', command='serve :8000', expose=8000)]",
    );
    check("job inspect w @", 0, "Replace 8000 with $PORT");
    write(&world, "jobs = [Service(name='w', command='serve :$PORT')]");
    check("job inspect w @", 0, "sets only with expose");
    write(
        &world,
        "jobs = [Service(cluster='local', role='r', environment='prod', name='w', image='i', expose=8000)]",
    );
    check("job inspect w @", 0, "limit[ram]: none");
    write(
        &world,
        "jobs = [Job(name='w', image='i', entrypoint='a b')]",
    );
    check("job inspect w @", 3, "entrypoint");
    write(
        &world,
        r#"{"name": "j", "command": "echo {{name}} {{role}}"}"#,
    );
    check("config list --read-json @", 0, &key("j"));
    check(
        "job inspect --read-json local/other/test/j @",
        0,
        "echo j other",
    );
}

#[test]
fn command_gets_its_port_its_stop_signal_and_no_limits_or_privileges() {
    let world = started("short-command");
    create_shared_dir(&world.path("out"));
    let server = r"
import os, signal, socket, sys, time
def stop(*_):
  time.sleep(0.3)
  open(sys.argv[1], 'w').write('stopped')
  sys.exit()
signal.signal(signal.SIGTERM, stop)
memory = b'x' * (100 << 20)
assert 'NoNewPrivs:\t1' in open('/proc/self/status').read()
assert int(open('/proc/self/oom_score_adj').read()) > 700
server = socket.socket()
server.bind(('127.0.0.1', int(os.environ['PORT'])))
server.listen()
while True: server.accept()[0].close()";
    fs::write(world.path("server.py"), server).unwrap();
    let source = format!(
        "jobs = [Service(name='web', files='server.py', command='python3 server.py {} && true',
                         expose=Expose('http', {}, http=False), isolate=False, update_config=UpdateConfig(watch_secs=0))]",
        world.path("out/state").display(),
        free_port()
    );
    run(&world, &format!("deploy {}", write(&world, &source)), 0);
    let status = run(&world, "task exec web/0 -- cat /proc/self/status", 0);
    assert_has(&status, &["NoNewPrivs:\t1"]);
    run(&world, "job stop web", 0);
    wait("the cleanup", || read(&world, "out/state") == "stopped");
}

#[test]
fn batch_job_runs_again_after_another_version() {
    let world = started("short-rerun");
    let file = write(&world, "jobs = [Job(name='migrate', command='echo {{v}}')]");
    let deploy = |version| run(&world, &format!("deploy {file} --bind v={version}"), 0);
    assert_has(
        &deploy("a"),
        &[&format!("local/{}/prod/migrate: succeeded", role())],
    );
    deploy("b");
    assert_has(&deploy("a"), &["runs again, because", "migrate: succeeded"]);
    assert_has(&deploy("a"), &["migrate: already succeeded"]);
}

#[test]
fn worker_that_exits_after_its_batch_restarts_without_a_problem() {
    let world = started("short-worker");
    let task = "Task(processes=[Process(name='main', cmdline='sleep 12')],
                     resources=Resources(cpu=0.1, ram=32*MB, disk=32*MB))";
    for fields in [
        format!("name='upstream', task={task}, update_config=UpdateConfig(watch_secs=1)"),
        // No task lasts as long as this watch.
        "name='worker', command='sleep 12', update_config=UpdateConfig(watch_secs=30)".to_owned(),
    ] {
        let file = write(
            &world,
            &format!("jobs = [Service(role='{}', {fields})]", role()),
        );
        run(&world, &format!("deploy {file}"), 0);
    }
    let tasks = |job: &str| text(&world.client(&["job", "status", "--write-json", &key(job)]));
    wait("three batches", || {
        tasks("worker").matches("\"status\": \"FINISHED\"").count() >= 6
    });
    assert!(!tasks("worker").contains("THROTTLED"));
    assert_has(&tasks("upstream"), &["THROTTLED"]);
    // Between two batches, the worker is starting.
    wait("a healthy worker", || {
        run(&world, "status worker", 0).contains("healthy")
    });
}

#[test]
fn advice_for_a_wrong_port_keeps_the_other_fields() {
    let world = started("short-wrong-port");
    let [port, target] = free_ports();
    let server = format!(
        "command='exec python3 -m http.server {target}', health_check_config=HealthCheckConfig(ready_timeout_secs=8)"
    );
    for (expose, fields) in [
        (port.to_string(), "http=True"),
        (
            format!("Expose('http', {port}, public=True, check='/up', drain_secs=3)"),
            "check=\"/up\", public=True, drain_secs=3",
        ),
    ] {
        let advice = format!("Expose('http', {port}, target={target}, {fields})");
        assert_has(
            &failed_deploy(&world, &format!("{server}, expose={expose}")),
            &[&advice],
        );
    }
}

#[test]
fn edition_with_a_capital_letter_is_pointed_out() {
    let world = started("short-capital");
    for (lines, is_warned) in [
        ("Edition = 2", true),
        ("EDITION = 2\nedition = EDITION", false),
    ] {
        let file = write(
            &world,
            &format!(
                "{lines}\njobs = [Job(role='{}', name='a', command='true')]",
                role()
            ),
        );
        let output = run(&world, &format!("deploy --dry-run {file}"), 0);
        assert_eq!(output.contains("write edition = 2"), is_warned, "{output}");
    }
}

/// Deploys a service that fails, and returns the output.
fn failed_deploy(world: &World, fields: &str) -> String {
    let file = write(
        world,
        &format!("jobs = [Service(name='web', isolate=False, {fields})]"),
    );
    let output = world.client(&["deploy", &file]);
    assert!(!output.status.success(), "{fields}");
    text(&output)
}

#[test]
fn first_mistakes_name_their_fix() {
    let world = started("short-mistakes");
    fs::write(world.path("run.sh"), "sleep 600\n").unwrap();
    for (fields, fix) in [
        ("files='run.s', command='true'", "did you mean 'run.sh'?"),
        ("files='run.sh', command='./run.sh'", "chmod +x"),
        ("files='run.sh run.sh', command='true'", "write a list"),
        (
            "files='run.sh', command='echo import absent | python3'",
            "build='COMMAND'",
        ),
        ("command='true', build='false apt-get'", "system packages"),
        ("command='false --port=$port'", "in uppercase"),
        ("files='run.sh', command='python3 main.py'", "--list-files"),
        ("command='. .venv/bin/activate'", "virtual environment"),
        ("command='python3 -c \"input()\"'", "no terminal"),
        ("command='echo listen EADDRINUSE; exit 1'", "expose=8000"),
        (
            "command='true', constraints={'host': 'other'}",
            "aurora host list",
        ),
        ("command='set -u; echo $TOKEN'", "write env="),
        (
            "command='echo getaddrinfo ENOTFOUND db; exit 1'",
            "localhost:PORT",
        ),
    ] {
        // Under load, a failure can take longer than the default watch.
        let fields = format!("{fields}, update_config=UpdateConfig(watch_secs=60)");
        assert_has(&failed_deploy(&world, &fields), &[fix]);
    }
    assert_has(
        &run(&world, "stop short.aurora", 6),
        &["instead of its file"],
    );
}

#[test]
fn deploy_before_initialize_names_that_step() {
    let mut world = World::uninitialized("short-uninitialized");
    world.start_scheduler();
    wait("the port", || {
        world
            .get("/health")
            .is_some_and(|(status, _)| status == 200)
    });
    assert_has(
        &failed_deploy(&world, "command='true'"),
        &["aurora-log initialize"],
    );
}
