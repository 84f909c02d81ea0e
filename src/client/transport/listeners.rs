//! Finds the users and processes that listen on a TCP port of this host.

use aurora_net::os::ISOLATED_GID;
use nix::unistd::geteuid;
use std::fs::{self, File};
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};

/// A listening socket.
pub(crate) struct Listener {
    pub(super) uid: u32,
    inode: String,
}

/// Returns the sockets that listen on `port`. Empty without `/proc`, as on macOS, so that no listener is trusted there.
pub(crate) fn on_port(port: u16) -> Vec<Listener> {
    let suffix = format!(":{port:04X}");
    let mut found = Vec::new();
    for table in ["/proc/net/tcp", "/proc/net/tcp6"]
        .iter()
        .flat_map(File::open)
    {
        for line in BufReader::new(table).lines().map_while(Result::ok) {
            let fields: Vec<&str> = line.split_whitespace().collect();
            // State 0A is LISTEN.
            if let [_, address, _, "0A", _, _, _, uid, _, inode, ..] = fields[..]
                && address.ends_with(&suffix)
            {
                found.push(Listener {
                    uid: uid.parse().unwrap_or(u32::MAX),
                    inode: inode.to_owned(),
                });
            }
        }
    }
    found
}

impl Listener {
    /// Whether the socket's owner runs a confined task, and none of the owner's other processes is seen to hold the
    /// socket. A task can hide its file descriptors, so the task's own descriptors are not checked.
    pub(super) fn may_belong_to_task(&self) -> bool {
        let mut has_task = false;
        for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
            if entry.file_name().to_string_lossy().parse::<u32>().is_err() {
                continue;
            }
            // The name of a process need not be UTF-8.
            let status = fs::read(entry.path().join("status")).unwrap_or_default();
            let status = String::from_utf8_lossy(&status);
            if !status_field_values(&status, "Uid:").any(|it| it == self.uid) {
                continue;
            }
            if self.is_confined(&status) {
                has_task = true;
            } else if self.is_open_in(&entry.path()) {
                return false;
            }
        }
        has_task
    }

    /// Returns the `/proc` directory of a process that holds the socket. Only root can inspect other users' processes.
    pub(crate) fn process(&self) -> Option<PathBuf> {
        let entries = fs::read_dir("/proc").ok()?.flatten();
        let mut processes =
            entries.filter(|it| it.file_name().to_string_lossy().parse::<u32>().is_ok());
        processes
            .find(|it| self.is_open_in(&it.path()))
            .map(|it| it.path())
    }

    fn is_confined(&self, status: &str) -> bool {
        // A container has its own PID namespace. Root's containers are mostly not tasks, and only root could check
        // them.
        let is_container =
            self.uid == geteuid().as_raw() && status_field_values(status, "NSpid:").count() > 1;
        is_container || status_field_values(status, "Groups:").any(|it| it == ISOLATED_GID)
    }

    fn is_open_in(&self, process: &Path) -> bool {
        let socket = format!("socket:[{}]", self.inode);
        let mut files = fs::read_dir(process.join("fd"))
            .into_iter()
            .flatten()
            .flatten();
        files.any(|it| fs::read_link(it.path()).is_ok_and(|it| it == Path::new(&socket)))
    }
}

/// Returns the values of a line of `/proc/PID/status`.
fn status_field_values<'a>(status: &'a str, name: &str) -> impl Iterator<Item = u32> + use<'a> {
    let line = status.lines().find_map(|it| it.strip_prefix(name));
    let words = line.unwrap_or_default().split_whitespace();
    words.filter_map(|it| it.parse().ok())
}
