//! The configuration of the packaged daemons on this host, as their next start would read it.

use super::abandoned;
use super::exit::Failure;
use super::flags::{
    AGENT_FLAGS, AgentPlan, DEFAULT_KEY, Flag, SCHEDULER_FLAGS, SchedulerPlan, Source, Values,
    certificate_name_warning, open_access, redact_text, system_hostname, unused_security_file,
};
use super::join::{self, AGENT, SCHEDULER};
use super::service_unit::{Unit, foreign_address};
use aurora_base::advice;
use aurora_client::{DaemonConfig, EffectiveFlag};
use aurora_net::keys::{self, KeyKind};
use nix::unistd::{
    Uid, User, getegid, geteuid, getgrouplist, getgroups, setgroups, setresgid, setresuid,
};
use std::ffi::CString;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A packaged daemon.
struct Daemon {
    name: &'static str,
    table: &'static [Flag],
    /// The shell configuration file of each package family.
    shell_files: [&'static str; 2],
}

const DAEMONS: [Daemon; 2] = [
    Daemon {
        name: SCHEDULER,
        table: SCHEDULER_FLAGS,
        shell_files: [
            "/etc/default/aurora-scheduler",
            "/etc/sysconfig/aurora-scheduler",
        ],
    },
    Daemon {
        name: AGENT,
        table: AGENT_FLAGS,
        shell_files: ["/etc/default/thermos", "/etc/sysconfig/thermos-observer"],
    },
];

#[derive(Debug, thiserror::Error)]
enum ScriptError {
    #[error("cannot run {0}: {1}")]
    Spawn(String, io::Error),
    #[error("{script} failed: {stderr}")]
    Failed { script: String, stderr: String },
}

impl ScriptError {
    fn is_permission_denied(&self) -> bool {
        match self {
            Self::Spawn(_, error) => error.kind() == ErrorKind::PermissionDenied,
            // The shell has no exit status for this.
            Self::Failed { stderr, .. } => stderr.contains("Permission denied"),
        }
    }
}

/// What a startup script would pass to its daemon.
pub(super) struct Startup {
    pub args: Vec<String>,
    warnings: Vec<String>,
}

impl Startup {
    /// Runs a startup script in the mode that prints its flags. Returns `None` if its package is not installed.
    pub(super) fn read(service: &str) -> Option<Result<Self, String>> {
        Self::script(service).map(|it| Self::run(&it).map_err(|error| error.to_string()))
    }

    fn script(service: &str) -> Option<String> {
        Some(format!("/usr/bin/{service}-startup")).filter(|it| Path::new(it).exists())
    }

    fn run(script: &str) -> Result<Self, ScriptError> {
        let user = User::from_uid(geteuid()).ok().flatten();
        let login = user
            .into_iter()
            .flat_map(|it| [("HOME", it.dir), ("USER", it.name.into())]);
        let output = Command::new(script)
            .env_clear()
            .envs(login)
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .env("AURORA_PRINT_FLAGS", "1")
            .current_dir("/")
            .output()
            .map_err(|error| ScriptError::Spawn(script.to_owned(), error))?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        if !output.status.success() {
            return Err(ScriptError::Failed {
                script: script.to_owned(),
                stderr: redact_text(stderr.trim()),
            });
        }
        // Skip the text before the first NUL: the configuration file is a shell script, which may print something.
        let stdout = String::from_utf8_lossy(&output.stdout);
        let args = stdout.split_terminator('\0').skip(1);
        let warnings = stderr.lines().filter_map(|it| it.strip_prefix("Warning: "));
        Ok(Self {
            args: args.map(str::to_owned).collect(),
            warnings: warnings.map(str::to_owned).collect(),
        })
    }
}

/// Checks the daemons that this host runs, without changing anything.
pub(super) fn inspect() -> Vec<DaemonConfig> {
    let runs = |it: &&Daemon| it.name == AGENT || !join::is_worker();
    let daemons = DAEMONS.iter().filter(runs);
    let mut configs = Vec::from_iter(daemons.filter_map(Daemon::inspect));
    if let [scheduler, agent] = &mut configs[..]
        && scheduler.unreadable.is_empty()
        && agent.unreadable.is_empty()
    {
        scheduler.warnings.extend(port_conflict(scheduler, agent));
        agent.warnings.extend(stale_peer_port(scheduler, agent));
    }
    configs
}

/// Returns the log directory of the packaged scheduler, if this host runs one and its configuration is readable.
pub(super) fn scheduler_log() -> Option<PathBuf> {
    let [scheduler, _] = &DAEMONS;
    let config = scheduler.inspect()?;
    if join::is_worker() || !config.unreadable.is_empty() {
        return None;
    }
    let mut flags = config.flags.iter();
    let flag = flags.find(|it| it.name == "native_log_file_path")?;
    Some(Path::new("/").join(&flag.value))
}

fn port_conflict(scheduler: &DaemonConfig, agent: &DaemonConfig) -> Option<String> {
    let port = &agent
        .flags
        .iter()
        .find(|it| it.name == "observer_port" && it.value != "0")?
        .value;
    let is_same =
        |it: &&EffectiveFlag| ["http_port", "peer_port"].contains(&it.name) && it.value == *port;
    let name = scheduler.flags.iter().find(is_same)?.name;
    Some(format!(
        "-{name} and the agent's -observer_port are both {port}; change one of them"
    ))
}

/// Warns if the agent only knows the scheduler on this host, at a port that it has left.
fn stale_peer_port(scheduler: &DaemonConfig, agent: &DaemonConfig) -> Option<String> {
    let value = |daemon: &DaemonConfig, name| {
        let flag = daemon.flags.iter().find(|it| it.name == name)?;
        Some(flag.value.clone())
    };
    let port = value(scheduler, "peer_port")?;
    let dialed: u16 = value(agent, "scheduler")?
        .strip_prefix("127.0.0.1:")?
        .parse()
        .ok()?;
    (dialed.to_string() != port).then(|| {
        format!("the scheduler's -peer_port is {port}, but the agent connects to port {dialed}; set -scheduler=127.0.0.1:{port}")
    })
}

impl Daemon {
    fn inspect(&self) -> Option<DaemonConfig> {
        let script = Startup::script(self.name)?;
        let mut config = DaemonConfig {
            name: self.name,
            ..DaemonConfig::default()
        };
        let unit = Unit::read(self.name);
        let user = (self.name == SCHEDULER).then(|| unit.scheduler_user());
        let user = user.flatten().unwrap_or(Uid::from_raw(0));
        let is_confined = is_confined_root();
        let checked = as_service(&unit, user, || {
            let has_same_access = geteuid() == user && !is_confined;
            self.check(&script, &unit, has_same_access, &mut config)
        });
        match checked {
            Ok(checked) => config.error = checked.err().map(|it| it.to_string()),
            Err(error) => {
                config.unchecked = Some(format!("cannot switch to the daemon's user: {error}"));
            }
        }
        Some(config)
    }

    /// Finds the mistakes in named files with which the daemon would still start.
    fn file_warnings(&self, flags: &Values) -> Vec<String> {
        let file = flags
            .text("shiro_ini_path")
            .map(|it| Path::new(it.trim_start_matches("file:")));
        let mut warnings = file
            .and_then(|it| aurora_access::check_security_file(it).ok())
            .unwrap_or_default();
        warnings.extend(unused_security_file(flags));
        // The default key may not exist yet.
        let key = flags
            .text("agent_key_file")
            .filter(|it| self.name == AGENT && *it != DEFAULT_KEY);
        let error = key.and_then(|it| keys::load(Path::new(it), KeyKind::Agent).err());
        warnings.extend(error.map(|it| format!("-agent_key_file: {it}")));
        warnings
    }

    /// Finds a file that is newer than the PID file, which the unit and the init script write at each start.
    fn changed_file(&self, flags: &Values) -> Option<PathBuf> {
        // Unlike the modification time, this also shows a file that was moved into place.
        let changed = |path: &Path| path.metadata().ok().map(|it| (it.ctime(), it.ctime_nsec()));
        let started = changed(Path::new(&format!("/run/{}.pid", self.name)))?;
        // Check the directory too, because deleting a drop-in file changes only the directory's ctime.
        let directory = flags.text("flags_dir").map(PathBuf::from);
        let drop_ins = directory.iter().flat_map(fs::read_dir).flatten().flatten();
        let mut files = (drop_ins.map(|it| it.path()))
            .chain(directory.clone())
            .chain(self.shell_files.map(PathBuf::from));
        files.find(|it| changed(it) > Some(started))
    }

    /// An unreadable file is an error only if this process `has_same_access` as the daemon.
    fn check(
        &self,
        script: &str,
        unit: &Unit,
        has_same_access: bool,
        config: &mut DaemonConfig,
    ) -> Result<(), Failure> {
        for file in self.shell_files {
            let error = File::open(file).err();
            match error.filter(|it| it.kind() == ErrorKind::PermissionDenied) {
                Some(error) if has_same_access => {
                    let cause = advice::explain_read(Path::new(file), &error);
                    return Err(Failure::new(format!("cannot read {file}: {cause}")));
                }
                Some(_) => {
                    config.unreadable.push(file.into());
                    return Ok(());
                }
                None => {}
            }
        }
        let startup = match Startup::run(script) {
            // The shell file includes one that only the daemon may read.
            Err(error) if !has_same_access && error.is_permission_denied() => {
                config.unreadable.push("a file that it includes".into());
                return Ok(());
            }
            result => result.map_err(Failure::new)?,
        };
        config.warnings = startup.warnings;
        let flags = if has_same_access {
            Values::parse(self.table, &startup.args)
        } else {
            Values::parse_readable(self.table, &startup.args)
        };
        let flags = flags?.with_join_file()?;
        config.unreadable.clone_from(&flags.unreadable);
        config.changed = self.changed_file(&flags);
        config.warnings.extend(flags.lost_settings());
        config.notes = flags.warnings();
        config.notes.retain(|it| !config.warnings.contains(it));
        for (name, value) in flags.effective() {
            let source = flags.source(name).map(|source| {
                // Here, only the startup script contributes to the command line.
                let is_script = *source == Source::CommandLine;
                if is_script { &Source::Package } else { source }.to_string()
            });
            let value = value.into_owned();
            config.flags.push(EffectiveFlag {
                name,
                value,
                source,
            });
        }
        if self.name == SCHEDULER {
            let named = flags.text("hostname").map(str::to_owned);
            let host = named.map_or_else(system_hostname, Ok)?;
            config.url = Some(join::local_url(&flags, &host));
        }
        if !has_same_access {
            let note = "run this command with sudo to also check the flags together, and the files that they name";
            config.notes.push(note.into());
            return Ok(());
        }
        self.check_plan(&flags, unit, config)
    }

    /// Validates the flags together, and the files that they name.
    fn check_plan(
        &self,
        flags: &Values,
        unit: &Unit,
        config: &mut DaemonConfig,
    ) -> Result<(), Failure> {
        // The warnings come before the plans, because they may be the cause of an error there.
        if self.name == SCHEDULER {
            config.warnings.extend(unit.obstacles(flags));
            config.warnings.extend(abandoned::log(flags));
            let mut plan = SchedulerPlan::new(flags, None)?;
            // A check must not create the audit log.
            plan.access.audit = None;
            open_access(&plan.access)?;
            // A lone scheduler never redirects to its own name, so a certificate without that name is only a note.
            if plan.has_peers {
                config
                    .warnings
                    .extend(certificate_name_warning(flags, &plan.hostname));
            }
            config.notes.extend(plan.warnings);
        } else {
            config.warnings.extend(foreign_address(flags, "ip"));
            let host = AgentPlan::new(flags)?.options.host;
            config.warnings.extend(abandoned::agent(&host));
        }
        config.warnings.extend(self.file_warnings(flags));
        config.notes.retain(|it| !config.warnings.contains(it));
        Ok(())
    }
}

/// Whether this process runs as root but without root's privileges, as under monit's systemd unit on Debian 13. That
/// unit also hides directories.
fn is_confined_root() -> bool {
    geteuid().is_root() && getgroups().and_then(|it| setgroups(&it)).is_err()
}

/// Runs `work` in the root directory and, if this process is root, as the `user` of `unit`.
fn as_service<T>(unit: &Unit, user: Uid, work: impl FnOnce() -> T) -> io::Result<T> {
    let (uid, gid, groups) = (geteuid(), getegid(), getgroups()?);
    let user = User::from_uid(user)?.filter(|it| uid.is_root() && it.uid != uid);
    let directory = std::env::current_dir();
    std::env::set_current_dir("/")?;
    let switched = user.as_ref().map_or(Ok(()), |it| switch_to_user(it, unit));
    let result = switched.map(|()| work());
    // A failed switch of the user may have changed some of the process's user and group IDs.
    let restored = user.map_or(Ok(()), |_| {
        setresuid(uid, uid, uid)?;
        setresgid(gid, gid, gid)?;
        setgroups(&groups)
    });
    // Ignore a failure: after sudo, the caller may have no access to its original working directory.
    directory
        .and_then(std::env::set_current_dir)
        .unwrap_or_default();
    restored?;
    result
}

fn switch_to_user(user: &User, unit: &Unit) -> io::Result<()> {
    let own = getgrouplist(&CString::new(user.name.as_str())?, user.gid)?;
    setgroups(&[own, unit.groups()].concat())?;
    // The configuration check runs a shell script that this user may own, so the shell must not be able to regain root.
    // Only the saved IDs stay root's, and an exec overwrites them.
    setresgid(user.gid, user.gid, getegid())?;
    Ok(setresuid(user.uid, user.uid, geteuid())?)
}
