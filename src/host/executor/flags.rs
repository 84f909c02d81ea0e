//! The executor's command line: the upstream executor flags that apply here.
//!
//! The scheduler forwards the operator's flags to the agents as a single string, and parses them itself to reject
//! invalid ones early. The agent implements some of them, the executor the rest.

use super::logger::{Destination, Logger};
use FlagSupport::{Ignored, Supported, Unsupported};
use aurora_base::argv::Arity::{Switch, Value};
use aurora_base::argv::{Arg, ArgvError, Arity, Flag, Table};
use aurora_model::job_data::LogMode;
use aurora_zookeeper::Ensemble;
use aurora_zookeeper::ensemble::check_path;
use std::time::Duration;
use thiserror::Error;

/// Whether this executor supports a flag.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FlagSupport {
    /// The flag is implemented.
    Supported,
    /// The flag is accepted but ignored, for this reason.
    Ignored(&'static str),
    /// The flag is rejected, because ignoring it would change how tasks run.
    Unsupported,
}

const JOURNAL: FlagSupport = Ignored("the executor always logs to executor.log");
const CONTAINER: FlagSupport = Ignored("the agent creates the containers");

/// All known flags.
const FLAGS: &[(&str, Arity, FlagSupport)] = &[
    ("announcer-allow-custom-serverset-path", Switch, Supported),
    (
        "announcer-enable",
        Switch,
        Ignored("--announcer-ensemble enables the announcer"),
    ),
    ("announcer-ensemble", Value, Supported),
    ("announcer-hostname", Value, Supported),
    ("announcer-serverset-path", Value, Supported),
    ("announcer-zookeeper-auth-config", Value, Supported),
    ("execute-as-user", Value, Supported),
    ("log_dir", Value, JOURNAL),
    ("log_simple", Switch, JOURNAL),
    ("log_to_disk", Value, JOURNAL),
    ("log_to_stderr", Value, JOURNAL),
    ("mesos-containerizer-path", Value, CONTAINER),
    ("no-create-user", Switch, CONTAINER),
    ("nosetuid", Switch, Supported),
    ("nosetuid-health-checks", Switch, Unsupported),
    ("preserve_env", Switch, Supported),
    ("runner-logger-destination", Value, Supported),
    ("runner-logger-mode", Value, Supported),
    ("runner-rotate-log-backups", Value, Supported),
    ("runner-rotate-log-size-mb", Value, Supported),
    ("sandbox-mount-point", Value, CONTAINER),
    ("stop_timeout_in_secs", Value, Supported),
    ("task-dir", Value, Supported),
];

/// Flags for registering the task in ZooKeeper.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AnnouncerFlags {
    /// ZooKeeper servers; if unset, the task is not registered.
    pub ensemble: Option<Ensemble>,
    /// Root path of all registrations; defaults to `/aurora`.
    pub root: Option<String>,
    /// Host name to announce instead of the host's own.
    pub hostname: Option<String>,
    /// Path of the credentials and ACL file.
    pub access_file: Option<String>,
    /// Whether jobs may specify custom paths.
    pub allows_paths: bool,
}

/// Parsed executor flags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExecutorFlags {
    /// The task directory; set only by the agent.
    pub task_dir: Option<String>,
    /// ZooKeeper registration settings.
    pub announcer: AnnouncerFlags,
    /// Default logger for processes that specify none.
    pub logger: Logger,
    /// Whether processes inherit the executor's environment.
    pub preserve_env: bool,
    /// Whether processes run as the executor's own user instead of the role's.
    pub nosetuid: bool,
    /// The user to run as instead of the role's.
    pub execute_as_user: Option<String>,
    /// Time to wait for the executor to exit after a kill; `None` uses the agent's default.
    pub stop_timeout: Option<Duration>,
    /// Ignored flags, each with the reason.
    pub ignored: Vec<(String, &'static str)>,
}

/// An invalid command line.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FlagsError {
    /// The arguments do not match the flag table.
    #[error("executor {0}")]
    Argv(#[from] ArgvError),
    /// The value is not valid.
    #[error("executor option '--{name}={value}': expected {expected}")]
    Value {
        name: &'static str,
        /// The rejected value.
        value: String,
        /// Description of the valid values.
        expected: &'static str,
    },
    /// An unexpected positional argument.
    #[error("'{0}' is not an executor option")]
    Word(String),
    /// The flag is not implemented and must not be silently ignored.
    #[error("executor option '--{0}' is not supported by this version")]
    Unsupported(&'static str),
    /// The string contains a shell expansion.
    #[error("executor options are not passed to a shell: '{0}' is not supported")]
    Shell(char),
    /// An unterminated quote or escape.
    #[error("unterminated {0} in executor options")]
    Unclosed(char),
}

/// Splits a flag string into words, honoring shell quotes and backslashes.
///
/// # Errors
///
/// A quote is unterminated, or the string contains a shell expansion.
pub fn split(text: &str) -> Result<Vec<String>, FlagsError> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut chars = text.chars();
    while let Some(ch) = chars.next() {
        match (quote, ch) {
            (Some(open), _) if open == ch => quote = None,
            (None, '\'' | '"') => {
                quote = Some(ch);
                word.get_or_insert_default();
            }
            (None, _) if ch.is_whitespace() => words.extend(word.take()),
            (None | Some('"'), '\\') => {
                let next = chars.next().ok_or(FlagsError::Unclosed('\\'))?;
                word.get_or_insert_default().push(next);
            }
            (None | Some('"'), '$' | '`') => return Err(FlagsError::Shell(ch)),
            _ => word.get_or_insert_default().push(ch),
        }
    }
    if let Some(open) = quote {
        return Err(FlagsError::Unclosed(open));
    }
    words.extend(word);
    Ok(words)
}

impl ExecutorFlags {
    /// Parses a flag string.
    ///
    /// # Errors
    ///
    /// Returns the error for the first invalid flag.
    pub fn of_text(text: &str) -> Result<Self, FlagsError> {
        Self::parse(&split(text)?)
    }

    /// Parses arguments, excluding the binary name. For repeated flags, the last one wins.
    ///
    /// # Errors
    ///
    /// Returns the error for the first invalid argument.
    pub fn parse(words: &[String]) -> Result<Self, FlagsError> {
        let flag = |(name, takes, _): &(&str, Arity, FlagSupport)| Flag::new(name, *takes);
        let table = Table {
            flags: FLAGS.iter().map(flag).collect(),
            ..Table::default()
        };
        let mut new = Self::default();
        for arg in table.parse(words)? {
            match arg {
                Arg::Word(word) => return Err(FlagsError::Word(word)),
                Arg::Flag { index, value } => new.set(index, value)?,
            }
        }
        Ok(new)
    }

    fn set(&mut self, index: usize, value: String) -> Result<(), FlagsError> {
        let (name, _, support) = FLAGS[index];
        match support {
            Supported => {}
            Ignored(reason) => {
                self.ignored.push((name.to_owned(), reason));
                return Ok(());
            }
            Unsupported if value == "false" => return Ok(()),
            Unsupported => return Err(FlagsError::Unsupported(name)),
        }
        let number = |max: u64| match value.parse() {
            Ok(number) if (1..=max).contains(&number) => Ok(number),
            Ok(_) | Err(_) => Err(FlagsError::Value {
                name,
                value: value.clone(),
                expected: "a positive integer",
            }),
        };
        let choice = |expected: &'static str| FlagsError::Value {
            name,
            value: value.clone(),
            expected,
        };
        match name {
            "announcer-allow-custom-serverset-path" => {
                self.announcer.allows_paths = value == "true";
            }
            "announcer-ensemble" => {
                self.announcer.ensemble =
                    Some(Ensemble::parse(&value).map_err(|it| choice(it.as_str()))?);
            }
            "announcer-hostname" => self.announcer.hostname = Some(value),
            "announcer-serverset-path" => {
                check_path(&value).map_err(|it| choice(it.as_str()))?;
                self.announcer.root = Some(value);
            }
            "announcer-zookeeper-auth-config" => self.announcer.access_file = Some(value),
            "execute-as-user" => self.execute_as_user = Some(value),
            "nosetuid" => self.nosetuid = value == "true",
            "preserve_env" => self.preserve_env = value == "true",
            "runner-logger-destination" => {
                let chosen = Destination::of_name(&value);
                self.logger.destination = chosen.ok_or_else(|| choice(Destination::NAMES))?;
            }
            "runner-logger-mode" => {
                let mode = LogMode::of_name(&value).ok_or_else(|| choice(LogMode::NAMES))?;
                self.logger.rotates = mode == LogMode::Rotate;
            }
            "runner-rotate-log-backups" => self.logger.backups = number(1_000)? as u32,
            "runner-rotate-log-size-mb" => self.logger.log_bytes = number(1 << 40)? << 20,
            "stop_timeout_in_secs" => {
                self.stop_timeout = Some(Duration::from_secs(number(366 * 86_400)?));
            }
            "task-dir" => self.task_dir = Some(value),
            other => unreachable!("supported flag {other} is not handled"),
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logger_flags_set_process_defaults() {
        let text = "--runner-logger-destination=both --runner_logger_mode rotate \
                    --runner-rotate-log-size-mb=100 --runner-rotate-log-backups=10 \
                    --announcer-ensemble 127.0.0.1:2181 --preserve_env --stop_timeout_in_secs=7";
        let flags = ExecutorFlags::of_text(text).unwrap();
        let expected = Logger {
            destination: Destination::Both,
            rotates: true,
            log_bytes: 100 << 20,
            backups: 10,
        };
        assert_eq!(flags.logger, expected);
        assert!(flags.preserve_env && !flags.nosetuid);
        assert_eq!(flags.stop_timeout, Some(Duration::from_secs(7)));
        assert!(flags.announcer.ensemble.is_some() && flags.ignored.is_empty());
        assert_eq!(
            ExecutorFlags::of_text(" ").unwrap(),
            ExecutorFlags::default()
        );
    }

    #[test]
    fn invalid_flags_are_reported() {
        for (text, part) in [
            ("--runner-logger-mode=spin", "standard or rotate"),
            ("--runner-logger-mdoe=rotate", "--runner-logger-mode"),
            ("--runner-rotate-log-backups=0", "positive integer"),
            ("--runner-rotate-log-size-mb=-1", "positive integer"),
            ("--nosetuid-health-checks", "not supported"),
            ("--announcer-ensemble=a:b", "expected HOST:PORT"),
            ("--announcer-serverset-path=aurora", "such as /aurora"),
            ("--announcer-hostname=$(hostname)", "'$'"),
            ("--log_dir='a", "unterminated '"),
            ("rotate", "'rotate'"),
        ] {
            let error = ExecutorFlags::of_text(text).unwrap_err().to_string();
            assert!(error.contains(part), "{text}: {error}");
            assert!(!error.contains('\n'));
        }
    }

    #[test]
    fn split_follows_shell_quoting() {
        let words = split(r#"a "b c"  'd "e' f\ g "" h"#).unwrap();
        assert_eq!(words, ["a", "b c", "d \"e", "f g", "", "h"]);
    }
}
