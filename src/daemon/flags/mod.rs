//! The daemons' flags: one table per daemon with names, types, defaults, bounds, support and help. The code that
//! converts the values to options is in the same file or a sibling.
//!
//! A flag is written `-flag=v`, `--flag=v`, `-flag v` or `--flag v`, with `_` or `-` within its name. Its
//! [`FlagSupport`] determines whether it takes effect, is ignored with a warning, or fails startup. Flags that
//! restrict access or redirect work must never be ignored, or a cluster could appear secure without being so.
//!
//! The last value of a repeated flag applies, so that a flag can be added to those that a package already sets. The
//! drop-in files count as given in the place of `-flags_dir`.

/// Declares a table of flags: `name: Kind = "default" [bounds], support, "help";`. Bounds are optional: `> 0`,
/// `>= 0` or `<= other_flag`.
macro_rules! table {
    ($(#[$doc:meta])* $table:ident $($name:ident: $kind:ident = $default:literal $([$($sign:tt $limit:tt),+])?,
        $support:ident $(($reason:literal))?, $help:literal;)*) => {
        $(#[$doc])*
        pub(crate) const $table: &[$crate::daemon::flags::Flag] = &[$(
            $crate::daemon::flags::Flag {
                name: stringify!($name),
                kind: $crate::daemon::flags::Kind::$kind,
                default: $default,
                bounds: &[$($(table!(@ $sign $limit)),+)?],
                support: table!(@ $support $($reason)?),
                help: $help,
            },
        )*];
    };
    (@ > 0) => { $crate::daemon::flags::Bound::Positive };
    (@ >= 0) => { $crate::daemon::flags::Bound::NotNegative };
    (@ <= $other:ident) => { $crate::daemon::flags::Bound::AtMost(stringify!($other)) };
    (@ supported) => { $crate::daemon::flags::FlagSupport::Supported };
    (@ ignored $reason:literal) => { $crate::daemon::flags::FlagSupport::Ignored($reason) };
    (@ unsupported $reason:literal) => { $crate::daemon::flags::FlagSupport::Unsupported($reason) };
}

mod access;
mod agent;
mod agent_policy;
mod bounds;
#[cfg(test)]
mod configuration_tests;
mod containers;
mod files;
mod health;
mod legacy;
mod line;
mod mesos;
mod networks;
mod observer;
mod policy;
mod properties;
mod quickstart;
#[cfg(test)]
mod remedy_tests;
mod scheduler;
mod scheduler_options;
mod scheduler_policy;
pub(crate) mod settings;
mod shared;
mod source;
#[cfg(test)]
mod tests;
mod zookeeper;

pub(crate) use access::{open as open_access, unused_security_file};
pub(crate) use agent::{AGENT_FLAGS, AgentPlan, DEFAULT_DATA_DIR, DEFAULT_KEY, DEFAULT_WORK_DIR};
pub(crate) use agent_policy::cluster_registries;
pub(crate) use bounds::Bound;
pub(crate) use health::HealthOptions;
pub(crate) use observer::{OBSERVER_FLAGS, ObserverPlan};
pub(crate) use quickstart::{QUICKSTART_FLAGS, QuickstartOptions};
pub(crate) use scheduler::SCHEDULER_FLAGS;
pub(crate) use scheduler_options::SchedulerPlan;
pub(crate) use scheduler_policy::SchedulerPolicy;
pub(crate) use shared::{certificate_name_warning, system_hostname};
pub(crate) use source::Source;

use aurora_base::argv::{self, Arg, ArgvError, Arity, Table};
use aurora_base::secret::{HIDDEN, hide};
use aurora_base::units;
use source::Replaced;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use thiserror::Error;

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// `true` or `false`; bare means true.
    Bool,
    /// A size such as `64MB`.
    Data,
    /// A floating-point number.
    Float,
    /// An integer.
    Int,
    /// A string.
    Text,
    /// A duration such as `15secs`.
    Time,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Bool => "bool",
            Self::Data => "size",
            Self::Float => "number",
            Self::Int => "int",
            Self::Text => "text",
            Self::Time => "duration",
        }
    }
}

/// The effect of a flag in this version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FlagSupport {
    /// Accepted without effect; the warning includes this reason.
    Ignored(&'static str),
    /// Any value other than the default or upstream's default class fails startup, with this reason.
    Unsupported(&'static str),
    /// Takes effect.
    Supported,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Flag {
    /// The name, with underscores.
    pub name: &'static str,
    /// The type of its value.
    pub kind: Kind,
    /// The default in command line syntax; empty for none.
    pub default: &'static str,
    /// Limits on its value.
    pub bounds: &'static [Bound],
    /// Its effect in this version.
    pub support: FlagSupport,
    /// A line of help.
    pub help: &'static str,
}

/// An invalid command line. The message is one line and names the flag.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub(crate) enum FlagError {
    /// An error in a configuration file.
    #[error("{0}")]
    File(String),
    /// A value that is not of the flag's type.
    #[error("-{flag}={value}: {reason}")]
    InvalidValue {
        flag: String,
        /// The given value.
        value: String,
        /// The expected values.
        reason: String,
    },
    /// A flag that is unknown, lacks its value, or accepts none.
    #[error("{0}; -help lists all flags")]
    Line(#[from] ArgvError),
    /// A required flag is missing.
    #[error("a value for the -{0} flag must be supplied")]
    Required(&'static str),
    /// One of [`ACCESS_CONTROL`] given twice with different values.
    #[error(
        "-{0} is specified more than once, with different values (first in {1}); remove one of them"
    )]
    Repeated(String, Source),
    /// An unsupported flag that must not be ignored.
    #[error("-{flag} is not supported, and ignoring it would {reason}; remove the flag")]
    Unsupported {
        flag: &'static str,
        /// The consequence of ignoring it.
        reason: &'static str,
    },
    /// A positional argument.
    #[error("unexpected argument '{0}': expected -name=value; see -help")]
    Unexpected(String),
    /// An environment variable that substitutes for a flag is invalid.
    #[error("{variable}={value}: expected {expected}")]
    Variable {
        /// Its name.
        variable: &'static str,
        value: String,
        /// The valid values.
        expected: &'static str,
    },
}

/// Flags whose values are secrets, not names of files with secrets.
const SECRETS: &[&str] = &["notify_url", "zk_digest_credentials"];

/// Flags for which conflicting values fail startup, because the wrong one would open the cluster.
const ACCESS_CONTROL: &[&str] = &[
    "http_authentication_mechanism",
    "protected_mode",
    "public_reads",
    "require_login_to_read",
];

/// Flags whose values need quotes in a shell, and have no use for quotes of their own. Debian's `EXTRA_*_ARGS` pass
/// quotes through, so they are removed here. In other flags, such as paths and passwords, they are part of the value.
const QUOTED: &[&str] = &[
    "allowed_job_environments",
    "attributes",
    "resources",
    "revocable_resources",
];

/// Parsed and validated flag values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Values {
    table: &'static [Flag],
    given: BTreeMap<&'static str, String>,
    sources: BTreeMap<&'static str, Source>,
    replaced: Vec<Replaced>,
    /// Mistakes in `-flags_dir` and `-join_file` that do not prevent a start.
    file_warnings: Vec<String>,
    skips_unreadable: bool,
    /// The files that [`Values::parse_readable`] left out.
    pub unreadable: Vec<PathBuf>,
    /// Whether help was requested.
    pub help: bool,
}

impl Values {
    /// Parses a command line against `table`.
    ///
    /// # Errors
    ///
    /// Fails on the first flag that is unknown, invalid, conflicting or unsupported.
    pub(crate) fn parse(table: &'static [Flag], args: &[String]) -> Result<Self, FlagError> {
        Self {
            table,
            ..Self::default()
        }
        .with_arguments(args)
    }

    /// Like [`Values::parse`], but leaves out the files that this user may not read.
    pub(crate) fn parse_readable(
        table: &'static [Flag],
        args: &[String],
    ) -> Result<Self, FlagError> {
        Self {
            table,
            skips_unreadable: true,
            ..Self::default()
        }
        .with_arguments(args)
    }

    fn with_arguments(mut self, args: &[String]) -> Result<Self, FlagError> {
        let args = without_carriage_returns(args);
        let marked = args.iter().filter_map(|it| Source::from_marker(it));
        let sources = std::iter::once(Source::CommandLine).chain(marked);
        // Parsed separately, so that a flag without its value cannot consume a flag of the next source.
        for (source, args) in sources.zip(args.split(|it| it.starts_with(source::MARKER))) {
            self.add(args, &source).map_err(|it| source.locate(it))?;
        }
        if self.unreadable.is_empty() {
            bounds::check_order(&self)?;
        }
        Ok(self)
    }

    fn add(&mut self, args: &[String], source: &Source) -> Result<(), FlagError> {
        for arg in spellings(self.table).parse(args)? {
            match arg {
                // The index after the table's last flag is `help`.
                Arg::Flag { index, value } => match self.table.get(index) {
                    Some(flag) if flag.name == files::DIRECTORY_FLAG => {
                        self.read_directory(Path::new(&value))?;
                        // Repeating this flag adds a directory, so `set` must not report the earlier one as replaced.
                        self.given.remove(flag.name);
                        self.set(flag, value, source)?;
                    }
                    Some(flag) => self.set(flag, value, source)?,
                    None => self.help = true,
                },
                Arg::Word(word) => return Err(FlagError::Unexpected(hide(&word).into_owned())),
            }
        }
        Ok(())
    }

    fn set(
        &mut self,
        flag: &'static Flag,
        value: String,
        source: &Source,
    ) -> Result<(), FlagError> {
        let value = match quote_around(&value) {
            // Remove nested quotes too: each value that 0.5.0 suggested for a quoted pattern added another pair.
            Some(quote) if QUOTED.contains(&flag.name) => {
                value.trim_end_matches('.').replace(quote, "")
            }
            Some(_) | None => value,
        };
        check(flag, &value)?;
        if let FlagSupport::Unsupported(reason) = flag.support
            && value != flag.default
            && !legacy::is_default_class(flag.name, &value)
        {
            return Err(FlagError::Unsupported {
                flag: flag.name,
                reason,
            });
        }
        let (name, by) = (flag.name, source.clone());
        let before = self.given.insert(name, value.clone());
        let before = before.zip(self.sources.insert(name, by.clone()));
        if let Some((value, source)) = before.filter(|it| it.0 != value) {
            if ACCESS_CONTROL.contains(&name) && source != Source::Package {
                return Err(FlagError::Repeated(name.to_owned(), source));
            }
            self.replaced.push(Replaced {
                name,
                value,
                source,
                by,
            });
        }
        Ok(())
    }

    /// One line for each accepted flag or value that has no effect, and for each value that kept its quotes.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let is_given = |flag: &&Flag| self.given.contains_key(flag.name);
        let warn = |flag: &Flag| match flag.support {
            FlagSupport::Ignored(reason) => Some(format!("-{} has no effect: {reason}", flag.name)),
            FlagSupport::Unsupported(_) if self.is_changed(flag.name) => Some(format!(
                "-{} has no effect: the behavior of upstream's default class is built in",
                flag.name
            )),
            FlagSupport::Unsupported(_) | FlagSupport::Supported => None,
        };
        let ignored = self.table.iter().filter(is_given).filter_map(warn);
        let quoted = self.given.iter().filter(|it| quote_around(it.1).is_some());
        let quoted = quoted.map(|(name, _)| {
            format!("the quotes around the value of -{name} are part of it; remove them unless that is intended")
        });
        ignored.chain(self.lost_settings()).chain(quoted).collect()
    }

    /// The value as a string; `None` if it was not given and has no default.
    ///
    /// # Panics
    ///
    /// If the table has no such flag: names are compile-time literals.
    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        let flag = find(self.table, name).expect("the flag is in the table");
        let default = (!flag.default.is_empty()).then_some(flag.default);
        self.given.get(name).map(String::as_str).or(default)
    }

    /// The value of a required flag.
    ///
    /// # Errors
    ///
    /// If it was not given and has no default.
    pub(crate) fn required(&self, name: &'static str) -> Result<&str, FlagError> {
        self.text(name)
            .filter(|v| !v.is_empty())
            .ok_or(FlagError::Required(name))
    }

    /// The items of a comma-separated value, without empty ones.
    pub(crate) fn list(&self, name: &str) -> impl Iterator<Item = &str> {
        let items = self.text(name).unwrap_or_default().split(',');
        items.map(str::trim).filter(|item| !item.is_empty())
    }

    /// The value as an absolute path; `None` if it was not given and has no default.
    pub(crate) fn path(&self, name: &str) -> std::io::Result<Option<PathBuf>> {
        self.text(name).map(std::path::absolute).transpose()
    }

    /// Whether the table has this flag.
    pub(crate) fn has(&self, name: &str) -> bool {
        find(self.table, name).is_some()
    }

    /// Whether the flag was set, even if to its default.
    pub(crate) fn is_given(&self, name: &str) -> bool {
        self.given.contains_key(name)
    }

    /// Whether the flag was set to a value other than its default.
    pub(crate) fn is_changed(&self, name: &str) -> bool {
        let default = find(self.table, name).map(|flag| flag.default);
        self.given
            .get(name)
            .is_some_and(|value| Some(value.as_str()) != default)
    }

    /// Whether the flag is true.
    pub(crate) fn is_on(&self, name: &str) -> bool {
        self.text(name) == Some("true")
    }

    /// The value as a duration.
    ///
    /// # Panics
    ///
    /// If the flag has neither value nor default: see [`Values::text`].
    pub(crate) fn time(&self, name: &str) -> Duration {
        let text = self.text(name).expect("durations have defaults");
        units::parse_duration(text).expect("values are validated during parsing")
    }

    /// The value as a size in bytes.
    ///
    /// # Panics
    ///
    /// If the flag has neither value nor default: see [`Values::text`].
    pub(crate) fn size(&self, name: &str) -> u64 {
        let text = self.text(name).expect("sizes have defaults");
        units::parse_size(text).expect("values are validated during parsing")
    }

    /// The value as an integer.
    ///
    /// # Panics
    ///
    /// If the flag has neither value nor default: see [`Values::text`].
    pub(crate) fn int(&self, name: &str) -> i64 {
        let text = self.text(name).expect("numbers have defaults");
        text.parse().expect("values are validated during parsing")
    }

    /// The value as an integer in the range of `T`.
    ///
    /// # Errors
    ///
    /// A number that is out of range.
    pub(crate) fn count<T: TryFrom<i64>>(&self, name: &'static str) -> Result<T, FlagError> {
        let value = self.int(name);
        T::try_from(value).map_err(|_| FlagError::InvalidValue {
            flag: name.to_owned(),
            value: value.to_string(),
            reason: "out of range".to_owned(),
        })
    }

    /// The value as a number.
    ///
    /// # Panics
    ///
    /// If the flag has neither value nor default: see [`Values::text`].
    pub(crate) fn float(&self, name: &str) -> f64 {
        let text = self.text(name).expect("numbers have defaults");
        text.parse().expect("values are validated during parsing")
    }

    /// All flags with their effective values, for the log and `/vars`. Secrets are redacted.
    pub(crate) fn effective(&self) -> Vec<(&'static str, Cow<'_, str>)> {
        let shown = |flag: &Flag| {
            let value = self.text(flag.name)?;
            Some((flag.name, redacted(flag.name, value)))
        };
        self.table.iter().filter_map(shown).collect()
    }

    /// The flags that are set, including secrets.
    pub(crate) fn given(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.given
            .iter()
            .map(|(name, value)| (*name, value.as_str()))
    }

    /// The values to hide from process listings: secrets, and URLs with credentials.
    pub(crate) fn secrets(&self) -> Vec<&str> {
        let is_secret = |name: &str, value: &str| !matches!(redacted(name, value), Cow::Borrowed(it) if it == value);
        let replaced = self.replaced.iter().map(|it| (&it.name, &it.value));
        self.given
            .iter()
            .chain(replaced)
            .filter(|(name, value)| is_secret(name, value))
            .map(|(_, value)| value.as_str())
            .collect()
    }
}

/// Redacts a value for the log and the web UI.
fn redacted<'a>(name: &str, value: &'a str) -> Cow<'a, str> {
    if SECRETS.contains(&name) && !value.is_empty() {
        Cow::Borrowed("(set)")
    } else {
        hide(value)
    }
}

/// Hides the secrets in a shell's error, which may quote a flag.
pub(crate) fn redact_text(text: &str) -> String {
    let words = text.split(' ').map(|word| match word.split_once('=') {
        Some((name, value)) => format!(
            "{name}={}",
            redacted(&name.trim_start_matches('-').replace('-', "_"), value)
        ),
        None => hide(word).into_owned(),
    });
    Vec::from_iter(words).join(" ")
}

/// Returns the quote that encloses `value`. A period may follow, as it did in the remedies of 0.5.0.
fn quote_around(value: &str) -> Option<char> {
    let quote = value.chars().next().filter(|it| matches!(it, '\'' | '"'))?;
    let rest = value[1..].trim_end_matches('.');
    rest.ends_with(quote).then_some(quote)
}

/// Removes the carriage returns that come from a configuration file with CRLF line endings.
fn without_carriage_returns(args: &[String]) -> Vec<String> {
    let args = args.iter().filter(|arg| *arg != "\r");
    args.map(|arg| arg.trim_end_matches('\r').to_owned())
        .collect()
}

fn find(table: &'static [Flag], name: &str) -> Option<&'static Flag> {
    table.iter().find(|f| f.name == name)
}

/// The table for the command line parser, with `help` as its last flag.
fn spellings(table: &[Flag]) -> Table {
    let takes = |kind| {
        if kind == Kind::Bool {
            Arity::Switch
        } else {
            Arity::Value
        }
    };
    let mut flags: Vec<_> = table
        .iter()
        .map(|f| argv::Flag::new(f.name, takes(f.kind)))
        .collect();
    flags.push(argv::Flag {
        short: Some('h'),
        ..argv::Flag::new("help", Arity::Switch)
    });
    Table {
        flags,
        prefixes: false,
        switch_words: true,
    }
}

fn check(flag: &Flag, value: &str) -> Result<(), FlagError> {
    let invalid = |reason: String| FlagError::InvalidValue {
        flag: flag.name.to_owned(),
        value: if SECRETS.contains(&flag.name) {
            HIDDEN.to_owned()
        } else {
            hide(value).chars().take(80).collect()
        },
        reason,
    };
    let expect = |is_valid: bool, what: &str| (!is_valid).then(|| format!("expected {what}"));
    let reason = match flag.kind {
        Kind::Bool => expect(matches!(value, "true" | "false"), "true or false"),
        Kind::Int => expect(value.parse::<i64>().is_ok(), "an integer"),
        Kind::Float => expect(value.parse().is_ok_and(f64::is_finite), "a number"),
        Kind::Time => units::parse_duration(value).err().map(|e| e.to_string()),
        Kind::Data => units::parse_size(value).err().map(|e| e.to_string()),
        Kind::Text => None,
    };
    let reason = reason.or_else(|| bounds::violation(flag, value).map(str::to_owned));
    reason.map_or(Ok(()), |reason| Err(invalid(reason)))
}

/// The example arguments of each program that has a flag table.
const EXAMPLES: &[(&str, &str)] = &[
    ("aurora quickstart", ""),
    ("aurora quickstart", " -dir=/tmp/demo -http_port=9081"),
    (
        "aurora-agent",
        " -scheduler=host1:8083 -agent_key_file=/etc/aurora/agent.key -attributes=rack:a",
    ),
    (
        "aurora-scheduler",
        " -cluster_name=local -native_log_file_path=/var/lib/aurora/scheduler/db -ip=127.0.0.1",
    ),
    ("thermos_observer", " -mesos_root=/var/lib/mesos -port=1338"),
];

/// Returns the help text of a program.
pub(crate) fn help(program: &str, purpose: &str, table: &[Flag]) -> String {
    let mut text = format!("Usage: {program} -flag=value ...\n\n{purpose}\n\nFlags:\n");
    for flag in table {
        // A computed default is part of the description.
        let default = match flag.default {
            "" if flag.help.contains("default:") => String::new(),
            "" => " (default: none)".to_owned(),
            default => format!(" (default: {default})"),
        };
        let note = match flag.support {
            FlagSupport::Ignored(_) => " (accepted, no effect)",
            FlagSupport::Unsupported(_) => " (not supported: startup fails)",
            FlagSupport::Supported => "",
        };
        write!(
            text,
            "  -{}={}{note}\n      {}{default}\n",
            flag.name,
            flag.kind.name(),
            flag.help
        )
        .expect("writing to a string cannot fail");
    }
    text.push_str("\nExamples:\n");
    for (_, arguments) in EXAMPLES.iter().filter(|it| it.0 == program) {
        writeln!(text, "  {program}{arguments}").expect("writing to a string cannot fail");
    }
    if program == "aurora-scheduler" {
        text.push_str(
            "\nNotes:\n  Run 'aurora-scheduler hash-password' to hash a password for the -shiro_ini_path file.\n",
        );
    }
    text
}
