//! `aurora ui`.

use crate::key::PageKey;
use crate::names::PrefixOrJob;
use argh::{ArgsInfo, FromArgs};

/// Open the web UI as your user, through ssh or the local socket.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "ui",
    example = "aurora ui",
    example = "aurora ui --no-browser --port=8080 local/shop"
)]
pub(crate) struct Ui {
    /// the initial page, as CLUSTER[/ROLE[/ENV[/NAME]]] or [ROLE/ENV/]NAME
    #[argh(positional, arg_name = "key")]
    pub page: Option<PrefixOrJob<PageKey>>,
    /// the port on 127.0.0.1 (default: any free port)
    #[argh(option, arg_name = "port")]
    pub port: Option<u16>,
    /// only print the URL
    #[argh(switch)]
    pub no_browser: bool,
}
