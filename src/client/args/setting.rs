//! `aurora setting`.

use argh::{ArgsInfo, FromArgs};
use aurora_base::argv::{Arg, ArgvError, Table};

/// Change and list the settings of the whole cluster.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "setting", example = "aurora setting list")]
pub(crate) struct Setting {
    /// the subcommand
    #[argh(subcommand)]
    pub verb: SettingVerb,
}

/// The verbs of `aurora setting`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum SettingVerb {
    Set(SettingSet),
    Unset(SettingUnset),
    List(SettingList),
}

/// Set a flag for all hosts, without a restart.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "set",
    example = "aurora setting set allow_privileged_ports shop:80,shop:443",
    example = "aurora setting set docker_config config.json",
    note = "For a flag that names a file, the cluster stores the file's content.",
    note = "Without a value, a file or a credential is read from stdin."
)]
pub(crate) struct SettingSet {
    /// the name of the flag, or NAME=VALUE
    #[argh(positional, arg_name = "name")]
    pub name: String,
    /// the value, which replaces the previous one
    #[argh(positional, arg_name = "value")]
    pub value: Option<String>,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// Remove a setting, so that each host uses its flag or the default.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "unset",
    example = "aurora setting unset require_isolation"
)]
pub(crate) struct SettingUnset {
    /// the name of the flag
    #[argh(positional, arg_name = "name")]
    pub name: String,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// List the settings, and the hosts that differ. Credentials are never shown.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "list", example = "aurora setting list --all")]
pub(crate) struct SettingList {
    /// include those that are not set
    #[argh(switch)]
    pub all: bool,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// Removes the dashes from a name that is written like a daemon's flag, unless it is an option of the command.
pub(super) fn without_dashes(table: &Table, args: &[String]) -> Vec<String> {
    let mut args = args.to_vec();
    for at in 0..args.len() {
        match table.parse(&args[..=at]) {
            Err(ArgvError::Unknown { .. }) => {
                args[at] = args[at].trim_start_matches('-').to_owned();
                break;
            }
            Ok(parsed) if matches!(parsed.last(), Some(Arg::Word(_))) => break,
            Ok(_) | Err(_) => {}
        }
    }
    args
}
