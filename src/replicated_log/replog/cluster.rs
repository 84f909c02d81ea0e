//! The owner's view of the membership: listing and removing schedulers.

use super::handle::{Command, LogHandle, PublishedState};
use super::peers::{Network, PeerInfo};
use super::wire::{Change, Response, SchedulerSettings};
use crate::timeouts;
use aurora_base::{clock, version};
use aurora_net::rt;
use aurora_paxos::{ReplicaId, Status};
use futures_lite::future::Boxed;
use std::collections::BTreeMap;
use std::fmt::Debug;
use std::net::IpAddr;
use std::sync::Arc;
use thiserror::Error;

/// Callbacks to the owner of a leading replica, used for membership decisions.
pub trait Owner: Debug + Send + Sync {
    /// Whether the cluster has any jobs. `None` unless the owner is the leader.
    fn has_jobs(&self) -> Option<bool>;

    /// Whether a restore has declared the scheduler at this peer address lost.
    fn has_replaced(&self, _address: &str) -> bool {
        false
    }

    /// Starts copying the data that is stored outside the log to the replica at `address`, which
    /// may be this one. Fails with the reason until the copy is complete.
    fn copy_to(&self, address: &str) -> Boxed<std::io::Result<()>>;
}

/// The membership state of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Not yet part of an ensemble.
    Joining,
    /// Replicates the log but does not vote yet.
    Learner,
    /// A voting member.
    Voter,
    /// Removed from the ensemble; does not rejoin automatically.
    Removed,
}

/// A voter or learner, as seen from this replica.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberInfo {
    /// The peer address as `host:port`.
    pub address: String,
    /// False for a learner.
    pub is_voter: bool,
    pub is_leader: bool,
    /// Whether the member is a witness (`aurora-log replica`). False if unknown.
    pub is_witness: bool,
    /// Whether the member is this replica.
    pub is_local: bool,
    /// Whether the member is this replica or is connected to it.
    pub is_reachable: bool,
    /// Replication lag in entries, if the member has connected since this process started.
    pub lag: Option<u64>,
    /// The member's release.
    pub version: Option<String>,
    /// The public host key of another member.
    pub host_key: Option<String>,
    /// The address of another member on its latest connection.
    pub ip: Option<IpAddr>,
    /// A witness reports none.
    pub settings: Option<Arc<SchedulerSettings>>,
    /// The highest feature level that the member supports.
    pub feature_level: Option<u32>,
    /// The reason why a learner cannot be promoted, other than an even number of voters. Known on the leader, and on a
    /// replica that is still joining.
    pub obstacle: Option<String>,
    /// The address that the member reports, if the cluster has not adopted it.
    pub new_address: Option<String>,
    /// The reason for that. Known on the leader.
    pub move_obstacle: Option<String>,
}

impl MemberInfo {
    /// Returns the member's URL for clients, with the host name that the cluster has adopted.
    pub fn url(&self) -> Option<String> {
        let reported = self.new_address.as_ref().unwrap_or(&self.address);
        Some(replace_host(
            &self.settings.as_ref()?.url,
            reported,
            &self.address,
        ))
    }
}

/// Gives a URL or `host:port` the host of the peer address `to`, if it has that of `from`.
fn replace_host(endpoint: &str, from: &str, to: &str) -> String {
    let (scheme, address) = endpoint.split_at(endpoint.rfind('/').map_or(0, |at| at + 1));
    match [address, from, to].map(|it| it.rsplit_once(':')) {
        [Some((host, port)), Some((from, _)), Some((to, _))] if host == from => {
            format!("{scheme}{to}:{port}")
        }
        _ => endpoint.to_owned(),
    }
}

/// The result of a removal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Removal {
    /// False if no voter or learner had the address.
    pub was_member: bool,
    /// The remaining voters and their quorum, for the operator.
    pub summary: String,
}

/// The reason why a member was not removed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RemoveError {
    /// The removal would leave no working quorum.
    #[error("{0}")]
    Rejected(String),
    /// A retry at the leader may succeed, or find that the member is already removed.
    #[error("{0}")]
    Unavailable(String),
}

impl LogHandle {
    /// Registers the owner, until the log closes.
    pub fn set_owner(&self, owner: Arc<dyn Owner>) {
        self.shared.lock().owner = Some(owner);
    }

    /// Reports to the peers that this replica runs without a scheduler.
    pub(super) fn mark_witness(&self) {
        if let Some(network) = &self.network {
            network.update_profile(|profile| profile.is_witness = true);
        }
    }

    /// Reports this scheduler's settings to the peers.
    pub fn set_settings(&self, settings: SchedulerSettings) {
        if let Some(network) = &self.network {
            network.set_settings(settings);
        }
    }

    /// Returns a URL or `host:port` of this scheduler, with the host name that the cluster has adopted.
    pub fn advertised(&self, endpoint: &str) -> String {
        let ensemble = &self.shared.lock().ensemble;
        replace_host(endpoint, &ensemble.address, ensemble.adopted_address())
    }

    /// Returns the cluster ID, once the ensemble is formed. A restore or `force-new-ensemble` changes it.
    pub fn cluster_id(&self) -> Option<u128> {
        let shown = self.shared.lock();
        let configuration = shown.ensemble.configuration.as_ref()?;
        shown.ensemble.is_formed.then_some(configuration.cluster)
    }

    /// Returns this replica's membership state.
    pub fn standing(&self) -> Standing {
        let shown = self.shared.lock();
        let ensemble = &shown.ensemble;
        match &ensemble.configuration {
            _ if ensemble.removed.contains(&ensemble.me.id) => Standing::Removed,
            Some(it) if ensemble.is_formed && it.counts(ensemble.me) => Standing::Voter,
            Some(_) if ensemble.is_formed => Standing::Learner,
            Some(_) | None => Standing::Joining,
        }
    }

    /// Whether the stored membership, or a change to it that may have been chosen, has a voter other than this replica.
    pub fn has_other_voters(&self) -> bool {
        let shown = self.shared.lock();
        let ensemble = &shown.ensemble;
        let mut all = ensemble.configuration.iter().chain(&ensemble.unlearned);
        all.any(|it| it.members.keys().any(|id| *id != ensemble.me.id))
    }

    /// Returns the voters and learners, sorted by address. Omits removed replicas, and learners that have not connected
    /// since this process started.
    pub fn members(&self) -> Vec<MemberInfo> {
        let shown = self.shared.lock().clone();
        let known = self.network.as_ref().map(Network::known);
        let mut members = members(&shown, &known.unwrap_or_default());
        if let Some(own) = members.iter_mut().find(|it| it.is_local) {
            own.settings = self.network.as_ref().and_then(Network::settings);
        }
        members
    }

    /// Removes the voter or learner at `address`. A learner that is ready takes a voter's place in
    /// the same entry. Only the leader can do this; its term ends if it removes itself.
    ///
    /// # Errors
    ///
    /// See [`RemoveError`].
    ///
    /// # Cancellation
    ///
    /// The removal may still happen.
    pub async fn remove_member(&self, address: &str) -> Result<Removal, RemoveError> {
        let unavailable = |reason: &str| RemoveError::Unavailable(reason.to_owned());
        let not_leader = || unavailable("this scheduler is not the leader");
        self.leading().ok_or_else(not_leader)?;
        self.await_copies(address).await?;
        let member = address.to_owned();
        let (reply, reply_rx) = async_channel::bounded(1);
        let change = Change::Remove { member };
        let sent = self.commands.send(Command::Change { change, reply }).await;
        sent.map_err(|_| unavailable("the log is closed"))?;
        match reply_rx.recv().await {
            Ok(Response::Done { text }) => Ok(Removal {
                was_member: true,
                summary: text,
            }),
            Ok(Response::Unchanged { text }) => Ok(Removal {
                was_member: false,
                summary: text,
            }),
            Ok(Response::Failed { text }) => Err(RemoveError::Rejected(text)),
            Ok(Response::Later { text }) => Err(RemoveError::Unavailable(text)),
            Ok(Response::Redirect { .. } | Response::Status(_)) | Err(_) => Err(not_leader()),
        }
    }

    /// Waits until the other voters have the data that only the voter at `leaving` may hold.
    async fn await_copies(&self, leaving: &str) -> Result<(), RemoveError> {
        let mut voters = self.members();
        voters.retain(|it| it.is_voter && it.is_reachable);
        let owner = self.shared.lock().owner.clone();
        let Some(owner) = owner.filter(|_| voters.iter().any(|it| it.address == leaving)) else {
            return Ok(());
        };
        let deadline = clock::now() + timeouts::COPY;
        for voter in voters.iter().filter(|it| it.address != leaving) {
            while let Err(reason) = owner.copy_to(&voter.address).await {
                if clock::now() >= deadline || self.leading().is_none() {
                    let address = &voter.address;
                    return Err(RemoveError::Unavailable(format!("{address}: {reason}")));
                }
                rt::sleep(timeouts::COPY_RETRY_DELAY).await;
            }
        }
        Ok(())
    }
}

fn members(shown: &PublishedState, known: &BTreeMap<ReplicaId, PeerInfo>) -> Vec<MemberInfo> {
    let ensemble = &shown.ensemble;
    let me = ensemble.me.id;
    let configuration = ensemble.effective(known);
    let slots = configuration.filter(|_| shown.status != Status::Empty);
    let slots = slots.filter(|it| ensemble.is_formed || it.members.len() > 1);
    let slots = slots.map(|it| &it.members);
    let connected = known.values().filter(|it| it.is_connected);
    let newest = connected.fold(shown.stats.learned, |at, it| at.max(it.pulse.learned.0));
    let describe = |id: ReplicaId| {
        let peer = known.get(&id);
        let profile = peer.and_then(|it| it.profile.as_ref());
        let slot = slots.and_then(|slots| slots.get(&id));
        let stored = slot.map(|it| &it.address).filter(|it| !it.is_empty());
        let address = stored.or(peer.map(|it| &it.hello.address));
        let mut member = MemberInfo {
            address: address.map(ToString::to_string).unwrap_or_default(),
            is_voter: slot.is_some(),
            is_leader: shown.leader.is_some_and(|ballot| ballot.replica == id),
            is_witness: profile.is_some_and(|it| it.is_witness),
            is_local: id == me,
            is_reachable: id == me || peer.is_some_and(|it| it.is_connected),
            lag: peer.map(|it| newest.saturating_sub(it.pulse.learned.0)),
            version: profile.map(|it| it.version.to_string()),
            host_key: peer.and_then(|it| it.host_key.clone()),
            ip: peer.and_then(|it| it.ip),
            settings: peer.and_then(|it| it.settings.clone()),
            feature_level: peer.map(|it| it.hello.feature_level),
            obstacle: ensemble.obstacles.get(&id).cloned(),
            new_address: peer.map(|it| it.hello.address.to_string()),
            move_obstacle: None,
        };
        if id == me {
            member.address = ensemble.adopted_address().to_string();
            member.new_address = Some(ensemble.address.to_string());
            member.lag = Some(newest - shown.stats.learned);
            member.version = Some(version::version().to_owned());
            member.feature_level = Some(version::feature_level());
        }
        member
            .new_address
            .take_if(|it| it.is_empty() || *it == member.address);
        if member.new_address.is_some() && member.is_reachable {
            member.move_obstacle = ensemble.move_obstacles.get(&id).cloned();
        }
        member
    };
    let mut others: Vec<_> = known.iter().collect();
    others.retain(|(_, it)| it.is_connected || it.hello.wants_to_join());
    others.retain(|(_, it)| it.pulse.status != Status::Empty);
    others.sort_by_key(|(_, it)| std::cmp::Reverse((it.is_connected, it.last_contact)));
    let voters = slots.into_iter().flat_map(|slots| slots.keys().copied());
    let ids = voters.chain([me]).chain(others.iter().map(|(id, _)| **id));
    // A reinstalled host has a new ID at its old address. List the voter, or else the most recently seen replica.
    let mut members = BTreeMap::new();
    for member in ids
        .filter(|id| !ensemble.removed.contains(id))
        .map(describe)
    {
        if member.is_local || member.is_voter || !member.address.is_empty() {
            members.entry(member.address.clone()).or_insert(member);
        }
    }
    members.into_values().collect()
}
