//! Tasks that get less time to stop than their job suggests.

use super::Job;
use super::job::executor_data;
use aurora_model::RuntimeConfig;
use aurora_model::job_data::{JobData, Task};

/// Time that tasks get at host shutdown, from the agent and then from `end-tasks`.
const SHUTDOWN_SECS: u32 = 240;

pub(super) fn long_stop_timeout(job: &Job<'_>) -> Option<String> {
    let secs = job.runtime.stop_timeout_secs;
    (secs > SHUTDOWN_SECS).then(|| {
        format!(
            "a host shutdown waits only about four minutes for tasks, in spite of stop_timeout_secs={secs}. Drain a \
             host before you reboot it."
        )
    })
}

/// Warns about a `finalization_wait` that was probably meant to delay the kill of a stopping task.
pub(super) fn finalization_wait(job: &Job<'_>) -> Option<String> {
    let task = JobData::parse(executor_data(job.task)?).task;
    let limit = match job.runtime.stop_timeout_secs {
        0 => RuntimeConfig::DEFAULT_STOP_TIMEOUT.as_secs(),
        secs => secs.into(),
    };
    let wait = task.finalization_wait.as_secs();
    // A task that ends by itself does give that time to its final processes.
    let ends_by_itself = !job.task.is_service || job.is_cron();
    let is_used = ends_by_itself && task.processes.iter().any(|process| process.is_final);
    let is_default = task.finalization_wait == Task::default().finalization_wait;
    (wait > limit && !is_used && !is_default).then(|| {
        format!(
            "finalization_wait does not apply when a task is stopped, which kills it after {limit} seconds. To allow \
             {wait}, set stop_timeout_secs={wait} on the job."
        )
    })
}
