//! Detects that the cluster has continued without this log, as after a restore on another host.
//!
//! Such a scheduler still has a quorum, so it leads and would accept changes that never take effect. Only the agents
//! know better. One agent with a wrong term must not stop a working cluster, so it counts only while none is connected.

use crate::Engine;
use crate::command::Command;
use aurora_base::clock::Now;
use aurora_storage::{Reply, ReplyCode};
use std::time::Duration;

/// Longer than a deposed leader of an ensemble takes to step down. Its clients must retry instead of failing.
const DEPOSED_GRACE: Duration = Duration::from_secs(5);

/// What to do about a scheduler whose agents follow a later leader.
pub const REPLACED_REMEDY: &str = "If the cluster was restored on another host, stop this scheduler, move its log away, \
    and run 'aurora host join'. If this is the current log, see the scheduler's messages about the file 'fence'.";

impl Engine {
    pub(crate) fn handle_outranked(&mut self, now: Now) {
        if self.leader.hosts.connected() == 0 {
            self.leader.outranked_since.get_or_insert(now.mono);
        }
    }

    /// Operators can still restore a backup or remove a host.
    pub(crate) fn reject_if_replaced(&self, now: Now, command: &Command) -> Option<Reply> {
        let is_lasting = now.mono.since(self.leader.outranked_since?) >= DEPOSED_GRACE;
        (is_lasting && !matches!(command, Command::Admin(_))).then(|| {
            let cause = "The hosts follow a later leader than this scheduler, so the change would have no effect.";
            Reply::with(ReplyCode::Error, format!("{cause} {REPLACED_REMEDY}"))
        })
    }
}
