//! Preemption: frees capacity for long-pending tasks and reserves it for them.
//!
//! A search visits the task groups whose first task has been pending for `preemption_delay`. It handles a few groups at
//! a time, so that unschedulable tasks take a bounded share of the engine's time. A group for which no capacity was
//! found is skipped until a host changes.
//!
//! Upstream caches search results until the group's next failed attempt. Here the attempt comes first and the result is
//! used in the same step: the victims are killed, and their host is [reserved](super::reservations) for the group.

use super::capacity::is_revocable;
use super::room::{Claimant, Room};
use crate::step::{Reason, Step};
use crate::timers::Timer;
use crate::{Engine, EngineOptions, timeouts};
use aurora_base::clock::{Instant, Now};
use aurora_model::{AgentId, Cause, ScheduleStatus, ScheduledTask, TaskConfig, TaskId};
use aurora_policy::placement::{AgentHost, Demand, Limits, evaluate, mismatch};
use aurora_policy::preemption::{Index, Preemptor, VictimFilter, choose};
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// Number of groups searched per batch.
const GROUPS_PER_BATCH: usize = 4;

/// Maximum number of candidate hosts whose tasks are examined for one group in one search. If that many are unsuitable,
/// the rest are unlikely to fit.
const CANDIDATES_MAX: usize = 20_000;

/// In-memory preemption state. A new leader starts a new search.
#[derive(Debug, Default)]
pub(crate) struct Preemption {
    /// Built at the first search.
    index: Option<Index>,
    /// Groups that the current search has not reached yet.
    queue: VecDeque<u64>,
    next_search: Instant,
    /// The host of the last victims. The next search starts after it.
    after: Option<AgentId>,
}

impl Preemption {
    /// Returns the index if it has been built, so that callers can keep it up to date.
    pub(crate) fn index(&mut self) -> Option<&mut Index> {
        self.index.as_mut()
    }
}

/// Returns the task class used in counter names.
fn kind(config: &TaskConfig) -> &'static str {
    if config.production {
        "prod"
    } else {
        "non_prod"
    }
}

/// Increments both the per-class and the per-job counter.
fn count(step: &mut Step<'_>, name: &str, infix: &str, config: &TaskConfig, by: u64) {
    let kind = kind(config);
    step.context.count_for(format!("{name}_{infix}{kind}"), by);
    let name = format!("{name}_{infix}{}", config.job);
    step.context.count_job(&config.job, name, by);
}

/// Records a search that found capacity for `found` of `waiting` tasks.
fn count_search(step: &mut Step<'_>, config: &TaskConfig, found: usize, waiting: usize) {
    // COMPAT: upstream's per-job counter has a different prefix from the aggregate one.
    let name = format!("preemptor_slot_search_attempts_for_{}", kind(config));
    step.context.count_for(name, 1);
    let name = format!("preemption_slot_search_attempts_for_{}", config.job);
    step.context.count_job(&config.job, name, 1);
    let unmatched = waiting.saturating_sub(found) as u64;
    let (good, bad) = (found as u64, u64::from(unmatched > 0));
    let name = "preemptor_slot_search_successful";
    count(step, name, "for_", config, good);
    count(step, "preemptor_slot_search_failed", "for_", config, bad);
    step.context
        .count("preemptor_slot_validation_successful", good);
    let name = format!("preemptor_slot_validation_successful_for_{}", config.job);
    step.context.count_job(&config.job, name, good);
    step.context.count("preemptor_unmatched_tasks", unmatched);
}

/// Returns the tasks to preempt on a host. Empty if preemption would not help there, or is not needed.
fn find_victims(
    room: &Room<'_>,
    host: &AgentHost,
    demand: &Demand<'_>,
    limits: Option<&Limits>,
) -> Vec<Arc<ScheduledTask>> {
    let (leader, tables, options) = (room.leader, room.tables, room.options);
    let (agent, config) = (&host.agent, demand.config);
    if !host.connected || room.obstacle(agent, config, Claimant::Preemptor).is_some() {
        return Vec::new();
    }
    if mismatch(demand, &host.candidate(), limits).is_some() {
        return Vec::new();
    }
    let eligible = VictimFilter {
        waiting: config,
        tiers: &options.tiers,
    };
    let (revocable, is_revocable) = (&leader.revocable, is_revocable(config, options));
    // Strays are already being killed, so their resources count as free.
    let free = revocable.free_for(tables, host, is_revocable, options);
    let held = leader.holds.held_by_others(tables, agent, &config.job);
    let tasks = tables.tasks_on_agent(agent);
    let tasks = tasks.filter(|it| !leader.holds.covers(tables, it));
    let freed = |victim: &TaskConfig| revocable.freed(agent, victim, is_revocable, options);
    choose(&eligible, &demand.need, free.minus(held), tasks, freed).unwrap_or_default()
}

impl Engine {
    /// Searches for capacity for the next groups. A new search starts once all groups have been visited.
    pub(crate) fn search_slots(&mut self, now: Now) {
        let options = Arc::clone(&self.context.options);
        if self.leader.preemption.queue.is_empty() {
            self.context.count("preemptor_task_processor_runs", 1);
            self.leader.preemption.next_search = now.mono + options.preemption_interval;
            let waits = self.leader.pending.iter().filter(|(_, group)| {
                let first = group.tasks.values().next();
                let task = first.and_then(|id| self.head.task(id));
                task.is_some_and(|task| self.has_waited(task, now))
            });
            self.leader.preemption.queue = waits.map(|(id, _)| id).collect();
        }
        let mut searched = 0;
        while searched < GROUPS_PER_BATCH && !self.is_full() {
            let Some(id) = self.leader.preemption.queue.pop_front() else {
                break;
            };
            searched += usize::from(self.search(now, id));
        }
        let at = if self.leader.preemption.queue.is_empty() {
            self.leader.preemption.next_search
        } else {
            now.mono + timeouts::PREEMPTION_BATCH_DELAY
        };
        self.leader.timers.set(at, Timer::Preemption);
    }

    /// Searches for capacity for one group. Returns `false` if the group was skipped without any work.
    fn search(&mut self, now: Now, id: u64) -> bool {
        let Some(group) = self.leader.pending.get(id) else {
            return false;
        };
        // A task without its secrets could not start in the room of its victims.
        if self.unavailable_secrets(&group.config).is_some() {
            return false;
        }
        if group.searched == Some(self.leader.hosts.latest()) {
            // No host has changed since the last search failed, so only lower limit counts can help.
            if group.limits.is_none() {
                return false;
            }
            // Comparing the limit counts takes time too, so report it as work although no search follows.
            if !group.have_limits_fallen(&self.leader.limit_counts, &self.head) {
                return true;
            }
        }
        // Never preempt for tasks that already fit somewhere.
        self.attempt(now, id);
        let options = Arc::clone(&self.context.options);
        let Some(group) = self.leader.pending.get(id).filter(|it| !it.waits_for_hosts) else {
            return true;
        };
        let config = Arc::clone(&group.config);
        let reserved = self.leader.reservations.hosts_of_group(id).count();
        let wanted = options.preemption_batch.saturating_sub(reserved);
        let tasks = group.tasks.values().filter_map(|it| self.head.task(it));
        let waiting =
            tasks.filter(|it| it.status == ScheduleStatus::Pending && self.has_waited(it, now));
        let waiting: Vec<TaskId> = waiting.take(wanted).map(|it| it.id.clone()).collect();
        if waiting.is_empty() {
            return true;
        }
        self.build_index(&options);
        let found = self.free_capacity(now, id, &config, &waiting);
        let latest = self.leader.hosts.latest();
        if let Some(group) = self.leader.pending.get_mut(id) {
            group.searched = if found == 0 { Some(latest) } else { None };
        }
        true
    }

    fn has_waited(&self, task: &ScheduledTask, now: Now) -> bool {
        // A replacement never preempts other jobs: if it does not fit, the update stops the old task to make room.
        if task.is_secondary {
            return false;
        }
        let since = task.last_event_at().unwrap_or_default();
        self.context.ages.of(now, since) >= self.context.options.preemption_delay
    }

    fn build_index(&mut self, options: &EngineOptions) {
        if self.leader.preemption.index.is_some() {
            return;
        }
        let mut index = Index::new(options.tiers.clone(), options.executor_overhead);
        for agent_host in self.leader.hosts.iter() {
            index.set_host(agent_host);
        }
        for agent in self.head.loaded_agents() {
            for task in self.head.tasks_on_agent(agent) {
                index.change(None, Some(task));
            }
        }
        self.leader.preemption.index = Some(index);
    }

    /// Frees capacity for each of these identical tasks, each on a different host. Returns the number of tasks for
    /// which it succeeded.
    fn free_capacity(
        &mut self,
        now: Now,
        id: u64,
        config: &TaskConfig,
        waiting: &[TaskId],
    ) -> usize {
        let options = Arc::clone(&self.context.options);
        let Some(index) = &self.leader.preemption.index else {
            return 0;
        };
        let demand = Demand::new(config, options.executor_overhead);
        let (only, mut limits) = match self
            .leader
            .pending
            .get(id)
            .and_then(|it| self.pinned_task(it))
        {
            Some((task, pin)) => {
                let agent_host = self.available_host(now, task, &pin).ok();
                let only: BTreeSet<_> = agent_host.iter().map(|it| it.agent.clone()).collect();
                (Some(only), self.leader.limit_counts.get(&self.head, config))
            }
            // The task waits for another job to create the data that it shares, not for room.
            None if config.runtime.shared_data().next().is_some() => return 0,
            None => (
                self.leader.hosts.only(config),
                self.limits_for_unpinned(config),
            ),
        };
        if self.fits_busy_host(&demand, only.as_ref(), limits.as_ref()) {
            return 0;
        }
        let preemptor = Preemptor {
            config,
            need: demand.need,
            only: only.as_ref(),
            after: self.leader.preemption.after.as_ref(),
        };
        let mut step = Step::new(now, &mut self.context, &self.head);
        let mut found: Vec<AgentId> = Vec::new();
        for agent in index
            .candidates(&preemptor)
            .into_iter()
            .take(CANDIDATES_MAX)
        {
            let Some(task) = waiting.get(found.len()) else {
                break;
            };
            let Some(agent_host) = self.leader.hosts.get(agent) else {
                continue;
            };
            let room = Room {
                now,
                options: &options,
                leader: &self.leader,
                tables: &step.tables,
            };
            let victims = find_victims(&room, agent_host, &demand, limits.as_ref());
            if victims.is_empty() {
                continue;
            }
            preempt(&mut step, config, task, &victims);
            if let Some(limits) = &mut limits {
                limits.add(&agent_host.attributes);
            }
            found.push(agent.clone());
        }
        count_search(&mut step, config, found.len(), waiting.len());
        let done = step.done();
        for agent in &found {
            self.leader.preemption.after = Some(agent.clone());
            self.reserve_for_group(agent.clone(), id, now.mono + options.reservation);
        }
        self.apply_step(now, done);
        found.len()
    }

    /// Whether a host has room for the task, and is skipped only because it is still starting others.
    fn fits_busy_host(
        &self,
        demand: &Demand<'_>,
        only: Option<&BTreeSet<AgentId>>,
        limits: Option<&Limits>,
    ) -> bool {
        let (leader, options) = (&self.leader, &self.context.options);
        let (revocable, is_revocable) = (&leader.revocable, is_revocable(demand.config, options));
        for agent in &leader.launches.busy {
            if only.is_some_and(|only| !only.contains(agent)) {
                continue;
            }
            let Some(host) = leader.hosts.get(agent) else {
                continue;
            };
            let free = || revocable.free_for(&self.head, host, is_revocable, options);
            if host.connected && evaluate(demand, &host.candidate(), limits, free).is_none() {
                return true;
            }
        }
        false
    }
}

/// Preempts the victims in favor of a task.
fn preempt(
    step: &mut Step<'_>,
    config: &TaskConfig,
    task: &TaskId,
    victims: &[Arc<ScheduledTask>],
) {
    for victim in victims {
        let reason = Reason::new(Cause::Preemption, format!("Preempting in favor of {task}"));
        step.transition(&victim.id, ScheduleStatus::Preempting, reason);
        count(step, "preemptor_tasks_preempted", "", &victim.config, 1);
    }
    let name = format!("preemptor_task_preemptor_{}", config.job);
    step.context
        .count_job(&config.job, name, victims.len() as u64);
}
