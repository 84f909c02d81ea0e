//! The README's first example under `aurora quickstart`, for each kind of user.

use crate::deploy::plans::{assert_has, read};
use aurora_harness::world::{AURORA, World, role, text, wait};
use aurora_testkit::require_root;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::path::Path;
use std::process::Command;

const README: &str = include_str!("../../../README.md");
/// The kernel denies user namespaces to a process in a chroot.
const RESTRICT: &str =
    r#"mkdir -p jail && mount --rbind / jail && exec chroot jail env -C "$PWD" "$@""#;
const UNISOLATED: &str = "without isolation";

struct Visitor {
    world: World,
    user: String,
    is_restricted: bool,
}

impl Visitor {
    fn new(user: &str, is_restricted: bool) -> Self {
        let world = World::uninitialized("first-minutes");
        // The build directory may be closed to other users.
        for program in [AURORA, env!("CARGO_BIN_EXE_aurora-executor")] {
            let copy = world.dir.join(Path::new(program).file_name().unwrap());
            let linked = fs::hard_link(program, &copy);
            linked
                .or_else(|_| fs::copy(program, &copy).map(drop))
                .unwrap();
        }
        let user = user.to_owned();
        Self {
            world,
            user,
            is_restricted,
        }
    }

    fn shell(&self, script: &str) -> Command {
        let (user, home) = (&self.user, self.world.dir.display());
        let group = nix::unistd::User::from_name(user).unwrap().unwrap().gid;
        let mut command = Command::new("env");
        command.env_clear().current_dir(&self.world.dir);
        command.env("PATH", format!("/usr/bin:/bin:/usr/sbin:{home}"));
        command.env("HOME", &self.world.dir);
        command.env(
            "AURORA_CONFIG_ROOT",
            self.world.path(".local/state/aurora/quickstart"),
        );
        if self.is_restricted {
            command.args(["unshare", "--mount", "sh", "-c", RESTRICT, "sh"]);
        }
        command.args([
            "setpriv",
            "--clear-groups",
            &format!("--reuid={user}"),
            &format!("--regid={group}"),
        ]);
        command.args(["sh", "-ec", &format!("exec 2>&1; {script}")]);
        command
    }

    fn run(&self, script: &str) -> String {
        let output = self.shell(script).output().unwrap();
        assert!(output.status.success(), "{script}: {}", text(&output));
        text(&output)
    }

    /// Returns what quickstart has printed, and what the example prints beyond the README's transcript.
    fn try_example(&self) -> (String, Vec<String>) {
        let world = &self.world;
        let (http, peer, observer) = (world.http_port, world.peer_port, world.observer_port);
        let start = format!(
            "exec aurora quickstart -http_port={http} -peer_port={peer} -observer_port={observer} > out"
        );
        let mut quickstart = self.shell(&start).spawn().unwrap();
        wait("quickstart", || read(world, "out").contains("Ctrl-C"));
        let block = |kind: &str| {
            README
                .split("```")
                .find_map(|it| it.strip_prefix(kind))
                .unwrap()
        };
        fs::write(world.path("welcome.aurora"), block("python\n")).unwrap();
        let transcript = block("console\n").replace("alice", &self.user);
        let commands = transcript.lines().filter_map(|it| it.strip_prefix("$ "));
        let printed = self.run(&Vec::from_iter(commands).join("\n"));
        assert!(printed.ends_with("\nHello\n"), "{printed}");
        let doctor = self.run("aurora doctor");
        assert!(
            !doctor.contains("NOTE") && !doctor.contains("WARNING"),
            "{doctor}"
        );
        kill(
            Pid::from_raw(quickstart.id().cast_signed()),
            Signal::SIGTERM,
        )
        .unwrap();
        assert!(quickstart.wait().unwrap().success());
        // Progress lines and durations depend on the speed of the host.
        let is_progress = |line: &str| {
            line.starts_with("welcome: ")
                || line.contains(": serving (")
                || line.contains(": running (")
                || line.trim().starts_with("INFO]")
        };
        let extra = printed
            .lines()
            .filter(|it| !transcript.contains(it) && !is_progress(it));
        assert!(!printed.contains("refused"), "{printed}");
        (
            read(world, "out"),
            extra.map(|it| it.trim().to_owned()).collect(),
        )
    }
}

#[test]
fn example_prints_only_what_the_readme_shows() {
    if !require_root() {
        return;
    }
    for user in ["root", &role()] {
        let (welcome, extra) = Visitor::new(user, false).try_example();
        assert_has(&welcome, &["This is a trial", "can deploy jobs"]);
        assert!(!welcome.contains(UNISOLATED), "{welcome}");
        assert_eq!(extra, [""; 0]);
    }
}

#[test]
fn example_runs_without_user_namespaces_and_says_so() {
    if !require_root() {
        return;
    }
    let (welcome, extra) = Visitor::new(&role(), true).try_example();
    assert_has(&welcome, &[UNISOLATED]);
    assert!(
        matches!(&extra[..], [note] if note.contains(UNISOLATED)),
        "{extra:?}"
    );
}

#[test]
fn ordinary_agent_never_skips_isolation() {
    if !require_root() {
        return;
    }
    let mut visitor = Visitor::new(&role(), true);
    let path = format!("--path={}", visitor.world.path("db").display());
    assert!(
        visitor
            .world
            .log_tool(&["initialize", &path])
            .status
            .success()
    );
    visitor.world.start_scheduler();
    visitor.world.wait_for_leader();
    let world = &visitor.world;
    wait("the key", || world.path("agent.key").exists());
    let user = nix::unistd::User::from_name(&visitor.user)
        .unwrap()
        .unwrap();
    nix::unistd::chown(&world.path("agent.key"), Some(user.uid), None).unwrap();
    let arguments = world.agent_args().join("' '");
    let mut agent = visitor
        .shell(&format!("exec aurora '{arguments}' > agent.log 2>&1"))
        .spawn()
        .unwrap();
    crate::deploy::plans::await_agent(world);
    let source = format!(
        "jobs = [Job(role='{}', name='a', command='true')]",
        visitor.user
    );
    let file = crate::images::image_jobs::write_jobs(world, &source);
    let output = world.client(&["deploy", "--dry-run", &file]);
    agent.kill().unwrap();
    agent.wait().unwrap();
    assert_has(&text(&output), &["cannot isolate tasks"]);
}
