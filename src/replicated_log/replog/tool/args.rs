//! The tool's command line: `--name=value`, `-name=value` or `--name value`, with `_` or `-`.

use super::Failure;
use argh::{EarlyExit, FromArgs, SubCommands};
use aurora_base::units;
use std::path::PathBuf;
use std::time::Duration;

const PROGRAM: &str = "aurora-log";

/// Manage the replicated log: the files of a stopped replica, or a running ensemble.
#[derive(Debug, FromArgs)]
#[argh(
    example = "aurora-log initialize",
    example = "aurora-log status --peer=host1:8083"
)]
struct TopLevel {
    #[argh(subcommand)]
    command: Command,
}

/// The command to run.
#[derive(Debug, FromArgs)]
#[argh(subcommand)]
pub(super) enum Command {
    AddMember(AddMember),
    Benchmark(Benchmark),
    ForceNewEnsemble(ForceNewEnsemble),
    Initialize(Initialize),
    RaiseLevel(RaiseLevel),
    Read(Read),
    RemoveMember(RemoveMember),
    Replica(Replica),
    ReplaceMember(ReplaceMember),
    SetQuorum(SetQuorum),
    Status(Status),
    Verify(Verify),
}

/// Initialize an empty replica for a new cluster.
#[derive(Debug, FromArgs)]
#[argh(subcommand, name = "initialize", example = "aurora-log initialize")]
pub(super) struct Initialize {
    /// directory of the replica; created if missing (default: that of the packaged scheduler, if it is installed)
    #[argh(option)]
    pub(super) path: Option<String>,
    /// timeout, such as 500ms or 10secs
    #[argh(option)]
    pub(super) timeout: Option<String>,
}

/// List the entries of a stopped replica.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "read",
    example = "aurora-log read --path=/var/lib/aurora/scheduler/db --from=100 --to=110"
)]
pub(super) struct Read {
    /// directory of the replica
    #[argh(option)]
    pub(super) path: Option<String>,
    /// first position (default: the oldest retained)
    #[argh(option)]
    pub(super) from: Option<u64>,
    /// last position (default: the newest)
    #[argh(option)]
    pub(super) to: Option<u64>,
    /// timeout, such as 500ms or 10secs
    #[argh(option)]
    pub(super) timeout: Option<String>,
    /// print the content of entries: text verbatim, other bytes in hexadecimal
    #[argh(switch)]
    pub(super) decode: bool,
}

/// Verify all records and the evidence file of a stopped replica.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "verify",
    example = "aurora-log verify --path=/var/lib/aurora/scheduler/db"
)]
pub(super) struct Verify {
    /// directory of the replica
    #[argh(option)]
    pub(super) path: Option<String>,
}

/// Show the state of a replica's directory or, with --peer, of all replicas of a running ensemble.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "status",
    example = "aurora-log status --peer=host1:8083",
    example = "aurora-log status --path=/var/lib/aurora/scheduler/db"
)]
pub(super) struct Status {
    /// directory of a replica
    #[argh(option)]
    pub(super) path: Option<String>,
    /// peer address (host:port) of any running replica
    #[argh(option)]
    pub(super) peer: Option<String>,
    /// replica key file (default: replica.key next to --path, or the installed scheduler's)
    #[argh(option)]
    pub(super) key: Option<String>,
    /// print one JSON object
    #[argh(switch)]
    pub(super) json: bool,
    /// timeout (default: 10secs)
    #[argh(option)]
    pub(super) timeout: Option<String>,
}

/// Add a replica to a running ensemble.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "add-member",
    example = "aurora-log add-member --peer=host1:8083 --member=host4:8083",
    note = "Start the new replica with the same replica key, and list it and all members in -native_log_peers.",
    note = "It needs no initialization, and votes once it has caught up. Adding a member again has no effect."
)]
pub(super) struct AddMember {
    /// peer address (host:port) of any running replica
    #[argh(option)]
    pub(super) peer: Option<String>,
    /// peer address (host:port) of the new replica
    #[argh(option)]
    pub(super) member: Option<String>,
    /// replica key file (default: the installed scheduler's)
    #[argh(option)]
    pub(super) key: Option<String>,
    /// timeout (default: 2mins); the change may still be applied after it expires
    #[argh(option)]
    pub(super) timeout: Option<String>,
}

/// Remove a replica from a running ensemble.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "remove-member",
    example = "aurora-log remove-member --peer=host1:8083 --member=host3:8083",
    note = "Stop the replica permanently afterwards. Removing a non-member has no effect."
)]
pub(super) struct RemoveMember {
    /// peer address (host:port) of any running replica
    #[argh(option)]
    pub(super) peer: Option<String>,
    /// the replica to remove: its host:port, or its ID as shown by status
    #[argh(option)]
    pub(super) member: Option<String>,
    /// replica key file (default: the installed scheduler's)
    #[argh(option)]
    pub(super) key: Option<String>,
    /// timeout (default: 2mins); the change may still be applied after it expires
    #[argh(option)]
    pub(super) timeout: Option<String>,
}

/// Replace a permanently lost replica with a new one, in one step.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "replace-member",
    example = "aurora-log replace-member --peer=host1:8083 --member=host3:8083 --with=host4:8083"
)]
pub(super) struct ReplaceMember {
    /// peer address (host:port) of any running replica
    #[argh(option)]
    pub(super) peer: Option<String>,
    /// the lost replica: its host:port, or its ID as shown by status
    #[argh(option)]
    pub(super) member: Option<String>,
    /// peer address (host:port) of the new replica
    #[argh(option)]
    pub(super) with: Option<String>,
    /// replica key file (default: the installed scheduler's)
    #[argh(option)]
    pub(super) key: Option<String>,
    /// timeout (default: 2mins); the change may still be applied after it expires
    #[argh(option)]
    pub(super) timeout: Option<String>,
}

/// Change the quorum size of a running ensemble.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "set-quorum",
    example = "aurora-log set-quorum --peer=host1:8083 --size=3"
)]
pub(super) struct SetQuorum {
    /// peer address (host:port) of any running replica
    #[argh(option)]
    pub(super) peer: Option<String>,
    /// quorum size, from a majority up to all members
    #[argh(option)]
    pub(super) size: Option<u32>,
    /// replica key file (default: the installed scheduler's)
    #[argh(option)]
    pub(super) key: Option<String>,
    /// timeout (default: 2mins); the change may still be applied after it expires
    #[argh(option)]
    pub(super) timeout: Option<String>,
}

/// Raise the cluster's feature level to that of this release now, instead of after -feature_level_delay.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "raise-level",
    example = "aurora-log raise-level",
    note = "All schedulers must be upgraded and running. The upgrade cannot be rolled back afterwards."
)]
pub(super) struct RaiseLevel {
    /// peer address (host:port) of any running replica (default: 127.0.0.1:8083)
    #[argh(option, default = "\"127.0.0.1:8083\".to_owned()")]
    pub(super) peer: String,
    /// replica key file (default: the installed scheduler's)
    #[argh(option)]
    pub(super) key: Option<String>,
    /// timeout (default: 10secs); the change may still be applied after it expires
    #[argh(option)]
    pub(super) timeout: Option<String>,
}

/// Recover from permanent quorum loss: make a stopped replica the only member of a new ensemble.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "force-new-ensemble",
    example = "aurora-log force-new-ensemble --path=/var/lib/aurora/scheduler/db",
    note = "This is a last resort: acknowledged entries that this replica lacks are lost.",
    note = "Without --accept-loss, the command only reports the possible loss and the value for that option."
)]
pub(super) struct ForceNewEnsemble {
    /// directory of the replica
    #[argh(option)]
    pub(super) path: Option<String>,
    /// confirm the data loss with the value that the command prints without this option
    #[argh(option)]
    pub(super) accept_loss: Option<String>,
}

/// Run a voting replica without a scheduler (a witness), until SIGTERM.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "replica",
    example = "aurora-log replica --path=/srv/witness/db --peers=host1:8083,host2:8083,host3:8083"
)]
pub(super) struct Replica {
    /// directory of the replica
    #[argh(option)]
    pub(super) path: Option<String>,
    /// comma-separated peer addresses (host:port) of all replicas, including this one
    #[argh(option)]
    pub(super) peers: Option<String>,
    /// this replica's entry in --peers (default: the one that matches this host and --port)
    #[argh(option)]
    pub(super) address: Option<String>,
    /// port to listen on (default: 8083)
    #[argh(option)]
    pub(super) port: Option<u16>,
    /// address to listen on (default: all)
    #[argh(option)]
    pub(super) ip: Option<String>,
    /// quorum size (default: a majority of --peers)
    #[argh(option)]
    pub(super) quorum: Option<u32>,
    /// replica key file (default: replica.key next to --path)
    #[argh(option)]
    pub(super) key: Option<String>,
    /// not supported; use --peers
    #[argh(option)]
    pub(super) servers: Option<String>,
    /// not supported; use --peers
    #[argh(option)]
    pub(super) znode: Option<String>,
    /// initialize the directory first if it is empty
    #[argh(switch)]
    pub(super) initialize: bool,
    /// never initialize (the default)
    #[argh(switch)]
    pub(super) no_initialize: bool,
}

/// Measure append performance on a separate log.
#[derive(Debug, FromArgs)]
#[argh(
    subcommand,
    name = "benchmark",
    example = "aurora-log benchmark --path=/tmp/benchmark --seconds=10 --size=1KB",
    note = "--input replays a trace sequentially; --count or --seconds appends concurrently (load mode).",
    note = "With --peers, the other members run 'aurora-log replica', and this one must become the leader."
)]
pub(super) struct Benchmark {
    /// directory of the replica; created if missing
    #[argh(option)]
    pub(super) path: Option<String>,
    /// trace file with one entry size per line, such as 100B or 2MB
    #[argh(option)]
    pub(super) input: Option<String>,
    /// output file with one line per append
    #[argh(option)]
    pub(super) output: Option<String>,
    /// content of the entries: zero, one or random (default: random)
    #[argh(option, long = "type")]
    pub(super) kind: Option<String>,
    /// load mode: number of entries to append
    #[argh(option)]
    pub(super) count: Option<u64>,
    /// load mode: duration in seconds
    #[argh(option)]
    pub(super) seconds: Option<u64>,
    /// load mode: entry size (default: 256B)
    #[argh(option)]
    pub(super) size: Option<String>,
    /// load mode: maximum appends in flight (default: 1000)
    #[argh(option)]
    pub(super) inflight: Option<u64>,
    /// load mode: truncate the log to this many entries (default: 1000000)
    #[argh(option)]
    pub(super) keep: Option<u64>,
    /// comma-separated peer addresses (host:port) of all replicas, including this one (default: a single replica)
    #[argh(option)]
    pub(super) peers: Option<String>,
    /// this replica's entry in --peers
    #[argh(option)]
    pub(super) address: Option<String>,
    /// port to listen on (default: 8083)
    #[argh(option)]
    pub(super) port: Option<u16>,
    /// address to listen on (default: all)
    #[argh(option)]
    pub(super) ip: Option<String>,
    /// quorum size (default: a majority of --peers)
    #[argh(option)]
    pub(super) quorum: Option<u32>,
    /// replica key file (default: replica.key next to --path)
    #[argh(option)]
    pub(super) key: Option<String>,
    /// not supported; use --peers
    #[argh(option)]
    pub(super) servers: Option<String>,
    /// not supported; use --peers
    #[argh(option)]
    pub(super) znode: Option<String>,
    /// initialize the directory first if it is empty (the default)
    #[argh(switch)]
    pub(super) initialize: bool,
    /// never initialize
    #[argh(switch)]
    pub(super) no_initialize: bool,
}

/// A parsed command line.
#[derive(Debug)]
pub(super) enum Parsed {
    Help(String),
    Run(Box<Command>),
    Usage(String),
}

/// Parses the arguments after the executable's name.
pub(super) fn parse(args: Vec<String>) -> Parsed {
    let mut args = normalize(args);
    let mut requests_help = false;
    match args.first().map(String::as_str) {
        None => args = vec!["--help".to_owned()],
        Some("help") => {
            args.remove(0);
            requests_help = args.is_empty();
            args.push("--help".to_owned());
        }
        Some(_) => {}
    }
    let given: Vec<&str> = args.iter().map(String::as_str).collect();
    match TopLevel::from_args(&[PROGRAM], &given) {
        Ok(TopLevel { command }) => Parsed::Run(Box::new(command)),
        Err(EarlyExit { output, .. }) if requests_help => Parsed::Help(output),
        // `aurora log web` is a typo of `aurora logs web`.
        Err(EarlyExit { output, .. }) if !is_command(given[0]) => Parsed::Usage(format!(
            "{output}This tool manages the scheduler's replicated log. For the output of a job, run: aurora logs JOB"
        )),
        Err(EarlyExit { output, .. }) => Parsed::Usage(output),
    }
}

fn is_command(word: &str) -> bool {
    word == "--help" || Command::COMMANDS.iter().any(|it| it.name == word)
}

/// Normalizes flags to the only form that argh accepts.
fn normalize(args: Vec<String>) -> Vec<String> {
    let mut out = Vec::with_capacity(args.len());
    for arg in args {
        let name = arg.trim_start_matches('-');
        if name.len() == arg.len() || name.is_empty() {
            out.push(arg);
            continue;
        }
        let (name, value) = match name.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (name, None),
        };
        let name = if name == "h" { "help" } else { name };
        out.push(format!("--{}", name.replace('_', "-")));
        out.extend(value.map(str::to_owned));
    }
    out
}

/// The value of `--path`, which is required.
pub(super) fn path(given: Option<&String>) -> Result<PathBuf, Failure> {
    required(given, "path").map(PathBuf::from)
}

/// The value of `--timeout`.
pub(super) fn timeout(given: Option<&String>) -> Result<Option<Duration>, Failure> {
    let parsed = given.map(|text| units::parse_duration(text)).transpose();
    parsed.map_err(|error| Failure(format!("Failed to load option --timeout: {error}")))
}

/// The replica key of the installed scheduler.
const INSTALLED_KEY: &str = "/var/lib/aurora/scheduler/replica.key";

/// The key file: `--key`, else the one next to `--path`, else that of the installed scheduler.
pub(super) fn key(given: Option<&String>, path: Option<&String>) -> PathBuf {
    match (given, path) {
        (Some(key), _) => PathBuf::from(key),
        (None, Some(path)) => {
            let path = std::path::absolute(path).unwrap_or_else(|_| PathBuf::from(path));
            aurora_net::keys::file_of_log(&path, "replica.key")
        }
        (None, None) => PathBuf::from(INSTALLED_KEY),
    }
}

/// Returns the value of a required option.
pub(super) fn required<'a>(given: Option<&'a String>, name: &str) -> Result<&'a str, Failure> {
    match given {
        Some(text) if !text.is_empty() => Ok(text),
        Some(_) | None => Err(Failure(format!("Missing required option --{name}"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use argh::SubCommands;

    fn parse_line(line: &str) -> Parsed {
        parse(line.split(' ').map(str::to_owned).collect())
    }

    #[test]
    fn help_examples_parse() {
        for command in Command::COMMANDS {
            let Parsed::Usage(help) = parse_line(&format!("{} --help", command.name)) else {
                panic!("{} has no help", command.name);
            };
            let examples = help.lines();
            for example in examples.filter_map(|line| line.strip_prefix("  aurora-log ")) {
                assert!(matches!(parse_line(example), Parsed::Run(_)), "{example}");
            }
        }
    }
}
