//! Builds on one host: steps, their reuse, and the sandbox that they leave.

use super::plans::{NEVER_READY, assert_has, read, run, started};
use crate::images::containers;
use crate::images::image_jobs::{exec, set_secret, succeed, write_jobs};
use aurora_harness::engine;
use aurora_harness::world::{AURORA, World, client_program, role, text};
use aurora_testkit::require_root;
use serde_json::json;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Each step logs its run. Together they use everything that a layer must preserve.
const INSTALL: &str = r#"echo install >> $1/runs; echo sees $(ls); echo x >> $AURORA_BUILD_CACHE/count
mkdir -p .venv/bin new; cp $AURORA_BUILD_CACHE/count .venv; touch new/generated; mv new lib
cat /proc/sys/kernel/random/uuid > .venv/id; ln .venv/id .venv/link; ln -s $PWD/lib .venv/lib
printf '#!/bin/sh\ncat %s\n' $PWD/.venv/id > .venv/bin/tool; chmod 555 .venv/bin/tool .venv/bin"#;
const COMPILE: &str =
    "echo compile >> $1/runs; tool; rm -r dist obsolete; mkdir dist; cp lib/code dist
touch -d @1000.123456789 dist/code; find lib/code -mtime -1 | grep -q .";
const INSPECT: &str =
    "echo $(ls . dist .venv/lib/) $(stat -c %h .venv/link) $(stat -c %.9Y dist/code) $PWD";
const TREE: &str = ".: compile deps dist install lib .venv/lib/: code generated dist: code \
                    2 1000.123456789 /aurora-task/app\n";
pub(super) const STEPS: &str =
    "build=[Build('sh -e install {{dir}}', inputs=['deps', 'install']), 'sh -e compile {{dir}}']";

pub(crate) fn write(world: &World, path: &str, content: &str) {
    let path = world.path("app").join(path);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, content).unwrap();
}

pub(super) fn project(world: &World) {
    for path in [
        "deps",
        "lib/code",
        "dist/stale",
        "obsolete",
        "node_modules/local",
    ] {
        write(world, path, "1");
    }
    write(world, "install", INSTALL);
    write(world, "compile", COMPILE);
    write(world, ".auroraignore", "*.aurora");
}

/// Returns the command that deploys two instances of `web` with these fields.
pub(crate) fn command(world: &World, fields: &str) -> Command {
    let (role, dir) = (role(), world.dir.display());
    let file = format!(
        "jobs = [Service(name='web', role='{role}', files='.', instances=2, command='exec sleep 600',
                                     paths='{dir}', update_config=UpdateConfig(watch_secs=1, batch_size=2))({fields})]"
    );
    write(world, "app.aurora", &file);
    let mut command = Command::new(client_program());
    command
        .args(["deploy", &format!("--bind=dir={dir}")])
        .current_dir(world.path("app"));
    command
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .env("HOME", &world.dir);
    command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

#[track_caller]
pub(crate) fn deploy(world: &World, fields: &str, more: &[&str], status: i32) -> String {
    let output = command(world, fields).args(more).output().unwrap();
    assert_eq!(output.status.code(), Some(status), "{}", text(&output));
    text(&output)
}

#[track_caller]
pub(crate) fn inside(world: &World, instance: u32, script: &str) -> String {
    let output = world.client(&[
        "exec",
        &format!("web/{instance}"),
        "--",
        "sh",
        "-ec",
        script,
    ]);
    assert!(output.status.success(), "{}", text(&output));
    String::from_utf8(output.stdout).unwrap()
}

pub(super) fn runs(world: &World) -> String {
    read(world, "runs").trim().replace('\n', " ")
}

/// Checks that both instances have the result of [`STEPS`], and each a writable tree of its own.
#[track_caller]
pub(super) fn assert_same_tree(world: &World) {
    let id = inside(world, 0, "tool");
    for instance in 0..2 {
        assert_eq!(inside(world, instance, INSPECT), TREE);
        assert_eq!(
            inside(world, instance, "tool; touch dist/cache; rm -r lib"),
            id
        );
    }
}

/// Unmounts a directory when dropped.
pub(crate) struct Mount(PathBuf);

impl Mount {
    /// `script` mounts a file system on the directory `name` of the world.
    pub(crate) fn new(world: &World, name: &str, script: &str) -> Self {
        fs::create_dir_all(world.path(name)).unwrap();
        shell(world, script);
        Self(world.path(name))
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        Command::new("umount")
            .arg("-l")
            .arg(&self.0)
            .status()
            .unwrap();
    }
}

#[track_caller]
pub(super) fn shell(world: &World, script: &str) {
    let output = Command::new("sh")
        .args(["-ec", script])
        .current_dir(&world.dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{}", text(&output));
}

#[test]
fn steps_are_reused_until_their_inputs_change() {
    let world = started("steps-reuse");
    project(&world);
    assert_has(
        &deploy(&world, STEPS, &[], 0),
        &["| sees deps install\n", "Building step 2 of 2."],
    );
    assert_eq!(inside(&world, 0, "stat -f -c %T ."), "overlayfs\n");
    assert_same_tree(&world);
    assert_has(
        &run(&world, "logs --process=build web/0", 0),
        &["sees deps"],
    );
    let id = inside(&world, 0, "tool");
    assert_has(&run(&world, "run web -- tool", 0), &[&id]);

    write(&world, "lib/code", "2");
    deploy(&world, STEPS, &[], 0);
    assert_eq!(inside(&world, 1, "cat dist/code; tool"), format!("2{id}"));
    write(&world, "deps", "2");
    deploy(&world, STEPS, &[], 0);
    assert_eq!(inside(&world, 1, "cat .venv/count"), "x\nx\n");
    assert_eq!(runs(&world), "install compile compile install compile");

    write(&world, "compile", "echo no compiler; exit 7");
    assert_has(
        &deploy(&world, STEPS, &[], 4),
        &[
            "| no compiler",
            "in step 2",
            "status 7",
            "Nothing was changed.",
        ],
    );
}

#[test]
fn step_that_links_into_its_cache_fails() {
    let world = started("steps-cache-link");
    project(&world);
    for option in ["-s", "-sr"] {
        let build = format!("build='ln {option} $AURORA_BUILD_CACHE/x lib/x'");
        assert_has(
            &deploy(&world, &build, &[], 4),
            &[
                "'app/lib/x' is a symlink into $AURORA_BUILD_CACHE",
                "Copy the files",
            ],
        );
    }
    let history = format!("job history local/{}/prod/web", role());
    assert_has(&run(&world, &history, 0), &["build: FAILED on"]);
}

#[test]
fn rebuild_is_a_version_that_later_deploys_keep() {
    let world = started("steps-rebuild");
    project(&world);
    deploy(&world, STEPS, &[], 0);
    let first = inside(&world, 0, "tool");
    assert_has(
        &deploy(
            &world,
            &format!("{STEPS}, command='false {NEVER_READY}'"),
            &[],
            4,
        ),
        &["--rebuild"],
    );
    deploy(&world, STEPS, &["--rebuild"], 0);
    assert_ne!(inside(&world, 0, "tool"), first);
    assert_eq!(inside(&world, 0, "cat .venv/count"), "x\n");
    assert_has(&deploy(&world, STEPS, &[], 0), &["unchanged"]);
    deploy(&world, &format!("{STEPS}, name='added'"), &[], 0);
    assert_eq!(
        run(&world, "exec added/0 -- tool", 0),
        inside(&world, 0, "tool")
    );
    run(&world, "revert web", 0);
    assert_eq!(inside(&world, 0, "tool"), first);
    assert_has(&deploy(&world, STEPS, &[], 0), &["unchanged"]);
    let mut both = command(&world, STEPS);
    write(
        &world,
        "app.aurora",
        &(read(&world, "app/app.aurora") + "\njobs += [jobs[0](name='added')]"),
    );
    assert_has(
        &text(&both.arg("--dry-run").output().unwrap()),
        &["does not share the build of web"],
    );
    run(&world, "remove web --yes", 0);
    deploy(&world, STEPS, &[], 0);
    assert_eq!(
        run(&world, "exec added/0 -- tool", 0),
        inside(&world, 0, "tool")
    );
    assert_eq!(runs(&world), "install compile install compile");
}

#[test]
fn changed_secret_repeats_its_step() {
    let world = started("steps-secret");
    write(&world, "config", "{{secret[index]}}");
    let fields = "role='nobody', environment='devel', files=Files('config', render=True),
        build=['echo first >> {{dir}}/runs', Build('echo $TOKEN > token', env={'TOKEN': Secret('index')})]";
    for value in ["pear", "plum", "lime"] {
        if value == "lime" {
            // After the removal, the agent may delete the first step's result at any time.
            assert_eq!(runs(&world), "first");
            // The versions start again.
            run(&world, "remove web --yes", 0);
            run(&world, "secret remove local/nobody/devel/index", 0);
        }
        set_secret(&world, "index", value);
        deploy(&world, fields, &[], 0);
        assert_eq!(
            inside(&world, 0, "cat token config"),
            format!("{value}\n{value}")
        );
    }
}

#[test]
fn agent_without_root_needs_only_user_namespaces() {
    if !require_root() {
        return;
    }
    let mut world = World::new("steps-rootless");
    world.start_scheduler();
    world.wait_for_leader();
    project(&world);
    // The build directory may be closed to other users.
    shell(
        &world,
        &format!("cp {AURORA} {AURORA}-executor .; chown games agent.key"),
    );
    let start = |prefix: &str| {
        let script = format!(
            "exec setpriv --reuid=games --regid=games --clear-groups {prefix} \"$0\" \"$@\""
        );
        let args = [
            vec![
                "-c".into(),
                script,
                world.path("aurora").display().to_string(),
            ],
            world.agent_args(),
        ]
        .concat();
        let agent = crate::hosts::commands::Agent(world.spawn(Path::new("sh"), "agent", &args));
        crate::hosts::commands::wait_for(&world, "127.0.0.1", "/agent/connected", &true.into());
        agent
    };
    let limited = start(
        "unshare -c --keep-caps sh -c 'echo 0 > /proc/sys/user/max_user_namespaces; \
         exec setpriv --ambient-caps=-all \"$0\" \"$@\"'",
    );
    let plan = text(&command(&world, STEPS).arg("--dry-run").output().unwrap());
    assert_has(&plan, &["cannot isolate tasks", "user.max_user_namespaces"]);
    drop(limited);
    crate::hosts::commands::wait_for(&world, "127.0.0.1", "/agent/connected", &false.into());
    let _agent = start("");
    deploy(&world, STEPS, &[], 0);
    assert_eq!(
        inside(
            &world,
            0,
            "stat -f -c %T .; id -un; grep CapEff /proc/self/status"
        ),
        "overlayfs\ngames\nCapEff:\t0000000000000000\n"
    );
    assert_same_tree(&world);
    run(
        &world,
        &format!("task cp web/0:dist/code {}", world.path("copied").display()),
        0,
    );
    assert_eq!(read(&world, "copied"), "1");
    deploy(&world, &format!("{STEPS}, isolate=False"), &[], 0);
    assert_same_tree(&world);
    write(&world, "check", crate::security::isolation::CHECK);
    deploy(
        &world,
        "isolate=True, paths=[], data='own', build='sh check {{dir}}'",
        &[],
        0,
    );
    inside(&world, 0, &format!("sh check {}", world.dir.display()));
}

#[test]
fn steps_run_in_every_kind_of_image() {
    let Some(engine) = engine::start("steps-image") else {
        return;
    };
    let config = json!({"Entrypoint": ["env"], "Env": ["PATH=/bin"], "Volumes": {"/data": {}}, "WorkingDir": "/data"});
    engine.push_with_layers("latest", &[], &config);
    let (image, _) = &engine.image;
    let world = containers::world("steps-image", &engine, &[], &[]);
    let source = format!(
        "edition = 3
image = '{image}'
base = Service(cluster='local', role='nobody', environment='devel', update_config=UpdateConfig(watch_secs=0),
  build=['test ! -e /usr/bin/env && mkdir out && touch gone $AURORA_BUILD_CACHE/file',
         'rm gone && echo built > out/file && ln -s $PWD/out/file link'])
task = Task(processes=[Process(name='main', cmdline='sleep 600')], resources=Resources(cpu=0.1, ram=64*MB, disk=64*MB))
jobs = [base(name='shell', image=image, command='sleep 600'),
        base(name='user', image=image, user='1234', command='sleep 600'),
        base(name='processes', container=Mesos(image=DockerImage(name=image, tag='latest')), task=task),
        base(name='engine', container=Docker(image=image), command='sleep 600')]"
    );
    succeed(&world, &["deploy", "--yes", &write_jobs(&world, &source)]);
    for job in ["shell", "user", "processes", "engine"] {
        let seen = exec(
            &world,
            job,
            "echo own >> out/file; echo $(ls; cat link; pwd)",
        );
        assert_eq!(seen, "link out built own /mnt/mesos/sandbox\n", "{job}");
        let is_mounted = exec(&world, job, "grep -c 'sandbox overlay' /proc/mounts || :") != "0\n";
        assert_eq!(is_mounted, job != "engine", "{job}");
    }
}
