//! Finds the leading scheduler: all are asked at the same time, and those that do not lead are asked again.

use super::dial::{DialEvent, Dialer, LeaderConnection};
use super::{SessionConfig, SessionStatus};
use crate::runner::TaskRunner;
use async_channel::{Receiver, Sender};
use aurora_base::clock;
use aurora_net::rt::{self, Fiber};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Most news that wait to be read.
const NEWS_MAX: usize = 64;
/// Length of a search that is not worth a log line: a fail-over, or a machine that has just started.
const QUIET: Duration = Duration::from_secs(5);
/// Interval between log lines about one search.
const TELL_AGAIN: Duration = Duration::from_secs(300);

/// A scheduler that is being asked, until this is dropped.
struct DialHandle {
    wake: Sender<()>,
    _asking: Fiber<()>,
}

/// Asks the schedulers that the agent was told of, and the one that they name as their leader.
pub(super) struct Search<R> {
    runner: R,
    config: Arc<SessionConfig>,
    status: SessionStatus,
    contacts: BTreeMap<String, DialHandle>,
    /// The leader that a scheduler named last.
    hint: Option<String>,
    /// The one that welcomed the agent last, unless it was lost.
    serving: Option<String>,
    /// Other addresses of that one.
    aliases: BTreeSet<String>,
    /// The last refusal of each scheduler.
    reasons: BTreeMap<String, String>,
    news: Receiver<DialEvent>,
    sender: Sender<DialEvent>,
}

impl<R: TaskRunner> Search<R> {
    pub(super) fn start(runner: &R, config: &Arc<SessionConfig>, status: &SessionStatus) -> Self {
        let (sender, news) = async_channel::bounded(NEWS_MAX);
        let mut search = Self {
            runner: runner.clone(),
            config: Arc::clone(config),
            status: status.clone(),
            contacts: BTreeMap::new(),
            hint: None,
            serving: None,
            aliases: BTreeSet::new(),
            reasons: BTreeMap::new(),
            news,
            sender,
        };
        search.ask_all();
        search
    }

    /// Waits for a scheduler that leads, and logs it if that takes long.
    pub(super) async fn find(&mut self) -> LeaderConnection {
        let since = clock::now();
        let mut timeout = QUIET;
        loop {
            if let Ok(found) = rt::timeout(timeout, self.next(None)).await {
                return found;
            }
            let said = |(scheduler, reason): (&String, &String)| format!("{scheduler}: {reason}");
            let said: Vec<String> = self.reasons.iter().map(said).collect();
            log::warn!(
                "no scheduler has served this machine for {} s; tasks run on. {}",
                clock::now().since(since).as_secs(),
                said.join("; ")
            );
            timeout = TELL_AGAIN;
        }
    }

    /// Waits for a scheduler that leads with a higher term than `above`.
    ///
    /// # Cancellation
    ///
    /// Nothing is lost.
    pub(super) async fn next(&mut self, above: Option<u64>) -> LeaderConnection {
        loop {
            let Ok(news) = self.news.recv().await else {
                // Never: this side holds a sender too.
                return std::future::pending().await;
            };
            match news {
                DialEvent::Refused {
                    scheduler,
                    reason,
                    leader,
                } => {
                    log::debug!("scheduler {scheduler}: {reason}");
                    self.reasons.insert(scheduler, reason);
                    if let Some(leader) = leader {
                        self.follow(leader);
                    }
                }
                DialEvent::Welcomed(found) => {
                    self.contacts.remove(&found.scheduler);
                    if above.is_none_or(|above| found.term > above) {
                        self.reasons.clear();
                        self.aliases.clear();
                        self.serving = Some(found.scheduler.clone());
                        return *found;
                    }
                    self.aliases.insert(found.scheduler);
                }
            }
        }
    }

    /// Asks everybody again after the connection to the scheduler `lost` has ended: that one after `pause`, all
    /// others now.
    pub(super) fn resume(&mut self, lost: &str, pause: Duration) {
        self.aliases.clear();
        if self.serving.as_deref() == Some(lost) {
            self.serving = None;
            self.ask(lost.to_owned(), pause);
        }
        self.ask_all();
    }

    fn ask_all(&mut self) {
        let all = self.config.schedulers.iter().chain(&self.hint);
        for scheduler in all.cloned().collect::<BTreeSet<_>>() {
            if self.serving.as_ref() != Some(&scheduler) {
                self.ask(scheduler, Duration::ZERO);
            }
        }
    }

    /// Asks a scheduler that was named as the leader.
    fn follow(&mut self, leader: String) {
        if self.serving.as_ref() == Some(&leader) || self.aliases.contains(&leader) {
            return;
        }
        let before = self.hint.replace(leader.clone());
        if let Some(before) = before.filter(|it| *it != leader)
            && !self.config.schedulers.contains(&before)
        {
            self.contacts.remove(&before);
            self.reasons.remove(&before);
        }
        self.ask(leader, Duration::ZERO);
    }

    fn ask(&mut self, scheduler: String, pause: Duration) {
        if let Some(contact) = self.contacts.get(&scheduler) {
            if pause.is_zero() {
                // A full channel hurries too.
                contact.wake.try_send(()).unwrap_or_default();
            }
            return;
        }
        let (wake, woken) = async_channel::bounded(1);
        let asker = Dialer {
            scheduler: scheduler.clone(),
            runner: self.runner.clone(),
            config: Arc::clone(&self.config),
            status: self.status.clone(),
            news: self.sender.clone(),
            wake: woken,
        };
        let _asking = rt::spawn("scheduler", asker.run(pause));
        self.contacts
            .insert(scheduler, DialHandle { wake, _asking });
    }
}
