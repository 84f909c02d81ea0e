//! `aurora data`.

use crate::key::KeyError;
use crate::names::JobName;
use argh::{ArgsInfo, FromArgs};
use std::str::FromStr;

/// List, move and remove persistent data directories.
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

/// Pin a stopped instance to another host. Copy its directories there first.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "move", example = "aurora data move db/0 host2")]
pub(crate) struct DataMove {
    /// the job, as NAME or [CLUSTER/]ROLE/ENV/NAME, with an optional /INSTANCE
    #[argh(positional, arg_name = "job")]
    pub target: DataTarget,
    /// the new host
    #[argh(positional, arg_name = "host")]
    pub host: String,
    /// use the copy on this host even if it is older or has no identity
    #[argh(switch)]
    pub accept: bool,
}

/// Delete the data directories of a stopped job or instance.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "remove", example = "aurora data remove db/0")]
pub(crate) struct DataRemove {
    /// the job, as NAME or [CLUSTER/]ROLE/ENV/NAME, with an optional /INSTANCE
    #[argh(positional, arg_name = "job")]
    pub target: DataTarget,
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

/// A job with an optional instance.
#[derive(Debug, PartialEq)]
pub(crate) struct DataTarget {
    pub job: JobName,
    pub instance: Option<i32>,
}

impl FromStr for DataTarget {
    type Err = KeyError;

    /// Four parts that end in a number are `ROLE/ENV/NAME/INSTANCE`. A job with a numeric name needs
    /// `CLUSTER/ROLE/ENV/NAME/INSTANCE` or `ROLE/ENV/NAME`.
    fn from_str(text: &str) -> Result<Self, KeyError> {
        let split = text.rsplit_once('/').and_then(|(job, last)| {
            let instance = last.parse().ok().filter(|it: &i32| *it >= 0)?;
            Some((job.parse().ok()?, Some(instance)))
        });
        let (job, instance) = match split {
            Some(split) => split,
            None => (text.parse()?, None),
        };
        Ok(Self { job, instance })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_split_off_the_instance() {
        for (text, job, instance) in [
            ("db", "db", None),
            ("db/2", "db", Some(2)),
            ("shop/prod/7", "shop/prod/7", None),
            ("shop/prod/db/0", "shop/prod/db", Some(0)),
            ("local/shop/prod/db", "local/shop/prod/db", None),
            ("local/shop/prod/db/1", "local/shop/prod/db", Some(1)),
        ] {
            let job = job.parse().unwrap();
            assert_eq!(text.parse(), Ok(DataTarget { job, instance }));
        }
        for text in ["db/-1", "db/x", "db/", "a/b/c/d/e"] {
            assert!(text.parse::<DataTarget>().is_err(), "{text}");
        }
    }
}
