//! Detects that a daemon's files were copied to another machine.
//!
//! A clone has every file of its original, so only the facts around them differ. Each fact also changes on its own,
//! with a rename, a new network card, a new disk or a hypervisor that assigns a new hardware ID, so it takes two.

use super::keys::{self, SecretKey};
use aurora_base::address::resolves_to_local_host;
use aurora_base::durable;
use std::collections::{BTreeMap, BTreeSet};
use std::net::{SocketAddr, ToSocketAddrs};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

const HARDWARE_FILES: [&str; 3] = [
    "/sys/class/dmi/id/product_uuid",
    // Only root can read `product_uuid`, so the scheduler's service copies it here.
    "/run/aurora/hardware-id",
    "/proc/device-tree/serial-number",
];

/// The known values of each fact. Stored as one line per value.
type Facts = BTreeMap<String, BTreeSet<String>>;

fn parse(text: &str) -> Facts {
    let mut facts = Facts::new();
    for (fact, value) in text.lines().filter_map(|line| line.trim().split_once(' ')) {
        facts
            .entry(fact.to_owned())
            .or_default()
            .insert(value.to_owned());
    }
    facts
}

/// Returns the ID of this installation of the operating system; empty if it has none.
pub fn id() -> String {
    let text = fs::read_to_string("/etc/machine-id").unwrap_or_default();
    text.trim().to_owned()
}

fn describe(directory: &Path, host: &str) -> io::Result<String> {
    let read = |file: &str| fs::read_to_string(file).unwrap_or_default();
    let mut lines = vec![
        format!("name {host}"),
        format!("directory {}", fs::metadata(directory)?.ino()),
        format!("machine-id {}", id()),
    ];
    let ids = HARDWARE_FILES.map(|file| read(file).trim_matches(['\0', '\n']).to_lowercase());
    lines.extend(ids.iter().map(|id| format!("hardware {id}")));
    // Read sysfs, because the scheduler's service may not open netlink sockets.
    let links = Vec::from_iter(
        fs::read_dir("/sys/class/net")
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| it.path()),
    );
    // Bridges and tunnels keep their addresses in a clone, so they count only without a card, as in a container.
    let is_card = |link: &PathBuf| link.join("device").exists();
    let has_card = links.iter().any(is_card);
    let links = links.iter().filter(|it| !has_card || is_card(it));
    let addresses = links.filter_map(|it| fs::read_to_string(it.join("address")).ok());
    let addresses = addresses.map(|it| it.trim().replace(':', ""));
    lines.extend(
        addresses
            .filter(|it| it.len() == 12 && it != "000000000000")
            .map(|it| format!("MAC {it}")),
    );
    Ok(lines.join("\n") + "\n")
}

/// Returns the facts that differ. One that is missing on either side, such as an unreadable hardware ID, does not.
fn changes(before: &str, now: &str) -> Facts {
    let (mut before, now) = (parse(before), parse(now));
    before.retain(|fact, old| now.get(fact).is_some_and(|new| new.is_disjoint(old)));
    before
}

/// Returns the facts that differ, if they indicate another machine.
fn differences(before: &str, now: &str) -> Option<String> {
    let changed = changes(before, now);
    // One change, such as a new name or network card, also happens to the original.
    if changed.len() <= 1 {
        return None;
    }
    Some(Vec::from_iter(changed.into_keys()).join(", "))
}

/// Whether any fact differs from the record `name`.
pub fn has_changed(directory: &Path, name: &str, host: &str) -> bool {
    let before = fs::read_to_string(directory.join(name)).unwrap_or_default();
    describe(directory, host).is_ok_and(|now| !changes(&before, &now).is_empty())
}

/// Whether the packages generated `key` on another machine, whose disk was then copied to this one.
pub fn is_key_from_image(key: &SecretKey, file: &Path) -> bool {
    let file = &file.canonicalize().unwrap_or_else(|_| file.to_owned());
    let origin = fs::read_to_string(keys::with_suffix(file, "origin")).unwrap_or_default();
    // The packages did not generate this key: an operator, a join or a rotation has installed it.
    if !origin.starts_with(&format!("key {}\n", hex::encode(&key.bytes()[..4]))) {
        return false;
    }
    let name = nix::unistd::gethostname().unwrap_or_default();
    let Ok(now) = describe(file, &name.to_string_lossy()) else {
        return false;
    };
    differences(&origin, &now).is_some()
}

/// Returns the facts that differ if `file` was written on another machine, whose address does not lead here. Blocks
/// while that is resolved.
pub fn evidence_of_clone(file: &Path, address: &str) -> Option<String> {
    let before = fs::read_to_string(file).ok()?;
    let facts = differences(&before, &describe(file.parent()?, address).ok()?)?;
    let original = before.lines().next()?.strip_prefix("name ")?;
    let found = original
        .to_socket_addrs()
        .or_else(|_| (original, 0).to_socket_addrs());
    // Many systems resolve their own name to a loopback address, and so do their clones.
    let is_here =
        |it: SocketAddr| !it.ip().is_loopback() && resolves_to_local_host(&it.ip().to_string());
    // This machine has taken over the original's address, so it is a replacement and not a second copy.
    if found.into_iter().flatten().any(is_here) {
        return None;
    }
    Some(facts)
}

/// Records this machine in the file `name`. If that file was written on another machine, first calls `disown` to drop
/// the original's identity, and returns the facts that differ.
///
/// # Errors
///
/// `disown` fails, or the file cannot be written.
pub fn claim(
    directory: &Path,
    name: &str,
    host: &str,
    disown: impl FnOnce() -> io::Result<()>,
) -> io::Result<Option<String>> {
    let now = describe(directory, host)?;
    let before = fs::read_to_string(directory.join(name)).unwrap_or_default();
    let differences = differences(&before, &now);
    if differences.is_some() {
        disown()?;
    }
    if before != now {
        match durable::write(directory, name, now.as_bytes()) {
            // A full disk must not keep the original from starting.
            Err(error) if differences.is_none() => {
                log::warn!("cannot record this machine in {name}: {error}")
            }
            written => written?,
        }
    }
    Ok(differences)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_change_is_the_same_machine() {
        let before = "name a\ndirectory 1\nhardware x\nMAC 01\nMAC 02\n";
        for (now, expected) in [
            ("name b\ndirectory 1\nhardware x\nMAC 01\nMAC 03\n", None),
            ("name a\ndirectory 2\nhardware \n", None),
            ("name a\ndirectory 1\nhardware x\nMAC 03\n", None),
            ("name a\ndirectory 1\nhardware y\nMAC 01\n", None),
            ("name a\nhardware y\nMAC 03\n", Some("MAC, hardware")),
            ("name b\ndirectory 1\nMAC 03\n", Some("MAC, name")),
        ] {
            assert_eq!(differences(before, now).as_deref(), expected, "{now}");
        }
        assert_eq!(differences("", before), None);
    }
}
