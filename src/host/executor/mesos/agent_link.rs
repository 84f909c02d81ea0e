//! The connection to the Mesos agent that started this executor, over its v1 API. It is non-blocking and driven by the
//! event loop.
//!
//! The agent may restart at any time, and then kills every executor that has not resubscribed within two seconds. A
//! lost connection is therefore retried several times per second, until the agent's recovery timeout.

use super::event_stream::EventStream;
use crate::http::{Exchange, encode_request};
use crate::journal;
use crate::timeouts;
use aurora_base::base64;
use aurora_base::clock::{self, Instant};
use aurora_base::rng::secret_bytes;
use aurora_base::units::parse_duration;
use aurora_model::{Exit, TaskState};
use aurora_protocol::driver::{EXIT_SIGNAL_LABEL, EXIT_STATUS_LABEL, FAILED_PROCESS_LABEL};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::io;
use std::net::SocketAddr;
use std::os::fd::BorrowedFd;
use std::time::Duration;
use thiserror::Error;

const PATH: &str = "/api/v1/executor";

/// The environment is not that of a Mesos executor.
#[derive(Debug, Error)]
pub(crate) enum EnvironmentError {
    #[error(
        "environment variable {0} is not set: --task-dir is required unless a Mesos agent starts the executor"
    )]
    Missing(&'static str),
    #[error("MESOS_AGENT_ENDPOINT={0} is not a valid address")]
    Address(String),
}

/// An order or event from the agent.
#[derive(Debug)]
pub(crate) enum AgentOrder {
    Kill,
    /// The subscription is confirmed; carries the agent's host name.
    Subscribed {
        hostname: String,
    },
    Launch(Box<Value>),
    ShutDown,
}

/// An update that the agent has not acknowledged.
#[derive(Debug)]
struct Update {
    uuid: String,
    status: Value,
    is_sent: bool,
}

/// The connection to the agent.
#[derive(Debug)]
pub(crate) struct AgentLink {
    address: SocketAddr,
    framework: String,
    executor: String,
    token: Option<String>,
    /// How long to wait for a disconnected agent; zero if it does not checkpoint its executors.
    recovery: Duration,
    stream: Option<EventStream>,
    retry_at: Instant,
    disconnected_at: Option<Instant>,
    call: Option<Exchange>,
    /// The launched task, kept until the agent acknowledges its first update.
    task: Option<Value>,
    task_id: String,
    updates: VecDeque<Update>,
    has_timed_out: bool,
    /// Whether a failure of the first subscription has been logged.
    has_logged_tls_hint: bool,
    /// Whether the agent is shutting down this executor, after which it acknowledges nothing.
    is_shutting_down: bool,
}

impl AgentLink {
    /// Reads the environment variables set by the agent.
    pub(crate) fn from_environment(now: Instant) -> Result<Self, EnvironmentError> {
        let optional = |name| std::env::var(name).ok().filter(|value| !value.is_empty());
        let required = |name| optional(name).ok_or(EnvironmentError::Missing(name));
        let endpoint = required("MESOS_AGENT_ENDPOINT")?;
        let address = endpoint.parse();
        let checkpoints = optional("MESOS_CHECKPOINT").as_deref() == Some("1");
        let recovery = optional("MESOS_RECOVERY_TIMEOUT");
        let recovery = recovery.and_then(|text| parse_duration(&text).ok());
        Ok(Self {
            address: address.map_err(|_| EnvironmentError::Address(endpoint))?,
            framework: required("MESOS_FRAMEWORK_ID")?,
            executor: required("MESOS_EXECUTOR_ID")?,
            token: optional("MESOS_EXECUTOR_AUTHENTICATION_TOKEN"),
            recovery: if checkpoints {
                recovery.unwrap_or(timeouts::MESOS_RECOVERY)
            } else {
                Duration::ZERO
            },
            stream: None,
            retry_at: now,
            disconnected_at: Some(now),
            call: None,
            task: None,
            task_id: String::new(),
            updates: VecDeque::new(),
            has_timed_out: false,
            has_logged_tls_hint: false,
            is_shutting_down: false,
        })
    }

    /// Whether all updates have been delivered, or can no longer be.
    pub(crate) fn is_done(&self) -> bool {
        let is_flushed = self.call.is_none() && self.updates.iter().all(|update| update.is_sent);
        self.has_timed_out || self.updates.is_empty() || (self.is_shutting_down && is_flushed)
    }

    /// Queues a status update.
    pub(crate) fn report(
        &mut self,
        state: TaskState,
        message: Option<&str>,
        exit: Option<Exit>,
        failed_process: Option<&str>,
    ) {
        let state = match state {
            TaskState::Failed => "TASK_FAILED",
            TaskState::Finished => "TASK_FINISHED",
            TaskState::Killed => "TASK_KILLED",
            TaskState::Lost => "TASK_LOST",
            TaskState::Running => "TASK_RUNNING",
            TaskState::Starting => "TASK_STARTING",
        };
        let mut uuid = [0; 16];
        secret_bytes(&mut uuid);
        // An RFC 4122 version 4 UUID.
        uuid[6] = uuid[6] & 0x0f | 0x40;
        uuid[8] = uuid[8] & 0x3f | 0x80;
        let uuid = base64::encode(&uuid);
        let labels = exit.map(|exit| match exit {
            Exit::Status(status) => (EXIT_STATUS_LABEL, status),
            Exit::Signal(signal) => (EXIT_SIGNAL_LABEL, signal),
        });
        let labels = labels.map(|(key, value)| json!({"key": key, "value": value.to_string()}));
        let process = failed_process.map(|it| json!({"key": FAILED_PROCESS_LABEL, "value": it}));
        let labels = Vec::from_iter(labels.into_iter().chain(process));
        let status = json!({
            "task_id": {"value": self.task_id},
            "executor_id": {"value": self.executor},
            "state": state,
            "source": "SOURCE_EXECUTOR",
            "message": message,
            "labels": {"labels": labels},
            "timestamp": clock::wall().as_ms() as f64 / 1_000.0,
            "uuid": uuid,
        });
        self.updates.push_back(Update {
            uuid,
            status,
            is_sent: false,
        });
    }

    pub(crate) fn fds(&self) -> impl Iterator<Item = (BorrowedFd<'_>, bool)> {
        let stream = self.stream.iter().map(|it| &it.exchange);
        stream
            .chain(&self.call)
            .map(|it| (it.fd(), it.wants_write()))
    }

    pub(crate) fn deadline(&self) -> Option<Instant> {
        let has_unsent = self.updates.iter().any(|update| !update.is_sent);
        if has_unsent && self.call.is_none() && self.disconnected_at.is_none() {
            return Some(Instant::ZERO);
        }
        let stream = match &self.stream {
            None if self.has_timed_out => Instant::NEVER,
            None => self.retry_at,
            Some(stream) if stream.is_open() => Instant::NEVER,
            Some(stream) => stream.exchange.deadline,
        };
        let call = self.call.as_ref().map_or(Instant::NEVER, |it| it.deadline);
        Some(stream.min(call)).filter(|at| *at != Instant::NEVER)
    }

    fn post(&self, mut call: Value, connection: &str, now: Instant) -> io::Result<Exchange> {
        call["framework_id"] = json!({"value": self.framework});
        call["executor_id"] = json!({"value": self.executor});
        let mut headers = format!(
            "Content-Type: application/json\r\nAccept: application/json\r\nConnection: {connection}\r\n"
        );
        if let Some(token) = &self.token {
            headers.push_str(&format!("Authorization: Bearer {token}\r\n"));
        }
        let request = encode_request(self.address, PATH, &headers, Some(&call.to_string()));
        Exchange::start(self.address, request, now + timeouts::MESOS_RESPONSE)
    }

    /// Makes as much progress as the sockets allow, and returns the orders received.
    pub(crate) fn poll(&mut self, now: Instant) -> Vec<AgentOrder> {
        let mut orders = Vec::new();
        if self.has_timed_out {
            return orders;
        }
        if self.stream.is_none() && now >= self.retry_at {
            self.subscribe(now);
        }
        if let Some(stream) = &mut self.stream {
            match stream.poll(now) {
                Ok(records) => orders.extend(records.iter().filter_map(|it| self.handle_event(it))),
                Err(reason) => self.disconnect(now, &reason),
            }
        }
        if self
            .disconnected_at
            .is_some_and(|since| now.since(since) > self.recovery)
            && self.stream.is_none()
        {
            journal::note(format_args!(
                "timed out reconnecting to the Mesos agent; killing the task"
            ));
            self.has_timed_out = true;
            orders.push(AgentOrder::ShutDown);
        }
        self.send(now);
        orders
    }

    fn subscribe(&mut self, now: Instant) {
        let updates = self.updates.iter();
        let updates: Vec<Value> = updates.map(|it| json!({"status": it.status})).collect();
        let tasks: Vec<&Value> = self.task.iter().collect();
        let call = json!({
            "type": "SUBSCRIBE",
            "subscribe": {"unacknowledged_tasks": tasks, "unacknowledged_updates": updates},
        });
        match self.post(call, "keep-alive", now) {
            Ok(exchange) => self.stream = Some(EventStream::new(exchange)),
            Err(error) => self.disconnect(now, &error.to_string()),
        }
    }

    fn disconnect(&mut self, now: Instant, reason: &str) {
        if self.disconnected_at.is_none() {
            journal::note(format_args!(
                "lost the connection to the Mesos agent: {reason}"
            ));
            self.disconnected_at = Some(now);
        } else if self.task_id.is_empty() && !std::mem::replace(&mut self.has_logged_tls_hint, true)
        {
            journal::note(format_args!(
                "cannot subscribe to the Mesos agent: {reason}. This executor does not support TLS; if the agent uses \
                 it, start the agent with LIBPROCESS_SSL_SUPPORT_DOWNGRADE=true"
            ));
        }
        (self.stream, self.call) = (None, None);
        self.retry_at = now + timeouts::MESOS_RETRY_DELAY;
    }

    fn handle_event(&mut self, record: &[u8]) -> Option<AgentOrder> {
        let event: Value = serde_json::from_slice(record).ok()?;
        match event["type"].as_str()? {
            "SUBSCRIBED" => {
                self.disconnected_at = None;
                // The subscription request included them.
                self.updates
                    .iter_mut()
                    .for_each(|update| update.is_sent = true);
                let hostname = event["subscribed"]["agent_info"]["hostname"].as_str();
                let hostname = hostname.unwrap_or("localhost").to_owned();
                Some(AgentOrder::Subscribed { hostname })
            }
            "LAUNCH" => {
                let task = event["launch"]["task"].clone();
                self.task_id = task["task_id"]["value"].as_str()?.to_owned();
                self.task = Some(task.clone());
                Some(AgentOrder::Launch(Box::new(task)))
            }
            "ACKNOWLEDGED" => {
                let uuid = event["acknowledged"]["uuid"].as_str()?;
                self.updates.retain(|update| update.uuid != uuid);
                self.task = None;
                None
            }
            "KILL" => Some(AgentOrder::Kill),
            "SHUTDOWN" => {
                self.is_shutting_down = true;
                Some(AgentOrder::ShutDown)
            }
            "ERROR" => {
                let message = event["error"]["message"].as_str().unwrap_or_default();
                journal::note(format_args!("error from the Mesos agent: {message}"));
                None
            }
            _ => None,
        }
    }

    /// Sends the updates one at a time.
    fn send(&mut self, now: Instant) {
        if self.disconnected_at.is_some() {
            return;
        }
        if self.call.is_none()
            && let Some(at) = self.updates.iter().position(|update| !update.is_sent)
        {
            let update = json!({"type": "UPDATE", "update": {"status": self.updates[at].status}});
            match self.post(update, "close", now) {
                Ok(exchange) => (self.updates[at].is_sent, self.call) = (true, Some(exchange)),
                Err(error) => return self.disconnect(now, &error.to_string()),
            }
        }
        match self.call.as_mut().and_then(|call| call.poll(now)) {
            None => {}
            Some(Ok(response)) if response.status == 202 => self.call = None,
            Some(Ok(response)) => {
                let reason = format!(
                    "status update rejected: {} {}",
                    response.status,
                    response.text()
                );
                self.disconnect(now, &reason);
            }
            Some(Err(error)) => self.disconnect(now, &error.to_string()),
        }
    }
}
