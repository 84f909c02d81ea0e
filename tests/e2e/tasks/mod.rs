//! Commands that reach a running task.

pub(crate) mod escapes;
pub(crate) mod exec;
pub(crate) mod run;
pub(crate) mod task_access;
pub(crate) mod task_output;
pub(crate) mod thermos;
