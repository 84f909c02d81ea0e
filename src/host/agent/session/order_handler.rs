//! Executes orders in sequence, unless they come from a deposed leader.

use super::Routing;
use super::ledger::SharedLedger;
use super::usage_reporter::UsageReporter;
use super::wire::LinkError;
use crate::host::{LaunchError, with_causes};
use crate::runner::TaskRunner;
use async_channel::Sender;
use aurora_base::clock;
use aurora_base::version::OLDEST_RELEASE;
use aurora_model::{AgentSession, LaunchOrder, TaskId, TaskReport, TaskState, TaskTraffic};
use aurora_net::rt;
use aurora_protocol::agent::{AgentMessage, Order, UNKNOWN_TASK_SEQUENCE};
use std::collections::BTreeMap;
use std::sync::Once;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::Poll;

/// Rejects a leader whose term is lower than the highest accepted one. Stores a higher term before its orders are
/// executed.
pub(super) async fn check_fence(runner: &impl TaskRunner, term: u64) -> Result<(), LinkError> {
    let highest = runner.highest_term();
    if term < highest {
        return Err(LinkError::Deposed { term, highest });
    }
    if term > highest {
        runner.store_term(term).await?;
    }
    Ok(())
}

/// Only a warning: such a leader does not state its version, and one of 0.9.0 may send the same messages.
fn warn_about_outdated_leader() {
    static WARNING: Once = Once::new();
    WARNING.call_once(|| {
        log::warn!(
            "the leader seems to be older than {OLDEST_RELEASE}, which this agent does not support; tasks keep \
             running. Upgrade the schedulers"
        );
    });
}

/// Executes the orders of one connection.
pub(super) struct OrderHandler<'a, R> {
    pub(super) runner: &'a R,
    /// Identifies this run of the agent.
    pub(super) session: AgentSession,
    pub(super) outbox: Sender<Box<AgentMessage>>,
    pub(super) ledger: SharedLedger,
    pub(super) routing: &'a Routing,
    /// See [`super::dial::LeaderConnection::may_be_outdated`].
    pub(super) may_be_outdated: bool,
    /// Whether this connection has delivered a route table.
    pub(super) has_routes: AtomicBool,
    pub(super) usage: UsageReporter,
}

impl<R: TaskRunner> OrderHandler<'_, R> {
    /// Executes an order to completion.
    pub(super) async fn handle_order(&self, term: u64, order: Order) -> Result<(), LinkError> {
        check_fence(self.runner, term).await?;
        match order {
            Order::Acknowledge { sequence, task } => {
                // This sequence number belongs to no report of the host, so there is nothing to acknowledge.
                if sequence != UNKNOWN_TASK_SEQUENCE {
                    self.runner.acknowledge(&task, sequence).await;
                }
                self.ledger.lock().handle_tasks_changed();
                Ok(())
            }
            Order::Data(order) => {
                for report in self.runner.data(order).await {
                    self.send(AgentMessage::Data(report)).await?;
                }
                Ok(())
            }
            Order::Housekeeping(inputs) => {
                if self.may_be_outdated && inputs.built_jobs.is_none() {
                    warn_about_outdated_leader();
                }
                self.runner.set_housekeeping(inputs);
                Ok(())
            }
            Order::Kill { task } => {
                log::info!("task {task}: received the order to kill it");
                match self.runner.kill(&task).await {
                    Ok(()) => Ok(()),
                    Err(unknown) => self.report_lost(&task, &unknown.to_string()).await,
                }
            }
            Order::Launch { order, session } => self.launch(*order, session).await,
            Order::Reconcile { tasks } => self.reconcile(&tasks).await,
            Order::ReportUsage => {
                self.usage.handle_request();
                Ok(())
            }
            Order::Settings(values) => {
                self.runner.apply_settings(values).await;
                Ok(())
            }
            Order::Routes(table) => {
                self.has_routes.store(true, Ordering::Relaxed);
                self.routing.set_table(table);
                Ok(())
            }
        }
    }

    /// Handles independent orders concurrently. All are completed, even if one fails.
    pub(super) async fn handle_concurrently(
        &self,
        term: u64,
        orders: Vec<Order>,
    ) -> Result<(), LinkError> {
        let handle = |order| Box::pin(self.handle_order(term, order));
        let mut pending: Vec<_> = orders.into_iter().map(handle).collect();
        let mut result = Ok(());
        std::future::poll_fn(|cx| {
            pending.retain_mut(|order| match order.as_mut().poll(cx) {
                Poll::Ready(Ok(())) => false,
                Poll::Ready(Err(error)) => {
                    result = Err(error);
                    false
                }
                Poll::Pending => true,
            });
            if pending.is_empty() {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
        result
    }

    /// Reports the contacts, the blocked ports and the counts of watched ones after the first route table, and whenever
    /// they change. Counts are repeated while a port is watched. Never returns.
    pub(super) async fn report_ports(&self) -> LinkError {
        let (mut reported_ports, mut is_watched) = (None, false);
        let mut reported_contacts = None;
        loop {
            let change = self.routing.change();
            let (ports, counts) = (self.routing.blocked_ports(), self.routing.traffic());
            let has_routes = self.has_routes.load(Ordering::Relaxed);
            // If the connection is closing, the next one repeats the reports.
            if has_routes && reported_ports.as_ref() != Some(&ports) {
                reported_ports = Some(ports.clone());
                let message = Box::new(AgentMessage::BlockedPorts(ports));
                self.outbox.send(message).await.unwrap_or_default();
            }
            if has_routes
                && let Some(contacts) = self.routing.contacts()
                && reported_contacts.as_ref() != Some(&contacts)
            {
                reported_contacts = Some(contacts.clone());
                let message = Box::new(AgentMessage::Contacts(contacts));
                self.outbox.send(message).await.unwrap_or_default();
            }
            if has_routes && (is_watched || counts.is_some()) {
                is_watched = counts.is_some();
                let message = Box::new(AgentMessage::Traffic(counts.unwrap_or_default()));
                self.outbox.send(message).await.unwrap_or_default();
            }
            if is_watched {
                let repeat = rt::timeout(TaskTraffic::REPEAT_INTERVAL, change);
                repeat.await.unwrap_or_default();
            } else {
                change.await;
            }
        }
    }

    async fn launch(&self, order: LaunchOrder, session: AgentSession) -> Result<(), LinkError> {
        let task = order.task.clone();
        if let Some(known) = self.runner.stored_report(&task) {
            // A retransmitted order: the scheduler may have missed the report.
            self.runner.supply_secrets(order);
            return self.send_report(known).await;
        }
        if session != self.session {
            // ORDER: the scheduler learns of this run before it can place tasks on it, and resends the orders that the
            // run does not know. Reporting the task as lost here would briefly run its instance twice.
            log::info!(
                "task {task} was assigned to a previous run of this agent; waiting for a new order"
            );
            return Ok(());
        }
        log::info!("task {task}: received the order to launch it");
        let launched = self.runner.launch(order).await;
        self.ledger.lock().handle_tasks_changed();
        match launched {
            Ok(()) => Ok(()),
            // A report would count as a failure of the task; see `MissingUsers`.
            Err(error @ LaunchError::MissingUser(_)) => {
                log::warn!("declining task {task}, which must run on another host: {error}");
                Ok(())
            }
            Err(error) => {
                log::warn!("task {task} was rejected: {}", with_causes(&error));
                self.report_lost(&task, &with_causes(&error)).await
            }
        }
    }

    async fn reconcile(&self, tasks: &[TaskId]) -> Result<(), LinkError> {
        // ORDER: never concurrently with a launch, whose task would be reported as lost until it is stored.
        let reports = self.runner.stored_reports();
        let mut known: BTreeMap<TaskId, TaskReport> =
            reports.into_iter().map(|r| (r.task.clone(), r)).collect();
        if tasks.is_empty() {
            for report in known.into_values() {
                self.send_report(report).await?;
            }
            return Ok(());
        }
        for task in tasks {
            match known.remove(task) {
                Some(report) => self.send_report(report).await?,
                None => {
                    self.report_lost(task, "the task is unknown on its host")
                        .await?
                }
            }
        }
        Ok(())
    }

    async fn report_lost(&self, task: &TaskId, reason: &str) -> Result<(), LinkError> {
        let sequence = UNKNOWN_TASK_SEQUENCE;
        let mut report = TaskReport::new(task.clone(), sequence, TaskState::Lost, clock::wall());
        report.message = Some(reason.to_owned());
        self.send_report(report).await
    }

    async fn send_report(&self, report: TaskReport) -> Result<(), LinkError> {
        self.send(AgentMessage::Report(report)).await
    }

    async fn send(&self, message: AgentMessage) -> Result<(), LinkError> {
        let sent = self.outbox.send(Box::new(message)).await;
        sent.map_err(|_| LinkError::WriteTimeout)
    }
}
