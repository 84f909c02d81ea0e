//! Files with one flag per line: the drop-ins in `-flags_dir`, and the `-join_file` that `aurora host join` generates.

use super::{FlagError, Source, Values, bounds, line};
use aurora_base::{advice, config_file};
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

pub(super) const DIRECTORY_FLAG: &str = "flags_dir";
const JOIN_FLAG: &str = "join_file";

/// The packages' configuration files set these for a single host, so the generated values have to replace them.
const OVERRIDES: [&str; 3] = ["agent_key_file", "cluster_name", "scheduler"];

/// The same files set these to their defaults.
pub(super) const PRESET: [&str; 4] = [
    "allowed_container_types",
    "http_port",
    "native_log_quorum_size",
    "peer_port",
];

/// The directories that the packages always pass. Any other one that is missing is probably misspelled.
const PACKAGED: [&str; 2] = ["/etc/aurora/agent.d", "/etc/aurora/scheduler.d"];

impl Values {
    /// Adds the flags in `-join_file`, except those that the operator chose.
    ///
    /// # Errors
    ///
    /// The file cannot be read, or has an invalid line.
    pub(crate) fn with_join_file(mut self) -> Result<Self, FlagError> {
        if let Some(path) = self.text(JOIN_FLAG).map(PathBuf::from) {
            self.read_file(&path, Source::Joined)?;
            bounds::check_order(&self)?;
        }
        Ok(self)
    }

    /// Adds the flags of the drop-in files, in the order of their names.
    pub(super) fn read_directory(&mut self, directory: &Path) -> Result<(), FlagError> {
        let listed = fs::read_dir(directory).and_then(|it| it.map(|it| Ok(it?.path())).collect());
        // A packaged directory may be missing, but a broken symlink is an error: its disk may not be mounted.
        let is_optional = PACKAGED.map(Path::new).contains(&directory) && !directory.is_symlink();
        let mut paths: Vec<PathBuf> = match listed {
            Ok(paths) => paths,
            Err(it) if it.kind() == ErrorKind::NotFound && is_optional => Vec::new(),
            Err(error) => return self.handle_unreadable(directory, &error),
        };
        paths.sort();
        for path in paths.iter().filter(|it| !is_backup(it)) {
            if path.extension().is_some_and(|it| it == "flags") {
                self.read_file(path, Source::DropIn)?;
            } else {
                self.file_warnings.push(format!(
                    "{} is not read, because its name does not end in .flags; rename or remove it",
                    path.display()
                ));
            }
        }
        Ok(())
    }

    fn read_file(
        &mut self,
        path: &Path,
        at: fn(PathBuf, usize) -> Source,
    ) -> Result<(), FlagError> {
        let read = match fs::metadata(path) {
            // Opening a pipe would block.
            Ok(it) if !it.is_file() => Err(io::Error::other("it is not a regular file")),
            Ok(_) | Err(_) => config_file::read(path),
        };
        let text = match read {
            Ok(text) => text,
            Err(error) => return self.handle_unreadable(path, &error),
        };
        if fs::metadata(path).is_ok_and(|it| it.mode() & 0o002 != 0) {
            let shown = path.display();
            self.file_warnings.push(format!(
                "any user can change {shown}; run: chmod o-w {shown}"
            ));
        }
        for (number, text) in (1..).zip(text.split(['\n', '\r'])) {
            let source = at(path.to_owned(), number);
            let result = self.read_line(text, &source);
            result.map_err(|error| source.locate(error))?;
        }
        Ok(())
    }

    fn read_line(&mut self, text: &str, source: &Source) -> Result<(), FlagError> {
        let is_joined = matches!(source, Source::Joined(..));
        let parsed = line::parse(self.table, text, is_joined).map_err(FlagError::File)?;
        let Some((flag, value)) = parsed else {
            return Ok(());
        };
        let name = flag.name;
        if [DIRECTORY_FLAG, JOIN_FLAG].contains(&name) {
            return Err(FlagError::File(format!(
                "-{name} works only on the command line"
            )));
        }
        if is_joined && !OVERRIDES.contains(&name) {
            if self.is_chosen(name) {
                return Ok(());
            }
            let lost = self
                .given
                .remove(name)
                .filter(|it| *it != value && !PRESET.contains(&name));
            if let (Some(lost), Some(Source::Shell(file))) = (lost, self.sources.get(name)) {
                self.file_warnings.push(format!(
                    "{file}: -{name}={lost} has no effect: {source} replaces a default; move it to a drop-in file"
                ));
            }
        }
        self.set(flag, value, source)
    }

    /// A daemon must not start without a file, which may enable authentication.
    fn handle_unreadable(&mut self, path: &Path, error: &io::Error) -> Result<(), FlagError> {
        if self.skips_unreadable && error.kind() == ErrorKind::PermissionDenied {
            self.unreadable.push(path.to_owned());
            return Ok(());
        }
        let (shown, cause) = (path.display(), advice::explain_read(path, error));
        Err(FlagError::File(format!("cannot read {shown}: {cause}")))
    }
}

/// Whether an editor, a package manager or the operator has set this file aside.
fn is_backup(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let suffix = path.extension().unwrap_or_default().to_string_lossy();
    name.starts_with(['.', '#'])
        || name.ends_with('~')
        || ["bak", "disabled", "old", "orig", "save", "swp"].contains(&&*suffix)
        || ["dpkg-", "rpm", "ucf-"]
            .iter()
            .any(|it| suffix.starts_with(it))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::flags::SCHEDULER_FLAGS;

    fn read(content: &str, args: &[&str]) -> Result<Values, FlagError> {
        let temp = aurora_testkit::temp_dir("join-file");
        let path = temp.path().join("flags");
        fs::write(&path, content).unwrap();
        let mut args: Vec<String> = args.iter().map(|it| (*it).to_owned()).collect();
        args.push(format!("-join_file={}", path.display()));
        Values::parse(SCHEDULER_FLAGS, &args)?.with_join_file()
    }

    #[test]
    fn changed_flags_take_precedence_except_the_cluster_name() {
        let content = "# Generated\n-cluster_name=a b\n-http_port=1\n-peer_port=2\n";
        let args = ["-cluster_name=local", "-http_port=8081", "-peer_port=3"];
        let flags = read(content, &args).unwrap();
        let values = ["cluster_name", "http_port", "peer_port"].map(|it| flags.text(it).unwrap());
        assert_eq!(values, ["a b", "1", "3"]);
    }

    #[test]
    fn replaced_default_is_reported_unless_the_package_set_it() {
        let args = [
            "-flag_source=file",
            "-http_port=8081",
            "-allow_docker_parameters=false",
        ];
        let flags = read("-http_port=1\n-allow_docker_parameters=true", &args).unwrap();
        let [lost] = flags.lost_settings().try_into().unwrap();
        assert!(lost.starts_with("file: -allow_docker_parameters=false has no effect"));
    }

    #[test]
    fn errors_name_the_line() {
        for line in ["-http_port=x", "-unknown=1", "-http_port"] {
            let error = read(&format!("\n{line}"), &[]).unwrap_err().to_string();
            assert!(error.contains("flags, line 2: "), "{error}");
        }
    }
}
