//! `aurora deploy`.

use crate::duration::Span;
use crate::key::Binding;
use crate::names::{JobName, JobSelector};
use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;

/// Plan and deploy the jobs of a job file, in order.
#[derive(FromArgs, ArgsInfo, Debug, Default, PartialEq)]
#[argh(
    subcommand,
    name = "deploy",
    example = "aurora deploy",
    example = "aurora deploy web",
    example = "aurora deploy --dry-run shop.aurora web"
)]
pub(crate) struct Deploy {
    /// the job file (default: the only .aurora file in this directory)
    #[argh(positional, arg_name = "config_file")]
    pub config_file: PathBuf,
    /// deploy only these jobs, each as NAME, ROLE/ENV, ROLE/ENV/NAME or CLUSTER/ROLE/ENV/NAME
    #[argh(positional, arg_name = "job")]
    pub jobs: Vec<JobSelector>,
    /// the environment of jobs that set none (default: prod)
    #[argh(option, arg_name = "name")]
    pub environment: Option<String>,
    /// do not prompt for confirmation
    #[argh(switch, short = 'y')]
    pub yes: bool,
    /// show the plan without applying it
    #[argh(switch)]
    pub dry_run: bool,
    /// list the added, changed and removed files after the plan
    #[argh(switch)]
    pub list_files: bool,
    /// remove the jobs that have left the file, which must set 'application'
    #[argh(switch)]
    pub prune: bool,
    /// replace jobs of the same name that belong to another application
    #[argh(switch)]
    pub adopt: bool,
    /// run this batch job even if it has already succeeded; may be repeated
    #[argh(option, arg_name = "job")]
    pub rerun: Vec<JobName>,
    /// do not resolve image tags to digests
    #[argh(switch)]
    pub no_pin: bool,
    /// continue once a service serves, and leave its watch to the scheduler
    #[argh(switch)]
    pub no_watch: bool,
    /// run all builds again, with empty caches, and deploy the results as a new version
    #[argh(switch)]
    pub rebuild: bool,
    /// timeout for a task to be scheduled or to become ready (default: 5m)
    #[argh(option, arg_name = "duration")]
    pub timeout: Option<Span>,
    /// message to record in the update history
    #[argh(option, short = 'm', arg_name = "message")]
    pub message: Option<String>,
    /// bind a template variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<Binding>,
    /// read the job file as JSON
    #[argh(switch)]
    pub read_json: bool,
}
