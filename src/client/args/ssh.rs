//! The verbs of `aurora task` that use `ssh`.

use crate::names::InstancesName;
use argh::{ArgsInfo, FromArgs};
use std::path::PathBuf;
use std::str::FromStr;

/// Run a command over ssh in the sandbox of each task of a job.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "run",
    example = "aurora task run -t 4 local/shop/prod/web -- du -sh .",
    note = "The command can use {{{{thermos.task_id}}}}, {{{{thermos.ports[NAME]}}}} and {{{{mesos.instance}}}}.",
    note = "Put -- before a command that has options."
)]
pub(crate) struct TaskRun {
    /// the job or some of its instances, as [[CLUSTER/]ROLE/ENV/]NAME[/INSTANCES]
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstancesName,
    /// the command for the remote shell
    #[argh(positional, arg_name = "cmd")]
    pub cmd: Vec<String>,
    /// number of concurrent ssh sessions (default: 1)
    #[argh(option, short = 't', default = "1", arg_name = "number")]
    pub threads: usize,
    /// the remote user (default: the job's role)
    #[argh(option, short = 'l', arg_name = "user")]
    pub ssh_user: Option<String>,
    /// additional ssh options, as one argument
    #[argh(option, arg_name = "options")]
    pub ssh_options: Option<String>,
    /// use the executor's directory instead of the task's sandbox
    #[argh(switch, short = 'e')]
    pub executor_sandbox: bool,
}

/// Open a shell over ssh in the sandbox of a task.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "ssh",
    example = "aurora task ssh -L 8080:http local/shop/prod/web/0"
)]
pub(crate) struct TaskSsh {
    /// the instance, as [[CLUSTER/]ROLE/ENV/]NAME[/INSTANCE] (default: any instance)
    #[argh(positional, arg_name = "instance_spec")]
    pub spec: InstancesName,
    /// the remote user (default: the job's role)
    #[argh(option, short = 'l', arg_name = "user")]
    pub ssh_user: Option<String>,
    /// additional ssh options, as one argument
    #[argh(option, arg_name = "options")]
    pub ssh_options: Option<String>,
    /// use the executor's directory instead of the task's sandbox
    #[argh(switch, short = 'e')]
    pub executor_sandbox: bool,
    /// forward a local port to a named port of the task; may be repeated
    #[argh(option, short = 'L', arg_name = "port:name")]
    pub tunnels: Vec<Tunnel>,
    /// run this command instead of a shell
    #[argh(option, short = 'c', arg_name = "command")]
    pub command: Option<String>,
    /// write the process ID of ssh to this file
    #[argh(option, short = 'p', arg_name = "path")]
    pub pid_file: Option<PathBuf>,
}

/// Copy files to or from the sandbox of a task with scp.
#[derive(FromArgs, ArgsInfo, Debug, PartialEq)]
#[argh(
    subcommand,
    name = "scp",
    example = "aurora task scp local/shop/prod/web/0:error.log .",
    note = "A path in a task is [[CLUSTER/]ROLE/ENV/]NAME/INSTANCE:PATH, relative to the sandbox."
)]
pub(crate) struct TaskScp {
    /// one or more source paths, and the destination
    #[argh(positional, arg_name = "source dest")]
    pub files: Vec<String>,
    /// additional scp options, as one argument
    #[argh(option, arg_name = "options")]
    pub scp_options: Option<String>,
    /// use the executor's directory instead of the task's sandbox
    #[argh(switch, short = 'e')]
    pub executor_sandbox: bool,
}

/// A local port and the named task port that it forwards to: `PORT:NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Tunnel {
    pub port: u16,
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
