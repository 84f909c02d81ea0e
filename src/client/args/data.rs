//! `aurora data`.

use crate::names::InstanceName;
use argh::{ArgsInfo, FromArgs};

/// List, restore, move and remove persistent data directories.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "data", example = "aurora data list shop")]
pub(crate) struct Data {
    /// the subcommand
    #[argh(subcommand)]
    pub verb: DataVerb,
}

/// The verbs of `aurora data`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum DataVerb {
    List(DataList),
    Move(DataMove),
    Remove(DataRemove),
    Restore(DataRestore),
}

/// List data directories and their hosts.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "list",
    example = "aurora data list --host=host1 shop"
)]
pub(crate) struct DataList {
    /// a job name, or a prefix of [CLUSTER/]ROLE/ENV/NAME; * is a wildcard
    #[argh(positional, arg_name = "filter")]
    pub filter: Option<String>,
    /// list only directories on this host; may be repeated
    #[argh(option, arg_name = "host")]
    pub host: Vec<String>,
}

/// Copy the data of a stopped instance to another host, and pin the instance there.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "move", example = "aurora data move db/0 host2")]
pub(crate) struct DataMove {
    /// the job, as NAME or [CLUSTER/]ROLE/ENV/NAME, with an optional /INSTANCE
    #[argh(positional, arg_name = "job")]
    pub target: InstanceName,
    /// the new host
    #[argh(positional, arg_name = "host")]
    pub host: String,
    /// copy nothing, and use the copy on this host even if it is older or has no identity
    #[argh(switch)]
    pub accept: bool,
}

/// Delete the data directories of a stopped job or instance.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "remove", example = "aurora data remove db/0")]
pub(crate) struct DataRemove {
    /// the job, as NAME or [CLUSTER/]ROLE/ENV/NAME, with an optional /INSTANCE
    #[argh(positional, arg_name = "job")]
    pub target: InstanceName,
    /// delete only the directory with this name
    #[argh(positional, arg_name = "name")]
    pub name: Option<String>,
    /// do not prompt for confirmation
    #[argh(switch)]
    pub yes: bool,
    /// unpin the instance without deleting files, for a permanently lost host
    #[argh(switch)]
    pub forget: bool,
}

/// Restore data directories from their backups, and keep the ones that they replace.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "restore",
    example = "aurora data restore db --at=2d"
)]
pub(crate) struct DataRestore {
    /// the job, as NAME or [CLUSTER/]ROLE/ENV/NAME, with an optional /INSTANCE
    #[argh(positional, arg_name = "job")]
    pub target: Option<InstanceName>,
    /// restore only the directory with this name
    #[argh(option, arg_name = "name")]
    pub name: Option<String>,
    /// instead of a job, restore all directories that are missing or whose host is not connected
    #[argh(switch)]
    pub all: bool,
    /// use the last backup up to this time, such as 2d or 2030-01-31T12:00
    #[argh(option, arg_name = "time")]
    pub at: Option<super::Since>,
    /// instead of the job's own backups, use those of this job of the role, as [ENV/]NAME[/INSTANCE], or a directory
    /// that a restore has replaced, as NAME.before-TIME
    #[argh(option, arg_name = "source")]
    pub from: Option<String>,
    /// restore on this host, and give up the data on the pinned one
    #[argh(option, arg_name = "host")]
    pub host: Option<String>,
    /// only list the backups, with their sizes
    #[argh(switch)]
    pub list: bool,
    /// read the job from this file; the default for a job that is not deployed is the only one in this directory
    #[argh(option, arg_name = "file")]
    pub file: Option<String>,
    /// bind a variable of that file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<crate::key::Binding>,
    /// do not prompt for confirmation
    #[argh(switch)]
    pub yes: bool,
}
