//! The key that agents share with the schedulers. The scheduler loop compares it with the other schedulers' keys: a
//! scheduler with a different key must not become leader, because agents would reject it.

use super::exit::Failure;
use aurora_net::keys::{self, KeyError, KeyKind, SecretKey};
use aurora_scheduler::{AgentsKey, SaveKey};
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
    };
    Ok((key, known))
}
