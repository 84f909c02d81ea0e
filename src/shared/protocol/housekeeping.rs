//! The inputs of an agent's periodic work that only the leader has.

use aurora_base::tagged_struct;
use aurora_model::{AgentId, TaskId};
use std::collections::{BTreeMap, BTreeSet};

/// How long an agent keeps sandboxes, and which users it checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Housekeeping {
    /// How long to keep the sandbox of a terminal task: at least as long as the leader keeps its record.
    pub retention_secs: u64,
    /// The roles of the jobs that may start a task. If there are too many, the leader sends one batch at a time.
    pub roles: BTreeSet<String>,
    /// The flags of new executors, which may name a user other than the role.
    pub executor_flags: String,
    /// The last runs of jobs, whose sandboxes do not expire. An agent gets only its own.
    pub last_runs: BTreeMap<AgentId, BTreeSet<TaskId>>,
    /// The deployed jobs that have a build, as `ROLE/ENVIRONMENT/NAME`. A job that disappears from this set was
    /// removed. `None` if there are more than [`Self::BUILT_JOBS_MAX`].
    pub built_jobs: Option<BTreeSet<String>>,
}

impl Housekeeping {
    /// Bounds the user lookups and the size of a usage report.
    pub const ROLES_MAX: usize = 256;
    pub const BUILT_JOBS_MAX: usize = 2_000;
    /// Bounds the last runs of one agent. By default, it keeps fewer sandboxes than that.
    const LAST_RUNS_MAX: usize = 2_000;

    /// Returns the message for one agent.
    #[must_use]
    pub fn for_agent(&self, agent: &AgentId) -> Self {
        let mut last_runs = BTreeMap::new();
        if let Some(tasks) = self.last_runs.get(agent) {
            let tasks = tasks.iter().take(Self::LAST_RUNS_MAX).cloned();
            last_runs.insert(agent.clone(), tasks.collect());
        }
        Self {
            retention_secs: self.retention_secs,
            roles: self.roles.clone(),
            executor_flags: self.executor_flags.clone(),
            last_runs,
            built_jobs: self.built_jobs.clone(),
        }
    }

    /// Whether the two values differ at most in `last_runs`.
    pub fn has_same_shared_part(&self, other: &Self) -> bool {
        let nobody = AgentId::new("");
        self.for_agent(&nobody) == other.for_agent(&nobody)
    }
}

tagged_struct!(Housekeeping { 0 retention_secs, 1 roles, 2 executor_flags, 3 last_runs, 4 built_jobs });
