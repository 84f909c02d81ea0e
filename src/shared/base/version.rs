//! The version of this binary, and the feature levels that it supports.
//!
//! The version and the highest level are stored in one place in the executable, after a unique marker, so that a built
//! binary can be restamped. `packaging/build --version V --level N` does this to give upgrade tests two versions from
//! one build.

use std::hint::black_box;

/// Maximum length of the version, in bytes.
const VERSION_BYTES: usize = 32;

/// Highest feature level of this source tree. A release increments it if it stores anything that the previous release
/// cannot read: see [`crate::tagged`].
const FEATURE_LEVEL: u32 = 10;

/// Lowest feature level that this release writes, and that a peer must support. Data of lower levels is still read, and
/// a leader raises a log to this level before it writes anything.
pub const FEATURE_LEVEL_FLOOR: u32 = 9;

/// The release that introduced [`FEATURE_LEVEL_FLOOR`], which is the oldest that runs beside this one.
pub const OLDEST_RELEASE: &str = "0.9.0";

/// Length of the stamp: the marker, the version, and the three-digit level.
const BYTES: usize = MARK_BYTES + VERSION_BYTES + 3;

const MARK: &[u8] = b"aurora's stamp: ";
/// Using `MARK` at run time would put a second copy of it into an unoptimized binary.
const MARK_BYTES: usize = MARK.len();

#[used]
static STAMP: [u8; BYTES] = stamp(env!("CARGO_PKG_VERSION").as_bytes());

const fn stamp(version: &[u8]) -> [u8; BYTES] {
    assert!(version.len() <= VERSION_BYTES, "the version is too long");
    let mut bytes = [b' '; BYTES];
    let mut at = 0;
    while at < MARK.len() {
        bytes[at] = MARK[at];
        at += 1;
    }
    at = 0;
    while at < version.len() {
        bytes[MARK.len() + at] = version[at];
        at += 1;
    }
    let mut level = FEATURE_LEVEL;
    at = BYTES;
    while at > BYTES - 3 {
        at -= 1;
        bytes[at] = b"0123456789"[(level % 10) as usize];
        level /= 10;
    }
    bytes
}

/// Returns a range of the stamp, read at run time so that restamping takes effect.
fn part(from: usize, to: usize) -> &'static str {
    let bytes: &'static [u8; BYTES] = black_box(&STAMP);
    let part = bytes.get(from..to).unwrap_or_default();
    std::str::from_utf8(part).unwrap_or_default().trim_end()
}

/// Returns the version of this binary.
pub fn version() -> &'static str {
    part(MARK_BYTES, MARK_BYTES + VERSION_BYTES)
}

/// Returns the highest feature level that this binary reads and writes; at least [`FEATURE_LEVEL_FLOOR`].
pub fn feature_level() -> u32 {
    let digits = part(MARK_BYTES + VERSION_BYTES, BYTES);
    digits
        .parse()
        .unwrap_or(FEATURE_LEVEL)
        .max(FEATURE_LEVEL_FLOOR)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamp_matches_build() {
        assert_eq!(version(), env!("CARGO_PKG_VERSION"));
        assert_eq!(feature_level(), FEATURE_LEVEL);
    }

    #[test]
    fn stamp_has_fixed_layout() {
        let bytes = stamp(b"10.2.3-rc1");
        let text = std::str::from_utf8(&bytes).unwrap();
        assert_eq!(text.len(), BYTES);
        assert_eq!(
            text.split_whitespace().collect::<Vec<_>>(),
            ["aurora's", "stamp:", "10.2.3-rc1", "010"]
        );
    }
}
