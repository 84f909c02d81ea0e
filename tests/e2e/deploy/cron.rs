//! Cron collision policies, tested through the client with real processes.
//!
//! Runs are started manually to avoid waiting a full minute. The engine's simulation covers schedules.

use aurora_harness::world::{World, role, text, wait};
use std::fs;
use std::process::Output;

const JOBS: &str = r#"
def job(name, policy, cmdline):
  return Job(
    cluster='local', role='ROLE', environment='devel', name=name, instances=2,
    cron_schedule='15 3 29 FEB *', cron_collision_policy=policy,
    task=Task(
      processes=[Process(name='main', cmdline=cmdline)], finalization_wait=1,
      resources=Resources(cpu=0.05, ram=8*MB, disk=8*MB)))

jobs = [
  job('kill', 'KILL_EXISTING', 'exec sleep 86400'),
  job('cancel', 'CANCEL_NEW', 'exec sleep 86400'),
  job('overlap', 'RUN_OVERLAP', 'exec sleep 86400'),
  job('short', 'CANCEL_NEW', 'true'),
  Job(
    cluster='local', role='ROLE', environment='devel', name='plain',
    task=Task(processes=[Process(name='main', cmdline='true')],
              resources=Resources(cpu=0.05, ram=8*MB, disk=8*MB))),
]
"#;

struct CronFixture {
    world: World,
    role: String,
}

impl CronFixture {
    fn new() -> Self {
        let mut world = World::new("cron");
        world.start_all();
        let role = role();
        let jobs = JOBS.replace("'ROLE'", &format!("'{role}'"));
        fs::write(world.path("jobs.aurora"), jobs).unwrap();
        Self { world, role }
    }

    fn run(&self, verb: &str, name: &str, file: bool) -> Output {
        let key = format!("local/{}/devel/{name}", self.role);
        let path = self.world.path("jobs.aurora").display().to_string();
        let (noun, verb) = verb.split_once(' ').unwrap();
        let mut args = vec![noun, verb, &key];
        if file {
            args.push(&path);
        }
        self.world.client(&args)
    }

    /// Runs a verb, checks its exit status and returns both streams.
    fn expect(&self, verb: &str, name: &str, file: bool, status: i32) -> String {
        let output = self.run(verb, name, file);
        let all = [&output.stdout[..], b"\n", &output.stderr].concat();
        let all = String::from_utf8_lossy(&all).into_owned();
        assert_eq!(
            output.status.code(),
            Some(status),
            "aurora {verb} {name}: {all}"
        );
        all
    }

    fn job(&self, name: &str) -> serde_json::Value {
        let (_, body) = self.world.get("/cron").unwrap();
        let all: serde_json::Value = serde_json::from_str(&body).unwrap();
        all["jobs"][format!("{}/devel/{name}", self.role)].clone()
    }

    /// Returns the outcomes of a job's runs, newest first.
    fn outcomes(&self, name: &str) -> Vec<String> {
        let runs = self.job(name)["runs"].clone();
        let runs = runs.as_array().cloned().unwrap_or_default();
        let outcome = |run: &serde_json::Value| run["outcome"].as_str().unwrap().to_owned();
        runs.iter().map(outcome).collect()
    }

    /// Returns the IDs of a job's running tasks.
    fn running(&self, name: &str) -> Vec<String> {
        let found = aurora_harness::job::tasks(&self.world).unwrap_or_default();
        let of_job = found
            .iter()
            .filter(|task| aurora_harness::job::job_of(task) == name);
        let running =
            of_job.filter(|task| aurora_harness::job::status_of(task).name() == "RUNNING");
        let mut ids: Vec<String> = running.map(aurora_harness::job::id_of).collect();
        ids.sort();
        ids
    }

    fn start(&self, name: &str) -> String {
        self.expect("cron start", name, false, 0)
    }

    fn wait_for_two(&self, name: &str, but: &[String]) -> Vec<String> {
        let fresh = |ids: &[String]| ids.len() == 2 && ids.iter().all(|id| !but.contains(id));
        wait(&format!("a run of {name}"), || fresh(&self.running(name)));
        self.running(name)
    }
}

fn logs_report_expired_runs(cron: &CronFixture) {
    let key = format!("local/{}/devel/short", cron.role);
    let logs = || text(&cron.world.client(&["logs", "--history", &key]));
    cron.start("short");
    wait("the short run", || cron.outcomes("short") == ["FINISHED"]);
    assert!(!logs().contains("expired"), "{}", logs());
    let pruned = cron.world.client(&["admin", "prune_tasks", "local"]);
    assert!(pruned.status.success(), "{}", text(&pruned));
    assert!(logs().contains("1 of 1 run expired"), "{}", logs());
    cron.start("short");
    wait("the next run", || cron.outcomes("short") == ["FINISHED"; 2]);
    assert!(logs().contains("1 of 2 runs expired"), "{}", logs());
}

#[test]
fn cron_runs_follow_collision_policy() {
    let mut cron = CronFixture::new();
    // Not a cron job, or no longer allowed.
    cron.expect("cron schedule", "plain", true, 4);
    cron.expect("job create", "kill", true, 4);
    let output = cron.expect("cron schedule", "overlap", true, 10);
    assert!(
        output.contains("RUN_OVERLAP collision policy has been removed"),
        "{output}"
    );
    cron.expect("cron show", "kill", false, 6);
    let output = cron.expect("cron start", "kill", false, 10);
    assert!(output.contains("No cron job found for"), "{output}");

    for name in ["kill", "cancel", "short"] {
        let output = cron.expect("cron schedule", name, true, 0);
        assert!(
            output.contains("Cron job scheduled, status can be viewed at http"),
            "{output}"
        );
    }
    let output = cron.expect("cron show", "kill", false, 0);
    let role = &cron.role;
    let shown = format!("local/{role}/devel/kill\t 15 3 29 FEB *");
    assert!(output.contains(&shown), "{output}");
    let job = cron.job("kill");
    assert_eq!(
        (&job["timezone"], &job["schedule"]),
        (&"GMT".into(), &"15 3 29 FEB *".into())
    );
    assert!(
        job["nextRunMs"].as_i64() > job["decidedUpToMs"].as_i64(),
        "{job}"
    );

    logs_report_expired_runs(&cron);

    cron.start("cancel");
    let first = cron.wait_for_two("cancel", &[]);
    let output = cron.start("cancel");
    assert!(output.contains("CANCEL_NEW: not started"), "{output}");
    assert_eq!(cron.outcomes("cancel"), ["CANCELLED", "STARTED"]);
    assert_eq!(cron.running("cancel"), first);

    cron.start("kill");
    let first = cron.wait_for_two("kill", &[]);
    // Without its agent, the old run cannot terminate: the next run waits and a third is dropped, even across a
    // scheduler restart.
    cron.world.kill_agent();
    let output = cron.start("kill");
    assert!(output.contains("it is killed first"), "{output}");
    cron.start("kill");
    assert_eq!(cron.outcomes("kill"), ["OVERTAKEN", "WAITING", "STARTED"]);
    cron.world.kill_scheduler();
    cron.world.start_scheduler();
    cron.world.wait_for_leader();
    assert_eq!(cron.outcomes("kill"), ["OVERTAKEN", "WAITING", "STARTED"]);
    cron.world.start_agent();
    cron.wait_for_two("kill", &first);
    assert_eq!(cron.outcomes("kill"), ["OVERTAKEN", "STARTED", "FAILED"]);

    let page = format!("/scheduler/{}/devel/kill", cron.role);
    let (_, page) = cron.world.get(&page).unwrap();
    assert!(
        page.contains("OVERTAKEN") && page.contains("15 3 29 FEB *"),
        "{page}"
    );

    let output = cron.expect("cron deschedule", "kill", false, 0);
    assert!(output.contains("Cron descheduling succeeded."), "{output}");
    cron.expect("cron show", "kill", false, 6);
    assert_eq!(
        cron.running("kill").len(),
        2,
        "running tasks must be unaffected"
    );
}
