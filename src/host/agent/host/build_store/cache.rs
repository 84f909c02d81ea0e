//! The directory in which the package managers of a job keep their downloads. Everything blocks.

use super::{BUILT, BuildStore};
use aurora_base::durable;
use aurora_executor::os::proc::boot_id;
use aurora_protocol::order::Order;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;

impl BuildStore {
    /// Prepares a claimed cache for a step. Its marker names the current boot while it may have unsynced files: after a
    /// power failure, package managers would install truncated ones.
    pub(in crate::host) fn open_cache(&self, key: &str, order: &Order) -> io::Result<()> {
        let (directory, boot) = (self.directory(key), boot_id());
        let marker = fs::read_to_string(directory.path().join(BUILT));
        let is_intact = marker.is_ok_and(|it| it.is_empty() || it == boot);
        if !is_intact {
            super::remove(&directory)?;
            self.create_private(key)?;
            directory.create(Some(&order.identity))?;
            if order.container.is_docker() {
                // Any user may write, as the image's user is not known here. The parent keeps the host's users out.
                fs::set_permissions(directory.sandbox(), Permissions::from_mode(0o777))?;
            }
        }
        durable::write(directory.path(), BUILT, boot.as_bytes())
    }

    /// Syncs a cache after a step, so that it stays valid across a reboot.
    pub(in crate::host) fn release_cache(&self, key: &str) -> io::Result<()> {
        // Another step is opening the cache.
        let Some(_claim) = self.claim(key) else {
            return Ok(());
        };
        // Another step runs besides the caller's, and may be writing to the cache.
        if self.running.lock().len() > 1 {
            return Ok(());
        }
        super::mark_built(self.directory(key).path())
    }
}
