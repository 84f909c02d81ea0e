//! Departing replicas: recording removals, and exiting after contact with a foreign cluster.

use super::Runner;
use crate::peers::{self, Network};
use crate::removals::Removals;
use crate::wire::{Claim, MEMBERS_MAX, Profile};
use aurora_paxos::{Position, ReplicaId};
use std::collections::BTreeSet;
use std::sync::Arc;

impl Runner {
    fn network(&self) -> Option<&Network> {
        self.transport.as_ref().map(|it| &it.network)
    }

    /// Adds removals to the stored list.
    pub(super) fn record_removals(&mut self, new: impl Iterator<Item = (ReplicaId, Position)>) {
        let merged: Removals = self.members.removals.iter().chain(new).collect();
        if merged != self.members.removals {
            // Blocks the log's thread, once for each removal.
            if let Err(error) = merged.save(&self.members.path) {
                log::error!("cannot store the list of removed replicas: {error}");
            }
            self.members.removals = merged;
        }
        self.publish_removals();
    }

    /// Merges the removals that a peer reports.
    pub(super) fn merge_profile(&mut self, profile: &Profile) {
        let own = self.core.configuration().cluster;
        let cluster = self.core.is_bound().then_some(own).or(self.members.home);
        if cluster == Some(profile.cluster) {
            self.record_removals(profile.removals.iter());
        }
    }

    /// Updates the set of removed replicas for the handles and the peers.
    pub(super) fn publish_removals(&mut self) {
        let (configuration, me) = (self.core.configuration(), self.core.me().id);
        let removals = &self.members.removals;
        let removed = removals.in_force(configuration, self.core.configured());
        let removed: BTreeSet<ReplicaId> = removed.collect();
        if removed.contains(&me) && !self.members.is_removed(me) {
            log::warn!(
                "this scheduler was removed from its cluster, and neither votes nor leads. Stop it. \
                 To use it again, move {} away and join the cluster again",
                self.members.path.display()
            );
        }
        if let Some(network) = self.network() {
            network.update_profile(|profile| {
                profile.cluster = configuration.cluster;
                profile.removals.clone_from(removals);
            });
            network.set_joiner(self.is_joiner());
        }
        self.shared.lock().ensemble.removed.clone_from(&removed);
        self.members.removed = removed;
    }

    /// Removes the learners at `address`, and returns whether there was one.
    pub(super) fn remove_learners(&mut self, address: &str) -> bool {
        let mut known = self.network().map(Network::known).unwrap_or_default();
        known.retain(|id, peer| {
            *peer.hello.address == *address
                && (peer.is_connected || peer.hello.wants_to_join())
                && !self.core.configuration().members.contains_key(id)
                && !self.members.is_removed(*id)
        });
        if known.is_empty() {
            return false;
        }
        log::info!("removing the learner at {address}");
        let position = self.core.learned();
        self.record_removals(known.keys().map(|id| (*id, position)));
        true
    }

    /// Whether this replica has `-native_log_join` set but forms its own cluster. If the cluster has shrunk to this
    /// replica, the flag is merely stale.
    pub(super) fn is_joiner(&self) -> bool {
        !self.members.join.is_empty()
            && self.members.removals.is_empty()
            && self.core.is_formed()
            && self.core.is_alone()
    }

    /// Handles contact with a scheduler of another cluster.
    pub(super) fn handle_foreign(&mut self, them: &Claim) {
        let Some(network) = self.network() else {
            return;
        };
        let me = network.claim();
        let has_peer = network.connected().iter().any(|it| it.is_formed);
        if me.is_joiner {
            // The flag may list only followers, but only a leader's claim is decisive.
            let voters = them.hello.voters().map(|it| Arc::clone(&it.address));
            let capacity = MEMBERS_MAX.saturating_sub(self.members.join.len());
            self.members.join.extend(voters.take(capacity));
        }
        let owner = self.shared.lock().owner.clone();
        // Do not yield to an ensemble that a restore has replaced: it is about to stand down. A lone scheduler can
        // recognize one only once it leads, so until then it leaves the decision to the other side's next connection.
        let may_be_replaced = owner.is_some_and(|owner| {
            let is_starting = self.core.is_alone() && me.has_jobs.is_none();
            is_starting
                || them
                    .hello
                    .voters()
                    .any(|it| owner.has_replaced(&it.address))
        });
        if has_peer || may_be_replaced || !peers::must_yield(&me, them) {
            return;
        }
        self.members.rejected = Some(format!(
            "this scheduler cannot join the cluster of {}: its log belongs to another cluster, because it was \
             initialized or used separately. To join, stop it, move {} away and restart it without initializing it. \
             To keep it separate, remove the other cluster from its -native_log_join and -native_log_peers, and \
             remove it from that cluster",
            them.hello.address,
            self.members.path.display()
        ));
    }
}
