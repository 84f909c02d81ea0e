//! The keys and the configuration in a backup of the cluster.

use crate::daemon::configuration::Startup;
use crate::daemon::flags::{AGENT_FLAGS, Values};
use crate::daemon::join::{AGENT, SCHEDULER};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

/// The places in which the packages are configured.
const ROOTS: [&str; 7] = [
    "/etc/aurora",
    "/etc/default/aurora-scheduler",
    "/etc/default/thermos",
    "/etc/sysconfig/aurora-scheduler",
    "/etc/sysconfig/thermos-observer",
    "/etc/systemd/system/aurora-agent.service.d",
    "/etc/systemd/system/aurora-scheduler.service.d",
];
const FILE_FLAGS: [&str; 9] = [
    "custom_executor_config",
    "docker_config",
    "framework_authentication_file",
    "kerberos_server_keytab",
    "shiro_ini_path",
    "tier_config",
    "tls_certificate_file",
    "tls_key_file",
    "webhook_config",
];
const FILE_BYTES_MAX: u64 = 4 << 20;

/// It is stored as JSON, so that an operator can read it without this program. Bytes are hexadecimal.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub replica_key: String,
    pub agent_key: String,
    /// The flags that are set, by daemon.
    pub flags: BTreeMap<String, BTreeMap<String, String>>,
    pub files: BTreeMap<PathBuf, SavedFile>,
    /// What could not be read, each with the cause.
    pub omitted: Vec<String>,
    /// The Debian packages that were installed manually, not as dependencies.
    #[serde(default)]
    pub packages: BTreeSet<String>,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SavedFile {
    pub mode: u32,
    pub content: String,
}

/// Returns the configuration file that a flag names.
pub(crate) fn named_file<'a>(flag: &str, value: &'a str) -> Option<&'a Path> {
    (FILE_FLAGS.contains(&flag) && !value.is_empty())
        .then(|| Path::new(value.trim_start_matches("file:")))
}

impl Manifest {
    /// Reads the configuration of this host, whose scheduler runs with `flags`. Blocks.
    pub(super) fn collect(flags: &Values, keys: [[u8; 32]; 2]) -> Self {
        let [replica_key, agent_key] = keys.map(hex::encode);
        let mut manifest = Self {
            replica_key,
            agent_key,
            packages: super::packages::manually_installed(),
            ..Self::default()
        };
        manifest.add_flags(SCHEDULER, flags);
        if flags.text("flags_dir") == Some("/etc/aurora/scheduler.d") {
            let parse = |it: Startup| {
                Values::parse_readable(AGENT_FLAGS, &it.args).map_err(|error| error.to_string())
            };
            match Startup::read(AGENT).map(|it| it.and_then(parse)) {
                Some(Ok(flags)) => manifest.add_flags(AGENT, &flags),
                Some(Err(error)) => manifest.omitted.push(format!("the agent's flags: {error}")),
                None => {}
            }
            let roots = ROOTS.map(Path::new).into_iter();
            roots
                .filter(|it| it.symlink_metadata().is_ok())
                .for_each(|it| manifest.add(it));
        }
        manifest.omitted.sort();
        manifest.omitted.dedup();
        manifest
    }

    fn add_flags(&mut self, daemon: &str, flags: &Values) {
        flags
            .given()
            .filter_map(|(name, value)| named_file(name, value))
            .for_each(|it| self.add(it));
        let owned = flags
            .given()
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        self.flags.insert(daemon.to_owned(), owned.collect());
    }

    fn add(&mut self, path: &Path) {
        // Skip the files of a join: flags are saved separately, and the rest is only this host's membership.
        if !path.starts_with("/etc/aurora/joined")
            && let Err(error) = self.read(path)
        {
            self.omitted.push(format!("{}: {error}", path.display()));
        }
    }

    fn read(&mut self, path: &Path) -> io::Result<()> {
        let (metadata, target) = (path.metadata()?, path.canonicalize()?);
        if metadata.is_dir() && !(path.is_symlink() && path.starts_with(&target)) {
            return fs::read_dir(path)?.try_for_each(|entry| entry.map(|it| self.add(&it.path())));
        }
        if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX || path.to_str().is_none() {
            return Err(io::Error::other(
                "not a regular file of up to 4 MiB with a UTF-8 name",
            ));
        }
        // A world-readable key may be protected only by its directory. Save it without access for others then.
        let is_reachable = target
            .ancestors()
            .skip(1)
            .all(|it| it.metadata().is_ok_and(|it| it.mode() & 1 != 0));
        let mode = metadata.mode() & if is_reachable { 0o755 } else { 0o750 };
        let content = hex::encode(fs::read(path)?);
        self.files
            .insert(path.to_owned(), SavedFile { mode, content });
        Ok(())
    }
}
