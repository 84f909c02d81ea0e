//! Preemption: frees capacity for long-pending tasks and reserves it for them.
//!
//! A search visits the task groups whose first task has been pending for `preemption_delay`. It handles a few groups at
//! a time, so that unschedulable tasks take a bounded share of the engine's time. A group for which no capacity was
//! found is skipped until a host changes.
//!
//! Upstream caches search results until the group's next failed attempt. Here the attempt comes first and the result is
//! used in the same step: the victims are killed, and their host is reserved for the group until one of its tasks is
//! placed there or the reservation expires. The reservation is extended while victims are still stopping.

use super::capacity::{is_revocable, needs};
use super::holds::Holds;
use super::revocable::Revocable;
use crate::step::{Reason, Step};
use crate::timers::Timer;
use crate::{Engine, EngineOptions};
use aurora_base::clock::{Instant, Now};
use aurora_domain::placement::{AgentHost, Demand, Limits, evaluate, mismatch};
use aurora_domain::preemption::{Index, Preemptor, VictimFilter, choose};
use aurora_model::{AgentId, Cause, ScheduleStatus, ScheduledTask, TaskConfig, TaskId};
use aurora_storage::Tables;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Number of groups searched per batch, and the delay between batches.
const GROUPS_PER_BATCH: usize = 4;
const BATCH_DELAY: Duration = Duration::from_millis(20);

/// Extension of a reservation while victims are still stopping.
const EXTENSION: Duration = Duration::from_secs(10);

/// Maximum number of candidate hosts whose tasks are examined for one group in one search. If that many are unsuitable,
/// the rest are unlikely to fit.
const CANDIDATES_MAX: usize = 20_000;

/// The reservation of a host for a group.
#[derive(Debug)]
struct Reservation {
    group: u64,
    until: Instant,
}

/// In-memory preemption state. A new leader starts a new search.
#[derive(Debug, Default)]
pub(crate) struct Preemption {
    /// Built at the first search.
    index: Option<Index>,
    /// Groups that the current search has not reached yet.
    queue: VecDeque<u64>,
    next_search: Instant,
    reservations: BTreeMap<AgentId, Reservation>,
    /// The host of the last victims. The next search starts after it.
    after: Option<AgentId>,
}

impl Preemption {
    /// Whether a host is reserved for a different group.
    pub(crate) fn is_reserved_for_others(&self, agent: &AgentId, group: u64) -> bool {
        let reservation = self.reservations.get(agent);
        reservation.is_some_and(|reservation| reservation.group != group)
    }

    /// Returns the number of reserved hosts.
    pub(crate) fn reserved(&self) -> usize {
        self.reservations.len()
    }

    /// Returns the index if it has been built, so that callers can keep it up to date.
    pub(crate) fn index(&mut self) -> Option<&mut Index> {
        self.index.as_mut()
    }

    fn reserved_for(&self, group: u64) -> usize {
        let all = self.reservations.values();
        all.filter(|reservation| reservation.group == group).count()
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

/// The search for preemption victims on one host.
struct Victims<'a> {
    demand: &'a Demand<'a>,
    options: &'a EngineOptions,
    revocable: &'a Revocable,
    holds: &'a Holds,
}

impl Victims<'_> {
    /// Returns the tasks to preempt to free enough capacity on a host, if there are any.
    fn find(
        &self,
        agent_host: &AgentHost,
        limits: Option<&Limits>,
        tables: &Tables,
    ) -> Option<Vec<Arc<ScheduledTask>>> {
        let (config, options) = (self.demand.config, self.options);
        let host = agent_host.candidate();
        if mismatch(self.demand, &host, limits).is_some() {
            return None;
        }
        let eligible = VictimFilter {
            waiting: config,
            tiers: &options.tiers,
        };
        let is_revocable = is_revocable(config, options);
        let left = self.revocable.left(tables, agent_host, options);
        let held = self
            .holds
            .held_by_others(tables, &agent_host.agent, &config.job);
        let left = left.seen_by(is_revocable, options.revocable).minus(held);
        let tasks = tables.tasks_on_agent(&agent_host.agent);
        let tasks = tasks.filter(|it| !self.holds.covers(tables, it));
        let freed = |victim: &TaskConfig| {
            self.revocable
                .freed(&agent_host.agent, victim, is_revocable, options)
        };
        let victims = choose(&eligible, &self.demand.need, left, tasks, freed);
        victims.filter(|victims| !victims.is_empty())
    }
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
            now.mono + BATCH_DELAY
        };
        self.leader.timers.set(at, Timer::Preemption);
    }

    /// Searches for capacity for one group. Returns `false` if the group was skipped without any work.
    fn search(&mut self, now: Now, id: u64) -> bool {
        let Some(group) = self.leader.pending.get(id) else {
            return false;
        };
        if self.unavailable_secrets(&group.config).is_some() {
            return false;
        }
        if group.searched == Some(self.leader.hosts.latest()) {
            // Rechecking the limits also counts as work.
            if group.limits.is_none() {
                return false;
            }
            if !group.have_limits_fallen(&self.leader.limit_counts, &self.head) {
                return true;
            }
        }
        // Never preempt for tasks that already fit somewhere.
        self.attempt(now, id);
        let options = Arc::clone(&self.context.options);
        let Some(group) = self.leader.pending.get(id) else {
            return true;
        };
        let config = Arc::clone(&group.config);
        let wanted = options.preemption_batch;
        let wanted = wanted.saturating_sub(self.leader.preemption.reserved_for(id));
        let waiting = group.tasks.values().filter(|task| {
            let task = self.head.task(task);
            let task = task.filter(|task| task.status == ScheduleStatus::Pending);
            task.is_some_and(|task| self.has_waited(task, now))
        });
        let waiting: Vec<TaskId> = waiting.take(wanted).cloned().collect();
        if waiting.is_empty() {
            return true;
        }
        self.build_index(&options);
        let found = self.free_capacity(now, id, &config, &waiting);
        let latest = self.leader.hosts.latest();
        if let Some(group) = self.leader.pending.get_mut(id) {
            group.searched = (found == 0).then_some(latest);
        }
        true
    }

    fn has_waited(&self, task: &ScheduledTask, now: Now) -> bool {
        let since = task.last_event_at().unwrap_or_default();
        // A secondary task gets its room from the task that it replaces.
        !task.is_secondary
            && self.context.ages.of(now, since) >= self.context.options.preemption_delay
    }

    fn build_index(&mut self, options: &EngineOptions) {
        if self.leader.preemption.index.is_some() {
            return;
        }
        let mut index = Index::new(options.tiers.clone(), options.executor_overhead);
        self.leader
            .hosts
            .iter()
            .for_each(|agent_host| index.set_host(agent_host));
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
        let need = needs(config, options.executor_overhead);
        let demand = Demand { config, need };
        let (only, mut limits) = match self.leader.pending.get(id).and_then(|it| self.pinned(it)) {
            Some((task, pin)) => {
                let agent_host = self.available_host(now, task, pin).ok();
                let only: BTreeSet<_> = agent_host.iter().map(|it| it.agent.clone()).collect();
                (Some(only), self.leader.limit_counts.get(&self.head, config))
            }
            // It waits for the owner of its data, not for room.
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
            let agent_host = self.leader.hosts.get(agent).filter(|agent_host| {
                agent_host.connected
                    && !self.leader.preemption.reservations.contains_key(agent)
                    && !self.leader.affinity.is_reserved(agent)
                    && !self.leader.failing.is_closed(agent, config, now)
                    && !self.leader.strays.blocks(agent, &config.job)
                    && super::fixed_ports::holder(&step.tables, agent, config).is_none()
            });
            let Some(agent_host) = agent_host else {
                continue;
            };
            let victims = Victims {
                demand: &demand,
                options: &options,
                revocable: &self.leader.revocable,
                holds: &self.leader.holds,
            };
            let Some(victims) = victims.find(agent_host, limits.as_ref(), &step.tables) else {
                continue;
            };
            preempt(&mut step, config, task, &victims);
            if let Some(limits) = &mut limits {
                limits.add(&agent_host.attributes);
            }
            found.push(agent.clone());
        }
        count_search(&mut step, config, found.len(), waiting.len());
        let done = step.done();
        for agent in &found {
            self.reserve(now, agent.clone(), id);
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
        let busy = leader.launches.busy.iter();
        let busy = busy.filter(|it| only.is_none_or(|only| only.contains(*it)));
        busy.filter_map(|it| leader.hosts.get(it)).any(|it| {
            let left = leader.revocable.left(&self.head, it, options);
            let free = || left.seen_by(is_revocable(demand.config, options), options.revocable);
            it.connected && evaluate(demand, &it.candidate(), limits, free).is_none()
        })
    }

    fn reserve(&mut self, now: Now, agent: AgentId, group: u64) {
        let until = now.mono + self.context.options.reservation;
        self.leader.preemption.after = Some(agent.clone());
        let reservation = Reservation { group, until };
        self.leader.timers.set(
            until,
            Timer::Reservation {
                agent: agent.clone(),
            },
        );
        self.leader
            .preemption
            .reservations
            .insert(agent, reservation);
    }

    /// Releases a reservation if it has expired and no victim is still stopping.
    pub(crate) fn reservation_expires(&mut self, now: Now, agent: &AgentId) {
        let Some(reservation) = self.leader.preemption.reservations.get_mut(agent) else {
            return;
        };
        if reservation.until > now.mono {
            return;
        }
        let ends = |task: &Arc<ScheduledTask>| task.status == ScheduleStatus::Preempting;
        if self.head.tasks_on_agent(agent).any(ends) {
            reservation.until = now.mono + EXTENSION;
            let agent = agent.clone();
            let until = reservation.until;
            return self.leader.timers.set(until, Timer::Reservation { agent });
        }
        self.context
            .count("reservation_cache_expiration_removals", 1);
        self.release_host(now, agent.clone());
    }

    /// Releases the reservations that are no longer needed after a task stops pending. `agent` is where it was placed,
    /// if anywhere.
    pub(crate) fn release_group_reservations(
        &mut self,
        now: Now,
        group: u64,
        agent: Option<&AgentId>,
    ) {
        let taken = agent.filter(|agent| {
            let reservation = self.leader.preemption.reservations.get(*agent);
            reservation.is_some_and(|reservation| reservation.group == group)
        });
        if let Some(agent) = taken {
            self.context.count("reservation_cache_explicit_removals", 1);
            self.release_host(now, agent.clone());
        }
        if self.leader.pending.get(group).is_none() {
            let of_group = self.leader.preemption.reservations.iter();
            let of_group = of_group.filter(|(_, reservation)| reservation.group == group);
            let agents: Vec<AgentId> = of_group.map(|(agent, _)| agent.clone()).collect();
            for agent in agents {
                self.release_host(now, agent);
            }
        }
    }

    fn release_host(&mut self, now: Now, agent: AgentId) {
        self.context.count("reservation_cache_removals", 1);
        self.leader.preemption.reservations.remove(&agent);
        // Groups that skipped this host may retry it.
        self.leader.hosts.touch(&agent);
        self.on_capacity_freed(now);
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
