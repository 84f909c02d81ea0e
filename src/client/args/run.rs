//! `aurora run`.

use crate::names::InstanceName;
use argh::{ArgsInfo, FromArgs};

/// Run a command in a temporary task with a job's files, environment and data.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "run",
    example = "aurora run web",
    example = "aurora run db -- psql -h localhost",
    note = "The job may be stopped, or a batch or cron job. The exit status is that of the command."
)]
pub(crate) struct Run {
    /// the job, as [[CLUSTER/]ROLE/ENV/]NAME[/INSTANCE]
    #[argh(positional, arg_name = "job")]
    pub place: InstanceName,
    /// the command and its arguments, after -- (default: a shell)
    #[argh(positional, arg_name = "command")]
    pub command: Vec<String>,
    /// ignored; stdin is always forwarded
    #[argh(switch, short = 'i')]
    pub interactive: bool,
    /// allocate a terminal if stdin is one, even if stdout is redirected
    #[argh(switch, short = 't')]
    pub tty: bool,
    /// never allocate a terminal
    #[argh(switch, short = 'T')]
    pub no_terminal: bool,
}
