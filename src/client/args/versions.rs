//! `aurora status`, and the verbs of `aurora job` that need no job file.

use crate::key::Binding;
use crate::names::JobName;
use argh::{ArgsInfo, FromArgs};

/// Show a one-line summary of each job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "status",
    example = "aurora status",
    example = "aurora status shop/prod"
)]
pub(crate) struct Overview {
    /// a job name, role, environment or cluster, or consecutive parts of a key; * is a wildcard
    #[argh(positional)]
    pub filter: Option<String>,
}

/// List the versions of a job, newest first.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "versions", example = "aurora job versions web")]
pub(crate) struct JobVersions {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional)]
    pub job: JobName,
}

/// Redeploy an earlier version, with the current instance count.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "revert",
    example = "aurora job revert web",
    example = "aurora job revert web 3",
    example = "aurora job revert",
    note = "With a job file, this reverts its last deploy, apart from batch jobs and jobs with data."
)]
pub(crate) struct JobRevert {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME, or a job file (default: the only .aurora file in this directory)
    #[argh(positional)]
    pub job: String,
    /// a number from 'aurora job versions' (default: the previous successful version)
    #[argh(positional)]
    pub version: Option<i32>,
    /// the environment of the file's jobs that set none
    #[argh(option, arg_name = "name")]
    pub environment: Option<String>,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
    /// show the plan without applying it
    #[argh(switch)]
    pub dry_run: bool,
    /// accepted as in 'aurora deploy'; a revert never prompts
    #[argh(switch, short = 'y')]
    pub yes: bool,
}

/// Set the instance count of a service or cron job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "scale", example = "aurora job scale web 5")]
pub(crate) struct JobScale {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional)]
    pub job: JobName,
    /// the number of instances; 0 is allowed for a service
    #[argh(positional, from_str_fn(total_count))]
    pub count: i32,
}

/// Rejects `+1`, which means one more elsewhere, but would stop all instances except one.
fn total_count(text: &str) -> Result<i32, String> {
    if text.starts_with('+') {
        return Err("expected the total number of instances, without +".to_owned());
    }
    text.parse::<i32>().map_err(|error| error.to_string())
}

/// Kill a job's tasks and suspend its schedule, but keep its configuration and instance count.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "stop", example = "aurora job stop web")]
pub(crate) struct JobStop {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional)]
    pub job: JobName,
}

/// Start a stopped job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "start", example = "aurora job start web")]
pub(crate) struct JobStart {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional)]
    pub job: JobName,
}

/// Remove jobs in any state. Their data stays.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "remove",
    example = "aurora job remove mailer",
    example = "aurora job remove --yes --environment=staging shop.aurora",
    note = "To remove the jobs of a file without a prompt, pass both --yes and the file."
)]
pub(crate) struct JobRemove {
    /// the jobs, as [[CLUSTER/]ROLE/ENV/]NAME, or a job file (default: the only .aurora file in this directory)
    #[argh(positional, arg_name = "job")]
    pub jobs: Vec<String>,
    /// do not prompt for confirmation
    #[argh(switch, short = 'y')]
    pub yes: bool,
    /// remove jobs only in this environment, which also applies to jobs of the file that have none
    #[argh(option, arg_name = "name")]
    pub environment: Option<String>,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
}
