//! Parses the command line: resolves the noun and verb, and normalizes options to the only spelling that argh
//! accepts.

use super::noun::{Aurora, Noun};
use super::task::separate_command;
use super::{default_file, equivalents, help};
use crate::exit::{CommandError, Outcome};
use argh::{ArgsInfo, CommandInfoWithArgs, FlagInfo, FlagInfoKind, FromArgs, Optionality};
use aurora_base::argv::{self, Arg, ArgvError, Arity, Flag, Table};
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

/// The verbs that also exist at the top level, with their nouns.
pub(super) const TOP_LEVEL_VERBS: [[&str; 2]; 8] = [
    ["task", "logs"],
    ["task", "exec"],
    ["job", "restart"],
    ["job", "stop"],
    ["job", "start"],
    ["job", "scale"],
    ["job", "revert"],
    ["job", "remove"],
];

/// Returns the path of a command with the noun that a top-level verb omits.
pub(crate) fn long_path<'p>(path: &[&'p str]) -> Vec<&'p str> {
    let found = TOP_LEVEL_VERBS.iter().find(|[_, verb]| path == [*verb]);
    found.map_or_else(|| path.to_vec(), |it| it.to_vec())
}

/// Like [`long_path`], for a whole command line.
pub(crate) fn long_form(args: &[String]) -> Vec<String> {
    let mut long = args.to_vec();
    if let Some(at) = args.iter().position(|it| !it.starts_with('-')) {
        long.splice(
            at..=at,
            long_path(&[&args[at]]).into_iter().map(str::to_owned),
        );
    }
    long
}

/// Returns the tree of commands, including the top-level verbs.
pub(crate) fn commands() -> CommandInfoWithArgs {
    let mut root = Aurora::get_args_info();
    for [noun, verb] in TOP_LEVEL_VERBS {
        let nouns = root.commands.iter().filter(|it| it.name == noun);
        let found = nouns
            .flat_map(|it| &it.command.commands)
            .find(|it| it.name == verb)
            .cloned();
        root.commands.extend(found);
    }
    root
}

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
pub(crate) fn read(args: &[String], extra: &[Flag]) -> Outcome<Invocation> {
    let info = commands();
    let mut rest = args;
    let (mut verbose, mut wants_help) = (false, false);
    let mut path: Vec<&str> = Vec::new();
    let mut level = &info;
    while let Some((word, tail)) = rest.split_first() {
        if level.commands.is_empty() {
            break;
        }
        rest = tail;
        match word.as_str() {
            "-h" | "-help" | "--help" => return Ok(help(&path)),
            "help" => wants_help = true,
            "-v" | "--verbose" | "-verbose" => verbose = true,
            "--version" | "-version" if path.is_empty() => return Ok(Invocation::Print(version())),
            _ => {
                level = descend(level, &path, word)?;
                path.push(level.name);
            }
        }
    }
    if wants_help || args.is_empty() {
        return Ok(help(&path));
    }
    if !level.commands.is_empty() {
        let examples = help::examples(level);
        return Err(CommandError::usage(format!(
            "{}{examples}",
            missing(level, &path)
        )));
    }
    let table = table_of(level, extra);
    let rest = if long_path(&path) == ["task", "exec"] || path == ["run"] {
        separate_command(rest)
    } else if matches!(path[..], ["setting", "set" | "unset"]) {
        super::setting::without_dashes(&table, rest)
    } else {
        rest.to_vec()
    };
    let advise = |mut error: CommandError| {
        error.message += &match equivalents::of_arguments(&path, &rest) {
            Some(remedy) => format!("\n{remedy}"),
            None => help::examples(level),
        };
        error
    };
    let parsed = table
        .parse(&rest)
        .map_err(|error| advise(option_error(level, &path, &error)));
    let mut parsed = deduplicate(level, &table, parsed?);
    if requests_help(&parsed) {
        return Ok(help(&path));
    }
    if path == ["deploy"] {
        default_file::insert(&mut parsed)?;
    }
    if long_path(&path) == ["job", "revert"] && !parsed.iter().any(|it| matches!(it, Arg::Word(_)))
    {
        let file = default_file::find("Specify the job to revert, or a job file.")?;
        parsed.insert(0, Arg::Word(file));
    }
    run(&path, level, &table, &parsed, verbose).map_err(advise)
}

fn option_error(level: &CommandInfoWithArgs, path: &[&str], error: &ArgvError) -> CommandError {
    if let ArgvError::Unknown { typed, .. } = error
        && let Some(remedy) = equivalents::of_word(path, typed)
    {
        return usage_error(path, &format!("unknown option '{typed}'; {remedy}"));
    }
    let mut usage = usage_error(path, &error.to_string());
    usage.message += &help::options(level, &error.to_string());
    usage
}

fn usage_error(path: &[&str], message: &str) -> CommandError {
    let command = program(path);
    CommandError::usage(format!("{command}: {message} (see {command} --help)"))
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
) -> Outcome<&'i CommandInfoWithArgs> {
    let kind = if path.is_empty() { "command" } else { "verb" };
    let found = level.commands.iter().find(|c| c.name == word);
    found.map(|c| &c.command).ok_or_else(|| {
        let command = program(path);
        CommandError::usage(if word.starts_with('-') {
            let examples = help::examples(level);
            format!("unknown option '{word}' (see {command} --help)\nOptions follow the {kind}.{examples}")
        } else {
            let hint = suggest(level, path, word);
            format!("{command}: unknown {kind} '{word}'; {hint}")
        })
    })
}

/// Returns the remedy for an unknown noun or verb. A guess comes with its description, so that a wrong one is evident.
fn suggest(level: &CommandInfoWithArgs, path: &[&str], word: &str) -> String {
    if let Some(remedy) = equivalents::of_word(path, word) {
        return remedy.to_owned();
    }
    let guess = |name: &str, command: &CommandInfoWithArgs| {
        let examples = help::examples(command);
        format!("did you mean '{name}'?\n{}{examples}", command.description)
    };
    // The noun may be missing, as in `aurora create`.
    for noun in &level.commands {
        if let Some(verb) = noun.command.commands.iter().find(|it| it.name == word) {
            return guess(&program(&[noun.name, word]), &verb.command);
        }
    }
    let names = Vec::from_iter(level.commands.iter().map(|it| it.name));
    let near = argv::nearest(word, names.iter().copied());
    match level.commands.iter().find(|it| Some(it.name) == near) {
        Some(near) => guess(near.name, &near.command),
        None => format!("choose from {}{}", names.join(", "), help::examples(level)),
    }
}

pub(super) fn program(path: &[&str]) -> String {
    std::iter::once("aurora")
        .chain(path.iter().copied())
        .collect::<Vec<_>>()
        .join(" ")
}

fn missing(level: &CommandInfoWithArgs, path: &[&str]) -> String {
    let kind = if path.is_empty() { "command" } else { "verb" };
    let names: Vec<_> = level.commands.iter().map(|c| c.name).collect();
    format!(
        "{}: a {kind} is missing; choose from {}",
        program(path),
        names.join(", ")
    )
}

pub(crate) fn table_of(command: &CommandInfoWithArgs, extra: &[Flag]) -> Table {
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

fn help(path: &[&str]) -> Invocation {
    Invocation::Print(help::text(path))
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
) -> Outcome<Invocation> {
    let long = Vec::from_iter(long_path(path).into_iter().map(str::to_owned));
    let mut verbose = verbose;
    let mut skip_hooks = None;
    let mut json = false;
    let mut args = long.clone();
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
            path: long,
            given: given(level, table, parsed),
        }),
        Ok(_) => Ok(help(path)),
        Err(exit) => {
            let mut usage = usage_error(path, &help::parse_error(&exit.output, level));
            usage.message += &help::options(level, &exit.output);
            Err(usage)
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

    fn parse(line: &str) -> Outcome<Invocation> {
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
                "aurora: unknown command 'jobs'; did you mean 'job'?",
            ),
            (
                "create c/r/e/n x.aurora",
                "aurora: unknown command 'create'; did you mean 'aurora job create'?",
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
                (error.exit, error.message.lines().next().unwrap()),
                (Exit::Usage, text),
                "{line}"
            );
        }
        for line in [
            "job create c/r/e/n",
            "job create e/n x.aurora",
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

    #[test]
    fn top_level_verbs_equal_their_long_forms() {
        for (noun, line) in [
            ("task", "exec web ls -l"),
            ("task", "logs -f web"),
            ("job", "scale web 2"),
        ] {
            assert_eq!(
                parse(line).unwrap(),
                parse(&format!("{noun} {line}")).unwrap()
            );
        }
        for command in ["deploy", "job", "job stop", "stop"] {
            let expected = parse(&format!("{command} --help")).unwrap();
            assert_eq!(parse(&format!("help {command}")).unwrap(), expected);
        }
    }

    fn check_examples(command: &CommandInfoWithArgs, path: &[&str]) {
        // Every command needs examples, because its usage errors end with them.
        assert!(!command.examples.is_empty(), "{path:?}");
        for example in command.examples {
            let line = example.strip_prefix("aurora ").unwrap();
            let line = line.split(" < ").next().unwrap();
            match parse(line) {
                Ok(Invocation::Run { path: parsed, .. }) => assert_eq!(parsed[..path.len()], *path),
                Err(error) if line == "deploy" => assert!(error.message.contains("aurora init")),
                Err(error) if line == "job revert" => assert!(error.message.contains("job file")),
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
