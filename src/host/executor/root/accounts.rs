//! Adds the role's user to an image.

use super::{image_root, named};
use crate::image_user::ACCOUNTS_BYTES_MAX;
use aurora_protocol::order::Identity;
use std::io::{self, Read, Write};
use std::path::Path;

/// Adds the user and its group to the image that is the root directory, unless the image has their IDs.
pub(crate) fn add_user(user: &Identity, home: &Path) -> io::Result<()> {
    let home = home.display();
    let (name, uid, gid) = (&user.user, user.uid, user.gid);
    for (path, id, line) in [
        (
            "/etc/passwd",
            uid,
            format!("{name}:x:{uid}:{gid}::{home}:/bin/sh\n"),
        ),
        ("/etc/group", gid, format!("{name}:x:{gid}:\n")),
    ] {
        let path = Path::new(path);
        add_account(path, id, &line).map_err(named(path))?;
    }
    Ok(())
}

/// Replaces the file instead of appending to it, because it may be a link.
fn add_account(path: &Path, id: u32, line: &str) -> io::Result<()> {
    let root = image_root()?;
    let mut bytes = Vec::new();
    if let Ok(mut file) = root.open_file(path) {
        if file.metadata()?.len() > ACCOUNTS_BYTES_MAX {
            return Err(io::Error::other("the file exceeds the limit of 4 MiB"));
        }
        file.read_to_end(&mut bytes)?;
    }
    let (text, id) = (String::from_utf8_lossy(&bytes), id.to_string());
    if text.lines().any(|line| line.split(':').nth(2) == Some(&id)) {
        return Ok(());
    }
    if bytes.last().is_some_and(|last| *last != b'\n') {
        bytes.push(b'\n');
    }
    bytes.extend(line.as_bytes());
    root.entry_with_parents(path)?
        .create_file(0o644)?
        .write_all(&bytes)
}
