//! Posts the changes of tasks to a server of the operator's (`-webhook_config`).
//!
//! Upstream tries each post once. Here a receiver that cannot be reached gets what it missed when it is back, and one
//! that answers with an error of its own is asked a few times. What waits is bounded: then the oldest changes are
//! dropped. The changes of one task arrive in their order, those of different tasks side by side.
//!
//! Nothing is stored: what waits when a scheduler ends is lost.

mod config;
#[cfg(test)]
mod tests;

pub use config::WebhookConfig;

use async_channel::{Receiver, Sender, bounded};
use aurora_base::backoff::Backoff;
use aurora_base::clock;
use aurora_base::rng::Rng;
use aurora_base::stats::{self, Counter};
use aurora_model::{ScheduleStatus, ScheduledTask, TaskId};
use aurora_net::rt;
use aurora_net::web::{self, Web};
use aurora_thrift::convert::{scheduled_task_to_wire, status_to_wire};
use aurora_thrift::protocol::plain_json;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// How many requests are made at once.
const LANES: usize = 4;

/// How many changes wait in each lane.
const WAITING: usize = 2_500;

/// How often a change is sent to a receiver that answers with an error of its own.
const TRIES: u32 = 5;

/// The pauses between tries.
const PAUSES: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(30));

/// A task that has taken another state.
#[derive(Clone, Debug)]
struct Event {
    before: ScheduleStatus,
    task: Arc<ScheduledTask>,
}

/// The way to the receiver.
#[derive(Debug)]
pub struct Webhook {
    config: Arc<WebhookConfig>,
    lanes: Vec<Sender<Event>>,
    dropped: Counter,
}

impl Webhook {
    /// Starts the fibers that send.
    pub fn start(config: WebhookConfig) -> Self {
        Self::with_pauses(config, Backoff::new(PAUSES.0, PAUSES.1))
    }

    fn with_pauses(config: WebhookConfig, pauses: Backoff) -> Self {
        let config = Arc::new(config);
        let post = Arc::new(Post::new(Arc::clone(&config)));
        let mut lanes = Vec::new();
        for _ in 0..LANES {
            let (sender, events) = bounded(WAITING);
            lanes.push(sender);
            rt::spawn("webhook", send_all(Arc::clone(&post), events, pauses)).detach();
        }
        Self {
            config,
            lanes,
            dropped: stats::global().counter("webhooks_dropped"),
        }
    }

    /// Takes a change of a task. A new task comes from INIT.
    pub fn tell(&self, before: Option<ScheduleStatus>, task: &Arc<ScheduledTask>) {
        let before = before.unwrap_or(ScheduleStatus::Init);
        if before == task.status || !self.config.has(task.status) {
            return;
        }
        let task = Arc::clone(task);
        let lane = &self.lanes[lane_of(&task.id)];
        // Of what waits, the oldest gives way.
        if let Ok(Some(_)) = lane.force_send(Event { before, task }) {
            self.dropped.increment();
        }
    }
}

fn lane_of(task: &TaskId) -> usize {
    let sum = task.as_str().bytes().map(usize::from).sum::<usize>();
    sum % LANES
}

/// The outcome of one try.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Taken,
    /// With this status, which another try would not change.
    Refused(u16),
    /// With this status, which may pass.
    Failed(u16),
    Unreachable(String),
}

impl Outcome {
    fn of_status(status: u16) -> Self {
        match status {
            200..=299 => Self::Taken,
            408 | 425 | 429 | 500..=599 => Self::Failed(status),
            _ => Self::Refused(status),
        }
    }
}

async fn send_all(post: Arc<Post>, events: Receiver<Event>, pauses: Backoff) {
    let mut rng = Rng::from_os();
    while let Ok(event) = events.recv().await {
        let mut pause = Duration::ZERO;
        let mut failures = 0;
        loop {
            let (post, event) = (Arc::clone(&post), event.clone());
            match rt::unblock(move || post.send(&event)).await {
                Outcome::Taken | Outcome::Refused(_) => break,
                Outcome::Failed(_) => failures += 1,
                Outcome::Unreachable(_) => {}
            }
            if failures == TRIES {
                break;
            }
            pause = pauses.next(pause, &mut rng);
            rt::sleep(pause).await;
        }
    }
}

/// What became of the requests, under upstream's names.
#[derive(Debug)]
pub struct Counters {
    attempts: Counter,
    success: Counter,
    errors: Counter,
    user_errors: Counter,
}

impl Counters {
    /// The counters of this program. They are there from then on, with or without a receiver.
    pub fn global() -> Self {
        let counter = |name: &str| stats::global().counter(&format!("webhooks_{name}"));
        Self {
            attempts: counter("attempts"),
            success: counter("success"),
            errors: counter("errors"),
            user_errors: counter("user_errors"),
        }
    }
}

/// Makes the requests.
struct Post {
    config: Arc<WebhookConfig>,
    agent: ureq::Agent,
    counters: Counters,
    /// Whether the last request failed, so that the log has one line for each trouble.
    is_in_trouble: AtomicBool,
}

impl Post {
    fn new(config: Arc<WebhookConfig>) -> Self {
        let limits = ureq::Agent::config_builder()
            .http_status_as_error(false)
            .max_redirects(0)
            .max_redirects_will_error(false)
            .timeout_global(Some(config.timeout))
            .user_agent("Aurora");
        Self {
            config,
            agent: Web::from_env().agent(limits),
            counters: Counters::global(),
            is_in_trouble: AtomicBool::new(false),
        }
    }

    fn send(&self, event: &Event) -> Outcome {
        self.counters.attempts.increment();
        let mut request = self.agent.post(&self.config.url);
        for (name, value) in &self.config.headers {
            request = request.header(name, value);
        }
        let request = request.header("Timestamp", clock::wall().as_ms().to_string());
        let outcome = match request.send(&body(event)) {
            Ok(response) => Outcome::of_status(response.status().as_u16()),
            Err(error) => Outcome::Unreachable(web::explain(&error, None)),
        };
        self.note(&outcome);
        outcome
    }

    fn note(&self, outcome: &Outcome) {
        let (counter, trouble) = match outcome {
            Outcome::Taken => (&self.counters.success, None),
            Outcome::Refused(status) | Outcome::Failed(status) => (
                &self.counters.user_errors,
                Some(format!("it answers with status {status}")),
            ),
            Outcome::Unreachable(why) => (&self.counters.errors, Some(why.clone())),
        };
        counter.increment();
        let was_in_trouble = self
            .is_in_trouble
            .swap(trouble.is_some(), Ordering::Relaxed);
        let place = &self.config.place;
        match trouble {
            Some(why) if !was_in_trouble => log::warn!("webhook {place} takes no changes: {why}"),
            None if was_in_trouble => log::info!("webhook {place} takes changes again"),
            Some(_) | None => {}
        }
    }
}

/// A change as upstream posts it.
fn body(event: &Event) -> Vec<u8> {
    let task = plain_json::to_java(&scheduled_task_to_wire(&event.task));
    let before = status_to_wire(event.before);
    let end = format!(",\"oldState\":{{\"value\":\"{before}\"}}}}");
    [b"{\"task\":".as_slice(), &task, end.as_bytes()].concat()
}
