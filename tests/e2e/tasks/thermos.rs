//! Tasks run by the `thermos` command, without a scheduler or an agent.

use aurora_harness::world::{AURORA, World, processes_below, text, wait};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::process::{Command, Output, Stdio};

const TASKS: &str = r#"
def task(name, *lines):
  processes = [Process(name='p%d' % at, cmdline=line) for at, line in enumerate(lines)]
  return Task(name=name, processes=processes, constraints=order(*processes))

export(task('good', 'echo {{word}} {{thermos.ports[http]}} {{thermos.task_id}} > told; pwd', 'cat told'))
export(task('bad', 'exit 3'))
export({'name': 'long', 'processes': [{'name': 'wait', 'cmdline': 'sleep 86400'}]})
"#;

struct ThermosFixture(World);

impl ThermosFixture {
    fn new(name: &str) -> Self {
        let world = World::uninitialized(name);
        fs::write(world.path("tasks.thermos"), TASKS).unwrap();
        Self(world)
    }

    fn command(&self, line: &str) -> Command {
        let root = format!("--root={}", self.0.path("lone").display());
        let mut command = Command::new(AURORA);
        command.args(["thermos", &root]);
        let path = |word: &str| word.replace("DIR", self.0.dir.to_str().unwrap());
        command.args(line.split(' ').map(path)).stdin(Stdio::null());
        command
    }

    fn run(&self, line: &str) -> (i32, String, String) {
        let Output {
            status,
            stdout,
            stderr,
        } = self.command(line).output().unwrap();
        let [out, err] = [stdout, stderr].map(|it| String::from_utf8(it).unwrap());
        (status.code().unwrap(), out, err)
    }
}

#[test]
fn task_runs_without_scheduler() {
    let fixture = ThermosFixture::new("lone");
    let (status, out, err) = fixture.run("simplerun --task_id=simple -- echo hello; echo there");
    assert_eq!(status, 0, "{err}");
    assert_eq!(out, "Running command: 'echo hello; echo there'\n");
    assert!(err.ends_with(" INFO] Task simple is FINISHED\n"), "{err}");
    let log = fixture
        .0
        .path("lone/tasks/simple/sandbox/.logs/simple/0/stdout");
    assert_eq!(fs::read_to_string(log).unwrap(), "hello\nthere\n");
    let (status, _, err) = fixture.run("simplerun --task_id=simple true");
    assert_eq!(status, 1);
    assert!(err.contains("task simple already exists"), "{err}");

    let good = "run --task=good -E word=hi --task_id=g1 --sandbox=DIR/place DIR/tasks.thermos";
    let (status, _, err) = fixture.run(good);
    assert_eq!(status, 1, "{err}");
    assert!(err.contains("Unbound ports: http"), "{err}");
    let (status, _, err) = fixture.run(&format!("-P http:8080 {good}"));
    assert_eq!(status, 0, "{err}");
    let place = fixture.0.path("place");
    assert_eq!(
        fs::read_to_string(place.join("told")).unwrap(),
        "hi 8080 g1\n"
    );
    let printed = fs::read_to_string(place.join(".logs/p1/0/stdout")).unwrap();
    assert_eq!(printed, "hi 8080 g1\n");
    // As in upstream, the exit status indicates that the task ran, not whether it succeeded.
    let (status, _, err) = fixture.run("run --task=bad --task_id=b1 DIR/tasks.thermos");
    assert_eq!(status, 0, "{err}");
    assert!(err.contains("ERROR] Task b1 is FAILED: "), "{err}");

    let (status, _, err) = fixture.run("run DIR/tasks.thermos");
    assert_eq!(status, 1);
    assert!(
        err.contains("Use --task to select one of good, bad, long"),
        "{err}"
    );
    let (_, shown, _) = fixture.run("inspect --task=bad DIR/tasks.thermos");
    let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(shown["processes"][0]["cmdline"], "exit 3");
    let (_, listed, _) = fixture.run("status");
    for id in ["simple", "g1", "b1"] {
        assert!(listed.contains(&format!("  {id} ")), "{listed}");
    }
}

#[test]
fn interrupt_stops_foreground_task_but_not_daemonized_one() {
    let fixture = ThermosFixture::new("interrupt");
    let long = "run --task=long DIR/tasks.thermos";
    let mut command = fixture.command(&format!("--task_id=long {long}"));
    let child = command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let child = child.spawn().unwrap();
    let is_running = |id: &str| {
        let (_, listed, _) = fixture.run(&format!("status --verbosity=2 ^{id}$"));
        listed.contains("process wait: run 0: RUNNING")
    };
    wait("the task to run", || is_running("long"));
    kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGINT).unwrap();
    let ended = child.wait_with_output().unwrap();
    let output = text(&ended);
    assert!(ended.status.success(), "{output}");
    assert!(
        output.contains("killing job!") && output.contains("is KILLED"),
        "{output}"
    );
    let place = fixture.0.path("lone");
    wait("all processes to exit", || {
        processes_below(&place).is_empty()
    });

    let (status, out, err) = fixture.run(&format!("--task_id=daemon --daemon {long}"));
    assert_eq!(
        (status, &*out),
        (0, "Daemonizing and starting runner.\n"),
        "{err}"
    );
    wait("the task to run", || is_running("daemon"));
    let (_, killed, _) = fixture.run("kill daemon");
    assert_eq!(killed, "Killing daemon...done.\n");
}
