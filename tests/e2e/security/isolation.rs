//! What an isolated task can reach, its exceptions, and the operator's policy.

use crate::deploy::build_steps::{self, inside, write};
use crate::deploy::plans::{assert_has, read, run, started};
use crate::images::image_jobs::set_secret;
use aurora_harness::world::{World, create_shared_dir, role, text, wait};
use aurora_testkit::{require_program, require_root};
use std::fs;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::{lchown, symlink};
use std::os::unix::net::{SocketAddr, UnixListener};

/// Fails at the first thing that an isolated process must not be able to do. `$1` is the test's directory.
pub(crate) const CHECK: &str = r#"set -ex
no() { if "$@"; then exit 1; fi; }
for it in /home /root /srv /run/user "$1/agent.key" "$1/app"; do no test -e $it; done
for it in / /etc /usr /sys; do findmnt -no OPTIONS -T $it | grep -q ^ro; done
test "$(ls "${AURORA_SANDBOX:-$PWD}/..")" = sandbox
no ls /proc/1/cwd/
no grep -qa 'cluster[_]name' /proc/[0-9]*/cmdline
no unshare -U true
for it in NoNewPrivs:.1 Seccomp:.2 'CapEff:.0*$'; do grep -q "$it" /proc/self/status; done
touch file /tmp/file /var/tmp/file /dev/shm/file
id -un; getent hosts localhost; python3 -c 'import os; os.openpty()'
"#;

/// Unlike the tests of builds, these get no `paths` by default.
#[track_caller]
fn deploy(world: &World, fields: &str, status: i32) -> String {
    build_steps::deploy(world, &format!("paths=[])({fields}"), &[], status)
}

#[test]
fn task_build_run_and_exec_see_only_their_own_files() {
    if !require_root() {
        return;
    }
    let world = started("isolated");
    write(&world, "check", CHECK);
    set_secret(&world, "word", "swordfish");
    let fields = "role='nobody', environment='devel', data='own',
                  env={'DATA': '{{data[own]}}', 'WORD': Secret('word', file='word')},
                  command='sh check {{dir}} && echo $$ > $DATA/pid && exec sleep 600'";
    let check = format!("sh check {}", world.dir.display());
    for build in [
        "",
        "build=Build('sh check {{dir}} && touch out', inputs='check', output='out'), build_once=False",
        "build='sh check {{dir}}'",
    ] {
        deploy(&world, &format!("{fields})({build}"), 0);
        wait("the checks of both tasks", || {
            let has_pid = |it| {
                world
                    .client(&["exec", it, "--", "sh", "-c", "test -s $DATA/pid"])
                    .status
                    .success()
            };
            has_pid("web/0") && has_pid("web/1")
        });
        inside(&world, 0, &check);
        if build.contains("output") {
            inside(&world, 0, "cat out");
        }
        for instance in 0..2 {
            // Job queues name a worker by host and PID.
            inside(
                &world,
                instance,
                "test $(cat $DATA/pid) -gt 100; rm $DATA/pid",
            );
        }
    }
    run(&world, &format!("run web/0 -- {check}"), 0);
    assert_eq!(
        inside(
            &world,
            0,
            "cat $WORD; ls $DATA/../..; touch /tmp/mine /dev/shm/mine"
        ),
        "swordfish0\n"
    );
    inside(&world, 1, "test ! -e /tmp/mine; test ! -e /dev/shm/mine");
}

#[test]
fn abstract_sockets_of_the_host_are_hidden() {
    if !require_root() {
        return;
    }
    let world = started("isolated-abstract");
    let name = world.dir.display().to_string();
    let _listener =
        UnixListener::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap();
    // System call 444 returns the version of Landlock.
    let script = format!(
        "import ctypes, socket
is_hidden = socket.socket(socket.AF_UNIX).connect_ex('\\0{name}') != 0
assert is_hidden == (ctypes.CDLL(None).syscall(444, 0, 0, 1) >= 6)"
    );
    write(&world, "connect.py", &script);
    deploy(&world, "build='python3 connect.py'", 0);
    inside(&world, 0, "python3 connect.py");
}

#[test]
fn failure_names_the_hidden_path_and_paths_reveal_it() {
    if !require_root() {
        return;
    }
    let world = started("isolated-paths");
    let media = world.path("media").display().to_string();
    create_shared_dir(media.as_ref());
    write(&world, "save", &format!("echo saved > {media}/file"));
    let advice = format!("as in paths=['{media}']");
    let job = "service=False, instances=1, command='sh save'";
    assert_has(&deploy(&world, job, 4), &[&advice, "no access control"]);
    assert_has(&deploy(&world, "build='sh save'", 4), &[&advice]);
    deploy(&world, &format!("{job}, paths='{media}/'"), 0);
    assert_eq!(read(&world, "media/file"), "saved\n");
    assert_has(
        &run(
            &world,
            &format!("run web -- cat {}", world.path("app/save").display()),
            1,
        ),
        &["does not see"],
    );

    symlink("/home", world.path("media/link")).unwrap();
    lchown(world.path("media/link"), Some(1), None).unwrap();
    for (field, status, message) in [
        ("paths='{{dir}}/media/link'", 4, "does not belong to root"),
        ("paths='{{dir}}/none'", 4, "does not exist"),
        ("paths='{{dir}}/agent/tasks'", 4, "belongs to aurora"),
        ("setuid=True", 3, "needs isolate=False"),
    ] {
        assert_has(
            &deploy(&world, &format!("{job}, {field}"), status),
            &[message],
        );
    }
    // Data that is created later is hidden too.
    deploy(&world, "paths='{{dir}}'", 0);
    deploy(&world, "name='other', data='own'", 0);
    assert_eq!(
        inside(
            &world,
            0,
            &format!("cd {media}/..; ls agent-data; ls agent")
        ),
        "tasks\n"
    );
}

#[test]
fn scheduler_does_not_take_an_isolated_task_for_its_user() {
    if !require_root() {
        return;
    }
    let mut world = World::new("isolated-socket");
    let socket = world.path("socket").display().to_string();
    world.flags = vec![
        "-protected_mode=true".to_owned(),
        format!("-local_socket={socket}"),
    ];
    world.start_scheduler();
    world.wait_for_leader();
    world.start_agent();
    crate::hosts::commands::wait_for(&world, "127.0.0.1", "/agent/connected", &true.into());
    crate::ensemble::forward::prepare(&world);
    fs::remove_file(world.path("app/blob")).unwrap();
    let script = format!(
        "cd {}; AURORA_CONFIG_ROOT=. AURORA_SCHEDULER_SOCKET={socket} bin/aurora secret set {}/prod/a < word",
        world.dir.display(),
        role()
    );
    write(&world, "change", &script);
    let attempt = |isolate| {
        let mut command = build_steps::command(
            &world,
            &format!("service=False, instances=1, command='sh change', isolate={isolate}"),
        );
        command
            .env("AURORA_SCHEDULER_SOCKET", &socket)
            .output()
            .unwrap()
    };
    assert_has(
        &text(&attempt("True")),
        &["only accepts changes from local users"],
    );
    let plain = attempt("False");
    assert!(plain.status.success(), "{}", text(&plain));
}

#[test]
fn required_isolation_rejects_new_jobs_and_reports_old_ones() {
    if !require_root() {
        return;
    }
    let mut world = started("isolated-policy");
    write(&world, "file", "");
    deploy(&world, "isolate=False", 0);
    world.kill_scheduler();
    world.flags = vec![
        format!("-require_isolation={}", role()),
        format!("-allow_paths=*:{}", world.dir.display()),
    ];
    world.start_scheduler();
    world.wait_for_leader();
    crate::hosts::commands::wait_for(&world, "127.0.0.1", "/agent/connected", &true.into());
    let is_reported = || text(&world.client(&["doctor"])).contains("is not isolated");
    wait("the problem", is_reported);
    let required = ["requires isolation"];
    assert_has(
        &text(&world.client(&["run", "web", "--", "true"])),
        &required,
    );
    assert_has(&deploy(&world, "isolate=False, setuid=True", 10), &required);
    assert_has(
        &deploy(&world, "paths='/srv'", 10),
        &["set allow_paths 'games:/srv,"],
    );
    deploy(&world, "isolate=True, paths='{{dir}}'", 0);
    wait("its end", || !is_reported());
    assert_has(&text(&world.client(&["revert", "web"])), &required);
}

#[test]
fn headless_chromium_renders_a_page() {
    if !require_root() || require_program("chromium").is_none() {
        return;
    }
    let world = started("isolated-chromium");
    write(
        &world,
        "page.html",
        "<script>document.write('sum ' + (40 + 2))</script>",
    );
    // As under Docker, its own sandbox cannot create namespaces.
    let script = "chromium --headless --no-sandbox --disable-gpu --disable-background-networking \
                  --disable-component-update --no-first-run --dump-dom page.html | grep 'sum 42'";
    write(&world, "render", script);
    deploy(&world, "service=False, instances=1, command='sh render'", 0);
}

#[test]
fn cron_and_batch_jobs_become_isolated_only_on_purpose() {
    if !require_root() {
        return;
    }
    let world = started("isolated-on-purpose");
    let file = world.path("jobs.aurora").display().to_string();
    for job in ["name='batch'", "name='cron', cron_schedule='0 3 1 1 *'"] {
        for (field, status) in [("isolate=False", 0), ("", 4), ("isolate=True", 0), ("", 0)] {
            let source = format!("jobs = [Job(role='games', command='true', {job}, {field})]");
            fs::write(&file, source).unwrap();
            if status != 0 && job.contains("cron") {
                let direct = world.client(&["cron", "schedule", "local/games/prod/cron", &file]);
                assert_has(&text(&direct), &["/var/tmp"]);
            }
            let output = run(&world, &format!("deploy {file}"), status);
            assert_eq!(output.contains("/var/tmp"), status != 0, "{output}");
        }
    }
}

#[test]
fn root_cannot_leave_its_isolation() {
    if !require_root() {
        return;
    }
    let mut world = World::new("isolated-root");
    world.start_scheduler();
    world.wait_for_leader();
    world.start_agent_as(
        [
            world.agent_args(),
            vec!["-allow_root_tasks=true".to_owned()],
        ]
        .concat(),
    );
    crate::hosts::commands::wait_for(&world, "127.0.0.1", "/agent/connected", &true.into());
    let more = "id -G | grep -w 65531; no setpriv --clear-groups true; no test -w /proc/sys/kernel/core_pattern";
    write(
        &world,
        "check",
        &(CHECK.replace(" 'CapEff:.0*$'", "") + more),
    );
    deploy(
        &world,
        "role='root', service=False, instances=1, command='sh check {{dir}}'",
        0,
    );
}
