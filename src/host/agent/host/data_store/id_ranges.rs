//! Assigns each role the host IDs for its images that run as built.
//!
//! The assignments are stored with the data directories, whose owners they explain and which outlive the work
//! directory. The first candidate for a role depends only on its name, so hosts usually agree on its range.

use super::store::create_parents;
use aurora_base::durable;
use aurora_base::missing::MissingOk;
use aurora_base::sha256::Sha256;
use aurora_executor::isolation::IdRange;
use nix::unistd::{Gid, Group, Uid, User};
use std::fs::{self, File};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// In the data directory; has the format of `/etc/subuid`.
const FILE: &str = ".id-ranges";
/// Above the default ranges of useradd, LXD, systemd-nspawn, SSSD and `FreeIPA`.
const FIRST_ID: u32 = 0x7800_0000;
/// The last range ends below the IDs that systemd reserves, and below 2^31, which some programs misread.
const RANGE_COUNT: u32 = 2_046;

/// Why a role has no range. The text is the task's failure message.
#[derive(Debug, thiserror::Error)]
#[error("Cannot assign user IDs to role '{role}' in {file}: {cause}")]
pub(in crate::host) struct AssignError {
    role: String,
    file: PathBuf,
    cause: io::Error,
}

/// IDs that are already allocated on the host.
struct Allocation {
    ids: Range<u64>,
    name: String,
    file: &'static str,
}

impl Allocation {
    fn overlaps(&self, range: IdRange) -> bool {
        self.ids.start <= u64::from(*range.ids().end()) && u64::from(range.first) < self.ids.end
    }
}

/// Parses a line of `/etc/subuid`: `NAME:FIRST:COUNT`.
fn parse_range(line: &str) -> Option<(&str, Range<u64>)> {
    let mut fields = line.split(':');
    let name = fields.next()?;
    let first: u64 = fields.next()?.trim().parse().ok()?;
    let count: u64 = fields.next()?.trim().parse().ok()?;
    Some((name, first..first.saturating_add(count)))
}

/// Parses a line of `/etc/passwd` or `/etc/group`.
fn parse_account(line: &str) -> Option<(&str, Range<u64>)> {
    let mut fields = line.split(':');
    let name = fields.next()?;
    let id = u64::from(fields.nth(1)?.parse::<u32>().ok()?);
    Some((name, id..id + 1))
}

fn host_allocations() -> io::Result<Vec<Allocation>> {
    let mut allocations = Vec::new();
    for file in ["/etc/passwd", "/etc/group", "/etc/subuid", "/etc/subgid"] {
        let parse = if file.starts_with("/etc/sub") {
            parse_range
        } else {
            parse_account
        };
        let bytes = fs::read(file).missing_ok()?.unwrap_or_default();
        for (name, ids) in String::from_utf8_lossy(&bytes).lines().filter_map(parse) {
            let name = name.to_owned();
            allocations.push(Allocation { ids, name, file });
        }
    }
    Ok(allocations)
}

/// Whether a directory service uses the first ID. Such services cannot be enumerated.
fn is_in_directory_service(range: IdRange) -> bool {
    matches!(User::from_uid(Uid::from_raw(range.first)), Ok(Some(_)))
        || matches!(Group::from_gid(Gid::from_raw(range.first)), Ok(Some(_)))
}

/// Parses a line of [`FILE`], which an operator may have edited.
fn parse_assignment(line: &str, earlier: &[(String, IdRange)]) -> Option<(String, IdRange)> {
    let (role, ids) = parse_range(line)?;
    let first = u32::try_from(ids.start).ok()?;
    // Lower IDs belong to the host's own users, and some programs misread higher ones.
    if !(IdRange::SIZE..1 << 31).contains(&first) {
        return None;
    }
    if !first.is_multiple_of(IdRange::SIZE) || ids.end - ids.start != u64::from(IdRange::SIZE) {
        return None;
    }
    // Two roles with the same range could read each other's data.
    if earlier.iter().any(|(_, other)| other.first == first) {
        return None;
    }
    Some((role.to_owned(), IdRange { first }))
}

/// Returns each role that has a range, with that range.
pub(crate) fn read(data_dir: &Path) -> io::Result<Vec<(String, IdRange)>> {
    let text = fs::read_to_string(data_dir.join(FILE)).missing_ok()?;
    let mut all: Vec<(String, IdRange)> = Vec::new();
    for line in text.unwrap_or_default().lines().filter(|it| !it.is_empty()) {
        all.push(parse_assignment(line, &all).ok_or_else(|| {
            io::Error::other(format!(
                "invalid line {line:?}; expected ROLE:FIRST:65536, where FIRST is a multiple of 65536 that no other \
                 line has"
            ))
        })?);
    }
    Ok(all)
}

/// The range that a role has, if any.
pub(super) fn find(data_dir: &Path, role: &str) -> Option<IdRange> {
    let all = read(data_dir).ok()?;
    all.into_iter().find(|it| it.0 == role).map(|it| it.1)
}

/// Returns the range of a role, and durably assigns one if it has none.
pub(in crate::host) fn assign(data_dir: &Path, role: &str) -> Result<IdRange, AssignError> {
    let assigned =
        host_allocations().and_then(|allocations| assign_among(data_dir, role, &allocations));
    assigned.map_err(|cause| AssignError {
        role: role.to_owned(),
        file: data_dir.join(FILE),
        cause,
    })
}

fn assign_among(data_dir: &Path, role: &str, allocations: &[Allocation]) -> io::Result<IdRange> {
    match create_parents(data_dir) {
        // Another task is starting concurrently.
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => created?,
    }
    let lock = File::open(data_dir)?;
    lock.lock()?;
    let mut all = read(data_dir)?;
    if let Some((_, range)) = all.iter().find(|(name, _)| name == role) {
        // Another range would orphan the role's data, so the operator has to decide.
        return match allocations.iter().find(|it| it.overlaps(*range)) {
            None => Ok(*range),
            Some(Allocation { name, file, .. }) => Err(io::Error::other(format!(
                "its range from {} overlaps the IDs of '{name}' in {file}. Change those, or delete the role's line \
                 to get a new range",
                range.first
            ))),
        };
    }
    let hash = Sha256::of(role).digest();
    let start = u32::from_be_bytes([0, hash[0], hash[1], hash[2]]);
    let mut candidates = (start..start + RANGE_COUNT).map(|index| IdRange {
        first: FIRST_ID + index % RANGE_COUNT * IdRange::SIZE,
    });
    let is_free = |range: &IdRange| {
        all.iter().all(|(_, other)| other != range)
            && !allocations.iter().any(|it| it.overlaps(*range))
            && !is_in_directory_service(*range)
    };
    let range = candidates.find(is_free).ok_or_else(|| {
        io::Error::other(format!(
            "all IDs from {FIRST_ID} are in use. Shrink the ranges in /etc/subuid and /etc/subgid, or add a line \
             ROLE:FIRST:65536 with a free range"
        ))
    })?;
    debug_assert!(
        range.first.is_multiple_of(IdRange::SIZE),
        "an unaligned range would make the file unreadable"
    );
    all.push((role.to_owned(), range));
    let line = |(role, range): &(String, IdRange)| format!("{role}:{}:65536\n", range.first);
    durable::write(
        data_dir,
        FILE,
        all.iter().map(line).collect::<String>().as_bytes(),
    )?;
    Ok(range)
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::temp_dir;

    fn allocation(line: &str) -> Allocation {
        let (name, ids) = parse_range(line).unwrap();
        let (name, file) = (name.to_owned(), "/etc/subuid");
        Allocation { ids, name, file }
    }

    #[test]
    fn ranges_are_persistent_and_disjoint() {
        let temp = temp_dir("id-ranges");
        let assign = |role: &str| assign_among(temp.path(), role, &[]).unwrap();
        let shop = assign("shop");
        // Another role holds this role's first choice.
        let taken = format!("mail:{}:65536\n", shop.first);
        fs::write(temp.path().join(FILE), taken).unwrap();
        let moved = assign("shop");
        assert_eq!(moved.first, shop.first + IdRange::SIZE);
        assert_eq!((assign("mail"), assign("shop")), (shop, moved));
        assert_eq!(find(temp.path(), "shop"), Some(moved));
        assert_eq!(find(temp.path(), "other"), None);
    }

    #[test]
    fn ranges_avoid_the_ids_of_the_host() {
        let (one, other) = (temp_dir("id-ranges"), temp_dir("id-ranges"));
        let preferred = assign_among(one.path(), "shop", &[]).unwrap();
        let allocations = [allocation(&format!("ann:{}:1", preferred.ids().end()))];
        let avoided = assign_among(other.path(), "shop", &allocations).unwrap();
        assert_eq!(avoided.first, preferred.first + IdRange::SIZE);
        let error = assign_among(one.path(), "shop", &allocations).unwrap_err();
        assert!(
            error.to_string().contains("'ann' in /etc/subuid"),
            "{error}"
        );
        let error = assign_among(one.path(), "mail", &[allocation("all:100000:4000000000")]);
        assert!(error.unwrap_err().to_string().contains("are in use"));
        assert_eq!(parse_account("ann:x:7:8::/:"), Some(("ann", 7..8)));
    }

    #[test]
    fn invalid_lines_are_rejected() {
        let temp = temp_dir("id-ranges");
        for text in [
            "a:0:65536",
            "a:65537:65536",
            "a:65536:1",
            "a",
            "a:65536:65536\nb:65536:65536",
        ] {
            fs::write(temp.path().join(FILE), text).unwrap();
            assert!(assign_among(temp.path(), "a", &[]).is_err(), "{text}");
        }
    }
}
