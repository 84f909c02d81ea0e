//! Detects that the cluster has continued without this log, as after a restore on another host.
//!
//! This covers a scheduler that the restored cluster cannot tell to stand down, as when it has taken its address.
//! Such a scheduler still has a quorum, so it leads and would accept changes that never take effect. Only the agents
//! know better. One agent with a wrong term must not stop a working cluster, so it counts only while none is connected.

use crate::command::Command;
use crate::{Engine, timeouts};
use aurora_base::clock::{Instant, Now};
use aurora_model::AgentId;
use aurora_storage::{Reply, ReplyCode};

/// What to do about a scheduler whose agents follow a later leader.
pub const REPLACED_REMEDY: &str = "If the cluster was restored on another host, stop this scheduler, move its log away, \
    and run 'aurora host join'. If this is the current log, see the scheduler's messages about the file 'fence'.";

impl Engine {
    pub(crate) fn handle_outranked(&mut self, now: Now, agent: &AgentId) {
        let is_known = || self.head.hosts().any(|it| it.agent == *agent);
        if self.leader.hosts.connected() == 0 && is_known() {
            let since = self.outranked_since(now).unwrap_or(now.mono);
            self.leader.outranked = Some((since, now.mono));
        }
    }

    pub(crate) fn outranked_since(&self, now: Now) -> Option<Instant> {
        let (first, last) = self.leader.outranked?;
        (now.mono < last + timeouts::NEWER_LEADER_EVIDENCE).then_some(first)
    }

    /// Administrative commands are exempt: they include the remedies, and the alerts that report this state.
    pub(crate) fn reject_if_replaced(&self, now: Now, command: &Command) -> Option<Reply> {
        let is_lasting =
            now.mono.since(self.outranked_since(now)?) >= timeouts::DEPOSED_LEADER_GRACE;
        (is_lasting && !matches!(command, Command::Admin(_))).then(|| {
            let cause = "The hosts follow a later leader than this scheduler, so the change would have no effect.";
            Reply::with(ReplyCode::Error, format!("{cause} {REPLACED_REMEDY}"))
        })
    }
}
