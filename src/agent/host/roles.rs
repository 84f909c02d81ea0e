//! Repeats the user checks of a launch for the roles that have run here. A running task hides a deleted user.

use super::launch;
use super::shared::Shared;
use crate::os::is_missing;
use aurora_base::sync::Mutex;
use aurora_net::rt;
use std::collections::BTreeMap;
use std::sync::Weak;
use std::time::Duration;

/// A lookup may be a request to a directory server.
const CHECK_INTERVAL: Duration = Duration::from_secs(15);
/// Bounds the lookups and the size of a report.
const ROLES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(super) struct KnownRoles {
    /// The executor flags of a task of each role.
    flags: Mutex<BTreeMap<String, String>>,
    rejected: Mutex<BTreeMap<String, String>>,
}

impl KnownRoles {
    /// Adds the role of an accepted task. It stays, because a cron job has no task between its runs.
    pub(super) fn add(&self, role: &str, flags: &str) {
        let mut known = self.flags.lock();
        if known.len() < ROLES_MAX || known.contains_key(role) {
            known.insert(role.to_owned(), flags.to_owned());
        }
    }

    /// Returns the roles that failed the last check, each with the reason.
    pub(super) fn rejected(&self) -> BTreeMap<String, String> {
        self.rejected.lock().clone()
    }
}

/// Checks the roles periodically, until the host is closed.
pub(super) async fn watch(host: Weak<Shared>) {
    loop {
        rt::tick(CHECK_INTERVAL).await;
        let Some(shared) = host.upgrade() else { return };
        let roles = shared.roles.flags.lock().clone();
        if !roles.is_empty() {
            rt::unblock(move || check(&shared, roles)).await;
        }
    }
}

fn check(shared: &Shared, roles: BTreeMap<String, String>) {
    let mut rejected = BTreeMap::new();
    for (role, flags) in roles {
        if let Err(mut reason) = launch::identity(shared, &role, &flags) {
            if is_missing(&role) {
                reason += &format!(". To create it, run: sudo useradd --create-home {role}");
            }
            rejected.insert(role, reason);
        }
    }
    let mut reported = shared.roles.rejected.lock();
    if *reported != rejected {
        *reported = rejected;
        shared.usage.signal_change();
    }
}
