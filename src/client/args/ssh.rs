//! The verbs of `aurora task` that go by way of `ssh`.

use crate::key::InstanceSpec;
use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;
use std::str::FromStr;

/// Run a command by ssh on each machine that runs a task of a job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "run",
    note = "The command may hold {{{{thermos.task_id}}}}, {{{{thermos.ports[NAME]}}}} and {{{{mesos.instance}}}}.",
    note = "An option of the command itself is written behind --."
)]
pub(crate) struct TaskRun {
    /// the job or some of its instances, as CLUSTER/ROLE/ENV/NAME[/INSTANCES]
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstanceSpec,
    /// the command, for the shell there
    #[argh(positional, arg_name = "cmd")]
    pub cmd: Vec<String>,
    /// on how many machines at the same time (default 1)
    #[argh(option, short = 't', default = "1", arg_name = "number")]
    pub threads: usize,
    /// the user on the machines (default: the job's role)
    #[argh(option, short = 'l', arg_name = "user")]
    pub ssh_user: Option<String>,
    /// further options of ssh, in one word
    #[argh(option, arg_name = "options")]
    pub ssh_options: Option<String>,
    /// run it in the executor's folder, not in the task's sandbox
    #[argh(switch, short = 'e')]
    pub executor_sandbox: bool,
}

/// Open a shell by ssh in the sandbox of a task.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(subcommand, name = "ssh")]
pub(crate) struct TaskSsh {
    /// the instance, as CLUSTER/ROLE/ENV/NAME/INSTANCE; without it, any of the job
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstanceSpec,
    /// the user on the machine (default: the job's role)
    #[argh(option, short = 'l', arg_name = "user")]
    pub ssh_user: Option<String>,
    /// further options of ssh, in one word
    #[argh(option, arg_name = "options")]
    pub ssh_options: Option<String>,
    /// begin in the executor's folder, not in the task's sandbox
    #[argh(switch, short = 'e')]
    pub executor_sandbox: bool,
    /// let a port here lead to a named port of the task; may be repeated
    #[argh(option, short = 'L', arg_name = "port:name")]
    pub tunnels: Vec<Tunnel>,
    /// run this instead of a shell
    #[argh(option, short = 'c', arg_name = "command")]
    pub command: Option<String>,
    /// write the process id of ssh to this file
    #[argh(option, short = 'p', arg_name = "path")]
    pub pid_file: Option<PathBuf>,
}

/// Copy files by scp to or from the sandbox of a task.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "scp",
    note = "A file in a task is written as CLUSTER/ROLE/ENV/NAME/INSTANCE:PATH; PATH begins in the sandbox."
)]
pub(crate) struct TaskScp {
    /// one or more files, and where they go
    #[argh(positional, arg_name = "source dest")]
    pub files: Vec<String>,
    /// further options of scp, in one word
    #[argh(option, arg_name = "options")]
    pub scp_options: Option<String>,
    /// begin in the executor's folder, not in the task's sandbox
    #[argh(switch, short = 'e')]
    pub executor_sandbox: bool,
}

/// A port of this machine and a named port of a task: `PORT:NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tunnel {
    /// The port here.
    pub port: u16,
    /// The task's port.
    pub name: String,
}

impl FromStr for Tunnel {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let parts = text.split_once(':');
        let parts = parts.and_then(|(port, name)| Some((port.parse().ok()?, name)));
        match parts {
            Some((port, name)) if !name.is_empty() => Ok(Self {
                port,
                name: name.to_owned(),
            }),
            _ => Err(format!(
                "Could not parse tunnel: {text}. Must be of form PORT:NAME"
            )),
        }
    }
}
