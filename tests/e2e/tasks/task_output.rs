//! `aurora task logs` and the cap on rotated logs, with the binaries of this release and an earlier one.

use crate::deploy::stored_jobs::OldCluster;
use aurora_harness::releases;
use aurora_harness::world::{AURORA, World, client_program, role, text, wait};
use serde_json::Value;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Child, Command, Stdio};

/// `say STREAM TEXT` returns once the line is in its log, which fixes the order without sleeping.
const SAY: &str =
    r#"say() { echo "$2" >/dev/$1; until grep -qsx "$2" .logs/p/*/$1*; do sleep 0.01; done; }"#;

fn key(name: &str) -> String {
    format!("local/{}/devel/{name}", role())
}

/// Creates a job with the one process `p` and 8 MB of disk.
fn create(world: &World, name: &str, instances: u32, script: &str, process_fields: &str) {
    let (role, script) = (role(), Value::from(script));
    let job = format!(
        "jobs = [Job(cluster='local', role='{role}', environment='devel', name='{name}', instances={instances},
           task=Task(processes=[Process(name='p', cmdline={script}, {process_fields})],
                     resources=Resources(cpu=0.05, ram=64*MB, disk=8*MB)))]"
    );
    let file = world.path("job.aurora");
    fs::write(&file, job).unwrap();
    let file = file.to_str().unwrap();
    let output = world.client(&["job", "create", "--wait-until=RUNNING", &key(name), file]);
    assert!(output.status.success(), "{}", text(&output));
}

fn logs_command(world: &World, client: &Path, name: &str, options: &[&str]) -> Command {
    let mut command = Command::new(client);
    command.args(["task", "logs"]).args(options).arg(key(name));
    command.env("AURORA_CONFIG_ROOT", &world.dir);
    command
}

fn logs_by(world: &World, client: &Path, name: &str, options: &[&str]) -> String {
    let mut command = logs_command(world, client, name, options);
    String::from_utf8(command.arg("--no-names").output().unwrap().stdout).unwrap()
}

fn logs(world: &World, name: &str, options: &[&str]) -> String {
    logs_by(world, &client_program(), name, options)
}

/// A process that is killed when it is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().unwrap();
        self.0.wait().unwrap();
    }
}

fn follow(world: &World, name: &str, options: &[&str], file: &str) -> Running {
    let mut command = logs_command(world, &client_program(), name, options);
    command.arg("-f").stderr(Stdio::null());
    command.stdout(File::create(world.path(file)).unwrap());
    Running(command.spawn().unwrap())
}

#[test]
fn streams_are_interleaved_with_times_across_rotation_and_restarts() {
    let mut world = World::new("output-order");
    world.start_all();
    let script = format!(
        "{SAY}; if [ -e again ]; then sleep 0.1; say stderr 5; say stdout 6; exit; fi
         say stdout 1; say stderr 2; say stdout 3; say stderr 4; touch again; exit 1"
    );
    let fields = "max_failures=2, min_duration=0, logger=Logger(mode='rotate', rotate=RotatePolicy(log_size=2))";
    let before = jiff::Timestamp::from_millisecond(aurora_base::clock::wall().as_ms()).unwrap();
    create(&world, "order", 1, &script, fields);
    wait("the last line", || logs(&world, "order", &[]).contains('6'));
    assert_eq!(logs(&world, "order", &[]), "1\n2\n3\n4\n5\n6\n");
    let stamped = logs(&world, "order", &["--timestamps"]);
    let time = |line: &str| line.split(' ').next().unwrap().parse().unwrap();
    let times: Vec<jiff::Timestamp> = stamped.lines().map(time).collect();
    assert!(times.is_sorted() && times[0] > before, "{stamped}");
    let since = format!("--since={}", times[4]);
    assert_eq!(logs(&world, "order", &[&since]), "5\n6\n");
}

#[test]
fn follow_shows_progress_and_keeps_long_lines_whole() {
    let mut world = World::new("output-follow");
    world.start_all();
    // The long line pauses within a character, until the other stream's line has been shown.
    let script = format!(
        r"printf '\r1 of 2' >&2; until [ -e {dir}/long ]; do sleep 0.2; done
          yes é | head -n 700000 | tr -d '\n'; printf '\303'; echo ' done' >&2
          until [ -e {dir}/rest ]; do sleep 0.2; done; printf '\251\n'; exec sleep 1000",
        dir = world.dir.display()
    );
    create(&world, "long", 2, &script, "");
    let _followers = [
        follow(&world, "long", &[], "text"),
        follow(&world, "long", &["--json"], "json"),
    ];
    let read = |file| String::from_utf8_lossy(&fs::read(world.path(file)).unwrap()).into_owned();
    let both_show = |part: &str| {
        wait(part, || {
            ["text", "json"]
                .iter()
                .all(|it| read(it).matches(part).count() >= 2)
        });
    };
    both_show("1 of 2");
    File::create(world.path("long")).unwrap();
    both_show(" done");
    File::create(world.path("rest")).unwrap();
    let long = "é".repeat(700_001);
    wait("the long lines", || {
        let (text, json) = (read("text"), read("json"));
        let whole = |end: &str| format!("{long}{end}\n");
        text.matches(&whole("")).count() == 2 && json.matches(&whole("\"}")).count() == 2
    });
    assert!(!read("text").contains('\u{fffd}'));
    let json = read("json");
    assert_eq!(json.lines().filter(|it| it.contains("stdout")).count(), 2);
}

#[test]
fn rotated_logs_of_a_restarting_process_stay_within_its_disk() {
    let mut world = World::new("output-cap");
    world.flags = vec!["-rotate_task_logs".to_owned()];
    world.start_scheduler();
    let check = "-disk_check_interval=50ms".to_owned();
    world.start_agent_as([world.agent_args(), vec![check]].concat());
    world.wait_for_leader();
    let script = "echo >>runs; yes GET /index.html | head -n 300000 | tee /dev/stderr
                  [ $(wc -l <runs) = 6 ] || exit 1; echo used $(du -sk .logs | cut -f1); exec sleep 1000";
    create(&world, "loud", 1, script, "max_failures=9, min_duration=0");
    let last = || logs(&world, "loud", &["--stdout", "--tail=1"]);
    let status = || text(&world.client(&["job", "status", &key("loud")]));
    wait("the last run", || {
        last().starts_with("used") || status().contains("FAILED")
    });
    assert!(!status().contains("FAILED"), "{}", status());
    let used_kb: u32 = last().trim().trim_start_matches("used ").parse().unwrap();
    assert!((2_000..5_000).contains(&used_kb), "{used_kb}");
}

#[test]
fn logs_of_an_old_executor_have_no_times() {
    let old = OldCluster::start("output-mixed", "8173d58");
    let script = "echo out; echo err >&2; exec sleep 1000";
    create(&old.world, "old", 1, script, "");
    let await_lines = |world: &World, client: &Path, job| {
        wait("both lines", || {
            let text = logs_by(world, client, job, &["--since=1h"]);
            ["out\nerr\n", "err\nout\n"].contains(&text.as_str())
        });
    };
    await_lines(&old.world, &old.program, "old");
    let world = old.upgrade();
    create(&world, "new", 1, script, "");
    let previous = releases::install("c00c051", &world.path("previous"));
    for job in ["old", "new"] {
        await_lines(&world, &previous, job);
        await_lines(&world, Path::new(AURORA), job);
        let stamped = logs(&world, job, &["--timestamps", "--stdout"]);
        assert!(stamped.ends_with(" out\n"), "{stamped}");
        assert_eq!(stamped.starts_with('-'), job == "old", "{stamped}");
    }
}
