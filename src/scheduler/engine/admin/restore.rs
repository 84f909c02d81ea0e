//! Restores a backup, which replaces all tables.
//!
//! The new tables are appended in chunks, as a snapshot with the next version. Nothing takes effect until the last
//! chunk is learned, so the restore is atomic regardless of its size: a crash or failover in between leaves the old
//! tables.
//!
//! Once the command is accepted, no other input is accepted or proposed. Changes that were already proposed are learned
//! first and then replaced along with everything else. Afterward this scheduler must exit, so that the next leader
//! starts from the log.

use super::alerts;
use crate::command::Command;
use crate::step::{Outgoing, Step};
use crate::{Engine, Snapshot, data, versions};
use aurora_base::clock::Now;
use aurora_model::CronJob;
use aurora_storage::keys::KeyOwner;
use aurora_storage::stored::Record;
use aurora_storage::{CachedReply, Op, Tables};
use aurora_storage::{Reply, ReplyCode};
use std::sync::Arc;

/// A restore in progress.
#[derive(Debug)]
pub(crate) struct Restoring {
    tables: Arc<Tables>,
    /// The remaining chunks; `None` while earlier entries are still in flight.
    snapshot: Option<Snapshot>,
    /// The position to truncate up to after the restore.
    position: u64,
    /// The command waiting for its reply, until the last chunk is proposed.
    token: Option<u64>,
    /// The request id. It is stored in the new tables so that a retry gets the same reply.
    request: Option<String>,
    /// The time of the command.
    at: Now,
}

impl Restoring {
    /// Returns the command if its last chunk has not been proposed, in which case nothing has changed.
    pub(crate) fn pending_token(self) -> Option<u64> {
        self.token
    }
}

impl Engine {
    /// Starts replacing all state with `tables`. The reply is sent once the log has learned them.
    pub(crate) fn restore(
        &mut self,
        at: Now,
        token: u64,
        request: Option<&str>,
        tables: Arc<Tables>,
    ) {
        if let Some(reply) = self
            .context
            .reject_above_level("This backup", tables.level())
        {
            return self.open.outbox.push(Outgoing::reply(token, reply));
        }
        // The chunks of two snapshots must not interleave. Commands waiting for the other snapshot complete with this
        // one.
        self.leader.snapshot = None;
        self.leader.restoring = Some(Restoring {
            tables,
            snapshot: None,
            position: 0,
            token: Some(token),
            request: request.map(str::to_owned),
            at,
        });
    }

    /// Whether a restore is in progress or complete. The engine does nothing else in that state.
    pub(crate) fn is_restoring(&self) -> bool {
        self.leader.restoring.is_some()
    }

    /// Rejects commands while unknown tasks are running. With the first job the tables would no longer be blank, and
    /// all unknown tasks would be killed.
    pub(crate) fn reject_over_unknown_tasks(&self, command: &Command) -> Option<Reply> {
        let held = self.context.unknown_tasks.len();
        if held == 0 || !self.head.is_blank() || matches!(command, Command::Admin(_)) {
            return None;
        }
        let message = format!(
            "{held} running tasks are unknown to this new log and would be killed. Restore a backup with aurora_admin \
             scheduler_restore, or kill them with aurora_admin reconcile_tasks --type=implicit."
        );
        Some(Reply::with(ReplyCode::Error, message))
    }

    /// Proposes as many chunks of a restore as the in-flight window allows.
    pub(crate) fn propose_restore(&mut self) {
        let is_open = !self.open.ops.is_empty() || !self.in_flight.is_empty();
        let Some(restoring) = &mut self.leader.restoring else {
            return;
        };
        if restoring.snapshot.is_none() {
            if is_open {
                return;
            }
            let tables = restored(restoring, &self.head, &self.context.options.cron_zone);
            // Use only the tables that this step produces. Its launch and kill orders would go to the original
            // cluster's hosts.
            let mut step = Step::new(restoring.at, &mut self.context, &tables);
            if tables.is_rehearsal() {
                detach_rehearsal(&mut step, &self.head);
            } else {
                crate::hosts::lost::forget_removed(&mut step, &self.head);
            }
            let tables = step.tables;
            restoring.position = self.position;
            restoring.tables = Arc::new(tables);
            let attempt = self.context.rng.next_u64();
            restoring.snapshot = Some(Snapshot::new(Arc::clone(&restoring.tables), attempt));
        }
        while self.has_window() {
            let Some(restoring) = &mut self.leader.restoring else {
                return;
            };
            let next = restoring.snapshot.as_mut().and_then(Snapshot::next_chunk);
            let Some(chunk) = next else {
                return;
            };
            let (mut tables, mut outbox, mut truncate) = (None, Vec::new(), None);
            if chunk.last {
                tables = Some(Arc::clone(&restoring.tables));
                truncate = Some(restoring.position);
                let waiters = std::mem::take(&mut self.leader.snapshot_waiters);
                let waiters = restoring.token.take().into_iter().chain(waiters);
                outbox.extend(waiters.map(|token| Outgoing::reply(token, Reply::ok())));
                outbox.push(Outgoing::Restored);
            }
            self.propose(Record::Snapshot(chunk), tables, outbox, truncate);
        }
    }
}

/// Stops the jobs of a rehearsal, and drops its ties to the original cluster. Data pins stay, so that no job starts
/// with empty directories.
fn detach_rehearsal(step: &mut Step<'_>, head: &Tables) {
    versions::stop_all(step, "rehearsal");
    let tables = step.tables.clone();
    for task in tables.tasks().filter(|it| it.status.is_active()) {
        step.remove(task);
    }
    for host in tables.maintenance_requests().map(|it| it.host.clone()) {
        step.apply(Op::RemoveMaintenance { host });
    }
    for host in tables.hosts().map(|it| it.host.clone()) {
        step.apply(Op::RemoveHost { host });
    }
    // With their key records, the original cluster's hosts could fetch the rehearsal's rotated keys and lose their own.
    for owner in tables.keys().all().map(|it| &it.owner) {
        let is_foreign =
            matches!(owner, KeyOwner::Agent(it) if tables.restore().foreign_agents.contains(it));
        if is_foreign || head.keys().get(owner).is_none() {
            step.apply(Op::RemoveHostKey(owner.clone()));
        }
    }
    // With the original's framework ID, this scheduler would take over its tasks on Mesos.
    if tables.framework_id().is_some() {
        step.apply(match head.framework_id() {
            Some(own) => Op::SetFrameworkId(own.to_owned()),
            None => Op::SetAgentKey(head.agent_key().unwrap_or_default().to_owned()),
        });
    }
}

/// Returns the backup's tables as the next version after `head`.
fn restored(restoring: &Restoring, head: &Tables, zone: &Arc<str>) -> Tables {
    let mut tables = Tables::clone(&restoring.tables);
    tables.set_version(head.version() + 1);
    tables.set_level(head.level());
    let mut apply = |op| {
        let applied: Result<(), _> = tables.apply(&op);
        applied.expect("these ops have no preconditions");
    };
    // Apache Aurora's backups have no time zones: one flag sets it for all jobs.
    for cron in restoring.tables.cron_jobs().filter(|it| it.zone.is_empty()) {
        apply(Op::SetCronJob(Arc::new(CronJob {
            zone: Arc::clone(zone),
            ..CronJob::clone(cron)
        })));
    }
    // A real restore after a rehearsal ignores the rehearsal's pins, so that its copies do not become the real data.
    let ends_rehearsal = head.is_rehearsal() && !restoring.tables.is_rehearsal();
    let current = if ends_rehearsal {
        &Tables::default()
    } else {
        head
    };
    data::restore(&restoring.tables, current).for_each(&mut apply);
    crate::hosts::keys::restore(&restoring.tables, head)
        .into_iter()
        .chain(super::cluster_backup::restore(head.cluster_backup()))
        .for_each(&mut apply);
    alerts::restore(&restoring.tables, head).for_each(&mut apply);
    // The leader's address in the backup is outdated.
    if let Some(leader) = head.leader() {
        apply(Op::SetLeader((**leader).clone()));
    }
    if let Some(request) = restoring.request.clone() {
        let reply = Reply::ok();
        let response = CachedReply {
            at: restoring.at.wall,
            reply,
        };
        apply(Op::SetReply { request, response });
    }
    tables
}
