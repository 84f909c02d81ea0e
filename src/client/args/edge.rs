//! `aurora edge`.

use argh::{ArgsInfo, FromArgs};

/// Serve the domains of jobs over HTTPS.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "edge", example = "aurora edge enable")]
pub(crate) struct Edge {
    /// the subcommand
    #[argh(subcommand)]
    pub verb: EdgeVerb,
}

/// The verbs of `aurora edge`.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand)]
pub(crate) enum EdgeVerb {
    Enable(EdgeEnable),
    Disable(EdgeDisable),
    List(EdgeList),
}

/// Run Caddy on ports 80 and 443 of every host.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "enable",
    example = "aurora edge enable",
    example = "aurora edge enable --except=db1",
    note = "Run it as root. Each host needs the package caddy, with its own service disabled."
)]
pub(crate) struct EdgeEnable {
    /// a host to leave out; may be repeated
    #[argh(option, arg_name = "host")]
    pub except: Vec<String>,
    /// do not prompt for confirmation
    #[argh(switch, short = 'y')]
    pub yes: bool,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// Stop serving all domains. Hosts keep their certificates.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "disable", example = "aurora edge disable")]
pub(crate) struct EdgeDisable {
    /// do not prompt for confirmation
    #[argh(switch, short = 'y')]
    pub yes: bool,
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}

/// List domains with the jobs that own them.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "list", example = "aurora edge list")]
pub(crate) struct EdgeList {
    /// the cluster, if several are configured
    #[argh(option, arg_name = "name")]
    pub cluster: Option<String>,
}
