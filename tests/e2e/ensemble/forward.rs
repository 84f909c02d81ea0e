//! Followers of a protected ensemble serve the local socket and browsers.

use super::failover::{Ensemble, status};
use crate::security::access::curl;
use aurora_harness::world::{AURORA, World, role, text, wait};
use aurora_testkit::require_program;
use nix::sys::signal::Signal;
use nix::unistd::User;
use serde_json::{Value, json};
use std::fs;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

const JOBS: &str = "
run = Process(name='main', cmdline='echo $WORD $(wc -c < app/blob); while sleep 0.2; do echo tick; done')
jobs = [Service(cluster='local', role='ROLE', environment='prod', name='web', files=[Files('app')],
                env={'WORD': Secret('word')}, update_config=UpdateConfig(watch_secs=1),
                task=Task(processes=[run], resources=Resources(cpu=0.1, ram=32*MB, disk=64*MB)))]
";
const BLOB_BYTES: usize = 9 << 20;

/// Writes a project whose upload exceeds the limit of ordinary requests, and a copy of the client that any user
/// can run.
pub(crate) fn prepare(world: &World) {
    let mut rng = aurora_base::rng::Rng::from_seed(1);
    let blob = std::iter::repeat_with(|| rng.next_u64().to_ne_bytes());
    let blob: Vec<[u8; 8]> = blob.take(BLOB_BYTES / 8).collect();
    for directory in ["app", "bin"] {
        fs::create_dir(world.path(directory)).unwrap();
    }
    fs::write(world.path("app/blob"), blob.as_flattened()).unwrap();
    fs::write(world.path("web.aurora"), JOBS.replace("ROLE", &role())).unwrap();
    fs::write(world.path("word"), "swordfish").unwrap();
    // Copy in another process: a descriptor inherited by a concurrent fork would cause ETXTBSY.
    let copy = Command::new("cp")
        .arg(AURORA)
        .arg(world.path("bin"))
        .status();
    assert!(copy.unwrap().success());
}

pub(crate) fn job() -> String {
    format!("local/{}/prod/web", role())
}

/// Runs a command that must succeed, and returns its output.
#[track_caller]
pub(crate) fn succeed(command: &mut Command) -> String {
    let output = command.output().unwrap();
    assert!(output.status.success(), "{command:?}: {}", text(&output));
    text(&output)
}

/// Deploys the project of [`prepare`], and uses logs, exec and cp: six commands.
pub(crate) fn deploy_and_inspect(world: &World, client: impl Fn(&[&str]) -> Command) {
    let secret = format!("local/{}/prod/word", role());
    let word = fs::File::open(world.path("word")).unwrap();
    let output = succeed(client(&["secret", "set", &secret]).stdin(word));
    assert!(!output.contains("without TLS"), "{output}");
    succeed(&mut client(&["deploy", "web.aurora"]));
    // Callers count the client's connections, so it cannot poll.
    wait("the output", || {
        let mut tasks = fs::read_dir(world.path("agent/tasks")).unwrap().flatten();
        tasks.any(|task| {
            let log = fs::read_to_string(task.path().join("sandbox/.logs/main/0/stdout"));
            log.is_ok_and(|it| it.contains("tick"))
        })
    });
    let instance = format!("{}/0", job());
    let logs = succeed(&mut client(&["task", "logs", &instance]));
    assert!(logs.contains(&format!("swordfish {BLOB_BYTES}")), "{logs}");
    let mut exec = client(&["task", "exec", &instance, "--", "cat"]);
    let word = fs::File::open(world.path("word")).unwrap();
    assert_eq!(succeed(exec.stdin(word)), "swordfish");
    succeed(&mut client(&[
        "task",
        "cp",
        "word",
        &format!("{instance}:copy"),
    ]));
    succeed(&mut client(&[
        "task",
        "cp",
        &format!("{instance}:copy"),
        "back",
    ]));
    assert_eq!(fs::read_to_string(world.path("back")).unwrap(), "swordfish");
}

fn socket(ensemble: &Ensemble, index: usize) -> PathBuf {
    ensemble.world.path(&format!("socket{index}"))
}

/// The client of an unprivileged user on the host of a member.
fn client(ensemble: &Ensemble, index: usize, args: &[&str]) -> Command {
    let world = &ensemble.world;
    let uri = format!("http://127.0.0.1:{}", ensemble.members[index].http);
    let clusters = json!([{"name": "local", "scheduler_uri": uri}]);
    fs::write(world.path("clusters.json"), clusters.to_string()).unwrap();
    let user = User::from_name(&role()).unwrap().unwrap();
    let mut command = Command::new(world.path("bin/aurora"));
    command.args(args).current_dir(&world.dir);
    command.uid(user.uid.as_raw()).gid(user.gid.as_raw());
    command
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .env("HOME", &world.dir);
    command.env("AURORA_SCHEDULER_SOCKET", socket(ensemble, index));
    command
}

fn audit_entry(ensemble: &Ensemble, index: usize, method: &str) -> Value {
    let mut found = None;
    wait("the audit entry", || {
        let log = fs::read_to_string(ensemble.world.path(&format!("audit{index}"))).unwrap();
        let mut entries = log.lines().filter_map(|it| serde_json::from_str(it).ok());
        found = entries.find(|it: &Value| it["method"] == method);
        found.is_some()
    });
    found.unwrap()
}

#[test]
fn follower_serves_local_users_and_browsers_during_failover() {
    if require_program("curl").is_none() {
        return;
    }
    let mut ensemble = Ensemble::new("forward");
    for index in 0..3 {
        let audit = ensemble.world.path(&format!("audit{index}"));
        ensemble.flags = vec![
            "-protected_mode=true".to_owned(),
            "-public_reads=false".to_owned(),
            format!("-local_socket={}", socket(&ensemble, index).display()),
            format!("-audit_log={}", audit.display()),
        ];
        ensemble.start(index);
    }
    ensemble.start_agent();
    prepare(&ensemble.world);
    let leader = ensemble.wait_for_leader();
    let follower = (leader + 1) % 3;
    let port = ensemble.members[follower].http;
    deploy_and_inspect(&ensemble.world, |args| client(&ensemble, follower, args));
    let found = client(&ensemble, follower, &["admin", "get_scheduler", "local"]).output();
    assert!(text(&found.unwrap()).contains(&format!(":{}", ensemble.members[leader].http)));
    let entry = audit_entry(&ensemble, leader, "uploadFiles");
    assert_eq!(entry["user"], role());
    assert_eq!(entry["via"], format!("127.0.0.1:{port}"));
    let foreign = client(&ensemble, follower, &["secret", "list", "local/other/prod"]).output();
    assert!(text(&foreign.unwrap()).contains("is not permitted"));

    // A browser stays anonymous, at its own address.
    let path = format!("/scheduler/{}/prod/web", role());
    let (base, html) = (format!("http://127.0.0.1:{port}"), "Accept: text/html");
    let (code, page) = curl(&["-H", html, &format!("{base}{path}")]);
    assert!(code == 200 && page.contains("aurora ui"), "{page}");
    assert!(
        !page.contains("?do=kill") && !page.contains("WORD"),
        "{page}"
    );
    assert!(!page.contains(&format!(":{}", ensemble.members[leader].http)));
    curl(&["-H", html, "-d", "{}", &format!("{base}/apibeta/snapshot")]);
    let entry = audit_entry(&ensemble, leader, "snapshot");
    assert_eq!(entry["result"], "AUTH_FAILED");
    assert!(entry["address"].as_str().unwrap().starts_with("127.0.0.1:"));
    assert_eq!(status(port, &path), Some(307));

    ensemble.signal(leader, Signal::SIGSTOP);
    succeed(&mut client(
        &ensemble,
        follower,
        &["job", "killall", &job()],
    ));
}
