//! Finds the leader: dials all known schedulers concurrently, and learns further ones from them.
//!
//! A scheduler that was initialized by mistake has the agent key and a higher term, so the cluster ID decides. The
//! leader of another cluster is accepted only while no leader of the agent's own cluster serves it, and only if:
//!
//! - its log has jobs and knows this agent, as after a restore; or
//! - no scheduler of the agent's cluster responds, and it cannot kill a task: the agent has none, or its log is blank.
//!
//! A blank log may be waiting for a restore. The agent is its *guest*: it keeps its member list, fence and routes, and
//! returns as soon as its own cluster has a leader.
//!
//! A rehearsal is never accepted in place of the agent's own cluster. If that cluster has stood down after a restore,
//! and the restored one has not adopted the agent, the agent ends its tasks.

use super::dial::{DialEvent, Dialer, LeaderConnection, end_tasks};
use super::link::Change;
use super::members::{self, KnownMembers};
use super::{SessionConfig, SessionStatus};
use crate::runner::TaskRunner;
use crate::timeouts;
use async_channel::{Receiver, Sender};
use aurora_base::clock;
use aurora_net::rt::{self, Fiber};
use aurora_protocol::agent::Membership;
use futures_lite::FutureExt;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Capacity of the event queue.
const EVENTS_MAX: usize = 64;

const STOOD_DOWN: &str = "the cluster was restored on another host, so this host ends its tasks and keeps its data; \
                          'aurora host join' adds it again";

/// A scheduler that is dialed until this is dropped.
struct Contact {
    wake: Sender<()>,
    _dialing: Fiber<()>,
    /// The reason it does not serve the agent.
    reason: Option<String>,
    /// Whether the last attempt has failed.
    is_unreachable: bool,
    /// The membership that it last reported.
    membership: Option<Membership>,
}

/// The leader that accepted the agent last, unless the connection was lost.
struct Serving {
    scheduler: String,
    term: u64,
    is_guest: bool,
    /// Its latest membership report, which overrides those of followers.
    membership: Option<Membership>,
}

/// Dials the configured and learned schedulers, and the leader that they report.
pub(super) struct Search<R> {
    runner: R,
    config: Arc<SessionConfig>,
    status: SessionStatus,
    members: KnownMembers,
    contacts: BTreeMap<String, Contact>,
    /// The leader that a scheduler last reported.
    hint: Option<String>,
    serving: Option<Serving>,
    /// The cluster in which the agent has been a guest since its own cluster last served it.
    visited: Option<String>,
    /// Whether the tasks were ended because the agent's cluster has stood down.
    has_stood_down: bool,
    /// Other addresses of the serving leader.
    aliases: BTreeSet<String>,
    events: (Sender<DialEvent>, Receiver<DialEvent>),
    /// The latest membership on the connection to the leader.
    updates: (Sender<Membership>, Receiver<Membership>),
}

impl<R: TaskRunner> Search<R> {
    pub(super) fn start(runner: &R, config: &Arc<SessionConfig>, status: &SessionStatus) -> Self {
        let mut search = Self {
            runner: runner.clone(),
            config: Arc::clone(config),
            status: status.clone(),
            members: KnownMembers::open(status.work_dir.as_deref(), &config.schedulers),
            contacts: BTreeMap::new(),
            hint: None,
            serving: None,
            visited: None,
            has_stood_down: false,
            aliases: BTreeSet::new(),
            events: async_channel::bounded(EVENTS_MAX),
            updates: async_channel::bounded(1),
        };
        search.sync();
        search
    }

    /// Returns the sender for membership changes received from the leader.
    pub(super) fn updates(&self) -> Sender<Membership> {
        self.updates.0.clone()
    }

    /// Waits for a leader, and logs a warning if that takes long.
    pub(super) async fn find(&mut self) -> LeaderConnection {
        let since = clock::now();
        let mut timeout = timeouts::LEADER_SEARCH_QUIET;
        loop {
            if let Ok(Change::Leader(found)) = rt::timeout(timeout, self.next()).await {
                return *found;
            }
            if !self.has_stood_down {
                log::warn!(
                    "disconnected from all schedulers for {}s; tasks keep running. {}",
                    clock::now().since(since).as_secs(),
                    self.reasons()
                );
            }
            timeout = timeouts::LEADER_SEARCH_LOG_INTERVAL;
        }
    }

    /// Waits for a reason to switch to another connection.
    ///
    /// # Cancellation
    ///
    /// Cancel safe.
    pub(super) async fn next(&mut self) -> Change {
        loop {
            let update = async { self.updates.1.recv().await.map(DialEvent::Updated) };
            let Ok(event) = update.or(self.events.1.recv()).await else {
                // Unreachable: this side holds the senders too.
                return std::future::pending().await;
            };
            let change = match event {
                DialEvent::Rejected {
                    scheduler,
                    reason,
                    leader,
                    membership,
                } => {
                    self.handle_rejected(&scheduler, reason, leader, membership.as_ref());
                    None
                }
                DialEvent::Failed { scheduler, reason } => {
                    if let Some(contact) = self.set_reason(&scheduler, reason, None) {
                        contact.is_unreachable = true;
                    }
                    None
                }
                DialEvent::Updated(membership) => self.handle_updated(membership),
                DialEvent::Welcomed(found) => self.handle_welcomed(found),
            };
            self.follow_stand_down();
            self.sync();
            if let Some(change) = change {
                return change;
            }
        }
    }

    fn follow_stand_down(&mut self) {
        if self.serving.is_some() {
            self.has_stood_down = false;
            return;
        }
        let is_replaced = |it: &Contact| self.members.is_replaced(it.membership.as_ref());
        if !self.has_stood_down && self.contacts.values().any(is_replaced) {
            log::warn!("{STOOD_DOWN}");
            self.has_stood_down = true;
            let (runner, status) = (self.runner.clone(), self.status.clone());
            rt::spawn(
                "stand down",
                async move { end_tasks(&runner, &status).await },
            )
            .detach();
        }
    }

    fn set_reason(
        &mut self,
        scheduler: &str,
        reason: String,
        membership: Option<&Membership>,
    ) -> Option<&mut Contact> {
        log::debug!("scheduler {scheduler}: {reason}");
        let contact = self.contacts.get_mut(scheduler)?;
        (contact.reason, contact.membership) = (Some(reason), membership.cloned());
        contact.is_unreachable = false;
        Some(contact)
    }

    fn handle_rejected(
        &mut self,
        scheduler: &str,
        reason: String,
        leader: Option<String>,
        membership: Option<&Membership>,
    ) {
        let is_foreign = self.members.is_foreign(membership);
        self.set_reason(scheduler, reason, membership);
        // Of two agents with the same ID, only an idle one can be the clone: tasks do not survive a clone's boot.
        let is_duplicate = !is_foreign && membership.is_some_and(|it| it.is_agent_duplicate);
        let work_dir = self.status.work_dir.as_deref();
        if is_duplicate && work_dir.is_some_and(crate::host::may_be_copy) && self.is_idle() {
            self.status.duplicate.notify_all();
        }
        let is_settled = |it: &Serving| !it.is_guest && it.membership.is_some();
        let is_settled = self.serving.as_ref().is_some_and(is_settled);
        match membership {
            Some(it) if is_foreign || is_settled => self.members.identify(scheduler, it),
            Some(it) => self.members.extend(scheduler, it),
            None => {}
        }
        // After a restore, the followers of the new cluster may be the only ones that know its leader.
        if let Some(leader) = leader.filter(|_| !(is_foreign && is_settled))
            && !self.is_serving(&leader)
        {
            self.hint = Some(leader.clone());
            self.dial(leader, Duration::ZERO);
        }
    }

    fn handle_updated(&mut self, membership: Membership) -> Option<Change> {
        let serving = self.serving.as_mut()?;
        if serving.is_guest {
            return (!membership.is_blank).then_some(Change::Adopted);
        }
        self.members.replace(&serving.scheduler, &membership);
        let was_removed = serving.membership.as_ref();
        if membership.is_agent_removed && !was_removed.is_some_and(|it| it.is_agent_removed) {
            log::warn!("this host was removed from the cluster; 'aurora host join' adds it again");
        }
        serving.membership = Some(membership);
        // A previously reported leader may have been removed since.
        self.hint = None;
        None
    }

    fn handle_welcomed(&mut self, mut found: Box<LeaderConnection>) -> Option<Change> {
        let scheduler = found.scheduler.clone();
        let membership = found.membership.clone();
        self.contacts.remove(&scheduler);
        let is_foreign = self.members.is_foreign(membership.as_ref());
        if let Some(it) = membership.as_ref().filter(|_| is_foreign) {
            found.is_guest = it.is_blank;
            if !self.may_switch_to(it) {
                self.reject(scheduler, it);
                return None;
            }
        }
        let is_better = |it: &Serving| found.term > it.term || it.is_guest && !found.is_guest;
        if !self.serving.as_ref().is_none_or(is_better) {
            if let Some(it) = &membership {
                self.members.identify(&scheduler, it);
            }
            self.aliases.insert(scheduler);
            return None;
        }
        if is_foreign && !found.is_guest {
            log::warn!("scheduler {scheduler} leads a new cluster; this agent now belongs to it");
        }
        let visited = membership.as_ref().filter(|_| found.is_guest);
        self.visited = visited.map(|it| it.cluster.clone());
        if let Some(work_dir) = self.status.work_dir.as_ref().filter(|_| !found.is_guest) {
            crate::host::confirm_machine(work_dir);
        }
        self.aliases.clear();
        // Discard any pending update from the previous leader.
        drop(self.updates.1.try_recv());
        self.serving = Some(Serving {
            scheduler,
            term: found.term,
            is_guest: found.is_guest,
            membership: None,
        });
        membership.and_then(|it| self.handle_updated(it));
        Some(Change::Leader(found))
    }

    /// Whether the leader of another cluster may serve this agent: see the module's documentation.
    fn may_switch_to(&self, other: &Membership) -> bool {
        if other.is_rehearsal || self.serving.as_ref().is_some_and(|it| !it.is_guest) {
            return false;
        }
        let is_absent = |it: &Contact| {
            let membership = it.membership.as_ref();
            it.is_unreachable
                || self.members.is_foreign(membership)
                || self.members.is_replaced(membership)
        };
        let is_own_absent = self.contacts.values().all(is_absent);
        // The restored backup may be older than this agent.
        let was_guest = self.visited.as_ref() == Some(&other.cluster);
        let is_successor = !other.is_blank && other.knows_agent;
        is_successor || is_own_absent && (other.is_blank || was_guest || self.is_idle())
    }

    fn is_idle(&self) -> bool {
        self.runner
            .stored_reports()
            .iter()
            .all(|it| it.state.is_terminal())
    }

    fn reject(&mut self, scheduler: String, other: &Membership) {
        self.members.identify(&scheduler, other);
        let reason = format!(
            "it leads another cluster; to move this agent there, which kills its tasks, delete the file '{}' in its \
             work directory and restart it",
            members::FILE
        );
        self.dial(scheduler.clone(), self.config.timing.backoff_delay_max);
        self.set_reason(&scheduler, reason, Some(other));
    }

    /// Redials all schedulers after the connection to `lost` has closed: that one after `delay`, all others
    /// immediately.
    pub(super) fn resume(&mut self, lost: &str, delay: Duration) {
        self.aliases.clear();
        for contact in self.contacts.values_mut() {
            contact.is_unreachable = false;
            contact.wake.try_send(()).unwrap_or_default();
        }
        if self.serving.take_if(|it| it.scheduler == lost).is_some() {
            // It may be known only from a hint.
            self.hint.get_or_insert_with(|| lost.to_owned());
            self.dial(lost.to_owned(), delay);
        }
        self.sync();
    }

    fn is_serving(&self, scheduler: &str) -> bool {
        let serving = self.serving.as_ref();
        serving.is_some_and(|it| it.scheduler == scheduler) || self.aliases.contains(scheduler)
    }

    /// Dials exactly the currently known schedulers, and publishes the status.
    fn sync(&mut self) {
        let mut wanted = self.members.addresses();
        wanted.extend(self.hint.clone());
        wanted.retain(|it| !self.is_serving(it));
        self.contacts.retain(|it, _| wanted.contains(it));
        wanted.retain(|it| !self.contacts.contains_key(it));
        for scheduler in wanted {
            self.dial(scheduler, Duration::ZERO);
        }
        let unreachable = self.contacts.iter().filter(|(_, it)| it.is_unreachable);
        let unreachable = unreachable
            .take(Membership::ADDRESSES_MAX)
            .map(|(it, _)| it.clone());
        self.status.routing.set_unreachable(unreachable.collect());
        self.status.set_summary(self.summary());
    }

    fn reasons(&self) -> String {
        let line = |(scheduler, contact): (&String, &Contact)| {
            let reason = contact.reason.as_deref().unwrap_or("connecting");
            format!("{scheduler}: {reason}")
        };
        let lines: Vec<String> = self.contacts.iter().map(line).collect();
        lines.join("; ")
    }

    fn summary(&self) -> String {
        if self.has_stood_down {
            return format!("Not connected: {STOOD_DOWN}");
        }
        let Some(serving) = &self.serving else {
            return format!("Not connected; tasks keep running. {}", self.reasons());
        };
        let (scheduler, membership) = (&serving.scheduler, serving.membership.as_ref());
        if serving.is_guest {
            format!("Connected to {scheduler}, which leads another cluster without jobs")
        } else if membership.is_some_and(|it| it.is_agent_removed) {
            format!(
                "Removed from the cluster of {scheduler}; 'aurora host join' adds this host again"
            )
        } else {
            format!("Connected to scheduler {scheduler}")
        }
    }

    fn dial(&mut self, scheduler: String, delay: Duration) {
        if let Some(contact) = self.contacts.get(&scheduler) {
            // If the channel is full, a wakeup is already pending.
            return contact.wake.try_send(()).unwrap_or_default();
        }
        let (wake, woken) = async_channel::bounded(1);
        let dialer = Dialer {
            scheduler: scheduler.clone(),
            runner: self.runner.clone(),
            config: Arc::clone(&self.config),
            status: self.status.clone(),
            events: self.events.0.clone(),
            wake: woken,
        };
        let contact = Contact {
            wake,
            _dialing: rt::spawn("scheduler", dialer.run(delay)),
            reason: None,
            is_unreachable: false,
            membership: None,
        };
        self.contacts.insert(scheduler, contact);
    }
}
