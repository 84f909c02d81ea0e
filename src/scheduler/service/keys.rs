//! Records the keys of hosts, rotates the keys that they share, and follows the rotations in the log.
//!
//! One log entry holds a rotation, the first secrets under the new key, and that key for each remaining member. Nobody
//! uses a new key before that entry is committed. Agents, and members that missed the entry,
//! [renew](aurora_net::keyring) their keys when the old ones are rejected.

use crate::succession::Succession;
use crate::{Handle, timeouts};
use aurora_base::clock;
use aurora_base::sync::Mutex;
use aurora_base::tagged::{Decoder, Encoder};
use aurora_base::tagged_struct;
use aurora_engine::command::{AdminCommand, Command, HostRemoval, KeyCommand};
use aurora_model::AgentId;
use aurora_net::host_key::{self, HostKey};
use aurora_net::keyring::{Keyring, Renewal, Ring, from_hex};
use aurora_net::keys::{self, KeyKind, SecretKey};
use aurora_net::rt::{self, Notify};
use aurora_replog::LogHandle;
use aurora_storage::keys::{HostKeyRecord, KeyOwner, KeyState, Rotation};
use aurora_storage::secrets::SecretCipher;
use aurora_storage::{ReplyCode, Tables};
use futures_lite::FutureExt;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Why keys could not be recorded or rotated.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error(transparent)]
    Submit(#[from] aurora_engine::command::SubmitError),
    #[error("{}", .0.join("; "))]
    Rejected(Vec<String>),
    #[error("cannot encrypt the new keys")]
    Encryption,
}

/// Number of rotations that a host can miss.
const HISTORY_MAX: usize = 500;

/// The content of [`Rotation::sealed`].
struct Sealed {
    ring: Ring,
    agent_key: String,
}

tagged_struct!(Sealed { 0 ring, 1 agent_key });

/// Returns the key pair that encrypts [`Sealed`]. Every holder of the replica key can derive it.
fn envelope(replica_key: &SecretKey) -> HostKey {
    SecretKey::from_bytes(KeyKind::Host, replica_key.derive("aurora rotation 1")).into()
}

/// Whether the key that a daemon has presented differs from its record.
fn needs_recording(tables: &Tables, new: &HostKeyRecord) -> bool {
    let Some(old) = tables.keys().get(&new.owner) else {
        return true;
    };
    if old.public != new.public {
        return true;
    }
    match old.state {
        // A removed daemon has connected with the current keys, as after joining again.
        KeyState::Revoked => true,
        // Keep the host name that the pending removal has recorded, which may differ from the member's address.
        KeyState::RemovalAnnounced => false,
        KeyState::Active | KeyState::AwaitingRevocation => old.host != new.host,
    }
}

/// A rotation that removals require.
#[derive(Debug, Default)]
pub struct Revocation {
    /// The removed daemons whose keys still work.
    pub to_revoke: Vec<Arc<HostKeyRecord>>,
    /// The hosts and members that a rotation would lock out, because they have no key of their own.
    pub keyless: Vec<String>,
}

impl Revocation {
    /// `members` are the peer addresses of the log. Without `has_agents`, the hosts belong to Mesos.
    pub fn of(tables: &Tables, members: &[&str], has_agents: bool) -> Self {
        let keys = tables.keys();
        let has_left = |it: &&Arc<HostKeyRecord>| {
            let is_member =
                matches!(&it.owner, KeyOwner::Member(at) if members.contains(&at.as_str()));
            it.state == KeyState::AwaitingRevocation && !is_member
        };
        let to_revoke = Vec::from_iter(keys.all().filter(has_left).cloned());
        let has_own_key = |owner: KeyOwner| {
            let Some(record) = keys.get(&owner) else {
                return false;
            };
            // A key that a removed daemon also has, as after copying a disk, must not receive the new keys.
            !record.public.is_empty() && to_revoke.iter().all(|it| it.public != record.public)
        };
        let mut keyless = Vec::new();
        for &address in members {
            if !has_own_key(KeyOwner::Member(address.to_owned())) {
                keyless.push(address.to_owned());
            }
        }
        if has_agents {
            for host in tables.hosts() {
                if !has_own_key(KeyOwner::Agent(host.agent.clone())) {
                    keyless.push(host.host.clone());
                }
            }
        }
        Self { to_revoke, keyless }
    }
}

/// The keys of one scheduler.
pub struct Keys {
    keyring: Arc<Keyring>,
    /// The agent key and its file; `None` on Mesos.
    agent: Option<(SecretKey, PathBuf)>,
    /// Whether that file is outdated.
    is_unsaved: AtomicBool,
    cipher: Arc<SecretCipher>,
    /// The last rotation that was examined, and the replica key at that time.
    followed: Mutex<Option<(Arc<Rotation>, [u8; 32])>>,
}

impl std::fmt::Debug for Keys {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Keys")
    }
}

impl Keys {
    /// Also gives `cipher` the earlier keys, so that older backups stay readable.
    pub fn new(
        keyring: Arc<Keyring>,
        agent: Option<(SecretKey, PathBuf)>,
        cipher: Arc<SecretCipher>,
    ) -> Self {
        let keys = Self {
            keyring,
            agent,
            cipher,
            followed: Mutex::default(),
            is_unsaved: AtomicBool::new(false),
        };
        keys.keyring
            .ring()
            .keys()
            .for_each(|it| keys.add_to_cipher(&it, false));
        keys
    }

    fn add_to_cipher(&self, key: &SecretKey, is_current: bool) {
        let name = is_current.then(|| key.fingerprint());
        self.cipher.add(key.derive(SecretCipher::KEY_LABEL), name);
    }

    /// Decrypts a rotation with a replica key that this scheduler has, or else with the one that it was granted.
    fn open(&self, rotation: &Rotation) -> Option<Sealed> {
        let granted = || {
            let host = self.keyring.host.as_ref()?;
            let bytes = host.unseal(rotation.grants.get(&host.public())?)?;
            Some(SecretKey::from_bytes(
                KeyKind::Replica,
                bytes.try_into().ok()?,
            ))
        };
        let ring = self.keyring.ring();
        let known = ring
            .keys()
            .find(|it| it.fingerprint() == rotation.replica_key);
        let plain = envelope(&known.or_else(granted)?).unseal(&rotation.sealed)?;
        Decoder::message(&plain).finish().ok()
    }

    /// Returns the agent key that has replaced this scheduler's in `tables`.
    pub(crate) fn successor(&self, tables: &Tables) -> Option<SecretKey> {
        let (rotation, (own, _)) = tables.keys().rotation().zip(self.agent.as_ref())?;
        // The key is already the current one, or an operator has installed another one, which stays.
        if !rotation.retired_agent_keys.contains(&own.fingerprint()) {
            return None;
        }
        from_hex(KeyKind::Agent, &self.open(rotation)?.agent_key)
    }

    /// Switches to the keys of the last committed rotation. Returns the agent key's fingerprint if that has changed.
    pub(crate) fn follow(&self, tables: &Tables) -> Option<String> {
        let (rotation, own) = (tables.keys().rotation()?, self.keyring.key.bytes());
        let last = self.followed.lock().replace((Arc::clone(rotation), own));
        // The same rotation is examined again only with another replica key: after a renewal, it may be readable.
        if last.is_some_and(|(last, key)| Arc::ptr_eq(&last, rotation) && key == own) {
            return None;
        }
        let ring = self.open(rotation)?.ring;
        if self.keyring.adopt(ring.clone()) {
            for (age, key) in ring.keys().enumerate() {
                self.add_to_cipher(&key, age == 0);
            }
        }
        let (new, (own, file)) = self.successor(tables).zip(self.agent.as_ref())?;
        match keys::replace(file, &new) {
            Ok(()) => log::info!(
                "the agent key was rotated; {} has the new one",
                file.display()
            ),
            Err(error) => {
                self.is_unsaved.store(true, Ordering::Relaxed);
                log::error!("the agent key was rotated, but its file is outdated: {error}");
            }
        }
        own.rotate(new.bytes());
        Some(new.fingerprint())
    }

    /// Writes the key files that a rotation could not write. Returns whether all are current.
    fn repair(&self) -> bool {
        let is_agent_key_saved = self.repair_agent_key();
        self.keyring.repair() && is_agent_key_saved
    }

    fn repair_agent_key(&self) -> bool {
        if !self.is_unsaved.swap(false, Ordering::Relaxed) {
            return true;
        }
        if let Some((key, file)) = &self.agent
            && keys::update(file, key).is_err()
        {
            self.is_unsaved.store(true, Ordering::Relaxed);
            return false;
        }
        true
    }

    /// Responds to a host that is not a member. The key and the host's state come from the same tables.
    pub fn renew(&self, tables: &Tables, public: &str) -> Renewal {
        let (Some(record), Some(rotation)) = (tables.keys().find(public), tables.keys().rotation())
        else {
            return Renewal::Unknown;
        };
        match (record.state, &record.owner, self.open(rotation)) {
            (KeyState::Revoked, ..) => Renewal::Removed,
            (KeyState::Active, KeyOwner::Agent(_), Some(sealed)) => Renewal::Agent {
                key: sealed.agent_key,
                retired: rotation.retired_agent_keys.clone(),
            },
            _ => Renewal::Unknown,
        }
    }

    /// Whether this scheduler was copied from another machine.
    pub fn is_clone(&self) -> bool {
        self.keyring.is_clone
    }

    /// Returns the ticket of an agent with this public key.
    pub fn ticket(&self, public: &str) -> SecretKey {
        self.keyring.ticket(public)
    }

    /// Generates new keys. The replica key stays unless `replaces_all` is set or a scheduler was removed, because
    /// operators keep a copy of it.
    fn prepare(
        &self,
        tables: &Tables,
        to_revoke: &[Arc<HostKeyRecord>],
        replaces_all: bool,
    ) -> Option<KeyCommand> {
        debug_assert!(
            to_revoke
                .iter()
                .all(|it| it.state == KeyState::AwaitingRevocation),
            "a rotation locks out only removed daemons"
        );
        let is_member = |it: &Arc<HostKeyRecord>| matches!(it.owner, KeyOwner::Member(_));
        let after = tables.keys().rotation().cloned();
        let (mut rotation, mut ring) = (
            after.as_deref().cloned().unwrap_or_default(),
            self.keyring.ring(),
        );
        let members = tables.keys().all().take_while(|it| is_member(it));
        let members = members.filter(|it| it.state != KeyState::Revoked && !to_revoke.contains(it));
        ring.members = members.map(|it| it.public.clone()).collect();
        if replaces_all || to_revoke.iter().any(is_member) {
            let key = SecretKey::random(KeyKind::Replica);
            ring.keys.insert(0, hex::encode(key.bytes()));
            ring.keys.truncate(HISTORY_MAX);
            let grant =
                |public: &String| Some((public.clone(), host_key::seal(public, &key.bytes())?));
            rotation.grants = ring.members.iter().filter_map(grant).collect();
            rotation.unsaved_since = Some(clock::wall());
            self.add_to_cipher(&key, true);
        }
        let (replica_key, agent_key) = (ring.keys().next()?, SecretKey::random(KeyKind::Agent));
        let retired = self.agent.iter().map(|(key, _)| key.fingerprint());
        rotation.retired_agent_keys.splice(..0, retired);
        rotation.retired_agent_keys.truncate(HISTORY_MAX);
        rotation.replica_key = replica_key.fingerprint();
        let sealed = Sealed {
            ring,
            agent_key: hex::encode(agent_key.bytes()),
        };
        let plain = Encoder::message(Vec::new()).finish(&sealed);
        rotation.sealed = host_key::seal(&envelope(&replica_key).public(), &plain)?;
        Some(KeyCommand::Rotate {
            after,
            rotation: Arc::new(rotation),
            agent_key: self.agent.is_some().then(|| agent_key.fingerprint()),
            revoked: to_revoke.iter().map(|it| it.owner.clone()).collect(),
        })
    }
}

/// The leader's part: it records keys and rotates.
#[derive(Debug)]
pub struct KeyKeeper {
    /// This scheduler's keys.
    pub keys: Arc<Keys>,
    /// The contact with other clusters that have these keys.
    pub succession: Succession,
    scheduler: Handle,
    log: LogHandle,
    /// The host names and public keys of agents that have connected, until they are recorded.
    presented: Mutex<BTreeMap<AgentId, (String, String)>>,
    /// The last rotation of this term whose key all secrets are known to use.
    resealed: Mutex<Option<Arc<Rotation>>>,
    /// When this leader first saw the announcement of each member's removal, by peer address.
    announced: Mutex<BTreeMap<String, clock::Instant>>,
    change: Notify,
    turn: smol::lock::Mutex<()>,
}

impl KeyKeeper {
    /// Creates the keeper, which does nothing until it [runs](Self::run).
    pub fn new(keys: Arc<Keys>, scheduler: Handle, log: LogHandle) -> Self {
        let (presented, resealed, announced, change, turn) = Default::default();
        Self {
            succession: Succession::new(Arc::clone(&keys.keyring), scheduler.clone(), log.clone()),
            keys,
            scheduler,
            log,
            presented,
            resealed,
            announced,
            change,
            turn,
        }
    }

    /// Notes the key of an agent that has connected. An agent that was rolled back has none.
    pub fn present(&self, agent: &AgentId, host: &str, public: Option<&str>) {
        match public {
            Some(public) => self
                .presented
                .lock()
                .insert(agent.clone(), (host.to_owned(), public.to_owned())),
            None => self.presented.lock().remove(agent),
        };
        self.change.notify_all();
    }

    /// Returns the fingerprint of the current replica key.
    pub fn fingerprint(&self) -> String {
        self.keys.keyring.key.fingerprint()
    }

    /// Calls [`Self::settle`] whenever the log changes or an agent connects, until the future is dropped.
    pub async fn run(&self) {
        loop {
            let change = self.log.on_activity().or(self.change.listen());
            rt::sleep(timeouts::KEY_CHECK_INTERVAL).await;
            if !self.scheduler.is_ready() {
                self.presented.lock().clear();
                self.resealed.lock().take();
                self.announced.lock().clear();
            } else if let Err(error) = self.settle(false, None).await {
                log::debug!("cannot update the keys: {error}");
            }
            if self.keys.repair() && self.announced.lock().is_empty() {
                change.await;
            } else {
                change.or(rt::sleep(timeouts::KEY_REPAIR_INTERVAL)).await;
            }
        }
    }

    async fn submit(&self, request: Option<&str>, command: KeyCommand) -> Result<(), KeyError> {
        self.submit_admin(request, AdminCommand::Keys(command))
            .await
    }

    async fn submit_admin(
        &self,
        request: Option<&str>,
        command: AdminCommand,
    ) -> Result<(), KeyError> {
        let command = Command::Admin(command);
        let reply = self
            .scheduler
            .submit(request.map(str::to_owned), command)
            .await?;
        if reply.code != ReplyCode::Ok {
            return Err(KeyError::Rejected(reply.messages));
        }
        Ok(())
    }

    /// Records new keys. Then rotates if a removal requires it or `replaces_all` is set, unless that would lock out a
    /// host. Returns the state before the rotation.
    ///
    /// # Errors
    ///
    /// This scheduler is no longer the leader.
    pub async fn settle(
        &self,
        replaces_all: bool,
        request: Option<&str>,
    ) -> Result<Revocation, KeyError> {
        let _turn = self.turn.lock().await;
        let (members, presented) = (self.log.members(), self.presented.lock().clone());
        let own = self.keys.keyring.host.as_ref().map(|it| it.public());
        let of_members = members
            .iter()
            .filter(|it| it.is_reachable)
            .filter_map(|it| {
                let host = aurora_base::address::HostPort::parse_with_port(&it.address)?
                    .host
                    .to_owned();
                let public = if it.is_local { &own } else { &it.host_key };
                Some((
                    KeyOwner::Member(it.address.clone()),
                    (host, public.clone()?),
                ))
            });
        let of_agents = presented
            .iter()
            .map(|(agent, it)| (KeyOwner::Agent(agent.clone()), it.clone()));
        let (tables, state) = (self.scheduler.tables(), KeyState::Active);
        let records = of_members.chain(of_agents);
        let records = records.map(|(owner, (host, public))| HostKeyRecord {
            owner,
            host,
            public,
            state,
        });
        let records = Vec::from_iter(records.filter(|new| needs_recording(&tables, new)));
        if !records.is_empty() {
            self.submit(None, KeyCommand::Record(records)).await?;
        }
        // A key that an agent has presented in the meantime stays for the next call.
        self.presented
            .lock()
            .retain(|agent, it| presented.get(agent) != Some(it));
        let addresses = Vec::from_iter(members.iter().map(|it| it.address.as_str()));
        self.forget_former_addresses(&addresses).await?;
        self.complete_removals(&addresses).await?;
        let tables = self.scheduler.tables();
        let found = Revocation::of(&tables, &addresses, self.keys.agent.is_some());
        let is_rotation_due = replaces_all || !found.to_revoke.is_empty();
        if is_rotation_due && found.keyless.is_empty() {
            let command = self.keys.prepare(&tables, &found.to_revoke, replaces_all);
            self.submit(request, command.ok_or(KeyError::Encryption)?)
                .await?;
        }
        self.reseal().await?;
        Ok(found)
    }

    /// Drops the record of a scheduler's former address. It has the same public key, so the scheduler would still be
    /// granted new keys through it after being removed under its current address.
    async fn forget_former_addresses(&self, members: &[&str]) -> Result<(), KeyError> {
        let tables = self.scheduler.tables();
        let records = tables.keys().all().filter_map(|it| match &it.owner {
            KeyOwner::Member(at) => Some((members.contains(&at.as_str()), Arc::clone(it))),
            KeyOwner::Agent(_) => None,
        });
        let (current, others): (Vec<_>, Vec<_>) = records.partition(|(is_member, _)| *is_member);
        for (_, old) in others {
            if old.state == KeyState::Active
                && current.iter().any(|(_, it)| it.public == old.public)
            {
                self.submit(None, KeyCommand::Forget(old.owner.clone()))
                    .await?;
            }
        }
        Ok(())
    }

    /// Removes the hosts whose schedulers have left the log, since the client that asked for it may be gone. A removal
    /// that has not come that far in time is withdrawn.
    async fn complete_removals(&self, members: &[&str]) -> Result<(), KeyError> {
        let (tables, now) = (self.scheduler.tables(), clock::now());
        let earlier = std::mem::take(&mut *self.announced.lock());
        let announced = tables
            .keys()
            .all()
            .filter(|it| it.state == KeyState::RemovalAnnounced);
        for record in Vec::from_iter(announced.cloned()) {
            let KeyOwner::Member(address) = &record.owner else {
                continue;
            };
            let since = earlier.get(address).copied().unwrap_or(now);
            let is_member = members.contains(&address.as_str());
            if is_member && now.since(since) > timeouts::MEMBER_REMOVAL {
                self.submit(None, KeyCommand::WithdrawRemoval(address.clone()))
                    .await?;
            } else if is_member {
                self.announced.lock().insert(address.clone(), since);
            } else {
                // The removal was checked for data on the host before the member left, and cannot be rejected now.
                for pin in tables.data().iter().filter(|it| it.host == record.host) {
                    log::warn!(
                        "forgetting the data of {}/{} on the removed host {}",
                        pin.job,
                        pin.instance,
                        pin.host
                    );
                }
                let (host, user) = (record.host.clone(), "aurora".to_owned());
                let removal = HostRemoval {
                    host,
                    user,
                    forget_data: true,
                    ..HostRemoval::default()
                };
                self.submit_admin(None, AdminCommand::RemoveHost(removal))
                    .await?;
            }
        }
        Ok(())
    }

    /// Finishes the encryption of secrets that this or an earlier leader has begun.
    async fn reseal(&self) -> Result<(), KeyError> {
        loop {
            let tables = self.scheduler.tables();
            let Some(rotation) = tables.keys().rotation() else {
                return Ok(());
            };
            if self.resealed.lock().as_ref() == Some(rotation) {
                return Ok(());
            }
            let mut secrets = tables.sealed_values();
            let is_done = !secrets.any(|old| {
                let new = self.keys.cipher.reseal(old, &rotation.replica_key);
                new.is_some_and(|new| new != **old)
            });
            drop(secrets);
            if is_done {
                *self.resealed.lock() = Some(Arc::clone(rotation));
            } else {
                self.submit(None, KeyCommand::Reseal).await?;
            }
        }
    }
}
