//! The client commands from the guides, against a real scheduler and agent.

use aurora_harness::world::{World, role};
use std::fs;
use std::process::Output;

const JOBS: &str = r#"
class Profile(Struct):
  word = Required(String)
  count = Default(Integer, 3)

def job(environment, name, count, service, cmdline):
  return Job(
    cluster='local', role='ROLE', environment=environment, name=name, instances=count, service=service,
    task=Task(
      processes=[Process(name='first', cmdline=cmdline), Process(name='second', cmdline='echo {{word}}')],
      constraints=order('first', 'second'), max_failures=1,
      resources=Resources(cpu=0.05, ram=8*MB, disk=8*MB)))

jobs = [
  job('devel', 'web', '{{profile.count}}', True, 'exec sleep 86400 {{profile.word}}').bind(
    profile=Profile(word=1)),
  job('test', 'batch', 2, False, 'true'),
]
"#;

/// A cluster with a job file, for running and checking commands.
struct CliFixture {
    world: World,
    role: String,
}

impl CliFixture {
    fn new(name: &str) -> Self {
        let mut world = World::new(name);
        world.start_all();
        let role = role();
        fs::write(
            world.path("jobs.aurora"),
            JOBS.replace("'ROLE'", &format!("'{role}'")),
        )
        .unwrap();
        Self { world, role }
    }

    fn run(&self, line: &str) -> Output {
        let file = self.world.path("jobs.aurora").display().to_string();
        let json = self.world.path("web.json").display().to_string();
        let args: Vec<String> = line
            .split(' ')
            .map(|word| match word {
                "FILE" => file.clone(),
                "JSON" => json.clone(),
                word => word
                    .replace("WEB", "local/ROLE/devel/web")
                    .replace("BATCH", "local/ROLE/test/batch")
                    .replace("ROLE", &self.role),
            })
            .collect();
        let args: Vec<&str> = args.iter().map(String::as_str).collect();
        self.world.client(&args)
    }

    /// Runs a command. Checks its exit status, and that the two streams contain these texts.
    fn expect(&self, line: &str, status: i32, out: &[&str], err: &[&str]) -> String {
        let output = self.run(line);
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        let all = format!("aurora {line}\n-- stdout:\n{stdout}\n-- stderr:\n{stderr}");
        assert_eq!(output.status.code(), Some(status), "{all}");
        for (stream, texts) in [(&stdout, out), (&stderr, err)] {
            for text in texts {
                let text = text.replace("ROLE", &self.role);
                assert!(stream.contains(&text), "no {text:?} in {all}");
            }
        }
        stdout
    }
}

#[test]
fn job_commands_create_inspect_restart_and_kill() {
    let fixture = CliFixture::new("verbs");
    let port = fixture.world.http_port;
    let url = format!("http://127.0.0.1:{port}/scheduler/ROLE/devel/web");
    inspect(&fixture);
    create(&fixture, &url);
    show_status(&fixture);
    restart(&fixture);
    inspect_with_thermos(&fixture);
    plan(&fixture);
    kill(&fixture, &url);
    fixture.expect("job create WEB", 2, &[], &["the job file"]);
    fixture.expect("job destroy WEB", 2, &[], &["destroy"]);
    fixture.expect("job create --wait-until=SOON WEB FILE", 2, &[], &["SOON"]);
}

fn inspect(fixture: &CliFixture) {
    let listed = "jobs=[local/ROLE/devel/web, local/ROLE/test/batch]";
    fixture.expect("config list FILE", 0, &[listed], &[]);
    fixture.expect("config list nothing.aurora", 4, &[], &["nothing.aurora"]);
    let inspected = ["name:       'web'", "instances:  '3'", "first < second"];
    fixture.expect("job inspect --bind word=x WEB FILE", 0, &inspected, &[]);
    // The error names the file, the line and the field.
    let unbound = ["jobs.aurora:", "Job.task.processes[1].cmdline", "{{word}}"];
    fixture.expect("job create WEB FILE", 3, &[], &unbound);
    let json = fixture.expect(
        "job inspect --write-json --bind word=x WEB FILE",
        0,
        &[],
        &[],
    );
    fs::write(fixture.world.path("web.json"), json).unwrap();
}

fn create(fixture: &CliFixture, url: &str) {
    let created = format!("Job create succeeded: job url={url}");
    let expected_lines = [
        " INFO] Creating job web",
        " INFO] Response from scheduler: OK (message: 3 new tasks pending for job ROLE/devel/web)",
        &format!(" INFO] Job url: {url}"),
    ];
    let create = "job create --wait-until=RUNNING --bind word=x WEB FILE";
    fixture.expect(create, 0, &[&created], &expected_lines);
    let exists = [
        "Job creation failed due to error:",
        "Job ROLE/devel/web already exists",
    ];
    fixture.expect("job create --read-json WEB JSON", 4, &[], &exists);
    let finished = "job create --wait-until FINISHED --bind word=x BATCH FILE";
    fixture.expect(finished, 0, &["Job create succeeded"], &[]);
}

fn show_status(fixture: &CliFixture) {
    let running = [
        "Active tasks (3):",
        "instance: 2, status: RUNNING on 127.0.0.1",
    ];
    fixture.expect("job status WEB", 0, &running, &[]);
    fixture.expect("job status local/ROLE/*/we*", 0, &running, &[]);
    let ended = ["Active tasks (0):", "Inactive tasks (2):", "FINISHED"];
    fixture.expect("job status BATCH", 0, &ended, &[]);
    let none = "Found no jobs matching local/ROLE/devel/nothing";
    fixture.expect("job status local/ROLE/devel/nothing", 6, &[], &[none]);
    fixture.expect("job status nowhere/*", 3, &[], &["nowhere"]);
    // As upstream, this lists only active jobs and cron jobs.
    let listed = fixture.expect("job list local", 0, &["local/ROLE/devel/web\n"], &[]);
    assert_eq!(listed.lines().count(), 1, "{listed}");
    let all = fixture.expect("job list */*/d*", 0, &[], &[]);
    assert_eq!(all, listed);
    let shown = fixture.expect("job status --write-json WEB", 0, &["\"RUNNING\""], &[]);
    assert!(serde_json::from_str::<serde_json::Value>(&shown).is_ok());
}

fn restart(fixture: &CliFixture) {
    fixture.expect(
        "job diff --bind word=x WEB FILE",
        0,
        &["not change instances: [0-2]"],
        &[],
    );
    let differs = ["update instances: [0-2]", "echo y"];
    fixture.expect("job diff --bind word=y WEB FILE", 0, &differs, &[]);
    fixture.expect("job add WEB/0 1", 0, &[], &[]);
    let restart = "job restart --watch-secs=1 --healthcheck-interval-seconds=1 --batch-size=2";
    let restarted = ["Job local/ROLE/devel/web restarted successfully"];
    fixture.expect(&format!("{restart} WEB/0-1"), 0, &restarted, &[]);
    let inactive = ["Error restarting job local/ROLE/devel/web:"];
    fixture.expect(&format!("{restart} WEB/9"), 10, &[], &inactive);
}

fn plan(fixture: &CliFixture) {
    let expected_lines = [
        "  changed [0-3]",
        "task.processes[second].cmdline: echo x -> echo y",
    ];
    let line = "job plan --bind word=y --bind profile.count=4 WEB FILE";
    let shown = fixture.expect(line, 0, &expected_lines, &[]);
    let (_, id) = shown.split_once("--plan ").unwrap();
    assert_eq!(
        fixture.expect(line, 0, &expected_lines, &[]),
        shown,
        "nothing has changed"
    );
    fixture.expect("job add WEB/0 1", 0, &[], &[]);
    let start = format!("update start --plan {}", id.trim());
    fixture.expect(&start, 4, &[], &["local/ROLE/devel/web has changed"]);
    fixture.expect("job kill WEB/4", 0, &["Job kill succeeded"], &[]);
    fixture.expect(&start, 0, &["Job update has started"], &[]);
    fixture.expect("update abort WEB", 0, &["Update has been aborted."], &[]);
    let history = fixture.expect("job history --json WEB/4", 0, &[], &[]);
    let history: serde_json::Value = serde_json::from_str(&history).unwrap();
    assert_eq!(history[0]["state"], "KILLED", "{history}");
}

/// The `thermos` command reads the executors' checkpoints.
fn inspect_with_thermos(fixture: &CliFixture) {
    let root = format!("--mesos-root={}", fixture.world.path("agent").display());
    let thermos = |line: &str, status| {
        let line = format!("thermos {line} {root}");
        fixture.expect(&line, status, &[], &[])
    };
    let listed = thermos("status --verbosity=3 --only=active", 0);
    assert!(listed.starts_with("Active tasks:\n"), "{listed}");
    assert!(listed.contains("process first: run 0: RUNNING"), "{listed}");
    assert!(listed.contains("exec sleep 86400"), "{listed}");
    let task = listed.lines().nth(1).unwrap();
    let task = task.split_whitespace().next().unwrap();
    assert!(thermos(&format!("read {task}"), 0).contains("process first:\n  run 0: RUNNING"));
    let checkpoint = fixture.world.path("agent").join("tasks").join(task);
    let read = thermos(&format!("read {}", checkpoint.display()), 0);
    assert!(read.starts_with(&format!("task: {task}\n")), "{read}");
    let records = thermos(&format!("read --simple {}", checkpoint.display()), 0);
    assert!(records.starts_with("Header("), "{records}");
    let killed = thermos(&format!("kill {task}"), 0);
    assert_eq!(killed, format!("Killing {task}...done.\n"));
    thermos("status no-such-task", 1);
    thermos("kill no-such-task", 1);
}

fn kill(fixture: &CliFixture, url: &str) {
    fixture.expect("job kill WEB", 6, &[], &["killall"]);
    fixture.expect(
        "job kill --strict WEB/0,9",
        6,
        &[],
        &["Invalid instance parameter: [9]"],
    );
    let killed = ["Successfully killed instances [0]", "Job kill succeeded"];
    fixture.expect("job kill WEB/0,9", 0, &killed, &[]);
    fixture.expect(
        "job killall --no-batching WEB",
        0,
        &["Job killall succeeded"],
        &[],
    );
    let again = ["No tasks to kill found for job local/ROLE/devel/web"];
    fixture.expect("job killall WEB", 0, &["Job killall succeeded"], &again);
    let created = format!("Job create succeeded: job url={url}");
    fixture.expect("job create --read-json WEB JSON", 0, &[&created], &[]);
    fixture.expect(
        "job killall --batch-size=3 WEB",
        0,
        &["instances [0, 1, 2]"],
        &[],
    );
}
