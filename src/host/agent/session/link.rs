//! The connection to the leading scheduler, from the welcome until it closes.

use super::dial::LeaderConnection;
use super::ledger::SharedLedger;
use super::order_handler::{self, OrderHandler};
use super::report_forwarder::ReportForwarder;
use super::usage_reporter::UsageReporter;
use super::wire::{LinkError, flush_with_timeout, receive};
use super::{Routing, SessionConfig, Timing};
use crate::runner::TaskRunner;
use crate::timeouts;
use async_channel::{Receiver, Sender};
use aurora_base::clock;
use aurora_model::TaskReport;
use aurora_net::frames::{Connection, FrameReader, FrameWriter};
use aurora_net::rt;
use aurora_protocol::agent::{
    AgentMessage, Membership, Order, REPORTS_PER_MESSAGE, SchedulerMessage,
};
use futures_lite::{FutureExt, future};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

/// Capacity of the send queue. The channel preallocates its slots, so messages are boxed.
const OUTBOX_CAPACITY: usize = 1_024;

/// Number of orders that are read ahead of their execution. It covers the launches that a scheduler sends at a time,
/// and the acknowledgments of their reports.
const ORDERS_CAPACITY: usize = 2_048;

/// Number of bytes batched before a flush.
const BATCH_BYTES: usize = 256 << 10;

/// Maximum number of launches stored concurrently. Each syncs three times, and concurrent syncs share disk flushes.
const CONCURRENT_LAUNCHES_MAX: usize = 8;
/// The same for kills and acknowledgements. Those of terminal states share one sync.
const CONCURRENT_ENDINGS_MAX: usize = 32;

/// A reason to close a healthy connection.
#[derive(Debug)]
pub(super) enum Change {
    /// The log of the cluster in which the agent is a guest now has jobs.
    Adopted,
    /// Another scheduler has become the leader.
    Leader(Box<LeaderConnection>),
    /// The host's offer has changed, which requires a new connection.
    Offer,
}

/// The reason a connection closed.
#[derive(Debug)]
pub(super) enum CloseReason {
    Left(Change),
    Lost(LinkError),
}

/// Executes the orders of the scheduler that welcomed the agent, until the connection closes or there is a `change`. An
/// order that has been started always completes.
pub(super) async fn serve<R: TaskRunner>(
    runner: &R,
    forwarder: &ReportForwarder,
    config: &SessionConfig,
    (routing, updates): (&Routing, Sender<Membership>),
    welcomed: LeaderConnection,
    change: impl Future<Output = Change>,
) -> CloseReason {
    let (is_guest, may_be_outdated) = (welcomed.is_guest, welcomed.may_be_outdated());
    if !is_guest && let Err(error) = order_handler::check_fence(runner, welcomed.term).await {
        return CloseReason::Lost(error);
    }
    let Connection {
        reader,
        writer,
        hangup,
    } = welcomed.connection;
    let (outbox, waiting) = async_channel::bounded(OUTBOX_CAPACITY);
    // No report is missed from here on; earlier ones are covered by the host's latest reports.
    forwarder.connect(outbox.clone());
    let ledger = SharedLedger::default();
    let link_writer = LinkWriter {
        writer,
        waiting,
        ledger: Arc::clone(&ledger),
        timing: config.timing,
    };
    let writing = {
        let (runner, hangup) = (runner.clone(), hangup.clone());
        rt::spawn("agent-speaker", async move {
            let reason = link_writer.run(&runner).await;
            // Wakes the reading half.
            hangup.hang_up();
            reason
        })
    };
    let handler = OrderHandler {
        runner,
        session: config.session,
        outbox: outbox.clone(),
        ledger,
        routing,
        may_be_outdated,
        has_routes: AtomicBool::new(false),
        usage: UsageReporter::default(),
    };
    let mut left = None;
    let leaving = async {
        let change = change.await;
        let is_silent = matches!(change, Change::Leader(_));
        left = Some(change);
        // Accept no more messages. Queued ones are still sent, unless the scheduler may be gone.
        outbox.close();
        if !is_silent {
            rt::sleep(timeouts::SESSION_FLUSH).await;
        }
        hangup.hang_up();
        future::pending().await
    };
    let reading = read_messages(reader, &handler, config.timing, updates, is_guest);
    let reason = reading
        .or(leaving)
        .or(handler.report_ports())
        .or(handler.usage.run(runner, routing, &outbox))
        .await;
    hangup.hang_up();
    forwarder.disconnect();
    let reason = writing.cancel().await.unwrap_or(reason);
    left.map_or(CloseReason::Lost(reason), CloseReason::Left)
}

/// Handles incoming messages until the connection closes. Orders that have not been started by then are dropped, like
/// those still in transit.
async fn read_messages<R: TaskRunner>(
    mut reader: FrameReader,
    handler: &OrderHandler<'_, R>,
    timing: Timing,
    updates: Sender<Membership>,
    is_guest: bool,
) -> LinkError {
    let (queue, orders) = async_channel::bounded(ORDERS_CAPACITY);
    let mut closed = None;
    let reading = async {
        closed = Some(loop {
            match receive(&mut reader, timing.dead_after).await {
                Ok(SchedulerMessage::Heartbeat) => {}
                Ok(SchedulerMessage::Membership(it)) => drop(updates.force_send(*it)),
                // As a guest of another cluster's leader, the agent keeps its own cluster's routes,
                // sandboxes and fence.
                Ok(SchedulerMessage::Order {
                    order: Order::Housekeeping(_) | Order::Routes(_),
                    ..
                }) if is_guest => {}
                // A new cluster that awaits its restore has no settings yet, and must not clear those of a guest.
                Ok(SchedulerMessage::Order {
                    order: Order::Settings(values),
                    ..
                }) if is_guest && values.by_name.is_empty() => {}
                Ok(SchedulerMessage::Order { term, order }) => {
                    // ORDER: ahead of the queue, or a backlog of launches would cause the report to be resent.
                    if let Order::Acknowledge { sequence, task } = &order {
                        handler.ledger.lock().handle_acknowledged(task, *sequence);
                    }
                    let own_term = is_guest.then(|| handler.runner.highest_term());
                    let order = Box::new((own_term.unwrap_or(term), order));
                    queue.send(order).await.unwrap_or_default();
                    // Read on, so that launches that arrive together are stored together.
                    continue;
                }
                Ok(SchedulerMessage::Reject { reason, .. }) => break LinkError::Dismissed(reason),
                Ok(SchedulerMessage::Welcome { .. }) => {
                    break LinkError::Unexpected("second welcome");
                }
                Err(error) => break error,
            }
            future::yield_now().await;
        });
        queue.close();
        future::pending().await
    };
    match execute_orders(&orders, handler).or(reading).await {
        Ok(()) => closed.expect("only the reader closes the queue"),
        Err(error) => error,
    }
}

/// Whether `next` may run concurrently with the orders in `batch`.
fn may_join(batch: &[Order], next: &Order) -> bool {
    let is_ending = |it: &Order| matches!(it, Order::Acknowledge { .. } | Order::Kill { .. });
    match (&batch[0], next) {
        (Order::Launch { .. }, Order::Launch { .. }) => batch.len() < CONCURRENT_LAUNCHES_MAX,
        (first, next) => {
            is_ending(first) && is_ending(next) && batch.len() < CONCURRENT_ENDINGS_MAX
        }
    }
}

/// Executes orders in sequence, and consecutive ones of a kind concurrently, until the queue is closed.
async fn execute_orders<R: TaskRunner>(
    orders: &Receiver<Box<(u64, Order)>>,
    handler: &OrderHandler<'_, R>,
) -> Result<(), LinkError> {
    let mut next = None;
    loop {
        if next.is_none() {
            next = orders.recv().await.ok();
        }
        let Some(first) = next.take().filter(|_| !orders.is_closed()) else {
            return Ok(());
        };
        let (term, mut batch) = (first.0, vec![first.1]);
        loop {
            next = orders.try_recv().ok();
            match next.take_if(|it| it.0 == term && may_join(&batch, &it.1)) {
                Some(order) => batch.push(order.1),
                None => break,
            }
        }
        handler.handle_concurrently(term, batch).await?;
        // A continuous stream of orders must not starve the reports.
        future::yield_now().await;
    }
}

/// The writing half.
struct LinkWriter {
    writer: FrameWriter,
    waiting: Receiver<Box<AgentMessage>>,
    ledger: SharedLedger,
    timing: Timing,
}

impl LinkWriter {
    async fn run(mut self, runner: &impl TaskRunner) -> LinkError {
        match self.write_messages(runner).await {
            Ok(()) => LinkError::WriteTimeout,
            Err(error) => error,
        }
    }

    /// Sends the state of all tasks, then the queued messages, interleaved with heartbeats and resent reports.
    async fn write_messages(&mut self, runner: &impl TaskRunner) -> Result<(), LinkError> {
        self.send_tasks(runner.stored_reports()).await?;
        let mut beat = rt::next_tick(self.timing.heartbeat);
        loop {
            let tick = async {
                rt::sleep_until(beat).await;
                Ok(None)
            };
            let waiting = &self.waiting;
            let next = async { waiting.recv().await.map(Some) };
            match next.or(tick).await {
                Ok(Some(message)) => self.feed_with_followers(message),
                Ok(None) => {
                    beat = rt::next_tick(self.timing.heartbeat);
                    self.feed(&AgentMessage::Heartbeat);
                    self.feed_unacknowledged(runner);
                }
                Err(_) => return Ok(()),
            }
            flush_with_timeout(&mut self.writer, self.timing.dead_after).await?;
        }
    }

    async fn send_tasks(&mut self, reports: Vec<TaskReport>) -> Result<(), LinkError> {
        let mut parts: Vec<&[TaskReport]> = reports.chunks(REPORTS_PER_MESSAGE).collect();
        if parts.is_empty() {
            parts.push(&[]);
        }
        let count = parts.len();
        for (n, part) in parts.into_iter().enumerate() {
            self.note_sent(part);
            let message = AgentMessage::Tasks {
                last: n + 1 == count,
                reports: part.to_vec(),
            };
            self.feed(&message);
            flush_with_timeout(&mut self.writer, self.timing.dead_after).await?;
        }
        Ok(())
    }

    fn feed_with_followers(&mut self, first: Box<AgentMessage>) {
        let mut message = first;
        loop {
            if let AgentMessage::Report(report) = &*message {
                self.note_sent(std::slice::from_ref(report));
            }
            self.feed(&message);
            if self.writer.buffered() >= BATCH_BYTES {
                return;
            }
            match self.waiting.try_recv() {
                Ok(next) => message = next,
                Err(_) => return,
            }
        }
    }

    fn feed_unacknowledged(&mut self, runner: &impl TaskRunner) {
        let due = {
            let mut ledger = self.ledger.lock();
            if ledger.is_settled() {
                return;
            }
            ledger.poll_resend(
                runner.stored_reports(),
                clock::now(),
                self.timing.resend_after,
            )
        };
        for report in due {
            if self.writer.buffered() >= BATCH_BYTES {
                return;
            }
            self.note_sent(std::slice::from_ref(&report));
            self.feed(&AgentMessage::Report(report));
        }
    }

    fn note_sent(&self, reports: &[TaskReport]) {
        let now = clock::now();
        let mut ledger = self.ledger.lock();
        for report in reports {
            ledger.handle_sent(&report.task, report.sequence, now);
        }
    }

    fn feed(&mut self, message: &AgentMessage) {
        match message.encode() {
            Some(bytes) => self.writer.feed(&bytes),
            None => log::error!("dropped a message to the scheduler that exceeds the size limit"),
        }
    }
}
