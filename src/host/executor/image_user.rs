//! Resolves the user of an image as `docker run` does.

use super::confined::Root;
use aurora_protocol::order::Identity;
use std::io::{self, Read};
use std::path::Path;

/// Size limit of an image's `/etc/passwd` and `/etc/group`.
pub(super) const ACCOUNTS_BYTES_MAX: u64 = 4 << 20;

/// Resolves `USER[:GROUP]` to IDs of the image at `root`. An empty user is root.
pub(super) fn resolve(user: &str, root: &Root) -> io::Result<Identity> {
    let (passwd, group) = (read(root, "/etc/passwd")?, read(root, "/etc/group")?);
    lookup(user, &passwd, &group).map_err(io::Error::other)
}

/// Reads an account file. An image without it can still use numeric IDs.
fn read(root: &Root, path: &str) -> io::Result<String> {
    let mut bytes = Vec::new();
    if let Ok(file) = root.open_file(Path::new(path)) {
        file.take(ACCOUNTS_BYTES_MAX).read_to_end(&mut bytes)?;
    }
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// A line of either account file.
struct Account<'a> {
    name: &'a str,
    id: u32,
    /// The fields after the ID.
    rest: Vec<&'a str>,
}

fn parse_id(text: &str) -> Option<u32> {
    text.parse().ok().filter(|id| i32::try_from(*id).is_ok())
}

fn accounts(text: &str) -> impl Iterator<Item = Account<'_>> {
    let lines = text.lines().map(str::trim);
    lines.filter(|it| !it.starts_with('#')).filter_map(|line| {
        let mut fields = line.split(':');
        Some(Account {
            name: fields.next()?,
            id: parse_id(fields.nth(1)?)?,
            rest: fields.collect(),
        })
    })
}

/// Returns the ID for a name or number, and its entry if it has one.
fn find<'a>(text: &'a str, wanted: &str) -> Option<(u32, Option<Account<'a>>)> {
    if let Some(id) = parse_id(wanted) {
        return Some((id, accounts(text).find(|it| it.id == id)));
    }
    let named = accounts(text).find(|it| it.name == wanted);
    let named = named.map(|it| (it.id, Some(it)));
    named.or_else(|| (wanted == "root").then_some((0, None)))
}

fn lookup(spec: &str, passwd: &str, groups: &str) -> Result<Identity, String> {
    let (user, group) = spec.split_once(':').unwrap_or((spec, ""));
    let user = if user.is_empty() { "0" } else { user };
    let missing = |kind: &str, name: &str, file: &str| {
        let name = name.escape_debug();
        format!("{kind} '{name}' is not in the image's {file}; use one that is, or a numeric ID")
    };
    let (uid, entry) = find(passwd, user).ok_or_else(|| missing("user", user, "/etc/passwd"))?;
    let field = |index: usize| entry.as_ref().and_then(|it| it.rest.get(index).copied());
    let name = entry.as_ref().map(|it| it.name);
    let gid = match group {
        "" => field(0).and_then(parse_id).unwrap_or(0),
        _ => {
            let found = find(groups, group);
            found
                .ok_or_else(|| missing("group", group, "/etc/group"))?
                .0
        }
    };
    let mut all = vec![gid];
    // An explicit group replaces the user's memberships.
    if let Some(name) = name.filter(|_| group.is_empty()) {
        let has_user = |members: &&str| members.split(',').any(|it| it == name);
        let joined =
            accounts(groups).filter(|it| it.id != gid && it.rest.first().is_some_and(has_user));
        all.extend(joined.map(|it| it.id));
    }
    Ok(Identity {
        user: name.unwrap_or(user).to_owned(),
        uid,
        gid,
        groups: all,
        home: field(2)
            .filter(|it| !it.is_empty())
            .unwrap_or("/")
            .to_owned(),
        is_switched: true,
    })
}

/// Resolves a group name or number in the image.
pub(super) fn resolve_group(group: &str) -> io::Result<u32> {
    let found = find(&read(&Root::system()?, "/etc/group")?, group).map(|(id, _)| id);
    found.ok_or_else(|| {
        let group = group.escape_debug();
        io::Error::other(format!(
            "group '{group}' is not in the image's /etc/group; use one that is, or a numeric ID"
        ))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0::/root:/bin/sh\nbroken\napp:x:777:778::/app:/bin/sh\n";
    const GROUP: &str = "root:x:0:\napp:x:778:app\naudio:x:29:other,app\nvideo:x:44:apple\n";

    #[test]
    fn users_and_groups_resolve_as_in_docker() {
        for (spec, uid, groups, home) in [
            ("", 0, vec![0], "/root"),
            ("app", 777, vec![778, 29], "/app"),
            ("777", 777, vec![778, 29], "/app"),
            ("app:video", 777, vec![44], "/app"),
            ("app:5", 777, vec![5], "/app"),
            ("65532", 65_532, vec![0], "/"),
            (":44", 0, vec![44], "/root"),
        ] {
            let found = lookup(spec, PASSWD, GROUP).unwrap();
            assert_eq!((found.uid, found.gid), (uid, groups[0]), "{spec}");
            assert_eq!((found.groups, &*found.home), (groups, home), "{spec}");
        }
        assert_eq!(lookup("root:root", "", "").unwrap().uid, 0);
    }

    #[test]
    fn unknown_names_and_invalid_ids_are_rejected() {
        for spec in ["web", "app:web", "4294967295", "-1", "0:4294967295"] {
            let error = lookup(spec, PASSWD, GROUP).unwrap_err();
            assert!(error.contains("is not in the image's"), "{spec}: {error}");
        }
    }
}
