//! The packages on the joining host: their configuration and the state left by earlier joins.

use super::services::{AGENT, SCHEDULER};
use super::wire::{self, LocalLog, Request, Response};
use super::{contact, io_error};
use crate::daemon::configuration::Startup;
use crate::daemon::flags::{AGENT_FLAGS, DEFAULT_KEY, Flag, SCHEDULER_FLAGS, Values};
use crate::daemon::log_tool;
use crate::daemon::timeouts;
use aurora_base::address::HostPort;
use aurora_base::clock;
use aurora_base::durable::sync_directory;
use aurora_base::missing::MissingOk;
use aurora_net::keys::{self, KeyKind, SecretKey};
use aurora_replog::{OpenError, offline};
use aurora_storage::Replay;
use nix::unistd::{Gid, Uid, getegid, geteuid, setegid, seteuid};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

/// The directory of all generated files. The startup scripts, the units and the client also refer to it.
pub(super) const DIRECTORY: &str = "/etc/aurora/joined";
pub(super) const AGENT_FLAGS_FILE: &str = "agent.flags";
pub(super) const SCHEDULER_FLAGS_FILE: &str = "scheduler.flags";
pub(super) const CLUSTERS_FILE: &str = "clusters.json";
/// Keeps the scheduler service from starting.
pub(super) const WORKER_MARKER: &str = "worker";
/// A worker's key, which must survive a purge of the scheduler package.
pub(super) const WORKER_KEY: &str = "agent.key";
const STATE_FILE: &str = "state.json";

pub(super) fn generated(name: &str) -> PathBuf {
    Path::new(DIRECTORY).join(name)
}

/// Atomically replaces a generated file.
pub(super) fn write_generated(name: &str, content: &str, mode: u32) -> Result<(), String> {
    let (path, draft) = (generated(name), generated(&format!("{name}.new")));
    let write = || {
        fs::create_dir_all(DIRECTORY)?;
        // The scheduler and the client do not run as root, so override the umask.
        fs::set_permissions(DIRECTORY, Permissions::from_mode(0o755))?;
        let mut options = File::options();
        options.write(true).create(true).truncate(true).mode(mode);
        let mut file = options.open(&draft)?;
        file.set_permissions(Permissions::from_mode(mode))?;
        file.write_all(content.as_bytes())?;
        file.sync_all()?;
        fs::rename(&draft, &path)?;
        sync_directory(Path::new(DIRECTORY))
    };
    write().map_err(io_error("write", &path))
}

pub(super) fn remove_generated(name: &str) -> Result<(), String> {
    let path = generated(name);
    if path.exists() {
        fs::remove_file(&path).map_err(io_error("remove", &path))?;
    }
    Ok(())
}

/// Persistent state that lets a join be repeated.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct State {
    /// The random value that binds invitations to this host.
    pub claim: String,
    /// Set once the keys and settings are installed.
    pub membership: Option<Membership>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Membership {
    pub token_fingerprint: String,
    pub cluster_name: String,
    pub cluster_id: String,
    /// The peer addresses of the schedulers at the time of the join.
    pub schedulers: Vec<String>,
    pub host: String,
    /// Whether `host` differs from the system's host name.
    pub is_advertised: bool,
    pub is_scheduler: bool,
    /// Whether the host has become healthy.
    pub is_complete: bool,
}

impl State {
    pub(super) fn load() -> Result<Option<Self>, String> {
        let path = generated(STATE_FILE);
        let bytes = fs::read(&path).missing_ok();
        let parse = |bytes: Vec<u8>| {
            serde_json::from_slice(&bytes).map_err(|error| {
                let path = path.display();
                format!("{path} is corrupt: {error}; delete it and join with a new token")
            })
        };
        let bytes = bytes.map_err(io_error("read", &path))?;
        bytes.map(parse).transpose()
    }

    pub(super) fn save(&self) -> Result<(), String> {
        let json = serde_json::to_string_pretty(self).expect("plain values serialize");
        write_generated(STATE_FILE, &format!("{json}\n"), 0o600)
    }
}

/// The flags that the operator configured, without the generated ones.
pub(super) struct Installation {
    pub agent: Values,
    /// `None` without the scheduler package.
    pub scheduler: Option<Values>,
}

impl Installation {
    pub(super) fn read() -> Result<Self, String> {
        let missing =
            "the aurora-executor package is not installed; install it and run this command again";
        Ok(Self {
            agent: configured_flags(AGENT, AGENT_FLAGS)?.ok_or(missing)?,
            scheduler: configured_flags(SCHEDULER, SCHEDULER_FLAGS)?,
        })
    }

    pub(super) fn services(&self) -> Vec<&'static str> {
        let scheduler = self.scheduler.as_ref().map(|_| SCHEDULER);
        scheduler.into_iter().chain([AGENT]).collect()
    }

    pub(super) fn work_dir(&self) -> PathBuf {
        absolute(self.agent.text("work_dir").unwrap_or_default())
    }

    pub(super) fn agent_id(&self) -> Option<String> {
        aurora_agent::host::stored_agent_id(&self.work_dir()).map(|it| it.to_string())
    }

    /// Returns the path from which the agent of a host with this role reads its key.
    pub(super) fn agent_key_file(&self, is_scheduler: bool) -> PathBuf {
        match self.agent.text("agent_key_file").unwrap_or(DEFAULT_KEY) {
            DEFAULT_KEY if !is_scheduler => generated(WORKER_KEY),
            configured => absolute(configured),
        }
    }

    /// Returns the agent's current key.
    pub(super) fn agent_key(&self) -> Option<SecretKey> {
        keys::load(&self.agent_key_file(!is_worker()), KeyKind::Agent).ok()
    }

    pub(super) fn log_path(&self) -> Option<PathBuf> {
        let flags = self.scheduler.as_ref()?;
        flags.text("native_log_file_path").map(absolute)
    }

    /// Returns the path from which the scheduler reads a key.
    pub(super) fn scheduler_key_file(&self, kind: KeyKind) -> Option<PathBuf> {
        let log = self.log_path()?;
        let (flag, default) = match kind {
            KeyKind::Replica => ("replica_key_file", log_tool::replica_key_beside(&log)),
            KeyKind::Agent | KeyKind::Host | KeyKind::Token => {
                ("agent_key_file", log_tool::agent_key_beside(&log))
            }
        };
        Some(
            self.scheduler
                .as_ref()?
                .text(flag)
                .map_or(default, absolute),
        )
    }

    /// Returns the IP address and port on which the scheduler listens for peers.
    pub(super) fn peer_listener(&self) -> Option<(&str, u16)> {
        let flags = self.scheduler.as_ref()?;
        let ip = flags.text("peer_ip").or(flags.text("ip"));
        Some((ip.unwrap_or("0.0.0.0"), flags.count("peer_port").ok()?))
    }

    /// Returns the scheduler's peer address as a member named `host`.
    pub(super) fn peer_address<'a>(&self, host: &'a str) -> Option<HostPort<'a>> {
        Some(HostPort::new(host, self.peer_listener()?.1))
    }

    /// Describes the local log, if there is one. Queries a running scheduler, so that a rejected join never stops it.
    pub(super) fn log(&self) -> Result<Option<LocalLog>, String> {
        let Some(path) = self.log_path() else {
            return Ok(None);
        };
        let deadline = clock::now() + timeouts::SCHEDULER_START;
        loop {
            if let Some(Response::Log { log }) = self.query_scheduler() {
                return Ok(log);
            }
            match read_log(&path)? {
                Err(OpenError::InUse { .. }) if clock::now() < deadline => {
                    std::thread::sleep(timeouts::SCHEDULER_START_POLL_INTERVAL);
                }
                Err(error @ OpenError::InUse { .. }) => {
                    return Err(format!(
                        "cannot check the local log for jobs: {error}; stop the scheduler and run this command again"
                    ));
                }
                read => {
                    return read.map_err(|it| format!("cannot check the local log for jobs: {it}"));
                }
            }
        }
    }

    fn query_scheduler(&self) -> Option<Response> {
        let key = keys::load(&self.scheduler_key_file(KeyKind::Agent)?, KeyKind::Agent).ok()?;
        let address = match self.peer_listener()? {
            ("0.0.0.0", port) => HostPort::new("127.0.0.1", port),
            ("::", port) => HostPort::new("::1", port),
            (ip, port) => HostPort::new(ip, port),
        };
        let token = wire::member_token(&key);
        contact::call(&address.to_string(), &token, &Request::DescribeLog).ok()
    }
}

/// Whether this host joined without a scheduler.
pub(crate) fn is_worker() -> bool {
    generated(WORKER_MARKER).exists()
}

/// Resolves a path against the root directory, in which the services run.
fn absolute(path: &str) -> PathBuf {
    Path::new("/").join(path)
}

/// Returns `None` if the package of `service` is not installed.
fn configured_flags(service: &str, table: &'static [Flag]) -> Result<Option<Values>, String> {
    let parse = |it: Startup| Values::parse(table, &it.args).map_err(|error| error.to_string());
    let flags = Startup::read(service).map(|it| it.and_then(parse));
    let invalid = |cause| format!("the configuration of {service} is invalid: {cause}");
    flags.transpose().map_err(invalid)
}

/// Reads a stopped log as its owner: opening it may create files, which the scheduler must be able to use.
fn read_log(path: &Path) -> Result<Result<Option<LocalLog>, OpenError>, String> {
    let owner = fs::metadata(path).missing_ok();
    let Some(owner) = owner.map_err(io_error("read", path))? else {
        return Ok(Ok(None));
    };
    let (mut replay, mut replayed) = (Replay::default(), Ok(()));
    let (uid, gid) = (geteuid(), getegid());
    let failed = |error| format!("cannot switch to the owner of {}: {error}", path.display());
    setegid(Gid::from_raw(owner.gid())).map_err(failed)?;
    seteuid(Uid::from_raw(owner.uid())).map_err(failed)?;
    let identity = offline::read(path, |payload| {
        if replayed.is_ok() {
            replayed = replay.entry(payload);
        }
    });
    seteuid(uid).and_then(|()| setegid(gid)).map_err(failed)?;
    let content = match replayed.and_then(|()| replay.check_complete()) {
        Ok(()) => wire::content(replay.tables()),
        Err(error) => Some(format!("unreadable entries ({error})")),
    };
    let describe = |identity: offline::Identity| LocalLog {
        cluster: wire::cluster_id(identity.cluster),
        replica: identity.replica,
        has_peers: identity.member_count > 1,
        content,
    };
    Ok(identity.map(|it| it.map(describe)))
}
