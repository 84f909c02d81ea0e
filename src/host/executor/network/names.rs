//! The host name and name resolution in an image.

use super::NAME_SERVER;
use super::redirect::NetworkRecord;
use crate::confined::Root;
use crate::paths;
use aurora_base::missing::MissingOk;
use aurora_protocol::order::Order;
use rustix::fs::{Mode, OFlags, ResolveFlags, openat2};
use std::fs::{self, File};
use std::io::{self, Read};
use std::net::IpAddr;
use std::os::unix::fs::FileExt;
use std::path::Path;

/// Lists the name servers.
pub const RESOLVER_FILE: &str = "/etc/resolv.conf";
/// Maximum length of a DNS label.
const LABEL_BYTES_MAX: usize = 63;

/// The task's host name: a DNS label that is the same for all tasks of an instance.
pub fn host_name(order: &Order) -> String {
    let suffix = format!("-{}", order.instance);
    let name = order.job.to_ascii_lowercase();
    let mut name = name.replace(|it: char| !it.is_ascii_alphanumeric(), "-");
    name.truncate(LABEL_BYTES_MAX - suffix.len());
    match name.trim_matches('-') {
        "" => format!("task{suffix}"),
        name => format!("{name}{suffix}"),
    }
}

/// Derives the task's files from the host's. Must be called before the host name changes.
pub(crate) fn configuration_files(order: &Order, has_ipv6: bool) -> Vec<(&'static Path, String)> {
    let [resolver_path, hosts_path, name_path] = crate::root::NETWORK_FILES.map(Path::new);
    let read = |path| String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
    let kernel_name = nix::unistd::gethostname().unwrap_or_default();
    let real_names = [&*kernel_name.to_string_lossy(), &order.hostname];
    let name = host_name(order);
    vec![
        (resolver_path, resolver(&read(resolver_path), has_ipv6)),
        (hosts_path, hosts(&read(hosts_path), &name, &real_names)),
        (name_path, format!("{name}\n")),
    ]
}

/// Derives a running task's [`RESOLVER_FILE`] from the host's again. Blocks.
///
/// # Errors
///
/// The task has edited its file, which is then kept. [`io::ErrorKind::NotFound`] if it has none to update.
pub fn update_resolver(task_directory: &Path, of_host: &[u8]) -> io::Result<()> {
    // A task that runs as root can put symlinks into its task directory, so paths must resolve beneath it.
    let (directory, record) = (Root::beneath(task_directory)?, Path::new(paths::RESOLVER));
    let mut previous = Vec::new();
    directory.open_file(record)?.read_to_end(&mut previous)?;
    let wanted = match NetworkRecord::read(task_directory).missing_ok()? {
        Some(network) => resolver(&String::from_utf8_lossy(of_host), network.has_ipv6).into(),
        None => of_host.to_vec(),
    };
    if wanted == previous {
        return Ok(());
    }
    // Write to the overlay's upper directory, since the task's mount may be read-only. Change the file in place,
    // because the overlay caches names and would miss a rename.
    let layer = directory.open(Path::new(paths::LAYER), OFlags::PATH)?;
    let flags = OFlags::RDWR | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let (path, resolve) = (format!("upper{RESOLVER_FILE}"), ResolveFlags::NO_SYMLINKS);
    let file = File::from(openat2(layer, path, flags, Mode::empty(), resolve)?);
    if !file.metadata()?.is_file() {
        return Err(io::Error::other("the task has replaced it"));
    }
    let mut current = Vec::new();
    let limit = previous.len().max(wanted.len()) as u64 + 1;
    (&file).take(limit).read_to_end(&mut current)?;
    if current != previous && current != wanted {
        return Err(io::Error::other("the task has edited it"));
    }
    file.write_all_at(&wanted, 0)?;
    file.set_len(wanted.len() as u64)?;
    // A full disk must not leave the record empty.
    let next = record.with_extension("next");
    directory
        .entry(&next)?
        .create_file(0o600)?
        .write_all_at(&wanted, 0)?;
    fs::rename(task_directory.join(next), task_directory.join(record))
}

/// Replaces the name servers that the task cannot reach with the helper's relay.
fn resolver(of_host: &str, has_ipv6: bool) -> String {
    let relay = format!("nameserver {NAME_SERVER}");
    let is_reachable =
        |it: IpAddr| (has_ipv6 || it.is_ipv4()) && !it.is_loopback() && !it.is_unspecified();
    let mut lines = Vec::new();
    for line in of_host.lines() {
        let line = match Vec::from_iter(line.split_whitespace())[..] {
            ["nameserver", address, ..] if !address.parse().is_ok_and(is_reachable) => &relay,
            _ => line,
        };
        if !lines.contains(&line) {
            lines.push(line);
        }
    }
    if !lines.iter().any(|it| it.starts_with("nameserver")) {
        lines.push(&relay);
    }
    lines.join("\n") + "\n"
}

/// Adds the task's name, and removes the host's names from loopback addresses, which are now the task's.
fn hosts(of_host: &str, name: &str, real_names: &[&str]) -> String {
    let label = |name: &str| name.split('.').next().map(str::to_ascii_lowercase);
    let is_real = |name: &str| {
        !name.starts_with("localhost") && real_names.iter().any(|it| label(it) == label(name))
    };
    let mut text = format!("127.0.0.1 localhost\n127.0.0.1 {name}\n");
    for line in of_host.lines() {
        let entry = line.split('#').next().unwrap_or_default();
        let mut words = Vec::from_iter(entry.split_whitespace());
        let address = words.first().and_then(|it| it.parse::<IpAddr>().ok());
        if address.is_some_and(|it| it.is_loopback()) {
            words.retain(|it| it.parse::<IpAddr>().is_ok() || !is_real(it));
        }
        if words.len() > 1 && words != ["127.0.0.1", "localhost"] {
            text += &(words.join(" ") + "\n");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_name_is_a_dns_label() {
        let long = "a".repeat(100);
        for (job, expected) in [
            ("Web_v1.2", "web-v1-2-12".to_owned()),
            ("_", "task-12".to_owned()),
            (&long, format!("{}-12", &long[..60])),
        ] {
            let order = Order {
                job: job.to_owned(),
                instance: 12,
                ..Order::default()
            };
            assert_eq!(host_name(&order), expected);
        }
    }

    #[test]
    fn unreachable_name_servers_become_the_relay() {
        let of_host = "nameserver 127.0.0.53\nnameserver fd00::1\nnameserver 10.0.0.1\nsearch a\noptions edns0";
        let expected = "nameserver 192.0.0.3\nnameserver 10.0.0.1\nsearch a\noptions edns0\n";
        assert_eq!(resolver(of_host, false), expected);
        assert!(resolver(of_host, true).contains("nameserver fd00::1"));
        assert_eq!(resolver("", false), "nameserver 192.0.0.3\n");
    }

    #[test]
    fn real_host_name_is_not_loopback() {
        let of_host = "127.0.0.1\tlocalhost\n127.0.1.1 one.example one # x\n::1 localhost one\n\
                       127.0.0.1 db\n10.0.0.1 one\n";
        let expected =
            "127.0.0.1 localhost\n127.0.0.1 web-0\n::1 localhost\n127.0.0.1 db\n10.0.0.1 one\n";
        assert_eq!(hosts(of_host, "web-0", &["one", "localhost"]), expected);
    }
}
