//! Repeats the user checks of a launch for the roles that have run here. A running task hides a deleted user.

use crate::os::is_missing;
use aurora_base::sync::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;

/// A lookup may be a request to a directory server.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(15);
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

    pub(super) fn is_empty(&self) -> bool {
        self.flags.lock().is_empty()
    }

    /// Calls `rejection` with each role and its flags. Returns whether the result has changed. Blocks.
    pub(super) fn check(&self, rejection: impl Fn(&str, &str) -> Option<String>) -> bool {
        let roles = self.flags.lock().clone();
        let mut rejected = BTreeMap::new();
        for (role, flags) in roles {
            if let Some(mut reason) = rejection(&role, &flags) {
                if is_missing(&role) {
                    reason += &format!(". To create it, run: sudo useradd --create-home {role}");
                }
                rejected.insert(role, reason);
            }
        }
        let mut reported = self.rejected.lock();
        let has_changed = *reported != rejected;
        *reported = rejected;
        has_changed
    }
}
