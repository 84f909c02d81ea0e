//! Lookup of local user names.

use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_net::rt;
use nix::unistd::{Uid, User};
use std::collections::HashMap;
use std::sync::Arc;

/// Cache of recently resolved user names.
#[derive(Debug, Default)]
pub(super) struct LocalUsers(Mutex<HashMap<u32, (Arc<str>, Instant)>>);

impl LocalUsers {
    /// Returns the name of a user, or the numeric ID if there is none.
    pub(super) async fn name(&self, uid: u32) -> Arc<str> {
        let now = clock::now();
        if let Some((name, until)) = self.0.lock().get(&uid)
            && now < *until
        {
            return Arc::clone(name);
        }
        // The user database may be remote, so the lookup can block.
        let found = rt::unblock(move || User::from_uid(Uid::from_raw(uid))).await;
        let name: Arc<str> = match found {
            Ok(Some(user)) => user.name.into(),
            Ok(None) | Err(_) => uid.to_string().into(),
        };
        let mut names = self.0.lock();
        names.retain(|_, (_, until)| now < *until);
        names.insert(uid, (Arc::clone(&name), now + timeouts::USER_NAME_TTL));
        name
    }
}
