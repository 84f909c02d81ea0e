//! The manual's table of features holds for both drivers.

use crate::cluster::{Mesos, start_scheduler};
use crate::job_file::{create, events, key, logs, process, try_create, wait_for};
use crate::lifecycle::count;
use aurora_harness::world::{World, create_shared_dir, free_ports, role, text, wait};
use aurora_testkit::require_root;
use aurora_thrift::api::ScheduleStatus as S;
use std::fs;
use std::process::Output;

const MANUAL: &str = include_str!("../../packaging/manual/mesos.md");
/// The job that commands are tested on.
const RUNNING: &str = "running";
/// The job that exceeds its disk limit.
const LARGE: &str = "large";
/// Keeps a job pending, so that no image is pulled. `containers.rs` and the end-to-end tests run images.
const NEVER_PLACED: &str = "constraints={'rack': 'none'}";

/// The error is the message for the user.
type Outcome = Result<(), String>;

/// The first three cells of each row of the table.
fn table() -> Vec<[&'static str; 3]> {
    let section = MANUAL.split_once("## Features by driver").unwrap().1;
    let lines = section.lines().skip_while(|line| !line.starts_with('|'));
    let rows = lines.take_while(|line| line.starts_with('|')).skip(2);
    let cells = |row: &'static str| {
        let mut cells = row.split('|').skip(1).map(str::trim);
        [(); 3].map(|()| cells.next().unwrap())
    };
    rows.map(cells).collect()
}

fn outcome(output: &Output) -> Outcome {
    output
        .status
        .success()
        .then_some(())
        .ok_or_else(|| text(output))
}

/// Runs a job whose command succeeds if the feature works.
fn run(world: &World, name: &str, cmdline: &str, fields: &str) -> Outcome {
    outcome(&try_create(world, name, &process(cmdline), fields))?;
    wait_for(world, name, S::Finished);
    Ok(())
}

fn accept(world: &World, name: &str, processes: &str, container: &str) -> Outcome {
    let fields = format!("container={container}, {NEVER_PLACED}");
    outcome(&try_create(world, name, processes, &fields))
}

fn try_job_field(world: &World, feature: &str) -> Option<Outcome> {
    const IMAGE: &str = "Mesos(image=DockerImage(name='localhost:1/box', tag='1'))";
    let shared = world.path("shared").display().to_string();
    Some(match feature {
        "`env`, `timeout_secs`" => run(
            world,
            "env",
            "test $A = b",
            "env={'A': 'b'}, timeout_secs=600",
        ),
        "`Secret`" => {
            let script = format!(
                "echo hush | AURORA_CONFIG_ROOT={} {} secret set {}",
                world.dir.display(),
                aurora_harness::world::AURORA,
                key("db")
            );
            let set = std::process::Command::new("sh")
                .args(["-c", &script])
                .output();
            outcome(&set.unwrap())
                .and_then(|()| run(world, "secret", "test $A = hush", "env={'A': Secret('db')}"))
        }
        "`Files`" => run(world, "files", "test -f upload", "files=[Files('upload')]"),
        "`Data`" => run(world, "data", "touch {{data[d]}}/file", "data=[Data('d')]"),
        "`Expose`" => {
            let [port] = free_ports();
            let fields = format!("service=True, expose=[Expose('http', {port})], {NEVER_PLACED}");
            outcome(&try_create(
                world,
                "expose",
                &process("echo {{thermos.ports[http]}}"),
                &fields,
            ))
        }
        "volumes" => {
            let volume = format!("Volume(host_path='{shared}', container_path='in', mode='RO')");
            run(
                world,
                "volume",
                "test -f in/file",
                &format!("container=Mesos(volumes=[{volume}])"),
            )
        }
        "`Mesos(image=...)` with processes" => accept(world, "image", &process("true"), IMAGE),
        "`Docker(...)` with processes" => accept(
            world,
            "docker",
            &process("true"),
            "Docker(image='localhost:1/box')",
        ),
        "an image without processes" => accept(world, "as-built", "", IMAGE),
        _ => return None,
    })
}

fn try_feature(world: &World, feature: &str) -> Outcome {
    let instance = format!("{}/0", key(RUNNING));
    let local = |name| world.path(name).display().to_string();
    let client = |args: &[&str]| outcome(&world.client(args));
    match feature {
        "a string `command`" => {
            let fields = "command='grep NoNewPrivs:.1 /proc/self/status', stop_timeout_secs=5";
            outcome(&try_create(world, "command", "", fields))?;
            wait_for(world, "command", S::Finished);
        }
        "resources without a limit" => run(world, "burst", "true", "burst='ram'")?,
        "disk limit" => {
            wait_for(world, LARGE, S::Failed);
            assert!(events(world, LARGE).contains("Disk limit exceeded"));
            assert_eq!(count(world, RUNNING, S::Running), 1);
        }
        "`task logs`" => wait("the output", || logs(world, RUNNING, &[]) == "started\n"),
        "`task cp` from a task" => {
            client(&[
                "task",
                "cp",
                &format!("{instance}:made"),
                &local("download"),
            ])?;
            assert_eq!(fs::read_to_string(local("download")).unwrap(), "made\n");
        }
        "`task cp` to a task" => {
            client(&["task", "cp", &local("upload"), &format!("{instance}:.")])?
        }
        "`task exec`" => client(&["task", "exec", &instance, "--", "test", "-f", "made"])?,
        "usage graphs" => {
            let page = format!("/scheduler/{}/devel/{RUNNING}", role());
            let read = || world.get(&page).unwrap().1;
            if let Some(note) = read().split(['<', '>']).find(|it| it.contains("on Mesos")) {
                return Err(note.to_owned());
            }
            wait("a graph", || read().contains(r#"<svg class="graph""#));
        }
        _ => {
            return try_job_field(world, feature)
                .unwrap_or_else(|| panic!("no check for {feature}"));
        }
    }
    Ok(())
}

fn new_world(name: &str) -> World {
    let mut world = World::new(name);
    world.flags.extend([
        "-allow_container_volumes=true".to_owned(),
        "-allowed_container_types=DOCKER,MESOS".to_owned(),
    ]);
    create_shared_dir(&world.path("shared"));
    for file in ["shared/file", "upload"] {
        fs::write(world.path(file), "").unwrap();
    }
    world
}

fn check_column(world: &World, column: usize) {
    create(
        world,
        LARGE,
        "head -c 20M /dev/zero > file; exec sleep 1000",
        "",
    );
    create(
        world,
        RUNNING,
        "echo made > made; echo started; exec sleep 1000",
        "",
    );
    wait_for(world, RUNNING, S::Running);
    let table = table();
    assert!(table.len() > 10, "{table:?}");
    for row in table {
        match (row[column], try_feature(world, row[0])) {
            ("yes", Ok(())) => {}
            ("no", Err(message)) if message.contains("Mesos") => {}
            (claim, outcome) => panic!(
                "{}: the manual states '{claim}', but the outcome is {outcome:?}",
                row[0]
            ),
        }
    }
}

#[test]
fn feature_table_holds_for_native_agents() {
    if !require_root() {
        return;
    }
    let mut world = new_world("features-own");
    let mut agent = world.agent_args();
    agent.push("-disk_check_interval=1secs".to_owned());
    world.start_scheduler();
    world.start_agent_as(agent);
    world.wait_for_leader();
    check_column(&world, 1);
}

#[test]
fn feature_table_holds_for_mesos() {
    if !require_root() {
        return;
    }
    let mut world = new_world("features-mesos");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    start_scheduler(&mut world, &mesos);
    check_column(&world, 2);
    // Only the defaults give way. A job that asks for isolation must never run without it.
    for fields in ["isolate=True", "paths='/srv'"] {
        let output = try_create(&world, "asks", "", &format!("command='true', {fields}"));
        let rejection = outcome(&output).unwrap_err();
        assert!(rejection.contains("not supported on Mesos"), "{rejection}");
    }
}
