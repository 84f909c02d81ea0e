//! `ssh://` addresses and `aurora ui`, through a real sshd that forbids forwarding.

use super::access::curl;
use crate::ensemble::forward::{deploy_and_inspect, job, prepare, succeed};
use aurora_harness::program::Program;
use aurora_harness::world::{
    World, client_program, current_user, free_port, processes_below, role, text, wait,
};
use aurora_testkit::sshd::Sshd;
use aurora_testkit::{require_program, require_root};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;
use serde_json::json;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

struct Remote {
    sshd: Sshd,
    world: World,
}

impl Remote {
    /// Starts only sshd. Its sessions run as the test role, whose account has no shell.
    fn start(name: &str) -> Option<Self> {
        let (ssh, _) = (require_program("ssh")?, require_program("curl")?);
        let mut world = World::new(name);
        prepare(&world);
        let (dir, role) = (world.dir.display().to_string(), role());
        world.flags = vec![
            "-protected_mode=true".to_owned(),
            "-public_reads=false".to_owned(),
            format!("-local_socket={dir}/socket"),
        ];
        let switch = if role == current_user() {
            String::new()
        } else {
            format!("setpriv --reuid={role} --clear-groups")
        };
        let settings = format!(
            "DisableForwarding yes\nPermitTTY no\nForceCommand echo motd; {switch} \
             env PATH={dir}/bin AURORA_SCHEDULER_SOCKET={dir}/socket $SSH_ORIGINAL_COMMAND"
        );
        let sshd = Sshd::start(&world.dir, &settings)?;
        // The client must work despite these settings.
        let user_config = fs::read_to_string(&sshd.client_config).unwrap()
            + "SessionType none\nStdinNull yes\nForkAfterAuthentication yes\nRemoteCommand false\n";
        fs::write(&sshd.client_config, user_config).unwrap();
        let (ssh, config) = (ssh.display(), sshd.client_config.display());
        let wrapper = format!("#!/bin/sh\nexec {ssh} -F {config} -oHostName=127.0.0.1 \"$@\"\n");
        fs::write(world.path("bin/ssh"), wrapper).unwrap();
        fs::set_permissions(world.path("bin/ssh"), fs::Permissions::from_mode(0o755)).unwrap();
        let remote = Self { sshd, world };
        remote.set_uri(&format!("ssh://{}@alias", current_user()));
        Some(remote)
    }

    fn set_uri(&self, uri: &str) {
        let clusters = json!([{"name": "local", "scheduler_uri": uri}]);
        fs::write(self.world.path("clusters.json"), clusters.to_string()).unwrap();
    }

    fn client(&self, args: &[&str]) -> Command {
        let dir = &self.world.dir;
        let path = format!("{}/bin:{}", dir.display(), std::env::var("PATH").unwrap());
        let mut command = Command::new(client_program());
        command.args(args).current_dir(dir).stdin(Stdio::null());
        command.env("AURORA_CONFIG_ROOT", dir).env("HOME", dir);
        command.env("PATH", path).process_group(0);
        command
    }

    /// Starts a command, and waits until its output contains `expected`.
    fn spawn(&self, args: &[&str], expected: &str) -> (Program, String) {
        let (file, mut output) = (self.world.path("output"), String::new());
        let out = fs::File::create(&file).unwrap();
        let mut command = self.client(args);
        command.stderr(out.try_clone().unwrap()).stdout(out);
        let program = Program(command.spawn().unwrap());
        wait(expected, || {
            output = fs::read_to_string(&file).unwrap();
            output.contains(expected)
        });
        (program, output)
    }

    fn has_ssh_process(&self) -> bool {
        let name = |pid| fs::read_to_string(format!("/proc/{pid}/comm")).unwrap_or_default();
        let mut all = processes_below(&self.world.dir).into_iter();
        all.any(|pid| name(pid) == "ssh\n")
    }
}

#[test]
fn each_command_uses_one_ssh_connection() {
    let Some(mut remote) = Remote::start("remote") else {
        return;
    };
    remote.world.start_all();
    deploy_and_inspect(&remote.world, |args| remote.client(args));
    assert_eq!(remote.sshd.login_count(), 6);
    assert!(!remote.has_ssh_process());

    let instance = format!("{}/0", job());
    let follow = ["task", "logs", "-f", "-n", "0", &instance];
    let (following, _) = remote.spawn(&follow, "tick\ntick\ntick\n");
    assert_eq!(remote.sshd.login_count(), 7);
    drop(following);
    wait("ssh to exit with its killed client", || {
        !remote.has_ssh_process()
    });

    // Ctrl-C reaches ssh too, which must survive to relay it.
    let script = "trap 'exit 9' INT; echo ready; while sleep 0.1; do :; done";
    let (mut exec, _) = remote.spawn(
        &["task", "exec", &instance, "--", "sh", "-c", script],
        "ready",
    );
    killpg(Pid::from_raw(exec.0.id().cast_signed()), Signal::SIGINT).unwrap();
    assert_eq!(exec.0.wait().unwrap().code(), Some(9));
    assert_eq!(remote.sshd.login_count(), 8);
    kill_from_the_ui(&remote);
    assert_eq!(remote.sshd.login_count(), 10);
}

fn kill_from_the_ui(remote: &Remote) {
    let (_ui, output) = remote.spawn(&["ui", "--no-browser", &job()], "Ctrl-C");
    let url = output.lines().find(|it| it.contains("?token=")).unwrap();
    let base = url.split_once("/?").unwrap().0;
    let jar = remote.world.path("cookies").display().to_string();
    let browse = |args: &[&str]| curl(&[&["-L", "-b", &jar, "-c", &jar], args].concat());
    let page = format!("{base}/scheduler/{}/prod/web", role());
    assert_eq!(browse(&[&page]).0, 403);
    let (_, first) = browse(&[url]);
    assert!(
        first.contains("?do=kill") && first.contains("WORD"),
        "{first}"
    );
    if require_root() {
        let mut other = Command::new("curl");
        let rejected = succeed(other.args(["-s", url]).uid(65534));
        assert!(rejected.contains("another user"), "{rejected}");
    }
    let (_, question) = browse(&[&format!("{page}?do=kill")]);
    let secret = question.split("name=\"secret\" value=\"").nth(1).unwrap();
    let form = format!("do=kill&id=1&secret={}", secret.split('"').next().unwrap());
    let post = |origin| browse(&["-H", &format!("Origin: {origin}"), "-d", &form, &page]).0;
    assert_eq!(post("http://127.0.0.1:1"), 403);
    assert_eq!(post(base), 200);
    let status = succeed(&mut remote.client(&["job", "status", &job()]));
    assert!(status.contains("KILL"), "{status}");
}

#[test]
fn backup_is_saved_and_restored_through_ssh() {
    let Some(mut remote) = Remote::start("remote-backup") else {
        return;
    };
    // The role of the ssh sessions is an operator only without protection.
    remote.world.flags.drain(..2);
    remote.world.start_scheduler();
    succeed(&mut remote.client(&["backup", "save", "saved"]));
    let mut restore = remote.client(&["backup", "restore", "--yes", "saved"]);
    let restore = std::thread::spawn(move || succeed(&mut restore));
    remote.world.join_scheduler();
    remote.world.start_scheduler();
    assert!(restore.join().unwrap().contains("Restored"));
}

#[test]
fn errors_name_what_is_missing() {
    let Some(mut remote) = Remote::start("remote-errors") else {
        return;
    };
    let list = ["job", "list", "local"];
    let fails_with = |command: &mut Command, status, expected: &[&str]| {
        let output = command.output().unwrap();
        let all = text(&output);
        assert_eq!(output.status.code(), Some(status), "{all}");
        assert!(expected.iter().all(|it| all.contains(it)), "{all}");
    };
    fails_with(
        remote.client(&list).env("PATH", "/nonexistent"),
        7,
        &["require ssh in PATH"],
    );
    let dead = format!("ssh://127.0.0.1:{}", free_port());
    remote.set_uri(&dead);
    fails_with(
        &mut remote.client(&list),
        7,
        &["Connection refused", "ssh cannot connect"],
    );
    remote.set_uri("ssh://-v");
    fails_with(&mut remote.client(&list), 3, &["invalid host"]);

    // The second host is used, and the command waits there for the scheduler.
    remote.set_uri(&format!("{dead},ssh://127.0.0.1:{}", remote.sshd.port));
    let (mut waiting, _) = remote.spawn(&list, "no scheduler is listening");
    remote.world.start_scheduler();
    assert!(waiting.0.wait().unwrap().success());
    assert_eq!(remote.sshd.login_count(), 1);

    fs::remove_file(remote.world.path("bin/aurora")).unwrap();
    fails_with(&mut remote.client(&list), 7, &["aurora is not installed"]);
}
