//! Parses the command line: resolves the noun and verb, and normalizes options to the only spelling that argh
//! accepts.

use super::noun::{Aurora, Noun};
use super::task::separate_command;
use crate::exit::CommandError;
use argh::{ArgsInfo, CommandInfoWithArgs, FlagInfo, FlagInfoKind, FromArgs, Optionality};
use aurora_base::argv::{self, Arg, Arity, Flag, Table};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// A parsed command line.
#[derive(Debug, PartialEq)]
pub(crate) enum Invocation {
    /// A command to run.
    Run {
        noun: Box<Noun>,
        /// Whether to log debug messages.
        verbose: bool,
        /// Hooks to skip.
        skip_hooks: Option<String>,
        /// Whether to print JSON.
        json: bool,
        /// The noun and the verb, or only the name of a command without a verb, such as `deploy`.
        path: Vec<String>,
        /// The options and arguments as typed, by name.
        given: Map<String, Value>,
    },
    /// The help or version to print.
    Print(String),
}

/// Number of options that all commands share. They come before those of the command itself.
const SHARED: usize = 5;

/// The help for the shared options, which argh does not parse.
const SHARED_HELP: &str = "
  -v, --verbose     log debug messages
  --json            print JSON (alias: --write-json)
  --skip-hooks      comma-separated hooks to skip, or all";

/// The commands that the executable dispatches before the client parses its arguments. The first
/// constant is listed before the client's commands, the second after them.
const QUICKSTART_HELP: &str = "
  quickstart        Start a local cluster with a sample job.";
const PROGRAMS_HELP: &str = "
  admin             Manage quotas, maintenance and recovery (aurora_admin).
  scheduler         Run the scheduler daemon (aurora-scheduler).
  agent             Run the agent daemon (aurora-agent).
  log               Manage the replicated log (aurora-log).
  observer          Serve the task web UI of this host (thermos_observer).
  thermos           Inspect and run tasks on this host (thermos).";

fn shared_flags() -> Vec<Flag> {
    let flag = |name: &str, short, takes| Flag {
        short,
        ..Flag::new(name, takes)
    };
    vec![
        flag("help", Some('h'), Arity::Switch),
        flag("verbose", Some('v'), Arity::Switch),
        flag("skip-hooks", None, Arity::Value),
        flag("json", None, Arity::Switch),
        flag("write-json", None, Arity::Switch),
    ]
}

/// Parses a command line without the executable's name. `extra` lists additional options that every command accepts.
///
/// # Errors
///
/// Fails with exit status 2 if the command line is invalid.
pub(crate) fn read(args: &[String], extra: &[Flag]) -> Result<Invocation, CommandError> {
    let info = Aurora::get_args_info();
    let mut rest = args;
    let mut verbose = false;
    let mut path: Vec<&str> = Vec::new();
    let mut level = &info;
    while let Some((word, tail)) = rest.split_first() {
        if level.commands.is_empty() {
            break;
        }
        rest = tail;
        match word.as_str() {
            "-h" | "-help" | "--help" | "help" => return help(&path),
            "-v" | "--verbose" | "-verbose" => verbose = true,
            "--version" | "-version" if path.is_empty() => return Ok(Invocation::Print(version())),
            _ => {
                level = descend(level, &path, word)?;
                path.push(level.name);
            }
        }
    }
    if !level.commands.is_empty() {
        return if args.is_empty() {
            help(&path)
        } else {
            let usage = missing(level, &path);
            Err(CommandError::usage(usage))
        };
    }
    let table = table_of(level, extra);
    let rest = if path == ["task", "exec"] {
        separate_command(rest)
    } else {
        rest.to_vec()
    };
    let parsed = table.parse(&rest).map_err(|error| {
        let command = path.join(" ");
        CommandError::usage(format!(
            "aurora {command}: {error} (see aurora {command} --help)"
        ))
    });
    run(
        &path,
        level,
        &table,
        &deduplicate(level, &table, parsed?),
        verbose,
    )
}

fn requests_help(args: &[Arg]) -> bool {
    let help = |arg: &Arg| matches!(arg, Arg::Flag { index: 0, value } if value == "true");
    args.iter().any(help)
}

fn version() -> String {
    aurora_base::version::version().to_owned()
}

/// Finds the noun or verb called `word`.
fn descend<'i>(
    level: &'i CommandInfoWithArgs,
    path: &[&str],
    word: &str,
) -> Result<&'i CommandInfoWithArgs, CommandError> {
    let kind = if path.is_empty() { "noun" } else { "verb" };
    let found = level.commands.iter().find(|c| c.name == word);
    found.map(|c| &c.command).ok_or_else(|| {
        if word.starts_with('-') {
            return CommandError::usage(format!(
                "unknown option '{word}' (see {} --help)",
                program(path)
            ));
        }
        let names = level.commands.iter().map(|c| c.name);
        // The noun may be missing, as in `aurora create`.
        let mut nouns = level.commands.iter();
        let noun = nouns.find(|noun| noun.command.commands.iter().any(|verb| verb.name == word));
        let hint = match (noun, argv::nearest(word, names.clone())) {
            (Some(noun), _) => format!("did you mean 'aurora {} {word}'?", noun.name),
            (None, Some(near)) => format!("did you mean '{near}'?"),
            (None, None) => format!("choose from {}", names.collect::<Vec<_>>().join(", ")),
        };
        CommandError::usage(format!(
            "{}: unknown {kind} '{word}'; {hint}",
            program(path)
        ))
    })
}

fn program(path: &[&str]) -> String {
    std::iter::once("aurora")
        .chain(path.iter().copied())
        .collect::<Vec<_>>()
        .join(" ")
}

fn missing(level: &CommandInfoWithArgs, path: &[&str]) -> String {
    let kind = if path.is_empty() { "noun" } else { "verb" };
    let names: Vec<_> = level.commands.iter().map(|c| c.name).collect();
    format!(
        "{}: a {kind} is missing; choose from {}",
        program(path),
        names.join(", ")
    )
}

fn table_of(command: &CommandInfoWithArgs, extra: &[Flag]) -> Table {
    let mut flags = shared_flags();
    for flag in command.flags {
        let name = flag.long.trim_start_matches('-');
        if name != "help" {
            flags.push(Flag {
                name: name.to_owned(),
                short: flag.short,
                takes: match flag.kind {
                    FlagInfoKind::Switch => Arity::Switch,
                    FlagInfoKind::Option { .. } => Arity::Value,
                },
            });
        }
    }
    let is_new = |flag: &&Flag| !flags.iter().any(|own| own.name == flag.name);
    let extra: Vec<Flag> = extra.iter().filter(is_new).cloned().collect();
    flags.extend(extra);
    Table {
        flags,
        prefixes: true,
        switch_words: false,
    }
}

fn help(path: &[&str]) -> Result<Invocation, CommandError> {
    let args: Vec<&str> = path.iter().copied().chain(["--help"]).collect();
    match Aurora::from_args(&["aurora"], &args) {
        Err(exit) => {
            let mut text = exit.output.trim_end().to_owned();
            // Only commands accept the shared options; nouns list their verbs instead.
            if !text.contains("\nCommands:\n")
                && let Some(at) = text.find("\n  --help")
            {
                text.insert_str(at, SHARED_HELP);
            }
            if path.is_empty() {
                text = text
                    .replacen("\nCommands:", &format!("\nCommands:{QUICKSTART_HELP}"), 1)
                    .replacen("\n\nExamples:", &format!("{PROGRAMS_HELP}\n\nExamples:"), 1);
            }
            Ok(Invocation::Print(text))
        }
        Ok(_) => Ok(Invocation::Print(String::new())),
    }
}

/// Keeps the last value of an option that is given several times, unless it may be repeated.
fn deduplicate(level: &CommandInfoWithArgs, table: &Table, parsed: Vec<Arg>) -> Vec<Arg> {
    let repeats = |index: usize| {
        let name = &table.flags[index].name;
        let named = |long: &str| long.trim_start_matches('-') == name;
        let flag = level.flags.iter().find(|flag| named(flag.long));
        flag.is_some_and(|flag| flag.optionality == Optionality::Repeating)
    };
    let mut seen = BTreeSet::new();
    let mut kept: Vec<Arg> = parsed
        .into_iter()
        .rev()
        .filter(|arg| match arg {
            Arg::Flag { index, .. } => repeats(*index) || seen.insert(*index),
            Arg::Word(_) => true,
        })
        .collect();
    kept.reverse();
    kept
}

/// Passes the normalized command to argh: options first, then positional arguments.
fn run(
    path: &[&str],
    level: &CommandInfoWithArgs,
    table: &Table,
    parsed: &[Arg],
    verbose: bool,
) -> Result<Invocation, CommandError> {
    if requests_help(parsed) {
        return help(path);
    }
    let mut verbose = verbose;
    let mut skip_hooks = None;
    let mut json = false;
    let mut args: Vec<String> = path.iter().map(|&p| p.to_owned()).collect();
    let mut words = vec!["--".to_owned()];
    for arg in parsed {
        match arg {
            Arg::Flag { index: 0, .. } => {}
            Arg::Flag { index: 1, value } => verbose = value == "true",
            Arg::Flag { index: 2, value } => skip_hooks = Some(value.clone()),
            Arg::Flag {
                index: 3 | 4,
                value,
            } => json |= value == "true",
            Arg::Flag { index, value } => {
                debug_assert!(*index >= SHARED);
                let flag = &table.flags[*index];
                let is_own = |own: &FlagInfo<'_>| own.long.trim_start_matches('-') == flag.name;
                if !level.flags.iter().any(is_own) {
                    continue;
                }
                if flag.takes == Arity::Value {
                    args.extend([format!("--{}", flag.name), value.clone()]);
                } else if value == "true" {
                    args.push(format!("--{}", flag.name));
                }
            }
            Arg::Word(word) => words.push(word.clone()),
        }
    }
    args.append(&mut words);
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match Aurora::from_args(&["aurora"], &args) {
        Ok(Aurora {
            noun: Some(noun), ..
        }) => Ok(Invocation::Run {
            noun: Box::new(noun),
            verbose,
            skip_hooks,
            json,
            path: path.iter().map(|&part| part.to_owned()).collect(),
            given: given(level, table, parsed),
        }),
        Ok(_) => help(path),
        Err(exit) => {
            let command = path.join(" ");
            // argh's messages span several lines; ours are single-line.
            let message: Vec<&str> = exit.output.split_whitespace().collect();
            let message = message
                .join(" ")
                .replacen("Error parsing ", "cannot read ", 1);
            Err(CommandError::usage(format!(
                "aurora {command}: {message} (see aurora {command} --help)"
            )))
        }
    }
}

/// Returns options and arguments by name, with `-` replaced by `_`. Repeatable options become lists.
fn given(level: &CommandInfoWithArgs, table: &Table, parsed: &[Arg]) -> Map<String, Value> {
    let mut given = Map::new();
    // One argh positional can represent several arguments, with space-separated names.
    let positionals = level.positionals.iter();
    let mut positionals = positionals.flat_map(|it| it.name.split(' '));
    for arg in parsed {
        let (name, value, repeats) = match arg {
            Arg::Flag { index, value } => {
                let name = &table.flags[*index].name;
                let own = level.flags.iter();
                let mut own = own.filter(|flag| flag.long.trim_start_matches('-') == name);
                let repeats = own.any(|flag| flag.optionality == Optionality::Repeating);
                (name.replace('-', "_"), value, repeats)
            }
            Arg::Word(value) => match positionals.next() {
                Some(name) => (name.replace('-', "_"), value, false),
                None => continue,
            },
        };
        let value = Value::from(value.as_str());
        match given.get_mut(&name) {
            Some(Value::Array(values)) => values.push(value),
            _ if repeats => {
                given.insert(name, Value::Array(vec![value]));
            }
            _ => {
                given.insert(name, value);
            }
        }
    }
    given
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::args::{JobVerb, WaitUntil};
    use crate::exit::Exit;

    fn parse(line: &str) -> Result<Invocation, CommandError> {
        let args: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        read(&args, &[])
    }

    fn job(line: &str) -> JobVerb {
        match parse(line) {
            Ok(Invocation::Run { noun, .. }) => match *noun {
                Noun::Job(job) => job.verb,
                other => panic!("{other:?}"),
            },
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn options_parse_in_any_spelling_and_position() {
        let plain = job("job kill c/r/e/n/0-2 --batch-size 5 --no-batching --message why");
        for line in [
            "job kill --batch_size=5 c/r/e/n/0-2 --no-batching -m why",
            "job kill -batch-size 5 -no_batching -mwhy c/r/e/n/0-2",
            "job kill --batch=5 --no-b --mess=why c/r/e/n/0-2",
            "job kill c/r/e/n/0-2 --batch-size=1 --no-batching -m no --no-batching --batch-size=5 -m why",
        ] {
            assert_eq!(job(line), plain, "{line}");
        }
        let JobVerb::Create(create) =
            job("job create c/r/e/n x.aurora --bind a=b=c --bind=d= --wait-until=RUNNING")
        else {
            panic!("create");
        };
        assert_eq!(create.wait_until, WaitUntil::Running);
        assert_eq!(
            (create.bind[0].name.as_str(), create.bind[0].value.as_str()),
            ("a", "b=c")
        );
        assert_eq!(create.bind[1].value, "");
    }

    #[test]
    fn usage_errors_name_the_cause() {
        for (line, text) in [
            (
                "jobs list x",
                "aurora: unknown noun 'jobs'; did you mean 'job'?",
            ),
            (
                "create c/r/e/n x.aurora",
                "aurora: unknown noun 'create'; did you mean 'aurora job create'?",
            ),
            (
                "job kil x",
                "aurora job: unknown verb 'kil'; did you mean 'kill'?",
            ),
            (
                "job",
                "aurora job: a verb is missing; choose from create, status, list, inspect, kill, \
                     killall, restart, add, diff, open, plan, history, versions, revert, \
                     scale, stop, start, remove",
            ),
            (
                "job kill c/r/e/n --batchsize=3",
                "aurora job kill: unknown option '--batchsize'; did you \
              mean '--batch-size'? (see aurora job kill --help)",
            ),
            (
                "--frobnicate",
                "unknown option '--frobnicate' (see aurora --help)",
            ),
        ] {
            let error = parse(line).unwrap_err();
            assert_eq!(
                (error.exit, error.message.as_str()),
                (Exit::Usage, text),
                "{line}"
            );
        }
        for line in [
            "job create c/r/e/n",
            "job create c/r/e x.aurora",
            "job create c/r/e/n x.aurora --wait-until=SOON",
            "job create c/r/e/n x.aurora --bind=x",
            "job kill c/r/e/n/0 --batch-size=many",
        ] {
            assert_eq!(parse(line).unwrap_err().exit, Exit::Usage, "{line}");
        }
    }

    #[test]
    fn help_is_available_at_every_level() {
        for line in [
            "",
            "-h",
            "--help",
            "help",
            "job -h",
            "job create --help",
            "job create -h x",
            "cron start -h",
        ] {
            let Ok(Invocation::Print(text)) = parse(line) else {
                panic!("{line}");
            };
            assert!(text.contains("Usage: aurora"), "{line}: {text}");
        }
        let Ok(Invocation::Print(text)) = parse("job create -h") else {
            panic!("help");
        };
        assert!(
            text.contains("--wait-until") && text.contains("aurora job create"),
            "{text}"
        );
    }

    fn check_examples(command: &CommandInfoWithArgs, path: &[&str]) {
        for example in command.examples {
            let line = example.strip_prefix("aurora ").unwrap();
            let line = line.split(" < ").next().unwrap();
            match parse(line) {
                Ok(Invocation::Run { path: parsed, .. }) => assert_eq!(parsed[..path.len()], *path),
                other => assert_eq!(line, "quickstart", "{other:?}"),
            }
        }
        for child in &command.commands {
            check_examples(&child.command, &[path, &[child.name]].concat());
        }
    }

    #[test]
    fn help_examples_parse() {
        check_examples(&Aurora::get_args_info(), &[]);
    }

    #[test]
    fn shared_options_parse_in_any_position() {
        let line = "-v job list west --skip-hooks=all";
        let Ok(Invocation::Run {
            verbose,
            skip_hooks,
            ..
        }) = parse(line)
        else {
            panic!("{line}");
        };
        assert!(verbose && skip_hooks.as_deref() == Some("all"));
    }
}
