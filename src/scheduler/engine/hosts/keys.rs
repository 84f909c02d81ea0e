//! Records the keys of hosts, and applies rotations of the shared keys.
//!
//! A removal only marks the host's keys for revocation. The leader rotates whenever it finds such a mark, so a crash
//! between the two cannot leave a removed host with keys that work.

use crate::command::KeyCommand;
use crate::step::Step;
use aurora_model::AgentId;
use aurora_storage::keys::{HostKeyRecord, KeyOwner, KeyState, Rotation};
use aurora_storage::secrets::StoredSecret;
use aurora_storage::{ClusterBackup, Invitation, Op, Reply, ReplyCode, Tables};
use std::collections::BTreeSet;
use std::sync::Arc;

pub(crate) fn run(step: &mut Step<'_>, command: &KeyCommand) -> Result<(), Reply> {
    match command {
        KeyCommand::Record(records) => records.iter().for_each(|it| record(step, it)),
        KeyCommand::AnnounceRemoval { address, host } => {
            mark_removal(
                step,
                KeyOwner::Member(address.clone()),
                host,
                KeyState::RemovalAnnounced,
            );
        }
        KeyCommand::WithdrawRemoval(address) => {
            let old = step.tables.keys().get(&KeyOwner::Member(address.clone()));
            if let Some(old) = old
                && old.state == KeyState::RemovalAnnounced
            {
                let old = HostKeyRecord::clone(old);
                store(step, old, KeyState::Active);
            }
        }
        KeyCommand::Forget(owner) => step.apply(Op::RemoveHostKey(owner.clone())),
        KeyCommand::Rotate {
            after,
            rotation,
            agent_key,
            revoked,
        } => {
            if step.tables.keys().rotation() != after.as_ref() {
                return Err(Reply::with(
                    ReplyCode::Error,
                    "The keys were changed concurrently; run the command again.",
                ));
            }
            step.apply(Op::SetRotation(Arc::clone(rotation)));
            if let Some(fingerprint) = agent_key {
                step.apply(Op::SetAgentKey(fingerprint.clone()));
            }
            revoke(step, revoked);
        }
        KeyCommand::Reseal => reseal_batch(step),
        KeyCommand::ConfirmSaved(fingerprint) => {
            // The operator's copy is of no use if another rotation has replaced that key since.
            if let Some(last) = step.tables.keys().rotation()
                && last.replica_key == *fingerprint
            {
                let last = Rotation::clone(last);
                step.apply(Op::SetRotation(Arc::new(Rotation {
                    unsaved_since: None,
                    ..last
                })));
            }
        }
    }
    Ok(())
}

/// Records the key that a daemon has presented.
fn record(step: &mut Step<'_>, new: &HostKeyRecord) {
    match &new.owner {
        KeyOwner::Member(_) => record_member(step, new),
        KeyOwner::Agent(agent) => record_agent(step, agent, new),
    }
}

/// A member may change its key, since it has authenticated with the replica key. That does not undo its removal.
fn record_member(step: &mut Step<'_>, new: &HostKeyRecord) {
    let state = match step.tables.keys().get(&new.owner) {
        Some(old) if old.state == KeyState::AwaitingRevocation => KeyState::AwaitingRevocation,
        _ => KeyState::Active,
    };
    store(step, new.clone(), state);
}

fn record_agent(step: &mut Step<'_>, agent: &AgentId, new: &HostKeyRecord) {
    // An agent keeps its first key until it is removed, so that no other host can take its ID.
    if !step.tables.keys().permits(agent, Some(&new.public)) {
        return;
    }
    let old = step.tables.keys().get(&new.owner).cloned();
    if step.tables.removed_hosts().is_retired(agent) {
        // A removed agent that still connects after its revocation reads the key file of a scheduler on its machine.
        // Another rotation would not keep it out.
        let is_revoked =
            old.is_some_and(|it| it.state == KeyState::Revoked && it.public == new.public);
        if !is_revoked {
            store(step, new.clone(), KeyState::AwaitingRevocation);
        }
        return;
    }
    if let Some(old) = old
        && old.state == KeyState::AwaitingRevocation
    {
        // Connecting again with the same key does not undo a removal.
        if old.public == new.public {
            store(step, new.clone(), KeyState::AwaitingRevocation);
            return;
        }
        // The agent has joined again with a new key. Its former key moves to a record of its own, to be revoked.
        let mut former = HostKeyRecord::clone(&old);
        former.owner = KeyOwner::Agent(AgentId::new(&format!("{agent}-{}", old.public)));
        store(step, former, KeyState::AwaitingRevocation);
    }
    store(step, new.clone(), KeyState::Active);
}

fn store(step: &mut Step<'_>, record: HostKeyRecord, state: KeyState) {
    step.apply(Op::SetHostKey(Arc::new(HostKeyRecord { state, ..record })));
}

fn mark_removal(step: &mut Step<'_>, owner: KeyOwner, host: &str, state: KeyState) {
    debug_assert!(
        matches!(
            state,
            KeyState::RemovalAnnounced | KeyState::AwaitingRevocation
        ),
        "a removal neither activates a key nor revokes it without a rotation"
    );
    let public = match step.tables.keys().get(&owner) {
        // Removing a host twice must not cause a second rotation.
        Some(old) if matches!(old.state, KeyState::AwaitingRevocation | KeyState::Revoked) => {
            return;
        }
        Some(old) => old.public.clone(),
        // A daemon without a key of its own still holds the shared keys.
        None => String::new(),
    };
    step.apply(Op::SetHostKey(Arc::new(HostKeyRecord {
        owner,
        host: host.to_owned(),
        public,
        state,
    })));
}

fn revoke(step: &mut Step<'_>, owners: &[KeyOwner]) {
    let records = owners.iter().filter_map(|it| step.tables.keys().get(it));
    let records = records.filter(|it| it.state == KeyState::AwaitingRevocation);
    for old in Vec::from_iter(records.map(|it| HostKeyRecord::clone(it))) {
        store(step, old, KeyState::Revoked);
    }
    // A removed host could fetch the new keys with its join token. It may have claimed that under another name, so
    // all claimed tokens are deleted.
    remove_invitations(step, |it| it.claim.is_some());
    store_cluster_backup(step, ClusterBackup::clone(step.tables.cluster_backup()));
    reseal_batch(step);
}

/// Stores the state of the cluster's backups, with its settings under the key of the last rotation.
pub(crate) fn store_cluster_backup(step: &mut Step<'_>, mut state: ClusterBackup) {
    for settings in state.settings.iter_mut().chain(&mut state.requested) {
        *settings = reseal(step, settings);
    }
    if state != **step.tables.cluster_backup() {
        step.apply(Op::SetClusterBackup(Arc::new(state)));
    }
}

/// Moves as many secrets to the key of the last rotation as fit in one entry.
fn reseal_batch(step: &mut Step<'_>) {
    let (secrets, mut bytes) = (step.tables.secrets().clone(), 0);
    for secret in secrets.all().chain(secrets.superseded()) {
        let resealed = reseal(step, secret);
        if resealed != *secret {
            bytes += resealed.sealed.len();
            step.apply(Op::SetSecret(resealed));
        }
        if bytes > crate::FULL_BATCH {
            return;
        }
    }
    for setting in Arc::clone(step.tables.settings()).values() {
        crate::admin::settings::store(step, setting);
    }
}

pub(super) fn remove_invitations(step: &mut Step<'_>, is_void: impl Fn(&Invitation) -> bool) {
    let void = step.tables.invitations().filter(|it| is_void(it));
    for id in Vec::from_iter(void.map(|it| it.id)) {
        step.apply(Op::RemoveInvitation { id });
    }
}

/// Encrypts a secret with the key of the last rotation, which the API may not have seen yet.
pub(crate) fn reseal(step: &Step<'_>, secret: &Arc<StoredSecret>) -> Arc<StoredSecret> {
    let (cipher, rotation) = (
        step.context.options.secret_cipher.as_ref(),
        step.tables.keys().rotation(),
    );
    let resealed = cipher
        .zip(rotation)
        .and_then(|(cipher, it)| cipher.reseal(secret, &it.replica_key));
    resealed.map_or_else(|| Arc::clone(secret), Arc::new)
}

/// Marks the keys of every daemon that has run under a removed host's name.
pub(crate) fn remove_host(step: &mut Step<'_>, host: &str, agents: &BTreeSet<AgentId>) {
    let named = step.tables.keys().all().filter(|it| it.host == host);
    let named = named.map(|it| it.owner.clone());
    for owner in Vec::from_iter(named.chain(agents.iter().cloned().map(KeyOwner::Agent))) {
        mark_removal(step, owner, host, KeyState::AwaitingRevocation);
    }
    remove_invitations(step, |it| {
        it.claim.as_ref().is_some_and(|it| it.host == host)
    });
}

/// Returns the changes to a backup that keep the current keys, so that a restore undoes no revocation.
pub(crate) fn restore(backup: &Tables, head: &Tables) -> Vec<Op> {
    let current_keys = head.keys().all().cloned().map(Op::SetHostKey);
    // Without a rotation, nothing has been revoked.
    let Some(rotation) = head.keys().rotation() else {
        return current_keys.collect();
    };
    // A copy of a cluster, such as a rehearsal, may get a backup from after the original's next rotation. The backup's
    // rotation is then the newer one, and stays.
    if let Some(theirs) = backup.keys().rotation()
        && let Some(own) = head.agent_key()
        && theirs.retired_agent_keys.iter().any(|it| it == own)
    {
        return current_keys.collect();
    }
    let outdated = backup.keys().all();
    let mut ops = Vec::from_iter(outdated.map(|it| Op::RemoveHostKey(it.owner.clone())));
    ops.extend(current_keys);
    // A host that was removed since the backup may hold one of the backup's join tokens.
    for invitation in backup.invitations() {
        ops.push(Op::RemoveInvitation { id: invitation.id });
    }
    for removed in backup.removed_hosts().all() {
        let host = removed.host.clone();
        ops.push(Op::ReadmitHost { host });
    }
    ops.extend(head.removed_hosts().all().cloned().map(Op::SetRemovedHost));
    ops.push(Op::SetRotation(Arc::clone(rotation)));
    ops
}
