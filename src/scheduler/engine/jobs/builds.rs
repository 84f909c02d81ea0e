//! Gets a job's `Build` onto its hosts before a task has to wait for it.
//!
//! The temporary tasks of builds are the only record of which host has what, so a new leader knows it too. When the
//! history drops one, the host is asked again, which costs nothing if it still has the result.
//!
//! For a job without a build, a drain starts the same tasks as probes, which end after their preparation.

use crate::step::Step;
use crate::tasks::temporary::{build_hosts, check_limit, launch};
use crate::timers::Timer;
use crate::view::View;
use crate::{Engine, timeouts};
use aurora_base::clock::{Now, Timestamp};
use aurora_model::{AgentId, Cause, JobKey, ScheduleStatus, ScheduledTask, TaskConfig};
use aurora_policy::placement::AgentHost;
use aurora_policy::temporary::{build_config, has_same_build, name_prefix};
use aurora_storage::{JobRecord, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The state of one build on all hosts.
#[derive(Default)]
pub(crate) struct Builds {
    /// The task that ended last on each host.
    ended: BTreeMap<AgentId, Arc<ScheduledTask>>,
    active: BTreeSet<AgentId>,
}

/// The state of a build on the hosts that an update or a drain waits for.
#[derive(Default)]
pub(crate) struct Progress {
    /// The hosts whose build has yet to end.
    pub(crate) pending: Vec<AgentId>,
    /// The first failure, with its host.
    pub(crate) failure: Option<String>,
}

impl Builds {
    pub(crate) fn of(tables: &Tables, config: &TaskConfig) -> Self {
        let mut builds = Self::default();
        if tables.temporary_jobs().next().is_none() {
            return builds;
        }
        for task in tables
            .temporary_tasks_of(&config.job)
            .filter(|it| is_build(it))
        {
            let Some(agent) = task.agent.clone() else {
                continue;
            };
            if !has_same_build(&task.config, config) {
                continue;
            }
            if task.status.is_active() {
                builds.active.insert(agent);
                continue;
            }
            // A drain stopped this attempt, which says nothing about whether the host can build.
            if task.events.iter().any(|it| it.cause == Some(Cause::Drain)) {
                continue;
            }
            // The host was unreachable. When it returns, it only has to receive the steps' results from another one.
            if config.runtime.has_build_steps() && cause(task) == Some(Cause::AgentLost) {
                continue;
            }
            let known = builds.ended.get(&agent);
            if known.is_none_or(|it| it.last_event_at() <= task.last_event_at()) {
                builds.ended.insert(agent, Arc::clone(task));
            }
        }
        builds
    }

    pub(crate) fn is_ready(&self, agent: &AgentId) -> bool {
        (self.ended.get(agent)).is_some_and(|it| it.status == ScheduleStatus::Finished)
    }

    /// Whether placement should try a host first: it has the build, or no host has it and this one has not failed.
    pub(crate) fn is_preferred(&self, agent: &AgentId) -> bool {
        if self.ended.contains_key(agent) {
            return self.is_ready(agent);
        }
        !self.ended.keys().any(|it| self.is_ready(it))
    }

    pub(crate) fn latest(&self, agent: &AgentId) -> Option<&ScheduledTask> {
        self.ended.get(agent).map(Arc::as_ref)
    }

    /// Describes the latest build on a host if it did not succeed.
    pub(crate) fn failure(&self, agent: &AgentId) -> Option<String> {
        let task = self.ended.get(agent)?;
        debug_assert!(!task.status.is_active(), "an active build has no outcome");
        if task.status == ScheduleStatus::Finished {
            return None;
        }
        let event = task.events.last()?;
        // A host without the role's user gets no task of the job either, so it does not need the build.
        if event.cause == Some(Cause::MissingUser) {
            return None;
        }
        let message = event.message.as_deref().unwrap_or("Build interrupted.");
        Some(format!("on {}: {message}", task.host.as_ref()?))
    }

    /// A host is pending until it has an outcome that `counts`. An update thus repeats a build that failed before it.
    pub(crate) fn progress(
        &self,
        hosts: &[&AgentHost],
        counts: impl Fn(&ScheduledTask) -> bool,
    ) -> Progress {
        let mut progress = Progress::default();
        for AgentHost { agent, .. } in hosts {
            let has_outcome =
                !self.active.contains(agent) && self.latest(agent).is_some_and(&counts);
            if !has_outcome {
                progress.pending.push(agent.clone());
            } else if progress.failure.is_none() {
                progress.failure = self.failure(agent);
            }
        }
        progress
    }

    fn can_start_on(&self, step: &Step<'_>, config: &TaskConfig, agent: &AgentId) -> bool {
        let is_busy = if config.runtime.has_build() {
            // Builds reserve no resources, so a role runs only one at a time on each host.
            let mut tasks = step.tables.tasks_on_agent(agent);
            tasks.any(|it| is_build(it) && it.job().role() == config.job.role())
        } else {
            // A probe runs no command, so it waits only for an identical probe.
            self.active.contains(agent)
        };
        if is_busy {
            return false;
        }
        let ended_at = self.latest(agent).and_then(|it| it.last_event_at());
        ended_at.is_none_or(|at| step.age(at) >= timeouts::BUILD_RETRY_MIN)
    }

    /// Starts the build on those of `agents` that are free for it.
    pub(crate) fn start(&self, step: &mut Step<'_>, config: &TaskConfig, agents: &[AgentId]) {
        let (connections, role) = (step.context.connections.clone(), config.job.role());
        let idle = agents
            .iter()
            .filter(|agent| self.can_start_on(step, config, agent));
        let hosts = Vec::from_iter(idle.filter_map(|it| connections.get(it)));
        if hosts.is_empty() || check_limit(step, role, true).is_err() {
            return;
        }
        let suffix = format!("{:.8}", step.context.rng.uuid());
        let name = name_prefix(&config.job, true) + &suffix;
        let Some(key) = config.job.sibling(&name) else {
            return;
        };
        // The random name is taken. The next attempt draws another one.
        if step.tables.job(&key).is_some() {
            return;
        }
        let config = Arc::new(build_config(config, &key));
        for (instance, host) in (0..).zip(hosts) {
            // Only a shortage of ports fails a launch, and a build has none.
            launch(step, &config, instance, host, Cause::Update.into()).unwrap_or_default();
        }
    }
}

/// Returns when a task was created.
pub(crate) fn started(task: &ScheduledTask) -> Option<Timestamp> {
    task.events.first().map(|it| it.at)
}

pub(crate) fn cause(task: &ScheduledTask) -> Option<Cause> {
    task.events.last()?.cause
}

pub(crate) fn is_build(task: &ScheduledTask) -> bool {
    task.config.runtime.kind().prepares_host()
}

/// Returns the configuration of a job with a build, if it can start a task without a command from its user.
pub(super) fn config_to_keep_built<'r>(
    tables: &Tables,
    record: &'r JobRecord,
) -> Option<&'r TaskConfig> {
    let (job, config) = (record.key(), &*record.current().job.task);
    if !config.runtime.has_build() {
        return None;
    }
    let is_serving = config.is_service
        && tables
            .active_tasks_of_job(job)
            .any(|it| it.status != ScheduleStatus::Killing);
    (is_serving || tables.cron_job(job).is_some()).then_some(config)
}

/// Returns the keys of the temporary tasks that must not be pruned, because they record which host has a build.
pub(crate) fn records(tables: &Tables) -> BTreeSet<JobKey> {
    let configs = tables
        .stored_records()
        .filter_map(|it| config_to_keep_built(tables, it));
    let tasks = configs.flat_map(|it| Builds::of(tables, it).ended.into_values());
    tasks.map(|it| it.job().clone()).collect()
}

impl View {
    /// Names the groups of hosts that each need a build of their own, if there are several.
    pub fn build_note(&self, tables: &Tables, config: &TaskConfig, count: u32) -> Option<String> {
        if !config.runtime.has_build_steps() {
            return None;
        }
        let (connections, mut platforms) = (self.connections(), BTreeMap::<_, Vec<_>>::new());
        for host in build_hosts(tables, &connections, config, 0..count) {
            let name = host.profile.platform.name(config.container.has_image());
            platforms.entry(name).or_default().push(&*host.host);
        }
        let groups = Vec::from_iter(
            platforms
                .iter()
                .map(|(name, hosts)| format!("{name} ({})", hosts.join(", "))),
        );
        if groups.len() <= 1 {
            return None;
        }
        Some(format!(
            "each kind of host gets a build of its own, and the results may differ: {}",
            groups.join("; ")
        ))
    }

    /// Describes a failure of the job's build on a host that may have to run it, and whether it was only interrupted.
    pub fn failed_build(&self, tables: &Tables, record: &JobRecord) -> Option<(String, bool)> {
        let (config, connections) = (config_to_keep_built(tables, record)?, self.connections());
        let instances = 0..record.current().job.instance_count;
        let hosts = build_hosts(tables, &connections, config, instances);
        let builds = Builds::of(tables, config);
        let failures = hosts.iter().filter_map(|it| {
            match builds.ended.get(&it.agent)?.status {
                // The build was killed, as by a stop of its job, so the host is not at fault.
                ScheduleStatus::Killed => None,
                status => Some((builds.failure(&it.agent)?, status == ScheduleStatus::Lost)),
            }
        });
        // A real failure takes precedence over an interruption.
        failures.min_by_key(|(_, is_interrupted)| *is_interrupted)
    }
}

impl Engine {
    /// Schedules one review for all the events of a second.
    pub(crate) fn review_builds_soon(&mut self, now: Now) {
        if self.head.temporary_jobs().next().is_some() && self.leader.build_review <= now.mono {
            let at = now.mono + timeouts::BUILD_REVIEW_DELAY;
            self.leader.build_review = at;
            self.leader.timers.set(at, Timer::Builds);
        }
    }

    /// Starts the builds that hosts lack, and ends those that nothing needs.
    pub(crate) fn review_builds(&mut self, now: Now) {
        self.end_abandoned_builds(now);
        let (tables, connections) = (self.head.clone(), self.connections(now));
        for record in tables.stored_records() {
            let Some(config) = config_to_keep_built(&tables, record) else {
                continue;
            };
            let builds = Builds::of(&tables, config);
            let is_due = |task: &Arc<ScheduledTask>| {
                let age = (self.context.ages).of(now, task.last_event_at().unwrap_or_default());
                let left = task
                    .agent
                    .as_ref()
                    .and_then(|it| self.leader.disconnects.get(it));
                match task.status {
                    // Repeat the build if the host has disconnected since: it may have been upgraded or cleaned up.
                    ScheduleStatus::Finished => left.is_some_and(|at| now.mono.since(*at) < age),
                    ScheduleStatus::Lost if cause(task) != Some(Cause::MissingUser) => {
                        age >= timeouts::INTERRUPTED_BUILD_RETRY
                    }
                    _ => age >= timeouts::FAILED_BUILD_RETRY,
                }
            };
            let instances = 0..record.current().job.instance_count;
            let hosts = build_hosts(&tables, &connections, config, instances);
            let mut agents = Vec::from_iter(hosts.into_iter().map(|it| it.agent.clone()));
            agents.retain(|it| builds.ended.get(it).is_none_or(is_due));
            if !agents.is_empty() {
                self.context.connections = connections.clone();
                self.run_step(now, |step| builds.start(step, config, &agents));
            }
        }
    }
}
