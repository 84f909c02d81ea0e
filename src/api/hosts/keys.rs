//! Methods that rotate the cluster's keys, and the revocation that follows a removal.

use crate::health::keys::{SAVE_KEY, locked_out};
use crate::respond::{self, Handled, Rejection};
use crate::{Api, Origin};
use aurora_engine::command::{AdminCommand, Command, KeyCommand};
use aurora_scheduler::keys::KeyKeeper;
use aurora_storage::keys::HostKeyRecord;
use aurora_thrift::api::{ResponseCode, VerifyKey};
use std::sync::Arc;

impl Api {
    /// Enables the rotation of keys.
    #[must_use]
    pub fn with_keys(mut self, keys: Option<Arc<KeyKeeper>>) -> Self {
        self.keys = keys;
        self
    }

    /// Returns the keeper, or why this cluster cannot rotate its keys.
    pub(super) fn key_keeper(&self) -> Result<&KeyKeeper, String> {
        if self
            .members
            .as_ref()
            .is_some_and(|it| it.feature_level() < HostKeyRecord::LEVEL)
        {
            return Err(format!(
                "Rotating keys needs feature level {}: finish the upgrade with 'aurora-log raise-level', and run \
                 'aurora host rotate-keys'.",
                HostKeyRecord::LEVEL
            ));
        }
        self.keys
            .as_deref()
            .ok_or_else(|| crate::secrets::NO_KEY.to_owned())
    }

    fn save_note(&self) -> Option<String> {
        let since = self.scheduler.tables().keys().rotation()?.unsaved_since;
        since.map(|_| {
            format!(
                "Your copy of replica.key does not decrypt the secrets in new backups. {SAVE_KEY}"
            )
        })
    }

    /// Revokes the keys of removed hosts, and describes the outcome.
    pub(super) async fn revoke_keys(&self) -> Result<Vec<String>, Rejection> {
        let obstacle = match self.key_keeper() {
            Ok(keeper) => {
                let found = keeper
                    .settle(false, None)
                    .await
                    .map_err(respond::transient)?;
                (!found.leaving.is_empty() && !found.keyless.is_empty())
                    .then(|| locked_out(&found.keyless))
            }
            Err(reason) => Some(reason),
        };
        Ok(match obstacle {
            Some(reason) => vec![format!("It still holds the cluster's keys. {reason}")],
            None => Vec::from_iter(
                ["Its keys are revoked.".to_owned()]
                    .into_iter()
                    .chain(self.save_note()),
            ),
        })
    }

    pub(crate) async fn rotate_keys(&self, origin: Origin<'_>) -> Handled {
        let keeper = self.key_keeper().map_err(respond::invalid)?;
        let tables = self.scheduler.read().await?;
        // A rotation closes the connection of a follower that forwards this request.
        if origin
            .request_id
            .is_none_or(|it| tables.cached_reply(it).is_none())
        {
            let found = keeper
                .settle(true, origin.request_id)
                .await
                .map_err(respond::transient)?;
            if !found.keyless.is_empty() {
                return Err(respond::invalid(locked_out(&found.keyless)));
            }
        }
        let done = "The keys are rotated, and the secrets are encrypted again.".to_owned();
        Ok(respond::with(ResponseCode::Ok, [done].into_iter().chain(self.save_note())).into())
    }

    pub(crate) async fn verify_key(&self, origin: Origin<'_>, args: VerifyKey) -> Handled {
        let copy = respond::required(args.fingerprint, "fingerprint")?;
        let tables = self.scheduler.read().await?;
        if self.keys.as_ref().is_none_or(|it| it.fingerprint() != copy) {
            return Err(respond::invalid(format!(
                "This is not the current replica key. {SAVE_KEY}"
            )));
        }
        let Some(last) = tables.keys().rotation() else {
            return Ok(respond::with(ResponseCode::Ok, []).into());
        };
        let command = AdminCommand::Keys(KeyCommand::ConfirmSaved(last.replica_key.clone()));
        self.submit(origin, Command::Admin(command)).await
    }
}
