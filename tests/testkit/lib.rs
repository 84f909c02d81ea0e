//! Fixtures shared by the tests of all crates.
#![forbid(unsafe_code)]
#![expect(clippy::unwrap_used, reason = "test code")]

pub mod agents;
pub mod tasks;

use std::path::Path;

/// The root of the source tree.
pub fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .ancestors()
        .nth(2)
        .unwrap()
}
