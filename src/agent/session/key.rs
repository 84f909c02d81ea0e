//! The agent key, which is read from its file for every connection attempt.

use aurora_base::sync::Mutex;
use aurora_net::keys::{self, KeyError, KeyKind, SecretKey};
use std::path::PathBuf;
use std::sync::Arc;

/// The source of the agent key. Cheap to clone; all clones share one state.
#[derive(Clone, Debug)]
pub struct AgentKey {
    file: Option<PathBuf>,
    /// The key of the last successful handshake.
    accepted: Arc<Mutex<Option<SecretKey>>>,
}

impl From<SecretKey> for AgentKey {
    fn from(key: SecretKey) -> Self {
        Self {
            file: None,
            accepted: Arc::new(Mutex::new(Some(key))),
        }
    }
}

impl AgentKey {
    /// The key in a file, which need not exist yet.
    pub fn from_file(file: PathBuf) -> Self {
        Self {
            file: Some(file),
            accepted: Arc::default(),
        }
    }

    /// The keys to try in order, and why the file is unusable, if it is.
    ///
    /// The last accepted key remains a fallback, so that a broken or prematurely replaced file cuts no agent off.
    pub(crate) fn candidates(&self) -> (Vec<SecretKey>, Option<KeyError>) {
        let loaded = self.file.as_ref().map(|it| keys::load(it, KeyKind::Agent));
        let (current, error) = match loaded.transpose() {
            Ok(key) => (key, None),
            Err(error) => (None, Some(error)),
        };
        let mut keys: Vec<_> = current.into_iter().chain(self.accepted()).collect();
        keys.dedup_by_key(|key| key.fingerprint());
        (keys, error)
    }

    pub(crate) fn accepted(&self) -> Option<SecretKey> {
        self.accepted.lock().clone()
    }

    pub(super) fn set_accepted(&self, key: SecretKey) {
        *self.accepted.lock() = Some(key);
    }
}
