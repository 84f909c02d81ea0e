//! `aurora-log`, also installed as `mesos-log`: the operator's tool for stopped replicas and running ensembles.
//!
//! Usage and errors go to stderr. The exit status is 0 for success and for `help`, and 1 for everything else, including
//! a command's `--help`, for compatibility with `mesos-log`.

mod args;
mod benchmark;
mod force;
mod initialize;
mod read;
mod remote;
mod replica;
mod setup;
mod status;
mod verify;

pub(crate) use read::pending;
pub use setup::WitnessFiles;

use args::{Command, Parsed};
use aurora_base::advice;
use aurora_net::keys::{self, KeyError, KeyKind, SecretKey};
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

/// A one-line error message for the operator.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct Failure(String);

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        Self(format!("failed to write the output: {error}"))
    }
}

/// Loads the replica key from `file`. `otherwise` is the hint for any error other than denied permission.
fn load_key(file: &Path, otherwise: &str) -> Result<SecretKey, Failure> {
    keys::load(file, KeyKind::Replica).map_err(|error| {
        Failure(match &error {
            KeyError::Io { path, source, .. } if source.kind() == ErrorKind::PermissionDenied => {
                let reason = advice::explain(path, source);
                format!("cannot read the replica key: {reason}")
            }
            error => format!("{error}; {otherwise}"),
        })
    })
}

/// The store for the content of `Files`, which a higher layer implements.
#[derive(Clone, Copy, Debug)]
pub struct FileStore {
    /// Starts the store of a witness, once its log is open.
    pub start: fn(WitnessFiles),
    /// Returns the number of copies that the connected members lack, according to the leader at an address.
    pub missing_copies: fn(&str, &SecretKey) -> io::Result<u64>,
}

impl FileStore {
    /// For a log without files.
    pub const NONE: Self = Self {
        start: drop,
        missing_copies: |_, _| Ok(0),
    };
}

/// What a command line requests, for a caller that adds steps to some commands.
#[derive(Debug, PartialEq, Eq)]
pub enum Intent {
    /// `initialize`, with its `--path`.
    Initialize(Option<PathBuf>),
    /// `replica`.
    Replica,
    /// Another command, help, or an invalid command line.
    Other,
}

/// Parses the same arguments as [`main`], without running the command.
pub fn intent(args: &[String]) -> Intent {
    let Parsed::Run(command) = args::parse(args.to_vec()) else {
        return Intent::Other;
    };
    if let Command::Initialize(options) = &*command {
        Intent::Initialize(options.path.as_ref().map(PathBuf::from))
    } else if matches!(*command, Command::Replica(_)) {
        Intent::Replica
    } else {
        Intent::Other
    }
}

/// Runs the tool with the given arguments, excluding the program name, and returns the exit status.
pub fn main(args: Vec<String>, out: &mut dyn Write, err: &mut dyn Write, files: FileStore) -> u8 {
    let result = match args::parse(args) {
        Parsed::Run(command) => run(*command, out, files),
        Parsed::Help(text) => return print_message(err, &text, 0),
        Parsed::Usage(text) => return print_message(err, &text, 1),
    };
    match result {
        Ok(()) => 0,
        Err(Failure(text)) => print_message(err, &text, 1),
    }
}

fn run(command: Command, out: &mut dyn Write, files: FileStore) -> Result<(), Failure> {
    match command {
        Command::AddMember(options) => remote::add(options, out, files),
        Command::Benchmark(options) => benchmark::run(options, out),
        Command::ForceNewEnsemble(options) => force::run(&options, out),
        Command::Initialize(options) => initialize::run(options),
        Command::RaiseLevel(options) => remote::raise_level(options, out),
        Command::Read(options) => read::run(options, out),
        Command::RemoveMember(options) => remote::remove(options, out, files),
        Command::Replica(options) => replica::run(options, files.start),
        Command::ReplaceMember(options) => remote::replace(options, out, files),
        Command::SetQuorum(options) => remote::set_quorum(options, out),
        Command::Status(options) if options.peer.is_some() => remote::status(options, out),
        Command::Status(options) => status::run(&options, out),
        Command::Verify(options) => verify::run(&options, out),
    }
}

fn print_message(to: &mut dyn Write, text: &str, status: u8) -> u8 {
    match writeln!(to, "{}", text.trim_end()) {
        Ok(()) => status,
        // The output is closed, so only the exit status can report the failure.
        Err(_) => status.max(1),
    }
}

#[cfg(test)]
mod tests;
