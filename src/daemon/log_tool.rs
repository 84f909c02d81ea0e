//! `aurora-log`: the log administration tool, plus key generation for a newly initialized host.

use super::log_keys::{self, KeyOrigin};
use super::service_unit::STATE_DIRECTORY;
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

/// Returns the default path of the replica key, usually next to the log directory.
pub(crate) fn replica_key_beside(log: &Path) -> PathBuf {
    keys::file_of_log(log, REPLICA_KEY)
}

/// Returns the default path of the agent key, usually next to the log directory.
pub(crate) fn agent_key_beside(log: &Path) -> PathBuf {
    keys::file_of_log(log, AGENT_KEY)
}

/// The paths of the scheduler that the system package has installed on this host.
#[derive(Clone, Copy)]
struct PackagedScheduler<'a> {
    /// The scheduler's `-native_log_file_path`.
    log: &'a Path,
    /// The directory with the keys that the package has generated.
    state: &'a Path,
}

impl PackagedScheduler<'_> {
    fn uses_log(self, log: &Path) -> bool {
        let resolve = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        resolve(log) == resolve(self.log)
    }

    /// Whether a new log may be meant for the packaged scheduler. An operator may initialize the log before setting the
    /// flag.
    fn may_use_log(self, log: &Path) -> bool {
        let owner = |path: &Path| std::fs::metadata(path).map(|it| it.uid()).ok();
        self.uses_log(log)
            || owner(log) == owner(self.state) && !aurora_replog::is_initialized(self.log)
    }
}

/// Runs the tool for an operator, and returns its exit status.
pub(crate) fn main(args: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    if matches!(tool::intent(args), Intent::Initialize(_))
        && let Some(configured) = configuration::scheduler_log()
    {
        let packaged = PackagedScheduler {
            log: &configured,
            state: Path::new(STATE_DIRECTORY),
        };
        return initialize_for(packaged, args, out, err);
    }
    run(args, None, out, err)
}

/// Runs `initialize` on a host with a packaged scheduler.
fn initialize_for(
    packaged: PackagedScheduler<'_>,
    args: &[String],
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
    let mut args = args.to_vec();
    let path = path_of(&args).unwrap_or_else(|| {
        // Insert the option right after the subcommand: at the end, it could follow `--` and not count as an option.
        args.insert(1, format!("--path={}", packaged.log.display()));
        packaged.log.to_owned()
    });
    if packaged.uses_log(&path) {
        // Ignore the error: `run` below reports a directory that it cannot use.
        drop(log_keys::chown_to_scheduler(&path, packaged.state));
    }
    let status = run(&args, Some(packaged), out, err);
    if status == exit::OK && !packaged.uses_log(&path) {
        writeln!(
            err,
            "Warning: this host's scheduler does not use {}: its -native_log_file_path is {}. To initialize that \
             log, omit --path.",
            path.display(),
            packaged.log.display()
        )
        .unwrap_or_default();
    }
    status
}

/// Runs the tool and returns its exit status. A successful `initialize` also provides missing keys.
fn run(
    args: &[String],
    packaged: Option<PackagedScheduler<'_>>,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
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
    let state = packaged
        .filter(|it| it.may_use_log(&path))
        .map(|it| it.state);
    if let Err(reason) = provide_keys(&path, state, out) {
        writeln!(err, "aurora-log: initialized the log, but {reason}").unwrap_or_default();
        return exit::FAILED;
    }
    status
}

fn provide_keys(log: &Path, state: Option<&Path>, out: &mut dyn Write) -> Result<(), String> {
    log_keys::prepare_directory(log, state.is_some())
        .map_err(|error| format!("failed to create a directory for its keys: {error}"))?;
    for (key, kind, purpose) in [
        (
            agent_key_beside(log),
            KeyKind::Agent,
            "the key that agents share with all schedulers of this log: copy it to them",
        ),
        (
            replica_key_beside(log),
            KeyKind::Replica,
            "the key that all replicas of this log share: copy it to the other schedulers, not to agents",
        ),
    ] {
        let provided = log_keys::ensure_key_file(log, &key, kind, state)
            .map_err(|reason| format!("failed to generate the {kind}: {reason}"))?;
        let written = match provided {
            KeyOrigin::Existing => Ok(()),
            KeyOrigin::Generated => writeln!(out, "Generated {}, {purpose}.", key.display()),
            KeyOrigin::Linked(target) => {
                writeln!(out, "Linked {} to {}.", key.display(), target.display())
            }
        };
        written.map_err(|error| format!("failed to print: {error}"))?;
    }
    Ok(())
}

/// Returns the `--path` of an `initialize` command.
fn path_of(args: &[String]) -> Option<PathBuf> {
    match tool::intent(args) {
        Intent::Initialize(path) => std::path::absolute(path?).ok(),
        Intent::Replica | Intent::Other => None,
    }
}

/// Initializes a log and its keys without printing anything.
pub(crate) fn initialize(log: &Path) -> Result<(), exit::Failure> {
    let path = format!("--path={}", log.display());
    let (args, mut stderr) = (["initialize".to_owned(), path], Vec::new());
    if run(&args, None, &mut std::io::sink(), &mut stderr) != exit::OK {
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
            let packaged = PackagedScheduler {
                log: configured,
                state: directory.path(),
            };
            assert_eq!(
                initialize_for(packaged, &args, &mut Vec::new(), &mut err),
                exit::OK
            );
            String::from_utf8(err).unwrap()
        };
        assert!(warnings(&first, Some(&other)).contains("omit --path"));
        assert_eq!(warnings(&first, None), "");
        assert!(aurora_replog::is_initialized(&first));
        assert_eq!(warnings(&second, Some(&second)), "");
    }

    #[test]
    fn only_a_log_for_the_packaged_scheduler_gets_its_keys() {
        let directory = aurora_testkit::temp_dir("package-keys");
        let path = |name: &str| directory.path().join(name);
        initialize(&path("state/unused")).unwrap();
        initialize(&path("existing/earlier")).unwrap();
        let has_package_keys = |configured: &str, given: &str| {
            let packaged = PackagedScheduler {
                log: &path(configured),
                state: &path("state"),
            };
            let args = [
                "initialize".to_owned(),
                format!("--path={}", path(given).display()),
            ];
            let status = initialize_for(packaged, &args, &mut Vec::new(), &mut Vec::new());
            assert_eq!(status, exit::OK);
            [AGENT_KEY, REPLICA_KEY].map(|name| {
                let own = std::fs::read(keys::file_of_log(&path(given), name)).unwrap();
                own == std::fs::read(path("state").join(name)).unwrap()
            })
        };
        assert_eq!(has_package_keys("disk/db", "disk/db"), [true; 2]);
        assert_eq!(
            has_package_keys("state/db", "before-the-flag/db"),
            [true; 2]
        );
        assert_eq!(has_package_keys("disk/db", "experiment/db"), [false; 2]);
        assert_eq!(has_package_keys("existing/db", "existing/db"), [false; 2]);
    }
}
