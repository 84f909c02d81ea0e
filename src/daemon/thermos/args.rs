//! The command line of `thermos`.

use aurora_base::argv::{Arg, Arity, Flag, Table};
use std::collections::BTreeMap;
use std::path::PathBuf;

/// The agent's default work directory.
const AGENT_ROOT: &str = "/var/lib/aurora/agent";
/// The directory of root's standalone tasks. `/run` is too small for their files, and is mounted `noexec`.
const ROOT: &str = "/var/lib/thermos";
/// The same for other users, relative to their home directory.
const HOME_ROOT: &str = ".aurora/thermos";

/// The commands that work on a standalone task rather than on the agent's tasks.
const RUNNERS: [&str; 3] = ["run", "simplerun", "inspect"];

/// Long name, short name and arity of each option, and whether only [`RUNNERS`] accept it.
const OPTIONS: [(&str, Option<char>, Arity, bool); 17] = [
    ("daemon", None, Arity::Switch, true),
    ("enable_chroot", None, Arity::Switch, true),
    ("environment", Some('E'), Arity::Value, true),
    ("help", Some('h'), Arity::Switch, false),
    ("json", None, Arity::Switch, true),
    ("mesos-root", None, Arity::Value, false),
    ("name", None, Arity::Value, true),
    ("only", None, Arity::Value, false),
    ("port", Some('P'), Arity::Value, true),
    ("root", None, Arity::Value, false),
    ("sandbox", None, Arity::Value, true),
    ("simple", None, Arity::Switch, false),
    ("stderr", None, Arity::Switch, false),
    ("task", None, Arity::Value, true),
    ("task_id", None, Arity::Value, true),
    ("user", None, Arity::Value, true),
    ("verbosity", None, Arity::Value, false),
];

#[derive(Debug, Default)]
pub(super) struct CommandLine {
    /// `--mesos-root` and `--root`.
    agent_root: Option<PathBuf>,
    standalone_root: Option<PathBuf>,
    pub(super) verbosity: u8,
    pub(super) only: Option<String>,
    pub(super) is_simple: bool,
    pub(super) reads_stderr: bool,
    pub(super) runs: RunOptions,
    pub(super) words: Vec<String>,
}

/// Options for running a standalone task.
#[derive(Debug, Default)]
pub(super) struct RunOptions {
    pub(super) is_daemon: bool,
    pub(super) is_json: bool,
    pub(super) bindings: Vec<(String, String)>,
    pub(super) ports: BTreeMap<String, u16>,
    /// The name of a simple task.
    pub(super) name: Option<String>,
    /// The task to select from the file.
    pub(super) task: Option<String>,
    pub(super) task_id: Option<String>,
    pub(super) user: Option<String>,
    pub(super) sandbox: Option<PathBuf>,
}

impl CommandLine {
    /// Parses a command line. Returns `None` if help was requested.
    pub(super) fn parse(args: &[String]) -> Result<Option<Self>, String> {
        let flag = |(name, short, takes, _): (&str, _, _, _)| Flag {
            short,
            ..Flag::new(name, takes)
        };
        let table = Table {
            flags: OPTIONS.map(flag).into(),
            ..Table::default()
        };
        let mut line = Self::default();
        let mut for_runners = None;
        for arg in table.parse(args).map_err(|error| error.to_string())? {
            match arg {
                Arg::Word(word) => line.words.push(word),
                Arg::Flag { index, value } => match OPTIONS[index] {
                    ("help", ..) => return Ok(None),
                    (name, _, _, is_for_runners) => {
                        for_runners = is_for_runners.then_some(name).or(for_runners);
                        line.set(name, value)?;
                    }
                },
            }
        }
        match (line.words.first(), for_runners) {
            (None, _) => Ok(None),
            (Some(word), _) if word == "help" => Ok(None),
            (Some(word), Some(name)) if !RUNNERS.contains(&word.as_str()) => {
                let commands = RUNNERS.join(", ");
                Err(format!(
                    "thermos {word} does not accept --{name}; it applies only to {commands}"
                ))
            }
            (Some(_), _) => Ok(Some(line)),
        }
    }

    fn set(&mut self, name: &str, value: String) -> Result<(), String> {
        match name {
            "mesos-root" => self.agent_root = Some(value.into()),
            "only" if value == "active" || value == "finished" => self.only = Some(value),
            "only" => return Err(format!("--only={value}: expected active or finished")),
            "root" => self.standalone_root = Some(value.into()),
            "simple" => self.is_simple = value == "true",
            "stderr" => self.reads_stderr = value == "true",
            "verbosity" => {
                let number = value.parse();
                self.verbosity =
                    number.map_err(|_| format!("--verbosity={value}: expected a number"))?;
            }
            "daemon" => self.runs.is_daemon = value == "true",
            "enable_chroot" if value == "true" => {
                let reason = "a sandbox contains no executables; give the job a container image \
                           and run it through a scheduler";
                return Err(format!("--enable_chroot is not supported: {reason}"));
            }
            "enable_chroot" => {}
            "environment" => {
                let pair = value.split_once('=').filter(|(name, _)| !name.is_empty());
                let pair = pair.ok_or_else(|| format!("-E {value}: expected NAME=VALUE"))?;
                self.runs
                    .bindings
                    .push((pair.0.to_owned(), pair.1.to_owned()));
            }
            "json" => self.runs.is_json = value == "true",
            "name" => self.runs.name = Some(value),
            "port" => {
                let pair = value.split_once(':').filter(|(name, _)| !name.is_empty());
                let pair =
                    pair.and_then(|(name, port)| Some((name.to_owned(), port.parse().ok()?)));
                self.runs
                    .ports
                    .extend([pair.ok_or_else(|| format!("-P {value}: expected NAME:PORT"))?]);
            }
            "sandbox" => self.runs.sandbox = Some(value.into()),
            "task" => self.runs.task = Some(value),
            "task_id" => self.runs.task_id = Some(value),
            "user" => self.runs.user = Some(value),
            other => unreachable!("--{other} is in the table"),
        }
        Ok(())
    }

    /// The directories to search for tasks: those specified, or else the defaults.
    pub(super) fn roots(&self) -> Vec<PathBuf> {
        if self.agent_root.is_none() && self.standalone_root.is_none() {
            return vec![AGENT_ROOT.into(), self.standalone_root()];
        }
        let named = [&self.agent_root, &self.standalone_root];
        named.into_iter().flatten().cloned().collect()
    }

    /// The directory for standalone tasks.
    pub(super) fn standalone_root(&self) -> PathBuf {
        let home = std::env::var_os("HOME").filter(|_| !nix::unistd::geteuid().is_root());
        let default =
            || home.map_or_else(|| ROOT.into(), |home| PathBuf::from(home).join(HOME_ROOT));
        self.standalone_root.clone().unwrap_or_else(default)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Option<CommandLine>, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        CommandLine::parse(&words)
    }

    #[test]
    fn options_match_upstream_spelling() {
        let line = "run --task_id=x -P http:80 --port admin:81 -E a.b=c=d --daemon web.aurora";
        let line = parse(line).unwrap().unwrap();
        assert_eq!(line.words, ["run", "web.aurora"]);
        let runs = line.runs;
        assert_eq!(runs.task_id.as_deref(), Some("x"));
        let ports = [("admin".to_owned(), 81), ("http".to_owned(), 80)];
        assert_eq!(runs.ports, BTreeMap::from(ports));
        assert_eq!(runs.bindings, [("a.b".to_owned(), "c=d".to_owned())]);
        assert!(runs.is_daemon && !runs.is_json);
        let simple = parse("simplerun --name=x -- ls -l").unwrap().unwrap();
        assert_eq!(simple.words, ["simplerun", "ls", "-l"]);
        for help in ["help", "help run", "run --help", "status -h"] {
            assert!(parse(help).unwrap().is_none(), "{help}");
        }
    }

    #[test]
    fn help_examples_parse() {
        let lines = super::super::HELP.lines();
        for example in lines.filter_map(|line| line.strip_prefix("  thermos ")) {
            assert!(matches!(parse(example), Ok(Some(_))), "{example}");
        }
    }

    #[test]
    fn invalid_options_are_reported() {
        for (line, part) in [
            ("run -P http x", "-P http: expected NAME:PORT"),
            ("run -P http:70000 x", "NAME:PORT"),
            ("run -E x y", "-E x: expected NAME=VALUE"),
            ("run --enable_chroot x", "container image"),
            ("run --tsak=x y", "did you mean '--task'"),
            ("status --user=x", "thermos status does not accept --user"),
            ("status --only=some", "active or finished"),
        ] {
            let error = parse(line).unwrap_err();
            assert!(error.contains(part), "{line}: {error}");
        }
    }

    #[test]
    fn specified_directories_replace_the_defaults() {
        let roots = |line| parse(line).unwrap().unwrap().roots();
        assert_eq!(roots("status").len(), 2);
        assert_eq!(roots("status --root=/a"), [PathBuf::from("/a")]);
        assert_eq!(roots("status --mesos-root=/b"), [PathBuf::from("/b")]);
        assert_eq!(roots("status --root=/a --mesos-root=/b").len(), 2);
    }
}
