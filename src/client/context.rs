//! The environment of a command, excluding the scheduler: output streams, clock and settings.

use super::render::layout::{self, Line};
use super::transport::local;
use super::tty;
use aurora_base::clock::{self, Instant, Timestamp};
use aurora_base::terminal;
use serde_json::{Map, Value};
use std::io::{BufRead, IsTerminal, Write};
use std::path::PathBuf;
use std::time::Duration;

/// A clock that supports sleeping.
pub trait Time {
    /// Reads the monotonic clock.
    fn now(&self) -> Instant;
    /// Reads the wall clock.
    fn wall(&self) -> Timestamp;
    /// Sleeps for `duration`.
    fn sleep(&self, duration: Duration);
}

/// The system clock.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealTime;

impl Time for RealTime {
    fn now(&self) -> Instant {
        clock::now()
    }

    fn wall(&self) -> Timestamp {
        clock::wall()
    }

    fn sleep(&self, duration: Duration) {
        std::thread::sleep(duration);
    }
}

/// Settings from the environment.
#[derive(Clone, Debug)]
pub struct Settings {
    /// Cluster files in load order. They need not exist.
    pub cluster_files: Vec<PathBuf>,
    /// The user running the client.
    pub user: String,
    /// External diff program for task configurations, if configured.
    pub diff_viewer: Option<String>,
    /// Web browser command.
    pub browser: Option<String>,
    /// Time zone for displayed times.
    pub zone: jiff::tz::TimeZone,
    /// Path of the netrc credentials file.
    pub netrc: Option<PathBuf>,
    /// CA bundle that replaces the system trust store.
    pub ca_bundle: Option<PathBuf>,
    /// Socket of the scheduler on this host. It need not exist.
    pub scheduler_socket: PathBuf,
    /// The cluster's configured `scheduler_uri`, whose `.netrc` entries apply to all its schedulers.
    pub scheduler_uri: Option<String>,
    /// The `.netrc` machine of a cluster without a `scheduler_uri`. No host can have that name.
    pub netrc_alias: Option<String>,
    /// Whether to authenticate with Kerberos. Set from the cluster's `auth_mechanism`.
    pub is_kerberos: bool,
    /// Whether stderr is a terminal, so that progress can be drawn.
    pub interactive: bool,
    /// Whether stdout is a terminal on which colors are wanted.
    pub is_colored: bool,
    /// The width that stdout should fit.
    pub columns: usize,
    /// Whether to send requests to a follower instead of being redirected to the leader.
    pub bypass_leader_redirect: bool,
}

impl Settings {
    /// Reads the environment of this process.
    pub fn from_env() -> Self {
        let var = |name: &str| std::env::var(name).ok().filter(|v| !v.is_empty());
        let home = var("HOME").map(PathBuf::from);
        let named_root = var("AURORA_CONFIG_ROOT");
        let root = PathBuf::from(named_root.as_deref().unwrap_or("/etc/aurora"));
        // The variable names a directory, but upstream's documentation suggests that it names the file.
        let system = if root.is_file() {
            root
        } else {
            root.join("clusters.json")
        };
        let own = home.as_ref().map(|h| h.join(".aurora/clusters.json"));
        let mut cluster_files: Vec<PathBuf> = std::iter::once(system).chain(own).collect();
        // Only as a last resort: the file outlives its cluster, and must not replace or join a real one.
        if named_root.is_none() && !cluster_files.iter().any(|file| file.exists()) {
            let quickstart = quickstart_dir().map(|dir| dir.join("clusters.json"));
            cluster_files.extend(quickstart.filter(|file| file.exists()));
        }
        let is_terminal = std::io::stdout().is_terminal();
        let size = tty::size().filter(|_| is_terminal);
        Self {
            cluster_files,
            user: user_name(var).unwrap_or_default(),
            diff_viewer: var("DIFF_VIEWER"),
            browser: var("BROWSER"),
            zone: jiff::tz::TimeZone::system(),
            netrc: var("NETRC")
                .map(PathBuf::from)
                .or_else(|| home.map(|h| h.join(".netrc"))),
            ca_bundle: ["REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE"]
                .into_iter()
                .find_map(var)
                .map(PathBuf::from),
            scheduler_socket: var("AURORA_SCHEDULER_SOCKET")
                .map_or(local::SOCKET.into(), PathBuf::from),
            scheduler_uri: None,
            netrc_alias: None,
            is_kerberos: false,
            bypass_leader_redirect: false,
            interactive: std::io::stderr().is_terminal(),
            is_colored: is_terminal && tty::allows_color(),
            columns: layout::COLUMNS.max(size.map_or(0, |(_, columns)| columns.into())),
        }
    }
}

/// Returns the default directory of `aurora quickstart`, if the user has a state directory.
pub fn quickstart_dir() -> Option<PathBuf> {
    let var = |name| std::env::var_os(name).map(PathBuf::from);
    let state = var("XDG_STATE_HOME").or_else(|| Some(var("HOME")?.join(".local/state")));
    let state = state.filter(|path| path.is_absolute())?;
    Some(state.join("aurora/quickstart"))
}

/// Determines the current user like upstream's client, which uses Python's `getpass.getuser`.
fn user_name(var: impl Fn(&str) -> Option<String>) -> Option<String> {
    let named = ["LOGNAME", "USER", "LNAME", "USERNAME"]
        .into_iter()
        .find_map(var);
    named.or_else(|| {
        let user = nix::unistd::User::from_uid(nix::unistd::getuid());
        user.ok().flatten().map(|user| user.name)
    })
}

/// Streams, clock and settings of a command.
pub struct Context<'a> {
    out: &'a mut dyn Write,
    err: &'a mut dyn Write,
    time: &'a dyn Time,
    /// Source of prompt input, if not stdin.
    input: Option<&'a mut dyn BufRead>,
    /// Settings from the environment.
    pub settings: Settings,
    /// Whether details are logged: `--verbose`.
    pub verbose: bool,
    /// Whether only errors are logged.
    pub quiet: bool,
    /// Whether the output is machine-readable: `--json`.
    pub json: bool,
    /// Whether printed output is collected for the final JSON report.
    pub collects: bool,
    /// Whether the command restarts the scheduler, so that a short outage is no reason to warn.
    pub expects_restart: bool,
    messages: Vec<Value>,
    report: Map<String, Value>,
    /// Hooks to skip: comma-separated names, or `all`.
    pub skip_hooks: Option<String>,
    /// The implementation of `aurora host join`.
    pub join_host: Option<crate::JoinHost>,
    /// The check behind `aurora host config`.
    pub inspect_host: Option<crate::InspectHost>,
    /// The host's part of `aurora backup restore --from`.
    pub prepare_host: Option<crate::PrepareHost>,
}

impl<'a> Context<'a> {
    pub fn new(
        out: &'a mut dyn Write,
        err: &'a mut dyn Write,
        time: &'a dyn Time,
        settings: Settings,
    ) -> Self {
        Self {
            out,
            err,
            time,
            input: None,
            settings,
            verbose: false,
            quiet: false,
            json: false,
            collects: false,
            expects_restart: false,
            messages: Vec::new(),
            report: Map::new(),
            skip_hooks: None,
            join_host: None,
            inspect_host: None,
            prepare_host: None,
        }
    }

    /// Reads prompt input from `input` instead of stdin.
    #[cfg(test)]
    pub(crate) fn set_input(&mut self, input: &'a mut dyn BufRead) {
        self.input = Some(input);
    }

    /// Prompts for yes or no on stderr, which is visible if stdout is redirected. Returns `None` at EOF.
    pub fn confirm(&mut self, question: &str) -> Option<bool> {
        self.write_error(format!("{} [y/N] ", terminal::escape(question)).as_bytes());
        let answer = self.read_line()?.to_lowercase();
        Some(answer == "y" || answer == "yes")
    }

    /// Reads one line and trims it. Returns `None` at EOF.
    pub(crate) fn read_line(&mut self) -> Option<String> {
        let mut line = String::new();
        let read = match &mut self.input {
            Some(input) => input.read_line(&mut line),
            None => std::io::stdin().read_line(&mut line),
        };
        match read {
            Ok(0) | Err(_) => None,
            Ok(_) => Some(line.trim().to_owned()),
        }
    }

    /// Returns the clock.
    pub fn time(&self) -> &'a dyn Time {
        self.time
    }

    /// Writes one line to stdout. Control characters and newlines are escaped, so that text from a job cannot forge
    /// another line.
    pub(crate) fn print(&mut self, line: &str) {
        self.print_lines([line]);
    }

    /// Like [`Self::print`] for several lines, which are one message in the JSON report.
    pub fn print_lines(&mut self, lines: impl IntoIterator<Item = impl AsRef<str>>) {
        let convert = if self.collects {
            str::to_owned
        } else {
            terminal::escape_line
        };
        let lines = Vec::from_iter(lines.into_iter().map(|it| convert(it.as_ref())));
        self.print_raw(&lines.join("\n"));
    }

    /// Like [`Self::print_lines`], with colors on a terminal.
    pub(crate) fn print_colored(&mut self, lines: &[Line]) {
        if self.settings.is_colored && !self.json {
            self.print_raw(&Vec::from_iter(lines.iter().map(layout::paint)).join("\n"));
        } else {
            self.print_lines(lines.iter().map(|(_, text)| text));
        }
    }

    /// Like [`Self::print`], but keeps newlines. Any part that comes from a job must already be escaped.
    pub(crate) fn print_block(&mut self, text: &str) {
        self.print_lines(text.split('\n'));
    }

    /// Like [`Self::print`] without escaping, for the output of a program or format that the user chose.
    pub(crate) fn print_raw(&mut self, text: &str) {
        if self.collects {
            self.messages.push(text.into());
            return;
        }
        // The reader may have closed the pipe, as `head` does. The command continues regardless.
        self.print_bare(&format!("{text}\n"));
    }

    /// Prints the command's JSON output, which replaces the final report.
    pub fn print_json(&mut self, json: &str) {
        self.collects = false;
        self.print_raw(&terminal::escape_json(json));
    }

    /// Like [`Context::print_json`], with indentation.
    pub(crate) fn print_pretty(&mut self, json: &Value) {
        self.print_json(&format!("{json:#}"));
    }

    /// Adds a field to the JSON report.
    pub fn report(&mut self, name: &str, fact: impl Into<Value>) {
        self.report.insert(name.to_owned(), fact.into());
    }

    /// Prints the JSON report, unless the command has printed its own JSON.
    pub(crate) fn print_report(&mut self, status: u8, error: Option<&str>) {
        if !self.collects {
            return;
        }
        let mut report = Map::new();
        report.insert("status".to_owned(), status.into());
        report.append(&mut self.report);
        report.insert(
            "messages".to_owned(),
            std::mem::take(&mut self.messages).into(),
        );
        if let Some(error) = error {
            report.insert("error".to_owned(), error.into());
        }
        self.print_pretty(&Value::from(report));
    }

    /// Writes `text` to stdout without a newline.
    pub(crate) fn print_bare(&mut self, text: &str) {
        self.write(text.as_bytes());
    }

    /// Writes bytes to stdout. Returns false on failure; `main` reports the error.
    pub fn write(&mut self, bytes: &[u8]) -> bool {
        let written = self.out.write_all(bytes);
        written.and_then(|()| self.out.flush()).is_ok()
    }

    /// Writes bytes to stderr. Returns false if the stream is closed.
    pub(crate) fn write_error(&mut self, bytes: &[u8]) -> bool {
        let written = self.err.write_all(bytes);
        written.and_then(|()| self.err.flush()).is_ok()
    }

    /// Like [`Self::print`], to stderr.
    pub(crate) fn print_error(&mut self, line: &str) {
        self.print_error_block(&terminal::escape_line(line));
    }

    /// Like [`Self::print_block`], to stderr.
    pub(crate) fn print_error_block(&mut self, text: &str) {
        self.write_error(format!("{}\n", terminal::escape(text)).as_bytes());
    }

    /// Logs a message.
    pub fn info(&mut self, text: &str) {
        if !self.quiet {
            self.print_error(&format!(" INFO] {text}"));
        }
    }

    /// Logs a warning.
    pub fn warn(&mut self, line: &str) {
        self.warn_block(&terminal::escape_line(line));
    }

    /// Logs a warning of several lines; see [`Self::print_block`].
    pub(crate) fn warn_block(&mut self, text: &str) {
        if !self.quiet {
            self.print_error_block(&format!(" WARN] {text}"));
        }
    }

    /// Logs a debug message if `verbose` is set.
    pub fn debug(&mut self, text: &str) {
        if self.verbose {
            self.print_error(&format!("DEBUG] {text}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_name_prefers_environment_variables() {
        let with = |set: &[(&str, &str)]| {
            user_name(|name| {
                let found = set.iter().find(|(own, _)| *own == name);
                found.map(|(_, value)| (*value).to_owned())
            })
        };
        let both = with(&[("USER", "one"), ("LOGNAME", "two")]);
        assert_eq!(both.as_deref(), Some("two"));
        assert_eq!(with(&[("USERNAME", "three")]).as_deref(), Some("three"));
        let system = nix::unistd::User::from_uid(nix::unistd::getuid()).unwrap();
        assert_eq!(with(&[]), system.map(|user| user.name));
    }
}
