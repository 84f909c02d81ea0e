//! `aurora status`, and the verbs of `aurora job` that need no job file.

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
    /// the job, as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional)]
    pub job: JobName,
}

/// Redeploy an earlier version, with the current instance count and secret values.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "revert",
    example = "aurora job revert web",
    example = "aurora job revert web 3"
)]
pub(crate) struct JobRevert {
    /// the job, as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional)]
    pub job: JobName,
    /// a number from 'aurora job versions' (default: the previous successful version)
    #[argh(positional)]
    pub version: Option<i32>,
}

/// Set the instance count of a service or cron job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "scale", example = "aurora job scale web 5")]
pub(crate) struct JobScale {
    /// the job, as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional)]
    pub job: JobName,
    /// the number of instances; 0 is allowed for a service
    #[argh(positional)]
    pub count: i32,
}

/// Kill a job's tasks and suspend its schedule, but keep its configuration and instance count.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "stop", example = "aurora job stop web")]
pub(crate) struct JobStop {
    /// the job, as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional)]
    pub job: JobName,
}

/// Start a stopped job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "start", example = "aurora job start web")]
pub(crate) struct JobStart {
    /// the job, as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional)]
    pub job: JobName,
}

/// Remove jobs in any state. Their data stays.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "remove", example = "aurora job remove mailer")]
pub(crate) struct JobRemove {
    /// the job, as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional)]
    pub job: JobName,
    /// further jobs
    #[argh(positional)]
    pub more: Vec<JobName>,
    /// do not prompt for confirmation
    #[argh(switch, short = 'y')]
    pub yes: bool,
}
