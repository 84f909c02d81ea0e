//! Remedies for the most common reasons why the first task of a job exits.

use crate::task::{config_of, has_private_network};
use aurora_thrift::api::{JobConfiguration, ScheduleStatus, ScheduledTask};

/// The shell's exit status for a file that it cannot run.
const NOT_EXECUTABLE: i32 = 126;

/// Phrases of common programs, in lowercase, each with a remedy that applies to any job.
const REMEDIES: [(&[&str], &str); 4] = [
    (
        &["eof when reading a line", "is not a tty"],
        "A task has no terminal. Turn off the program's prompts, or use 'aurora run' for an interactive command.",
    ),
    (
        &["bin/activate: no such file"],
        "Create the virtual environment in the job's build, as 'aurora init' does. Yours works only on your machine.",
    ),
    (
        &[
            "could not translate host name",
            "name or service not known",
            "failure in name resolution",
            "getaddrinfo enotfound",
        ],
        "If that host name is meant to be another job, give that job expose=PORT, and connect to localhost:PORT.",
    ),
    (
        &["sudo: "],
        "Remove sudo from the command, and install packages on the host.",
    ),
];

/// Returns a remedy if both the task's `output` and its configuration point to the same mistake.
pub(super) fn for_exit(task: &ScheduledTask, output: &str) -> Option<String> {
    let config = config_of(task)?;
    let runtime = config.runtime.as_ref()?;
    if task.status == Some(ScheduleStatus::Finished) {
        let remedy = "Keep a server in the foreground, without & or a daemon option. For a command that runs once, \
                      write Job instead of Service.";
        return Some(remedy.to_owned());
    }
    let output = output.to_lowercase();
    let mentions = |phrases: &[&str]| phrases.iter().any(|it| output.contains(it));
    let is_in_use = mentions(&["already in use", "eaddrinuse", "connection in use"]);
    let is_privileged =
        mentions(&["bind(", "bind:", "listen eacces"]) && mentions(&["permission denied"]);
    let lacks_port = (is_in_use || is_privileged) && !mentions(&["unix:"]);
    if runtime.expose.is_empty() && lacks_port {
        return Some(
            "Give the job expose=8000, or another port, and make the server listen on $PORT."
                .to_owned(),
        );
    }
    if let Some(exposed) = runtime.expose.first()
        && exposed.target.is_none()
        && !has_private_network(config)
        && lacks_port
    {
        return Some(format!(
            "aurora itself listens on port {}, and forwards it to a port that it assigns to each task. Make the \
             server listen on that one: $PORT in a string command, or {{{{thermos.ports[{}]}}}}.",
            exposed.port,
            exposed.name.as_deref().unwrap_or_default()
        ));
    }
    let exit = task.task_events.last().and_then(|it| it.exit_status);
    if exit == Some(NOT_EXECUTABLE) && mentions(&["permission denied"]) {
        return Some("Make the program executable with 'chmod +x', and deploy again.".to_owned());
    }
    if mentions(&["unbound variable"]) || mentions(&["os.environ["]) && mentions(&["keyerror"]) {
        let remedy = "A task does not inherit the variables of your shell. If one is missing, write \
                      env={'NAME': 'value'} in the job.";
        return Some(remedy.to_owned());
    }
    if let Some((_, remedy)) = REMEDIES.iter().find(|(phrases, _)| mentions(phrases)) {
        return Some((*remedy).to_owned());
    }
    if runtime.image_process.is_some() || runtime.builds().next().is_some() {
        return None;
    }
    let lacks_module = mentions(&["no module named", "cannot find module"]);
    let remedy = if runtime.files.is_empty() && (lacks_module || mentions(&["no such file"])) {
        "The job uploads no files. If it needs those of your project, add files='.' to it."
    } else if lacks_module || mentions(&["command not found"]) {
        "The job has no build. If a dependency is missing, install it on the host, or with build='COMMAND' in the job."
    } else if mentions(&["no such file"]) {
        "If that file belongs to your project, check its path and the job's files: 'aurora deploy --dry-run \
         --list-files' lists them."
    } else {
        return None;
    };
    Some(remedy.to_owned())
}

/// Returns a remedy for a failed build that runs with the programs of the host.
pub(super) fn for_build(job: &JobConfiguration) -> Option<&'static str> {
    let runtime = job.task_config.as_ref()?.runtime.as_ref()?;
    let commands = runtime.builds().filter_map(|it| it.command.as_deref());
    let mut words = commands.flat_map(str::split_whitespace);
    if runtime.image_process.is_some() {
        return None;
    }
    Some(
        if words.any(|it| ["sudo", "apt", "apt-get", "dnf", "yum"].contains(&it)) {
            "A build runs as the job's user. Install system packages on each host yourself, or use an image."
        } else {
            "If the build lacks a tool, install it on each host. If it lacks a file, add that to the job's files."
        },
    )
}
