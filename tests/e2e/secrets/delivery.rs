//! `env` and `Secret`, from `aurora secret set` to the process.

use crate::ensemble::failover::Ensemble;
use crate::images::containers;
use aurora_harness::engine;
use aurora_harness::job::{id_of, status_of, tasks_with_retries};
use aurora_harness::world::{World, client_program, exchange, processes_below, role, text, wait};
use aurora_thrift::api::ScheduleStatus;
use nix::pty::openpty;
use nix::sys::stat::Mode;
use serde_json::Value;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

/// Part of every secret value. Tasks record values in upper case, so that the leak search does not match their records.
const MARK: &str = "xq7value";
/// The value of a plain variable, which proves that the search covers the right places.
const CONTROL: &str = "xq7plain";

fn key(name: &str) -> String {
    format!("local/{}/devel/{name}", role())
}

fn command(world: &World, line: &str) -> Command {
    let mut command = Command::new(client_program());
    command.args(line.split(' ')).current_dir(&world.dir);
    command
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .env("HOME", &world.dir);
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn run(world: &World, line: &str, input: &str) -> Output {
    let mut child = command(world, line).stdin(Stdio::piped()).spawn().unwrap();
    // It may exit without reading.
    drop(child.stdin.take().unwrap().write_all(input.as_bytes()));
    let output = child.wait_with_output().unwrap();
    assert!(!text(&output).contains(MARK), "{line}: {}", text(&output));
    output
}

fn succeed(world: &World, line: &str, input: &str) -> String {
    let output = run(world, line, input);
    assert!(output.status.success(), "{line}: {}", text(&output));
    text(&output)
}

fn fail(world: &World, line: &str, input: &str) -> String {
    let output = run(world, line, input);
    assert!(!output.status.success(), "{line}: {}", text(&output));
    text(&output)
}

/// Sets the secret `db` to a value that ends in `suffix`.
fn set(world: &World, suffix: &str) -> String {
    let line = format!("secret set -v {}", key("db"));
    succeed(world, &line, &format!("{MARK} {suffix}\n"))
}

/// Writes a service that records its secret at each start, and fails if that ends in `bad`.
fn write_job(world: &World) {
    let starts = world.path("starts").display().to_string();
    let job = format!(
        r#"
line = 'echo "$PW" | tr a-z A-Z >> {starts}; case $PW in *bad) exit 1;; esac; exec sleep 1000'
# The bad version never becomes healthy, so a slow exit cannot outlast the watch.
check = ShellHealthChecker(shell_command='case $PW in *bad) sleep 60;; esac; test -n "$PW" -a -n "$PLAIN"')
jobs = [Service(
  cluster='local', role='{}', environment='devel', name='web',
  env={{'PW': Secret('db'), 'PLAIN': '{CONTROL} {{{{mesos.instance}}}} {{{{thermos.ports[x]}}}}'}},
  health_check_config=HealthCheckConfig(
    health_checker=HealthCheckerConfig(shell=check), initial_interval_secs=0, interval_secs=0.2, timeout_secs=30),
  update_config=UpdateConfig(watch_secs=1),
  task=Task(processes=[Process(name='main', cmdline=line)], resources=Resources(cpu=0.1, ram=32*MB, disk=16*MB)),
)]
"#,
        role()
    );
    fs::write(world.path("web.aurora"), job).unwrap();
}

/// Waits until the service is running and has been started with values that have these suffixes.
fn await_starts(world: &World, expected: &[&str]) {
    wait(&format!("the starts {expected:?}"), || {
        let starts = fs::read_to_string(world.path("starts")).unwrap_or_default();
        let suffixes = starts.lines().filter_map(|it| it.split(' ').next_back());
        let mut suffixes: Vec<String> = suffixes.map(str::to_lowercase).collect();
        // A failing version may be retried before it is rolled back.
        suffixes.dedup_by(|a, b| a == b && a == "bad");
        let is_running = |task| status_of(task) == ScheduleStatus::Running;
        suffixes == expected && tasks_with_retries(world).iter().any(is_running)
    });
}

fn restart(world: &World) {
    let body = format!(
        r#"{{"job":{{"role":"{}","environment":"devel","name":"web"}},"shardIds":[0]}}"#,
        role()
    );
    let (_, reply) = world
        .post("/apibeta/restartShards", &[], body.as_bytes())
        .unwrap();
    assert!(
        contains(&reply, "\"OK\""),
        "{}",
        String::from_utf8_lossy(&reply)
    );
}

fn contains(bytes: &[u8], text: &str) -> bool {
    String::from_utf8_lossy(bytes).contains(text)
}

pub(crate) fn files_with(directory: &Path, text: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
        let (path, kind) = (entry.path(), entry.file_type().unwrap());
        if kind.is_dir() {
            found.extend(files_with(&path, text));
        } else if kind.is_file() && contains(&fs::read(&path).unwrap_or_default(), text) {
            found.push(path);
        }
    }
    found
}

/// The paths of all routes, with their parameters filled in.
fn routes(task: &str) -> Vec<String> {
    let source = include_str!("../../../src/web/routes/routes.rs");
    let paths = source
        .split('"')
        .filter(|it| it.starts_with('/') && !it.contains(char::is_whitespace));
    let fill = |part| match part {
        ":role" => role(),
        ":environment" => "devel".to_owned(),
        ":job" => "web".to_owned(),
        ":instance" => "0".to_owned(),
        ":host" => "127.0.0.1".to_owned(),
        ":task" => task.to_owned(),
        other => other.to_owned(),
    };
    // These stop the scheduler, or forward to the task.
    let is_page = |it: &&str| {
        !["/quit", "/abort", "/mname/"]
            .iter()
            .any(|start| it.starts_with(start))
    };
    let paths = paths.filter(is_page);
    paths
        .map(|it| it.split('/').map(fill).collect::<Vec<_>>().join("/"))
        .collect()
}

/// Searches routes, API responses, command lines and all files, including logs and backups.
fn assert_no_leak(world: &World) {
    let task = id_of(&tasks_with_retries(world)[0]);
    let mut seen: Vec<(String, Vec<u8>)> = Vec::new();
    for path in routes(&task) {
        seen.push((path.clone(), world.get(&path).unwrap().1.into_bytes()));
    }
    for method in [
        "getTasksStatus",
        "getJobs",
        "getJobSummary",
        "getJobUpdateDetails",
        "listSecrets",
    ] {
        let reply = world.post(&format!("/apibeta/{method}"), &[], br#"{"query":{}}"#);
        seen.push((method.to_owned(), reply.unwrap().1));
    }
    let of_task = [
        "task/ID",
        "rawtask/ID",
        "process/ID/main",
        "browse/ID",
        "j/task?task_id=ID",
    ];
    for path in of_task.iter().chain(&["", "vars"]) {
        let path = path.replace("ID", &task);
        let request = format!("GET /{path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
        seen.push((
            path,
            exchange(world.observer_port, request.as_bytes()).unwrap().2,
        ));
    }
    for pid in processes_below(&world.dir) {
        let read = |name: &str| fs::read(format!("/proc/{pid}/{name}")).unwrap_or_default();
        seen.push((format!("cmdline of {pid}"), read("cmdline")));
        if read("comm").starts_with(b"aurora") {
            // The executor may be root, so it must not apply the job's variables to itself.
            assert!(!contains(&read("environ"), CONTROL));
            seen.push((format!("environment of {pid}"), read("environ")));
        }
    }
    for (place, bytes) in &seen {
        assert!(!contains(bytes, MARK), "{place} exposes a secret");
    }
    assert!(seen.iter().any(|(_, bytes)| contains(bytes, CONTROL)));
    assert_eq!(files_with(&world.dir, MARK), [] as [PathBuf; 0]);
    for place in ["db", "backups", "agent"] {
        assert!(
            !files_with(&world.path(place), CONTROL).is_empty(),
            "{place}"
        );
    }
}

/// Appends all webhook requests to a file that the search covers.
fn record_webhooks(world: &mut World) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}/", listener.local_addr().unwrap());
    let config = format!(r#"{{"headers": {{}}, "targetURL": "{url}", "timeoutMsec": 5000}}"#);
    fs::write(world.path("webhook.json"), config).unwrap();
    world.flags.push(format!(
        "-webhook_config={}",
        world.path("webhook.json").display()
    ));
    let mut record = File::create(world.path("webhooks")).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            drop(
                stream.write_all(
                    b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n",
                ),
            );
            drop(std::io::copy(&mut stream, &mut record));
        }
    });
}

#[test]
fn secrets_reach_tasks_survive_rotation_and_rollback_and_leak_nowhere() {
    let mut world = World::new("job-secrets");
    let audit = format!("-audit_log={}", world.path("audit.log").display());
    world.flags = vec![
        "-log_level=TRACE".into(),
        "-flapping_task_threshold=1ms".into(),
        audit,
    ];
    record_webhooks(&mut world);
    world.start_scheduler();
    world.start_agent_as([world.agent_args(), vec!["-log_level=TRACE".into()]].concat());
    world.wait_for_leader();
    write_job(&world);
    let (web, db) = (key("web"), key("db"));
    let update = format!("update start --wait {web} web.aurora");
    for line in [&update, &format!("job plan {web} web.aurora")] {
        let error = fail(&world, line, "");
        assert!(
            error.contains(&format!("aurora secret set {db}")),
            "{error}"
        );
    }
    assert!(fail(&world, &format!("secret set {db} {MARK}"), "").contains("stdin"));
    assert!(set(&world, "one").contains("is now at version 1"));
    assert!(set(&world, "one").contains("is unchanged at version 1"));
    succeed(&world, &update, "");
    await_starts(&world, &["one"]);

    // Until it is deployed, the job keeps the value it has.
    assert!(set(&world, "two").contains(&format!("  aurora restart --new-secrets {web}\n")));
    restart(&world);
    await_starts(&world, &["one", "one"]);
    succeed(&world, &update, "");
    await_starts(&world, &["one", "one", "two"]);
    set(&world, "bad");
    fail(&world, &update, "");
    await_starts(&world, &["one", "one", "two", "bad", "two"]);

    world.kill_agent();
    world.start_agent();
    fs::write(world.path("show"), "echo $PW $PLAIN | tr a-z A-Z").unwrap();
    let exec = format!("task exec {web}/0 -- sh {}", world.path("show").display());
    wait("the secret in a command", || {
        text(&run(&world, &exec, "")).contains("XQ7VALUE TWO XQ7PLAIN 0 3")
    });
    let listed: Value = serde_json::from_str(&succeed(&world, "secret list --json", "")).unwrap();
    assert_eq!(
        (&listed[0]["version"], &listed[0]["outdated_jobs"][0]),
        (&3.into(), &web.clone().into())
    );
    assert!(fail(&world, &format!("secret remove {db}"), "").contains("devel/web"));
    succeed(&world, "admin scheduler_backup_now local", "");
    assert_no_leak(&world);
    assert!(contains(
        &fs::read(world.path("webhooks")).unwrap(),
        CONTROL
    ));
    let audit = fs::read_to_string(world.path("audit.log")).unwrap();
    assert!(
        audit
            .lines()
            .any(|it| it.contains("setSecret") && it.contains("devel/db")),
        "{audit}"
    );

    succeed(&world, &format!("job killall --no-batching {web}"), "");
    wait("the removal", || {
        run(&world, &format!("secret remove {db}"), "")
            .status
            .success()
    });
    assert_eq!(succeed(&world, "secret list", ""), "No secrets.\n");
}

#[test]
fn cron_runs_get_the_scheduled_secret_also_after_a_failover() {
    let mut ensemble = Ensemble::new("job-secrets-cron");
    ensemble.start_all();
    wait("three members", || ensemble.all_vote());
    let world = ensemble.world.view();
    let uris = world
        .http_ports
        .iter()
        .map(|port| format!("http://127.0.0.1:{port}"));
    let uris = uris.collect::<Vec<_>>().join(",");
    let clusters = serde_json::json!([{"name": "local", "scheduler_uri": uris}]);
    fs::write(world.path("clusters.json"), clusters.to_string()).unwrap();
    write_job(&world);
    let job = fs::read_to_string(world.path("web.aurora")).unwrap();
    let job = job.replace("Service(", "Job(cron_schedule='0 3 1 1 *',");
    fs::write(world.path("web.aurora"), job).unwrap();
    let start = format!("cron start {}", key("web"));
    set(&world, "one");
    succeed(&world, "deploy web.aurora", "");
    succeed(&world, &start, "");
    await_starts(&world, &["one"]);

    // Until it is deployed, the schedule keeps the value it has.
    succeed(&world, &format!("stop {}", key("web")), "");
    set(&world, "two");
    ensemble.kill(ensemble.wait_for_leader());
    succeed(&world, &format!("start {}", key("web")), "");
    succeed(&world, &start, "");
    await_starts(&world, &["one", "one"]);
    succeed(&world, "deploy web.aurora", "");
    succeed(&world, &start, "");
    await_starts(&world, &["one", "one", "two"]);
    set(&world, "three");
    succeed(&world, &format!("restart --new-secrets {}", key("web")), "");
    succeed(&world, &start, "");
    await_starts(&world, &["one", "one", "two", "three"]);
    assert_eq!(files_with(&world.dir, MARK), [] as [PathBuf; 0]);
}

/// Makes a backup, and returns its name.
fn back_up(world: &World) -> String {
    succeed(world, "admin scheduler_backup_now local", "");
    let listed = succeed(world, "admin scheduler_list_backups local", "");
    let name = listed
        .lines()
        .rfind(|it| it.starts_with("scheduler-backup-"));
    name.unwrap().to_owned()
}

/// Restores the backup into an empty log, and returns the command's output.
fn restore(world: &mut World, backup: &str) -> String {
    world.kill_scheduler();
    fs::remove_dir_all(world.path("db")).unwrap();
    let path = format!("--path={}", world.path("db").display());
    assert!(world.log_tool(&["initialize", &path]).status.success());
    world.start_scheduler();
    world.wait_for_leader();
    let line = format!("admin scheduler_restore local {backup} --yes");
    let restoring = command(world, &line).spawn().unwrap();
    assert_eq!(world.join_scheduler(), 0);
    world.start_scheduler();
    let output = restoring.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    text(&output)
}

#[test]
fn restore_needs_the_replica_key_or_the_secrets_again() {
    let mut world = World::new("job-secrets-restore");
    world.start_all();
    write_job(&world);
    set(&world, "one");
    succeed(&world, &format!("job create {} web.aurora", key("web")), "");
    await_starts(&world, &["one"]);
    let backup = &back_up(&world);
    let remedy = format!("aurora secret set {}", key("db"));

    assert!(!restore(&mut world, backup).contains(&remedy));
    restart(&world);
    await_starts(&world, &["one", "one"]);

    fs::remove_file(world.path("replica.key")).unwrap();
    assert!(restore(&mut world, backup).contains(&remedy));
    assert!(succeed(&world, "secret list", "").contains(&remedy));
    wait("the reason", || {
        succeed(&world, &format!("job status {}", key("web")), "").contains(&remedy)
    });
    set(&world, "two");
    await_starts(&world, &["one", "one", "two"]);
    assert!(!succeed(&world, "secret list", "").contains(&remedy));
}

#[test]
fn launch_interrupted_by_an_agent_restart_continues() {
    let mut world = World::new("job-secrets-agent");
    // Blocks the first start.
    let (gate, wrapper) = (world.path("gate"), world.path("wrapper"));
    nix::unistd::mkfifo(&gate, Mode::S_IRWXU).unwrap();
    let (gate_name, executor) = (gate.display(), env!("CARGO_BIN_EXE_aurora-executor"));
    let script =
        format!("#!/bin/sh\n[ -e {gate_name} ] && cat {gate_name}\nexec {executor} \"$@\"\n");
    fs::write(&wrapper, script).unwrap();
    world.flags = vec![format!("-thermos_executor_path={}", wrapper.display())];
    world.start_all();
    write_job(&world);
    set(&world, "one");
    succeed(&world, &format!("job create {} web.aurora", key("web")), "");
    let held = File::options().write(true).open(&gate).unwrap();
    world.kill_agent();
    fs::remove_file(&gate).unwrap();
    drop(held);
    world.start_agent();
    await_starts(&world, &["one"]);
    let tasks = tasks_with_retries(&world);
    assert_eq!(tasks.len(), 1, "{tasks:?}");
}

#[test]
fn secrets_need_a_permission_for_the_whole_environment() {
    let mut world = World::new("job-secrets-access");
    let ini = "[users]\nteam = pw, team\nweb = pw, web\nops = pw, ops\n[roles]\nops = *\n\
        team = thrift.AuroraSchedulerManager:*:shop:prod\nweb = thrift.AuroraSchedulerManager:*:shop:prod:db\n";
    fs::write(world.path("security.ini"), ini).unwrap();
    world.flags = vec![
        "-http_authentication_mechanism=BASIC".into(),
        "-shiro_realm_modules=INI_AUTHNZ".into(),
        format!("-shiro_ini_path={}", world.path("security.ini").display()),
    ];
    world.start_scheduler();
    world.wait_for_leader();
    let log_in = |user: &str| {
        let entry = format!("machine 127.0.0.1 login {user} password pw\n");
        fs::write(world.path(".netrc"), entry).unwrap();
    };
    fail(&world, "secret list", "");
    log_in("ops");
    succeed(&world, "secret set shop/test/db", MARK);
    log_in("team");
    succeed(&world, "secret set shop/prod/db", MARK);
    let listed = succeed(&world, "secret list", "");
    assert!(
        listed.contains("shop/prod/db") && !listed.contains("shop/test"),
        "{listed}"
    );
    for (user, scope) in [("team", "shop/test"), ("web", "shop/prod")] {
        log_in(user);
        for line in [
            "secret set SCOPE/db",
            "secret remove SCOPE/db",
            "secret list SCOPE",
        ] {
            let error = fail(&world, &line.replace("SCOPE", scope), MARK);
            assert!(error.contains("is not permitted"), "{error}");
        }
    }

    log_in("team");
    let shown = set_at_prompt(&world, "shop/prod/db");
    assert!(!contains(&shown, "already use"));
    assert!(contains(&shown, "is unchanged") && !contains(&shown, MARK));
}

#[test]
fn variables_reach_containers_but_not_their_configuration() {
    let Some(engine) = engine::start("job-secrets") else {
        return;
    };
    let world = containers::world("job-secrets-containers", &engine, &[], &[]);
    succeed(
        &world,
        "secret set nobody/devel/db",
        &format!("{MARK}\nline 2\n"),
    );
    let (name, tag) = &engine.image;
    let env = "env={'PW': Secret('db'), 'N': 'n{{mesos.instance}}'}";
    let docker = format!("Docker(image='{name}:{tag}'), {env}");
    let image = format!("Mesos(image=DockerImage(name='{name}', tag='{tag}')), {env}");
    let jobs = [("docker", docker.as_str()), ("image", &image)];
    let file = containers::job_file(&world, "echo ${#PW} $N > seen; exec sleep 1000", &jobs);
    for (name, _) in jobs {
        let task = containers::sleeping(&world, &file, name);
        let exec = [
            "task",
            "exec",
            &task,
            "--",
            "sh",
            "-c",
            "cat seen; echo \"$PW\" $N",
        ];
        wait("the variables", || {
            text(&world.client(&exec)) == format!("16 n0\n{MARK}\nline 2\n n0\n")
        });
    }
    let inspected = engine.docker(&["inspect", &engine.containers()[0]]);
    assert!(
        !inspected.contains(MARK) && !inspected.contains("N=n0"),
        "{inspected}"
    );
    for directory in [&world.dir, &engine.dir] {
        assert_eq!(files_with(directory, MARK), [] as [PathBuf; 0]);
    }
}

/// Types a value at the prompt, and returns what the terminal showed.
fn set_at_prompt(world: &World, name: &str) -> Vec<u8> {
    let pty = openpty(None, None).unwrap();
    let side = || pty.slave.try_clone().unwrap();
    let mut prompt = command(world, &format!("secret set {name}"));
    let mut child = prompt
        .stdin(side())
        .stdout(side())
        .stderr(side())
        .spawn()
        .unwrap();
    drop((prompt, pty.slave));
    let (mut terminal, mut shown) = (File::from(pty.master), Vec::new());
    while !contains(&shown, "(hidden): ") {
        let mut byte = [0];
        terminal.read_exact(&mut byte).unwrap();
        shown.extend(byte);
    }
    terminal.write_all(format!("{MARK}\r").as_bytes()).unwrap();
    // Reading a terminal fails once its last process has exited.
    drop(terminal.read_to_end(&mut shown));
    assert!(child.wait().unwrap().success());
    shown
}

#[test]
fn prompt_warns_before_replacing_a_secret_in_use() {
    let world = crate::deploy::plans::started("secret-in-use");
    let name = crate::deploy::plans::key("db");
    set_at_prompt(&world, &name);
    let job = "job('nightly', 'true', cron_schedule='0 3 * * *', env={'A': Secret('db')})";
    crate::deploy::plans::deploy(&world, job, &[], 0);
    assert!(contains(&set_at_prompt(&world, &name), "already use"));
}

#[test]
fn empty_values_reach_variables_and_files_and_survive_a_restore() {
    let mut world = World::new("job-secrets-empty");
    world.start_all();
    // As Windows saves it: UTF-16 with a byte order mark and CRLF, and no last line ending.
    let lines = "\u{feff}WORKERS=4# one for each core\r\nTOKEN=# off\r\nMAIL=".encode_utf16();
    fs::write(
        world.path("values"),
        Vec::from_iter(lines.flat_map(u16::to_le_bytes)),
    )
    .unwrap();
    succeed(
        &world,
        &format!("secret import local/{}/devel values", role()),
        "",
    );
    let explicit = format!("secret set --empty {}", key("db"));
    for input in ["", "\n"] {
        assert!(fail(&world, &format!("secret set {}", key("db")), input).contains(&explicit));
    }
    assert!(succeed(&world, &explicit, "").contains("is now at version 1"));
    assert!(succeed(&world, &explicit, "").contains("is unchanged"));
    let job = format!(
        r#"
line = 'echo "$WORKERS,${{TOKEN-unset}},${{MAIL-unset}},$URL,$(wc -c < key)" >> {}; exec sleep 1000'
jobs = [Service(
  cluster='local', role='{}', environment='devel', name='web', files=[Secret('db', file='key')],
  env={{'URL': 'a{{{{secret[db]}}}}b', **{{it: Secret(it) for it in ['WORKERS', 'TOKEN', 'MAIL']}}}},
  task=Task(processes=[Process(name='main', cmdline=line)], resources=Resources(cpu=0.1, ram=32*MB, disk=16*MB)),
)]
"#,
        world.path("starts").display(),
        role()
    );
    fs::write(world.path("web.aurora"), job).unwrap();
    succeed(&world, &format!("job create {} web.aurora", key("web")), "");
    await_starts(&world, &["4,,,ab,0"]);
    let backup = back_up(&world);
    assert!(!restore(&mut world, &backup).contains("secret set"));
    restart(&world);
    await_starts(&world, &["4,,,ab,0"; 2]);
}

#[test]
fn restart_applies_new_secrets_like_a_deploy_without_the_job_file() {
    let mut world = World::new("job-secrets-restart");
    world.flags = vec!["-flapping_task_threshold=1ms".into()];
    world.start_all();
    write_job(&world);
    let web = key("web");
    set(&world, "one");
    succeed(&world, "deploy web.aurora", "");
    fs::remove_file(world.path("web.aurora")).unwrap();
    let apply = format!("restart --new-secrets {web}");
    assert!(succeed(&world, &apply, "").contains("Nothing was changed"));
    assert!(fail(&world, &format!("{apply}/0"), "").contains("whole job"));

    let import = format!("secret import --replace local/{}/devel", role());
    assert!(succeed(&world, &import, "db=two").contains(&apply));
    assert!(succeed(&world, &apply, "").contains("version 2"));
    await_starts(&world, &["one", "two"]);
    set(&world, "bad");
    assert!(fail(&world, &apply, "").contains("still the latest"));
    await_starts(&world, &["one", "two", "bad", "two"]);
    succeed(&world, &format!("revert {web}"), "");
    await_starts(&world, &["one", "two", "bad", "two", "one"]);
}

#[test]
fn batch_job_keeps_its_secret_until_it_is_restarted_with_the_new_one() {
    let mut world = World::new("job-secrets-batch");
    world.start_all();
    write_job(&world);
    let job = fs::read_to_string(world.path("web.aurora")).unwrap();
    let job = job
        .replace("Service(", "Job(")
        .replace("exec sleep 1000", "true");
    fs::write(world.path("web.aurora"), job).unwrap();
    let web = key("web");
    set(&world, "bad");
    fail(&world, "deploy web.aurora", "");
    set(&world, "good");
    let apply = format!("restart --new-secrets {web}");
    assert!(fail(&world, &format!("start {web}"), "").contains(&apply));
    fs::write(world.path("show"), "echo $PW | tr a-z A-Z").unwrap();
    let show = format!("run {web} -- sh {}", world.path("show").display());
    assert!(succeed(&world, &show, "").contains("VALUE BAD"));
    assert!(succeed(&world, &apply, "").contains("succeeded, version 2"));
    assert!(succeed(&world, &apply, "").contains("Nothing was changed"));
    let starts = fs::read_to_string(world.path("starts")).unwrap();
    assert_eq!(starts.matches("GOOD").count(), 1, "{starts}");
}
