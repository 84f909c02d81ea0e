//! Pulls from a real registry without an engine, the image store, and the pinning of tags.

use super::containers::{create, job_file, last_message, output, wait_for_terminal_task};
use super::image_jobs::{succeed, write_jobs};
use super::registry_proxy::Proxy;
use crate::deploy::stored_jobs::OldCluster;
use crate::hosts::commands::{agent_args, expect, wait_for};
use aurora_harness::engine;
use aurora_harness::engine::Engine;
use aurora_harness::job::status_of;
use aurora_harness::program::Program;
use aurora_harness::world::{AURORA, World, free_port, text, wait};
use aurora_thrift::api::ScheduleStatus;
use serde_json::json;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// A layer that `script` builds in an empty directory.
fn layer(world: &World, script: &str) -> Vec<u8> {
    let dir = world.path("layer");
    drop(fs::remove_dir_all(&dir));
    fs::create_dir(&dir).unwrap();
    let script = format!("{script} && tar --format=pax --xattrs --sparse -c .");
    let made = Command::new("sh")
        .args(["-c", &script])
        .current_dir(dir)
        .output()
        .unwrap();
    assert!(made.status.success(), "{}", text(&made));
    made.stdout
}

/// Pushes an image with a unique layer.
fn push_unique(world: &World, engine: &Engine, tag: &str) {
    let script = format!("echo {tag} > tag && head -c 200000 /dev/urandom > noise");
    engine.push_with_layer(tag, &layer(world, &script), &json!({}));
}

fn container(name: &str, tag: &str) -> String {
    format!("Mesos(image=DockerImage(name='{name}', tag='{tag}'))")
}

fn scheduler(name: &str) -> World {
    let mut world = World::new(name);
    world.flags = vec!["-allowed_container_types=DOCKER,MESOS".to_owned()];
    world.start_scheduler();
    world.wait_for_leader();
    world
}

/// Starts an agent that finds credential helpers in the world's directory.
fn agent(world: &World, program: &Path, flags: &[String]) -> Program {
    let path = format!(
        "PATH={}:{}",
        world.dir.display(),
        std::env::var("PATH").unwrap()
    );
    let args = [
        &[path, program.display().to_string()],
        &world.agent_args()[..],
        flags,
    ]
    .concat();
    Program(world.spawn(Path::new("env"), "agent", &args))
}

/// Runs a job, and returns its output or the reason for its failure.
fn run(world: &World, job: &str, container: &str, cmdline: &str) -> Result<String, String> {
    create(world, &job_file(world, cmdline, &[(job, container)]), job);
    let task = wait_for_terminal_task(world, job);
    match status_of(&task) {
        ScheduleStatus::Finished => Ok(output(world, &task)),
        _ => Err(last_message(&task) + &output(world, &task)),
    }
}

#[test]
fn pulls_survive_faults_and_failures_name_their_cause() {
    let Some(mut engine) = engine::start("faults") else {
        return;
    };
    let world = scheduler("pulls-faults");
    let proxy = Proxy::start(engine.port());
    let (front, origin) = (
        format!("127.0.0.1:{}", proxy.port),
        format!("127.0.0.1:{}", engine.port()),
    );
    let (tls, absent) = (engine.start_tls_registry(), free_port());
    let helper = world.path("docker-credential-test");
    fs::write(
        &helper,
        "#!/bin/sh\necho '{\"Username\": \"me\", \"Secret\": \"secret\"}'",
    )
    .unwrap();
    fs::set_permissions(helper, fs::Permissions::from_mode(0o755)).unwrap();
    let config = json!({
        "auths": {format!("{front}/oauth"): {"identitytoken": "identity"}},
        "credHelpers": {format!("{front}/helper"): "test"},
    });
    fs::write(world.path("config.json"), config.to_string()).unwrap();
    let flags = [
        format!("-docker_config={}", world.path("config.json").display()),
        format!(
            "-registry_mirrors=127.0.0.1:{absent}=http://{origin},{origin}=http://{front}/v2/corrupt"
        ),
    ];
    let _agent = agent(&world, Path::new(AURORA), &flags);
    for (tag, registry, failure) in [
        ("tls", format!("localhost:{tls}"), ""),
        ("flaky", format!("{front}/flaky"), ""),
        ("rangeless", format!("{front}/rangeless"), ""),
        ("oauth", format!("{front}/oauth"), ""),
        ("helper", format!("{front}/helper"), ""),
        ("mirror", format!("127.0.0.1:{absent}"), ""),
        ("bad-mirror", origin, ""),
        (
            "limited",
            format!("{front}/limited"),
            "429 (pay up): rate limit exceeded",
        ),
        (
            "corrupt",
            format!("{front}/corrupt"),
            "does not match its digest",
        ),
        (
            "tokendown",
            format!("{front}/tokendown"),
            "the token server http",
        ),
    ] {
        push_unique(&world, &engine, tag);
        let image = container(&format!("{registry}/tools/box"), tag);
        match run(&world, tag, &image, "cat /tag") {
            Ok(output) => assert_eq!((output.trim(), failure), (tag, "")),
            Err(reason) => assert!(
                !failure.is_empty() && reason.contains(failure),
                "{tag}: {reason}"
            ),
        }
    }
    let requests = proxy.requests.lock();
    let is_resumed =
        |(target, range): &(String, String)| target.contains("flaky") && !range.is_empty();
    assert!(requests.iter().any(is_resumed));
}

#[test]
fn image_with_127_layers_repeats_fifos_and_sparse_files_runs() {
    let Some(engine) = engine::start("layers") else {
        return;
    };
    let world = scheduler("pulls-layers");
    let _agent = agent(
        &world,
        Path::new(AURORA),
        &["-image_store_size=100MB".to_owned()],
    );
    let repeated = layer(
        &world,
        "echo last > x && mkfifo fifo && truncate -s 1G holes",
    );
    let numbered = |number| layer(&world, &format!("echo {number} > x && touch n{number}"));
    let mut layers: Vec<_> = (0..125).map(numbered).collect();
    layers.insert(0, repeated.clone());
    layers.push(repeated);
    engine.push_with_layers(
        "deep",
        &layers.iter().map(Vec::as_slice).collect::<Vec<_>>(),
        &json!({}),
    );
    let cmdline = "cat /x; ls / | grep -c ^n; [ -p /fifo ] && ls -l /holes | grep -c 1073741824";
    let output = run(&world, "deep", &container(&engine.image.0, "deep"), cmdline);
    assert_eq!(output.unwrap(), "last\n125\n1\n");
}

#[test]
fn image_store_of_release_8173d58_works_without_the_registry() {
    let Some(mut engine) = engine::start("old-store") else {
        return;
    };
    let flags = ["-allowed_container_types=DOCKER,MESOS"];
    let old = OldCluster::without_agent("pulls-old-store", "8173d58", &flags);
    let world = old.world.view();
    engine.push_with_layer("old", &layer(&world, "true"), &json!({"Env": ["KIND=old"]}));
    let (image, cmdline) = (container(&engine.image.0, "old"), "echo $KIND");
    let old_agent = agent(&world, &old.program, &[]);
    assert_eq!(run(&world, "before", &image, cmdline).unwrap(), "old\n");
    let built = container(&engine.image.0, "built");
    engine.push_with_layer("built", &layer(&world, "true"), &json!({"Cmd": ["true"]}));
    run(&world, "stored", &built, "true").unwrap();
    drop(old_agent);
    let world = old.upgrade();
    let _agent = agent(&world, Path::new(AURORA), &[]);
    // The old record lacks the command. The stored digest supplies it, although the tag has moved.
    engine.push_with_layer("built", &layer(&world, "true"), &json!({"Cmd": ["false"]}));
    let job = format!(
        "jobs = [Job(cluster='local', role='nobody', environment='devel', name='built', container={built})]"
    );
    fs::write(world.path("built.aurora"), job).unwrap();
    create(&world, &world.path("built.aurora"), "built");
    let task = wait_for_terminal_task(&world, "built");
    assert_eq!(
        status_of(&task),
        ScheduleStatus::Finished,
        "{}",
        last_message(&task)
    );
    engine.stop_registries();
    assert_eq!(run(&world, "after", &image, cmdline).unwrap(), "old\n");
}

#[test]
fn deploy_pins_tags_and_works_without_the_registry() {
    let Some(mut engine) = engine::start("pin") else {
        return;
    };
    let world = super::containers::world("pulls-pin", &engine, &[], &[]);
    let deploy = |jobs: &[(&str, &str)], options: &[&str]| {
        let file = job_file(&world, "echo $KIND", jobs).display().to_string();
        let output = world.client(&[&["deploy", &file], options].concat());
        assert!(output.status.success(), "{}", text(&output));
        text(&output)
    };
    let docker = format!("Docker(image='{}')", engine.name());
    let bare = container(&engine.image.0, &engine.image.1);
    let jobs = [("docker", &*docker), ("bare", &*bare)];
    let first = deploy(&jobs, &[]);
    assert_eq!(
        first.matches(&format!("image {} (", engine.name())).count(),
        2,
        "{first}"
    );
    assert_eq!(deploy(&jobs, &[]).matches("unchanged").count(), 2);

    engine.move_tag();
    let moved = deploy(&jobs, &[]);
    assert!(
        !moved.contains("unchanged") && moved.contains("+ 1@sha256:"),
        "{moved}"
    );
    for (job, _) in jobs {
        let logs = text(&world.client(&["task", "logs", &format!("local/nobody/devel/{job}")]));
        assert!(logs.contains("another"), "{logs}");
    }

    let mistyped = container(&engine.image.0, "177");
    let file = job_file(&world, "echo $KIND", &[("bare", &mistyped)]);
    let output = world.client(&["deploy", file.to_str().unwrap()]);
    assert_eq!(output.status.code(), Some(3), "{}", text(&output));
    assert!(text(&output).contains("Correct the tag"));
    let checked = deploy(&[("bare", &mistyped)], &["--dry-run"]);
    assert!(checked.contains("once that image is pushed"), "{checked}");

    let local = format!("{}:local", engine.image.0);
    engine.docker(&["tag", &engine.name(), &local]);
    let warned = deploy(&[("local", &format!("Docker(image='{local}')"))], &[]);
    assert!(
        warned.contains("no such image") && warned.contains("uses the tag"),
        "{warned}"
    );

    engine.stop_registries();
    let offline = deploy(&jobs, &[]);
    assert_eq!(
        offline.matches("keeps its deployed digest").count(),
        2,
        "{offline}"
    );
    assert_eq!(offline.matches("unchanged").count(), 2, "{offline}");
    let unpinned = deploy(&jobs, &["--no-pin", "--dry-run"]);
    assert!(
        !unpinned.contains("unchanged") && !unpinned.contains("Warning"),
        "{unpinned}"
    );
}

#[test]
fn drain_waits_until_another_host_can_pull_the_image() {
    let Some(engine) = engine::start("drain") else {
        return;
    };
    let (world, (name, tag)) = (scheduler("pulls-drain"), &engine.image);
    let (origin, repository) = name.split_once('/').unwrap();
    let absent = format!("127.0.0.1:{}", free_port());
    let start = |host: &str, has_mirror: bool| {
        let mut args = agent_args(&world, host, world.peer_port);
        args.extend(has_mirror.then(|| format!("-registry_mirrors={absent}=http://{origin}")));
        let agent = Program(world.spawn(Path::new(AURORA), host, &args));
        wait_for(&world, host, "/agent/connected", &true.into());
        agent
    };
    let _one = start("one", true);
    fs::write(world.path("note"), "text").unwrap();
    let source = format!(
        "jobs = [Service(cluster='local', role='nobody', environment='devel', name='web', files=[Files('note')],
           image='{absent}/{repository}:{tag}', command='exec sleep 600', update_config=UpdateConfig(watch_secs=0))]"
    );
    succeed(&world, &["deploy", "--yes", &write_jobs(&world, &source)]);
    let two = start("two", false);
    expect(&world, "host drain one --timeout=0s", 9, "web/0 ");
    let doctor = || text(&world.client(&["doctor"]));
    wait("the problem", || {
        doctor().contains("web blocks the drain of one")
    });
    assert!(doctor().contains(&absent), "{}", doctor());
    expect(&world, "restart web", 10, "one is draining");
    let changed = write_jobs(&world, &source.replace("sleep 600", "sleep 601"));
    expect(
        &world,
        &format!("deploy --dry-run {changed}"),
        10,
        "host activate one",
    );
    expect(&world, "status", 0, " 1/1 ");

    drop(two);
    let _two = start("two", true);
    wait_for(&world, "one", "/maintenance", &"drained".into());
    wait("the replacement", || {
        succeed(&world, &["status"]).contains(" 1/1 ")
    });
}
