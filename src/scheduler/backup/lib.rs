//! Backup files: the tables, in the encoding of `aurora_storage`, and the bundles that they refer to.
//!
//! The scheduler and the client share this crate, so the client verifies a backup without linking the scheduler.
#![forbid(unsafe_code)]

mod archive;
mod load;
mod references;

pub use archive::{Archive, Entry, bundle_header, section_end};
pub use load::{LoadError, Verified, lacking_files, load, summarize, verify};
pub use references::{FilesByJob, References, by_job, needed_files, referenced_by};

use aurora_base::rng::Rng;

/// The name prefix of backups uploaded by a client. They are not listed.
pub const UPLOAD_PREFIX: &str = "temp_upload-";

/// Generates a name under which a backup can be uploaded and then staged.
pub fn upload_name() -> String {
    format!("{UPLOAD_PREFIX}{:016x}", Rng::from_os().next_u64())
}
