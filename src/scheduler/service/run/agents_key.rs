//! Prevents a scheduler with the wrong agent key from leading. It would reject all agents, and their tasks would
//! eventually be LOST. This is an easy mistake, because every package installation and every `initialize` generates its
//! own key.
//!
//! The log therefore stores the fingerprint of the agent key, and each scheduler compares it with its own.
//!
//! - **The leader writes the fingerprint.** A scheduler with a different key or no key file votes and follows, but does
//!   not stand for election, and logs the remedy. If no other scheduler can lead, none does, and tasks keep running.
//! - **A log without jobs** may be led with any key: no task can be lost, and keys may still change while hosts are
//!   being set up.
//! - **A key is generated only for a log without history**, when its first leader starts.
//! - **To change the key**, an operator specifies the fingerprint to replace (`-agent_key_replaces`). This takes effect
//!   only once, so the flag can be left in place.
//! - **A log without a fingerprint** gets that of its next leader.
//! - **A restored backup** gets the key of the leader that restores it, since the agents have that key,
//!   unless the backup holds its successor.

use super::leading::hand_over;
use super::{Loop, RunError};
use crate::port::LogPort;
use aurora_base::clock::{self, Instant};
use aurora_engine::command::Command;
use aurora_engine::command::{AdminCommand, Restored};
use aurora_engine::view::{Lifecycle, STOOD_DOWN, WRONG_KEY};
use aurora_net::rt;
use aurora_replog::Ballot;
use aurora_storage::{Leader, Op, Tables};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use crate::timeouts;

/// The value of `-agent_key_replaces` for a log without a fingerprint.
const NONE: &str = "none";

/// The event loop's information about this scheduler's agent key.
#[derive(Clone, Debug)]
pub struct AgentsKey {
    pub fingerprint: String,
    /// The key file, for messages.
    pub file: PathBuf,
    /// Writes the key file. Set only if the file does not exist.
    pub save: Option<SaveKey>,
    /// The fingerprint that the operator allows this key to replace.
    pub replaces: Option<String>,
}

/// A callback that saves a newly generated key to its file.
#[derive(Clone)]
pub struct SaveKey(pub Arc<dyn Fn() -> Result<(), aurora_net::keys::KeyError> + Send + Sync>);

impl fmt::Debug for SaveKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SaveKey")
    }
}

impl AgentsKey {
    /// Returns why this key must not lead a log with these tables, and the remedy. `leader` is the current leader.
    fn obstacle(&self, tables: &Tables, leader: Option<&Leader>) -> Option<String> {
        let stored = tables.agent_key();
        let replaces = self.replaces.as_deref();
        if stored == Some(&self.fingerprint) || replaces == Some(stored.unwrap_or(NONE)) {
            return None;
        }
        let file = self.file.display();
        let stored_or_none = stored.unwrap_or(NONE);
        let source = key_source(stored, leader);
        if self.save.is_some() {
            return (stored.is_some() || tables.version() > 0).then(|| {
                format!(
                    "{file} is missing, but the agents of this log already have a key. Copy it from its previous \
                     location, or from {source} (same owner as the log, mode 0640), and restart this scheduler. If no \
                     copy exists, restart with -agent_key_replaces={stored_or_none} in \
                     /etc/aurora/scheduler.d/local.flags to generate a new key, and distribute it to all \
                     schedulers and agents"
                )
            });
        }
        if stored.is_none() || tables.is_blank() {
            return None;
        }
        Some(format!(
            "{file} does not match the agents' key: they would be rejected and their tasks lost. Copy agent.key from \
             {source} (same owner as the log, mode 0640), and restart this scheduler. To replace their \
             key with this one, restart with -agent_key_replaces={stored_or_none} in \
             /etc/aurora/scheduler.d/local.flags and distribute the key to all schedulers and agents. If this \
             host was removed from the cluster, do neither"
        ))
    }
}

/// Describes where the agents' key is. Only the current leader is known to have it: a former one may have restarted
/// with another key.
fn key_source(fingerprint: Option<&str>, leader: Option<&Leader>) -> String {
    match (leader, fingerprint) {
        (Some(leader), _) => format!("the host of the leader, {}", leader.http),
        (None, Some(fingerprint)) => format!(
            "a worker, your saved copy, or a scheduler whose /vars shows 'agent_key_fingerprint {fingerprint}'"
        ),
        (None, None) => "a worker or your saved copy".to_owned(),
    }
}

/// The state of the agent key check.
#[derive(Debug)]
pub(super) struct KeyCheck {
    key: AgentsKey,
    obstacle: Option<Arc<str>>,
    since: Instant,
    logged_at: Option<Instant>,
    /// A term that was won but declined, and the time of the next handover attempt.
    declined: Option<(Ballot, Instant)>,
}

impl KeyCheck {
    pub(super) fn new(key: AgentsKey) -> Self {
        Self {
            key,
            obstacle: None,
            since: Instant::ZERO,
            logged_at: None,
            declined: None,
        }
    }

    /// Returns whether the obstacle has changed.
    fn set(&mut self, now: Instant, obstacle: Option<String>) -> bool {
        let has_changed = self.obstacle.as_deref() != obstacle.as_deref();
        if has_changed {
            self.obstacle = obstacle.map(Into::into);
            self.since = now;
            self.logged_at = None;
        }
        has_changed
    }

    fn log_obstacle(&mut self, now: Instant) {
        let is_due = self
            .logged_at
            .is_none_or(|at| now.since(at) >= timeouts::KEY_PROBLEM_LOG_INTERVAL);
        if let Some(obstacle) = &self.obstacle
            && is_due
        {
            log::error!("this scheduler cannot lead: {obstacle}");
            self.logged_at = Some(now);
        }
    }
}

impl<L: LogPort> Loop<L> {
    /// Switches to the keys of the last committed rotation, before anything needs a secret that it has encrypted.
    pub(super) fn follow_keys(&mut self) {
        let tables = self.engine.followed().unwrap_or(self.engine.tables());
        let changed = self.options.keys.as_ref().and_then(|it| it.follow(tables));
        if let Some((fingerprint, check)) = changed.zip(self.key.as_mut()) {
            aurora_base::stats::global().text("agent_key_fingerprint", &fingerprint);
            check.key.fingerprint = fingerprint;
        }
    }

    /// Compares the key with the log's fingerprint while this scheduler is a follower.
    pub(super) fn check_key(&mut self, now: Instant) -> Result<(), RunError> {
        let leader = self.find_leader();
        let Some(check) = &mut self.key else {
            return Ok(());
        };
        let is_read = self.lifecycle == Lifecycle::StoragePrepared && self.has_replayed;
        let Some(tables) = self.engine.followed().filter(|_| is_read) else {
            return Ok(());
        };
        let had_one = check.obstacle.is_some();
        self.stale |= check.set(now, check.key.obstacle(tables, leader.as_deref()));
        if now.since(check.since) >= timeouts::KEY_PROBLEM_LOG_DELAY {
            check.log_obstacle(now);
        }
        let has_one = check.obstacle.is_some();
        if has_one != had_one {
            self.log.stand_aside(has_one);
        }
        match check.declined {
            Some((ballot, _)) if !has_one => {
                check.declined = None;
                self.lead(ballot)
            }
            Some((ballot, at)) if now >= at => {
                check.declined = Some((ballot, now + timeouts::HANDOVER_OFFER_INTERVAL));
                if !self.log.is_alone() {
                    let offer = hand_over(Arc::clone(&self.log), self.handover_sender.clone());
                    rt::spawn("offer the term", offer).detach();
                }
                Ok(())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Whether the key allows this scheduler to lead under `ballot`. The whole log must have been replayed. Writes the
    /// key file if it does not exist yet.
    pub(super) fn may_lead(&mut self, ballot: Ballot) -> bool {
        let Some(check) = &mut self.key else {
            return true;
        };
        let now = clock::now();
        let tables = self.engine.followed();
        let mut obstacle = tables.and_then(|tables| check.key.obstacle(tables, None));
        if obstacle.is_none()
            && let Some(SaveKey(save)) = &check.key.save
        {
            match save() {
                Ok(()) => check.key.save = None,
                Err(reason) => {
                    obstacle = Some(format!(
                        "failed to create the agent key: {reason}; restart with a writable location in \
                         -agent_key_file=FILE"
                    ));
                }
            }
        }
        check.set(now, obstacle);
        check.log_obstacle(now);
        let may_lead = check.obstacle.is_none();
        check.declined = (!may_lead).then_some((ballot, now));
        self.log.stand_aside(!may_lead);
        self.stale = true;
        may_lead
    }

    /// Records the end of a declined term.
    pub(super) fn note_discarded(&mut self, ballot: Ballot) {
        if let Some(check) = &mut self.key
            && check
                .declined
                .is_some_and(|(declined, _)| declined == ballot)
        {
            check.declined = None;
        }
    }

    /// Writes the fingerprint of this leader's key into the log.
    pub(super) fn keep_key(&mut self, now: clock::Now) {
        if let Some(check) = &self.key {
            let own = &check.key.fingerprint;
            if self
                .engine
                .tables()
                .agent_key()
                .is_some_and(|before| before != own)
            {
                log::warn!(
                    "the key in {} (fingerprint {own}) replaces the previous agent key: agents are rejected until \
                     they have the new one",
                    check.key.file.display()
                );
            }
            self.engine.keep_agent_key(now, own);
        }
    }

    /// Returns the command unchanged, except that a backup to restore gets this leader's agent key.
    pub(super) fn with_own_key(&self, command: Command) -> Command {
        match (command, &self.key) {
            (Command::Admin(AdminCommand::Restore(Restored(tables))), Some(check)) => {
                let successor = self
                    .options
                    .keys
                    .as_ref()
                    .and_then(|it| it.successor(&tables));
                let own =
                    successor.map_or_else(|| check.key.fingerprint.clone(), |it| it.fingerprint());
                if tables.agent_key().is_some_and(|it| it != own) {
                    log::warn!(
                        "the backup was taken with a different agent key: tasks on hosts that still have that key \
                         will be lost unless the hosts get {}",
                        check.key.file.display()
                    );
                }
                let mut tables = Tables::clone(&tables);
                let kept = tables.apply(&Op::SetAgentKey(own));
                kept.expect("this op has no preconditions");
                Command::Admin(AdminCommand::Restore(Restored(Arc::new(tables))))
            }
            (command, _) => command,
        }
    }

    /// Returns the replica's state and the reason why this scheduler must not lead, if any.
    pub(super) fn replica_state(&self) -> (&'static str, Option<Arc<str>>) {
        if self.stood_down.is_some() {
            return (STOOD_DOWN, self.stood_down.clone());
        }
        let obstacle = self.key.as_ref().and_then(|check| check.obstacle.clone());
        match obstacle {
            Some(obstacle) if self.outdated.is_none() => (WRONG_KEY, Some(obstacle)),
            Some(_) | None => (self.replica, None),
        }
    }
}
