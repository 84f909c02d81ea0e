//! `aurora-log`: the log administration tool, plus key generation for a newly initialized host.

use super::{configuration, exit, logging};
use aurora_net::keys::{self, KeyKind};
use aurora_replog::tool::{self, Intent};
use aurora_scheduler::bundles::Bundles;
use log::LevelFilter;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

/// File name of the agent key, next to a scheduler's log.
pub(crate) const AGENT_KEY: &str = "agent.key";

/// File name of the replica key, next to a scheduler's log.
pub(crate) const REPLICA_KEY: &str = "replica.key";

/// Returns the default path of the replica key, next to the log directory.
pub(crate) fn replica_key_beside(log: &Path) -> PathBuf {
    log.parent()
        .unwrap_or_else(|| Path::new("/"))
        .join(REPLICA_KEY)
}

/// Returns the default path of the agent key, next to the log directory.
pub(crate) fn agent_key_beside(log: &Path) -> PathBuf {
    log.parent()
        .unwrap_or_else(|| Path::new("/"))
        .join(AGENT_KEY)
}

/// Runs the tool for an operator, and returns its exit status.
pub(crate) fn main(args: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    if matches!(tool::intent(args), Intent::Initialize(_))
        && let Some(configured) = configuration::scheduler_log()
    {
        return initialize_for(&configured, args, out, err);
    }
    run(args, out, err)
}

/// Runs `initialize` on a host whose scheduler has its log at `configured`.
fn initialize_for(
    configured: &Path,
    args: &[String],
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
    let Some(path) = path_of(args) else {
        let mut args = args.to_vec();
        // Insert the option right after the subcommand: at the end, it could follow `--` and not count as an option.
        args.insert(1, format!("--path={}", configured.display()));
        return run(&args, out, err);
    };
    let status = run(args, out, err);
    if status == exit::OK && path.canonicalize().ok() != configured.canonicalize().ok() {
        writeln!(
            err,
            "Warning: this host's scheduler does not use {}: its -native_log_file_path is {}. To initialize that \
             log, omit --path.",
            path.display(),
            configured.display()
        )
        .unwrap_or_default();
    }
    status
}

/// Runs the tool and returns its exit status. A successful `initialize` also generates missing keys.
pub(crate) fn run(args: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    // A replica is long-running, so it logs like a daemon.
    if tool::intent(args) == Intent::Replica
        && let Err(error) = logging::start(LevelFilter::Info)
    {
        writeln!(err, "aurora-log: {error}").unwrap_or_default();
        return exit::FAILED;
    }
    let files = tool::FileStore {
        start: Bundles::start_on_witness,
        missing_copies: Bundles::missing_copies,
    };
    let status = tool::main(args.to_vec(), out, err, files);
    logging::flush();
    if status != exit::OK {
        return status;
    }
    let Some(path) = path_of(args) else {
        return status;
    };
    for (key, kind, purpose) in [
        (
            agent_key_beside(&path),
            KeyKind::Agent,
            "the key that agents share with all schedulers of this log: copy it to them",
        ),
        (
            replica_key_beside(&path),
            KeyKind::Replica,
            "the key that all replicas of this log share: copy it to the other schedulers, not to agents",
        ),
    ] {
        let written = match ensure_key(&path, &key, kind) {
            Ok(false) => Ok(()),
            Ok(true) => writeln!(out, "Generated {}, {purpose}.", key.display()),
            Err(reason) => {
                // The log itself was initialized successfully.
                writeln!(
                    err,
                    "aurora-log: initialized the log, but failed to generate the {kind}: {reason}"
                )
                .unwrap_or_default();
                return exit::FAILED;
            }
        };
        if written.is_err() {
            return exit::FAILED;
        }
    }
    status
}

/// Returns the `--path` of an `initialize` command.
fn path_of(args: &[String]) -> Option<PathBuf> {
    match tool::intent(args) {
        Intent::Initialize(path) => std::path::absolute(path?).ok(),
        Intent::Replica | Intent::Other => None,
    }
}

/// Generates `key`, owned by the owner of the log at `path`, unless it exists. Returns whether it was generated.
fn ensure_key(path: &Path, key: &Path, kind: KeyKind) -> Result<bool, String> {
    if key.exists() {
        return Ok(false);
    }
    let owner = std::fs::metadata(path).map_err(|e| format!("{}: {e}", path.display()))?;
    let is_root = nix::unistd::Uid::effective().is_root();
    let owner = is_root.then(|| (owner.uid(), owner.gid()));
    keys::generate_for(key, kind, owner).map_err(|e| e.to_string())?;
    Ok(true)
}

/// Initializes a log and its keys without printing anything.
pub(crate) fn initialize(log: &Path) -> Result<(), exit::Failure> {
    let path = format!("--path={}", log.display());
    let (args, mut stderr) = (["initialize".to_owned(), path], Vec::new());
    if run(&args, &mut std::io::sink(), &mut stderr) != exit::OK {
        return Err(exit::Failure::new(String::from_utf8_lossy(&stderr).trim()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn initialize_defaults_to_the_configured_log_and_warns_about_another() {
        let directory = aurora_testkit::temp_dir("initialize");
        let [first, second, other] =
            ["first", "second", "other"].map(|it| directory.path().join(it));
        let warnings = |configured: &Path, given: Option<&Path>| {
            let mut args = vec!["initialize".to_owned()];
            args.extend(given.map(|it| format!("--path={}/", it.display())));
            let mut err = Vec::new();
            assert_eq!(
                initialize_for(configured, &args, &mut Vec::new(), &mut err),
                exit::OK
            );
            String::from_utf8(err).unwrap()
        };
        assert!(warnings(&first, Some(&other)).contains("omit --path"));
        assert_eq!(warnings(&first, None), "");
        assert!(aurora_replog::is_initialized(&first));
        assert_eq!(warnings(&second, Some(&second)), "");
    }
}
