//! Posts the state changes of tasks to an operator's server (`-webhook_config`), and health notifications.
//!
//! Upstream makes one attempt per event. Here `queue` retries within limits, so a receiver may get an event more than
//! once and deduplicates by its ID. Nothing is stored: queued events are lost when the scheduler exits.

mod config;
mod event;
mod notify;
mod post;
mod queue;
#[cfg(test)]
mod tests;

pub use config::WebhookConfig;
pub use notify::{NotificationSender, UrlSource};
pub use post::{Counters, Outcome};

use crate::timeouts;
use aurora_base::backoff::Backoff;
use aurora_base::clock::{self, Instant};
use aurora_base::rng::Rng;
use aurora_base::stats;
use aurora_base::sync::Mutex;
use aurora_model::{ScheduleStatus, ScheduledTask};
use aurora_net::rt::{self, Fiber, Notify};
use event::Event;
use futures_lite::FutureExt;
use post::Post;
use queue::Queue;
use std::sync::Arc;

/// Delivers events until it is dropped.
#[derive(Debug)]
pub struct Webhook {
    config: Arc<WebhookConfig>,
    shared: Arc<Shared>,
    _dispatcher: Fiber<()>,
}

#[derive(Debug)]
struct Shared {
    queue: Mutex<Queue>,
    changed: Notify,
}

impl Webhook {
    /// Starts the delivery fiber.
    pub fn start(config: WebhookConfig) -> Self {
        Self::with_backoff(config, timeouts::WEBHOOK_BACKOFF)
    }

    fn with_backoff(config: WebhookConfig, backoff: Backoff) -> Self {
        let config = Arc::new(config);
        let shared = Arc::new(Shared {
            queue: Mutex::new(Queue::new(backoff, Rng::from_os())),
            changed: Notify::default(),
        });
        let post = Arc::new(Post::new(Arc::clone(&config)));
        Self {
            config,
            _dispatcher: rt::spawn("webhook", dispatch(Arc::clone(&shared), post)),
            shared,
        }
    }

    /// Queues a task's state change, if the new state is one of the configured ones. A new task's previous state is
    /// INIT.
    pub fn publish(&self, before: Option<ScheduleStatus>, task: &Arc<ScheduledTask>) {
        let before = before.unwrap_or(ScheduleStatus::Init);
        if before == task.status || !self.config.has(task.status) {
            return;
        }
        let task = Arc::clone(task);
        let event = Event { before, task };
        self.shared.queue.lock().push(clock::now(), event);
        self.shared.changed.notify_all();
    }
}

async fn dispatch(shared: Arc<Shared>, post: Arc<Post>) {
    let dropped = stats::global().counter("webhooks_dropped");
    loop {
        let changed = shared.changed.listen();
        let (due, deadline) = {
            let (mut queue, now) = (shared.queue.lock(), clock::now());
            let due = Vec::from_iter(std::iter::from_fn(|| queue.poll(now)));
            dropped.add(queue.poll_dropped());
            (due, queue.deadline(now))
        };
        for delivery in due {
            let (shared, post) = (Arc::clone(&shared), Arc::clone(&post));
            let request = rt::unblock(move || {
                let outcome = post.send(&delivery.event);
                let now = clock::now();
                shared.queue.lock().handle_outcome(now, delivery, &outcome);
                shared.changed.notify_all();
            });
            rt::spawn("webhook-request", request).detach();
        }
        let timer = rt::sleep_until(deadline.unwrap_or(Instant::NEVER));
        timer.or(changed).await;
    }
}
