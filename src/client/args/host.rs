//! `aurora host`.

use crate::duration::Span;
use argh::{ArgsInfo, FromArgs};

/// Manage the hosts of a cluster: their schedulers and agents.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "host")]
pub(crate) struct Host {
    /// what to do
    #[argh(subcommand)]
    pub verb: HostVerb,
}

/// The verbs of `aurora host`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum HostVerb {
    List(HostList),
    Drain(HostDrain),
    Activate(HostActivate),
    Remove(HostRemove),
}

/// List hosts with their role, version, health, log lag and capacity.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "list")]
pub(crate) struct HostList {
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// Move all tasks off a host, and wait until it is empty.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "drain")]
pub(crate) struct HostDrain {
    /// the host
    #[argh(positional, arg_name = "host")]
    pub host: String,
    /// stop waiting after this long, such as 10m; the host keeps draining
    #[argh(option, arg_name = "duration")]
    pub timeout: Option<Span>,
    /// ignore the SLA policies of jobs
    #[argh(switch)]
    pub force: bool,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// Return a draining or drained host to service.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "activate")]
pub(crate) struct HostActivate {
    /// the host
    #[argh(positional, arg_name = "host")]
    pub host: String,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// Remove a dead or drained host from the cluster, with its scheduler and agent.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "remove")]
pub(crate) struct HostRemove {
    /// the host
    #[argh(positional, arg_name = "host")]
    pub host: String,
    /// forget the data pinned to the host; its instances start elsewhere with empty directories
    #[argh(switch)]
    pub forget_data: bool,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}
