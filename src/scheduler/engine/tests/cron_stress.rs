//! Checks that every instant is handled exactly once across repeated failovers and clock jumps.
//!
//! The checker reads the log entry by entry, independently of the engine.

use super::cron::{cron_config, schedule, start};
use super::world::{World, key, seeds};
use crate::command::Command;
use aurora_base::clock::Timestamp;
use aurora_base::rng::Rng;
use aurora_model::{
    AgentId, CronCollisionPolicy as Policy, CronOutcome, CronRun, CronTrigger, JobKey,
    MISSED_COUNT_MAX, MilliCpus, TaskId, TaskState,
};
use aurora_policy::cron::{ON_TIME, Schedule, Zone};
use aurora_storage::stored::{Record, decode};
use aurora_storage::{Op, Tables};
use std::collections::BTreeMap;
use std::time::Duration;

const JOBS: [(&str, &str, Policy); 4] = [
    ("a", "*/5 * * * *", Policy::KillExisting),
    ("b", "3,30-40 * * * *", Policy::CancelNew),
    ("c", "15 */2 * * *", Policy::KillExisting),
    ("d", "30 1 * * *", Policy::CancelNew),
];

#[derive(Default)]
struct Checker {
    /// The last position that was read.
    read: u64,
    tables: Tables,
    /// The last instant handled, by job and version.
    cursors: BTreeMap<(JobKey, u64), Timestamp>,
    decided: u64,
    runs: u64,
    missed: u64,
}

impl Checker {
    fn read(&mut self, world: &World) {
        let events = world.log.iter().filter(|(at, _)| *at > self.read);
        let events: Vec<_> = events.cloned().collect();
        for (position, payload) in events {
            self.read = position;
            if let Ok(Record::Ops { ops, .. }) = decode(&payload) {
                self.entry(&ops);
            }
        }
    }

    fn entry(&mut self, ops: &[Op]) {
        let mut started: BTreeMap<JobKey, i32> = BTreeMap::new();
        for op in ops {
            match op {
                Op::AddTasks { config, .. } => {
                    let job = &config.job;
                    let active = self.tables.active_tasks_of_job(job).count();
                    assert_eq!(active, 0, "two concurrent runs of {job}");
                    *started.entry(job.clone()).or_default() += 1;
                }
                Op::NoteCronRun { job, run, .. } => {
                    let cron = self.tables.cron_job(job).unwrap().clone();
                    let known = cron.runs.iter().find(|known| known.number == run.number);
                    // A started run is recorded again when its unplaced instances are counted.
                    let is_started =
                        |it: &CronRun| matches!(it.outcome, CronOutcome::Started { .. });
                    if is_started(run) && !known.is_some_and(is_started) {
                        *started.entry(job.clone()).or_default() -= 1;
                    }
                    if known.is_none() && run.trigger == CronTrigger::Schedule {
                        let schedule = cron.job.cron_schedule.as_deref().unwrap();
                        self.decision(job, cron.version, schedule, &cron.zone, run);
                    }
                }
                Op::SetCronJob(cron) => {
                    let version = (cron.job.key.clone(), cron.version);
                    self.cursors.entry(version).or_insert(cron.cursor);
                }
                _ => {}
            }
            self.tables.apply(op).unwrap();
        }
        assert!(
            started.values().all(|n| *n == 0),
            "the run and its tasks are in different entries"
        );
    }

    /// Checks that each decision starts at the instant after the previous one.
    fn decision(&mut self, job: &JobKey, version: u64, text: &str, zone: &str, run: &CronRun) {
        let (schedule, zone) = (Schedule::parse(text).unwrap(), Zone::named(zone).unwrap());
        let cursor = self.cursors.get_mut(&(job.clone(), version)).unwrap();
        let next = |at: Timestamp| schedule.next_after(&zone, at).unwrap();
        assert!(
            run.at > *cursor,
            "{job}: {run:?} was already decided (cursor at {cursor})"
        );
        assert!(run.decided >= run.at, "{job}: {run:?} is in the future");
        match run.outcome {
            CronOutcome::Missed { first, count } => {
                assert_eq!(first, next(*cursor), "{job}: {run:?} skips an instant");
                let all = std::iter::successors(Some(first), |at| Some(next(*at)));
                let all = all.take_while(|at| *at <= run.at).count() as u64;
                assert!(
                    u64::from(count) == all || count == MISSED_COUNT_MAX,
                    "{job}: {run:?}"
                );
                self.decided += all;
                self.missed += all;
            }
            _ => {
                assert_eq!(run.at, next(*cursor), "{job}: {run:?} skips an instant");
                let late = run.decided.since(run.at);
                let window = Duration::from_secs(900).max(ON_TIME);
                assert!(late <= window, "{job}: {run:?} is too old");
                self.decided += 1;
                self.runs += 1;
            }
        }
        *cursor = run.at;
    }
}

fn any_job(rng: &mut Rng) -> Command {
    let (name, text, policy) = JOBS[rng.index(JOBS.len())];
    let config = cron_config(name, |config| {
        config.resources.cpus = MilliCpus(100);
        config.port_names.clear();
    });
    let text = if rng.one_in(20) { "7 * * * *" } else { text };
    schedule(config, text, policy, 1 + rng.index(2) as u32)
}

fn any_report(world: &mut World) {
    let agent = AgentId::new("x");
    let alive = world.agents[&agent]
        .tasks
        .values()
        .filter(|r| !r.state.is_terminal());
    let alive: Vec<TaskId> = alive.map(|r| r.task.clone()).collect();
    for task in alive {
        let state = match world.rng.below(6) {
            0 => TaskState::Running,
            1 => TaskState::Failed,
            2 | 3 => TaskState::Finished,
            _ => continue,
        };
        world.report(&agent, &task, state);
    }
}

fn jump(world: &mut World) {
    let ms = world.rng.below(3 * 3_600_000).cast_signed();
    let by = match world.rng.below(4) {
        0 => ms,
        1 => -ms,
        2 => -ms / 100,
        _ => ms / 100,
    };
    world.now.wall = Timestamp(world.now.wall.0 + by);
}

fn event(world: &mut World) {
    match world.rng.below(20) {
        0 => {
            let mut rng = Rng::from_seed(world.rng.next_u64());
            world.command(None, &any_job(&mut rng));
        }
        1 if world.rng.one_in(4) => {
            let job = key(JOBS[world.rng.index(JOBS.len())].0);
            let user = "u".to_owned();
            world.command(None, &Command::DescheduleCronJob { job, user });
        }
        2 => {
            let name = JOBS[world.rng.index(JOBS.len())].0;
            world.command(None, &start(name));
        }
        3..6 => any_report(world),
        6 => world.agent_up("x"),
        7 if world.rng.one_in(3) => jump(world),
        8..14 => {
            let time = Duration::from_millis(world.rng.below(400_000));
            world.pass(time);
            world.turn();
        }
        14..17 => world.deliver(),
        _ => world.learn(),
    }
}

/// Runs one simulation and returns the checker's counts.
fn simulate(seed: u64, losses: usize) -> (u64, u64, u64) {
    let mut world = World::new(seed);
    world.options.cron_zone = "Europe/Berlin".into();
    world.crash(0);
    let mut checker = Checker::default();
    world.agent_up("x");
    for loss in 0..losses {
        for _ in 0..world.rng.below(12) {
            event(&mut world);
        }
        checker.read(&world);
        if loss % 15 == 0 {
            // Take a complete snapshot, which truncates the log.
            world.engine.begin_snapshot();
            world.run_until_idle();
            checker.read(&world);
        }
        let learned = world.rng.index(world.appending.len() + 1);
        if world.rng.one_in(10) {
            let time = Duration::from_secs(world.rng.below(5 * 3_600));
            world.pass(time);
        }
        world.crash(learned);
        checker.read(&world);
    }
    // Stop injecting faults; nothing may remain waiting.
    for _ in 0..12 {
        world.agent_up("x");
        any_report(&mut world);
        world.run_until_idle();
        world.pass(Duration::from_secs(40));
        world.turn();
    }
    checker.read(&world);
    (checker.decided, checker.runs, checker.missed)
}

#[test]
fn each_instant_is_handled_once_across_many_failovers() {
    let mut sums = (0, 0, 0);
    let mut count: u64 = 0;
    for seed in seeds(1, 6, 200) {
        count += 1;
        let (decided, runs, missed) = simulate(seed, 500);
        sums = (sums.0 + decided, sums.1 + runs, sums.2 + missed);
    }
    // Guard against simulations with too few runs or misses. The averages are known only for the first six seeds.
    let count = count.min(6);
    assert!(sums.1 > 100 * count && sums.2 > 500 * count, "{sums:?}");
}
