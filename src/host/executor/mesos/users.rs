//! Looks up the user of a task. This binary does not use NSS, so it reads `/etc/passwd` and falls back to `getent`.

use aurora_protocol::order::Identity;
use nix::unistd::{Gid, Uid};
use std::fs;
use std::process::{Command, Stdio};

/// Returns a user's entry in `/etc/passwd` format.
fn passwd_entry(user: &str) -> Option<String> {
    let names = |line: &&str| line.split(':').next() == Some(user);
    let file = fs::read_to_string("/etc/passwd").unwrap_or_default();
    if let Some(line) = file.lines().find(names) {
        return Some(line.to_owned());
    }
    let mut getent = Command::new("getent");
    let output = getent.args(["passwd", user]).stdin(Stdio::null()).output();
    let text = String::from_utf8(output.ok()?.stdout).ok()?;
    text.lines().find(names).map(str::to_owned)
}

/// Returns all groups of a user. `id` also resolves groups from NSS.
fn groups_of(user: &str, own: u32) -> Vec<u32> {
    let mut id = Command::new("id");
    let output = id.args(["-G", "--", user]).stdin(Stdio::null()).output();
    let text = output.map(|it| String::from_utf8_lossy(&it.stdout).into_owned());
    let text = text.unwrap_or_default();
    let mut groups: Vec<u32> = text
        .split_whitespace()
        .filter_map(|it| it.parse().ok())
        .collect();
    if !groups.contains(&own) {
        groups.push(own);
    }
    groups
}

/// The user of this process.
pub(super) fn own_identity() -> Identity {
    let own = Uid::effective();
    let (user, home) = if own.is_root() {
        ("root".to_owned(), "/root")
    } else {
        (
            std::env::var("USER").unwrap_or_else(|_| own.to_string()),
            "/",
        )
    };
    Identity {
        user,
        uid: own.as_raw(),
        gid: Gid::effective().as_raw(),
        groups: Vec::new(),
        home: home.to_owned(),
        is_switched: false,
    }
}

/// Looks up a user. If the executor is not root, everything runs as its own user.
pub(super) fn identity_of(user: &str) -> Result<Identity, String> {
    if !Uid::effective().is_root() {
        return Ok(own_identity());
    }
    let line = passwd_entry(user).ok_or_else(|| format!("Unknown user '{user}'"))?;
    let fields: Vec<&str> = line.split(':').collect();
    let number = |at: usize| fields.get(at).and_then(|field| field.parse().ok());
    let (Some(uid), Some(gid)) = (number(2), number(3)) else {
        return Err(format!("Invalid passwd entry for user '{user}'"));
    };
    Ok(Identity {
        user: user.to_owned(),
        uid,
        gid,
        groups: groups_of(user, gid),
        home: fields.get(5).copied().unwrap_or("/").to_owned(),
        is_switched: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_ids_match_the_host_database() {
        if !Uid::effective().is_root() {
            assert!(!identity_of("no-such-user-here").unwrap().is_switched);
            return;
        }
        let nobody = identity_of("nobody").unwrap();
        let known = nix::unistd::User::from_name("nobody").unwrap().unwrap();
        assert_eq!(
            (nobody.uid, nobody.gid),
            (known.uid.as_raw(), known.gid.as_raw())
        );
        assert!(nobody.groups.contains(&nobody.gid));
        assert!(identity_of("no-such-user-here").is_err());
    }
}
