//! `aurora host`.

use crate::duration::Span;
use argh::{ArgsInfo, FromArgs};

/// Add, list, drain and remove hosts.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "host",
    example = "aurora host list",
    example = "aurora host drain host2"
)]
pub(crate) struct Host {
    /// the subcommand
    #[argh(subcommand)]
    pub verb: HostVerb,
}

/// The verbs of `aurora host`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum HostVerb {
    Invite(HostInvite),
    Join(HostJoin),
    List(HostList),
    Config(HostConfig),
    Drain(HostDrain),
    Activate(HostActivate),
    Remove(HostRemove),
    RotateKeys(HostRotateKeys),
}

/// Print the command that joins a new host to the cluster.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "invite",
    example = "aurora host invite --scheduler --expires=30m"
)]
pub(crate) struct HostInvite {
    /// also run a scheduler on the new host, not only an agent
    #[argh(switch)]
    pub scheduler: bool,
    /// lifetime of the token, at most 7d (default: 1h)
    #[argh(option, arg_name = "duration", default = "Span(3600)")]
    pub expires: Span,
    /// the HOST[:PORT] at which the new host reaches a scheduler (default: the leader's name)
    #[argh(option, arg_name = "address")]
    pub address: Option<String>,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// Join this host to a cluster and wait until it is healthy. Idempotent.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "join",
    example = "aurora host join host1:8083 TOKEN"
)]
pub(crate) struct HostJoin {
    /// the HOST:PORT of any scheduler's peer port
    #[argh(positional, arg_name = "address")]
    pub address: String,
    /// the token from 'aurora host invite'; read from stdin if it is - or omitted
    #[argh(positional, arg_name = "token")]
    pub token: Option<String>,
    /// the name or IP address to advertise to other hosts (default: the hostname)
    #[argh(option, arg_name = "host")]
    pub advertise: Option<String>,
    /// fail if the host makes no progress for this long (default: 1m)
    #[argh(option, arg_name = "duration", default = "Span(60)")]
    pub timeout: Span,
}

/// List hosts with their role, version, health, log lag and capacity.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "list", example = "aurora host list")]
pub(crate) struct HostList {
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// Check this host's configuration, and print each flag with its source.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "config",
    example = "aurora host config",
    note = "The exit status is 1 on warnings, and 2 if a daemon would not start."
)]
pub(crate) struct HostConfig {
    /// also print the built-in defaults
    #[argh(switch)]
    pub all: bool,
}

/// Move all tasks off a host and wait until it is empty.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "drain",
    example = "aurora host drain --timeout=10m host2"
)]
pub(crate) struct HostDrain {
    /// the host
    #[argh(positional, arg_name = "host")]
    pub host: String,
    /// stop waiting after this long, such as 10m; the host keeps draining
    #[argh(option, arg_name = "duration")]
    pub timeout: Option<Span>,
    /// ignore SLA policies, and stop tasks that cannot start elsewhere
    #[argh(switch)]
    pub force: bool,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// Return a draining or drained host to service.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "activate", example = "aurora host activate host2")]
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
#[argh(subcommand, name = "remove", example = "aurora host remove host2")]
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

/// Replace the keys that the hosts share, and encrypt the secrets again.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "rotate-keys", example = "aurora host rotate-keys")]
pub(crate) struct HostRotateKeys {
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}
