//! Checks the certificate of each domain with a handshake, which also makes Caddy obtain or renew it.

use super::{Edge, Sites};
use crate::host::{TaskHost, log_tail};
use crate::settings::Settings;
use crate::timeouts;
use aurora_base::clock::{self, Instant, Timestamp};
use aurora_base::format::shorten;
use aurora_executor::paths;
use aurora_model::{ImageProcess, edge};
use aurora_net::{rt, tls};
use aurora_protocol::usage::CertificateFault;
use serde_json::Value;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

const CONCURRENT_CHECKS: usize = 10;
const LOG_BYTES: u64 = 256 << 10;
const REASON_CHARS_MAX: usize = 300;

#[derive(Debug, Default)]
struct Domain {
    next_check: Instant,
    /// Zero unless the last check failed.
    retry_delay: Duration,
    /// The result of the last check.
    fault: Option<CertificateFault>,
    /// The last attempt that Caddy has logged.
    attempt: Option<Attempt>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Attempt {
    Succeeded,
    Failed(String),
}

impl Domain {
    fn record(&mut self, served: Result<Range<Timestamp>, String>, now: Timestamp) {
        let mut delay = timeouts::CERTIFICATE_CHECK_INTERVAL;
        self.fault = match served {
            Ok(validity) => {
                // Caddy renews when a third of the lifetime is left, so warn no earlier than at a sixth. That matters
                // with a private authority, whose certificates may last only hours.
                let notice =
                    timeouts::CERTIFICATE_EXPIRY_NOTICE.min(validity.end.since(validity.start) / 6);
                delay = (notice / 2).clamp(timeouts::EDGE_POLL_INTERVAL, delay);
                (validity.end.since(now) < notice).then(|| CertificateFault {
                    expiry: Some(validity.end),
                    reason: "it has not been renewed".to_owned(),
                })
            }
            Err(reason) => Some(CertificateFault {
                expiry: None,
                reason,
            }),
        };
        if self.fault.is_some() {
            self.retry_delay = timeouts::CERTIFICATE_BACKOFF.double(self.retry_delay);
            delay = delay.min(self.retry_delay);
        } else {
            (self.retry_delay, self.attempt) = (Duration::ZERO, None);
        }
        self.next_check = clock::now() + delay;
    }

    fn reported_fault(&self) -> Option<CertificateFault> {
        let mut fault = self.fault.clone()?;
        match &self.attempt {
            Some(Attempt::Failed(reason)) => fault.reason.clone_from(reason),
            // One failed check is no fault yet: its handshake may just have made Caddy request the certificate.
            Some(Attempt::Succeeded) | None
                if self.retry_delay == timeouts::CERTIFICATE_RETRY_DELAY =>
            {
                return None;
            }
            Some(Attempt::Succeeded) | None => {}
        }
        Some(fault)
    }
}

pub(super) async fn watch(edge: &Edge, settings: &Settings, host: &TaskHost) -> Infallible {
    let mut domains = BTreeMap::<String, Domain>::new();
    let (mut last_sites, mut last_settings) = (Sites::default(), None);
    let mut reloaded_at = Timestamp::default();
    loop {
        let change = edge.change.listen();
        let (sites, settings) = (edge.sites().unwrap_or_default(), settings.edge());
        domains.retain(|name, _| sites.ports.contains_key(name));
        if last_settings.is_some() && settings != last_settings {
            reloaded_at = clock::wall();
        }
        if settings != last_settings || sites.task != last_sites.task {
            domains.clear();
        }
        // A check makes Caddy request a certificate, and a failed request costs a minute. After a change, wait one
        // interval so that Caddy and the other edge hosts have applied it.
        let is_settled = sites == last_sites && settings == last_settings;
        if let Some(task) = sites.task.clone().filter(|_| is_settled && sites.is_listed) {
            check_due(&sites, &mut domains).await;
            read_attempts(task, reloaded_at, &mut domains).await;
        }
        let faults = domains
            .iter()
            .filter_map(|(name, it)| Some((name.clone(), it.reported_fault()?)));
        host.report_certificate_faults(faults.collect());
        (last_sites, last_settings) = (sites, settings);
        if last_sites.ports.is_empty() {
            change.await;
        } else {
            rt::sleep(timeouts::EDGE_POLL_INTERVAL).await;
        }
    }
}

async fn check_due(sites: &Sites, domains: &mut BTreeMap<String, Domain>) {
    let next_check = |name: &String| domains.get(name).map_or(Instant::ZERO, |it| it.next_check);
    let mut due = Vec::from_iter(
        sites
            .ports
            .keys()
            .filter(|it| next_check(it) <= clock::now()),
    );
    due.sort_by_key(|it| next_check(it));
    due.truncate(CONCURRENT_CHECKS);
    let checks = Vec::from_iter(
        due.into_iter()
            .map(|name| (name, rt::spawn("certificate", check(name.clone())))),
    );
    for (name, check) in checks {
        let served = check.join().await;
        domains
            .entry(name.clone())
            .or_default()
            .record(served, clock::wall());
    }
}

async fn check(name: String) -> Result<Range<Timestamp>, String> {
    let handshake = tls::served_validity((Ipv4Addr::LOCALHOST, edge::HTTPS_PORT).into(), &name);
    match rt::timeout(timeouts::EDGE_HANDSHAKE, handshake).await {
        Ok(Ok(validity)) => Ok(validity),
        Ok(Err(error)) => Err(format!("the handshake with Caddy failed: {error}")),
        Err(_) => {
            Err("Caddy has not finished its attempt, which takes up to three minutes".to_owned())
        }
    }
}

async fn read_attempts(task: PathBuf, since: Timestamp, domains: &mut BTreeMap<String, Domain>) {
    if domains.values().all(|it| it.fault.is_none()) {
        return;
    }
    let log = Path::new(paths::LOGS)
        .join(ImageProcess::NAME)
        .join("0/stderr");
    let read = move || {
        last_attempts(
            &log_tail(&task.join(paths::SANDBOX), &log, LOG_BYTES).unwrap_or_default(),
            since,
        )
    };
    for (name, attempt) in rt::unblock(read).await {
        let Some(domain) = domains.get_mut(&name).filter(|it| it.fault.is_some()) else {
            continue;
        };
        if attempt == Attempt::Succeeded && domain.attempt != Some(Attempt::Succeeded) {
            domain.next_check = Instant::ZERO;
        }
        domain.attempt = Some(attempt);
    }
}

/// Reads Caddy's log, which is its only report of the reason.
fn last_attempts(log: &str, since: Timestamp) -> BTreeMap<String, Attempt> {
    let (mut attempts, mut first_errors) = (BTreeMap::new(), BTreeMap::new());
    for line in log.lines().filter(|it| it.contains("\"identifier\"")) {
        let entry: Value = serde_json::from_str(line).unwrap_or_default();
        if entry["ts"]
            .as_f64()
            .is_some_and(|secs| Timestamp((secs * 1_000.0) as i64) < since)
        {
            continue;
        }
        let name = entry["identifier"].as_str().unwrap_or_default().to_owned();
        let error = entry["problem"]["detail"]
            .as_str()
            .or(entry["error"].as_str());
        if let Some(error) = error.filter(|_| entry["level"] == "error") {
            // The later errors of an attempt only state that no other challenge is left.
            let first = first_errors
                .entry(name.clone())
                .or_insert_with(|| error.to_owned());
            attempts.insert(
                name,
                Attempt::Failed(shorten(first, REASON_CHARS_MAX).to_string()),
            );
        } else if entry["logger"] == "tls.obtain" || entry["logger"] == "tls.renew" {
            first_errors.remove(&name);
            if entry["msg"]
                .as_str()
                .is_some_and(|it| it.ends_with("successfully"))
            {
                attempts.insert(name, Attempt::Succeeded);
            }
        }
    }
    attempts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reason_is_the_first_error_of_the_last_attempt() {
        let log = r#"cut off "identifier"
            {"level":"error","identifier":"a","error":"earlier"}
            {"level":"error","identifier":"b","error":"earlier"}
            {"level":"error","identifier":"c","error":"under other settings","ts":1.5}
            {"level":"info","logger":"tls.obtain","identifier":"a"}
            {"level":"error","identifier":"a","problem":{"detail":"no such host"}}
            {"level":"error","logger":"tls.obtain","identifier":"a","error":"no solvers"}
            {"level":"info","logger":"tls.renew","identifier":"b","msg":"certificate renewed successfully"}"#;
        let found = Vec::from_iter(last_attempts(log, Timestamp(2_000)).into_values());
        assert_eq!(
            found,
            [Attempt::Failed("no such host".into()), Attempt::Succeeded]
        );
    }

    #[test]
    fn notice_of_expiry_depends_on_the_lifetime() {
        let hours = |count: i64| Timestamp(count * 3_600_000);
        for (lifetime, age, is_reported) in [
            (24, 17, false),
            (24, 21, true),
            (8_760, 8_000, false),
            (8_760, 8_500, true),
        ] {
            let mut domain = Domain::default();
            domain.record(Ok(hours(0)..hours(lifetime)), hours(age));
            assert_eq!(domain.reported_fault(), None);
            domain.record(Ok(hours(0)..hours(lifetime)), hours(age));
            assert_eq!(
                domain.reported_fault().is_some(),
                is_reported,
                "{lifetime} {age}"
            );
        }
    }
}
