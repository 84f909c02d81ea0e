//! Backpressure from hosts that are slow to start tasks.
//!
//! A host gets no further tasks while many are still ASSIGNED to it. The others stay PENDING, where they can go to any
//! host and do not time out, and no order waits behind a long backlog of launches. The counts exist only in memory, so
//! a new leader may add the same number again.

use crate::apply_step::MAX_RETRIED_GROUPS;
use crate::{Engine, TaskChange};
use aurora_base::clock::Now;
use aurora_model::{AgentId, ScheduleStatus, ScheduledTask};
use foldhash::HashMap;
use std::collections::BTreeSet;

/// The launches that agents have not reported on.
#[derive(Debug, Default)]
pub(crate) struct Launches {
    /// A hash map, because every launch looks up its agent twice.
    counts: HashMap<AgentId, usize>,
    /// The agents that get no further tasks.
    pub(crate) busy: BTreeSet<AgentId>,
}

fn launching_agent(task: Option<&ScheduledTask>) -> Option<&AgentId> {
    match task {
        Some(task) if task.status == ScheduleStatus::Assigned => task.agent.as_ref(),
        _ => None,
    }
}

impl Engine {
    /// Counts a task that enters or leaves ASSIGNED.
    pub(crate) fn follow_launches(&mut self, now: Now, change: &TaskChange) {
        let limit = self.context.options.max_launches_per_host;
        let Launches { counts, busy } = &mut self.leader.launches;
        if let Some(agent) = launching_agent(change.after.as_deref()) {
            let count = counts.entry(agent.clone()).or_default();
            *count += 1;
            if *count >= limit {
                busy.insert(agent.clone());
            }
        }
        if let Some(agent) = launching_agent(change.before.as_deref())
            && let Some(count) = counts.get_mut(agent)
        {
            // A task that the previous leader assigned was never counted.
            *count = count.saturating_sub(1);
            // A busy host reopens at half the limit. Just below the limit, every task start would retry all groups.
            if *count <= limit / 2 && busy.remove(agent) {
                self.leader.hosts.touch(agent);
                if self.leader.pending.len() <= MAX_RETRIED_GROUPS {
                    let soon = self.context.options.first_schedule_delay;
                    self.leader.pending.retry_soon(now.mono, soon);
                }
            }
        }
    }
}
