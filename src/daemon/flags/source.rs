//! The source of each flag's value, and the values that others replaced.

use super::{DEFAULT_KEY, FlagError, Values, find, redacted};
use std::fmt;
use std::path::PathBuf;

/// With this argument, a startup script names the source of the flags that follow.
pub(super) const MARKER: &str = "-flag_source=";

/// The values in the packages' configuration files that differ from the flags' defaults.
const PACKAGED: &[(&str, &str)] = &[
    ("agent_key_file", DEFAULT_KEY),
    ("backup_dir", "/var/lib/aurora/scheduler/backups"),
    ("cluster_name", "local"),
    ("native_log_file_path", "/var/lib/aurora/scheduler/db"),
];

/// Where a flag was set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Source {
    /// A cluster setting.
    Cluster,
    CommandLine,
    /// A line of a file in `-flags_dir`.
    DropIn(PathBuf, usize),
    /// A line of `-join_file`.
    Joined(PathBuf, usize),
    /// A default of the packages, which any other source may replace.
    Package,
    /// A shell configuration file, or a variable.
    Shell(String),
}

impl Source {
    pub(super) fn from_marker(argument: &str) -> Option<Self> {
        Some(match argument.strip_prefix(MARKER)? {
            "arguments" => Self::CommandLine,
            "package" => Self::Package,
            file => Self::Shell(file.to_owned()),
        })
    }

    /// Adds this location to an error.
    pub(super) fn locate(&self, error: FlagError) -> FlagError {
        if *self == Self::CommandLine {
            return error;
        }
        FlagError::File(format!("{self}: {error}"))
    }
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Cluster => f.write_str("the cluster's settings"),
            Self::CommandLine => f.write_str("the command line"),
            Self::DropIn(path, line) | Self::Joined(path, line) => {
                write!(f, "{}, line {line}", path.display())
            }
            Self::Package => f.write_str("package default"),
            Self::Shell(file) => f.write_str(file),
        }
    }
}

/// A value that a later occurrence of its flag replaced.
#[derive(Clone, Debug)]
pub(super) struct Replaced {
    pub name: &'static str,
    pub value: String,
    pub source: Source,
    pub by: Source,
}

impl Values {
    /// Where the flag was set, if it was.
    pub(crate) fn source(&self, name: &str) -> Option<&Source> {
        self.sources.get(name)
    }

    /// Whether the operator chose the value. The shell configuration files also set flags to their defaults.
    pub(crate) fn is_chosen(&self, name: &str) -> bool {
        self.is_changed(name) || matches!(self.source(name), Some(Source::DropIn(..)))
    }

    /// One line for each of the operator's files and values that is lost.
    pub(crate) fn lost_settings(&self) -> Vec<String> {
        let is_lost = |it: &&Replaced| match (&it.source, &it.by) {
            (Source::DropIn(..), _) => true,
            // Overriding a package default is intended, as is a join that overrides the host's standalone settings.
            (Source::Package, _) | (_, Source::Joined(..)) => false,
            _ => !self.is_packaged(it),
        };
        let lost = self.replaced.iter().filter(is_lost).map(|it| {
            let (name, value) = (it.name, redacted(it.name, &it.value));
            format!(
                "{}: -{name}={value} has no effect: {} sets it again; keep only one of them",
                it.source, it.by
            )
        });
        self.file_warnings.iter().cloned().chain(lost).collect()
    }

    fn is_packaged(&self, replaced: &Replaced) -> bool {
        let (name, value) = (replaced.name, replaced.value.as_str());
        let is_default = find(self.table, name).is_some_and(|it| it.default == value);
        matches!(replaced.source, Source::Shell(_))
            && (is_default || PACKAGED.contains(&(name, value)))
    }
}
