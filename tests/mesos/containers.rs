//! Images and volumes under Mesos' Linux launcher, and its Docker containerizer.

use crate::cluster::{Mesos, start_scheduler};
use crate::job_file::{create, events, logs, wait_for};
use crate::lifecycle::submit;
use aurora_harness::world::{World, create_shared_dir, role, wait};
use aurora_harness::{engine, job};
use aurora_testkit::{require_program, require_root, skip};
use aurora_thrift::api::{Container, DockerContainer, ScheduleStatus as S};
use aurora_thrift::service::Request;
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Mesos 1.11 needs this controller in cgroup v1.
const FREEZER: &str = "/sys/fs/cgroup/freezer";

/// The root of the cgroups of one agent, which is removed with this value.
struct CgroupRoot(String);

impl Drop for CgroupRoot {
    fn drop(&mut self) {
        let root = Path::new(FREEZER).join(&self.0);
        for entry in fs::read_dir(&root).into_iter().flatten().flatten() {
            drop(fs::remove_dir(entry.path()));
        }
        drop(fs::remove_dir(root));
    }
}

fn tar(directory: &Path, archive: &Path) {
    let mut tar = Command::new("tar");
    tar.arg("-C")
        .arg(directory)
        .arg("-cf")
        .arg(archive)
        .arg(".");
    assert!(tar.status().unwrap().success());
}

/// Writes the image `box:1` in the format of `docker save`, and returns the directory for `--docker_registry`.
fn write_image(world: &World, busybox: &Path) -> PathBuf {
    let [root, saved, registry] = ["image", "saved", "registry"].map(|name| world.path(name));
    for directory in [&root.join("bin"), &saved.join("layer"), &registry] {
        fs::create_dir_all(directory).unwrap();
    }
    fs::copy(busybox, root.join("bin/busybox")).unwrap();
    for applet in ["cat", "id", "sh", "touch"] {
        symlink("busybox", root.join("bin").join(applet)).unwrap();
    }
    fs::write(root.join("marker"), "image\n").unwrap();
    tar(&root, &saved.join("layer/layer.tar"));
    fs::write(saved.join("layer/json"), r#"{"id": "layer", "config": {}}"#).unwrap();
    fs::write(saved.join("repositories"), r#"{"box": {"1": "layer"}}"#).unwrap();
    tar(&saved, &registry.join("box:1.tar"));
    registry
}

#[test]
fn task_runs_in_its_image_with_volumes_under_the_linux_launcher() {
    let Some(busybox) = require_program("busybox").filter(|_| require_root()) else {
        return;
    };
    if !Path::new(FREEZER).is_dir() {
        return skip("Mesos' Linux launcher needs the freezer of cgroup v1");
    }
    let mut world = World::new("mesos-image");
    let cgroups = CgroupRoot(format!("aurora-test-mesos-{}", world.http_port));
    let path = |name| world.path(name).display().to_string();
    let (data, keys, target) = (path("data"), path("keys"), path("target"));
    for directory in [&data, &keys, &target] {
        create_shared_dir(Path::new(directory));
    }
    fs::write(world.path("keys/key"), "global\n").unwrap();
    let settings = vec![
        ("MESOS_LAUNCHER", "linux".to_owned()),
        (
            "MESOS_ISOLATION",
            "filesystem/linux,docker/runtime".to_owned(),
        ),
        ("MESOS_CGROUPS_ROOT", cgroups.0.clone()),
        ("MESOS_IMAGE_PROVIDERS", "docker".to_owned()),
        (
            "MESOS_DOCKER_REGISTRY",
            write_image(&world, &busybox).display().to_string(),
        ),
        ("MESOS_DOCKER_STORE_DIR", path("store")),
    ];
    let Some(mesos) = Mesos::start_with(&world, settings) else {
        return;
    };
    world.flags.extend([
        "-allow_container_volumes=true".to_owned(),
        format!("-global_container_mounts={keys}:{target}:ro"),
    ]);
    start_scheduler(&mut world, &mesos);
    let container = format!(
        "container=Mesos(image=DockerImage(name='box', tag='1'), \
         volumes=[Volume(host_path='{data}', container_path='/srv/data', mode='RW')])"
    );
    let script = format!(
        "cat /marker {target}/key && id -un && touch /srv/data/written /mnt/mesos/sandbox/own && \
         test -e own && ! touch {target}/written 2>/dev/null && ! touch /marker 2>/dev/null && ! test -e {keys}"
    );
    create(&world, "image", &script, &container);
    wait_for(&world, "image", S::Finished);
    assert_eq!(
        logs(&world, "image", &[]),
        format!("image\nglobal\n{}\n", role())
    );
    assert!(world.path("data/written").exists());

    create(&world, "plain", &format!("! test -e {target}/key"), "");
    wait_for(&world, "plain", S::Finished);
}

#[test]
fn agent_with_default_isolation_runs_volumes_and_explains_images() {
    if !require_root() {
        return;
    }
    let mut world = World::new("mesos-volumes");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    let data = world.path("data").display().to_string();
    create_shared_dir(Path::new(&data));
    world.flags.extend([
        "-allow_container_volumes=true".to_owned(),
        format!("-global_container_mounts={data}:/global:ro"),
    ]);
    start_scheduler(&mut world, &mesos);
    let volume = format!(
        "container=Mesos(volumes=[Volume(host_path='{data}', container_path='in', mode='RW')])"
    );
    create(&world, "volume", "touch in/written", &volume);
    create(
        &world,
        "image",
        "true",
        "container=Mesos(image=DockerImage(name='box', tag='1'))",
    );
    wait_for(&world, "volume", S::Finished);
    assert!(world.path("data/written").exists());
    wait_for(&world, "image", S::Failed);
    let events = events(&world, "image");
    assert!(events.contains("--isolation=filesystem/linux"), "{events}");
}

#[test]
fn docker_tasks_start_with_and_without_an_executor() {
    let (Some(engine), Some(docker)) = (engine::start("mesos"), require_program("docker")) else {
        return;
    };
    let mut world = World::new("mesos-docker");
    let settings = vec![
        ("MESOS_CONTAINERIZERS", "docker".to_owned()),
        ("MESOS_DOCKER", docker.display().to_string()),
        ("MESOS_DOCKER_SOCKET", engine.socket().display().to_string()),
        (
            "MESOS_CGROUPS_ROOT",
            format!("aurora-test-mesos-{}", world.http_port),
        ),
    ];
    let Some(mesos) = Mesos::start_with(&world, settings) else {
        return;
    };
    world.flags.extend([
        "-allowed_container_types=DOCKER,MESOS".to_owned(),
        "-require_docker_use_executor=false".to_owned(),
    ]);
    start_scheduler(&mut world, &mesos);
    let container = format!("container=Docker(image='{}')", engine.name());
    create(
        &world,
        "inside",
        "echo $KIND $PWD $MESOS_EXECUTOR_ID",
        &container,
    );
    wait_for(&world, "inside", S::Finished);
    assert_eq!(
        logs(&world, "inside", &[]),
        "image /mnt/mesos/sandbox/sandbox\n"
    );

    let mut request = job::create("entrypoint", 1, false, "");
    if let Request::CreateJob(job) = &mut request {
        let task = job
            .description
            .as_mut()
            .unwrap()
            .task_config
            .as_mut()
            .unwrap();
        task.executor_config = None;
        task.container = Some(Container::Docker(DockerContainer {
            image: Some(engine.name()),
            ..DockerContainer::default()
        }));
    }
    submit(&world, &request);
    // The test build of Mesos lacks the program that would run the container.
    wait("the agent to start its Docker executor", || {
        let output = world.client(&["task", "logs", &crate::job_file::key("entrypoint")]);
        aurora_harness::world::text(&output).contains("mesos-docker-executor")
    });
}
