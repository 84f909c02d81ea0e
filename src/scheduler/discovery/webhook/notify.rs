//! Posts health notifications. The caller schedules retries, because it stores what was delivered.

use super::post::{Outcome, agent, post};
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_net::web::{self, Forbidden, Guard, Web};
use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::net::SocketAddr;
use std::sync::Arc;

/// The origin of a URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UrlSource {
    /// An operator's flag. Any address is allowed, and the environment's proxies apply.
    Operator,
    /// The owner of a job. Addresses that only the scheduler's host can reach are rejected.
    Job,
}

/// The HTTP clients for notifications. Cheap to clone.
#[derive(Clone, Debug)]
pub struct NotificationSender {
    for_operator: ureq::Agent,
    for_jobs: ureq::Agent,
    /// The status and end of each `Retry-After`. Several jobs may share a URL. It is secret, so the key is its hash.
    pauses: Arc<Mutex<BTreeMap<u64, (u16, Instant)>>>,
    hasher: RandomState,
}

impl NotificationSender {
    /// Creates the clients. Jobs may use the `allowed` addresses even if they are restricted.
    pub fn new(allowed: Vec<SocketAddr>) -> Self {
        let mut web = Web::from_env();
        web.bypass_proxy_for_loopback();
        Self {
            for_operator: agent(web, timeouts::NOTIFICATION),
            for_jobs: agent(Web::filtered(Guard::new(allowed)), timeouts::NOTIFICATION),
            pauses: Arc::default(),
            hasher: RandomState::new(),
        }
    }

    /// Returns [`Outcome::Throttled`] with the remaining time if nothing may be sent to `url` yet.
    pub fn pause(&self, now: Instant, url: &str) -> Option<Outcome> {
        let mut pauses = self.pauses.lock();
        pauses.retain(|_, (_, end)| now < *end);
        let (status, end) = pauses.get(&self.hasher.hash_one(url))?;
        Some(Outcome::Throttled(*status, end.since(now)))
    }

    /// Posts a message once, and blocks for at most ten seconds. The outcome contains no part of the URL.
    pub fn send(
        &self,
        source: UrlSource,
        url: &str,
        id: &str,
        headers: &[(&str, &str)],
        body: String,
    ) -> Outcome {
        let agent = match source {
            UrlSource::Operator => &self.for_operator,
            UrlSource::Job => &self.for_jobs,
        };
        let mut request = agent.post(url);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let outcome = post(request, id, body.into_bytes(), describe);
        if let Outcome::Throttled(status, pause) = outcome {
            let mut pauses = self.pauses.lock();
            let entry = pauses.entry(self.hasher.hash_one(url)).or_default();
            *entry = (status, entry.1.max(clock::now() + pause));
        }
        outcome
    }
}

/// Describes an error. Resolver and TLS errors may name the host, so only their class is reported.
fn describe(error: &ureq::Error) -> String {
    match error {
        ureq::Error::Other(other) if other.is::<Forbidden>() => other.to_string(),
        _ if web::is_certificate_error(error) => {
            "its TLS certificate is not trusted, has expired or names another host".to_owned()
        }
        ureq::Error::Timeout(_) => "timeout".to_owned(),
        ureq::Error::BadUri(_) | ureq::Error::Http(_) => "the URL is invalid".to_owned(),
        ureq::Error::Io(error) if error.raw_os_error().is_some() => error.to_string(),
        _ => "name resolution or the connection failed".to_owned(),
    }
}
