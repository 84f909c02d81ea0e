//! `aurora doctor`.

use argh::{ArgsInfo, FromArgs};

/// Diagnose problems of the cluster and this host.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "doctor",
    example = "aurora doctor",
    note = "The exit status is 0 if healthy, 1 on warnings and 2 on critical problems."
)]
pub(crate) struct Doctor {
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
    /// do not quote the output of failing processes; implied by --json, and under monit
    #[argh(switch)]
    pub no_logs: bool,
}
