//! `aurora status`, and the verbs of `aurora job` that need no job file.

use crate::names::JobName;
use argh::{ArgsInfo, FromArgs};

/// Show one line for each job: instances, version, restarts, port, next run and problem.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "status")]
pub(crate) struct Overview {
    /// a job name, role, environment or cluster, or consecutive parts of a key; * matches any text
    #[argh(positional)]
    pub filter: Option<String>,
}

/// List the versions of a job, newest first.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "versions")]
pub(crate) struct JobVersions {
    /// the job, as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional)]
    pub job: JobName,
}

/// Deploy an earlier version again, with the current instance count and secret values.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "revert")]
pub(crate) struct JobRevert {
    /// the job, as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional)]
    pub job: JobName,
    /// a number from 'aurora job versions' (default: the previous good version)
    #[argh(positional)]
    pub version: Option<i32>,
}

/// Set the number of instances of a service or cron job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "scale")]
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
#[argh(subcommand, name = "stop")]
pub(crate) struct JobStop {
    /// the job, as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional)]
    pub job: JobName,
}

/// Start a stopped job again.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "start")]
pub(crate) struct JobStart {
    /// the job, as NAME, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional)]
    pub job: JobName,
}
