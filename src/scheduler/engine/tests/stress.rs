//! Randomized invariant tests with concurrent commands, reports and crashes.

use super::world::{World, config, create, key, kill, seeds, total};
use crate::EngineOptions;
use crate::command::AdminCommand;
use crate::command::Command;
use aurora_model::{
    AgentId, MilliCpus, Resources, ScheduleStatus as S, ScheduledTask, SlaPolicy, TaskConfig,
    TaskId, TaskState,
};
use aurora_policy::lifecycle::{Outcome, TransitionContext, decide};
use aurora_policy::quota::Consumption;
use aurora_storage::Tables;
use aurora_storage::{Reply, ReplyCode};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const AGENTS: [&str; 3] = ["a", "b", "c"];

/// Number of tasks that fit on a host. One more would fit without the executor overhead.
const PER_HOST: i64 = 7;

fn fill(config: &mut TaskConfig) {
    config.resources.cpus = MilliCpus(495);
}

/// The state observed by clients.
#[derive(Default)]
struct Checker {
    /// Requests by token: id and command.
    requests: BTreeMap<u64, (String, Command)>,
    /// The first reply for each request id.
    replies: BTreeMap<String, Reply>,
    /// Jobs whose creation was acknowledged, with their minimum instance counts.
    created: BTreeMap<String, u32>,
    /// Jobs for which a kill was submitted.
    killed: BTreeSet<String>,
    checked: usize,
}

impl Checker {
    fn observe(&mut self, world: &World) {
        let new: Vec<_> = world.replies.iter().skip(self.checked).collect();
        self.checked = world.replies.len();
        for (token, result) in new {
            let (Ok(reply), Some((id, command))) = (result, self.requests.get(token)) else {
                continue;
            };
            let first = self
                .replies
                .entry(id.clone())
                .or_insert_with(|| reply.clone());
            assert_eq!(first, reply, "request {id} got two different replies");
            if let (ReplyCode::Ok, Command::CreateJob { job, .. }) = (reply.code, command) {
                self.created
                    .insert(job.key.name().to_owned(), job.instance_count);
            }
        }
    }

    fn check(&self, world: &World) {
        let tables = world.tables();
        for (name, instances) in self
            .created
            .iter()
            .filter(|(n, _)| !self.killed.contains(*n))
        {
            let active = tables.active_tasks_of_job(&key(name)).count();
            assert_eq!(active, *instances as usize, "instances of {name}");
        }
        check_tables(&tables);
        for (agent, fake) in &world.agents {
            let mut instances = BTreeSet::new();
            for task in fake.resources.keys().filter_map(|id| tables.task(id)) {
                let is_alone = instances.insert((task.job(), task.instance));
                assert!(is_alone, "{} runs twice on {agent}", task.id);
            }
        }
        for (task, starts) in &world.started {
            assert_eq!(starts.len(), 1, "{task} was started on {starts:?}");
        }
    }
}

/// Checks that the indexes match the tasks, no host is overcommitted, and histories follow the transition table.
fn check_tables(tables: &Tables) {
    let mut counts: BTreeMap<S, i64> = BTreeMap::new();
    let mut used: BTreeMap<AgentId, (Resources, BTreeSet<u16>, u32)> = BTreeMap::new();
    for task in tables.tasks() {
        *counts.entry(task.status).or_default() += 1;
        check_history(task);
        if task.status.is_assigned() {
            let agent = task.agent.clone().expect("an assigned task has an agent");
            let (sum, ports, count) = used.entry(agent).or_default();
            *sum = sum.plus(task.config.resources);
            *count += 1;
            for port in task.ports.values() {
                assert!(ports.insert(*port), "port {port} was assigned twice");
            }
        }
    }
    for status in S::ALL {
        assert_eq!(
            tables.count(status),
            counts.get(&status).copied().unwrap_or(0)
        );
    }
    assert!(tables.loaded_agents().eq(used.keys()));
    for job in tables.jobs() {
        let mut usage = Consumption::default();
        for task in tables.active_tasks_of_job(job) {
            usage.add(&task.config, 1);
        }
        assert_eq!(tables.job(job).unwrap().usage(), &usage, "usage of {job}");
        let all = tables.tasks().filter(|task| task.job() == job).count();
        assert_eq!(tables.tasks_of_job(job).count(), all, "tasks of {job}");
    }
    for host in AGENTS {
        let all = tables.tasks().filter(|t| t.host.as_deref() == Some(host));
        assert_eq!(tables.tasks_on_host(host).count(), all.count(), "{host}");
    }
    for (agent, (sum, ports, count)) in used {
        let load = tables.load(&agent).unwrap();
        assert!(load.ports().eq(ports.iter().copied()));
        let each = EngineOptions::default().executor_overhead;
        let executors = each.times(count);
        assert_eq!((load.used(), load.overhead(each)), (sum, executors));
        let sum = sum.plus(executors);
        assert!(total().fits(&sum), "{agent} is overcommitted: {sum:?}");
    }
}

fn check_history(task: &ScheduledTask) {
    let statuses: Vec<S> = task.events.iter().map(|e| e.status).collect();
    assert!(
        matches!(statuses[0], S::Pending | S::Throttled),
        "{statuses:?}"
    );
    assert_eq!(statuses.last(), Some(&task.status));
    for (at, pair) in statuses.windows(2).enumerate() {
        // A reinstated task, or a restart request that prevents one.
        if let [.., S::Assigned | S::Partitioned, S::Lost, S::Running] | [S::Pending, S::Pending] =
            statuses[..at + 2]
        {
            continue;
        }
        let verdict = decide(Some(pair[0]), Some(pair[1]), TransitionContext::default());
        assert_eq!(verdict.outcome, Outcome::Success, "{statuses:?}");
    }
    assert!(task.events.windows(2).all(|pair| pair[0].at <= pair[1].at));
}

fn any_job(world: &mut World) -> String {
    format!("j{}", world.rng.below(5))
}

fn random_command(world: &mut World, checker: &mut Checker) {
    let name = any_job(world);
    let hosts = BTreeSet::from([AGENTS[world.rng.index(3)].to_owned()]);
    let command = match world.rng.below(8) {
        0..3 => {
            let priority = world.rng.below(3) as i32;
            let filled = |c: &mut TaskConfig| {
                fill(c);
                c.priority = priority;
            };
            create(config(&name, filled), 1 + world.rng.index(8) as u32)
        }
        6 => Command::Admin(AdminCommand::DrainHosts {
            hosts,
            default_policy: SlaPolicy::Percentage {
                milli_percent: 0,
                duration_secs: 0,
            },
            timeout_secs: 0,
        }),
        7 => Command::Admin(AdminCommand::EndMaintenance { hosts }),
        3 => Command::RestartShards {
            job: key(&name),
            shards: BTreeSet::from([0]),
            user: "u".into(),
        },
        4 if world.rng.one_in(3) => {
            checker.killed.insert(name.clone());
            kill(&name)
        }
        _ => create(config(&name, |c| c.production = true), 2),
    };
    let id = format!("r{}", checker.requests.len());
    let token = world.next_token + 1;
    checker
        .requests
        .insert(token, (id.clone(), command.clone()));
    world.command(Some(&id), &command);
    if world.rng.one_in(3) {
        // Reuse the request id with a different command.
        checker
            .requests
            .insert(world.next_token + 1, (id.clone(), kill("nothing")));
        world.command(Some(&id), &kill("nothing"));
    }
}

fn random_report(world: &mut World) {
    let agent = AgentId::new(AGENTS[world.rng.index(3)]);
    let Some(fake) = world.agents.get(&agent) else {
        return;
    };
    let alive = fake.tasks.values().filter(|r| !r.state.is_terminal());
    let alive: Vec<TaskId> = alive.map(|r| r.task.clone()).collect();
    if alive.is_empty() {
        return;
    }
    let task = alive[world.rng.index(alive.len())].clone();
    let state = match world.rng.below(8) {
        0 => TaskState::Failed,
        1 => TaskState::Finished,
        2 => TaskState::Lost,
        _ => TaskState::Running,
    };
    world.report(&agent, &task, state);
}

fn random_event(world: &mut World, checker: &mut Checker) {
    let name = AGENTS[world.rng.index(3)];
    match world.rng.below(100) {
        0..12 => random_command(world, checker),
        12..40 => world.learn(),
        40..65 => world.deliver(),
        65..78 => random_report(world),
        78..84 => world.agent_up(name),
        84..86 => world.agent_down(name),
        86..88 => {
            world.agent_down(name);
            if let Some(agent) = world.agents.get_mut(&AgentId::new(name)) {
                agent.session += 1;
            }
        }
        88..97 => {
            let time = Duration::from_millis(world.rng.below(200));
            world.pass(time);
            world.turn();
        }
        97 => {
            let time = Duration::from_secs(world.rng.below(120));
            world.pass(time);
            world.turn();
        }
        98 => {
            world.engine.begin_snapshot();
            world.turn();
        }
        _ => {
            let learned = world.rng.index(world.appending.len() + 1);
            let before = world.tables();
            world.crash(learned);
            if learned == 0 {
                assert!(
                    before.tasks().eq(world.tables().tasks()),
                    "replay produced different tables"
                );
            }
        }
    }
}

/// Runs one simulation and returns the task states that it reached.
fn simulate(seed: u64, events: usize) -> BTreeSet<S> {
    let mut world = World::with(seed, |options| {
        options.preemption_initial_delay = Some(Duration::from_secs(1));
        options.preemption_interval = Duration::from_secs(1);
        options.preemption_delay = Duration::from_secs(5);
    });
    let mut checker = Checker::default();
    for _ in 0..events {
        random_event(&mut world, &mut checker);
        checker.observe(&world);
        checker.check(&world);
    }
    // Stop injecting faults. Exactly the tasks that the scheduler lists as running must be running.
    for name in AGENTS {
        world.agent_up(name);
    }
    let hosts = AGENTS.map(str::to_owned).into();
    let end = Command::Admin(AdminCommand::EndMaintenance { hosts });
    world.command(None, &end);
    for _ in 0..20 {
        world.run_until_idle();
        world.pass(Duration::from_secs(40));
        world.turn();
    }
    checker.observe(&world);
    checker.check(&world);
    let tables = world.tables();
    for (agent, fake) in &world.agents {
        let alive = fake.tasks.values().filter(|r| !r.state.is_terminal());
        let there: BTreeSet<&TaskId> = alive.map(|r| &r.task).collect();
        let message: BTreeSet<&TaskId> = tables.tasks_on_agent(agent).map(|t| &t.id).collect();
        assert_eq!(there, message, "tasks on {agent}");
    }
    for status in [
        S::Assigned,
        S::Throttled,
        S::Killing,
        S::Restarting,
        S::Partitioned,
        S::Preempting,
        S::Draining,
    ] {
        assert_eq!(tables.count(status), 0, "{status}");
    }
    let active: i64 = S::ALL
        .into_iter()
        .filter(|s| s.is_active())
        .map(|s| tables.count(s))
        .sum();
    assert_eq!(tables.count(S::Pending), (active - 3 * PER_HOST).max(0));
    tables
        .tasks()
        .flat_map(|task| task.events.iter().map(|e| e.status))
        .collect()
}

#[test]
fn acknowledged_changes_survive_and_no_task_runs_twice() {
    let seen: BTreeSet<S> = seeds(8, 40, 3_000)
        .flat_map(|seed| simulate(seed, 600))
        .collect();
    // Guard against simulations that never reach some state.
    for status in S::ALL {
        assert!(
            seen.contains(&status) || status == S::Init,
            "{status} was not reached"
        );
    }
}
