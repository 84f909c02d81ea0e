//! Backups that the clients of 0.5.0 and 0.6.0 can save.
//!
//! Those clients discard a download whose tables have a feature level that they cannot decode, but they check a bundle
//! only against its digest. A *wrapped* backup therefore stores the tables like a bundle, followed by a placeholder in
//! an old format.

use crate::archive::{section_end, tables_header};
use aurora_base::sha256::Sha256;
use aurora_protocol::bundles::BundleId;
use aurora_storage::Tables;
use aurora_storage::backup::{Encoder, Header};
use std::iter;
use std::sync::Arc;

/// Below this feature level, a cluster can still be downgraded to 0.6.0, whose schedulers must see the actual tables.
pub const WRAPPED_LEVEL_MIN: u32 = 7;

/// Returns the rest of a wrapped backup after its bundles. Encodes the tables once in advance, for their digest.
pub fn wrap(
    header: Header,
    tables: Arc<Tables>,
    has_bundles: bool,
) -> impl Iterator<Item = Vec<u8>> + Send {
    let (mut hash, mut size) = (Sha256::default(), 0);
    for bytes in Encoder::new(header.clone(), Arc::clone(&tables)) {
        size += bytes.len() as u64;
        hash.update(bytes);
    }
    let id = BundleId::new("tables", &hash.hex()).expect("the name and the digest are well-formed");
    let placeholder = placeholder(&header);
    iter::once(tables_header(&id, size, !has_bundles))
        .chain(Encoder::new(header, tables))
        .chain([section_end()])
        .chain(placeholder)
}

/// Its tables are blank, so an old scheduler that restores them by mistake keeps the running tasks, as with a new log.
fn placeholder(actual: &Header) -> Encoder {
    let blank = Arc::new(Tables::default());
    let mut header = Header::of(&blank, &actual.cluster, actual.taken);
    // Old clients print this after "written by aurora", also before they confirm a restore.
    header.program = format!(
        "{}. This client is too old to count its tasks: it has {}. Do not restore it to older schedulers, which would \
         find no jobs in it",
        actual.program, actual.tasks
    );
    Encoder::new(header, blank)
}
