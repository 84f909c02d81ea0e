//! What a job has besides its tasks: schedules, builds, secrets, ports and quotas of storage.

pub(crate) mod abandoned_builds;
pub(crate) mod builds;
pub(crate) mod cron;
pub(crate) mod cron_runs;
pub(crate) mod expose;
pub(crate) mod file_times;
pub(crate) mod job_counters;
pub(crate) mod per_host;
pub(crate) mod role_storage;
pub(crate) mod secrets;
