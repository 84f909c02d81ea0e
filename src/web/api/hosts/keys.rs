//! Methods that rotate the cluster's keys, and the revocation that follows a removal.

use super::connection;
use crate::health::cluster::list;
use crate::health::keys::{SAVE_KEY, locked_out};
use crate::respond::{self, Handled, Rejection};
use crate::timeouts;
use crate::{Api, Origin};
use aurora_base::clock;
use aurora_engine::command::{AdminCommand, KeyCommand};
use aurora_model::{HostAttributes, settings};
use aurora_net::rt;
use aurora_scheduler::keys::KeyKeeper;
use aurora_storage::keys::{KeyOwner, KeyState};
use aurora_thrift::api::{AgentConnection, ResponseCode, VerifyKey};
use std::sync::Arc;

const REPOSITORY_GETS_KEYS: &str = "The new keys go to the backup repository, whose password every scheduler has had. \
    If one was compromised, run 'aurora backup setup' with a new repository and password, and rotate the keys again.";

impl Api {
    /// Enables the rotation of keys.
    #[must_use]
    pub fn with_keys(mut self, keys: Option<Arc<KeyKeeper>>) -> Self {
        self.keys = keys;
        self
    }

    /// Returns the keeper, or why this cluster cannot rotate its keys.
    pub(super) fn key_keeper(&self) -> Result<&KeyKeeper, String> {
        self.keys
            .as_deref()
            .ok_or_else(|| crate::secrets::NO_KEY.to_owned())
    }

    /// Describes what a rotation asks of the operator.
    fn rotation_notes(&self, done: &str) -> Vec<String> {
        let (tables, members) = (self.scheduler.tables(), self.log_members());
        let mut notes = vec![format!(
            "{done} The other hosts have a new agent.key, or get it when they return; \
             a join that is in progress needs a new token."
        )];
        let is_unsaved = tables
            .keys()
            .rotation()
            .is_some_and(|it| it.unsaved_since.is_some());
        if is_unsaved && tables.cluster_backup().settings.is_some() {
            notes.push(REPOSITORY_GETS_KEYS.to_owned());
        } else if is_unsaved {
            notes.push(format!(
                "Your copy of replica.key does not decrypt the secrets in new backups. {SAVE_KEY}"
            ));
        }
        // `members` omits disconnected learners, which can still get the new keys. Find them by their host keys.
        for record in tables
            .keys()
            .all()
            .filter(|it| it.state == KeyState::Active)
        {
            if let KeyOwner::Member(address) = &record.owner
                && members
                    .iter()
                    .all(|it| it.address.as_ref() != Some(address))
            {
                notes.push(format!(
                    "The scheduler {address} is not a voter and not connected, but can get the new keys. If it is gone \
                     for good, run 'aurora host remove {address}'."
                ));
            }
        }
        notes
    }

    /// Waits briefly for the other hosts to reject a removed one, and names those that have not confirmed it.
    async fn await_confirmations(&self) -> Option<String> {
        if self.config.get().rules.is_mesos {
            return None;
        }
        let deadline = clock::now() + timeouts::KEY_CONFIRMATION;
        loop {
            let (tables, view) = (self.scheduler.tables(), self.scheduler.view());
            // Agents confirm the key in the route table, which the leader of a blank log does not send.
            if tables.is_blank() {
                return None;
            }
            let enforced = |it: &HostAttributes| view.contacts.get(&it.agent)?.agent_key.as_deref();
            let hosts = Vec::from_iter(
                tables
                    .hosts()
                    .filter(|it| enforced(it) != tables.agent_key()),
            );
            if hosts.is_empty() {
                return None;
            }
            let are_down = hosts
                .iter()
                .all(|it| connection(&view, it) == AgentConnection::Disconnected);
            if are_down || clock::now() >= deadline {
                return Some(format!(
                    "Not confirmed yet by {}: the removed host may still reach the exposed ports there. Start \
                     those agents, and repeat this command to check.",
                    list(hosts.iter().map(|it| it.host.as_str()))
                ));
            }
            rt::sleep(timeouts::KEY_CONFIRMATION_INTERVAL).await;
        }
    }

    /// Marks the key of a scheduler that is no longer listed as leaving. Returns whether `name` is the address of one.
    pub(super) async fn leave_unlisted(
        &self,
        origin: Origin<'_>,
        name: &str,
    ) -> Result<bool, Rejection> {
        let tables = self.scheduler.tables();
        if tables
            .keys()
            .get(&KeyOwner::Member(name.to_owned()))
            .is_none()
        {
            return Ok(false);
        }
        // Use the address as the host name, so that an agent on the scheduler's host is not removed with it.
        let (address, host) = (name.to_owned(), name.to_owned());
        let leave = AdminCommand::Keys(KeyCommand::AnnounceRemoval { address, host });
        let origin = origin.without_request_id();
        self.admin(origin, leave).await.map(|_| true)
    }

    /// Revokes the keys of removed hosts, and describes the outcome.
    pub(super) async fn revoke_keys(&self) -> Result<Vec<String>, Rejection> {
        let obstacle = match self.key_keeper() {
            Ok(keeper) => {
                let found = keeper
                    .settle(false, None)
                    .await
                    .map_err(|it| respond::transient(it.to_string()))?;
                (!found.to_revoke.is_empty() && !found.keyless.is_empty())
                    .then(|| locked_out(&found.keyless))
            }
            Err(reason) => Some(reason),
        };
        if let Some(reason) = obstacle {
            return Ok(vec![format!("It still holds the cluster's keys. {reason}")]);
        }
        let mut notes = self.rotation_notes("Its keys are revoked.");
        let tables = self.scheduler.tables();
        let credentials = Vec::from_iter(
            tables
                .settings()
                .keys()
                .filter(|it| settings::is_credential(it)),
        );
        if !credentials.is_empty() {
            let names = list(credentials.into_iter().map(String::as_str));
            notes.push(format!(
                "It may have seen the settings {names}: replace them if you no longer trust it."
            ));
        }
        notes.extend(self.await_confirmations().await);
        Ok(notes)
    }

    pub(crate) async fn rotate_keys(&self, origin: Origin<'_>) -> Handled {
        let keeper = self.key_keeper().map_err(respond::invalid)?;
        let tables = self.scheduler.read().await?;
        // A rotation disconnects a follower that forwards this request. The resulting retry must not rotate again.
        if origin
            .request_id
            .is_none_or(|it| tables.cached_reply(it).is_none())
        {
            let found = keeper
                .settle(true, origin.request_id)
                .await
                .map_err(|it| respond::transient(it.to_string()))?;
            if !found.keyless.is_empty() {
                return Err(respond::invalid(locked_out(&found.keyless)));
            }
        }
        let notes =
            self.rotation_notes("The keys are rotated, and the secrets are encrypted again.");
        Ok(respond::with(ResponseCode::Ok, notes).into())
    }

    pub(crate) async fn verify_key(&self, origin: Origin<'_>, args: VerifyKey) -> Handled {
        let copy = respond::required(args.fingerprint, "fingerprint")?;
        let tables = self.scheduler.read().await?;
        if self.keys.as_ref().is_none_or(|it| it.fingerprint() != copy) {
            return Err(respond::invalid(format!(
                "This is not the current replica key. {SAVE_KEY} If the scheduler cannot write to that file, the current key \
                 is in db.replica.key, next to its log."
            )));
        }
        let Some(last) = tables.keys().rotation() else {
            return Ok(respond::with(ResponseCode::Ok, []).into());
        };
        let command = AdminCommand::Keys(KeyCommand::ConfirmSaved(last.replica_key.clone()));
        self.admin(origin, command).await
    }
}
