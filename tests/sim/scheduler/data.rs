//! Jobs with data directories, and the disks of their hosts.
//!
//! These jobs have dedicated hosts, so that long partitions do not disturb the checks of updates. Unlike the real
//! agent, the simulated one does not protect a directory: every order must be safe as it is.

use crate::clients::{self, Acknowledged, Clients, key};
use aurora_base::rng::Rng;
use aurora_engine::command::{Command, DataCommand};
use aurora_model::{
    AgentId, Constraint, ConstraintKind, DataDirectory, LaunchOrder, ScheduleStatus, TaskConfig,
    TaskId,
};
use aurora_protocol::data::{DataKey, DataOrder, DataReport};
use aurora_storage::{DataState, Tables};
use std::collections::{BTreeMap, BTreeSet};

/// The number of dedicated hosts, and the value of their `dedicated` attribute.
pub const HOSTS: usize = 3;
pub const DEDICATED: &str = "role/data";

const SERVICE: &str = "db";
const INSTANCES: u32 = 3;
pub const CRON: &str = "dump";

pub fn config(name: &str) -> TaskConfig {
    let mut config = clients::config(name, 50, name == SERVICE);
    config.runtime.data = vec![DataDirectory {
        name: "d".to_owned(),
        path: None,
        of: None,
        link: None,
    }];
    config.constraints = [Constraint {
        name: "dedicated".to_owned(),
        kind: ConstraintKind::Value {
            negated: false,
            values: BTreeSet::from([DEDICATED.to_owned()]),
        },
    }]
    .into();
    config
}

struct Directory {
    agent: AgentId,
    /// The last task that opened it.
    user: TaskId,
}

/// The actual contents of all hosts' disks.
#[derive(Default)]
pub struct Disks {
    directories: BTreeMap<DataKey, Directory>,
    pub reopened: u64,
    pub deleted: u64,
}

impl Disks {
    /// Opens a task's directory. `live` are the tasks on its host.
    pub fn open(&mut self, agent: &AgentId, order: &LaunchOrder, live: &BTreeSet<TaskId>) {
        let key = DataKey {
            job: order.job.clone(),
            instance: order.instance,
            name: order.runtime.data[0].name.clone(),
        };
        let (task, must_exist) = (&order.task, order.existing_data.contains(&key.name));
        let (agent, user) = (agent.clone(), task.clone());
        let new = Directory {
            agent: agent.clone(),
            user,
        };
        let Some(old) = self.directories.insert(key, new) else {
            return assert!(!must_exist, "{task} expects data that does not exist");
        };
        let home = &old.agent;
        assert_eq!(
            *home, agent,
            "{task} is not running on {home}, which holds its data"
        );
        assert!(
            !live.contains(&old.user),
            "{task} and {} share data",
            old.user
        );
        assert!(must_exist, "{task} would recreate lost data");
        self.reopened += 1;
    }

    /// Executes a data order on an agent.
    pub fn execute(
        &mut self,
        agent: &AgentId,
        order: DataOrder,
        live: &BTreeSet<TaskId>,
        log: &Tables,
    ) -> DataReport {
        let DataOrder::Remove(key) = order else {
            let here = self.directories.iter().filter(|(_, it)| it.agent == *agent);
            return DataReport::Found(here.map(|(key, _)| key.clone()).collect());
        };
        if let Some(old) = self.directories.remove(&key) {
            let pin = log.data().get(&key.job, key.instance);
            let state = pin.and_then(|pin| pin.directories.get(&key.name));
            assert_eq!(state, Some(&DataState::Removing), "{key:?} is deleted");
            assert_eq!(old.agent, *agent, "{key:?} is deleted on another host");
            assert!(!live.contains(&old.user), "{key:?} is deleted while in use");
            self.deleted += 1;
        }
        DataReport::Removed { key, error: None }
    }

    /// Checks that every directory is pinned to its host, and that the log confirms no others.
    pub fn check(&self, log: &Tables) {
        for (key, directory) in &self.directories {
            let pinned = log.data().get(&key.job, key.instance).map(|pin| &pin.agent);
            assert_eq!(pinned, Some(&directory.agent), "{key:?} has lost its pin");
        }
        for pin in log.data().iter() {
            for name in pin.names_in(&DataState::Exists) {
                let (job, instance, name) = (pin.job.clone(), pin.instance, name.clone());
                let key = DataKey {
                    job,
                    instance,
                    name,
                };
                assert!(self.directories.contains_key(&key), "{key:?} is gone");
            }
        }
    }
}

/// Whether the service is running, and every unconfirmed pin belongs to a starting task.
pub fn is_settled(log: &Tables) -> bool {
    let job = key(SERVICE);
    let tasks = log.active_tasks_of_job(&job);
    let running = tasks.filter(|task| task.status == ScheduleStatus::Running);
    let mut states = log.data().iter().flat_map(|pin| pin.directories.values());
    running.count() == INSTANCES as usize
        && states.all(|state| match state {
            DataState::Unconfirmed(id) => log.task(id).is_some_and(|it| it.status.is_assigned()),
            state => *state == DataState::Exists,
        })
}

/// Simulates a user who restarts, kills and re-creates the service, and removes data.
pub fn act(clients: &mut Clients, log: &Tables, rng: &mut Rng, has_faults: bool) {
    let (job, user) = (key(SERVICE), "u".to_owned());
    let tasks: Vec<_> = log.active_tasks_of_job(&job).collect();
    let throttled = tasks
        .iter()
        .filter(|it| it.status == ScheduleStatus::Throttled);
    let throttled: BTreeSet<u32> = throttled.map(|task| task.instance).collect();
    let one = BTreeSet::from([rng.index(INSTANCES as usize) as u32]);
    let command = if has_faults && rng.one_in(if tasks.is_empty() { 2 } else { 10 }) {
        Command::Data(DataCommand::Remove {
            job: key(if tasks.is_empty() { SERVICE } else { CRON }),
            instances: one,
            names: BTreeSet::new(),
            forget: false,
        })
    } else if tasks.is_empty() {
        let job = clients::job(config(SERVICE), INSTANCES, None);
        Command::CreateJob { job, user }
    } else if tasks.len() < INSTANCES as usize || has_faults && rng.one_in(8) {
        Command::KillTasks {
            job,
            instances: BTreeSet::new(),
            message: None,
            user,
        }
    } else if !throttled.is_empty() {
        let shards = throttled;
        Command::RestartShards { job, shards, user }
    } else if has_faults && rng.one_in(3) {
        let shards = one;
        Command::RestartShards { job, shards, user }
    } else {
        return;
    };
    clients.submit(command, Acknowledged::Nothing);
}
