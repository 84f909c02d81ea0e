//! Job updates, started and monitored as the guides describe.

use aurora_harness::job::{job_of, status_of, tasks};
use aurora_harness::world::{World, role, text, wait};
use aurora_thrift::api::{ScheduleStatus, ScheduledTask};
use std::fs;
use std::process::Output;

const INSTANCES: usize = 3;

const JOB: &str = r#"
jobs = [Service(
  cluster='local', role='ROLE', environment='devel', name='web', instances=3,
  update_config=UpdateConfig(batch_size=1, watch_secs=WATCH),
  task=Task(
    processes=[Process(name='run', cmdline='COMMAND')],
    resources=Resources(cpu=0.05, ram=8*MB, disk=8*MB)))]
"#;

struct UpdateFixture {
    world: World,
    job: String,
}

impl UpdateFixture {
    /// Starts a cluster with the job running.
    fn new(name: &str) -> Self {
        let mut world = World::new(name);
        world.start_all();
        let role = role();
        let job = format!("local/{role}/devel/web");
        let fixture = Self { world, job };
        let file = fixture.file("exec sleep 86401", 1);
        let created =
            fixture.client(&["job", "create", "--wait-until=RUNNING", &fixture.job, &file]);
        assert!(created.status.success(), "{}", text(&created));
        wait("the job to run", || fixture.running("86401") == INSTANCES);
        fixture
    }

    /// Writes a version of the job. Returns the name of the file.
    fn file(&self, command: &str, watch: u32) -> String {
        let role = self.job.split('/').nth(1).unwrap();
        let text = JOB
            .replace("ROLE", role)
            .replace("COMMAND", command)
            .replace("WATCH", &watch.to_string());
        let path = self.world.path("web.aurora");
        fs::write(&path, text).unwrap();
        path.display().to_string()
    }

    fn client(&self, args: &[&str]) -> Output {
        self.world.client(args)
    }

    /// Runs a command, checks its exit status and returns its output.
    fn expect(&self, status: i32, args: &[&str]) -> String {
        let output = self.client(args);
        let printed = text(&output);
        assert_eq!(output.status.code(), Some(status), "{args:?}: {printed}");
        printed
    }

    /// Number of running tasks whose command contains this word.
    fn running(&self, word: &str) -> usize {
        let all = tasks(&self.world).unwrap_or_default();
        let alike = |task: &&ScheduledTask| {
            let config = task.assigned_task.as_ref().and_then(|a| a.task.as_ref());
            let executor = config.and_then(|c| c.executor_config.as_ref());
            let data = executor.and_then(|e| e.data.as_deref()).unwrap_or_default();
            job_of(task) == "web"
                && status_of(task) == ScheduleStatus::Running
                && data.contains(word)
        };
        all.iter().filter(alike).count()
    }
}

/// Returns the lowest number of running tasks after any of them stopped. Polling could miss those moments.
fn fewest_running(world: &World) -> usize {
    let (mut starts, mut stops) = (Vec::new(), Vec::new());
    for task in tasks(world).unwrap() {
        let (mut events, running) = (task.task_events.iter(), Some(ScheduleStatus::Running));
        starts.extend(
            events
                .find(|it| it.status == running)
                .map(|it| it.timestamp),
        );
        stops.extend(
            events
                .find(|it| it.status != running)
                .map(|it| it.timestamp),
        );
    }
    let until = |times: &[i64], at: i64| times.iter().filter(|it| **it <= at).count();
    let counts = stops
        .iter()
        .map(|at| until(&starts, *at) - until(&stops, *at));
    counts.min().unwrap()
}

#[test]
fn rolling_update_respects_batch_size() {
    let fixture = UpdateFixture::new("rolling");
    let file = fixture.file("exec sleep 86402", 1);
    let printed = fixture.expect(
        0,
        &[
            "update",
            "start",
            "--wait",
            "-m",
            "why",
            &fixture.job,
            &file,
        ],
    );
    for line in [
        "This job update will:\nupdate instances: [0-2]\n",
        "Job update has started. View your update progress at http://127.0.0.1:",
        "Current state ROLLED_FORWARD",
    ] {
        assert!(printed.contains(line), "no {line:?} in {printed}");
    }
    assert_eq!(fewest_running(&fixture.world), INSTANCES - 1);
    assert_eq!(
        (fixture.running("86401"), fixture.running("86402")),
        (0, INSTANCES)
    );
    let unchanged = fixture.expect(0, &["update", "start", &fixture.job, &file]);
    assert!(
        unchanged.contains("Job is unchanged by proposed update."),
        "{unchanged}"
    );
    let latest = fixture.expect(0, &["update", "info", &fixture.job]);
    assert!(latest.contains("status: ROLLED_FORWARD"), "{latest}");
    let listed = fixture.expect(0, &["update", "list", "--status=succeeded", &fixture.job]);
    assert!(
        listed.contains("JOB ") && listed.contains("ROLLED_FORWARD"),
        "{listed}"
    );
}

#[test]
fn failed_update_rolls_back() {
    let fixture = UpdateFixture::new("failing");
    // The exit must be reported within the watch.
    let file = fixture.file("exit 1", 8);
    let output = fixture.expect(4, &["update", "start", "--wait", &fixture.job, &file]);
    assert!(output.contains("Current state ROLLED_BACK"), "{output}");
    assert_eq!(fixture.running("86401"), INSTANCES);
    let json = fixture.expect(0, &["update", "list", "--write-json", "local"]);
    let updates: serde_json::Value = serde_json::from_str(&json).unwrap();
    let id = updates[0]["id"].as_str().unwrap();
    let info = fixture.expect(0, &["update", "info", &fixture.job, id]);
    for line in [
        "Current status: ROLLED_BACK",
        "message: Latest failure: instance 0 exited.",
        ": INSTANCE_UPDATE_FAILED",
        ": INSTANCE_ROLLED_BACK",
        "  org.apache.aurora.client.update_id: ",
    ] {
        assert!(info.contains(line), "no {line:?} in {info}");
    }
}

#[test]
fn paused_update_resumes_after_scheduler_restart() {
    let mut fixture = UpdateFixture::new("pausing");
    // The pause must arrive within the watch of the first instance.
    let file = fixture.file("exec sleep 86402", 6);
    fixture.expect(0, &["update", "start", &fixture.job, &file]);
    wait("the first instance", || fixture.running("86402") == 1);
    let paused = fixture.expect(0, &["update", "pause", "-m", "lunch", &fixture.job]);
    assert!(paused.contains("Update has been paused."), "{paused}");
    let killed = fixture.expect(10, &["job", "killall", "--no-batching", &fixture.job]);
    assert!(killed.contains("Job is currently updating"), "{killed}");
    fixture.world.kill_scheduler();
    fixture.world.start_scheduler();
    fixture.world.wait_for_leader();
    let info = fixture.expect(0, &["update", "info", &fixture.job]);
    assert!(
        info.contains("Current status: ROLL_FORWARD_PAUSED"),
        "{info}"
    );
    assert!(info.contains("      message: lunch"), "{info}");
    assert_eq!(fixture.running("86402"), 1);
    let resumed = fixture.expect(0, &["update", "resume", &fixture.job]);
    assert!(resumed.contains("Update has been resumed."), "{resumed}");
    let waited = fixture.expect(0, &["update", "wait", &fixture.job]);
    assert!(waited.contains("Current state ROLLED_FORWARD"), "{waited}");
    assert_eq!(
        (fixture.running("86401"), fixture.running("86402")),
        (0, INSTANCES)
    );
}
