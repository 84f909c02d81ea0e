//! `aurora cron`.

use crate::key::Binding;
use crate::names::JobName;
use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;

/// Schedule, inspect and start cron jobs.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "cron",
    example = "aurora cron schedule local/shop/prod/report shop.aurora"
)]
pub(crate) struct Cron {
    /// the subcommand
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
#[argh(
    subcommand,
    name = "schedule",
    example = "aurora cron schedule local/shop/prod/report shop.aurora"
)]
pub(crate) struct CronSchedule {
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
}

/// Remove a cron job. Its active tasks keep running.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "deschedule",
    example = "aurora cron deschedule local/shop/prod/report"
)]
pub(crate) struct CronDeschedule {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: JobName,
}

/// Run a cron job now, outside its schedule.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "start",
    example = "aurora cron start local/shop/prod/report"
)]
pub(crate) struct CronStart {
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
    /// open the job's page in a browser
    #[argh(switch)]
    pub open_browser: bool,
}

/// Show a cron job's schedule.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "show",
    example = "aurora cron show local/shop/prod/report"
)]
pub(crate) struct CronShow {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: JobName,
}

/// Show the runs of a cron job and their outcomes.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "history",
    example = "aurora cron history -n 5 local/shop/prod/report"
)]
pub(crate) struct CronHistory {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME
    #[argh(positional, arg_name = "jobspec")]
    pub key: JobName,
    /// maximum number of entries, newest first (default: 20)
    #[argh(option, short = 'n', default = "20", arg_name = "number")]
    pub limit: usize,
}
