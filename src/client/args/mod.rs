//! The client's commands and options. The doc comments of `argh` types are the help text.

mod backup;
mod cron;
mod data;
pub(crate) mod default_file;
mod deploy;
mod doctor;
mod edge;
mod equivalents;
mod help;
mod host;
mod job;
mod noun;
mod run;
mod secret;
mod setting;
mod sla;
mod spelling;
mod ssh;
mod task;
mod ui;
mod update;
mod versions;

pub(crate) use backup::{BackupRestore, BackupSave, BackupSetup, BackupVerb};
pub(crate) use cron::{CronDeschedule, CronHistory, CronSchedule, CronShow, CronStart, CronVerb};
pub(crate) use data::{
    DataBackup, DataList, DataMove, DataRemove, DataRestore, DataTarget, DataVerb,
};
pub(crate) use deploy::Deploy;
pub(crate) use doctor::Doctor;
pub(crate) use edge::{EdgeDisable, EdgeEnable, EdgeList, EdgeVerb};
pub(crate) use help::{needs_server, reject_server_program};
pub(crate) use host::{
    HostActivate, HostConfig, HostDrain, HostInvite, HostJoin, HostList, HostRemove, HostVerb,
};
pub(crate) use job::{
    Add, Create, Diff, Inspect, JobHistory, JobPlan, JobVerb, Kill, KillAll, List, Open, Restart,
    Status, WaitUntil,
};
pub(crate) use noun::{ConfigList, ConfigVerb, Noun, QuotaGet, QuotaVerb};
pub(crate) use run::Run;
pub(crate) use secret::{SecretImport, SecretList, SecretRemove, SecretSet, SecretVerb};
pub(crate) use setting::{SettingList, SettingSet, SettingUnset, SettingVerb};
pub(crate) use sla::{JobUptime, SlaVerb, TaskUpCount};
pub(crate) use spelling::{Invocation, commands, long_form, long_path, read, table_of};
pub(crate) use ssh::{TaskRun, TaskScp, TaskSsh};
pub(crate) use task::{CopyLocation, Lines, Since, TaskCp, TaskExec, TaskLogs, TaskVerb};
pub(crate) use ui::Ui;
pub(crate) use update::{
    UpdateInfo, UpdateList, UpdateRollback, UpdateStart, UpdateVerb, UpdateWait,
};
pub(crate) use versions::{
    JobRemove, JobRevert, JobScale, JobStart, JobStop, JobVersions, Overview,
};
