//! The command table and the command line parser.

use super::fail;
use crate::exit::{Exit, Outcome};
use aurora_base::argv::{Arg, Arity, Flag, Table, nearest};
use std::collections::BTreeMap;
use std::fmt::Write;

/// An option: long name, short name, arity and description.
type Opt = (&'static str, Option<char>, Arity, &'static str);

/// A command. Positional arguments in brackets are optional.
struct Command {
    name: &'static str,
    words: &'static [&'static str],
    options: &'static [Opt],
    summary: &'static str,
    /// The arguments of the example in the help.
    example: &'static str,
}

const fn value(name: &'static str, short: Option<char>, description: &'static str) -> Opt {
    (name, short, Arity::Value, description)
}

const fn switch(name: &'static str, short: Option<char>, description: &'static str) -> Opt {
    (name, short, Arity::Switch, description)
}

/// Options that every command accepts.
const SHARED: &[Opt] = &[
    switch("help", Some('h'), "show this help"),
    switch("v", Some('v'), "log debug messages"),
    switch("q", Some('q'), "log only errors"),
    switch(
        "bypass_leader_redirect",
        None,
        "use the scheduler in clusters.json even if it is not the leader",
    ),
    value("log_to_stderr", None, "ignored; accepted for compatibility"),
    value("log_dir", None, "ignored; accepted for compatibility"),
];

const HOSTS: [Opt; 2] = [
    value("filename", None, "file with one host per line"),
    value("hosts", None, "comma-separated hosts"),
];

const GROUPING: Opt = value(
    "grouping",
    None,
    "by_host to take hosts down one at a time (default), none for all together",
);

const MIN_COUNT: Opt = value(
    "min_job_instance_count",
    None,
    "ignore jobs with fewer instances (default: 10)",
);

const NO_OPTIONS: &[Opt] = &[];
const CLUSTER: &[&str] = &["cluster"];
const SLA: &[&str] = &["cluster", "percentage", "duration"];
const QUOTA: &[&str] = &["cluster", "role", "cpu", "ram", "disk"];

const COMMANDS: &[Command] = &[
    Command {
        name: "get_cluster_config",
        words: CLUSTER,
        options: &[
            switch("sh", None, "print shell variable assignments"),
            switch("export", None, "with --sh: export the variables"),
        ],
        summary: "Print the entry of a cluster in clusters.json.",
        example: "--sh local",
    },
    Command {
        name: "get_scheduler",
        words: CLUSTER,
        options: NO_OPTIONS,
        summary: "Print the URL of the leading scheduler.",
        example: "local",
    },
    Command {
        name: "host_activate",
        words: CLUSTER,
        options: &HOSTS,
        summary: "Return hosts to service.",
        example: "--hosts=host1,host2 local",
    },
    Command {
        name: "host_deactivate",
        words: CLUSTER,
        options: &HOSTS,
        summary: "Mark hosts for maintenance; they get tasks only if no other host fits.",
        example: "--hosts=host1,host2 local",
    },
    Command {
        name: "host_drain",
        words: CLUSTER,
        options: &[
            HOSTS[0],
            HOSTS[1],
            value(
                "post_drain_script",
                None,
                "executable to run for each drained host",
            ),
            GROUPING,
            value(
                "override_percentage",
                None,
                "percentage of instances that must stay up (default: 95)",
            ),
            value(
                "override_duration",
                None,
                "minimum uptime of those instances (default: 30m)",
            ),
            value(
                "override_reason",
                None,
                "reason for the override; specify all three override options together",
            ),
            value(
                "unsafe_hosts_file",
                None,
                "write the hosts that were not drained to this file",
            ),
        ],
        summary: "Drain hosts if enough instances stay up (deprecated: use sla_host_drain).",
        example: "--hosts=host1 local",
    },
    Command {
        name: "host_status",
        words: CLUSTER,
        options: &HOSTS,
        summary: "Show the maintenance mode of hosts.",
        example: "--hosts=host1,host2 local",
    },
    Command {
        name: "increase_quota",
        words: QUOTA,
        options: NO_OPTIONS,
        summary: "Increase the quota of a role.",
        example: "local shop 2 4GB 10GB",
    },
    Command {
        name: "prune_tasks",
        words: CLUSTER,
        options: &[
            value(
                "states",
                None,
                "comma-separated task states (default: all terminal states)",
            ),
            value("role", None, "prune only tasks of this role"),
            value("env", None, "prune only tasks of this environment"),
            value("limit", None, "maximum number of tasks to prune"),
        ],
        summary: "Delete terminal tasks from the history.",
        example: "--role=shop --states=FAILED,LOST local",
    },
    Command {
        name: "query",
        words: &["cluster", "[role]", "[job]"],
        options: &[
            switch(
                "force",
                None,
                "allow expensive queries: without a role or job, or for inactive states",
            ),
            value("shards", None, "comma-separated instance numbers"),
            value(
                "states",
                None,
                "comma-separated task states (default: RUNNING)",
            ),
            value(
                "listformat",
                Some('l'),
                "output format of a task, with %key% placeholders",
            ),
        ],
        summary: "List tasks.",
        example: "--listformat=%taskId%,%slaveHost% local shop web",
    },
    Command {
        name: "reconcile_tasks",
        words: CLUSTER,
        options: &[
            value("type", Some('t'), "explicit (default) or implicit"),
            value(
                "batch_size",
                Some('b'),
                "batch size of an explicit reconciliation",
            ),
        ],
        summary: "Start task reconciliation between the scheduler and the agents.",
        example: "--type=implicit local",
    },
    Command {
        name: "scheduler_backup_now",
        words: CLUSTER,
        options: NO_OPTIONS,
        summary: "Write a backup.",
        example: "local",
    },
    Command {
        name: "scheduler_commit_recovery",
        words: CLUSTER,
        options: NO_OPTIONS,
        summary: "Replace the cluster state with the staged backup.",
        example: "local",
    },
    Command {
        name: "scheduler_delete_recovery_tasks",
        words: &["cluster", "task_ids"],
        options: NO_OPTIONS,
        summary: "Remove a comma-separated list of tasks from the staged backup.",
        example: "local TASK_ID,TASK_ID",
    },
    Command {
        name: "scheduler_list_backups",
        words: CLUSTER,
        options: NO_OPTIONS,
        summary: "List the available backups.",
        example: "local",
    },
    Command {
        name: "scheduler_print_recovery_tasks",
        words: CLUSTER,
        options: NO_OPTIONS,
        summary: "List the active tasks of the staged backup.",
        example: "local",
    },
    Command {
        name: "scheduler_restore",
        words: &["cluster", "backup_id"],
        options: &[switch("yes", Some('y'), "do not prompt for confirmation")],
        summary: "Show the effect of a backup, prompt for confirmation and restore it.",
        example: "local BACKUP_ID",
    },
    Command {
        name: "scheduler_snapshot",
        words: CLUSTER,
        options: NO_OPTIONS,
        summary: "Write a snapshot and wait for it to complete.",
        example: "local",
    },
    Command {
        name: "scheduler_stage_recovery",
        words: &["cluster", "backup_id"],
        options: NO_OPTIONS,
        summary: "Stage a backup for inspection and recovery.",
        example: "local BACKUP_ID",
    },
    Command {
        name: "scheduler_unload_recovery",
        words: CLUSTER,
        options: NO_OPTIONS,
        summary: "Discard the staged backup.",
        example: "local",
    },
    Command {
        name: "set_quota",
        words: QUOTA,
        options: NO_OPTIONS,
        summary: "Set the quota of a role.",
        example: "local shop 8 16GB 100GB",
    },
    Command {
        name: "sla_host_drain",
        words: CLUSTER,
        options: &[
            HOSTS[0],
            HOSTS[1],
            value(
                "default_percentage",
                None,
                "percentage of instances that must stay up in jobs without sla_policy (default: 95)",
            ),
            value(
                "default_duration",
                None,
                "minimum uptime of those instances (default: 30m)",
            ),
            value(
                "force_drain_timeout",
                None,
                "ignore SLA policies after this timeout (default: 7d)",
            ),
        ],
        summary: "Start draining hosts within the jobs' SLA policies, without waiting.",
        example: "--hosts=host1 --force_drain_timeout=2h local",
    },
    Command {
        name: "sla_list_safe_domain",
        words: SLA,
        options: &[
            value("exclude_file", Some('X'), "file of hosts to exclude"),
            value(
                "exclude_hosts",
                Some('x'),
                "comma-separated hosts to exclude",
            ),
            GROUPING,
            value(
                "include_file",
                Some('I'),
                "file of the only hosts to consider",
            ),
            value(
                "include_hosts",
                Some('i'),
                "comma-separated list of the only hosts to consider",
            ),
            switch("list_jobs", Some('l'), "also list the affected jobs"),
            MIN_COUNT,
            value(
                "override_file",
                Some('o'),
                "file of per-job SLAs, one JOB PERCENTAGE DURATION per line",
            ),
        ],
        summary: "List hosts that can be taken down without violating an SLA.",
        example: "--list_jobs local 95 30m",
    },
    Command {
        name: "sla_probe_hosts",
        words: SLA,
        options: &[HOSTS[0], HOSTS[1], GROUPING, MIN_COUNT],
        summary: "Show the SLA impact of taking hosts down.",
        example: "--hosts=host1,host2 local 95 30m",
    },
];

/// A parsed command line.
pub(super) enum Invocation {
    Run(ParsedCommand),
    Print { text: String, exit: Exit },
}

/// A command with its arguments.
pub(super) struct ParsedCommand {
    pub(super) command: &'static str,
    words: Vec<String>,
    options: BTreeMap<&'static str, String>,
}

impl ParsedCommand {
    /// Returns a positional argument, or an empty string if it was omitted.
    pub(super) fn word(&self, index: usize) -> &str {
        self.words.get(index).map_or("", String::as_str)
    }

    /// Returns an option's value.
    pub(super) fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    pub(super) fn is_on(&self, name: &str) -> bool {
        self.option(name) == Some("true")
    }

    /// Returns an option's value as a number.
    pub(super) fn number<T: std::str::FromStr>(&self, name: &str) -> Outcome<Option<T>> {
        let Some(text) = self.option(name) else {
            return Ok(None);
        };
        let number = text.parse().map(Some);
        number.map_err(|_| fail(format!("--{name}={text}: expected a number")))
    }
}

/// Parses a command line without the executable's name.
pub(super) fn read(args: &[String]) -> Outcome<Invocation> {
    // Shared options may precede the command.
    let first = args.iter().position(|arg| !arg.starts_with('-'));
    let Some(first) = first else {
        return match args
            .iter()
            .find(|arg| arg.as_str() != "-h" && arg.as_str() != "--help")
        {
            None => Ok(print(usage(), Exit::Ok)),
            Some(option) => Err(fail(format!(
                "{option}: a command is missing; see aurora_admin help"
            ))),
        };
    };
    let mut rest = args.to_vec();
    let name = rest.remove(first);
    if name == "help" {
        return Ok(match rest.first() {
            None => print(usage(), Exit::Ok),
            Some(command) => match find(command) {
                Some(command) => print(help(command), Exit::Ok),
                None => print(format!("Subcommand {command} not found."), Exit::Failure),
            },
        });
    }
    let Some(command) = find(&name) else {
        let names = COMMANDS.iter().map(|command| command.name);
        let hint = nearest(&name, names).map(|name| format!("; did you mean {name}?"));
        let hint = hint.unwrap_or_default();
        return Err(fail(format!(
            "unknown command {name}{hint} (see aurora_admin help)"
        )));
    };
    given(command, &rest)
}

fn table_of(command: &Command) -> Table {
    let all = SHARED.iter().chain(command.options);
    let flags = all.map(|(name, short, takes, _)| Flag {
        short: *short,
        ..Flag::new(name, *takes)
    });
    Table {
        flags: flags.collect(),
        prefixes: true,
        switch_words: false,
    }
}

/// Returns the options of a command, and the names of its positional arguments.
pub(crate) fn syntax(name: &str) -> Option<(Table, Vec<&'static str>)> {
    let command = find(name)?;
    let words = command.words.iter().map(|it| it.trim_matches(['[', ']']));
    Some((table_of(command), words.collect()))
}

fn given(command: &'static Command, args: &[String]) -> Outcome<Invocation> {
    let all: Vec<&Opt> = SHARED.iter().chain(command.options).collect();
    let parsed = table_of(command).parse(args);
    let parsed = parsed.map_err(|error| fail(format!("{}: {error}", command.name)))?;
    let (mut words, mut options) = (Vec::new(), BTreeMap::new());
    for arg in parsed {
        match arg {
            Arg::Flag { index, value } => {
                options.insert(all[index].0, value);
            }
            Arg::Word(word) => words.push(word),
        }
    }
    let given = ParsedCommand {
        command: command.name,
        words,
        options,
    };
    if given.is_on("help") {
        return Ok(print(help(command), Exit::Ok));
    }
    let required = command.words.iter().filter(|word| !word.starts_with('['));
    if !(required.count()..=command.words.len()).contains(&given.words.len()) {
        return Err(fail(format!("Usage: {}", line(command))));
    }
    Ok(Invocation::Run(given))
}

fn print(text: String, exit: Exit) -> Invocation {
    Invocation::Print { text, exit }
}

fn find(name: &str) -> Option<&'static Command> {
    let plain = name.replace('-', "_");
    COMMANDS.iter().find(|command| command.name == plain)
}

fn line(command: &Command) -> String {
    let options = if command.options.is_empty() {
        ""
    } else {
        " [options]"
    };
    format!(
        "aurora_admin {}{options} {}",
        command.name,
        command.words.join(" ")
    )
}

fn usage() -> String {
    let mut text = "Usage: aurora_admin COMMAND [options] ...\n\n\
                    Manage the quotas, host maintenance, backups and recovery of a cluster.\n\nCommands:\n"
        .to_owned();
    for command in COMMANDS {
        let row = writeln!(text, "  {:<32} {}", command.name, command.summary);
        row.expect("writing to a string cannot fail");
    }
    text.push_str(
        "\nExamples:\n  aurora_admin set_quota local shop 8 16GB 100GB\n\n\
         Notes:\n  Run 'aurora_admin help COMMAND' for the options and an example of a command.",
    );
    text
}

fn help(command: &Command) -> String {
    let mut text = format!(
        "Usage: {}\n\n{}\n\nOptions:",
        line(command),
        command.summary
    );
    for (name, short, takes, description) in command.options.iter().chain(SHARED) {
        let short = short
            .map(|letter| format!("-{letter}, "))
            .unwrap_or_default();
        let value = match takes {
            Arity::Value => "=VALUE",
            Arity::Switch => "",
        };
        let spelled = format!("{short}--{name}{value}");
        let row = write!(text, "\n  {spelled:<32} {description}");
        row.expect("writing to a string cannot fail");
    }
    let Command { name, example, .. } = command;
    format!("{text}\n\nExamples:\n  aurora_admin {name} {example}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_examples_parse() {
        for Command { name, example, .. } in COMMANDS {
            let line = format!("{name} {example}");
            let args: Vec<String> = line.split(' ').map(str::to_owned).collect();
            assert!(matches!(read(&args), Ok(Invocation::Run(_))), "{line}");
        }
    }
}
