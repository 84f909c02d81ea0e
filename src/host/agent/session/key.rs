//! The agent key, which is read from its file for every connection attempt and renewed after a rotation.

use aurora_base::sync::Mutex;
use aurora_model::SecretValue;
use aurora_net::host_key::HostKey;
use aurora_net::keyring::{self, Renewal};
use aurora_net::keys::{self, KeyError, KeyKind, SecretKey};
use aurora_net::rt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The source of the agent key. Cheap to clone; clones share one state.
#[derive(Clone, Debug)]
pub struct AgentKey {
    file: Option<PathBuf>,
    state: Arc<Mutex<State>>,
}

#[derive(Debug, Default)]
struct State {
    /// The key in the file. It is kept while the file is unchanged, so that a rotation closes all its connections.
    loaded: Option<SecretKey>,
    /// The key of the last successful handshake.
    accepted: Option<SecretKey>,
    /// The fingerprints of the keys that rotations have replaced.
    retired: Vec<String>,
    /// This agent's own key, and the file of its ticket.
    host: Option<(Arc<HostKey>, PathBuf)>,
    ticket: Option<SecretKey>,
}

impl From<SecretKey> for AgentKey {
    fn from(key: SecretKey) -> Self {
        let own = Self {
            file: None,
            state: Arc::default(),
        };
        own.set_accepted(key);
        own
    }
}

impl AgentKey {
    /// Reads the key from a file, which need not exist yet.
    pub fn from_file(file: PathBuf) -> Self {
        Self {
            file: Some(file),
            state: Arc::default(),
        }
    }

    /// Uses the host key in `work_dir`. Without one, the agent proves only the agent key.
    pub(crate) fn open_host(&self, work_dir: &Path) {
        match crate::host::open_host_key(work_dir) {
            Ok(key) => self.set_host(key.into(), work_dir),
            Err(error) => log::error!("this agent has no host key: {error}"),
        }
    }

    /// Proves `host` to the schedulers, and keeps its ticket in `work_dir`.
    pub fn set_host(&self, host: Arc<HostKey>, work_dir: &Path) {
        let (mut state, file) = (self.state.lock(), work_dir.join("ticket"));
        state.ticket = keys::load(&file, KeyKind::Token).ok();
        state.host = Some((host, file));
    }

    pub(crate) fn host(&self) -> Option<Arc<HostKey>> {
        self.state
            .lock()
            .host
            .as_ref()
            .map(|(host, _)| Arc::clone(host))
    }

    /// Returns the keys to try in order, and the error if the file is unusable.
    ///
    /// The last accepted key remains a fallback, so that a corrupt or prematurely replaced file does not lock the agent
    /// out.
    pub(crate) fn candidates(&self) -> (Vec<SecretKey>, Option<KeyError>) {
        let loaded = self.file.as_ref().map(|it| keys::load(it, KeyKind::Agent));
        let (current, error) = match loaded.transpose() {
            Ok(key) => (key, None),
            Err(error) => (None, Some(error)),
        };
        let mut state = self.state.lock();
        let current = current
            .filter(|it| !state.retired.contains(&it.fingerprint()))
            .map(|new| {
                let mut known = state.accepted.iter().chain(&state.loaded);
                known
                    .find(|it| it.bytes() == new.bytes())
                    .cloned()
                    .unwrap_or(new)
            });
        state.loaded.clone_from(&current);
        let mut keys: Vec<_> = current.into_iter().chain(state.accepted.clone()).collect();
        keys.dedup_by_key(|key| key.fingerprint());
        (keys, error)
    }

    /// Returns the key for further connections to the leader.
    pub(crate) fn accepted(&self) -> Option<SecretKey> {
        let (host, state) = (self.host(), self.state.lock());
        Some(state.accepted.clone()?.with_host(host))
    }

    pub(super) fn set_accepted(&self, key: SecretKey) {
        self.state.lock().accepted = Some(key);
    }

    /// Stores the ticket that a new leader has sent.
    pub(super) async fn set_ticket(&self, ticket: Option<SecretValue>) {
        let bytes = ticket.and_then(|it| <[u8; 32]>::try_from(it.0.as_slice()).ok());
        let ticket = bytes.map(|it| SecretKey::from_bytes(KeyKind::Token, it));
        let file = {
            let mut state = self.state.lock();
            state.ticket = ticket.clone().or(state.ticket.take());
            state.host.as_ref().map(|(_, file)| file.clone())
        };
        if let Some((file, ticket)) = file.zip(ticket) {
            store(file, ticket).await;
        }
    }

    /// Asks a scheduler that has rejected the key for its successor. Returns `Agent` only if the key has changed.
    pub(super) async fn renew(&self, scheduler: &str) -> Renewal {
        let ticket = self.state.lock().ticket.clone();
        let Some((ticket, host)) = ticket.zip(self.host()) else {
            return Renewal::Unknown;
        };
        let renewal = keyring::request(scheduler, ticket, &host).await;
        let Renewal::Agent { key, retired } = &renewal else {
            return renewal;
        };
        let mut outdated = self.candidates().0;
        outdated.retain(|it| retired.contains(&it.fingerprint()));
        let Some(new) = keyring::from_hex(KeyKind::Agent, key).filter(|_| !outdated.is_empty())
        else {
            return Renewal::Unknown;
        };
        log::info!("the agent key was rotated; scheduler {scheduler} has sent the new one");
        outdated.iter().for_each(|it| it.rotate(new.bytes()));
        self.state.lock().retired.clone_from(retired);
        self.set_accepted(outdated.swap_remove(0));
        if let Some(file) = self.file.clone() {
            store(file, new).await;
        }
        renewal
    }
}

/// Updates a key file. After a failure, the key works until the agent restarts, which then renews it again.
async fn store(file: PathBuf, key: SecretKey) {
    if let Err(error) = rt::unblock(move || keys::update(&file, &key)).await {
        log::error!("cannot store a new key: {error}");
    }
}
