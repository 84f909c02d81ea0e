//! Locates the logs of a task's processes.

use super::definition::Definition;
use super::flags::ExecutorFlags;
use super::logger::{Destination, Logger};
use super::paths;
use aurora_protocol::order::Order;

/// Why a process has no log.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum NoLog {
    #[error("task has no process '{wanted}'; choose from {names}")]
    UnknownProcess { wanted: String, names: String },
    #[error("process '{0}' writes no log")]
    Discarded(String),
}

/// Returns the directories under [`paths::LOGS`] that together contain each line exactly once: the per-process
/// directories, and the shared one if it has lines that no other has. With `process`, returns only the directory with
/// that process's output.
///
/// # Errors
///
/// The process does not exist or writes no log.
pub fn directories(order: &Order, process: Option<&str>) -> Result<Vec<String>, NoLog> {
    let flags = ExecutorFlags::of_text(&order.flags).unwrap_or_default();
    let definition = Definition::parse(order, flags.logger);
    let Ok(Definition { task, loggers, .. }) = definition else {
        // An image's command is the only process, named after the job. Any other unparsable task never ran.
        let is_image_command = order.executor.is_empty();
        return Ok(is_image_command
            .then(|| order.job.clone())
            .into_iter()
            .collect());
    };
    let names = task.processes.iter().map(|it| it.name.as_str());
    let all: Vec<(&str, Destination)> =
        names.zip(loggers.iter().map(|it| it.destination)).collect();
    if let Some(wanted) = process {
        let Some((name, destination)) = all.iter().find(|(name, _)| *name == wanted) else {
            let names: Vec<&str> = all.iter().map(|(name, _)| *name).collect();
            let (wanted, names) = (wanted.to_owned(), names.join(", "));
            return Err(NoLog::UnknownProcess { wanted, names });
        };
        return match destination {
            Destination::Both | Destination::File => Ok(vec![(*name).to_owned()]),
            Destination::Console => Ok(vec![paths::CONSOLE.to_owned()]),
            Destination::None => Err(NoLog::Discarded(wanted.to_owned())),
        };
    }
    let is_shared = all.iter().any(|(_, it)| *it == Destination::Console);
    let has_own = |destination: Destination| match destination {
        Destination::File => true,
        Destination::Both => !is_shared,
        Destination::Console | Destination::None => false,
    };
    let own = all.iter().filter(|(_, it)| has_own(*it));
    let mut found: Vec<String> = own.map(|(name, _)| (*name).to_owned()).collect();
    if is_shared {
        found.push(paths::CONSOLE.to_owned());
    }
    Ok(found)
}

/// The log settings of a process.
#[derive(Debug)]
pub struct ProcessLog {
    /// Process name, which is also its directory under [`paths::LOGS`].
    pub name: String,
    /// Whether the files are rotated.
    pub is_rotated: bool,
}

/// Returns the processes of a task.
pub fn processes(order: &Order) -> Vec<ProcessLog> {
    let flags = ExecutorFlags::of_text(&order.flags).unwrap_or_default();
    let log = |(name, logger): (String, Logger)| ProcessLog {
        name,
        is_rotated: logger.rotates,
    };
    let Ok(Definition { task, loggers, .. }) = Definition::parse(order, flags.logger) else {
        // The command of an image is the only process, named after the job.
        return vec![log((order.job.clone(), flags.logger))];
    };
    let names = task.processes.into_iter().map(|process| process.name);
    names.zip(loggers).map(log).collect()
}
