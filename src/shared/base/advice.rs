//! Remediation hints for file system errors, cluster settings and an empty log, shown together with the error.
//!
//! Three errors can be fixed by the operator: a full disk, a read-only file system, and files owned by another user. A
//! directory that a systemd unit makes read-only produces the second error and gets its own hint.

use std::fs;
use std::io::{Error, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Lowest UID of regular users. Lower UIDs belong to system accounts.
const REGULAR_UID_MIN: u32 = 1000;

/// Formats the error, with a hint if there is one. `path` is the file or directory of the failed operation. Prefer a
/// directory, since the hint then covers all of its contents.
pub fn explain(path: &Path, error: &Error) -> String {
    let advice = match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Some(full(path)),
        ErrorKind::ReadOnlyFilesystem => {
            let read = |file| fs::read_to_string(file).unwrap_or_default();
            let groups = read("/proc/self/cgroup");
            let mounts = read("/proc/self/mountinfo");
            Some(read_only(path, &mounts, unit(&groups)))
        }
        ErrorKind::PermissionDenied => denied(path),
        _ => None,
    };
    match advice {
        Some(advice) => format!("{error}: {advice}"),
        None => error.to_string(),
    }
}

/// Returns the remedy for a scheduler that started with an uninitialized log. Messages to clients omit the path `log`.
/// `has_peers` is whether the scheduler is known to be part of an ensemble that is defined by flags.
pub fn initialize_log(log: Option<&Path>, has_peers: bool) -> String {
    let path = match log {
        Some(log) => log.display().to_string(),
        None => "DIR for its -native_log_file_path".to_owned(),
    };
    let steps = format!(
        "stop the scheduler, run 'sudo aurora-log initialize' (without the packages, add --path={path}) and start it \
         again"
    );
    let choice = if has_peers {
        format!(
            "A running ensemble admits it automatically. For a new one, copy replica.key and agent.key of the first \
             scheduler to /var/lib/aurora/scheduler (without the packages, next to the log directory), {steps}."
        )
    } else {
        format!(
            "If this is the first host of a new cluster, {steps}. If the cluster exists, that would create a second \
             one: start its other schedulers, or run 'aurora host invite --scheduler' there to add this host."
        )
    };
    format!("{choice} If you have already initialized the log, restart the scheduler.")
}

/// Returns the shell command that changes a cluster setting.
pub fn set_setting(name: &str, value: impl std::fmt::Display) -> String {
    let value = shell_word(&value.to_string());
    format!("sudo aurora setting set {name} {value}")
}

/// Quotes an argument of a command that a user pastes into a shell, if necessary.
pub fn shell_word(text: &str) -> String {
    let is_plain = |it: char| it.is_ascii_alphanumeric() || "_-.,:/=@".contains(it);
    if text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

/// Like [`explain`], for a file that a daemon creates. The other files in its directory keep their owners.
pub fn explain_file(path: &Path, error: &Error) -> String {
    let Some(directory) = path.parent().filter(|_| !path.exists()) else {
        return explain(path, error);
    };
    match effective_id("Uid:") {
        Some(own) if error.kind() == ErrorKind::PermissionDenied && directory.exists() => {
            format!("{error}: {}", own_directory(directory, &user(own)))
        }
        Some(_) | None => explain(directory, error),
    }
}

/// Like [`explain`], for a file that a daemon only reads, such as a TLS key. The file keeps its owner, and the daemon
/// its user.
pub fn explain_read(path: &Path, error: &Error) -> String {
    let is_denied = error.kind() == ErrorKind::PermissionDenied;
    match is_denied.then(|| grant_read(path)).flatten() {
        Some(advice) => format!("{error}: {advice}"),
        None => error.to_string(),
    }
}

fn grant_read(path: &Path) -> Option<String> {
    let (own, group) = (effective_id("Uid:")?, effective_id("Gid:")?);
    // If `path` is a symlink, the inaccessible directory may be an ancestor of its target.
    let target = fs::read_link(path).map_or(path.to_owned(), |it| path.with_file_name(it));
    let mut above = target.ancestors();
    let (blocked, found) = above.find_map(|it| Some((it, fs::metadata(it).ok()?)))?;
    let (shown, mode) = (blocked.display(), if found.is_dir() { "rx" } else { "r" });
    let (user, group) = (user(own), name_in("/etc/group", group));
    // The packaged scheduler cannot see home directories, whatever their mode.
    if own < REGULAR_UID_MIN && ["/home", "/root"].iter().any(|it| target.starts_with(it)) {
        let remedy = if target == path {
            "Move the file to /etc/aurora".to_owned()
        } else {
            let (target, link) = (target.display(), path.display());
            format!(
                "Replace the link with a copy, and repeat that after each change: cp -p --remove-destination \
                 {target} {link}"
            )
        };
        return Some(format!(
            "the user {user} has no access to home directories. {remedy}"
        ));
    }
    if found.is_dir() && found.mode() & 0o005 == 0o005 {
        // Everyone may read this directory, so access fails behind a symlink in it, at an unknown path.
        return None;
    }
    let command = if found.uid() == own {
        format!("chmod u+{mode} {shown}")
    } else if found.gid() == 0 || found.mode() & 0o070 == 0 {
        format!("chgrp {group} {shown} && chmod g+{mode} {shown}")
    } else {
        // Avoid `chgrp`: other programs may get their access through the current group, such as ssl-cert.
        format!("setfacl -m u:{user}:{mode} {shown}  # from the package acl")
    };
    Some(format!(
        "the user {user} needs read access. Run as root: {command}"
    ))
}

/// Whether the error is caused by resource limits or permissions and may be temporary. Such an error does not indicate
/// corrupt data.
pub fn is_environment_error(error: &Error) -> bool {
    const TOO_MANY_FILES: [i32; 2] = [23, 24];
    matches!(
        error.kind(),
        ErrorKind::OutOfMemory
            | ErrorKind::PermissionDenied
            | ErrorKind::QuotaExceeded
            | ErrorKind::ReadOnlyFilesystem
            | ErrorKind::StorageFull
    ) || error
        .raw_os_error()
        .is_some_and(|number| TOO_MANY_FILES.contains(&number))
}

fn full(path: &Path) -> String {
    let there = path.ancestors().find(|it| it.exists()).unwrap_or(path);
    format!(
        "no space left for {}. Free up space on its file system (see: df -h {}), and restart this program if it has \
         exited",
        path.display(),
        there.display()
    )
}

/// Explains how to make a directory writable for a systemd service.
pub fn allow_writes(directory: &Path, unit: &str) -> String {
    // systemd does not start a unit that names a missing path.
    let first = if directory.exists() {
        "Run"
    } else {
        "Create that directory, then run"
    };
    let directory = directory.display();
    format!(
        "the service {unit} may write to {directory} only if its unit allows it. {first}: systemctl edit {unit}, add \
         the two lines '[Service]' and 'ReadWritePaths={directory}', and run: systemctl restart {unit}"
    )
}

/// `mounts` is this process's mount table, which shows the paths that its unit has made read-only.
fn read_only(path: &Path, mounts: &str, unit: Option<&str>) -> String {
    let (mounted_at, is_whole) = mount_of(path, mounts);
    let path = path.parent().filter(|_| path.is_file()).unwrap_or(path);
    let directory = path.display();
    match unit {
        Some(unit) if !is_whole => allow_writes(path, unit),
        None if !is_whole => format!(
            "{directory} is read-only for this process only, because of its container or its systemd unit (add \
             ReadWritePaths={directory}). Make it writable, then restart this program"
        ),
        _ => format!(
            "the file system at {mounted_at}, which holds {directory}, is mounted read-only, either by /etc/fstab or \
             by the kernel after disk errors (see: dmesg). Make it writable, and restart this program if it has exited"
        ),
    }
}

/// Returns the mount point for `path`, and whether the file system itself is read-only rather than just this process's
/// view of it.
fn mount_of<'a>(path: &Path, mounts: &'a str) -> (&'a str, bool) {
    let mut found = ("/", false);
    for line in mounts.lines() {
        let fields: Vec<&str> = line.split(' ').collect();
        let (Some(at), Some(options)) = (fields.get(4), fields.last()) else {
            continue;
        };
        // A later matching mount shadows earlier ones.
        if path.starts_with(at) && at.len() >= found.0.len() {
            found = (at, options.split(',').any(|option| option == "ro"));
        }
    }
    found
}

/// Returns the systemd service of a process, given its cgroups.
fn unit(groups: &str) -> Option<&str> {
    groups.lines().find_map(|line| {
        let path = line.splitn(3, ':').nth(2)?;
        // A service may keep its processes in a direct child of its cgroup.
        let mut last = path.rsplit('/').take(2);
        last.find_map(|name| name.strip_suffix(".service"))
    })
}

/// Whether other programs probably depend on the owners of the files in a directory.
fn is_shared(directory: &Path) -> bool {
    let parents = ["/", "/etc", "/home", "/usr", "/var"].map(Path::new);
    directory == Path::new("/var/lib/aurora")
        || directory.parent().is_none_or(|it| parents.contains(&it))
}

fn own_directory(instead_of: &Path, user: &str) -> String {
    format!(
        "this program runs as {user}, and needs a directory of its own instead of {}, outside /home. Create one with: \
         install -d -o {user} DIRECTORY",
        instead_of.display()
    )
}

/// Returns a hint for a permission error, or `None` if this user owns the file, since its mode is then intentional.
fn denied(path: &Path) -> Option<String> {
    let own = effective_id("Uid:")?;
    let user = user(own);
    let shown = path.display();
    match fs::metadata(path) {
        Ok(found) if found.uid() == own => None,
        Ok(found) if found.is_dir() && is_shared(path) => Some(own_directory(path, &user)),
        Ok(found) => {
            let all = if found.is_dir() { "-R " } else { "" };
            let owner = self::user(found.uid());
            let chown = format!("chown {all}{user}: {shown}");
            // A regular user who inspects a service's files must not take ownership of them.
            let remedy = if own < REGULAR_UID_MIN {
                format!("Run: {chown}")
            } else {
                format!(
                    "Run it as {owner} (sudo -u {owner} ...); or, if {user} should own it, run: {chown}"
                )
            };
            Some(format!(
                "{shown} belongs to {owner}, and this program runs as {user}. {remedy}"
            ))
        }
        Err(error) if error.kind() == ErrorKind::NotFound => Some(format!(
            "this program runs as {user}, who cannot create {shown}. Run: install -d -o {user} {shown}"
        )),
        Err(_) => {
            let mut above = path.ancestors();
            let (blocked, found) = above.find_map(|it| Some((it, fs::metadata(it).ok()?)))?;
            let (blocked, owner) = (blocked.display(), self::user(found.uid()));
            let remedy = if own < REGULAR_UID_MIN {
                String::new()
            } else {
                format!(". Run it as {owner} (sudo -u {owner} ...)")
            };
            Some(format!(
                "this program runs as {user}, who cannot access {blocked}, which belongs to {owner}{remedy}"
            ))
        }
    }
}

/// Returns the effective ID of this process in the `field` of its status.
fn effective_id(field: &str) -> Option<u32> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let ids = status.lines().find_map(|line| line.strip_prefix(field))?;
    ids.split_whitespace().nth(1)?.parse().ok()
}

fn user(id: u32) -> String {
    name_in("/etc/passwd", id)
}

/// Returns the name of a user or group, or the ID if it has no name.
///
/// Reads `database` directly, since NSS lookups need shared libraries that a static binary lacks.
fn name_in(database: &str, id: u32) -> String {
    let entries = fs::read_to_string(database).unwrap_or_default();
    let named = entries.lines().find_map(|line| {
        let mut fields = line.split(':');
        let name = fields.next()?;
        (fields.nth(1)?.parse() == Ok(id)).then(|| name.to_owned())
    });
    named.unwrap_or_else(|| id.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    const MOUNTS: &str = "\
22 1 254:1 / / ro,relatime shared:1 - ext4 /dev/vda1 rw,errors=remount-ro
23 22 254:1 /var/lib/aurora /var/lib/aurora rw,relatime - ext4 /dev/vda1 rw
24 22 8:1 / /srv rw,relatime - ext4 /dev/sda1 ro,errors=remount-ro
25 22 8:2 / /srv/old rw,relatime - ext4 /dev/sdb1 rw
";

    #[test]
    fn unit_restriction_is_distinguished_from_read_only_disk() {
        let unit = Some("aurora-scheduler");
        let forbidden = read_only(Path::new("/opt/log"), MOUNTS, unit);
        for part in [
            "systemctl edit aurora-scheduler",
            "'ReadWritePaths=/opt/log'",
            "[Service]",
            "Create that directory",
        ] {
            assert!(forbidden.contains(part), "{part}: {forbidden}");
        }
        let broken = read_only(Path::new("/srv/log"), MOUNTS, unit);
        assert!(broken.contains("file system at /srv,"), "{broken}");
        assert!(
            broken.contains("dmesg") && !broken.contains("systemctl"),
            "{broken}"
        );
        let unnamed = read_only(Path::new("/opt/log"), MOUNTS, None);
        assert!(unnamed.contains("ReadWritePaths=/opt/log"), "{unnamed}");
        // A mount point matches whole path components, not a string prefix.
        assert_eq!(mount_of(Path::new("/srv/older"), MOUNTS), ("/srv", true));
        assert_eq!(mount_of(Path::new("/srv/old/x"), MOUNTS).0, "/srv/old");
    }

    #[test]
    fn advice_to_initialize_has_the_command_and_the_restart() {
        for has_peers in [false, true] {
            let advice = initialize_log(Some(Path::new("/srv/db")), has_peers);
            let command = "'sudo aurora-log initialize' (without the packages, add --path=/srv/db)";
            assert!(advice.contains(command));
            assert!(advice.ends_with("restart the scheduler."));
            assert_eq!(advice.contains("replica.key"), has_peers);
        }
    }

    #[test]
    fn system_directories_keep_their_owner() {
        let found = ["/", "/home", "/home/ann", "/var/lib", "/srv/aurora"]
            .map(|it| is_shared(Path::new(it)));
        assert_eq!(found, [true, true, true, true, false]);
    }

    #[test]
    fn unit_is_derived_from_cgroup() {
        for (groups, wanted) in [
            (
                "0::/system.slice/aurora-scheduler.service\n",
                Some("aurora-scheduler"),
            ),
            (
                "0::/system.slice/aurora-agent.service/agent\n",
                Some("aurora-agent"),
            ),
            (
                "4:memory:/\n1:name=systemd:/system.slice/x.service\n0::/\n",
                Some("x"),
            ),
            ("0::/user.slice/user-0.slice/session-1.scope\n", None),
            (
                "0::/user.slice/user-1.slice/user@1.service/app.slice/a.scope\n",
                None,
            ),
            ("0::/\n", None),
            ("", None),
        ] {
            assert_eq!(unit(groups), wanted, "{groups}");
        }
    }

    #[test]
    fn only_fixable_errors_get_hints() {
        let path = Path::new("/nonexistent/log");
        let message = |number| explain(path, &Error::from_raw_os_error(number));
        let full = message(28);
        assert!(full.starts_with("No space left on device"), "{full}");
        assert!(full.contains("left for /nonexistent/log."), "{full}");
        assert!(full.contains("df -h /)"), "{full}");
        let denied = message(13);
        let remedy = format!("install -d -o {}", user(effective_id("Uid:").unwrap()));
        assert!(denied.contains(&remedy), "{denied}");
        assert_eq!(message(5), "Input/output error (os error 5)");
        // There is no hint for files that this user owns.
        let own = std::env::current_exe().unwrap();
        let own = explain(&own, &Error::from_raw_os_error(13));
        assert!(own.starts_with("Permission denied"), "{own}");
    }

    #[test]
    fn hint_suggests_chown_for_files_of_other_users() {
        if !aurora_testkit::require_root() {
            return;
        }
        let temp = aurora_testkit::temp_dir("advice");
        let file = temp.path().join("file");
        fs::write(&file, "").unwrap();
        std::os::unix::fs::chown(&file, Some(54_321), None).unwrap();
        let message = explain(&file, &Error::from_raw_os_error(13));
        assert!(message.contains("belongs to 54321, and"), "{message}");
        assert!(
            message.contains(&format!("chown root: {}", file.display())),
            "{message}"
        );
    }
}
