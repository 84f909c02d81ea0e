//! `thermos`: looks at the tasks of this machine without the agent, and runs some, as upstream's program of this name.

mod args;
mod run;

use super::exit::{FAILED, OK};
use args::CommandLine;
use aurora_agent::observe::report::{Tasks, records};
use aurora_base::terminal::Escaping;
use regex_lite::Regex;
use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;

const HELP: &str = "\
Usage: thermos [options] command [arguments]

Looks at the tasks of this machine, and runs some without a scheduler. Tasks are named by regular expressions that
match how their ids begin.

Commands:
  status [task...]          list tasks; --verbosity=1 to 3 shows more of them, --only=active or finished fewer
  read task-or-checkpoint   show the history of a task; --simple shows the records of a checkpoint as they are
  tail task [process]       follow what a process prints; --stderr for its errors
  kill task...              end tasks
  run file                  run a task of a job file, or one that the file exports, until it ends
  simplerun [--] command    run a command as a task
  inspect file              show a task of a file with all of its values

Options of run, simplerun and inspect:
  --task name               which task of the file, if it has several
  --json                    the file is JSON
  -E, --environment name=value
                            give a value to {{name}} in the file
  -P, --port name:port      give a port to {{thermos.ports[name]}}
  --user user               run as this user; only root can choose
  --task_id id              call the task this; by default its name and the time
  --name name               the name of a simple task
  --sandbox path            run there, not in a new directory
  --daemon                  return as soon as the task has begun

Options:
  --mesos-root path         the agent's work directory, or a directory above it (default /var/lib/aurora/agent)
  --root path               where tasks without an agent are (default /var/lib/thermos, or ~/.aurora/thermos
                            for those who are not root)
";

/// Runs the command and returns its exit status.
pub(crate) fn run(args: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let (out, err) = (&mut Escaping(out), &mut Escaping(err));
    let result = CommandLine::parse(args).and_then(|line| match line {
        Some(line) => obey(&line, out, err),
        None => write!(out, "{HELP}").map_err(|error| error.to_string()),
    });
    match result {
        Ok(()) => OK,
        Err(message) => {
            // If nobody reads stderr, the status still tells.
            writeln!(err, "{message}").unwrap_or_default();
            FAILED
        }
    }
}

fn obey(line: &CommandLine, out: &mut dyn Write, err: &mut dyn Write) -> Result<(), String> {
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
        ("read" | "tail" | "kill", _) => return Err(format!("thermos {command}: name a task")),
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
        writeln!(out, "{line}").map_err(|error| error.to_string())?;
    }
    Ok(())
}

/// A task in one of the directories, and whether it is active.
struct TaskEntry<'a> {
    tasks: &'a Tasks,
    id: String,
    is_active: bool,
}

/// Returns the tasks whose ids begin as a pattern says, newest first; all if there is no pattern.
fn matching<'a>(all: &'a [Tasks], patterns: &[String]) -> Result<Vec<TaskEntry<'a>>, String> {
    let patterns = patterns.iter().map(|pattern| {
        let regex = Regex::new(&format!("^(?:{pattern})"));
        regex.map_err(|error| format!("{pattern}: {error}"))
    });
    let patterns: Vec<Regex> = patterns.collect::<Result<_, _>>()?;
    let is_wanted = |id: &str| patterns.is_empty() || patterns.iter().any(|it| it.is_match(id));
    let found = all.iter().flat_map(|tasks| {
        let found = |(id, is_active)| TaskEntry {
            tasks,
            id,
            is_active,
        };
        tasks.ids().into_iter().map(found)
    });
    Ok(found.filter(|it| is_wanted(&it.id)).collect())
}

fn status(all: &[Tasks], line: &CommandLine, patterns: &[String]) -> Result<Vec<String>, String> {
    let found = matching(all, patterns)?;
    let mut lines = Vec::new();
    for (name, title, active) in [
        ("active", "Active tasks:", true),
        ("finished", "Finished tasks:", false),
    ] {
        let is_wanted = line.only.as_ref().is_none_or(|only| only == name);
        let shown = found
            .iter()
            .filter(|it| it.is_active == active && is_wanted);
        // It may have been removed by now.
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

/// The history of the task with this id, or of that whose checkpoint has this path.
fn history(all: &[Tasks], one: &str) -> Result<Vec<String>, String> {
    if one.contains('/')
        && let Some((tasks, id)) = Tasks::at(Path::new(one))
    {
        return tasks.history(&id).map_err(|error| error.to_string());
    }
    let mut told = all.iter().map(|tasks| tasks.history(one));
    let first = told.next().ok_or("no directory to look in")?;
    let found = told.fold(first, |found, next| found.or(next));
    found.map_err(|error| error.to_string())
}

/// Becomes the system's `tail`.
fn tail(
    all: &[Tasks],
    line: &CommandLine,
    task: &str,
    process: Option<&String>,
) -> Result<(), String> {
    let found = matching(all, &[task.to_owned()])?;
    let [TaskEntry { tasks, id, .. }] = found.as_slice() else {
        return Err(format!("{} tasks match {task}: name one", found.len()));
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
        let mut say = |text: &str| write!(out, "{text}").and_then(|()| out.flush());
        say(&format!("Killing {id}...")).map_err(|error| error.to_string())?;
        tasks.kill(&id).map_err(|error| format!("{id}: {error}"))?;
        say("done.\n").map_err(|error| error.to_string())?;
    }
    Ok(())
}
