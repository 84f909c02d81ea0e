//! The inputs of an agent's periodic work that only the leader has.

use aurora_base::tagged_struct;
use std::collections::BTreeSet;

/// How long an agent keeps sandboxes, and which users it checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Housekeeping {
    /// How long to keep the sandbox of a terminal task: at least as long as the leader keeps its record.
    pub retention_secs: u64,
    /// The roles of the jobs that may start a task. If there are too many, the leader sends one batch at a time.
    pub roles: BTreeSet<String>,
    /// The flags of new executors, which may name a user other than the role.
    pub executor_flags: String,
}

impl Housekeeping {
    /// Bounds the user lookups and the size of a usage report.
    pub const ROLES_MAX: usize = 256;
}

tagged_struct!(Housekeeping { 0 retention_secs, 1 roles, 2 executor_flags });
