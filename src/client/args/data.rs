//! `aurora data`.

use super::default_file::is_job_file;
use crate::key::KeyError;
use crate::names::InstanceName;
use argh::{ArgsInfo, FromArgs};
use std::str::FromStr;

/// A job or one of its instances, or all jobs of a file.
#[derive(Debug, PartialEq)]
pub(crate) enum DataTarget {
    Job(InstanceName),
    File(String),
}

impl FromStr for DataTarget {
    type Err = KeyError;

    fn from_str(text: &str) -> Result<Self, KeyError> {
        if is_job_file(text) {
            return Ok(Self::File(text.to_owned()));
        }
        text.parse().map(Self::Job)
    }
}

/// List, back up, restore, move and remove persistent data directories.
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
    Backup(DataBackup),
    List(DataList),
    Move(DataMove),
    Remove(DataRemove),
    Restore(DataRestore),
}

/// Back up data directories now, as one round, and wait for the result.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "backup", example = "aurora data backup db")]
pub(crate) struct DataBackup {
    /// the job, as NAME or [CLUSTER/]ROLE/ENV/NAME, or a job file; the default is the only job file in this directory
    #[argh(positional, arg_name = "job")]
    pub target: Option<DataTarget>,
    /// bind a variable of the job file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<crate::key::Binding>,
    /// select the jobs of this environment in the job file
    #[argh(option, arg_name = "env")]
    pub environment: Option<String>,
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
    /// the job, as NAME or [CLUSTER/]ROLE/ENV/NAME, with an optional /INSTANCE; or a job file, for all its jobs
    #[argh(positional, arg_name = "job")]
    pub target: Option<DataTarget>,
    /// restore only the directory with this name
    #[argh(option, arg_name = "name")]
    pub name: Option<String>,
    /// instead of a job, restore all directories that are missing or whose host is not connected
    #[argh(switch)]
    pub all: bool,
    /// use the round of this time, or else the last one before it, such as 2d or 2030-01-31T12:00
    #[argh(option, arg_name = "time")]
    pub at: Option<super::Since>,
    /// instead of the job's own backups, use the data of this job of the role, as [ENV/]NAME[/INSTANCE]; or what
    /// restores have replaced, as before-TIME, or as NAME.before-TIME for one directory
    #[argh(option, arg_name = "source")]
    pub from: Option<String>,
    /// restore on this host, and give up the data on the pinned one
    #[argh(option, arg_name = "host")]
    pub host: Option<String>,
    /// only list the rounds of backups, with their sizes
    #[argh(switch)]
    pub list: bool,
    /// read the job from this file; the default for a job that is not deployed is the only one in this directory
    #[argh(option, arg_name = "file")]
    pub file: Option<String>,
    /// bind a variable of that file; may be repeated
    #[argh(option, arg_name = "name=value")]
    pub bind: Vec<crate::key::Binding>,
    /// select the jobs of this environment, if the job is a job file
    #[argh(option, arg_name = "env")]
    pub environment: Option<String>,
    /// do not prompt for confirmation
    #[argh(switch)]
    pub yes: bool,
}

impl DataRestore {
    /// The one instance to restore, if the user has named it.
    pub(crate) fn instance(&self) -> Option<i32> {
        match &self.target {
            Some(DataTarget::Job(name)) => name.instance.map(u32::cast_signed),
            Some(DataTarget::File(_)) | None => None,
        }
    }
}
