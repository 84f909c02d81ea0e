//! One term, during which the driver keeps registering with whichever master is the leader.

use super::cluster::Cluster;
use super::connection::{Candidate, Candidates, Connection};
use super::events::Event;
use super::find::{Detector, Master};
use super::transport::Endpoint;
use super::{MesosError, Shared};
use async_channel::Receiver;
use aurora_base::clock::{self, Instant};
use aurora_base::rng::Rng;
use aurora_net::rt;
use aurora_protocol::driver::{DriverCommand, DriverEvent, KnownWork};
use futures_lite::FutureExt;
use serde_json::{Value, json};
use std::future::pending;
use std::sync::Arc;
use std::time::Duration;

use crate::timeouts;

/// Maximum number of pipelined calls. The master processes most calls in less than a round trip.
const PIPELINED_CALLS_MAX: usize = 100;
/// The master's error for the ID of a framework that it has removed.
const REMOVED: &str = "Framework has been removed";
/// The master's error for a scheduler whose framework another scheduler has taken over.
const FAILED_OVER: &str = "Framework failed over";
/// The master's error when the principal differs from the one with which the framework was registered.
const PRINCIPAL_CHANGED: &str = "Changing framework's principal is not allowed";

/// The reason why a subscription ended.
#[expect(clippy::large_enum_variant, reason = "one per subscription")]
enum CloseReason {
    /// The connection was lost.
    Lost(MesosError),
    /// The framework was registered with another principal, or without one.
    PrincipalChanged,
    /// The master has removed this framework, and will not accept its ID again.
    Removed(String),
    /// This scheduler must not register again, because of this event.
    Final(DriverEvent),
}

enum Input {
    Command(DriverCommand),
    Events(Result<Vec<Event>, MesosError>),
    Timeout,
}

/// The term's state.
struct Session {
    shared: Arc<Shared>,
    term: u64,
    orders: Receiver<DriverCommand>,
    cluster: Cluster,
    /// The ID of the framework that the master has removed.
    removed_id: Option<String>,
    /// Whether to subscribe without a principal, as releases before 0.5.0 did by default.
    omits_principal: bool,
}

/// Serves a term. Never returns; the caller cancels it when the term ends.
pub(super) async fn serve(
    shared: Arc<Shared>,
    term: u64,
    known: KnownWork,
    orders: Receiver<DriverCommand>,
) {
    let options = &shared.options;
    log::info!(
        "registering at -mesos_master_address={} using the v1 HTTP API over {}",
        options.master,
        options.transport.scheme()
    );
    let detector = match Detector::start(&options.master) {
        Ok(detector) => detector,
        Err(error) => {
            let failure = DriverEvent::Failed(format!("cannot watch ZooKeeper: {error}"));
            return shared.emit(term, failure).await;
        }
    };
    let (infos, rules) = (options.infos.clone(), options.offers.clone());
    let cluster = Cluster::new(infos, rules, options.overhead, known);
    let mut session = Session {
        shared,
        term,
        orders,
        cluster,
        removed_id: None,
        omits_principal: false,
    };
    let (mut delay, mut rng) = (Duration::ZERO, Rng::from_os());
    let mut errors = ErrorThrottle::default();
    session.cluster.settle(clock::now());
    session.emit_all().await;
    loop {
        let leader = detector.leader().await;
        let tenure = Tenure {
            detector: &detector,
            master: leader.as_ref().ok().cloned(),
        };
        let registration = async { session.register(&leader?.endpoint).await };
        let end = match tenure.guard(registration).await {
            Ok((id, connection)) => {
                delay = Duration::ZERO;
                *session.shared.master.lock() = Some(connection.master().clone());
                session.run_subscription(&id, connection, &tenure).await
            }
            Err(error) => CloseReason::Lost(error),
        };
        *session.shared.master.lock() = None;
        session.cluster.disconnected();
        session.cluster.settle(clock::now());
        session.emit(DriverEvent::Unregistered).await;
        if let Some(event) = session.handle_close(end, &mut errors) {
            session.emit(event).await;
            return pending().await;
        }
        session.emit_all().await;
        delay = timeouts::REGISTRATION_BACKOFF.next(delay, &mut rng);
        if rt::timeout(delay, tenure.ended()).await.is_ok() {
            delay = Duration::ZERO;
        }
    }
}

/// The period during which one master, or none, is the leader.
struct Tenure<'a> {
    detector: &'a Detector,
    master: Option<Master>,
}

impl Tenure<'_> {
    async fn ended(&self) -> MesosError {
        self.detector.elected_after(self.master.as_ref()).await
    }

    /// Abandons `exchange` when another master is elected: a frozen one neither responds nor disconnects.
    async fn guard<T>(
        &self,
        exchange: impl Future<Output = Result<T, MesosError>>,
    ) -> Result<T, MesosError> {
        async { Err(self.ended().await) }.or(exchange).await
    }
}

/// Logs a registration error when it changes, and periodically otherwise.
#[derive(Default)]
struct ErrorThrottle {
    message: String,
    at: Instant,
}

impl ErrorThrottle {
    fn warn(&mut self, reason: &str) {
        let now = clock::now();
        if self.message != reason || now.since(self.at) >= timeouts::MASTER_ERROR_LOG_INTERVAL {
            log::warn!("not registered at -mesos_master_address: {reason}");
            (self.message, self.at) = (reason.to_owned(), now);
        }
    }
}

impl Session {
    async fn emit(&self, event: DriverEvent) {
        self.shared.emit(self.term, event).await;
    }

    async fn emit_all(&mut self) {
        while let Some(event) = self.cluster.outbox.events.pop_front() {
            self.emit(event).await;
        }
    }

    /// Prepares the next attempt to subscribe, or returns the event that rules one out.
    fn handle_close(
        &mut self,
        reason: CloseReason,
        errors: &mut ErrorThrottle,
    ) -> Option<DriverEvent> {
        let has_principal = self.shared.options.framework.get("principal").is_some();
        match reason {
            CloseReason::Lost(error) => errors.warn(&error.to_string()),
            CloseReason::PrincipalChanged if has_principal && !self.omits_principal => {
                log::info!("the Mesos master rejects the principal; retrying without one");
                self.omits_principal = true;
            }
            CloseReason::PrincipalChanged => {
                return Some(DriverEvent::Failed(format!(
                    "the Mesos master rejected this scheduler: {PRINCIPAL_CHANGED}. Use the \
                     -framework_authentication_file with which the framework was registered"
                )));
            }
            CloseReason::Removed(id) => {
                log::error!(
                    "the Mesos master has removed this framework and all its tasks, because it was disconnected for \
                     longer than -framework_failover_timeout or an operator tore it down. Registering as a new \
                     framework and restarting the tasks"
                );
                self.removed_id = Some(id);
            }
            CloseReason::Final(event) => return Some(event),
        }
        None
    }

    /// Tries every address of `master`, in the order in which they respond.
    async fn register(&self, master: &Endpoint) -> Result<(String, Connection), MesosError> {
        let candidates = Candidates::probe(&self.shared.options.transport, master).await?;
        let mut errors = Vec::new();
        while let Some(candidate) = candidates.next().await {
            // An ID is only created once a master responds.
            match async { self.subscribe(candidate?).await }.await {
                Ok(subscription) => return Ok(subscription),
                Err(error) => errors.push(error.to_string()),
            }
        }
        // A stable message lets the log suppress repeats.
        errors.sort();
        errors.dedup();
        Err(MesosError::Rejected(errors.join("; ")))
    }

    /// Waits until this scheduler's leadership is confirmed, then subscribes.
    async fn subscribe(&self, candidate: Candidate) -> Result<(String, Connection), MesosError> {
        let options = &self.shared.options;
        let id = self.framework_id().await;
        let mut framework = options.framework.clone();
        if let Some(fields) = framework.as_object_mut().filter(|_| self.omits_principal) {
            fields.remove("principal");
        }
        framework["id"] = json!({"value": id});
        let call = json!({
            "type": "SUBSCRIBE",
            "framework_id": {"value": id},
            "subscribe": {"framework_info": framework},
        });
        let credentials = options.credentials.as_ref();
        let connection =
            Connection::subscribe(&options.transport, candidate, credentials, &call).await?;
        Ok((id, connection))
    }

    async fn framework_id(&self) -> String {
        loop {
            let leads = match self.shared.confirm.get() {
                Some(confirm) => confirm().await,
                None => None,
            };
            match leads.map(|leadership| leadership.framework) {
                Some(Some(id)) if self.removed_id.as_ref() != Some(&id) => return id,
                Some(instead_of) => self.emit(DriverEvent::FrameworkNeeded { instead_of }).await,
                None => {}
            }
            rt::sleep(timeouts::LEADERSHIP_RETRY_DELAY).await;
        }
    }

    /// Relays events, orders and calls until the subscription ends.
    async fn run_subscription(
        &mut self,
        id: &str,
        mut connection: Connection,
        tenure: &Tenure<'_>,
    ) -> CloseReason {
        let master = connection.master().to_string();
        loop {
            let input = self.next(&mut connection, tenure).await;
            let now = clock::now();
            match input {
                Input::Command(command) => {
                    self.cluster.command(now, command);
                    while let Ok(command) = self.orders.try_recv() {
                        self.cluster.command(now, command);
                    }
                }
                Input::Events(Err(error)) => return CloseReason::Lost(error),
                Input::Events(Ok(events)) => {
                    for event in events {
                        match event.kind.as_str() {
                            "SUBSCRIBED" => self.subscribed(&event, &master).await,
                            "ERROR" => return end(id, event.error.message),
                            _ => self.cluster.event(now, event),
                        }
                    }
                }
                Input::Timeout => {}
            }
            self.cluster.settle(now);
            while !self.cluster.outbox.calls.is_empty() {
                let some = self.cluster.outbox.calls.len().min(PIPELINED_CALLS_MAX);
                let mut calls: Vec<Value> = self.cluster.outbox.calls.drain(..some).collect();
                for call in &mut calls {
                    call["framework_id"] = json!({"value": id});
                }
                if let Err(error) = tenure.guard(connection.call(&calls)).await {
                    return CloseReason::Lost(error);
                }
            }
            self.emit_all().await;
        }
    }

    async fn next(&self, connection: &mut Connection, tenure: &Tenure<'_>) -> Input {
        // The channel closes when the term ends.
        let command = async { Input::Command(rt::next(&self.orders).await) };
        let events = async { Input::Events(tenure.guard(connection.events()).await) };
        let due = async {
            rt::sleep_until(self.cluster.deadline()).await;
            Input::Timeout
        };
        command.or(events).or(due).await
    }

    async fn subscribed(&mut self, event: &Event, master: &str) {
        let id = &event.subscribed.framework_id.value;
        log::info!("registered with the Mesos master at {master} as framework {id}");
        self.cluster.subscribed(clock::now());
        self.emit(DriverEvent::Registered).await;
    }
}

/// Classifies the error with which the master ended a subscription. Only the message text distinguishes the cases.
fn end(id: &str, message: String) -> CloseReason {
    if message.contains(REMOVED) {
        CloseReason::Removed(id.to_owned())
    } else if message.contains(PRINCIPAL_CHANGED) {
        CloseReason::PrincipalChanged
    } else if message.contains(FAILED_OVER) {
        CloseReason::Final(DriverEvent::Replaced(format!(
            "another scheduler has taken over the framework {id}; exiting"
        )))
    } else {
        let reason = format!("the Mesos master rejected this scheduler: {message}");
        CloseReason::Final(DriverEvent::Failed(reason))
    }
}
