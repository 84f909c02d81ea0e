//! Repeats the user checks of a launch for the roles of deployed jobs. A running task hides a deleted user.

use crate::os::is_missing;
use aurora_base::sync::Mutex;
use std::collections::{BTreeMap, BTreeSet};

/// The roles of the last check, each with the reason if it failed.
#[derive(Debug, Default)]
pub(super) struct CheckedRoles {
    results: Mutex<BTreeMap<String, Option<String>>>,
}

impl CheckedRoles {
    pub(super) fn results(&self) -> BTreeMap<String, Option<String>> {
        self.results.lock().clone()
    }

    /// Records that a task of the role was accepted. Returns whether the role had been rejected.
    pub(super) fn accept(&self, role: &str) -> bool {
        let mut results = self.results.lock();
        results.get_mut(role).and_then(Option::take).is_some()
    }

    /// Calls `rejection` with each role. Returns whether the result has changed. Blocks.
    pub(super) fn check(
        &self,
        roles: &BTreeSet<String>,
        rejection: impl Fn(&str) -> Option<String>,
    ) -> bool {
        let mut results = BTreeMap::new();
        for role in roles {
            let mut result = rejection(role);
            if let Some(reason) = &mut result
                && is_missing(role)
            {
                *reason += &format!(". To create it, run: sudo useradd --create-home {role}");
            }
            results.insert(role.clone(), result);
        }
        let mut reported = self.results.lock();
        let has_changed = *reported != results;
        *reported = results;
        has_changed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_successful_check_is_reported() {
        let (checked, roles) = (CheckedRoles::default(), BTreeSet::from(["root".to_owned()]));
        assert!(checked.results().is_empty());
        assert!(checked.check(&roles, |_| None));
        assert!(!checked.check(&roles, |_| None));
        assert!(checked.check(&roles, |_| Some("not allowed".to_owned())));
        assert!(checked.accept("root"));
        assert_eq!(checked.results().get("root"), Some(&None));
    }
}
