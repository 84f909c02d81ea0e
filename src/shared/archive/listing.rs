//! Summarizes an archive, so that two can be compared without their content.

use crate::read_tar;
use aurora_base::sha256::Sha256;
use std::collections::BTreeMap;
use std::io::{self, Read};

/// Bounds the memory that an untrusted archive can take.
const BYTES_MAX: usize = 48 << 20;

/// A fingerprint of the content, mode and link target of each file and symlink, by path.
pub type Listing = BTreeMap<String, String>;

/// Lists a tar archive. Paths that are not UTF-8 are escaped.
///
/// # Errors
///
/// The archive is malformed, or the result would be too large.
pub fn list(archive: impl Read) -> io::Result<Listing> {
    let (mut listing, mut bytes) = (Listing::new(), 0);
    read_tar(archive, |member| {
        if member.header().entry_type().is_dir() {
            return Ok(());
        }
        let mut hash = Sha256::of(member.header().mode()?.to_be_bytes());
        hash.update(member.link_name_bytes().unwrap_or_default());
        io::copy(member, &mut hash)?;
        let path = String::from_utf8(member.path_bytes().into_owned());
        let path = path.unwrap_or_else(|it| it.as_bytes().escape_ascii().to_string());
        let fingerprint = format!("{:.32}", hash.hex());
        bytes += path.len() + fingerprint.len();
        if bytes > BYTES_MAX {
            return Err(io::Error::other("the archive has too many entries to list"));
        }
        listing.insert(path, fingerprint);
        Ok(())
    })?;
    Ok(listing)
}
