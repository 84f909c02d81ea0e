//! Remedies for the most common reasons why the first task of a job exits.

use crate::task::{config_of, has_private_network};
use aurora_thrift::api::{JobConfiguration, RuntimeConfig, ScheduleStatus, ScheduledTask};

/// The shell's exit status for a file that it cannot run.
const NOT_EXECUTABLE: i32 = 126;

/// What is known about a failed task.
struct Evidence<'t> {
    runtime: &'t RuntimeConfig,
    /// The tail of its output, in lowercase.
    output: String,
    exit: Option<i32>,
    has_finished: bool,
    /// Whether it must listen on an assigned port in the host's network.
    has_assigned_host_port: bool,
}

impl Evidence<'_> {
    fn mentions(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|it| self.output.contains(it))
    }

    /// Whether the job has neither an image nor a build.
    fn is_plain(&self) -> bool {
        self.runtime.image_process.is_none() && self.runtime.builds().next().is_none()
    }

    fn lacks_file(&self) -> bool {
        self.mentions(&["no such file"])
    }

    fn lacks_module(&self) -> bool {
        self.mentions(&["no module named", "cannot find module"])
    }

    fn lacks_port(&self) -> bool {
        let is_in_use = self.mentions(&["already in use", "eaddrinuse", "connection in use"]);
        let is_privileged = self.mentions(&["bind(", "bind:", "listen eacces"])
            && self.mentions(&["permission denied"]);
        (is_in_use || is_privileged) && !self.mentions(&["unix:"])
    }

    fn lacks_variable(&self) -> bool {
        let is_key_error = self.mentions(&["os.environ["]) && self.mentions(&["keyerror"]);
        is_key_error || self.mentions(&["unbound variable"])
    }
}

struct Rule {
    applies: fn(&Evidence<'_>) -> bool,
    remedy: &'static str,
}

/// The first rule that applies wins.
const RULES: &[Rule] = &[
    Rule {
        applies: |it| it.has_finished,
        remedy: "Keep a server in the foreground, without & or a daemon option. For a command that runs once, write \
                 Job instead of Service.",
    },
    Rule {
        applies: |it| it.lacks_port() && it.runtime.expose.is_empty(),
        remedy: "Give the job expose=8000, or another port, and make the server listen on $PORT.",
    },
    Rule {
        applies: |it| it.lacks_port() && it.has_assigned_host_port,
        remedy: "aurora itself listens on the exposed port, and forwards it to a port that it assigns to each task. \
                 Make the server listen on that one: $PORT in a string command, or {{thermos.ports[NAME]}}.",
    },
    Rule {
        applies: |it| it.exit == Some(NOT_EXECUTABLE) && it.mentions(&["permission denied"]),
        remedy: "Make the program executable with 'chmod +x', and deploy again.",
    },
    Rule {
        applies: |it| it.lacks_variable(),
        remedy: "A task does not inherit the variables of your shell. If one is missing, write env={'NAME': 'value'} \
                 in the job.",
    },
    Rule {
        applies: |it| it.mentions(&["eof when reading a line", "is not a tty"]),
        remedy: "A task has no terminal. Turn off the program's prompts, or use 'aurora run' for an interactive \
                 command.",
    },
    Rule {
        applies: |it| it.mentions(&["bin/activate: no such file"]),
        remedy: "Create the virtual environment in the job's build, as 'aurora init' does. Yours works only on your \
                 machine.",
    },
    Rule {
        applies: |it| {
            it.mentions(&[
                "could not translate host name",
                "name or service not known",
                "failure in name resolution",
                "getaddrinfo enotfound",
            ])
        },
        remedy: "If that host name is meant to be another job, give that job expose=PORT, and connect to \
                 localhost:PORT.",
    },
    Rule {
        applies: |it| it.mentions(&["sudo: "]),
        remedy: "Remove sudo from the command, and install packages on the host.",
    },
    Rule {
        applies: |it| {
            it.is_plain() && it.runtime.files.is_empty() && (it.lacks_module() || it.lacks_file())
        },
        remedy: "The job uploads no files. If it needs those of your project, add files='.' to it.",
    },
    Rule {
        applies: |it| it.is_plain() && (it.lacks_module() || it.mentions(&["command not found"])),
        remedy: "The job has no build. If a dependency is missing, install it on the host, or with build='COMMAND' \
                 in the job.",
    },
    Rule {
        applies: |it| it.is_plain() && it.lacks_file(),
        remedy: "If that file belongs to your project, check its path and the job's files: 'aurora deploy --dry-run \
                 --list-files' lists them.",
    },
];

/// Returns a remedy if both the task's `output` and its configuration point to the same mistake.
pub(super) fn for_exit(task: &ScheduledTask, output: &str) -> Option<&'static str> {
    let config = config_of(task)?;
    let runtime = config.runtime.as_ref()?;
    let is_assigned = runtime.expose.first().is_some_and(|it| it.target.is_none());
    let evidence = Evidence {
        runtime,
        output: output.to_lowercase(),
        exit: task.task_events.last().and_then(|it| it.exit_status),
        has_finished: task.status == Some(ScheduleStatus::Finished),
        has_assigned_host_port: is_assigned && !has_private_network(config),
    };
    let rule = RULES.iter().find(|it| (it.applies)(&evidence))?;
    Some(rule.remedy)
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
