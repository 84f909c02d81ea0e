//! Determines what the last word of a command line names, from the same tables that parse the line.

use crate::{admin, args};
use argh::{FlagInfoKind, Optionality};
use aurora_base::argv::{Arg, Table};
use std::collections::BTreeMap;

/// A kind of name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Cluster,
    /// `CLUSTER/ROLE`
    ClusterRole,
    CronJob,
    /// A job that has data directories, even if it was removed.
    DataJob,
    DataName,
    Environment,
    File,
    Host,
    Job,
    JobFile,
    /// A job's full key, one part at a time.
    Key,
    Role,
    /// `ROLE/ENV`
    Scope,
    Secret,
    Setting,
    Version,
}

/// The word to complete.
#[derive(Debug, Default)]
pub(super) struct Target {
    pub(super) kinds: &'static [Kind],
    pub(super) word: String,
    /// The earlier arguments and options, by name.
    pub(super) given: BTreeMap<String, String>,
}

/// The arguments that a command accepts.
struct Syntax {
    command: String,
    table: Table,
    positionals: Vec<&'static str>,
    /// The last positional argument, if it may be repeated.
    repeated: Option<&'static str>,
    path_options: Vec<&'static str>,
}

impl Syntax {
    /// Also returns the words after the command's name.
    fn of(line: &[String]) -> Option<(Self, &[String])> {
        let mut names = line
            .iter()
            .enumerate()
            .filter(|(_, it)| !it.starts_with('-'));
        if line.first()? == "admin" {
            let (at, name) = names.nth(1)?;
            let (table, positionals) = admin::syntax(name)?;
            let syntax = Self {
                command: "admin".to_owned(),
                table,
                positionals,
                repeated: None,
                path_options: vec!["filename", "post_drain_script"],
            };
            return Some((syntax, &line[at + 1..]));
        }
        let (mut level, mut path, mut rest) = (args::commands(), Vec::new(), line);
        while !level.commands.is_empty() {
            let (at, name) = names.next()?;
            level = level
                .commands
                .into_iter()
                .find(|it| it.name == name)?
                .command;
            path.push(level.name);
            rest = &line[at + 1..];
        }
        let last = level.positionals.last();
        let repeated = last
            .filter(|it| matches!(it.optionality, Optionality::Repeating | Optionality::Greedy));
        let paths = level.flags.iter().filter(|it| {
            matches!(
                it.kind,
                FlagInfoKind::Option {
                    arg_name: "file" | "path" | "pathname" | "repository"
                }
            )
        });
        let syntax = Self {
            command: args::long_path(&path).join(" "),
            table: args::table_of(&level, &[]),
            positionals: level.positionals.iter().map(|it| it.name).collect(),
            repeated: repeated.map(|it| it.name),
            path_options: paths.map(|it| it.long.trim_start_matches('-')).collect(),
        };
        Some((syntax, rest))
    }
}

impl Target {
    /// Returns `None` if the line is invalid.
    pub(super) fn of(line: &[String]) -> Option<Self> {
        let mut target = Self::default();
        let (syntax, rest) = Syntax::of(line)?;
        let (mut position, mut previous) = (0, None);
        for arg in syntax.table.parse(rest).ok()? {
            let (name, value) = match arg {
                Arg::Flag { index, value } => (syntax.table.flags[index].name.as_str(), value),
                Arg::Word(word) => {
                    let name = syntax.positionals.get(position).copied();
                    position += 1;
                    (name.or(syntax.repeated)?, word)
                }
            };
            target.kinds = if syntax.path_options.contains(&name) {
                &[Kind::File]
            } else {
                kinds(&syntax.command, name, position == 1)
            };
            target
                .given
                .extend(previous.replace((name.to_owned(), value)));
        }
        target.word = previous?.1;
        Some(target)
    }
}

/// Returns what an argument or option accepts. Numbers and free text have no completions.
fn kinds(command: &str, name: &str, is_first: bool) -> &'static [Kind] {
    use Kind as K;
    match (command, name) {
        ("admin", "job") | ("deploy", "job" | "rerun") => &[K::Job],
        ("admin", "role") => &[K::Role],
        ("cron deschedule" | "cron history" | "cron show" | "cron start", "jobspec") => {
            &[K::Key, K::CronJob]
        }
        ("data list" | "data move" | "data remove", "filter" | "job") => &[K::DataJob],
        ("data remove" | "data restore", "name") => &[K::DataName],
        ("deploy", "config_file") => &[K::JobFile, K::Job],
        ("job remove" | "job revert", "job") | (_, "file_or_job") => &[K::JobFile, K::Key, K::Job],
        ("setting set" | "setting unset", "name") => &[K::Setting],
        (_, "cluster") => &[K::Cluster],
        (_, "env" | "environment") => &[K::Environment],
        (_, "except" | "exclude_hosts" | "host" | "hosts" | "include_hosts") => &[K::Host],
        (
            _,
            "filter" | "from" | "instance" | "instance_spec" | "job" | "jobspec" | "key"
            | "task_instance",
        ) => &[K::Key, K::Job],
        (_, "jobspec config_file") if is_first => &[K::Key, K::Job],
        (_, "role") => &[K::ClusterRole],
        (_, "scope") => &[K::Scope],
        (_, "scope file") if is_first => &[K::File, K::Scope],
        (_, "secret") => &[K::Secret],
        (_, "source" | "source dest" | "target") => &[K::File, K::Key, K::Job],
        (_, "version") => &[K::Version],
        ("setting set", "value") | (_, "repository") => &[K::File],
        _ if name.ends_with("file") => &[K::File],
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::{Kind as K, *};

    #[test]
    fn each_argument_has_its_kind_of_name() {
        let cases: &[(&str, &[Kind])] = &[
            ("-v logs -n 5 w", &[K::Key, K::Job]),
            ("logs -n ", &[]),
            ("scale web ", &[]),
            ("stop web ", &[]),
            ("exec web -- ", &[]),
            ("revert web ", &[K::Version]),
            ("deploy ", &[K::JobFile, K::Job]),
            ("deploy a.aurora web ", &[K::Job]),
            ("job create web ", &[K::File]),
            ("restart web --config=", &[K::File]),
            ("update start ", &[K::Key, K::Job]),
            ("update start web ", &[K::File]),
            ("host drain --force ", &[K::Host]),
            ("host list ", &[]),
            ("doctor --cluster=w", &[K::Cluster]),
            ("data move db ", &[K::Host]),
            ("data remove db ", &[K::DataName]),
            ("secret set ", &[K::Secret]),
            ("secret set key ", &[]),
            ("setting unset ", &[K::Setting]),
            ("backup restore --from ", &[K::File]),
            ("admin host_drain --hosts=", &[K::Host]),
            ("admin query local ", &[K::Role]),
            ("unknown ", &[]),
        ];
        for (line, expected) in cases {
            let words = Vec::from_iter(line.split(' ').map(str::to_owned));
            assert_eq!(
                Target::of(&words).unwrap_or_default().kinds,
                *expected,
                "{line}"
            );
        }
    }
}
