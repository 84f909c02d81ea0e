//! The key that agents share with the schedulers. The scheduler loop compares it with the other schedulers' keys: a
//! scheduler with a different key must not become leader, because agents would reject it.

use super::exit::Failure;
use super::services::Services;
use crate::daemon::timeouts;
use aurora_engine::view::Lifecycle;
use aurora_net::Protocol;
use aurora_net::compare::holds_same_key;
use aurora_net::keys::{self, KeyError, KeyKind, SecretKey};
use aurora_net::rt;
use aurora_scheduler::{AgentsKey, SaveKey};
use futures_lite::FutureExt;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

/// Reads the key. If the file is missing, generates a new key, which is saved only if the log has no history.
///
/// # Errors
///
/// Fails with a hint if the file is unusable.
pub(super) fn load(file: &Path, replaces: Option<&str>) -> Result<(SecretKey, AgentsKey), Failure> {
    let (key, save) = match keys::load(file, KeyKind::Agent) {
        Err(KeyError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
            let key = SecretKey::random(KeyKind::Agent);
            let (path, unsaved) = (file.to_owned(), key.clone());
            let save = move || {
                keys::save(&path, &unsaved, None)?;
                log::info!(
                    "generated the agent key {}; copy it to the agents and the other schedulers",
                    path.display()
                );
                Ok(())
            };
            (key, Some(SaveKey(Arc::new(save))))
        }
        Err(error) => return Err(Failure::new(error)),
        Ok(key) => (key, None),
    };
    let known = AgentsKey {
        fingerprint: key.fingerprint(),
        file: file.to_owned(),
        save,
        replaces: replaces.map(str::to_owned),
        rejected_by: Arc::default(),
    };
    Ok((key, known))
}

/// Compares the key with that of each leader running an older version, which does not record its fingerprint in the
/// log. Runs until `shutdown`.
pub(super) async fn compare(key: SecretKey, known: AgentsKey, services: Services) {
    let (handle, log) = (&services.scheduler, &services.log);
    let comparing = async {
        let mut compared = None;
        loop {
            if handle.is_ready() {
                log.on_activity().await;
            }
            rt::tick(timeouts::KEY_COMPARISON_INTERVAL).await;
            let (view, tables) = (handle.view(), handle.tables());
            let follows = view.lifecycle == Lifecycle::StoragePrepared;
            let leader = tables.leader().filter(|leader| {
                follows
                    && tables.agent_key().or(tables.framework_id()).is_none()
                    && view.leader.as_deref() == Some(&leader.http)
                    && compared != Some(leader.term)
            });
            let Some(leader) = leader else {
                continue;
            };
            let result = holds_same_key(
                &leader.agents,
                Protocol::Agent,
                &key,
                timeouts::KEY_COMPARISON,
            )
            .await;
            if let Some(is_same) = result {
                compared = Some(leader.term);
                *known.rejected_by.lock() = (!is_same).then(|| leader.http.clone());
            }
        }
    };
    comparing.or(services.shutdown.wait()).await;
}
