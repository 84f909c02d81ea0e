//! The top-level commands, `aurora config` and `aurora quota`.

use super::backup::Backup;
use super::cron::Cron;
use super::data::Data;
use super::deploy::Deploy;
use super::doctor::Doctor;
use super::edge::Edge;
use super::host::Host;
use super::job::Job;
use super::run::Run;
use super::secret::Secret;
use super::setting::Setting;
use super::sla::Sla;
use super::task::Task;
use super::ui::Ui;
use super::update::Update;
use super::versions::Overview;
use crate::key::{Binding, RoleKey};
use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;

/// Deploy and operate jobs on an aurora cluster.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    name = "aurora",
    example = "aurora quickstart",
    example = "aurora deploy",
    example = "aurora status",
    example = "aurora logs --follow web",
    note = "Run 'aurora help COMMAND' for the options and examples of a command.",
    note = "All client commands accept -v (--verbose), --json and --skip-hooks."
)]
pub(crate) struct Aurora {
    /// print the version
    #[argh(switch)]
    pub version: bool,
    /// the command
    #[argh(subcommand)]
    pub noun: Option<Noun>,
}

/// A noun with its verbs, or a command without a verb. Each needs a place in `help::GROUPS`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum Noun {
    Init(Init),
    Deploy(Deploy),
    Status(Overview),
    Run(Run),
    Job(Job),
    Task(Task),
    Update(Update),
    Cron(Cron),
    Secret(Secret),
    Ui(Ui),
    Doctor(Doctor),
    Host(Host),
    Setting(Setting),
    Data(Data),
    Edge(Edge),
    Backup(Backup),
    Config(Config),
    Quota(Quota),
    Sla(Sla),
}

/// Write a starter job file for a Python, Node.js, Ruby, PHP or Go project.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "init",
    example = "aurora init",
    note = "Also adds env files and local databases to .auroraignore."
)]
pub(crate) struct Init {}

/// Inspect job files.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "config",
    example = "aurora config list shop.aurora"
)]
pub(crate) struct Config {
    /// the subcommand
    #[argh(subcommand)]
    pub verb: ConfigVerb,
}

/// The verbs of `aurora config`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum ConfigVerb {
    List(ConfigList),
}

/// List the jobs that a job file defines.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "list", example = "aurora config list shop.aurora")]
pub(crate) struct ConfigList {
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

/// Show quotas.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "quota", example = "aurora quota get local/shop")]
pub(crate) struct Quota {
    /// the subcommand
    #[argh(subcommand)]
    pub verb: QuotaVerb,
}

/// The verbs of `aurora quota`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum QuotaVerb {
    Get(QuotaGet),
}

/// Show the quota and resource consumption of a role.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "get", example = "aurora quota get local/shop")]
pub(crate) struct QuotaGet {
    /// the role, as CLUSTER/ROLE
    #[argh(positional, arg_name = "role")]
    pub role: RoleKey,
}
