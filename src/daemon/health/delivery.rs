//! Sends notifications on other threads, and collects their outcomes.

use crate::daemon::flags::{HealthOptions, SchedulerPlan};
use aurora_api::health::{DeliveryError, Notification, Payload, Receiver};
use aurora_base::clock;
use aurora_base::stats::{self, Counter};
use aurora_discovery::webhook::{NotificationSender, Outcome, UrlSource};
use aurora_model::NotifyFormat;
use aurora_net::rt;
use aurora_storage::Tables;
use aurora_storage::secrets::SecretCipher;
use std::sync::Arc;

/// Exceeds the number of requests that can be in flight.
const OUTCOMES_MAX: usize = 32;

/// A finished request.
pub(super) struct Delivered {
    /// The term whose tracker sent the request, or `None` for the leaderless tracker.
    pub term: Option<u64>,
    pub notification: Notification,
    pub outcome: Result<(), DeliveryError>,
}

pub(super) struct Delivery {
    cluster: String,
    options: HealthOptions,
    cipher: Option<Arc<SecretCipher>>,
    sender: NotificationSender,
    outcomes: (
        async_channel::Sender<Delivered>,
        async_channel::Receiver<Delivered>,
    ),
    sent: Counter,
    failed: Counter,
}

impl Delivery {
    pub(super) fn new(plan: &SchedulerPlan) -> Self {
        Self {
            cluster: plan.cluster.clone(),
            options: plan.health.clone(),
            cipher: plan.engine.secret_cipher.clone(),
            sender: NotificationSender::new(plan.health.allowed_addresses.clone()),
            outcomes: async_channel::bounded(OUTCOMES_MAX),
            sent: stats::global().counter("notifications_sent"),
            failed: stats::global().counter("notifications_failed"),
        }
    }

    pub(super) fn set_options(&mut self, options: &HealthOptions) {
        if self.options != *options {
            self.sender = NotificationSender::new(options.allowed_addresses.clone());
            self.options = options.clone();
        }
    }

    pub(super) fn has_cluster_url(&self) -> bool {
        self.options.notify_url.is_some()
    }

    /// Starts a request. Its outcome arrives through [`Delivery::next`].
    pub(super) fn start(&self, term: Option<u64>, notification: Notification, tables: &Tables) {
        let (destination, sender) = (self.destination(&notification, tables), self.sender.clone());
        let format = match notification.receiver {
            Receiver::Cluster => self.options.notify_format,
            Receiver::Job(_) => notification.job_format,
        };
        let Payload { headers, body } =
            notification.payload(format.unwrap_or_default(), &self.cluster);
        let id = notification.id();
        let (outcomes, sent, failed) = (
            self.outcomes.0.clone(),
            self.sent.clone(),
            self.failed.clone(),
        );
        let request = async move {
            let outcome = match destination {
                Ok(Some((source, url))) => {
                    if let Some(paused) = sender.pause(clock::now(), &url) {
                        classify(paused)
                    } else {
                        let send = move || sender.send(source, &url, &id, &headers, body);
                        let outcome = classify(rt::unblock(send).await);
                        let counter = if outcome.is_ok() { sent } else { failed };
                        counter.increment();
                        outcome
                    }
                }
                Ok(None) => Ok(()),
                Err(message) => Err(DeliveryError::Temporary(message)),
            };
            let delivered = Delivered {
                term,
                notification,
                outcome,
            };
            // The monitor is gone only at shutdown.
            outcomes.send(delivered).await.unwrap_or_default();
        };
        rt::spawn("notification", request).detach();
    }

    /// Returns the destination URL, or `None` in a rehearsal and if the job's URL equals the cluster's, which receives
    /// the message anyway.
    fn destination(
        &self,
        notification: &Notification,
        tables: &Tables,
    ) -> Result<Option<(UrlSource, String)>, String> {
        if tables.is_rehearsal() {
            return Ok(None);
        }
        let (Receiver::Job(job), Some(url)) = (&notification.receiver, &notification.job_url)
        else {
            return Ok(self
                .options
                .notify_url
                .clone()
                .map(|url| (UrlSource::Operator, url)));
        };
        let secrets = tables
            .secrets()
            .reader(self.cipher.as_deref(), &self.cluster);
        let url = secrets.notify_url(job, url).map_err(|it| it.to_string())?;
        // The client cannot give this warning for a URL in a secret.
        if let (Some(format), None) = (NotifyFormat::suggest(&url), notification.job_format) {
            log::warn!(
                "the service in the Notify of {job} expects format='{}'",
                format.name()
            );
        }
        Ok((self.options.notify_url.as_ref() != Some(&url)).then_some((UrlSource::Job, url)))
    }

    pub(super) async fn next(&self) -> Delivered {
        rt::next(&self.outcomes.1).await
    }
}

fn classify(outcome: Outcome) -> Result<(), DeliveryError> {
    Err(match outcome {
        Outcome::Delivered => return Ok(()),
        Outcome::Failed(status) => DeliveryError::Temporary(format!("HTTP status {status}")),
        Outcome::Throttled(status, _) => DeliveryError::Temporary(format!(
            "HTTP status {status}; the receiver requested a pause"
        )),
        Outcome::Unreachable(reason) => DeliveryError::Temporary(reason),
        Outcome::NoResponse(reason) => DeliveryError::NoResponse(format!("no response: {reason}")),
        Outcome::Rejected(status @ 300..400) => {
            DeliveryError::Rejected(format!("HTTP status {status}; redirects are not followed"))
        }
        Outcome::Rejected(status) => DeliveryError::Rejected(format!("HTTP status {status}")),
    })
}
