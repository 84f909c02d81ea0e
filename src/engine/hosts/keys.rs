//! Records the keys of hosts, and applies rotations of the shared keys.
//!
//! A removal only marks the host's keys as leaving. The leader rotates whenever it finds such a mark, so a crash
//! between the two cannot leave a removed host in.

use crate::command::KeyCommand;
use crate::step::Step;
use aurora_model::AgentId;
use aurora_storage::keys::{HostKeyRecord, KeyOwner, KeyState, Rotation};
use aurora_storage::secrets::StoredSecret;
use aurora_storage::{ClusterBackup, Invitation, Op, RemovedHost, Reply, ReplyCode, Tables};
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
            if let Some(old) = old.filter(|it| it.state == KeyState::RemovalAnnounced) {
                let (old, state) = (HostKeyRecord::clone(old), KeyState::Active);
                step.apply(Op::SetHostKey(Arc::new(HostKeyRecord { state, ..old })));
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
            let last = step
                .tables
                .keys()
                .rotation()
                .filter(|it| it.replica_key == *fingerprint);
            if let Some(last) = last.map(|it| Rotation::clone(it)) {
                step.apply(Op::SetRotation(Arc::new(Rotation {
                    unsaved_since: None,
                    ..last
                })));
            }
        }
    }
    Ok(())
}

/// An agent keeps its first key until it is removed. A member may have a new one, as it has authenticated with the
/// replica key.
fn record(step: &mut Step<'_>, new: &HostKeyRecord) {
    let old = step.tables.keys().get(&new.owner).cloned();
    let is_revoked = old
        .as_ref()
        .is_some_and(|it| it.state == KeyState::Revoked && it.public == new.public);
    let leaving = old.filter(|it| it.state == KeyState::AwaitingRevocation);
    let stays_out = match &new.owner {
        KeyOwner::Member(_) => leaving.is_some(),
        KeyOwner::Agent(agent) if !step.tables.keys().permits(agent, Some(&new.public)) => return,
        // It reads the key file of a scheduler that stays, so another rotation would not keep it out.
        KeyOwner::Agent(agent) if is_revoked && step.tables.removed_hosts().is_retired(agent) => {
            return;
        }
        KeyOwner::Agent(agent) if step.tables.removed_hosts().is_retired(agent) => true,
        KeyOwner::Agent(agent) => match leaving {
            // The agent has joined again, but its former keys still have to be revoked.
            Some(old) if old.public != new.public => {
                let owner = KeyOwner::Agent(AgentId::new(&format!("{agent}-{}", old.public)));
                step.apply(Op::SetHostKey(Arc::new(HostKeyRecord {
                    owner,
                    ..HostKeyRecord::clone(&old)
                })));
                false
            }
            old => old.is_some(),
        },
    };
    let state = if stays_out {
        KeyState::AwaitingRevocation
    } else {
        KeyState::Active
    };
    step.apply(Op::SetHostKey(Arc::new(HostKeyRecord {
        state,
        ..new.clone()
    })));
}

fn mark_removal(step: &mut Step<'_>, owner: KeyOwner, host: &str, state: KeyState) {
    let old = step.tables.keys().get(&owner);
    if old.is_none_or(|it| matches!(it.state, KeyState::Active | KeyState::RemovalAnnounced)) {
        step.apply(Op::SetHostKey(Arc::new(HostKeyRecord {
            public: old.map(|it| it.public.clone()).unwrap_or_default(),
            owner,
            host: host.to_owned(),
            state,
        })));
    }
}

fn revoke(step: &mut Step<'_>, owners: &[KeyOwner]) {
    let records = owners.iter().filter_map(|it| step.tables.keys().get(it));
    let records = records.filter(|it| it.state == KeyState::AwaitingRevocation);
    for old in Vec::from_iter(records.map(|it| HostKeyRecord::clone(it))) {
        step.apply(Op::SetHostKey(Arc::new(HostKeyRecord {
            state: KeyState::Revoked,
            ..old
        })));
    }
    // A claimed token would yield the new keys, and its host may have been renamed since.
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

fn remove_invitations(step: &mut Step<'_>, is_void: impl Fn(&Invitation) -> bool) {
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
    // A copy of a cluster, such as a rehearsal, may get a backup from after the original's next rotation.
    let mut retired = backup
        .keys()
        .rotation()
        .into_iter()
        .flat_map(|it| &it.retired_agent_keys);
    let is_behind = retired.any(|it| Some(it.as_str()) == head.agent_key());
    let rotation = head.keys().rotation().filter(|_| !is_behind).cloned();
    let outdated = backup.keys().all().filter(|_| rotation.is_some());
    let mut ops = Vec::from_iter(outdated.map(|it| Op::RemoveHostKey(it.owner.clone())));
    ops.extend(head.keys().all().cloned().map(Op::SetHostKey));
    ops.extend(
        backup
            .invitations()
            .filter(|_| rotation.is_some())
            .map(|it| Op::RemoveInvitation { id: it.id }),
    );
    if rotation.is_some() {
        let readmit = |it: &Arc<RemovedHost>| Op::ReadmitHost {
            host: it.host.clone(),
        };
        ops.extend(backup.removed_hosts().all().map(readmit));
        ops.extend(head.removed_hosts().all().cloned().map(Op::SetRemovedHost));
    }
    ops.extend(rotation.map(Op::SetRotation));
    ops
}
