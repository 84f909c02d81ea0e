//! `aurora job`.

use super::versions::{JobRevert, JobScale, JobStart, JobStop, JobVersions};
use crate::key::{Binding, ClusterJob, InstanceSpec, PageKey, PartialKey, TaskInstance};
use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;
use std::str::FromStr;

/// Create, list, look at, kill and restart jobs.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "job")]
pub(crate) struct Job {
    /// what to do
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
}

/// The state to wait for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum WaitUntil {
    /// Do not wait.
    #[default]
    Pending,
    /// Every instance is running, or has ended.
    Running,
    /// Every instance has ended.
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

/// Create and run a job from a configuration file.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "create")]
pub(crate) struct Create {
    /// the job, as CLUSTER/ROLE/ENV/NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: ClusterJob,
    /// the file that describes it
    #[argh(positional, arg_name = "config_file")]
    pub config_file: PathBuf,
    /// a value for {{NAME}} in the file, as NAME=VALUE; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// the file is JSON
    #[argh(switch)]
    pub read_json: bool,
    /// wait until every instance is PENDING, RUNNING or FINISHED (default PENDING: do not wait)
    #[argh(option, default = "WaitUntil::Pending", arg_name = "state")]
    pub wait_until: WaitUntil,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
}

/// Show the state of a job's tasks.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "status")]
pub(crate) struct Status {
    /// the jobs, as CLUSTER[/ROLE[/ENV[/NAME]]], with * for any
    #[argh(positional, arg_name = "jobspec")]
    pub key: PartialKey,
}

/// List jobs.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "list")]
pub(crate) struct List {
    /// the jobs, as CLUSTER[/ROLE[/ENV[/NAME]]], with * for any
    #[argh(positional, arg_name = "jobspec")]
    pub key: PartialKey,
}

/// Check a job of a configuration file and show it.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "inspect")]
pub(crate) struct Inspect {
    /// the job, as CLUSTER/ROLE/ENV/NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: ClusterJob,
    /// the file that describes it
    #[argh(positional, arg_name = "config_file")]
    pub config_file: PathBuf,
    /// a value for {{NAME}} in the file, as NAME=VALUE; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// the file is JSON
    #[argh(switch)]
    pub read_json: bool,
    /// print what is sent to the scheduler
    #[argh(switch)]
    pub raw: bool,
}

/// Kill some instances of a job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "kill")]
pub(crate) struct Kill {
    /// the instances, as CLUSTER/ROLE/ENV/NAME/INSTANCES, such as c/r/e/n/0-3,5
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstanceSpec,
    /// the file that describes the job, as with --config
    #[argh(positional, arg_name = "config_file")]
    pub config_file: Option<PathBuf>,
    /// a value for {{NAME}} in the file, as NAME=VALUE; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// the file is JSON
    #[argh(switch)]
    pub read_json: bool,
    /// the file that describes the job; only its hooks matter here
    #[argh(option, arg_name = "pathname")]
    pub config: Option<PathBuf>,
    /// how many instances to kill at a time (default 1)
    #[argh(option, default = "1")]
    pub batch_size: u32,
    /// how many batches may fail (default 0)
    #[argh(option, default = "0")]
    pub max_total_failures: i64,
    /// kill all at once
    #[argh(switch)]
    pub no_batching: bool,
    /// why; goes into the tasks' history
    #[argh(option, short = 'm')]
    pub message: Option<String>,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
    /// refuse instances that are not active
    #[argh(switch)]
    pub strict: bool,
}

/// Kill all instances of a job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "killall")]
pub(crate) struct KillAll {
    /// the job, as CLUSTER/ROLE/ENV/NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: ClusterJob,
    /// the file that describes the job, as with --config
    #[argh(positional, arg_name = "config_file")]
    pub config_file: Option<PathBuf>,
    /// a value for {{NAME}} in the file, as NAME=VALUE; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// the file is JSON
    #[argh(switch)]
    pub read_json: bool,
    /// the file that describes the job; only its hooks matter here
    #[argh(option, arg_name = "pathname")]
    pub config: Option<PathBuf>,
    /// how many instances to kill at a time (default: all, or 1 with --max-total-failures)
    #[argh(option)]
    pub batch_size: Option<u32>,
    /// how many batches may fail (default 0)
    #[argh(option)]
    pub max_total_failures: Option<i64>,
    /// kill all at once
    #[argh(switch)]
    pub no_batching: bool,
    /// why; goes into the tasks' history
    #[argh(option, short = 'm')]
    pub message: Option<String>,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
}

/// Restart a job's instances, a batch at a time.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "restart")]
pub(crate) struct Restart {
    /// the job or some of its instances, as CLUSTER/ROLE/ENV/NAME[/INSTANCES]
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstanceSpec,
    /// the file that describes the job, as with --config
    #[argh(positional, arg_name = "config_file")]
    pub config_file: Option<PathBuf>,
    /// how many instances to restart at a time (default 1)
    #[argh(option, default = "1")]
    pub batch_size: u32,
    /// a value for {{NAME}} in the file, as NAME=VALUE; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
    /// the file that describes the job; only its hooks matter here
    #[argh(option, arg_name = "pathname")]
    pub config: Option<PathBuf>,
    /// accepted for old scripts; has no effect
    #[argh(switch)]
    pub force: bool,
    /// seconds between two checks of the instances (default 3)
    #[argh(option, default = "3")]
    pub healthcheck_interval_seconds: u32,
    /// the file is JSON
    #[argh(switch)]
    pub read_json: bool,
    /// how many instances may fail (default 0)
    #[argh(option, default = "0")]
    pub max_total_failures: i64,
    /// refuse instances that are not active
    #[argh(switch)]
    pub strict: bool,
    /// how many seconds an instance must stay up (default 30)
    #[argh(option, default = "30")]
    pub watch_secs: u32,
    /// how often one instance may fail (default 0)
    #[argh(option, default = "0")]
    pub max_per_instance_failures: u32,
}

/// Add instances that are like an active one.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "add")]
pub(crate) struct Add {
    /// the instance to add more of, as CLUSTER/ROLE/ENV/NAME/INSTANCE
    #[argh(positional, arg_name = "task_instance")]
    pub pattern: TaskInstance,
    /// how many instances to add
    #[argh(positional, arg_name = "instance_count")]
    pub count: i32,
    /// the file that describes the job, as with --config
    #[argh(positional, arg_name = "config_file")]
    pub config_file: Option<PathBuf>,
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
    /// a value for {{NAME}} in the file, as NAME=VALUE; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// wait until every new instance is PENDING, RUNNING or FINISHED (default PENDING: do not wait)
    #[argh(option, default = "WaitUntil::Pending", arg_name = "state")]
    pub wait_until: WaitUntil,
    /// the file that describes the job; only its hooks matter here
    #[argh(option, arg_name = "pathname")]
    pub config: Option<PathBuf>,
    /// the file is JSON
    #[argh(switch)]
    pub read_json: bool,
}

/// Compare a configuration file with the running job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "diff")]
pub(crate) struct Diff {
    /// the job or some of its instances, as CLUSTER/ROLE/ENV/NAME[/INSTANCES]
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstanceSpec,
    /// the file that describes it
    #[argh(positional, arg_name = "config_file")]
    pub config_file: PathBuf,
    /// a value for {{NAME}} in the file, as NAME=VALUE; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// the file is JSON
    #[argh(switch)]
    pub read_json: bool,
    /// another running job to compare with, as CLUSTER/ROLE/ENV/NAME
    #[argh(option, arg_name = "jobspec")]
    pub from: Option<ClusterJob>,
}

/// Show what an update would change, without starting it.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "plan",
    note = "Give a file to see all its jobs, or a job as CLUSTER/ROLE/ENV/NAME[/INSTANCES] and its file."
)]
pub(crate) struct JobPlan {
    /// the file that describes the jobs, or one job of it
    #[argh(positional, arg_name = "file_or_job")]
    pub file_or_job: String,
    /// the file, if a job was given
    #[argh(positional, arg_name = "config_file")]
    pub config_file: Option<PathBuf>,
    /// a value for {{NAME}} in the file, as NAME=VALUE; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// the file is JSON
    #[argh(switch)]
    pub read_json: bool,
}

/// Show what has run of a job, and how it ended.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "history")]
pub(crate) struct JobHistory {
    /// the job or some of its instances, as CLUSTER/ROLE/ENV/NAME[/INSTANCES]
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstanceSpec,
    /// show only so many, the newest first (default 20)
    #[argh(option, short = 'n', default = "20", arg_name = "number")]
    pub limit: usize,
}

/// Open the scheduler's page of a cluster, role or job in a browser.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "open")]
pub(crate) struct Open {
    /// what to show, as CLUSTER[/ROLE[/ENV[/NAME]]]
    #[argh(positional, arg_name = "key")]
    pub page: PageKey,
}
