//! The location of the packages' init scripts.

use std::path::{Path, PathBuf};

/// Whether systemd runs, and its units replace the scripts.
pub fn has_systemd() -> bool {
    Path::new("/run/systemd/system").is_dir()
}

/// Returns the path of the init script of `service`. The RPMs keep theirs outside `/etc/init.d`, which may not exist.
pub fn path(service: &str) -> PathBuf {
    let private = Path::new("/usr/lib/aurora/init.d").join(service);
    if private.exists() {
        private
    } else {
        Path::new("/etc/init.d").join(service)
    }
}
