//! `aurora cron`.

use crate::key::{Binding, ClusterJob};
use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;

/// Schedule, look at, start and deschedule cron jobs.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "cron")]
pub(crate) struct Cron {
    /// what to do
    #[argh(subcommand)]
    pub verb: CronVerb,
}

/// The verbs of `aurora cron`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum CronVerb {
    Deschedule(CronDeschedule),
    Schedule(CronSchedule),
    Show(CronShow),
    Start(CronStart),
    History(CronHistory),
}

/// Create a cron job, or replace its template.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "schedule")]
pub(crate) struct CronSchedule {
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
}

/// Remove a cron job. Tasks that run now go on.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "deschedule")]
pub(crate) struct CronDeschedule {
    /// the job, as CLUSTER/ROLE/ENV/NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: ClusterJob,
}

/// Run a cron job now, whatever its schedule.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "start")]
pub(crate) struct CronStart {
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
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
}

/// Show a cron job's schedule.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "show")]
pub(crate) struct CronShow {
    /// the job, as CLUSTER/ROLE/ENV/NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: ClusterJob,
}

/// Show the runs of a cron job, and how they ended.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "history")]
pub(crate) struct CronHistory {
    /// the job, as CLUSTER/ROLE/ENV/NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: ClusterJob,
    /// show only so many, the newest first (default 20)
    #[argh(option, short = 'n', default = "20", arg_name = "number")]
    pub limit: usize,
}
