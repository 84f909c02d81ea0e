//! `aurora job`.

use super::versions::{JobRemove, JobRevert, JobScale, JobStart, JobStop, JobVersions};
use crate::key::{Binding, PageKey, PartialKey};
use crate::names::{InstanceName, InstancesName, JobName, PrefixOrJob};
use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;
use std::str::FromStr;

/// Create, inspect, scale, restart and kill jobs.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "job",
    example = "aurora job status local/shop/prod/web",
    example = "aurora job scale web 5"
)]
pub(crate) struct Job {
    /// the subcommand
    #[argh(subcommand)]
    pub verb: JobVerb,
}

/// The verbs of `aurora job`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum JobVerb {
    Create(Create),
    Status(Status),
    List(List),
    Inspect(Inspect),
    Kill(Kill),
    KillAll(KillAll),
    Restart(Restart),
    Add(Add),
    Diff(Diff),
    Open(Open),
    Plan(JobPlan),
    History(JobHistory),
    Versions(JobVersions),
    Revert(JobRevert),
    Scale(JobScale),
    Stop(JobStop),
    Start(JobStart),
    Remove(JobRemove),
}

/// The state to wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum WaitUntil {
    /// Do not wait.
    #[default]
    Pending,
    /// Every instance is running or terminal.
    Running,
    /// Every instance is terminal.
    Finished,
}

impl FromStr for WaitUntil {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "PENDING" => Ok(Self::Pending),
            "RUNNING" => Ok(Self::Running),
            "FINISHED" => Ok(Self::Finished),
            _ => Err("choose from PENDING, RUNNING, FINISHED".to_owned()),
        }
    }
}

/// Create and start a job from a job file.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "create",
    example = "aurora job create --wait-until=RUNNING local/shop/prod/web shop.aurora"
)]
pub(crate) struct Create {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: JobName,
    /// the job file
    #[argh(positional, arg_name = "config_file")]
    pub config_file: PathBuf,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
    /// wait until all instances are RUNNING or FINISHED (default: PENDING, which does not wait)
    #[argh(option, default = "WaitUntil::Pending", arg_name = "state")]
    pub wait_until: WaitUntil,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
}

/// Show the status of a job's tasks.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "status",
    example = "aurora job status local/shop/prod/web"
)]
pub(crate) struct Status {
    /// the jobs, as CLUSTER[/ROLE[/ENV[/NAME]]] or [ROLE/ENV/]NAME; * is a wildcard
    #[argh(positional, arg_name = "jobspec")]
    pub key: PrefixOrJob<PartialKey>,
}

/// List jobs.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "list", example = "aurora job list local/shop")]
pub(crate) struct List {
    /// the jobs, as CLUSTER[/ROLE[/ENV[/NAME]]] or [ROLE/ENV/]NAME; * is a wildcard
    #[argh(positional, arg_name = "jobspec")]
    pub key: PrefixOrJob<PartialKey>,
}

/// Validate a job in a job file and print its configuration.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "inspect",
    example = "aurora job inspect --bind version=1.2 local/shop/prod/web shop.aurora"
)]
pub(crate) struct Inspect {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: JobName,
    /// the job file
    #[argh(positional, arg_name = "config_file")]
    pub config_file: PathBuf,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
    /// print the configuration as sent to the scheduler
    #[argh(switch)]
    pub raw: bool,
}

/// Kill selected instances of a job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "kill",
    example = "aurora job kill local/shop/prod/web/0-3,5"
)]
pub(crate) struct Kill {
    /// the instances, as [[CLUSTER/]ROLE/ENV/]NAME/INSTANCES
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstancesName,
    /// same as --config
    #[argh(positional, arg_name = "config_file")]
    pub config_file: Option<PathBuf>,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
    /// the job file; only its hooks are used
    #[argh(option, arg_name = "pathname")]
    pub config: Option<PathBuf>,
    /// number of instances to kill per batch (default: 1)
    #[argh(option, default = "1")]
    pub batch_size: u32,
    /// maximum number of failed batches (default: 0)
    #[argh(option, default = "0")]
    pub max_total_failures: i64,
    /// kill all instances in one batch
    #[argh(switch)]
    pub no_batching: bool,
    /// message to record in the task events
    #[argh(option, short = 'm')]
    pub message: Option<String>,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
    /// fail if a selected instance is not active
    #[argh(switch)]
    pub strict: bool,
}

/// Kill all instances of a job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "killall",
    example = "aurora job killall local/shop/prod/web"
)]
pub(crate) struct KillAll {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: JobName,
    /// same as --config
    #[argh(positional, arg_name = "config_file")]
    pub config_file: Option<PathBuf>,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
    /// the job file; only its hooks are used
    #[argh(option, arg_name = "pathname")]
    pub config: Option<PathBuf>,
    /// number of instances to kill per batch (default: all, or 1 with --max-total-failures)
    #[argh(option)]
    pub batch_size: Option<u32>,
    /// maximum number of failed batches (default: 0)
    #[argh(option)]
    pub max_total_failures: Option<i64>,
    /// kill all instances in one batch
    #[argh(switch)]
    pub no_batching: bool,
    /// message to record in the task events
    #[argh(option, short = 'm')]
    pub message: Option<String>,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
}

/// Restart a job's instances in batches.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "restart",
    example = "aurora job restart --batch-size=2 web",
    example = "aurora job restart --new-secrets web"
)]
pub(crate) struct Restart {
    /// the job or some of its instances, as [[CLUSTER/]ROLE/ENV/]NAME[/INSTANCES]
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstancesName,
    /// same as --config
    #[argh(positional, arg_name = "config_file")]
    pub config_file: Option<PathBuf>,
    /// apply the latest values of the job's secrets, in a new version that is watched and rolled back like a deploy
    #[argh(switch)]
    pub new_secrets: bool,
    /// number of instances to restart per batch (default: 1)
    #[argh(option, default = "1")]
    pub batch_size: u32,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
    /// the job file; only its hooks are used
    #[argh(option, arg_name = "pathname")]
    pub config: Option<PathBuf>,
    /// ignored; accepted for compatibility
    #[argh(switch)]
    pub force: bool,
    /// seconds between status checks (default: 3)
    #[argh(option, default = "3")]
    pub healthcheck_interval_seconds: u32,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
    /// maximum number of failed instances (default: 0)
    #[argh(option, default = "0")]
    pub max_total_failures: i64,
    /// fail if a selected instance is not active
    #[argh(switch)]
    pub strict: bool,
    /// seconds that a restarted instance must stay up (default: 30)
    #[argh(option, default = "Restart::WATCH_SECS")]
    pub watch_secs: u32,
    /// maximum number of failures per instance (default: 0)
    #[argh(option, default = "0")]
    pub max_per_instance_failures: u32,
}

impl Restart {
    const WATCH_SECS: u32 = 30;

    /// Whether no option changes the batches or their watch.
    pub(crate) fn has_default_pace(&self) -> bool {
        self.batch_size == 1
            && self.watch_secs == Self::WATCH_SECS
            && self.max_total_failures == 0
            && self.max_per_instance_failures == 0
    }
}

/// Add instances with the configuration of an active instance.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "add",
    example = "aurora job add local/shop/prod/web/0 2"
)]
pub(crate) struct Add {
    /// the instance to use as a template, as [[CLUSTER/]ROLE/ENV/]NAME/INSTANCE
    #[argh(positional, arg_name = "task_instance")]
    pub pattern: InstanceName,
    /// the number of instances to add
    #[argh(positional, arg_name = "instance_count")]
    pub count: i32,
    /// same as --config
    #[argh(positional, arg_name = "config_file")]
    pub config_file: Option<PathBuf>,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// wait until all new instances are RUNNING or FINISHED (default: PENDING, which does not wait)
    #[argh(option, default = "WaitUntil::Pending", arg_name = "state")]
    pub wait_until: WaitUntil,
    /// the job file; only its hooks are used
    #[argh(option, arg_name = "pathname")]
    pub config: Option<PathBuf>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
}

/// Compare a job file with the running job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "diff",
    example = "aurora job diff local/shop/prod/web shop.aurora"
)]
pub(crate) struct Diff {
    /// the job or some of its instances, as [[CLUSTER/]ROLE/ENV/]NAME[/INSTANCES]
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstancesName,
    /// the job file
    #[argh(positional, arg_name = "config_file")]
    pub config_file: PathBuf,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
    /// another running job to compare with, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(option, arg_name = "jobspec")]
    pub from: Option<JobName>,
}

/// Show what an update would change, without starting it.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "plan",
    example = "aurora job plan shop.aurora",
    example = "aurora job plan local/shop/prod/web/0-1 shop.aurora"
)]
pub(crate) struct JobPlan {
    /// a job file to plan all its jobs, or one job as [[CLUSTER/]ROLE/ENV/]NAME[/INSTANCES]
    #[argh(positional, arg_name = "file_or_job")]
    pub file_or_job: String,
    /// the job file, if the first argument is a job
    #[argh(positional, arg_name = "config_file")]
    pub config_file: Option<PathBuf>,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
}

/// Show the past tasks of a job and their outcomes.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "history",
    example = "aurora job history -n 5 local/shop/prod/web"
)]
pub(crate) struct JobHistory {
    /// the job or some of its instances, as [[CLUSTER/]ROLE/ENV/]NAME[/INSTANCES]
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstancesName,
    /// maximum number of entries, newest first (default: 20)
    #[argh(option, short = 'n', default = "20", arg_name = "number")]
    pub limit: usize,
}

/// Open the web UI for a cluster, role or job in a browser.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "open",
    example = "aurora job open local/shop/prod/web"
)]
pub(crate) struct Open {
    /// the page, as CLUSTER[/ROLE[/ENV[/NAME]]] or [ROLE/ENV/]NAME
    #[argh(positional, arg_name = "key")]
    pub page: PrefixOrJob<PageKey>,
}
