//! Builds tables from the operations of a snapshot.
//!
//! Each task is indexed as soon as it is decoded, while it is still in the CPU cache. Tasks arrive ordered by ID rather
//! than by host, so agents are looked up in a hash map here and sorted at the end.
//!
//! Each chunk has its own copies of task configurations, and possibly of host names. These would waste memory and be
//! slow to compare, so they are deduplicated.

use super::{AgentLoad, Tables};
use crate::op::{ApplyError, Op};
use crate::versions::VersionOp;
use aurora_model::{AgentId, JobKey, ScheduledTask, TaskConfig};
use foldhash::HashMap;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Tables under construction.
#[derive(Debug, Default)]
pub(crate) struct Loader {
    /// The tables, without the per-host indexes.
    tables: Tables,
    loads: Vec<AgentLoad>,
    /// The index of each agent in `loads`.
    by_agent: HashMap<AgentId, usize>,
    /// The same, keyed by the address of the ID string. Reading an ID that is shared with the decoder would evict it
    /// from that thread's cache.
    by_address: HashMap<usize, usize>,
    configs: BTreeMap<JobKey, Vec<Arc<TaskConfig>>>,
    /// The last configuration seen, and its shared replacement.
    last: Option<(Arc<TaskConfig>, Arc<TaskConfig>)>,
}

impl Loader {
    /// Applies the next operation, with the same result as [`Tables::apply`].
    ///
    /// # Errors
    ///
    /// The operation does not apply, or changes a task, which no snapshot does. The loader must then be discarded.
    pub(crate) fn apply(&mut self, op: Op) -> Result<(), ApplyError> {
        match op {
            Op::RestoreTask(task) => self.restore(task),
            Op::Assign { task, .. }
            | Op::HandOver { task }
            | Op::RemoveTask { task }
            | Op::SetStatus { task, .. } => Err(ApplyError::UnknownTask(task)),
            Op::Version(VersionOp::Put(mut version)) => {
                let job = &mut Arc::make_mut(&mut version).job;
                job.task = self.shared(&job.task);
                self.tables.apply_version_op(&VersionOp::Put(version))
            }
            op => self.tables.apply(&op),
        }
    }

    /// Returns the number of tasks so far.
    pub(crate) fn task_count(&self) -> usize {
        self.tables.task_count()
    }

    /// Finishes the indexes and returns the tables.
    pub(crate) fn finish(self) -> Tables {
        let mut tables = self.tables;
        for load in self.loads {
            for host in load.names() {
                let agents = tables.by_host.entry(host.clone()).or_default();
                agents.insert(load.agent.clone());
            }
            tables.agents.insert(Arc::new(load));
        }
        tables
    }

    fn restore(&mut self, mut task: Arc<ScheduledTask>) -> Result<(), ApplyError> {
        let own = Arc::make_mut(&mut task);
        own.config = self.shared(&own.config);
        self.enter_agent(own);
        self.tables.counts[task.status as usize] += 1;
        self.tables.enter_job(&task);
        match self.tables.tasks.insert(task) {
            Some(duplicate) => Err(ApplyError::TaskExists(duplicate.id.clone())),
            None => Ok(()),
        }
    }

    fn enter_agent(&mut self, task: &mut ScheduledTask) {
        let (Some(agent), Some(_)) = (&task.agent, &task.host) else {
            return;
        };
        let address = agent.as_str().as_ptr().addr();
        if let Some(index) = self.by_address.get(&address) {
            self.loads[*index].enter(task);
            return;
        }
        let index = *self.by_agent.entry(agent.clone()).or_insert_with(|| {
            self.by_address.insert(address, self.loads.len());
            self.loads.push(AgentLoad::new(agent));
            self.loads.len() - 1
        });
        let load = &mut self.loads[index];
        load.enter(task);
        (task.agent, task.host) = (Some(load.agent.clone()), load.host.clone());
    }

    fn shared(&mut self, came: &Arc<TaskConfig>) -> Arc<TaskConfig> {
        if let Some((last, shared)) = &self.last
            && Arc::ptr_eq(last, came)
        {
            return Arc::clone(shared);
        }
        let known = self.configs.entry(came.job.clone()).or_default();
        let shared = match known.iter().find(|known| *known == came) {
            Some(shared) => Arc::clone(shared),
            None => {
                known.push(Arc::clone(came));
                Arc::clone(came)
            }
        };
        self.last = Some((Arc::clone(came), Arc::clone(&shared)));
        shared
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::rng::Rng;
    use aurora_model::{ScheduleStatus as S, TaskId};
    use aurora_testkit::tasks;

    /// Generates tasks as in the snapshot of a long-running cluster: several per instance, terminal tasks, renamed
    /// hosts, and ports.
    fn random(rng: &mut Rng, count: usize) -> Vec<Arc<ScheduledTask>> {
        let shared = [0, 1, 2, 3, 4].map(|agent| AgentId::new(&format!("a{agent}")));
        let mut tasks: Vec<_> = (0..count)
            .map(|number| {
                let status = [S::Pending, S::Running, S::Assigned, S::Failed, S::Killing];
                let status = status[rng.index(status.len())];
                let at = i64::try_from(rng.below(50)).unwrap();
                let name = ["j", "j-1", "k"][rng.index(3)];
                let mut task = tasks::task(rng.index(count / 2 + 1), status, at, |config| {
                    config.job = JobKey::new("r", "e", name).unwrap();
                    config.production = name == "k";
                });
                let own = Arc::make_mut(&mut task);
                own.id = TaskId::new(&format!("r-e-{name}-{}-{number}", own.instance));
                own.is_secondary = rng.one_in(5);
                if status != S::Pending {
                    let agent = rng.index(5);
                    let host = format!("h{}", if rng.one_in(9) { 9 } else { agent });
                    let copy = rng.one_in(3).then(|| AgentId::new(shared[agent].as_str()));
                    own.agent = copy.or(Some(shared[agent].clone()));
                    own.host = (!rng.one_in(20)).then(|| host.into());
                    own.ports
                        .insert("http".into(), u16::try_from(number % 999).unwrap());
                }
                task
            })
            .collect();
        tasks.sort_by(|a, b| a.id.cmp(&b.id));
        tasks
    }

    fn one_by_one(tasks: &[Arc<ScheduledTask>]) -> Result<Tables, ApplyError> {
        let mut tables = Tables::default();
        for task in tasks {
            tables.apply(&Op::RestoreTask(Arc::clone(task)))?;
        }
        Ok(tables)
    }

    fn bulk_loaded(tasks: &[Arc<ScheduledTask>]) -> Result<Tables, ApplyError> {
        let mut loader = Loader::default();
        for task in tasks {
            loader.apply(Op::RestoreTask(Arc::clone(task)))?;
        }
        Ok(loader.finish())
    }

    #[test]
    fn tasks_share_configurations_and_agent_names() {
        let tables = bulk_loaded(&random(&mut Rng::from_seed(1), 200)).unwrap();
        let placed = || tables.tasks().filter(|task| task.host.is_some());
        let name = |task: &ScheduledTask| task.agent.as_ref().map(|it| it.as_str().as_ptr());
        for (a, b) in placed().zip(placed().skip(1)) {
            assert_eq!(a.config == b.config, Arc::ptr_eq(&a.config, &b.config));
            assert_eq!(a.agent == b.agent, name(a) == name(b));
        }
    }

    #[test]
    fn host_load_follows_host_name_of_tasks() {
        for seed in 0..200 {
            let tables = bulk_loaded(&random(&mut Rng::from_seed(seed), 10)).unwrap();
            for host in ["h0", "h1", "h9"] {
                let mut there = tables.tasks().filter(|it| it.host.as_deref() == Some(host));
                let is_loaded = there.any(|task| task.status.is_assigned());
                assert_eq!(tables.is_host_loaded(host), is_loaded, "seed {seed}");
            }
        }
    }

    #[test]
    fn bulk_load_equals_incremental_apply() {
        let sizes = (0..60).chain([2_000]);
        for (seed, count) in (0..).zip(sizes) {
            let tasks = random(&mut Rng::from_seed(seed), count);
            let (one, all) = (one_by_one(&tasks).unwrap(), bulk_loaded(&tasks).unwrap());
            assert!(
                format!("{one:?}") == format!("{all:?}"),
                "seed {seed}: {one:#?} {all:#?}"
            );
        }
    }

    #[test]
    fn removed_tasks_leave_no_index_entries_after_host_renames() {
        for seed in 0..60 {
            let mut rng = Rng::from_seed(seed);
            let tasks = random(&mut rng, 40);
            for mut tables in [one_by_one(&tasks).unwrap(), bulk_loaded(&tasks).unwrap()] {
                let mut left = tasks.clone();
                while !left.is_empty() {
                    let task = left.swap_remove(rng.index(left.len())).id.clone();
                    tables.apply(&Op::RemoveTask { task }).unwrap();
                }
                assert!(tables.agents.is_empty() && tables.jobs.is_empty());
                assert!(
                    tables.by_host.is_empty(),
                    "seed {seed}: {:?}",
                    tables.by_host
                );
            }
        }
    }

    #[test]
    fn duplicate_task_is_rejected_and_any_order_is_accepted() {
        let mut tasks = random(&mut Rng::from_seed(1), 20);
        tasks.reverse();
        let (one, all) = (one_by_one(&tasks).unwrap(), bulk_loaded(&tasks).unwrap());
        assert_eq!(format!("{one:?}"), format!("{all:?}"));
        tasks.push(Arc::clone(&tasks[7]));
        let twice = Err(ApplyError::TaskExists(tasks[7].id.clone()));
        assert_eq!(bulk_loaded(&tasks).map(|_| ()), twice);
        tasks.sort_by(|a, b| a.id.cmp(&b.id));
        assert_eq!(bulk_loaded(&tasks).map(|_| ()), twice);
    }
}
