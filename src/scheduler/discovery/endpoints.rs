//! The endpoints of running tasks, for service discovery without ZooKeeper.
//!
//! A task is listed while it is RUNNING and ready, if its job announces a port. The leader updates the list as the log
//! and readiness change, so that reads need no scan.

use arcstr::ArcStr;
use async_channel::{Receiver, Sender, bounded};
use aurora_base::sync::Mutex;
use aurora_model::job_data::{Announcement, JobData};
use aurora_model::{InstanceId, JobKey, ScheduleStatus, ScheduledTask, TaskConfig, TaskId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The endpoint of a running task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    pub task: TaskId,
    pub instance: InstanceId,
    /// The host name.
    pub host: ArcStr,
    /// The primary port; `None` if the job names a port that it does not have.
    pub port: Option<u16>,
    /// All ports by name.
    pub ports: BTreeMap<String, u16>,
    /// The task configuration.
    pub config: Arc<TaskConfig>,
}

/// A filter that selects all jobs, those of a role or environment, or a single job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    pub role: Option<String>,
    /// The environment. Requires a role.
    pub environment: Option<String>,
    /// The job name. Requires an environment.
    pub name: Option<String>,
}

impl Scope {
    /// Whether the job matches the filter.
    pub fn has(&self, job: &JobKey) -> bool {
        let fits = |wanted: &Option<String>, found: &str| match wanted {
            Some(wanted) => wanted == found,
            None => true,
        };
        fits(&self.role, job.role())
            && fits(&self.environment, job.environment())
            && fits(&self.name, job.name())
    }
}

/// Endpoints by job, each list ordered by instance.
pub type Endpoints = BTreeMap<JobKey, Vec<Arc<Endpoint>>>;

type JobEndpoints = BTreeMap<(InstanceId, TaskId), Arc<Endpoint>>;

#[derive(Debug, Default)]
struct State {
    /// `None` while this scheduler is not the leader.
    jobs: Option<BTreeMap<JobKey, JobEndpoints>>,
    waiting: Vec<(Scope, Sender<()>)>,
    /// The most recently parsed announcement, cached because the tasks of a job arrive consecutively.
    read: Option<(Arc<TaskConfig>, Option<Announcement>)>,
    is_stopped: bool,
}

/// The list of endpoints.
#[derive(Debug, Default)]
pub struct EndpointRegistry(Mutex<State>);

impl EndpointRegistry {
    /// Replaces the list, at the start of a term or after changes were missed.
    pub fn renew<'a>(&self, tasks: impl Iterator<Item = &'a Arc<ScheduledTask>>) {
        let mut state = self.0.lock();
        let mut jobs: BTreeMap<JobKey, JobEndpoints> = BTreeMap::new();
        for task in tasks {
            if let Some(endpoint) = state.endpoint(task) {
                let of_job = jobs.entry(task.job().clone()).or_default();
                of_job.insert((task.instance, task.id.clone()), endpoint);
            }
        }
        state.jobs = Some(jobs);
        state.waiting.clear();
    }

    /// Updates the endpoint of a changed task.
    pub fn set(&self, task: &Arc<ScheduledTask>) {
        let mut state = self.0.lock();
        let endpoint = state.endpoint(task);
        state.put(task, endpoint);
    }

    /// Removes the endpoint of a deleted task.
    pub fn remove(&self, task: &ScheduledTask) {
        self.0.lock().put(task, None);
    }

    /// Whether there is a list, which only the leader has.
    pub fn is_open(&self) -> bool {
        self.0.lock().jobs.is_some()
    }

    /// Discards the list when another scheduler becomes the leader, and wakes all waiting readers.
    pub fn close(&self) {
        let mut state = self.0.lock();
        state.jobs = None;
        state.waiting.clear();
    }

    /// Closes the registry permanently, so that waiting readers do not delay shutdown.
    pub fn stop(&self) {
        self.close();
        self.0.lock().is_stopped = true;
    }

    /// Returns the endpoints in `scope`, and a channel that closes when they change. Returns `None` if there is no
    /// list.
    pub fn read(&self, scope: &Scope) -> Option<(Endpoints, Receiver<()>)> {
        let mut state = self.0.lock();
        let jobs = state.jobs.as_ref()?;
        let list =
            |(job, all): (&JobKey, &JobEndpoints)| (job.clone(), all.values().cloned().collect());
        let found = match scope.job() {
            Some(job) => jobs.get_key_value(&job).map(list).into_iter().collect(),
            None => jobs
                .iter()
                .filter(|(job, _)| scope.has(job))
                .map(list)
                .collect(),
        };
        let (sender, changed) = bounded(1);
        if !state.is_stopped {
            state.waiting.retain(|(_, waiting)| !waiting.is_closed());
            state.waiting.push((scope.clone(), sender));
        }
        Some((found, changed))
    }
}

impl EndpointRegistry {
    /// Returns the number of waiting readers.
    pub fn readers(&self) -> usize {
        let mut state = self.0.lock();
        state.waiting.retain(|(_, waiting)| !waiting.is_closed());
        state.waiting.len()
    }
}

impl Scope {
    /// Returns the job, if the filter selects exactly one.
    fn job(&self) -> Option<JobKey> {
        let (role, environment, name) = (&self.role, &self.environment, &self.name);
        JobKey::new(role.as_ref()?, environment.as_ref()?, name.as_ref()?).ok()
    }
}

impl State {
    fn put(&mut self, task: &ScheduledTask, endpoint: Option<Arc<Endpoint>>) {
        let Some(jobs) = &mut self.jobs else {
            return;
        };
        let (job, key) = (task.job(), (task.instance, task.id.clone()));
        let of_job = jobs.get(job).and_then(|all| all.get(&key));
        if of_job == endpoint.as_ref() {
            return;
        }
        match endpoint {
            Some(endpoint) => drop(jobs.entry(job.clone()).or_default().insert(key, endpoint)),
            None => {
                if let Some(all) = jobs.get_mut(job) {
                    all.remove(&key);
                    if all.is_empty() {
                        jobs.remove(job);
                    }
                }
            }
        }
        self.waiting.retain(|(scope, _)| !scope.has(job));
    }

    /// Returns the endpoint of a task, or `None` if it should not be listed.
    fn endpoint(&mut self, task: &Arc<ScheduledTask>) -> Option<Arc<Endpoint>> {
        if task.status != ScheduleStatus::Running {
            return None;
        }
        let announcement = self.announcement(&task.config)?;
        let ports = announcement.ports(task.ports.clone());
        Some(Arc::new(Endpoint {
            task: task.id.clone(),
            instance: task.instance,
            host: task.host.clone()?,
            port: ports.get(&announcement.primary_port).copied(),
            ports,
            config: Arc::clone(&task.config),
        }))
    }

    fn announcement(&mut self, config: &Arc<TaskConfig>) -> Option<Announcement> {
        if let Some((known, announcement)) = &self.read
            && Arc::ptr_eq(known, config)
        {
            return announcement.clone();
        }
        let data = config.executor.as_ref().and_then(|it| it.data.as_deref());
        // Most jobs announce nothing, and parsing is slow.
        let data = data.filter(|data| data.contains("\"announce\""));
        let data = data.filter(|_| config.runtime.temporary.is_none());
        let read = data.and_then(|data| JobData::parse(data).announce);
        self.read = Some((Arc::clone(config), read.clone()));
        read
    }
}
