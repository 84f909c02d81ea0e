//! `thermos`: inspects this host's tasks without the agent and runs standalone tasks, like upstream's tool.

mod args;
mod run;

use super::exit::{FAILED, OK};
use args::CommandLine;
use aurora_agent::observe::report::{Tasks, records};
use aurora_base::terminal::{Escaping, escape_line};
use regex_lite::Regex;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;

const HELP: &str = "\
Usage: thermos [options] command [arguments]

Inspect the tasks of this host, or run a task without a scheduler.

Commands:
  status [task...]          List tasks.
  read task-or-checkpoint   Show the history of a task.
  tail task [process]       Stream the output of a process.
  kill task...              Kill tasks.
  run file                  Run a task that a job file defines or exports, and wait for it to terminate.
  simplerun [--] command    Run a command as a task.
  inspect file              Print the resolved configuration of a task in a job file.

Options:
  --mesos-root=PATH         the agent's work directory, or a parent of it (default: /var/lib/aurora/agent)
  --root=PATH               directory of standalone tasks (default: /var/lib/thermos for root, otherwise
                            ~/.aurora/thermos)
  --verbosity=LEVEL         status: level of detail, from 0 to 3
  --only=STATE              status: list only active or only finished tasks
  --simple                  read: print the raw records of a checkpoint file
  --stderr                  tail: stream stderr instead of stdout
  --task=NAME               run, inspect: the task to use if the file has several
  --json                    run, inspect: read the file as JSON
  -E, --environment=NAME=VALUE
                            run, simplerun, inspect: bind the template variable {{NAME}}
  -P, --port=NAME:PORT      run, simplerun: assign a port to {{thermos.ports[NAME]}}
  --user=USER               run, simplerun: run as this user; requires root
  --task_id=ID              run, simplerun: the task ID (default: the task name and a timestamp)
  --sandbox=PATH            run, simplerun: the sandbox (default: a new directory)
  --daemon                  run, simplerun: return as soon as the task has started
  --name=NAME               simplerun: the task name

Examples:
  thermos status --verbosity=2 --only=active
  thermos read TASK_ID
  thermos tail --stderr TASK_ID web
  thermos kill TASK_ID
  thermos run --task=web -P http:8080 shop.aurora
  thermos simplerun -- sleep 60
  thermos inspect --task=web shop.aurora

Notes:
  A task argument is a regular expression that matches the start of task IDs; read requires a complete ID.
";

/// Runs the command and returns its exit status.
pub(crate) fn run(args: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let (out, err) = (&mut Escaping(out), &mut Escaping(err));
    let result = CommandLine::parse(args).and_then(|line| match line {
        Some(line) => execute(&line, out, err),
        None => write!(out, "{HELP}").map_err(|error| error.to_string()),
    });
    match result {
        Ok(()) => OK,
        Err(message) => {
            // If stderr is closed, the exit status still reports the failure.
            writeln!(err, "{message}").unwrap_or_default();
            FAILED
        }
    }
}

fn execute(line: &CommandLine, out: &mut dyn Write, err: &mut dyn Write) -> Result<(), String> {
    let (command, words) = line.words.split_first().ok_or("a command is missing")?;
    let all: Vec<Tasks> = line.roots().iter().map(|root| Tasks::below(root)).collect();
    let lines = match (command.as_str(), words) {
        ("status", patterns) => status(&all, line, patterns)?,
        ("read", [one]) if line.is_simple => {
            records(Path::new(one)).map_err(|error| format!("{one}: {error}"))?
        }
        ("read", [one]) => history(&all, one)?,
        ("tail", [task]) => return tail(&all, line, task, None),
        ("tail", [task, process]) => return tail(&all, line, task, Some(process)),
        ("kill", [_, ..]) => return kill(&all, words, out),
        ("read" | "tail" | "kill", _) => {
            return Err(format!("thermos {command}: a task is required"));
        }
        ("run", _) => return run::run(line, out, err),
        ("simplerun", _) => return run::simplerun(line, out, err),
        ("inspect", _) => return run::inspect(line, out, err),
        _ => {
            return Err(format!(
                "thermos: unknown command '{command}'; see thermos --help"
            ));
        }
    };
    for line in lines {
        writeln!(out, "{}", escape_line(&line)).map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// A task in one of the directories, and whether it is active.
struct TaskEntry<'a> {
    tasks: &'a Tasks,
    id: String,
    is_active: bool,
}

/// Returns the tasks whose IDs start with a match of a pattern, newest first; all tasks without patterns.
fn matching<'a>(all: &'a [Tasks], patterns: &[String]) -> Result<Vec<TaskEntry<'a>>, String> {
    let patterns = patterns.iter().map(|pattern| {
        let regex = Regex::new(&format!("^(?:{pattern})"));
        regex.map_err(|error| format!("{pattern}: {error}"))
    });
    let patterns: Vec<Regex> = patterns.collect::<Result<_, _>>()?;
    let is_selected = |id: &str| patterns.is_empty() || patterns.iter().any(|it| it.is_match(id));
    let found = all.iter().flat_map(|tasks| {
        let found = |(id, is_active)| TaskEntry {
            tasks,
            id,
            is_active,
        };
        tasks.ids().into_iter().map(found)
    });
    Ok(found.filter(|it| is_selected(&it.id)).collect())
}

fn status(all: &[Tasks], line: &CommandLine, patterns: &[String]) -> Result<Vec<String>, String> {
    let found = matching(all, patterns)?;
    let mut lines = Vec::new();
    for (name, title, active) in [
        ("active", "Active tasks:", true),
        ("finished", "Finished tasks:", false),
    ] {
        let is_selected = line.only.as_ref().is_none_or(|only| only == name);
        let shown = found
            .iter()
            .filter(|it| it.is_active == active && is_selected);
        // The task may have been removed since it was listed.
        let shown = shown.filter_map(|it| it.tasks.status(&it.id, line.verbosity).ok());
        let shown: Vec<String> = shown.flatten().collect();
        if !shown.is_empty() {
            lines.push(title.to_owned());
            lines.extend(shown);
        }
    }
    if lines.is_empty() {
        return Err("No tasks found.".to_owned());
    }
    Ok(lines)
}

/// The history of the task with this ID or checkpoint path.
fn history(all: &[Tasks], one: &str) -> Result<Vec<String>, String> {
    if one.contains('/')
        && let Some((tasks, id)) = Tasks::at(Path::new(one))
    {
        return tasks.history(&id).map_err(|error| error.to_string());
    }
    let mut histories = all.iter().map(|tasks| tasks.history(one));
    let first = histories.next().ok_or("no directory to search")?;
    let found = histories.fold(first, |found, next| found.or(next));
    found.map_err(|error| error.to_string())
}

/// Replaces this process with the system's `tail`.
fn tail(
    all: &[Tasks],
    line: &CommandLine,
    task: &str,
    process: Option<&String>,
) -> Result<(), String> {
    let found = matching(all, &[task.to_owned()])?;
    let [TaskEntry { tasks, id, .. }] = found.as_slice() else {
        return Err(format!(
            "{} tasks match {task}; expected exactly one",
            found.len()
        ));
    };
    let process = process.map(String::as_str);
    let stream = if line.reads_stderr {
        "stderr"
    } else {
        "stdout"
    };
    let log = tasks
        .log(id, process, stream)
        .map_err(|error| error.to_string())?;
    let error = std::process::Command::new("tail").arg("-F").arg(log).exec();
    Err(format!("cannot run tail: {error}"))
}

fn kill(all: &[Tasks], patterns: &[String], out: &mut dyn Write) -> Result<(), String> {
    let mut found = matching(all, patterns)?;
    found.retain(|it| it.is_active);
    if found.is_empty() {
        return Err("No active tasks matched.".to_owned());
    }
    for TaskEntry { tasks, id, .. } in found {
        let mut print = |text: &str| write!(out, "{text}").and_then(|()| out.flush());
        print(&format!("Killing {id}...")).map_err(|error| error.to_string())?;
        tasks.kill(&id).map_err(|error| format!("{id}: {error}"))?;
        print("done.\n").map_err(|error| error.to_string())?;
    }
    Ok(())
}
