//! Protects the IPC objects of tasks from logind.
//!
//! When the last session of an ordinary user ends, logind deletes all of that user's System V and POSIX IPC objects
//! (`RemoveIPC=`), unless the user lingers. A private IPC namespace would hide a task's objects from the role's other
//! tasks and logins, and could not protect a task that is already running.

use crate::timeouts;
use aurora_base::clock;
use aurora_base::init_script::has_systemd;
use aurora_model::Container;
use aurora_protocol::order::{Identity, Order};
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

#[derive(Debug, thiserror::Error)]
#[error(
    "the tasks of user {user} lose their shared memory when that user logs out: loginctl: {error}; \
     run 'sudo loginctl enable-linger {user}'"
)]
pub struct LingerError {
    user: String,
    error: io::Error,
}

/// Has an empty file for each lingering user. logind reads it when it would delete the objects.
const SYSTEMD_DIR: &str = "/var/lib/systemd/linger";
const ELOGIND_DIR: &str = "/var/lib/elogind/linger";
/// logind exempts system users. `/etc/login.defs` may lower this limit.
const SYSTEM_UID_MAX: u32 = 999;

/// Whether a logout could delete the user's objects in the host's IPC namespace.
pub fn applies_to(user: &Identity) -> bool {
    let uid = user.uid;
    let read = |path| fs::read_to_string(path).unwrap_or_default();
    // Inside the user's own session, as under `aurora quickstart`, the task's processes keep the user logged in.
    let is_in_session = || read("/proc/self/cgroup").contains(&format!("/user-{uid}.slice/"));
    Path::new("/run/systemd/seats").exists()
        && (uid > SYSTEM_UID_MAX || uid > system_uid_max(&read("/etc/login.defs")))
        && (user.is_switched || !is_in_session())
}

fn system_uid_max(login_defs: &str) -> u32 {
    let value = |line: &str| line.strip_prefix("SYS_UID_MAX")?.trim().parse().ok();
    login_defs.lines().find_map(value).unwrap_or(SYSTEM_UID_MAX)
}

/// Whether an agent's task uses the host's IPC namespace or `/dev/shm`. With its own root, only on request.
pub fn shares_host_ipc(order: &Order) -> bool {
    let is_shm = |path: &str| path.starts_with("/dev/shm") || path.starts_with("/dev/mqueue");
    let is_requested = match &order.container {
        Container::Docker { parameters, .. } => parameters.iter().any(|it| {
            it.name == "ipc" && it.value == "host" || it.name == "volume" && is_shm(&it.value)
        }),
        Container::Mesos { volumes, .. } => {
            !order.has_own_root()
                || order.runtime.host_paths().iter().any(|it| is_shm(it))
                || volumes.iter().any(|it| is_shm(&it.host_path))
        }
    };
    is_requested || order.mounts.iter().any(|it| is_shm(&it.host_path))
}

/// Whether the user lingers. Does not use D-Bus.
pub fn is_enabled(user: &str) -> bool {
    [SYSTEMD_DIR, ELOGIND_DIR]
        .iter()
        .any(|it| Path::new(it).join(user).exists())
}

/// Requests logind's `RemoveIPC=` setting. Blocks for a few seconds at most.
///
/// # Errors
///
/// Fails if logind does not respond.
pub fn removes_objects() -> io::Result<bool> {
    Ok(loginctl(&["show-user", "--property=RemoveIPC", "--value"])? != "no")
}

/// Makes the user linger, unless it already does or logind has `RemoveIPC=no`. Returns whether it changed the
/// setting. Blocks for a few seconds at most.
///
/// # Errors
///
/// The message has the cause and the remedy.
pub fn enable(user: &str) -> Result<bool, LingerError> {
    if is_enabled(user) {
        return Ok(false);
    }
    let request = || -> io::Result<bool> {
        if !removes_objects()? {
            return Ok(false);
        }
        loginctl(&["enable-linger", "--", user]).map(|_| true)
    };
    // If `loginctl` fails, as without D-Bus or a running logind, root can create the linger file directly.
    let create = || -> io::Result<bool> {
        has_systemd().then_some(()).ok_or(io::ErrorKind::NotFound)?;
        fs::create_dir_all(SYSTEMD_DIR)?;
        fs::set_permissions(SYSTEMD_DIR, PermissionsExt::from_mode(0o755))?;
        File::create(Path::new(SYSTEMD_DIR).join(user)).map(|_| true)
    };
    request().or_else(|error| {
        let user = user.to_owned();
        create().map_err(|_| LingerError { user, error })
    })
}

/// Runs `loginctl` and returns its output.
fn loginctl(arguments: &[&str]) -> io::Result<String> {
    let mut command = Command::new("loginctl");
    command.arg("--no-ask-password").args(arguments);
    command.stdin(Stdio::null()).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    let deadline = clock::now() + timeouts::LOGINCTL;
    while child.try_wait()?.is_none() {
        if clock::now() >= deadline {
            child.kill().and_then(|()| child.wait())?;
            return Err(io::ErrorKind::TimedOut.into());
        }
        std::thread::sleep(timeouts::LOGINCTL_POLL_INTERVAL);
    }
    let output = child.wait_with_output()?;
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(io::Error::other(text(&output.stderr)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::{DockerParameter, Image, Volume, VolumeMode};

    #[test]
    fn images_share_ipc_only_on_request() {
        let docker = |name: &str, value: &str| Container::Docker {
            image: "postgres".to_owned(),
            parameters: vec![DockerParameter {
                name: name.to_owned(),
                value: value.to_owned(),
            }],
        };
        let image = |path: &str| Container::Mesos {
            image: Some(Image::Docker {
                name: "postgres".to_owned(),
                tag: "17".to_owned(),
            }),
            volumes: vec![Volume {
                container_path: "/dev/shm".to_owned(),
                host_path: path.to_owned(),
                mode: VolumeMode::ReadWrite,
            }],
        };
        for (container, expected) in [
            (Container::default(), true),
            (docker("ipc", "host"), true),
            (docker("network", "host"), false),
            (docker("volume", "/dev/shm:/dev/shm"), true),
            (image("/dev/shm/db"), true),
            (image("/srv/db"), false),
        ] {
            let order = Order {
                container,
                ..Order::default()
            };
            assert_eq!(shares_host_ipc(&order), expected, "{:?}", order.container);
        }
    }

    #[test]
    fn system_uid_limit_is_read_from_login_defs() {
        assert_eq!(system_uid_max("UID_MIN 1000\nSYS_UID_MAX\t\t 499\n"), 499);
        assert_eq!(system_uid_max("#SYS_UID_MAX 499\n"), 999);
    }
}
