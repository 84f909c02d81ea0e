//! The command line: nouns, verbs, their options, in every spelling.

mod cron;
mod job;
mod noun;
mod sla;
mod spelling;
mod ssh;
mod task;
mod update;

pub use cron::{CronDeschedule, CronHistory, CronSchedule, CronShow, CronStart, CronVerb};
pub use job::{
    Add, Create, Diff, Inspect, JobHistory, JobPlan, JobVerb, Kill, KillAll, List, Open, Restart,
    Status, WaitUntil,
};
pub use noun::{ConfigList, ConfigVerb, Noun, QuotaGet, QuotaVerb};
pub use sla::{JobUptime, SlaVerb, TaskUpCount};
pub use spelling::{Invocation, read};
pub use ssh::{TaskRun, TaskScp, TaskSsh};
pub use task::{CopyLocation, Lines, Since, TaskCp, TaskExec, TaskLogs, TaskVerb};
pub use update::{UpdateInfo, UpdateList, UpdateRollback, UpdateStart, UpdateVerb, UpdateWait};
