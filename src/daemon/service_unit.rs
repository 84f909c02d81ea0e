//! What a packaged daemon may do, given its user and its systemd unit.

use super::flags::Values;
use aurora_base::advice;
use nix::errno::Errno;
use nix::unistd::{AccessFlags, Gid, Group, access, geteuid};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The properties that make paths writable, each with the directory that they are relative to.
const WRITABLE: [(&str, &str); 4] = [
    ("LogsDirectory", "/var/log"),
    ("ReadWritePaths", "/"),
    ("RuntimeDirectory", "/run"),
    ("StateDirectory", "/var/lib"),
];

/// The properties of a unit. There are none without systemd.
pub(super) struct Unit(String);

impl Unit {
    pub(super) fn read(service: &str) -> Self {
        let output = Command::new("systemctl").args(["show", service]).output();
        Self(String::from_utf8_lossy(&output.map(|it| it.stdout).unwrap_or_default()).into_owned())
    }

    fn words(&self, property: &'static str) -> impl Iterator<Item = &str> {
        let values = self
            .0
            .lines()
            .filter_map(move |it| it.strip_prefix(property)?.strip_prefix('='));
        values.flat_map(str::split_whitespace)
    }

    fn has(&self, property: &'static str, word: &str) -> bool {
        self.words(property).any(|it| it == word)
    }

    /// The groups that the unit adds, such as `ssl-cert`.
    pub(super) fn groups(&self) -> Vec<Gid> {
        let find = |name: &str| match name.parse() {
            Ok(id) => Some(Gid::from_raw(id)),
            Err(_) => Some(Group::from_name(name).ok()??.gid),
        };
        self.words("Group")
            .chain(self.words("SupplementaryGroups"))
            .filter_map(find)
            .collect()
    }

    /// Describes the scheduler's paths and ports that it could not use. Call it as the scheduler's user.
    pub(super) fn obstacles(&self, flags: &Values) -> Vec<String> {
        let paths = ["audit_log", "backup_dir", "native_log_file_path"].map(|name| {
            let path = flags
                .text(name)
                .map(Path::new)
                .filter(|it| it.is_absolute())?;
            let directory = path
                .parent()
                .filter(|_| name == "audit_log" && !path.exists());
            Some(format!(
                "-{name}: {}",
                self.write_obstacle(directory.unwrap_or(path))?
            ))
        });
        let first = fs::read_to_string("/proc/sys/net/ipv4/ip_unprivileged_port_start");
        let first = first
            .ok()
            .and_then(|it| it.trim().parse().ok())
            .unwrap_or(1_024);
        let may_bind =
            geteuid().is_root() || self.has("AmbientCapabilities", "cap_net_bind_service");
        let ports = ["http_port", "peer_port"].map(|name| {
            (!may_bind && (1..first).contains(&flags.int(name))).then(|| {
                format!("-{name}: the scheduler may not bind a port below {first}; see install.md")
            })
        });
        paths.into_iter().chain(ports).flatten().collect()
    }

    fn write_obstacle(&self, path: &Path) -> Option<String> {
        let existing = path.ancestors().find(|it| it.exists())?;
        if let Err(error @ Errno::EACCES) = access(existing, AccessFlags::W_OK) {
            return Some(advice::explain(path, &error.into()));
        }
        // Under another supervisor, the unit is disabled.
        let is_confined =
            self.has("UnitFileState", "enabled") && self.has("ProtectSystem", "strict");
        let listed = WRITABLE.into_iter().flat_map(|(property, base)| {
            self.words(property)
                .map(move |it| Path::new(base).join(it.trim_start_matches(['-', '+'])))
        });
        let mut writable = listed.chain(["/dev", "/tmp", "/var/tmp"].map(PathBuf::from));
        let (resolved, shown) = (existing.canonicalize().ok()?, path.display());
        let contains = |it: PathBuf| it.canonicalize().is_ok_and(|it| resolved.starts_with(it));
        (is_confined && !writable.any(contains)).then(|| {
            format!("the unit makes it read-only; add ReadWritePaths={shown} with 'systemctl edit aurora-scheduler'")
        })
    }
}
