//! Services with one instance on every host that satisfies their constraints.
//!
//! Validation gives such a job a limit of one task per host, and a partition policy that leaves its tasks on an
//! unreachable host. Placement and updates therefore treat it like any service, and this module only decides which
//! instances exist: it adds one for each vacant host, and removes the unplaced ones for which no host is left. It
//! never stops a placed task, and only data binds an instance to its host.

use crate::step::{Reason, Step};
use crate::{Engine, TaskChange, timeouts};
use aurora_base::clock::{Instant, Now};
use aurora_model::{
    AgentId, AgentState, Cause, HostAttributes, InstanceId, InstanceRange, JobKey, MaintenanceMode,
    ScheduleStatus, ScheduledTask, TaskConfig, UpdateStatus,
};
use aurora_policy::placement::{AgentHost, satisfies};
use aurora_policy::update::{Diff, RECONNECT_GRACE, diff};
use aurora_storage::{DataPin, JobState, Reply, Tables};
use imbl::OrdMap;
use std::collections::BTreeSet;
use std::sync::Arc;

/// What the leader knows about its agents. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub(crate) struct Connections {
    pub(crate) hosts: OrdMap<AgentId, Arc<AgentHost>>,
    /// Whether an agent may be about to reconnect.
    pub(crate) expects_agents: bool,
    pub(crate) absences: Absences,
    /// The hosts that still count as connected, although orders cannot reach them.
    pub(crate) unlinked: imbl::OrdSet<AgentId>,
}

/// Tells a host that has just left from one that is down.
#[derive(Clone, Debug, Default)]
pub(crate) struct Absences {
    since: OrdMap<AgentId, Instant>,
    term_start: Instant,
    now: Instant,
}

impl Connections {
    pub(crate) fn get(&self, agent: &AgentId) -> Option<&AgentHost> {
        self.hosts.get(agent).map(Arc::as_ref)
    }

    pub(crate) fn is_connected(&self, host: &HostAttributes) -> bool {
        self.hosts.get(&host.agent).is_some_and(|it| it.connected)
    }

    /// Whether a host is missing whose agent may be about to reconnect.
    pub(crate) fn is_incomplete(&self, tables: &Tables) -> bool {
        let Absences {
            since,
            term_start,
            now,
        } = &self.absences;
        let absent = tables.hosts().filter(|it| !self.is_connected(it));
        let mut times = absent.map(|it| since.get(&it.agent).unwrap_or(term_start));
        self.expects_agents && times.any(|at| now.since(*at) < RECONNECT_GRACE)
    }

    /// Whether a host accepts tasks, or may be about to.
    fn is_in_service(&self, host: &HostAttributes) -> bool {
        let agent = self.hosts.get(&host.agent);
        host.mode < MaintenanceMode::Draining
            && agent.is_none_or(|it| it.profile.state != AgentState::Draining)
            && (self.expects_agents || self.is_connected(host))
    }

    /// Returns the connected hosts on which a job must run.
    pub(crate) fn matching<'a>(
        &'a self,
        tables: &'a Tables,
        config: &'a TaskConfig,
    ) -> impl Iterator<Item = &'a AgentHost> {
        let hosts = tables.hosts().filter(|it| {
            self.is_connected(it) && self.is_in_service(it) && satisfies(config, &it.attributes)
        });
        hosts.filter_map(|it| self.hosts.get(&it.agent).map(Arc::as_ref))
    }
}

/// The hosts in service that have no task of a job.
#[derive(Clone)]
pub(crate) struct Vacancies<'a> {
    tables: &'a Tables,
    /// Each with the instance whose data it has.
    hosts: Vec<(&'a HostAttributes, Option<InstanceId>)>,
    /// Whether a host in service has a task of the job, or is about to get one.
    pub(crate) is_served: bool,
}

impl<'a> Vacancies<'a> {
    /// Counts only the placed tasks that the job's update, if any, keeps.
    fn new(tables: &'a Tables, connections: &Connections, job: &JobKey) -> Self {
        let update = tables.updates().active_of(job).map(|it| it.status());
        let kept =
            update.map(|it| tables.instances_after_update(job, it != UpdateStatus::RollingBack));
        let tasks = tables.active_tasks_of_job(job);
        let tasks = tasks.filter(|it| kept.as_ref().is_none_or(|kept| kept.contains(&it.instance)));
        let occupied: BTreeSet<&str> = tasks.filter_map(|it| it.host.as_deref()).collect();
        let hosts = tables.hosts().filter(|it| connections.is_in_service(it));
        let (served, vacant): (Vec<_>, Vec<_>) =
            hosts.partition(|it| occupied.contains(it.host.as_str()));
        let with_owner = |host: &'a Arc<HostAttributes>| {
            let is_here = |pin: &&Arc<DataPin>| pin.agent == host.agent || pin.host == host.host;
            let pin = tables.data().of_job(job).find(is_here);
            (&**host, pin.map(|it| it.instance))
        };
        Self {
            tables,
            hosts: vacant.into_iter().map(with_owner).collect(),
            is_served: !served.is_empty(),
        }
    }

    /// Returns the hosts that are left once the unplaced tasks have theirs, and the tasks that get none.
    pub(crate) fn after_unplaced(
        tables: &'a Tables,
        connections: &Connections,
        job: &JobKey,
    ) -> (Self, Vec<Arc<ScheduledTask>>) {
        let mut vacancies = Self::new(tables, connections, job);
        let tasks = tables.active_tasks_of_job(job);
        let unplaced = tasks.filter(|it| it.agent.is_none() && it.config.runtime.is_per_host);
        let spare = unplaced.filter(|it| !vacancies.claim(it.instance, &it.config));
        let spare = spare.cloned().collect();
        (vacancies, spare)
    }

    /// Takes a host for an instance. Returns whether the instance is needed. A job without any host keeps one, so that
    /// it is reported as pending.
    pub(crate) fn claim(&mut self, instance: InstanceId, config: &TaskConfig) -> bool {
        let pin = self.tables.data().get(&config.job, instance);
        let found = self.hosts.iter().position(|(host, owner)| {
            (config.runtime.data.is_empty() || *owner == pin.map(|it| it.instance))
                && satisfies(config, &host.attributes)
        });
        let was_served = std::mem::replace(&mut self.is_served, true);
        found.map(|at| self.hosts.remove(at)).is_some() || !was_served
    }

    /// Returns a new instance for each connected host that satisfies the constraints.
    fn fill(self, connections: &Connections, config: &TaskConfig) -> BTreeSet<InstanceId> {
        let (tables, job) = (self.tables, &config.job);
        let is_idle = |it: &InstanceId| tables.active_instance(job, *it).is_none();
        let mut fresh = (0..).filter(|it| is_idle(it) && tables.data().get(job, *it).is_none());
        let hosts = self.hosts.into_iter().filter(|(host, _)| {
            connections.is_connected(host) && satisfies(config, &host.attributes)
        });
        let instances = hosts.filter_map(|(_, owner)| match owner {
            Some(owner) if is_idle(&owner) || !config.runtime.data.is_empty() => Some(owner),
            _ if crate::data::backups::awaits_restore(tables, connections, job) => None,
            _ => fresh.next(),
        });
        instances.filter(is_idle).collect()
    }
}

/// Returns the instances that a job needs in order to run `config` on every host. Never empty.
pub(crate) fn instances(
    tables: &Tables,
    connections: &Connections,
    config: &TaskConfig,
) -> BTreeSet<InstanceId> {
    let mut vacancies = Vacancies::new(tables, connections, &config.job);
    // Otherwise `claim` would keep the first unplaced instance even if no host is vacant for it.
    vacancies.is_served = true;
    let tasks = tables.active_tasks_of_job(&config.job);
    let kept = tasks.filter(|task| match &task.host {
        Some(host) => tables
            .host(host)
            .is_some_and(|it| satisfies(config, &it.attributes)),
        None => vacancies.claim(task.instance, config),
    });
    let mut instances: BTreeSet<_> = kept.map(|it| it.instance).collect();
    instances.extend(vacancies.fill(connections, config));
    if instances.is_empty() {
        instances.insert(
            tables
                .active_instances(&config.job)
                .pop_first()
                .unwrap_or(0),
        );
    }
    instances
}

/// Computes the changes of an update to a per-host configuration.
pub(crate) fn update_diff(
    tables: &Tables,
    connections: &Connections,
    config: &Arc<TaskConfig>,
    only: &[InstanceRange],
) -> Result<Diff, Reply> {
    let job = &config.job;
    if !only.is_empty() {
        return Err(fixed_count(job));
    }
    let mut hosts = BTreeSet::new();
    let tasks = || tables.active_tasks_of_job(job);
    // The limit of one per host would keep either task from being replaced.
    if let Some(host) = tasks().find_map(|it| it.host.as_ref().filter(|it| !hosts.insert(*it))) {
        return Err(Reply::invalid(format!(
            "Job {job} has several instances on host {host}. Scale it down or stop it before you change it to \
             instances='per-host'."
        )));
    }
    let wanted = instances(tables, connections, config);
    let running = tasks().map(|it| (it.instance, Arc::clone(&it.config)));
    let (kept, surplus): (Vec<_>, Vec<_>) = running.partition(|it| wanted.contains(&it.0));
    let mut diff = diff(kept, config, u32::MAX, &InstanceRange::of(wanted));
    diff.remove.extend(surplus);
    Ok(diff)
}

/// Returns the rejection of a command that would choose the instances of a per-host job.
pub(crate) fn fixed_count(job: &JobKey) -> Reply {
    Reply::invalid(format!(
        "Job {job} has instances='per-host', so its hosts determine its instances. Change its constraints to select \
         other hosts, or stop it with 'aurora job stop'."
    ))
}

/// Whether the current version of a job is per-host.
pub(crate) fn is_per_host(tables: &Tables, job: &JobKey) -> bool {
    let record = tables.stored_record(job);
    record.is_some_and(|it| it.current().job.task.runtime.is_per_host)
}

/// The jobs that may have per-host instances.
#[derive(Debug, Default)]
pub(crate) struct PerHostJobs {
    jobs: BTreeSet<JobKey>,
    next_review: Instant,
}

impl PerHostJobs {
    pub(crate) fn of(tables: &Tables) -> Self {
        let records = tables.stored_records().filter(|record| {
            let mut versions = record.versions().iter();
            versions.any(|it| it.job.task.runtime.is_per_host)
        });
        Self {
            jobs: records.map(|it| it.key().clone()).collect(),
            next_review: Instant::ZERO,
        }
    }

    /// Requests a review of an unplaced task, before it can take the host of another instance.
    pub(crate) fn follow(&mut self, change: &TaskChange) {
        let task = change.after.as_ref();
        if let Some(task) = task.filter(|it| it.config.runtime.is_per_host && it.agent.is_none()) {
            self.jobs.insert(task.job().clone());
            self.next_review = Instant::ZERO;
        }
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        (!self.jobs.is_empty()).then_some(self.next_review)
    }
}

impl Engine {
    pub(crate) fn connections(&self, now: Now) -> Connections {
        Connections {
            hosts: self.leader.hosts.snapshot(),
            expects_agents: self.expects_agents(now),
            unlinked: self.leader.unlinked.clone(),
            absences: Absences {
                since: self.leader.disconnects.clone(),
                term_start: self.leader.leading_since,
                now: now.mono,
            },
        }
    }

    /// Adds and removes the instances of per-host jobs.
    pub(crate) fn review_per_host_jobs(&mut self, now: Now) {
        if self
            .leader
            .per_host
            .deadline()
            .is_none_or(|at| at > now.mono)
            || self.is_full()
        {
            return;
        }
        let (connections, mut jobs) = (self.connections(now), self.leader.per_host.jobs.clone());
        jobs.retain(|job| {
            let mut tasks = self.head.active_tasks_of_job(job);
            tasks.any(|it| it.config.runtime.is_per_host)
        });
        self.run_step(now, |step| {
            jobs.iter().for_each(|job| review(step, &connections, job));
        });
        let next_review = now.mono + timeouts::PER_HOST_REVIEW_INTERVAL;
        self.leader.per_host = PerHostJobs { jobs, next_review };
    }
}

/// Gives up the tasks of an agent whose host was reinstalled. They would occupy it forever.
fn end_replaced_tasks(step: &mut Step<'_>, connections: &Connections, job: &JobKey) {
    let tables = &step.tables;
    let replaced = tables.active_tasks_of_job(job).filter(|task| {
        let host = task.host.as_ref().and_then(|it| tables.host(it));
        task.status == ScheduleStatus::Partitioned
            && host.is_some_and(|it| {
                task.agent.as_ref() != Some(&it.agent) && connections.is_connected(it)
            })
    });
    for task in replaced.map(|it| it.id.clone()).collect::<Vec<_>>() {
        let reason = Reason::new(Cause::AgentLost, "Its host has a new agent.");
        step.transition(&task, ScheduleStatus::Lost, reason);
    }
}

fn review(step: &mut Step<'_>, connections: &Connections, job: &JobKey) {
    end_replaced_tasks(step, connections, job);
    let tables = &step.tables;
    let update = tables.updates().active_of(job).map(|it| it.status());
    // Remove no instance while an update is paused: none is added during an update, even if its host returns.
    if update.is_some_and(|it| !it.is_rolling()) {
        return;
    }
    let (vacancies, spare) = Vacancies::after_unplaced(tables, connections, job);
    // An update could not roll back an instance that it does not know, so new hosts wait for its end.
    let record = tables.stored_record(job).filter(|it| {
        update.is_none() && *it.state() == JobState::Active && is_per_host(tables, job)
    });
    let config = record
        .filter(|_| !tables.active_instances(job).is_empty())
        .map(|it| Arc::clone(&it.current().job.task));
    let added = config.map(|it| (vacancies.fill(connections, &it), it));
    for task in spare {
        step.transition(&task.id, ScheduleStatus::Killing, Cause::Kill.into());
    }
    if let Some((instances, config)) = added.filter(|it| !it.0.is_empty()) {
        let reason = Reason::new(Cause::AddInstances, "Added for a host without an instance");
        step.add_tasks(&config, instances.into_iter(), reason);
    }
}
