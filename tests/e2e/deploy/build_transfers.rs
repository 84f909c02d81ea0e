//! One host runs the steps of a build, and the others receive its results, whichever of them fails.

use super::build_steps::{
    Mount, STEPS, assert_same_tree, command, deploy, inside, project, runs, shell,
};
use super::plans::{active, assert_has, read, run, started};
use crate::hosts::commands::{self as hosts, Agent};
use aurora_harness::world::{AURORA, World, text, wait};
use aurora_testkit::require_root;
use std::fs;
use std::path::{Path, PathBuf};

fn without_agent(name: &str) -> World {
    let mut world = World::new(name);
    world.start_scheduler();
    world.wait_for_leader();
    project(&world);
    world
}

fn join(world: &World, host: &str) -> Agent {
    hosts::agent(world, host, world.peer_port)
}

fn spread(build: &str) -> String {
    format!("{build}, constraints={{'host': 'limit:1'}}")
}

/// Returns the directory of a host's layer that has this file.
fn layer_with(world: &World, host: &str, file: &str) -> Option<PathBuf> {
    let all = fs::read_dir(world.path(host).join("builds")).ok()?;
    all.flatten()
        .map(|it| it.path())
        .find(|it| it.join("tree/app").join(file).exists())
}

#[test]
fn hosts_with_and_without_overlayfs_share_one_result() {
    if !require_root() {
        return;
    }
    for (first, later) in [("mounts", "copies"), ("copies", "mounts")] {
        let world = without_agent(&format!("steps-{first}"));
        // An overlay cannot hold the writable layer of another.
        let _mount = Mount::new(
            &world,
            "copies",
            "mkdir l u w; mount -t overlay -o lowerdir=l,upperdir=u,workdir=w none copies",
        );
        let _first = join(&world, first);
        deploy(&world, &format!("{}, instances=1", spread(STEPS)), &[], 0);
        let _later = join(&world, later);
        run(&world, "scale web 2", 0);
        assert_same_tree(&world);
        assert_eq!(runs(&world), "install compile");
        assert_has(&read(&world, "copies.log"), &["each task gets a copy"]);
    }
}

#[test]
fn failure_is_shared_and_a_dead_builder_is_replaced() {
    let world = without_agent("steps-builder");
    let mut agents = vec![("one", join(&world, "one")), ("two", join(&world, "two"))];
    let failing =
        "build='echo failed >> {{dir}}/runs; until test -e {{dir}}/go; do sleep 0.2; done; exit 3'";
    let errors = fs::File::create(world.path("errors")).unwrap();
    let client = command(&world, failing).stderr(errors).spawn().unwrap();
    // A host that gets its task only after the failure would try again.
    wait("the other host", || {
        read(&world, "errors").contains("Waiting for the build on")
    });
    fs::write(world.path("go"), "").unwrap();
    assert_eq!(client.wait_with_output().unwrap().status.code(), Some(4));
    assert_has(&read(&world, "errors"), &["status 3"]);
    assert_eq!(runs(&world), "failed");

    let build = "build='test -e {{dir}}/first || { echo $AURORA_SANDBOX > {{dir}}/first; sleep 600; }; touch done'";
    let client = command(&world, build).spawn().unwrap();
    wait("the build", || read(&world, "first").ends_with('\n'));
    agents.retain(|(name, _)| !Path::new(&read(&world, "first")).starts_with(world.path(name)));
    assert_eq!(agents.len(), 1);
    let output = client.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    inside(&world, 1, "test -e done");
}

#[test]
fn damaged_result_is_built_again_and_reported_until_a_restart() {
    let world = without_agent("steps-damaged");
    let _one = join(&world, "one");
    deploy(&world, &format!("{}, instances=1", spread(STEPS)), &[], 0);
    let layer = layer_with(&world, "one", ".venv/count").unwrap();
    fs::write(layer.join("tree/app/.venv/count"), "y\n").unwrap();
    let _two = join(&world, "two");
    run(&world, "scale web 2", 0);
    assert_ne!(inside(&world, 0, "tool"), inside(&world, 1, "tool"));
    let is_reported = || text(&world.client(&["doctor"])).contains("different results");
    wait("the problem", is_reported);
    run(&world, "restart web --watch-secs=0", 0);
    assert_same_tree(&world);
    assert_eq!(runs(&world), "install compile install compile");
    wait("the problem to clear", || !is_reported());

    aurora_executor::confined::remove_tree(&world.path("one/builds")).unwrap();
    wait("the loss", || {
        text(&world.client(&["doctor"])).contains("was deleted from a host")
    });
}

#[test]
fn build_outlasts_its_leader_and_ends_with_a_stop() {
    let mut world = started("steps-leader");
    project(&world);
    let build = "build='echo run >> {{dir}}/runs; until test -e {{dir}}/go; do sleep 0.1; done; \
                 sleep 3; rm {{dir}}/go'";
    let client = command(&world, build).spawn().unwrap();
    wait("the build", || runs(&world) == "run");
    world.kill_scheduler();
    world.start_scheduler();
    world.wait_for_leader();
    hosts::wait_for(&world, "127.0.0.1", "/agent/connected", &true.into());
    shell(
        &world,
        &format!("install -o {} /dev/null go", aurora_harness::world::role()),
    );
    let output = client.wait_with_output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
    assert_eq!(runs(&world), "run");

    let client = command(&world, build).arg("--rebuild").spawn().unwrap();
    wait("the second build", || runs(&world) == "run run");
    run(&world, "stop web", 0);
    assert_has(
        &text(&client.wait_with_output().unwrap()),
        &["Stopped", "Nothing was changed."],
    );
}

#[test]
fn other_release_gets_its_own_build() {
    if !require_root() {
        return;
    }
    let world = started("steps-release");
    project(&world);
    fs::write(world.path("release"), "ID=other\nVERSION_ID=3\n").unwrap();
    let script = format!(
        "mount --bind {} /etc/os-release; exec {AURORA} \"$@\"",
        world.path("release").display()
    );
    let prefix = ["-m", "sh", "-ec", &script, "sh"].map(str::to_owned);
    let args = [
        &prefix[..],
        &hosts::agent_args(&world, "two", world.peer_port),
    ]
    .concat();
    let _two = Agent(world.spawn(Path::new("unshare"), "two", &args));
    hosts::wait_for(&world, "two", "/agent/connected", &true.into());
    assert_has(
        &deploy(&world, &spread(STEPS), &[], 0),
        &["a build of its own", "other 3"],
    );
    assert_ne!(inside(&world, 0, "tool"), inside(&world, 1, "tool"));
}

/// A host whose work directory is a disk image.
struct DiskHost {
    agent: Agent,
    _disk: Mount,
    name: &'static str,
}

impl DiskHost {
    fn boot(world: &World, name: &'static str) -> Self {
        let script = format!(
            "test -e {name}.img || mkfs.ext4 -q {name}.img 4G; mount -o loop {name}.img {name}"
        );
        let _disk = Mount::new(world, name, &script);
        Self {
            agent: join(world, name),
            _disk,
            name,
        }
    }

    /// Loses everything that has not reached the disk, and boots again.
    fn cut_power(self, world: &World) -> Self {
        let (name, pid) = (self.name, self.agent.0.id());
        // EXT4_IOC_SHUTDOWN, without a flush of the journal or of data.
        let shutdown = format!(
            "import fcntl, os; fcntl.ioctl(os.open('{name}', 0), 0x8004587d, bytes([2, 0, 0, 0]))"
        );
        shell(
            world,
            &format!(
                "kill -STOP {pid}; python3 -c \"{shutdown}\"; cp {name}.img next; mv next {name}.img"
            ),
        );
        drop(self);
        hosts::wait_for(world, name, "/agent/connected", &false.into());
        Self::boot(world, name)
    }
}

#[test]
fn power_cut_on_either_side_leaves_no_partial_result() {
    if !require_root() {
        return;
    }
    let build = spread(
        "build='mkdir d; head -c 60M /dev/urandom | split -b 20k -a 4 - d/; cat d/* | cksum > sum'",
    );
    for victim in ["sender", "receiver"] {
        let world = without_agent(&format!("steps-{victim}"));
        let sender = DiskHost::boot(&world, "sender");
        // A cron job makes a new host fetch the result, and has no task that the power cut would have to end.
        deploy(
            &world,
            &format!("{build}, name='cron', service=False, cron_schedule='0 0 29 2 *'"),
            &[],
            0,
        );
        let receiver = DiskHost::boot(&world, "receiver");
        wait("the transfer", || {
            layer_with(&world, "receiver", "d/aaab").is_some()
        });
        let (_sender, receiver) = match victim {
            "sender" => (sender.cut_power(&world), receiver),
            _ => (sender, receiver.cut_power(&world)),
        };
        wait("the result", || {
            layer_with(&world, "receiver", "sum").is_some_and(|it| it.join("built").exists())
        });
        let _receiver = receiver.cut_power(&world);
        deploy(&world, &build, &[], 0);
        assert_eq!(active(&world, "web"), ["RUNNING"; 2]);
        let sum = inside(&world, 0, "cat sum");
        for instance in 0..2 {
            assert_eq!(inside(&world, instance, "cat d/* | cksum"), sum);
        }
    }
}
