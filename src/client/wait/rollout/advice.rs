//! Remedies for a task or build that fails a deploy.

use crate::task::{config_of, has_private_network, wire_runtime};
use aurora_model::{Isolation, failure_text};
use aurora_thrift::api::{
    JobConfiguration, JobUpdateFailureCause, RuntimeConfig, ScheduleStatus, ScheduledTask,
};
use std::path::Path;

/// The shell's exit status for a file that it cannot run.
const NOT_EXECUTABLE: i32 = 126;
/// The shell's exit status for an unknown command.
const NOT_FOUND: i32 = 127;

const MISSING_VARIABLE: &str = "A task does not inherit the variables of your shell. If one is missing, write env={'NAME': 'value'} \
    in the job, or env={'NAME': Secret('NAME')} for a password or a key.";
const FAILED_PROCESS: &str = "Correct this error in the program or in the job's command, and deploy again. If the same command \
    works in your shell, add what it has there to the job: variables with env={'NAME': 'value'}, files \
    with files='.', and dependencies with build='COMMAND'.";
const FAILED_BUILD: &str = "Correct the error above, and deploy again. A build has only the tools of its host or image, the job's files \
    (files='.') or its own inputs, and the variables in Build('COMMAND', env={'NAME': 'value'}).";

/// What is known about a failed task.
struct Evidence<'t> {
    runtime: &'t RuntimeConfig,
    /// The tail of its output, in lowercase.
    output: String,
    /// The failure as the scheduler describes it.
    cause: &'t str,
    kind: JobUpdateFailureCause,
    exit: Option<i32>,
    /// Whether the program itself has failed: by its exit, or by a crash loop.
    has_failed_process: bool,
    has_finished: bool,
    /// Whether it must listen on an assigned port in the host's network.
    has_assigned_host_port: bool,
}

impl Evidence<'_> {
    fn mentions(&self, phrases: &[&str]) -> bool {
        phrases.iter().any(|it| self.output.contains(it))
    }

    /// Like `mentions`, for phrases that a working server also logs.
    fn failed_with(&self, phrases: &[&str]) -> bool {
        self.has_failed_process && self.mentions(phrases)
    }

    fn reports(&self, phrase: &str) -> bool {
        self.cause.contains(phrase)
    }

    /// Whether the job has neither an image nor a build.
    fn is_plain(&self) -> bool {
        self.runtime.image_process.is_none() && self.runtime.builds().next().is_none()
    }

    fn lacks_dependency(&self) -> bool {
        self.exit == Some(NOT_FOUND)
            || self.lacks_module()
            || self.failed_with(&["command not found"])
    }

    fn lacks_file(&self) -> bool {
        self.failed_with(&["no such file"]) && !self.mentions(&["cannot create", "mkdir"])
    }

    fn lacks_module(&self) -> bool {
        self.failed_with(&["no module named", "cannot find module"])
    }

    fn lacks_port(&self) -> bool {
        let is_in_use = self.mentions(&["already in use", "eaddrinuse", "connection in use"]);
        let is_privileged = self.mentions(&["bind(", "bind:", "listen eacces"])
            && self.mentions(&["permission denied"]);
        (is_in_use || is_privileged) && !self.mentions(&["unix:"])
    }

    fn lacks_variable(&self) -> bool {
        let is_key_error = self.mentions(&["os.environ["]) && self.mentions(&["keyerror"]);
        is_key_error
            || self.mentions(&[
                "unbound variable",
                ": parameter not set",
                ": parameter null or not set",
            ])
    }
}

struct Rule {
    applies: fn(&Evidence<'_>) -> bool,
    remedy: &'static str,
}

/// The first rule that applies wins, so each class of failure ends with its most general remedy.
const RULES: &[Rule] = &[
    Rule {
        applies: |it| {
            !it.runtime.data.is_empty() && it.failed_with(&["device or resource busy", "ebusy"])
        },
        remedy: "A program cannot delete or replace the path of a Data. Empty a directory instead. For a single file, \
                 first stop every job that uses it with 'aurora stop', or what they write meanwhile is lost. Then \
                 create the new file beside the real path, which realpath returns, and rename it there.",
    },
    Rule {
        applies: |it| it.has_finished,
        remedy: "Read its whole output with 'aurora logs --history': some programs exit with 0 after an error. Keep \
                 a server in the foreground, without & or a daemon option. For a command that runs once, write Job \
                 instead of Service.",
    },
    Rule {
        applies: |it| it.reports(failure_text::IMAGE_PULL),
        remedy: "Check the name and tag in the job's image, and that the host reaches its registry. An image that \
                 you have built locally must be pushed to a registry first.",
    },
    Rule {
        applies: |it| it.reports(failure_text::DISK_LIMIT),
        remedy: "Raise the limit, as in disk='2GB', or keep large files in a data directory.",
    },
    // Postfix retries forever, so this rule must precede the rule for timeouts.
    Rule {
        applies: |it| {
            let mut words = it.output.split([' ', '\n', '"', '\'', ':', '(', ')']);
            let names_queue = words.any(|word| Isolation::is_mail_queue(Path::new(word)));
            let is_denied = it.mentions(&["permission denied", "read-only", "no such file"]);
            it.runtime.has_no_new_privileges == Some(true)
                && (names_queue && is_denied || it.mentions(&["postdrop: "]))
        },
        remedy: failure_text::MAIL_REMEDY,
    },
    Rule {
        applies: |it| {
            it.failed_with(&[
                "sendmail: no such file",
                "sendmail: command not found",
                "sendmail: not found",
            ])
        },
        remedy: "Send the mail by SMTP. To run sendmail, the host needs a mail server, and the job isolate=False, \
                 setuid=True.",
    },
    Rule {
        applies: |it| it.reports(failure_text::TIMED_OUT),
        remedy: "If the job only needs longer, raise its timeout_secs.",
    },
    Rule {
        applies: |it| it.reports(failure_text::HEALTH_CHECK),
        remedy: "Make the program pass its health check, or correct the job's health_check_config. For a slow start, \
                 raise initial_interval_secs there.",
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
        remedy: MISSING_VARIABLE,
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
        remedy: "If that host name is meant to be another job, give that job expose=Expose('NAME', PORT), and \
                 connect to localhost:PORT.",
    },
    Rule {
        applies: |it| it.mentions(&["no such table", "undefinedtable"]),
        remedy: "The database has no schema yet. Run the command that creates it once with 'aurora run JOB -- COMMAND', \
                 or at every start, as in command='SETUP && exec SERVER'.",
    },
    Rule {
        applies: |it| it.mentions(&["sudo: "]),
        remedy: "Remove sudo from the command, and install packages on the host.",
    },
    Rule {
        applies: |it| {
            it.mentions(&[
                "docker.sock",
                "docker: command not found",
                "docker-compose: command not found",
            ])
        },
        remedy: "To run a container, write image='NAME:TAG' in the job instead of a docker command.",
    },
    Rule {
        applies: |it| it.mentions(&["connect to bus", "booted with systemd", "systemctl: "]),
        remedy: "aurora supervises the program itself. Use the unit's ExecStart as the job's command.",
    },
    Rule {
        applies: |it| it.mentions(&["exec format error"]),
        remedy: "Build the program for the host's system and processor. A script needs a first line such as \
                 #!/bin/sh.",
    },
    Rule {
        applies: |it| it.mentions(&["python: command not found"]),
        remedy: "Write python3 instead of python.",
    },
    Rule {
        applies: |it| it.mentions(&["externally-managed-environment"]),
        remedy: "Install packages into a virtual environment in the job's build, as 'aurora init' does.",
    },
    Rule {
        applies: |it| {
            it.is_plain() && it.runtime.files.is_empty() && (it.lacks_module() || it.lacks_file())
        },
        remedy: "The job uploads no files. If it needs those of your project, add files='.' to it, and use \
                 relative paths.",
    },
    Rule {
        applies: |it| {
            it.runtime.image_process.is_some() && (it.lacks_dependency() || it.lacks_file())
        },
        remedy: "Check the names in the job's command: it finds only what the image, the job's files and its build \
                 contain. Upload your project with files='.', and install dependencies with build='COMMAND'.",
    },
    Rule {
        applies: |it| it.lacks_file(),
        remedy: "If that file belongs to your project, correct its path, which is relative to the working directory, \
                 or add it to the job's files: 'aurora deploy --dry-run --list-files' lists them.",
    },
    Rule {
        applies: |it| it.is_plain() && it.lacks_dependency(),
        remedy: "Check the spelling of that name. If it is a dependency, install it on the host, or with \
                 build='COMMAND' in the job. A program of your project needs a path, as in ./serve.",
    },
    Rule {
        applies: |it| it.lacks_dependency(),
        remedy: "Check the spelling of that name. If it is a dependency, make the job's build install it, and run \
                 the installed program by its path, as in .venv/bin/python.",
    },
    Rule {
        applies: |it| {
            // A database or an SSH server denies access in the same words.
            let is_remote = it.mentions(&["denied for ", "denied to ", "(publickey"]);
            !is_remote
                && it.failed_with(&[
                    "permission denied",
                    "read-only file system",
                    "cannot create",
                    "mkdir",
                    "operation not permitted",
                ])
        },
        remedy: "A task cannot write everywhere. If it must write files, use a relative path, or add \
                 data='files' to the job and use {{data[files]}}, which is kept across deploys.",
    },
    Rule {
        applies: |it| it.mentions(&["connection refused", "econnrefused", "connect to server"]),
        remedy: "If the program connects to another job, give that job expose=Expose('NAME', PORT), list it earlier \
                 in jobs, and connect to localhost:PORT. 'aurora status' shows whether it runs.",
    },
    Rule {
        applies: |it| it.reports(failure_text::PORT_NOT_READY) && it.reports("refused"),
        remedy: "Make the server listen on $PORT, or on the target of its Expose. A worker that listens nowhere \
                 needs no expose. For a slow start, add ready_timeout_secs to the job's health check, as in \
                 health_check_config=HealthCheckConfig(ready_timeout_secs=300).",
    },
    Rule {
        applies: |it| it.reports(failure_text::PORT_NOT_READY),
        remedy: "If the output shows an error, correct that. Otherwise make the server respond with status 200 at the \
                 checked path, without a login or redirect, or add such a path to the port's Expose, as in \
                 Expose('http', 8000, check='/health'). For a slow start, set \
                 health_check_config=HealthCheckConfig(ready_timeout_secs=300).",
    },
    Rule {
        applies: |it| it.kind == JobUpdateFailureCause::NotReady,
        remedy: "If it only needs longer, deploy again with a higher --timeout. 'aurora doctor' reports problems of \
                 the hosts.",
    },
    Rule {
        applies: |it| it.exit.is_some() && it.output.is_empty(),
        remedy: "The command printed nothing. Remove any redirection of its output, or start it with 'set -x;' to \
                 see which step fails, and deploy again.",
    },
    Rule {
        applies: |it| it.has_failed_process,
        remedy: FAILED_PROCESS,
    },
];

/// Marks of the host's own remedies, which a guess from the output must not contradict: a phrase, or a job field.
const EXPLAINED: [&str; 6] = [
    failure_text::HIDDEN_PATH,
    failure_text::NO_INTERPRETER,
    failure_text::WRONG_LISTENER,
    "`ram`",
    "http=False",
    "isolate=False",
];

/// The remedy for a task that fits on no host.
const PLACEMENT: &str =
    "Compare the job's instances, resources and constraints with 'aurora host list'.";

/// Returns the remedy for a task that has failed a deploy, given the reported `cause` and the tail of its `output`.
pub(super) fn for_task(
    task: &ScheduledTask,
    kind: JobUpdateFailureCause,
    cause: &str,
    output: &str,
) -> Option<&'static str> {
    if EXPLAINED.iter().any(|it| cause.contains(it)) {
        return None;
    }
    if task.status == Some(ScheduleStatus::Pending) {
        return Some(PLACEMENT);
    }
    let last = task.task_events.last()?;
    let config = config_of(task)?;
    let runtime = config.runtime.as_ref()?;
    // A failed backup prints its own remedy.
    if runtime.backup.is_some() {
        return None;
    }
    let is_assigned = runtime.expose.first().is_some_and(|it| it.target.is_none());
    let evidence = Evidence {
        runtime,
        output: output.to_lowercase(),
        cause,
        kind,
        exit: last.exit_status,
        has_failed_process: last.failed_process.is_some()
            || kind == JobUpdateFailureCause::CrashLoop,
        has_finished: task.status == Some(ScheduleStatus::Finished),
        has_assigned_host_port: is_assigned && !has_private_network(config),
    };
    let rule = RULES.iter().find(|it| (it.applies)(&evidence))?;
    Some(rule.remedy)
}

/// Whether a remedy suggests that a variable is missing.
pub(super) fn suggests_variable(remedy: &str) -> bool {
    [MISSING_VARIABLE, FAILED_PROCESS, FAILED_BUILD].contains(&remedy)
}

/// Returns a remedy if `output` names a variable that is not `given`, and one of the `secrets` has the same name.
pub(super) fn for_unused_secret(
    output: &str,
    given: &[&str],
    secrets: &[String],
) -> Option<String> {
    let words = output.rsplit(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    let mut variables = words.filter(|it| !it.contains(char::is_lowercase) && !given.contains(it));
    variables.find_map(|variable| {
        let secret = secrets.iter().find(|it| it.replace('-', "_").eq_ignore_ascii_case(variable))?;
        Some(format!(
            "The secret {secret} exists, but a job or its Build gets it only with env={{'{variable}': Secret('{secret}')}}."
        ))
    })
}

/// Lowercase phrases in the output of package managers and compilers, each list with the remedy for the host.
const BUILD_RULES: &[(&[&str], &str)] = &[
    (
        &["a different python", "current python version"],
        "A dependency may need another version of Python, which the output above names. Install that on the hosts \
         and use it in the build, or use an image that has it, as in image='python:3.13'.",
    ),
    (
        &[
            "error code ebadengine",
            "err! code ebadengine",
            "engine \"node\" is incompatible",
            "requires node.js",
        ],
        "A dependency may need another version of Node.js, which the output above names. Install that on the hosts, \
         or use an image that has it, as in image='node:26'.",
    ),
    (
        &[
            ".h: no such file",
            "pg_config",
            "failed building wheel",
            "run curl-config",
            "pkg-config: not found",
            "gcc' failed: no such",
        ],
        "A dependency is compiled during the build. Install a compiler and the development package of the library \
         above on the hosts, or use an image that has them.",
    ),
];

/// Returns a remedy for a failed build, given the tail of its `output`.
pub(super) fn for_build(job: &JobConfiguration, output: &str) -> Option<&'static str> {
    let output = output.to_lowercase();
    for (phrases, remedy) in BUILD_RULES {
        if phrases.iter().any(|it| output.contains(it)) {
            return Some(remedy);
        }
    }
    let runtime = wire_runtime(job)?;
    let commands = runtime.builds().filter_map(|it| it.command.as_deref());
    let words = Vec::from_iter(commands.flat_map(str::split_whitespace));
    let runs = |programs: &[&str]| words.iter().any(|it| programs.contains(it));
    let is_on_host = runtime.image_process.is_none();
    let has_venv = words.iter().any(|it| it.contains("venv"));
    Some(if runs(&["sudo", "apt", "apt-get", "apk", "dnf", "yum"]) {
        "A build runs as the job's user. Install system packages on each host yourself, or use an image that has them."
    } else if runs(&["docker", "podman"]) {
        "aurora builds no images. Push yours to a registry, and write image='NAME:TAG' instead of build."
    } else if is_on_host && runs(&["pip", "pip3"]) && !has_venv {
        "Give pip a virtual environment: build='python3 -m venv .venv && .venv/bin/pip install -r requirements.txt', \
         with files='.'. Then run the programs in .venv/bin."
    } else {
        FAILED_BUILD
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_variable_is_matched_with_an_unused_secret() {
        let secrets = ["API_KEY", "db-password", "error"].map(str::to_owned);
        let advise = |output, given| for_unused_secret(output, given, &secrets).unwrap_or_default();
        assert!(advise("KeyError: 'API_KEY'", &[]).contains("{'API_KEY': Secret('API_KEY')}"));
        assert!(advise("DB_PASSWORD is not set", &[]).contains("Secret('db-password')"));
        assert_eq!(advise("API_KEY is wrong", &["API_KEY"]), "");
        assert_eq!(advise("an error in OTHER_API_KEY", &[]), "");
    }

    #[test]
    fn failed_build_names_what_the_host_lacks() {
        for (output, remedy) in [
            (
                "versions that require a different python version: 6.0",
                "of Python",
            ),
            ("npm error code EBADENGINE", "of Node.js"),
            (
                "fatal error: Python.h: No such file or directory",
                "development package",
            ),
        ] {
            let advice = for_build(&JobConfiguration::default(), output).unwrap();
            assert!(advice.contains(remedy), "{advice}");
        }
        assert_eq!(
            for_build(&JobConfiguration::default(), "syntax error"),
            None
        );
    }

    #[test]
    fn each_class_of_failure_has_a_remedy() {
        let runtime = RuntimeConfig::default();
        for (cause, exit, output, remedy) in [
            ("", Some(1), "anything", "Correct this error"),
            ("", Some(1), "", "printed nothing"),
            ("", Some(1), "permission denied", "data='files'"),
            (
                "",
                Some(1),
                "permission denied for schema a",
                "Correct this",
            ),
            (
                "",
                Some(1),
                "permission denied to create role",
                "Correct this",
            ),
            ("", Some(1), "permission denied (publickey)", "Correct this"),
            (
                "Port 'http' is not ready: 404",
                None,
                "no such file",
                "check=",
            ),
            (
                "Port 'http' is not ready: 403",
                None,
                "permission denied",
                "check=",
            ),
            (
                "Port 'http' is not ready: 500",
                None,
                "no such table: a",
                "no schema",
            ),
            ("", Some(126), "permission denied", "chmod +x"),
            ("", Some(127), "sh: 1: serve: not found", "./serve"),
            ("", Some(127), "./serve: no such file", "uploads no files"),
            ("", Some(127), "key: parameter null or not set", "env="),
            ("", Some(127), "/usr/sbin/sendmail: no such file", "SMTP"),
            ("", Some(127), "sh: 1: sendmail: not found", "SMTP"),
            ("any wording", None, "", "--timeout"),
            ("Failed health check! 500", None, "", "health_check_config"),
            ("Task timed out after 1s", None, "", "timeout_secs"),
            ("Cannot pull image 'a'", None, "", "name and tag"),
            ("Port 'http' is not ready: refused", None, "", "$PORT"),
            ("Port 'http' is not ready: 404", None, "", "check="),
        ] {
            let evidence = Evidence {
                runtime: &runtime,
                output: output.to_owned(),
                cause,
                kind: match exit {
                    Some(_) => JobUpdateFailureCause::TaskExited,
                    None => JobUpdateFailureCause::NotReady,
                },
                exit,
                has_failed_process: exit.is_some(),
                has_finished: false,
                has_assigned_host_port: false,
            };
            let rule = RULES.iter().find(|it| (it.applies)(&evidence)).unwrap();
            assert!(rule.remedy.contains(remedy), "{}", rule.remedy);
        }
    }
}
