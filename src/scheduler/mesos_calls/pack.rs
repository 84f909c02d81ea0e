//! Writes a file or directory on a Mesos agent as the archive that `aurora_archive::unpack` expects.

use crate::TaskLocation;
use crate::files::{Entry, FileApi, NO_SANDBOX, Sandbox};
use aurora_archive::{Attributes, TarWriter, source_name};
use aurora_executor::paths::SANDBOX_ALIAS;
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};

const DEPTH_MAX: usize = 100;
const DIRECTORY: Attributes = Attributes {
    mode: 0o755,
    modified_secs: 0,
};

/// Writes `path`, which is relative to the task's sandbox. `warn` receives a message for each skipped file.
///
/// # Errors
///
/// Fails if the source or a file in it is unreadable. In the latter case, the archive is still complete and contains
/// all other files.
pub(crate) fn pack(
    api: &FileApi,
    task: &TaskLocation,
    path: &str,
    out: impl Write,
    warn: &mut dyn FnMut(String),
) -> io::Result<()> {
    let directory = task.directory.as_str();
    let missing = |message: String| {
        move |error: io::Error| match error.kind() {
            ErrorKind::NotFound => io::Error::other(message),
            _ => error,
        }
    };
    let entries = api
        .list(directory)
        .map_err(missing(NO_SANDBOX.to_owned()))?;
    let sandbox = Sandbox::find(directory, &entries);
    let source = resolve(task, &sandbox.path, path)?;
    let (parent, last) = source.rsplit_once('/').unwrap_or_default();
    let entry = if source == directory {
        None
    } else {
        let siblings = api.list(parent);
        let found = siblings.and_then(|all| {
            let entry = all.into_iter().find(|it| it.name == last);
            entry.ok_or_else(|| ErrorKind::NotFound.into())
        });
        Some(found.map_err(missing(format!("{path} does not exist")))?)
    };
    let is_readable = entry
        .as_ref()
        .map_or(sandbox.entry.is_none(), |it| sandbox.may_read(it));
    if !is_readable {
        return Err(io::Error::other(format!("{path}: Permission denied")));
    }
    let mut packer = Packer {
        api,
        sandbox,
        out: TarWriter::new(out),
        warn,
        ancestors: Vec::new(),
        failures: 0,
    };
    let name = source_name(Path::new(path)).map(PathBuf::from);
    match entry {
        Some(entry) if entry.is_file() => {
            let name = name.ok_or_else(|| io::Error::other(format!("{path}: Not a directory")))?;
            if let Some(error) = packer.add_file(parent, &entry, &name)? {
                return Err(io::Error::other(format!("{path}: {error}")));
            }
        }
        Some(entry) if !entry.is_directory() => {
            return Err(io::Error::other(format!(
                "{path}: Mesos serves only files and directories"
            )));
        }
        _ => {
            let attributes = entry.map_or(DIRECTORY, |it| it.attributes());
            let entries = api.list(&source)?;
            let root = name.clone().unwrap_or_else(|| last.into());
            packer
                .out
                .add_directory(&name.unwrap_or_else(|| root.join(".")), attributes)?;
            packer.add_entries(&source, entries, &root)?;
        }
    }
    packer.out.finish()?;
    match packer.failures {
        0 => Ok(()),
        count => Err(io::Error::other(format!(
            "{count} of its files could not be read; all others were copied"
        ))),
    }
}

/// Converts a path in the task to a file API path.
fn resolve(task: &TaskLocation, sandbox: &str, path: &str) -> io::Result<String> {
    let outside = || {
        io::Error::other(
            "Mesos serves only the sandbox: specify a path relative to it, or use `aurora task scp`",
        )
    };
    let path = Path::new(path);
    let (start, relative) = match path.strip_prefix(SANDBOX_ALIAS) {
        // Mesos mounts the whole directory into a Docker container.
        Ok(rest) if task.is_docker => (task.directory.as_str(), rest),
        Ok(rest) => (sandbox, rest),
        Err(_) if path.is_absolute() => return Err(outside()),
        Err(_) => (sandbox, path),
    };
    let mut resolved = PathBuf::from(start);
    for part in relative.iter().filter(|part| *part != ".") {
        if part != ".." {
            resolved.push(part);
        } else if resolved == Path::new(&task.directory) {
            return Err(outside());
        } else {
            resolved.pop();
        }
    }
    Ok(resolved.to_string_lossy().into_owned())
}

struct Packer<'a, W: Write> {
    api: &'a FileApi,
    sandbox: Sandbox,
    out: TarWriter<W>,
    warn: &'a mut dyn FnMut(String),
    /// The entries of the directories that are being added.
    ancestors: Vec<Vec<Entry>>,
    failures: usize,
}

impl<W: Write> Packer<'_, W> {
    fn add_entries(&mut self, directory: &str, entries: Vec<Entry>, name: &Path) -> io::Result<()> {
        self.ancestors.push(entries.clone());
        for entry in entries {
            let name = name.join(&entry.name);
            if let Some(error) = self.add(directory, &entry, &name)? {
                if self.api.failure().is_some() {
                    return Err(error);
                }
                self.failures += 1;
                (self.warn)(format!("{}: {error}", name.display()));
            }
        }
        self.ancestors.pop();
        Ok(())
    }

    /// Returns the read error, if there is one. Only write errors are fatal.
    fn add(
        &mut self,
        directory: &str,
        entry: &Entry,
        name: &Path,
    ) -> io::Result<Option<io::Error>> {
        if !self.sandbox.may_read(entry) {
            return Ok(Some(ErrorKind::PermissionDenied.into()));
        }
        if entry.is_file() {
            return self.add_file(directory, entry, name);
        }
        if !entry.is_directory() {
            return self.skip(name, "a pipe, socket or device");
        }
        let path = format!("{directory}/{}", entry.name);
        let entries = match self.api.list(&path) {
            Ok(entries) => entries,
            Err(error) => return Ok(Some(error)),
        };
        if self.is_loop(&path, &entries) {
            return self.skip(name, "a symlink to a directory above it");
        }
        if self.ancestors.len() >= DEPTH_MAX {
            return Ok(Some(io::Error::other("the directory is nested too deeply")));
        }
        self.out.add_directory(name, entry.attributes())?;
        self.add_entries(&path, entries, name).map(|()| None)
    }

    /// Detects a symlink to an ancestor. Mesos shows a symlink as its target, so this checks that the directory has the
    /// same entries as an ancestor and that the path from there can be repeated.
    fn is_loop(&self, path: &str, entries: &[Entry]) -> bool {
        const REPEATS: usize = 8;
        let suffixes = path.rmatch_indices('/').map(|(at, _)| &path[at..]);
        let mut ancestors = self.ancestors.iter().rev().zip(suffixes);
        ancestors.any(|(ancestor, suffix)| {
            let is_same =
                (ancestor.iter().map(|it| &it.name)).eq(entries.iter().map(|it| &it.name));
            is_same
                && self
                    .api
                    .list(&format!("{path}{}", suffix.repeat(REPEATS)))
                    .is_ok()
        })
    }

    fn add_file(
        &mut self,
        directory: &str,
        entry: &Entry,
        name: &Path,
    ) -> io::Result<Option<io::Error>> {
        let mut file = self.api.open(directory, entry);
        // Read before the header is written, so that an unreadable file is left out instead of filled with zeros.
        let mut head = vec![0; entry.size.clamp(1, 64 << 10) as usize];
        let count = match file.read(&mut head) {
            Ok(count) => count,
            Err(error) => return Ok(Some(error)),
        };
        let content = head[..count].chain(file);
        self.out
            .add_file(name, entry.attributes(), entry.size, content)
    }

    fn skip(&mut self, name: &Path, what: &str) -> io::Result<Option<io::Error>> {
        (self.warn)(format!("{}: skipped {what}", name.display()));
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_stay_in_the_executor_directory() {
        let task = TaskLocation {
            directory: "/run".to_owned(),
            status: aurora_model::ScheduleStatus::Running,
            is_docker: false,
        };
        for (path, expected) in [
            (".", Some("/run/sandbox")),
            ("a/./b/../c/", Some("/run/sandbox/a/c")),
            ("../fetched", Some("/run/fetched")),
            ("/mnt/mesos/sandbox/a", Some("/run/sandbox/a")),
            ("../../other", None),
            ("a/../../../run/b", None),
            ("/run/sandbox", None),
        ] {
            let resolved = resolve(&task, "/run/sandbox", path).ok();
            assert_eq!(resolved.as_deref(), expected, "{path}");
        }
    }
}
