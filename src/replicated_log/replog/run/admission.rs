//! The leader's policy for learners that request to join.
//!
//! Learners are promoted when that results in an odd number of voters: either one, or two in a single entry. An even
//! number tolerates no more failures than the odd number below it, and has more hosts that can fail. Learners are not
//! stored in the log: they repeat their request, and each new leader checks them again.

use super::Runner;
use super::change::has_member_at;
use crate::cluster::Owner;
use crate::control;
use crate::peers::{Network, PeerInfo};
use crate::timeouts;
use crate::wire::{Hello, Request, Response};
use async_channel::Receiver;
use aurora_base::clock::Instant;
use aurora_net::keys::SecretKey;
use aurora_net::rt::{self, Fiber};
use aurora_paxos::{Change, Member, Position, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The replicas that a learner is connected to, or its obstacle.
type Probed = Result<BTreeSet<ReplicaId>, String>;

/// The connected learners.
#[derive(Default)]
pub(super) struct Admission {
    learners: BTreeMap<ReplicaId, Learner>,
    /// Time of the last change to the learners, the voters, or the need for a learner.
    changed: Instant,
    situation: (Position, bool),
    /// Time of the next probe of all learners.
    due: Instant,
}

struct Learner {
    hello: Arc<Hello>,
    /// The leader's watermark at the time the learner connected.
    target: Position,
    probe: Option<(Fiber<()>, Receiver<Probed>)>,
    probed: Option<(Instant, Probed)>,
    obstacle: Option<String>,
    logged: Option<String>,
}

impl Learner {
    fn is_connected_to(&self, id: ReplicaId) -> bool {
        matches!(&self.probed, Some((_, Ok(peers))) if peers.contains(&id))
    }

    fn is_ready(&self, now: Instant) -> bool {
        let is_recent = |(at, _): &(Instant, Probed)| now.since(*at) < timeouts::PROBE_AGE_MAX;
        self.obstacle.is_none() && self.probed.as_ref().is_some_and(is_recent)
    }

    fn slot(&self) -> (Member, Arc<str>) {
        (self.hello.member, Arc::clone(&self.hello.address))
    }
}

impl Admission {
    pub(super) fn is_empty(&self) -> bool {
        self.learners.is_empty()
    }

    /// Returns the learners' addresses. They are advertised, so that learners connect to each other.
    pub(super) fn addresses(&self) -> impl Iterator<Item = &Arc<str>> {
        self.learners.values().map(|it| &it.hello.address)
    }

    /// Returns one learner that is ready to vote.
    pub(super) fn one_ready(&self, now: Instant) -> Option<(Member, Arc<str>)> {
        let mut learners = self.learners.values();
        learners.find(|it| it.is_ready(now)).map(Learner::slot)
    }

    /// Returns two learners that are ready to vote and connected to each other.
    fn two_ready(&self, now: Instant) -> Option<Vec<(Member, Arc<str>)>> {
        let ready = || self.learners.iter().filter(|(_, it)| it.is_ready(now));
        ready().find_map(|(_, first)| {
            let (_, second) = ready().find(|(id, _)| first.is_connected_to(**id))?;
            Some(vec![first.slot(), second.slot()])
        })
    }

    fn note_change(&mut self, now: Instant) {
        self.changed = now;
        self.due = now;
    }
}

impl Runner {
    /// Checks the learners, and promotes those that make the number of voters odd.
    pub(super) fn admit_learners(
        &mut self,
        now: Instant,
        network: &Network,
        connected: &BTreeMap<ReplicaId, PeerInfo>,
    ) {
        self.track_learners(now, connected);
        let wanted = 1 + self.core.configuration().members.len() % 2;
        let is_needed = self.admission.learners.len() >= wanted || self.members.is_removing();
        let situation = (self.core.configured(), is_needed);
        if std::mem::replace(&mut self.admission.situation, situation) != situation {
            self.admission.note_change(now);
        }
        self.review_learners(now, connected);
        self.probe_learners(now, network, is_needed);
        let learners = match wanted {
            1 => self.admission.one_ready(now).map(|it| vec![it]),
            _ => self.admission.two_ready(now),
        };
        let (Some(learners), Some(ballot)) = (learners, self.core.leading()) else {
            return;
        };
        if self.members.has_pending_change() || self.core.is_changing() {
            return;
        }
        let addresses: Vec<&str> = learners.iter().map(|(_, address)| &**address).collect();
        let addresses = addresses.join(" and ");
        let change = Change::Promote {
            learners,
            replaces: None,
        };
        match self.core.change(now, ballot, change, &mut self.rng) {
            Ok(()) => log::info!("promoting {addresses} from learner to voter"),
            Err(error) => log::debug!("cannot promote {addresses} yet: {error}"),
        }
    }

    /// Drops the learner state, which only the leader keeps.
    pub(super) fn forget_learners(&mut self) {
        if !self.admission.is_empty() {
            self.admission = Admission::default();
            self.shared.lock().ensemble.obstacles.clear();
        }
    }

    fn track_learners(&mut self, now: Instant, connected: &BTreeMap<ReplicaId, PeerInfo>) {
        let configuration = self.core.configuration();
        let is_learner = |hello: &Hello| {
            hello.wants_to_join()
                && hello.is_formed
                && !hello.address.is_empty()
                && !configuration.members.contains_key(&hello.member.id)
                && !has_member_at(configuration, &hello.address)
                && !self.members.is_removed(hello.member.id)
        };
        let mut before = std::mem::take(&mut self.admission.learners);
        for (id, peer) in connected.iter().filter(|(_, it)| is_learner(&it.hello)) {
            let known = before.remove(id);
            let known = known.filter(|it| it.hello.boot == peer.hello.boot);
            let learner = known.unwrap_or_else(|| {
                log::info!(
                    "replica {id} at {} is joining as a learner",
                    peer.hello.address
                );
                self.admission.note_change(now);
                Learner {
                    hello: Arc::clone(&peer.hello),
                    target: self.core.learned(),
                    probe: None,
                    probed: None,
                    obstacle: None,
                    logged: None,
                }
            });
            self.admission.learners.insert(*id, learner);
        }
    }

    /// Collects finished probes, and publishes each learner's obstacle.
    fn review_learners(&mut self, now: Instant, connected: &BTreeMap<ReplicaId, PeerInfo>) {
        for learner in self.admission.learners.values_mut() {
            if let Some(Ok(probed)) = learner.probe.as_ref().map(|(_, it)| it.try_recv()) {
                learner.probe = None;
                learner.probed = Some((now, probed));
            }
        }
        let learners = self.admission.learners.iter();
        let obstacles: BTreeMap<ReplicaId, String> = learners
            .filter_map(|(id, learner)| Some((*id, self.obstacle(learner, connected)?)))
            .collect();
        let has_lasted = now.since(self.admission.changed) >= timeouts::OBSTACLE_LOG_DELAY;
        for (id, learner) in &mut self.admission.learners {
            learner.obstacle = obstacles.get(id).cloned();
            if let Some(obstacle) = &learner.obstacle
                && has_lasted
                && learner.logged != learner.obstacle
            {
                log::warn!("learner {} cannot vote: {obstacle}", learner.hello.address);
                learner.logged = Some(obstacle.clone());
            }
        }
        self.shared.lock().ensemble.obstacles = obstacles;
    }

    fn obstacle(
        &self,
        learner: &Learner,
        connected: &BTreeMap<ReplicaId, PeerInfo>,
    ) -> Option<String> {
        let configuration = self.core.configuration();
        let id = learner.hello.member.id;
        let (supported, level) = (learner.hello.feature_level, configuration.feature_level);
        if supported < level {
            return Some(format!(
                "it supports feature level {supported}, and the cluster is at level {level}; upgrade it"
            ));
        }
        match &learner.probed {
            None => return Some("it is being checked".to_owned()),
            Some((_, Err(obstacle))) => return Some(obstacle.clone()),
            Some((_, Ok(_))) => {}
        }
        if connected.get(&id)?.pulse.learned < learner.target {
            return Some("it is catching up with the log".to_owned());
        }
        let mut voters = configuration.members.iter();
        let voter =
            voters.find(|(id, _)| connected.contains_key(id) && !learner.is_connected_to(**id));
        // Learners are promoted in pairs only if the number of voters is odd.
        let mut partners = self.admission.learners.iter().filter(|(it, _)| **it != id);
        let is_isolated = configuration.members.len() % 2 == 1
            && !self.members.is_removing()
            && !partners.clone().any(|(id, _)| learner.is_connected_to(*id));
        let partner = partners.next().filter(|_| is_isolated);
        let missing = voter.map(|(_, slot)| &slot.address);
        let missing = missing.or(partner.map(|(_, it)| &it.hello.address))?;
        Some(format!(
            "it has no connection to {missing}; check that host's name and firewall"
        ))
    }

    fn probe_learners(&mut self, now: Instant, network: &Network, is_needed: bool) {
        let admission = &mut self.admission;
        if now < admission.due {
            return;
        }
        let (shortest, longest) = timeouts::PROBE_INTERVAL;
        admission.due = now + (now.since(admission.changed) / 4).clamp(shortest, longest);
        for learner in admission.learners.values_mut() {
            if learner.probe.is_some() || !(is_needed || learner.obstacle.is_some()) {
                continue;
            }
            let (done, result) = async_channel::bounded(1);
            let owner = self.shared.lock().owner.clone();
            let probing = probe(Arc::clone(&learner.hello), network.key().clone(), owner);
            let probing = async move { drop(done.send(probing.await).await) };
            learner.probe = Some((rt::spawn("learner probe", probing), result));
        }
    }
}

/// Checks that a learner responds at its own address, and has the owner's data.
async fn probe(hello: Arc<Hello>, key: SecretKey, owner: Option<Arc<dyn Owner>>) -> Probed {
    let address = &hello.address;
    let response = rt::timeout(
        timeouts::PROBE,
        control::send_request(address, &key, &Request::Status),
    )
    .await;
    let report = match response.unwrap_or_else(|late| Err(late.into())) {
        Ok(Response::Status(report)) if report.reporter.id == hello.member.id => report,
        Ok(_) => {
            return Err(format!(
                "another scheduler is responding at {address}; give the new one its own -hostname"
            ));
        }
        Err(error) => {
            return Err(format!(
                "the leader cannot connect to {address}: {error}; check its -hostname and firewall"
            ));
        }
    };
    if let Some(owner) = owner {
        owner.copy_to(address).await.map_err(|it| it.to_string())?;
    }
    let peers = report.members.iter();
    let peers = peers.filter(|it| it.is_connected && it.address != **address);
    Ok(peers.map(|it| it.member.id).collect())
}
