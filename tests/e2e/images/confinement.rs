//! Images, volumes and roles give a job no more privileges than its user has.

use super::containers::{
    create, job_file, last_message, output, sleeping, wait_for_terminal_task, world,
};
use aurora_harness::engine;
use aurora_harness::engine::Engine;
use aurora_harness::job::status_of;
use aurora_harness::world::{World, text};
use aurora_testkit::require_root;
use aurora_thrift::api::ScheduleStatus;
use serde_json::json;
use std::fs;
use std::path::Path;
use std::process::Command;

const VOLUMES: &str = "-allow_container_volumes=true";

fn shell(directory: &Path, script: &str) {
    let mut command = Command::new("sh");
    let done = command
        .args(["-ec", script])
        .current_dir(directory)
        .output()
        .unwrap();
    assert!(done.status.success(), "{script}: {}", text(&done));
}

/// Pushes the test image with one more layer, which `script` creates.
fn push(engine: &Engine, tag: &str, script: &str, config: &serde_json::Value) {
    shell(
        &engine.dir,
        &format!("mkdir {tag}; cd {tag}; {script}; tar -cf ../layer.tar ."),
    );
    engine.push_with_layer(
        tag,
        &fs::read(engine.dir.join("layer.tar")).unwrap(),
        config,
    );
}

/// Runs a job. Returns its output, or the reason for its failure.
fn run(world: &World, name: &str, container: &str, cmdline: &str) -> Result<String, String> {
    create(world, &job_file(world, cmdline, &[(name, container)]), name);
    let task = wait_for_terminal_task(world, name);
    match status_of(&task) {
        ScheduleStatus::Finished => Ok(output(world, &task)),
        _ => Err(last_message(&task) + &output(world, &task)),
    }
}

fn exec(world: &World, task: &str, script: &str) -> String {
    text(&world.client(&["task", "exec", task, "--", "sh", "-c", script]))
}

fn volume(host: &Path, container: &str, mode: &str) -> String {
    format!("Volume(host_path={host:?}, container_path={container:?}, mode={mode:?}),")
}

fn image(engine: &Engine, tag: &str, volumes: &str) -> String {
    let name = &engine.image.0;
    format!("Mesos(image=DockerImage(name='{name}', tag='{tag}'), volumes=[{volumes}])")
}

#[test]
fn image_symlinks_do_not_redirect_root() {
    let Some(engine) = engine::start("symlinks") else {
        return;
    };
    let world = world(
        "confinement-symlinks",
        &engine,
        &[VOLUMES],
        &["-image_read_only=true"],
    );
    let script = "mkdir etc; ln -s /mnt/mesos/sandbox/group etc/group; ln -s /v/new link; \
                  ln -s /mnt/mesos/sandbox proc; ln -s /etc dev; ln -s /real alias";
    push(&engine, "links", script, &json!({}));
    shell(&world.dir, "mkdir host");
    let host = |path| volume(&world.path("host"), path, "RW");
    let volumes = ["/alias/v", "/dev/v", "/tmp/v"].map(host).concat();
    let script = "ls; ls /real; cat /etc/group /proc/self/comm; touch /tmp/x";
    let seen = run(&world, "links", &image(&engine, "links", &volumes), script);
    assert_eq!(seen.as_deref(), Ok("v\nnobody:x:65534:\ncat\n"));
    for (name, path) in [("nested", "/v/new"), ("linked", "/link")] {
        let container = image(&engine, "links", &["/v", path].map(host).concat());
        let error = run(&world, name, &container, "true").unwrap_err();
        assert!(error.contains("Permission denied"), "{name}: {error}");
        assert!(!world.path("host/new").exists(), "{name}");
    }
}

#[test]
fn volumes_keep_mount_flags_recursively() {
    let Some(engine) = engine::start("flags") else {
        return;
    };
    // The engine's fixture unmounts them.
    let script = "mkdir -p top/ro top/rw; mount -t tmpfs -o ro,noexec none top/ro; mount -t tmpfs none top/rw";
    shell(&engine.dir, script);
    shell(
        &engine.dir,
        "mkdir top/rw/movable; mount -t tmpfs none top/rw/movable",
    );
    let top = engine.dir.join("top");
    let global = format!(
        "-global_container_mounts={0}:/g:ro,{0}/ro:/h:rw",
        top.display()
    );
    let world = world("confinement-flags", &engine, &[VOLUMES, &global], &[]);
    let check = |name, container: &str, expected: &[(&str, &str)]| {
        let mounts = run(&world, name, container, "cat /proc/mounts").unwrap();
        for (path, flags) in expected {
            let mount = mounts.lines().rfind(|it| it.contains(&format!(" {path} ")));
            assert!(
                mount.unwrap().contains(&format!(" {flags},")),
                "{name}: {mount:?}"
            );
        }
        mounts
    };
    let volumes =
        volume(&top.join("ro"), "/a", "RW") + &volume(&top, "/b", "RO") + &volume(&top, "/c", "RW");
    let expected = [
        ("/a", "ro,nosuid,nodev,noexec"),
        ("/b/rw", "ro,nosuid,nodev"),
        ("/c/ro", "ro,nosuid,nodev,noexec"),
        ("/c/rw", "rw,nosuid,nodev"),
        ("/g/rw", "ro,nosuid,nodev"),
    ];
    check("image", &image(&engine, "1", &volumes), &expected);
    let docker = format!("Docker(image='{}')", engine.name());
    let mounts = check("docker", &docker, &[("/g/rw", "ro"), ("/h", "ro")]);
    assert!(!mounts.contains("movable"), "{mounts}");
}

/// A cluster without a Docker engine, if the test runs as root.
fn root_world(name: &str) -> Option<World> {
    if !require_root() {
        return None;
    }
    let mut world = World::new(name);
    world.flags.push(VOLUMES.to_owned());
    world.start_all();
    Some(world)
}

#[test]
fn volumes_set_no_new_privs_and_cannot_cover_executor_paths() {
    let Some(world) = root_world("confinement-cover") else {
        return;
    };
    shell(&world.dir, "mkdir mine system; ln -s agent link");
    let container = |path: &str| {
        format!(
            "Mesos(volumes=[{}])",
            volume(&world.path("mine"), path, "RW")
        )
    };
    let (script, expected) = ("grep NoNewPrivs /proc/self/status", "NoNewPrivs:\t1\n");
    let system = container(world.path("system").to_str().unwrap());
    assert_eq!(run(&world, "system", &system, script).unwrap(), expected);
    let file = job_file(&world, "exec sleep 86400", &[("exec", &container("a/b"))]);
    assert_eq!(
        exec(&world, &sleeping(&world, &file, "exec"), script),
        expected
    );
    let link = world.path("link").display().to_string();
    for (number, path) in ["/proc", "/proc/self", "/dev", "/.", &link]
        .iter()
        .enumerate()
    {
        let error = run(&world, &format!("j{number}"), &container(path), "true").unwrap_err();
        assert!(error.contains("the executor needs"), "{path}: {error}");
    }
}

#[test]
fn role_with_key_access_needs_the_operators_flag() {
    let Some(mut world) = root_world("confinement-keys") else {
        return;
    };
    for (name, change) in [("replica", "chown 65534"), ("agent", "chgrp 65534")] {
        shell(&world.dir, &format!("{change} {name}.key"));
        let error = run(&world, name, "", "true").unwrap_err();
        assert!(error.contains(&format!("{name}.key")), "{error}");
    }
    world.kill_agent();
    let flag = "-allow_key_access_tasks=true".to_owned();
    world.start_agent_as([world.agent_args(), vec![flag]].concat());
    run(&world, "allowed", "", "true").unwrap();
}

#[test]
fn docker_image_cannot_control_what_root_runs_or_writes() {
    let Some(engine) = engine::start("root") else {
        return;
    };
    let world = world("confinement-root", &engine, &[], &[]);
    // The task's user owns the directories that lead to the executor's well-known paths.
    let work = world.path("agent").display().to_string();
    let script = format!(
        "echo intact >file; mkdir -p own/bin .{work}; ln -s /own/bin/x aurora-executor; chown 65534 own .{work}"
    );
    let config = json!({
        "Env": ["AURORA_DOORS=/file", "AURORA_PRIVATE_DIR=/own"],
        "Healthcheck": {"Test": ["CMD", "/bin/true"]},
    });
    push(&engine, "odd", &script, &config);
    let docker = format!("Docker(image='{}:odd')", engine.image.0);
    let file = job_file(&world, "exec sleep 86400", &[("odd", &docker)]);
    let task = sleeping(&world, &file, "odd");
    let status = engine.docker(&["ps", "--format={{.Status}}"]);
    assert!(
        status.starts_with("Up") && !status.contains("health"),
        "{status}"
    );
    let script = format!(
        "cat /file; mv {work}/tasks {work}/old; mkdir -p $HOME; mv /own/bin /own/old 2>/dev/null"
    );
    assert_eq!(exec(&world, &task, &script), "intact\n");
    assert_eq!(exec(&world, &task, "id -u"), "65534\n");
}
