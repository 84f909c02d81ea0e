//! An empty restic repository that is cheap to open.

use aurora_base::sha256::Sha256;
use aurora_harness::world::create_shared_dir;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// From `restic init`.
const CONFIG: &[u8] = include_bytes!("../../fixtures/restic/config.bin");
/// Its master key, encrypted again with scrypt's N=128. Restic's own parameters cost up to half a second per command.
const KEY: &[u8] = include_bytes!("../../fixtures/restic/key.json");

/// Creates a repository with the password `open-sesame`, to which any user can write.
pub(crate) fn create(path: &Path) {
    for name in ["", "data", "index", "keys", "locks", "snapshots"] {
        create_shared_dir(&path.join(name));
    }
    let key = path.join("keys").join(Sha256::of(KEY).hex());
    for (file, bytes) in [(path.join("config"), CONFIG), (key, KEY)] {
        fs::write(&file, bytes).unwrap();
        fs::set_permissions(file, Permissions::from_mode(0o644)).unwrap();
    }
}
