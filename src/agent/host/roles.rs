//! Repeats the user checks of a launch for the roles of deployed jobs. A running task hides a deleted user.

use crate::os::is_missing;
use aurora_base::sync::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A lookup may be a request to a directory server.
pub(super) const CHECK_INTERVAL: Duration = Duration::from_secs(15);

/// The roles that failed the last check.
#[derive(Debug, Default)]
pub(super) struct RejectedRoles {
    reasons: Mutex<BTreeMap<String, String>>,
}

impl RejectedRoles {
    pub(super) fn reasons(&self) -> BTreeMap<String, String> {
        self.reasons.lock().clone()
    }

    /// Removes the role of an accepted task. Returns whether it was rejected.
    pub(super) fn remove(&self, role: &str) -> bool {
        self.reasons.lock().remove(role).is_some()
    }

    /// Calls `rejection` with each role. Returns whether the result has changed. Blocks.
    pub(super) fn check(
        &self,
        roles: &BTreeSet<String>,
        rejection: impl Fn(&str) -> Option<String>,
    ) -> bool {
        let mut rejected = BTreeMap::new();
        for role in roles {
            if let Some(mut reason) = rejection(role) {
                if is_missing(role) {
                    reason += &format!(". To create it, run: sudo useradd --create-home {role}");
                }
                rejected.insert(role.clone(), reason);
            }
        }
        let mut reported = self.reasons.lock();
        let has_changed = *reported != rejected;
        *reported = rejected;
        has_changed
    }
}
