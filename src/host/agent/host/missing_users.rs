//! Roles whose user does not exist on this host.
//!
//! A user database cannot always be enumerated (LDAP, for example), so a role is looked up when its first task arrives.
//! If the user is missing, the agent rejects the task and reconnects with the role in its profile. The scheduler then
//! finds that the task is not on this host, and places it on another.

use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_model::AgentProfile;
use aurora_net::rt::{self, Notify};
use futures_lite::FutureExt;
use nix::unistd::User;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The set of missing users. Clones share one state.
#[derive(Clone, Debug, Default)]
pub struct MissingUsers {
    /// Each role with the time when it was added.
    roles: Arc<Mutex<BTreeMap<String, Instant>>>,
    added: Arc<Notify>,
}

impl MissingUsers {
    /// Adds a role. Returns false if there are too many.
    pub(super) fn add(&self, role: &str) -> bool {
        let mut roles = self.roles.lock();
        if roles.len() >= AgentProfile::MISSING_USERS_MAX && !roles.contains_key(role) {
            return false;
        }
        roles.insert(role.to_owned(), clock::now());
        drop(roles);
        self.added.notify_all();
        true
    }

    pub(crate) fn roles(&self) -> BTreeSet<String> {
        self.roles.lock().keys().cloned().collect()
    }

    /// Waits until the roles differ from `reported`, periodically repeating the lookups.
    pub(crate) async fn differs_from(&self, reported: &BTreeSet<String>) {
        loop {
            let added = self.added.listen();
            if self.roles() != *reported {
                return;
            }
            if reported.is_empty() {
                added.await;
                continue;
            }
            let users = self.clone();
            let lookup = async {
                rt::sleep(timeouts::USER_LOOKUP_INTERVAL).await;
                rt::unblock(move || users.refresh()).await;
            };
            lookup.or(added).await;
        }
    }

    /// Removes the roles that have a user now, or have expired. Blocks.
    fn refresh(&self) {
        let exists = |role: &String| matches!(User::from_name(role), Ok(Some(_)));
        let created: BTreeSet<String> = self.roles().into_iter().filter(exists).collect();
        let now = clock::now();
        let mut roles = self.roles.lock();
        roles.retain(|role, added| {
            !created.contains(role) && now.since(*added) < timeouts::MISSING_USER_RETENTION
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn role_is_removed_once_its_user_exists() {
        let users = MissingUsers::default();
        assert!(users.add("root") && users.add("no-such-user-here"));
        users.refresh();
        assert_eq!(
            users.roles(),
            BTreeSet::from(["no-such-user-here".to_owned()])
        );
    }

    #[test]
    fn number_of_roles_is_limited() {
        let users = MissingUsers::default();
        assert!((0..AgentProfile::MISSING_USERS_MAX).all(|n| users.add(&format!("role{n}"))));
        assert!(!users.add("another") && users.add("role0"));
    }
}
