//! What a packaged daemon may do, given its user and its systemd unit.

use super::flags::Values;
use super::join::SCHEDULER;
use aurora_base::advice;
use aurora_executor::isolation::first_unprivileged_port;
use nix::errno::Errno;
use nix::unistd::{AccessFlags, Gid, Group, Uid, User, access, geteuid};
use std::fs;
use std::io::ErrorKind;
use std::net::{IpAddr, UdpSocket};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The properties that make paths writable, each with the directory that they are relative to.
const WRITABLE: [(&str, &str); 4] = [
    ("LogsDirectory", "/var/log"),
    ("ReadWritePaths", "/"),
    ("RuntimeDirectory", "/run"),
    ("StateDirectory", "/var/lib"),
];

/// The directories that `ProtectSystem=full` makes read-only.
const READ_ONLY_DIRECTORIES: [&str; 3] = ["/boot", "/etc", "/usr"];

/// The directories that a unit replaces with empty ones, each with the property that does so.
const HIDDEN: [(&str, &str); 5] = [
    ("PrivateTmp", "/tmp"),
    ("PrivateTmp", "/var/tmp"),
    ("ProtectHome", "/home"),
    ("ProtectHome", "/root"),
    ("ProtectHome", "/run/user"),
];
/// The scheduler's flags that name a path on its own host.
const PATH_FLAGS: [&str; 14] = [
    "agent_key_file",
    "audit_log",
    "backup_dir",
    "custom_executor_config",
    "framework_authentication_file",
    "kerberos_server_keytab",
    "local_socket",
    "native_log_file_path",
    "replica_key_file",
    "shiro_ini_path",
    "tier_config",
    "tls_certificate_file",
    "tls_key_file",
    "webhook_config",
];
pub(super) const STATE_DIRECTORY: &str = "/var/lib/aurora/scheduler";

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

    /// Under another supervisor, the unit is disabled.
    fn is_enabled(&self) -> bool {
        self.has("UnitFileState", "enabled")
    }

    /// Without systemd, the owner of the state directory shows the user, unless it is a new disk that belongs to root.
    pub(super) fn scheduler_user(&self) -> Option<Uid> {
        let find = |name: &str| match name.parse() {
            Ok(id) => Some(Uid::from_raw(id)),
            Err(_) => Some(User::from_name(name).ok()??.uid),
        };
        let owner = fs::metadata(STATE_DIRECTORY).map(|it| Uid::from_raw(it.uid()));
        let named = self.words("User").find_map(find);
        named
            .or(owner.ok().filter(|it| !it.is_root()))
            .or_else(|| find("aurora"))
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
        let paths = PATH_FLAGS.map(|name| {
            let text = flags.text(name).filter(|it| !it.is_empty())?;
            if name == "audit_log" && text.split(':').next() == Some("journal") {
                return None;
            }
            let path = Path::new(text.trim_start_matches("file:"));
            // A relative path can be checked only under the systemd unit, whose working directory is `/`.
            (path.is_absolute() || self.is_enabled()).then_some(())?;
            let obstacle = self.path_obstacle(name, &Path::new("/").join(path))?;
            Some(format!("-{name}: {obstacle}"))
        });
        let first = i64::from(first_unprivileged_port());
        let may_bind =
            geteuid().is_root() || self.has("AmbientCapabilities", "cap_net_bind_service");
        let ports = ["http_port", "peer_port"].map(|name| {
            (!may_bind && (1..first).contains(&flags.int(name))).then(|| {
                format!("-{name}: the scheduler may not bind a port below {first}; see install.md")
            })
        });
        let addresses = ["ip", "peer_ip"].map(|name| foreign_address(flags, name));
        let all = paths.into_iter().chain(ports).chain(addresses);
        all.flatten().collect()
    }

    fn path_obstacle(&self, flag: &str, path: &Path) -> Option<String> {
        // Under systemd, stdout and stderr are sockets, which cannot be opened by path.
        let is_stream = ["/dev/stdout", "/dev/stderr"]
            .map(Path::new)
            .contains(&path);
        if flag == "audit_log" && (path.is_dir() || is_stream && self.is_enabled()) {
            return Some(format!(
                "the scheduler cannot append to {}; name a file, or journal",
                path.display()
            ));
        }
        let existing = path.ancestors().find(|it| it.exists())?;
        let resolved = existing.canonicalize().ok()?;
        let contains = |it: &Path| it.canonicalize().is_ok_and(|it| resolved.starts_with(it));
        let is_set = |name, value| self.is_enabled() && self.has(name, value);
        let hides = |it: &&(_, &str)| is_set(it.0, "yes") && contains(Path::new(it.1));
        if let Some((property, directory)) = HIDDEN.iter().find(hides) {
            return Some(format!(
                "the unit hides {directory} from the scheduler ({property}), and keeps nothing that it writes there; \
                 use a path below /etc/aurora for configuration, or {STATE_DIRECTORY} for data"
            ));
        }
        let explain = match flag {
            "audit_log" => advice::explain_file,
            "backup_dir" | "native_log_file_path" => advice::explain,
            _ => return None,
        };
        if let Err(error @ Errno::EACCES) = access(existing, AccessFlags::W_OK) {
            return Some(explain(path, &error.into()));
        }
        let is_system = READ_ONLY_DIRECTORIES
            .iter()
            .any(|it| contains(Path::new(it)));
        let is_protected =
            is_set("ProtectSystem", "strict") || is_set("ProtectSystem", "full") && is_system;
        let listed = WRITABLE.into_iter().flat_map(|(property, base)| {
            self.words(property)
                .map(move |it| Path::new(base).join(it.trim_start_matches(['-', '+'])))
        });
        let mut writable = listed.chain([PathBuf::from("/dev")]);
        // Suggest the parent: rotation creates files beside the audit log, and the keys are beside the replicated log.
        let directory = path
            .parent()
            .filter(|it| flag != "backup_dir" && *it != Path::new("/"));
        (is_protected && !writable.any(|it| contains(&it)))
            .then(|| advice::allow_writes(directory.unwrap_or(path), SCHEDULER))
    }
}

/// Warns if a daemon could not listen on the address in a flag.
pub(super) fn foreign_address(flags: &Values, name: &str) -> Option<String> {
    let ip: IpAddr = flags.text(name)?.parse().ok()?;
    let error = UdpSocket::bind((ip, 0)).err()?;
    (error.kind() == ErrorKind::AddrNotAvailable)
        .then(|| format!("-{name}: {ip} is not an address of this host; see: ip address"))
}
