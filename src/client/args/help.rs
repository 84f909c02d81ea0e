//! Help texts and usage errors, adapted from those of argh.

use super::noun::Aurora;
use super::spelling::{TOP_LEVEL_VERBS, commands, long_path, program};
use crate::exit::{CommandError, Exit, Outcome};
use argh::{CommandInfoWithArgs, FromArgs};

/// The help for the shared options, which argh does not parse.
const SHARED_OPTIONS: &str = "
  -v, --verbose     log debug messages
  --json            print JSON (alias: --write-json)
  --skip-hooks      comma-separated hooks to skip, or all";

/// The sections of the top-level help, and their commands.
const GROUPS: [(&str, &str); 5] = [
    ("Deployment", "quickstart init secret deploy status ui"),
    (
        "Job",
        "logs exec run restart stop start scale revert remove",
    ),
    ("Cluster", "doctor host setting edge data backup"),
    ("Server", "scheduler agent log"),
    (
        "Apache Aurora",
        "job task update cron config quota sla admin observer thermos",
    ),
];

/// The commands that the executable dispatches before the client parses its arguments.
const PROGRAMS: [(&str, &str); 7] = [
    ("quickstart", "Start a local cluster with a sample job."),
    (
        "admin",
        "Manage quotas, maintenance and recovery (aurora_admin).",
    ),
    ("scheduler", "Run the scheduler daemon (aurora-scheduler)."),
    ("agent", "Run the agent daemon (aurora-agent)."),
    ("log", "Manage the replicated log (aurora-log)."),
    (
        "observer",
        "Serve the task web UI of this host (thermos_observer).",
    ),
    ("thermos", "Inspect and run tasks on this host (thermos)."),
];

/// The line width of argh's help.
const COLUMNS: usize = 80;

/// The error of a command that the client-only binary lacks.
pub(crate) fn needs_server(command: &str) -> CommandError {
    let message = format!(
        "\"aurora {command}\" is not part of this client-only installation. Run it on a Linux host that has the \
         Aurora packages. To use that host's cluster from here, set scheduler_uri to ssh://USER@HOST in \
         ~/.aurora/clusters.json."
    );
    CommandError::new(Exit::InvalidCommand, message)
}

/// Fails if `args` name one of [`PROGRAMS`], which an executable that has it would have dispatched.
pub(crate) fn reject_server_program(args: &[String]) -> Outcome<()> {
    let is_help = args.first().is_some_and(|it| it == "help");
    match args.get(usize::from(is_help)) {
        Some(word) if PROGRAMS.iter().any(|it| it.0 == word) => Err(needs_server(word)),
        _ => Ok(()),
    }
}

/// Returns the help of a command.
pub(super) fn text(path: &[&str]) -> String {
    let long = long_path(path);
    let exit = Aurora::from_args(&["aurora"], &[&long[..], &["--help"]].concat()).err();
    let text = exit.map(|it| it.output).unwrap_or_default();
    let mut text = text.trim_end().replace(&program(&long), &program(path));
    if path == ["deploy"] {
        // argh allows only the last argument to be optional.
        text = text.replacen("<config_file>", "[<config_file>]", 1);
    }
    if long == ["job", "revert"] {
        text = text.replacen("<job>", "[<job>]", 1);
    }
    match (text.find("\nCommands:\n"), text.find("\nExamples:\n")) {
        (Some(start), Some(end)) if path.is_empty() => text.replace_range(start..end, &groups()),
        // Only commands accept the shared options; nouns list their verbs instead.
        (Some(_), _) => {}
        (None, _) => text = text.replacen("\n  --help", &format!("{SHARED_OPTIONS}\n  --help"), 1),
    }
    text
}

fn groups() -> String {
    let own = commands().commands.into_iter();
    let all = Vec::from_iter(
        own.map(|it| (it.name, it.command.description))
            .chain(PROGRAMS),
    );
    let mut lines = Vec::new();
    for (heading, names) in GROUPS {
        lines.push(format!("\n{heading} commands:"));
        for (name, description) in names
            .split(' ')
            .filter_map(|name| all.iter().find(|it| it.0 == name))
        {
            let start = |name: &str| format!("  {name:17}");
            let mut line = start(name);
            for word in description.split_whitespace() {
                if line.len() + word.len() >= COLUMNS {
                    lines.push(std::mem::replace(&mut line, start("")));
                }
                line.extend([" ", word]);
            }
            lines.push(line);
        }
    }
    lines.join("\n") + "\n"
}

/// Returns the lines that end a usage error: the examples of the command, in their shortest form.
pub(super) fn examples(command: &CommandInfoWithArgs) -> String {
    let mut text = format!("\nExamples:\n  {}", command.examples.join("\n  "));
    for [noun, verb] in TOP_LEVEL_VERBS {
        text = text.replace(&program(&[noun, verb]), &program(&[verb]));
    }
    text
}

/// Describes the option that an error quotes, or else lists all arguments and options.
pub(super) fn options(command: &CommandInfoWithArgs, error: &str) -> String {
    let flags = || command.flags.iter().filter(|it| !it.hidden);
    if let Some(flag) = flags().find(|it| error.contains(&format!("'{}'", it.long))) {
        return format!("\n{}: {}", flag.long, flag.description);
    }
    let arguments = command.positionals.iter().filter(|it| !it.hidden);
    let mut arguments = Vec::from_iter(arguments.map(|it| it.description));
    if arguments.is_empty() {
        arguments.push("none");
    }
    let names = Vec::from_iter(flags().map(|it| it.long));
    format!(
        "\nArguments: {}\nOptions: {}",
        arguments.join("; "),
        names.join(" ")
    )
}

/// Rewrites an error of argh as one line without the names of fields.
pub(super) fn parse_error(output: &str, command: &CommandInfoWithArgs) -> String {
    let text = Vec::from_iter(output.split_whitespace()).join(" ");
    let text = text.replace("invalid digit found in string", "expected a whole number");
    if let Some(names) = text.strip_prefix("Required positional arguments not provided: ")
        && let Some(first) = command
            .positionals
            .iter()
            .find(|it| names.split(' ').next() == Some(it.name))
    {
        return format!("missing argument: {}", first.description);
    }
    if text.starts_with("Error parsing positional")
        && let Some((_, rest)) = text.split_once(" with value ")
    {
        return match rest.split_once(": ") {
            Some((value, reason)) if reason.contains(value) => reason.to_owned(),
            _ => format!("invalid argument {rest}"),
        };
    }
    text.replacen("Error parsing ", "cannot read ", 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_command_is_in_one_group() {
        let help = groups();
        for command in commands().commands {
            let name = command.name;
            assert_eq!(help.matches(&format!("\n  {name} ")).count(), 1, "{name}");
        }
    }
}
