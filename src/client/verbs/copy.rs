//! `aurora task cp`: files to and from tasks, as a tar archive through a command beside their processes.

use crate::args::{CopyLocation, TaskCp};
use crate::exec::ExecCommand;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::TaskInstance;
use crate::progress::Progress;
use crate::session::Session;
use aurora_protocol::task_calls::{Output, STEP_BYTES_MAX, Work};
use nix::fcntl::{FcntlArg, fcntl};
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, PipeReader, PipeWriter, Write};
use std::path::Path;
use std::thread::{self, JoinHandle};

/// Copies a file or directory.
pub(crate) fn copy(session: &mut Session<'_, '_>, args: &TaskCp) -> Outcome {
    match (&args.source, &args.target) {
        (CopyLocation::Task(task, path), CopyLocation::Here(target)) => {
            fetch(session, task, path, target)
        }
        (CopyLocation::Here(source), CopyLocation::Task(task, path)) => {
            bring(session, source, task, path)
        }
        (CopyLocation::Here(_), CopyLocation::Here(_)) => Err(CommandError::usage(
            "aurora task cp: neither path is in a task; write CLUSTER/ROLE/ENV/NAME/INSTANCE:PATH",
        )),
        (CopyLocation::Task(..), CopyLocation::Task(..)) => Err(CommandError::usage(
            "aurora task cp: both paths are in tasks; copy by way of this machine",
        )),
    }
}

fn failed(what: &str, error: &io::Error) -> CommandError {
    let message = format!("Cannot copy {what}: {error}");
    CommandError::new(Exit::CommandFailure, message)
}

/// Runs the task's half of a copy, and says what it complains of. `own` is this machine's half.
fn run(
    session: &mut Session<'_, '_>,
    (task, work): (&TaskInstance, Work),
    input: PipeReader,
    mut output: Option<PipeWriter>,
    (what, own): (&str, JoinHandle<io::Result<()>>),
) -> Outcome {
    let beside = ExecCommand {
        place: task,
        work,
        terminal: None,
    };
    let mut progress = Progress::new(session.world, false);
    let mut bytes_done = 0;
    let mut complaint = Vec::new();
    let status = beside.run(session, input, |session, stream, bytes| match stream {
        Output::Stderr => {
            complaint.extend_from_slice(bytes);
            true
        }
        Output::Stdout => {
            bytes_done += bytes.len();
            progress.show(session.world, &format!("{} MB", bytes_done >> 20));
            output
                .as_mut()
                .is_some_and(|it| it.write_all(bytes).is_ok())
        }
    });
    drop((output, progress));
    let own = own
        .join()
        .unwrap_or_else(|_| Err(io::Error::other("it broke off")));
    let status = status?;
    let complaint = String::from_utf8_lossy(&complaint);
    if status != 0 {
        let why = match complaint.trim_end() {
            "" => "the copy broke off in the task, which may have ended",
            why => why,
        };
        return Err(failed(what, &io::Error::other(why.to_owned())));
    }
    own.map_err(|error| failed(what, &error))?;
    Ok(Exit::Ok)
}

/// Copies from a task.
fn fetch(session: &mut Session<'_, '_>, task: &TaskInstance, path: &str, target: &Path) -> Outcome {
    let what = &format!("{}/{}:{path}", task.key, task.instance);
    let (input, nothing) = io::pipe().map_err(|error| failed(what, &error))?;
    drop(nothing);
    let (archive, output) = io::pipe().map_err(|error| failed(what, &error))?;
    let to = target.to_owned();
    let unpacking = thread::spawn(move || unpack(archive, &to));
    let work = (task, Work::Pack(path.to_owned()));
    run(session, work, input, Some(output), (what, unpacking))
}

/// Unpacks an archive with one file or directory at its top beside the target, and puts it there when it is whole.
fn unpack(mut archive: PipeReader, target: &Path) -> io::Result<()> {
    let is_directory = target.is_dir();
    let parent = target.parent().filter(|it| !it.as_os_str().is_empty());
    let place = if is_directory {
        target
    } else {
        parent.unwrap_or(Path::new("."))
    };
    let new = tempfile::TempDir::with_prefix_in(".copy.", place)?;
    tar::Archive::new(&mut archive).unpack(new.path())?;
    // What follows the end of the archive, so that the other half ends well.
    io::copy(&mut archive, &mut io::sink())?;
    // It has said why there is none.
    let Some(made) = fs::read_dir(new.path())?.next().transpose()? else {
        return Ok(());
    };
    let target = if is_directory {
        target.join(made.file_name())
    } else {
        target.to_owned()
    };
    if target.is_dir() {
        return Err(io::Error::other(format!(
            "{} exists already",
            target.display()
        )));
    }
    fs::rename(made.path(), target)
}

/// Copies to a task.
fn bring(session: &mut Session<'_, '_>, source: &Path, task: &TaskInstance, path: &str) -> Outcome {
    let what = &source.display().to_string();
    let found = fs::canonicalize(source).map_err(|error| failed(what, &error))?;
    let (input, archive) = io::pipe().map_err(|error| failed(what, &error))?;
    // As much as goes into one call. A system that does not allow it is only slower.
    fcntl(&archive, FcntlArg::F_SETPIPE_SZ(STEP_BYTES_MAX as i32)).unwrap_or_default();
    let name = source.file_name().or(found.file_name());
    let name = name.unwrap_or_else(|| "files".as_ref()).to_owned();
    let packing = thread::spawn(move || pack(&found, &name, archive));
    let work = (task, Work::Unpack(path.to_owned()));
    run(session, work, input, None, (what, packing))
}

/// Packs a file or directory under this name.
fn pack(source: &Path, name: &OsStr, archive: PipeWriter) -> io::Result<()> {
    let mut archive = tar::Builder::new(archive);
    archive.follow_symlinks(false);
    let packed = if source.is_dir() {
        archive.append_dir_all(name, source)
    } else {
        archive.append_file(name, &mut File::open(source)?)
    };
    match packed.and_then(|()| archive.finish()) {
        // The task's half has ended early, and says why.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        done => done,
    }
}
