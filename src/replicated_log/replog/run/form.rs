//! Forms a new ensemble from the replicas listed in the flags.

use super::Runner;
use crate::peers::PeerInfo;
use aurora_base::clock::Instant;
use aurora_paxos::{Configuration, ReplicaId, Status};
use std::collections::BTreeMap;
use std::sync::Arc;

impl Runner {
    /// Forms the ensemble if all peers are connected with matching flags, and this replica has the lowest ID.
    pub(super) fn try_to_form(&mut self, now: Instant, known: &BTreeMap<ReplicaId, PeerInfo>) {
        let me = self.core.me();
        let peers = self.members.peers().clone();
        if peers.len() < 2 || self.core.status() != Status::Starting {
            return;
        }
        let mut members = vec![(me, Arc::clone(self.members.address()))];
        let mut missing = Vec::new();
        for address in &peers {
            if *address == *self.members.address() {
                continue;
            }
            let at = known.values().find(|known| known.hello.address == *address);
            let Some(known) = at else {
                missing.push(format!("the replica at {address}"));
                continue;
            };
            let hello = &known.hello;
            if hello.is_formed {
                // This may be the ensemble that this replica is to join.
                return;
            }
            let reason = if known.pulse.status == Status::Empty {
                "to be initialized: run 'sudo aurora-log initialize' there, and restart it"
            } else if hello.peers != peers {
                "to have the same -native_log_peers as this one"
            } else if hello.quorum != self.members.quorum {
                "to have the same -native_log_quorum_size as this one"
            } else {
                members.push((hello.member, Arc::clone(address)));
                continue;
            };
            missing.push(format!("the replica at {address} {reason}"));
        }
        if !missing.is_empty() {
            let missing = missing.join("; for ");
            let text = format!("cannot form the ensemble yet: waiting for {missing}");
            return self.members.log_throttled(now, text);
        }
        if members.iter().any(|(member, _)| member.id < me.id) {
            return;
        }
        let cluster = self.core.configuration().cluster;
        log::info!(
            "forming the ensemble {cluster:032x} of {} replicas",
            members.len()
        );
        // A new ensemble has nothing to roll back to, so it starts at the highest common level.
        let levels = members.iter().filter_map(|(it, _)| known.get(&it.id));
        let levels = levels.map(|known| known.hello.feature_level);
        let feature_level = levels.fold(self.members.feature_level, u32::min);
        let slots = members.into_iter().map(|(member, address)| {
            let slot = aurora_paxos::MemberSlot {
                incarnation: member.incarnation,
                address,
            };
            (member.id, slot)
        });
        let configuration = Configuration {
            quorum: self.members.quorum,
            feature_level,
            ..Configuration::majority(cluster, slots)
        };
        self.core.form(now, configuration, &mut self.rng);
    }
}
