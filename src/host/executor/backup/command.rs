//! The dump and restore commands, which the agent runs in a task of the directory's owner.

use super::{EXCHANGE, SOCKET, say};
use crate::definition::{is_idle, reference_values};
use crate::os::receive_files;
use aurora_model::{BackupFault, DatabaseServer};
use aurora_protocol::order::Order;
use aurora_restic::Error;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::thread;

/// Fails if any part of the command does, as in `pg_dump | gzip`. A shell that cannot tell rejects a pipeline.
const STRICT_SHELL: &str = r#"command -v bash >/dev/null && exec bash -eo pipefail -c "$1"
case "$1" in *[!\|]\|[!\|]*) set -o pipefail; esac; eval "$1""#;

/// Returns the dump or restore command of a backup job's task.
pub fn dump_or_restore_command(order: &Order) -> Option<String> {
    let backup = order.runtime.backup.as_ref()?;
    let (_, name) = order.runtime.backed_up()?;
    let (function, given) = if order.runtime.kind().is_restore() {
        ("restore", &backup.restore)
    } else {
        ("dump", &backup.dump)
    };
    let script = match backup.database {
        Some(DatabaseServer::Postgres) => include_str!("postgres.sh"),
        Some(DatabaseServer::MariaDb) => include_str!("mariadb.sh"),
        None => return given.clone(),
    };
    Some(format!(
        "{script}\nconnect '{{{{data[{name}]}}}}' < /dev/null\n{function}"
    ))
}

/// Returns the arguments that run a command in the task of `owner`.
///
/// # Errors
///
/// The command has a reference that the task cannot resolve.
pub fn words(owner: &Order, command: &str) -> io::Result<Vec<String>> {
    let mut command = command.to_owned();
    // In a task of `aurora run`, the executor resolves the command's references itself.
    if !is_idle(owner) {
        command = reference_values(owner)
            .map_err(io::Error::other)?
            .fill(&command)
            .map_err(io::Error::other)?;
    }
    Ok(["/bin/sh", "-ec", STRICT_SHELL, "sh", &command]
        .map(str::to_owned)
        .into())
}

/// Starts the command, and passes its stdin and stdout to `transfer`.
fn run<T>(transfer: impl FnOnce(File, File) -> Result<T, Error>) -> Result<T, Error> {
    let mut agent = UnixStream::connect(Path::new(EXCHANGE).join(SOCKET))?;
    let Ok(streams) = <[OwnedFd; 3]>::try_from(receive_files(&agent)?) else {
        return Err(Error::new(
            BackupFault::NotRunning,
            io::read_to_string(agent)?,
        ));
    };
    let [input, output, mut errors] = streams.map(File::from);
    let relay = thread::Builder::new().spawn(move || io::copy(&mut errors, &mut io::stderr()))?;
    let transferred = transfer(input, output);
    let mut status = [0];
    let failure = match agent.read_exact(&mut status) {
        Ok(()) if status == [0] => None,
        Ok(()) => Some(format!("The command exited with status {}.", status[0])),
        Err(_) => Some("The agent was restarted while the command ran.".to_owned()),
    };
    drop(relay.join());
    match (transferred, failure) {
        (Err(error), _) if error.fault != BackupFault::Other => Err(error),
        (_, Some(failure)) => Err(Error::new(BackupFault::Command, failure)),
        (transferred, None) => transferred,
    }
}

/// Runs the dump command.
pub(super) fn drain(to: &mut dyn Write) -> Result<(), Error> {
    let bytes = run(|input, mut output| {
        drop(input);
        Ok(io::copy(&mut output, to)?)
    })?;
    if bytes == 0 {
        return Err(Error::new(
            BackupFault::Command,
            "The dump is empty. The command must write it to stdout.",
        ));
    }
    say(&format!(
        "The dump has {}.",
        aurora_base::format::bytes(bytes)
    ));
    Ok(())
}

/// Runs the restore command on what `produce` writes.
pub(super) fn feed(produce: impl FnOnce(&mut dyn Write) -> Result<(), Error>) -> Result<(), Error> {
    run(|mut input, mut output| {
        // Discard the command's output, since database clients echo every statement.
        thread::Builder::new().spawn(move || io::copy(&mut output, &mut io::sink()))?;
        produce(&mut input)
    })
}
