//! Follows problems over time, and decides which notification is sent next.
//!
//! ```text
//! finding ──grace──▶ open ──no finding──▶ clearing ──hold──▶ resolved ──retention──▶ removed
//!                     ▲                      │                  │
//!                     ├──────── finding ─────┘                  │
//!                     └──────── finding and grace; the next hold is longer
//! ```
//!
//! Readers see only open problems. Receivers get a message on entering `open` from outside and on entering
//! `resolved`, so a problem that returns while it is clearing sends nothing. A warning that becomes critical is sent
//! again.
//!
//! A note is sent only when it first opens, and readers never see it. The note about files is kept for as long as its
//! job, because its finding returns with every new task.

use super::{Evaluation, Finding, Notification, Receiver};
use crate::timeouts;
use aurora_base::clock::{Instant, Now, Timestamp};
use aurora_base::share::Capacity;
use aurora_model::{JobKey, Problem, ProblemKey, ProblemKind, Severity, Subject};
use aurora_storage::{Alert, AlertStatus, JobState, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The problems of jobs. The other alerts are bounded by the number of hosts, and notes by the number of jobs.
const JOB_ALERTS: Capacity = Capacity::new(500);

/// The concurrent requests to job URLs.
const JOB_REQUESTS: Capacity = Capacity::new(8);

/// Maximum attempts for a message that gets no response, since the receiver has probably processed it.
const TIMEOUT_ATTEMPTS_MAX: u32 = 2;

/// A delivery failure. The messages contain no part of a secret URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeliveryError {
    /// The receiver is unreachable or overloaded.
    Temporary(String),
    /// The request was sent, so a retry may duplicate it.
    NoResponse(String),
    /// A retry fails in the same way until the configuration changes.
    Rejected(String),
}

#[derive(Debug)]
struct Entry {
    alert: Alert,
    /// Time since which an unresolved alert has had no finding.
    absent_since: Option<Instant>,
    /// When the problem last went from critical to a warning.
    downgraded_at: Option<Instant>,
}

impl Entry {
    fn new(alert: Alert) -> Self {
        Self {
            alert,
            absent_since: None,
            downgraded_at: None,
        }
    }

    fn change_severity(&mut self, now: Instant, severity: Severity) {
        if severity == Severity::Warning {
            self.downgraded_at = Some(now);
        } else if self
            .downgraded_at
            .is_none_or(|at| now.since(at) >= timeouts::ESCALATION_HOLD)
        {
            self.alert.sent_to_cluster = None;
            self.alert.sent_to_job = None;
        }
    }

    fn is_open(&self) -> bool {
        self.alert.resolved.is_none() && self.absent_since.is_none()
    }

    /// The role whose share of [`JOB_ALERTS`] this alert uses.
    fn charged_role(&self) -> Option<&str> {
        charged_role(&self.alert.problem)
    }
}

/// The delivery state of a receiver with undelivered messages.
#[derive(Debug, Default)]
struct Outbox {
    is_sending: bool,
    retry_at: Instant,
    delay: Duration,
    error: Option<String>,
    /// Failed attempts and, among them, timeouts.
    attempts: BTreeMap<ProblemKey, (u32, u32)>,
}

/// The alerts of one term.
#[derive(Debug)]
pub struct Tracker {
    has_cluster_url: bool,
    entries: BTreeMap<ProblemKey, Entry>,
    /// Findings within their grace period, with their start.
    candidates: BTreeMap<ProblemKey, Now>,
    /// Alerts that differ from the stored ones.
    unsaved: BTreeSet<ProblemKey>,
    outboxes: BTreeMap<Receiver, Outbox>,
}

impl Tracker {
    /// Creates a tracker from the alerts that an earlier leader stored.
    pub fn new<'a>(
        stored: impl IntoIterator<Item = &'a Arc<Alert>>,
        has_cluster_url: bool,
    ) -> Self {
        let entry = |alert: &Arc<Alert>| (alert.problem.key(), Entry::new(Alert::clone(alert)));
        let entries = stored.into_iter().map(entry);
        Self {
            has_cluster_url,
            entries: entries.collect(),
            candidates: BTreeMap::new(),
            unsaved: BTreeSet::new(),
            outboxes: BTreeMap::new(),
        }
    }

    /// Records whether the cluster has a URL for notifications.
    pub fn set_has_cluster_url(&mut self, has_cluster_url: bool) {
        self.has_cluster_url = has_cluster_url;
    }

    /// The open problems.
    pub fn problems(&self) -> impl Iterator<Item = &Problem> {
        let open = self
            .entries
            .values()
            .filter(|it| it.is_open() && !it.alert.is_note());
        open.map(|it| &it.alert.problem)
    }

    /// Whether no problem is open, pending or clearing.
    pub fn is_idle(&self) -> bool {
        let is_settled = |it: &Entry| it.alert.resolved.is_some() || it.alert.is_note();
        self.candidates.is_empty() && self.entries.values().all(is_settled)
    }

    /// Advances all alerts by the result of an evaluation. `tables` has the URLs of jobs.
    pub fn handle_evaluation(&mut self, now: Now, evaluation: Evaluation, tables: &Tables) {
        let Evaluation {
            mut findings,
            unknown,
        } = evaluation;
        findings.extend(self.delivery_findings(tables));
        let mut found: BTreeSet<_> = findings.iter().map(|it| it.problem.key()).collect();
        // A problem must last without interruption to become an alert.
        self.candidates.retain(|key, _| found.contains(key));
        let mut omitted = BTreeMap::new();
        for finding in findings {
            if let Some(role) = self.handle_finding(now, finding) {
                *omitted.entry(role).or_default() += 1;
            }
        }
        if let Some(finding) = omission_finding(&omitted) {
            found.insert(finding.problem.key());
            self.handle_finding(now, finding);
        }
        let (unsaved, has_cluster_url) = (&mut self.unsaved, self.has_cluster_url);
        self.entries.retain(|key, entry| {
            let mut is_changed = update_job_url(&mut entry.alert, tables);
            if entry.alert.resolved.is_none() && !found.contains(key) && !unknown.contains(key) {
                let absent_since = *entry.absent_since.get_or_insert(now.mono);
                // Each recurrence delays the resolution further, so that a flapping problem stays one open alert.
                if now.mono.since(absent_since) >= hold(entry.alert.recurrences) {
                    resolve(&mut entry.alert, now.wall, has_cluster_url);
                    is_changed = true;
                }
            }
            let is_expired = is_expired(&entry.alert, now.wall, tables);
            if is_changed || is_expired {
                unsaved.insert(key.clone());
            }
            !is_expired
        });
    }

    /// Returns the finding's role if it is omitted for lack of room.
    fn handle_finding(
        &mut self,
        now: Now,
        Finding { mut problem, grace }: Finding,
    ) -> Option<String> {
        let key = problem.key();
        if let Some(entry) = self
            .entries
            .get_mut(&key)
            .filter(|it| it.alert.resolved.is_none())
        {
            problem.since = entry.alert.problem.since;
            if problem.severity != entry.alert.problem.severity {
                entry.change_severity(now.mono, problem.severity);
                self.unsaved.insert(key);
            }
            (entry.alert.problem, entry.absent_since) = (problem, None);
            return None;
        }
        let start = *self.candidates.entry(key.clone()).or_insert(now);
        if now.mono.since(start.mono) < grace {
            return None;
        }
        if let Some(role) = charged_role(&problem)
            && !self.entries.contains_key(&key)
            && !self.reserve_slot(role)
        {
            return Some(role.to_owned());
        }
        self.candidates.remove(&key);
        problem.since = start.wall;
        let previous = self.entries.remove(&key).map(|it| it.alert);
        // A receiver that has not been sent the resolution yet still regards the problem as open.
        let is_worse = previous
            .as_ref()
            .is_some_and(|it| problem.severity < it.problem.severity);
        let carry =
            |sent: Option<AlertStatus>| sent.filter(|it| *it == AlertStatus::Firing && !is_worse);
        let alert = Alert {
            problem,
            resolved: None,
            recurrences: previous
                .as_ref()
                .map_or(0, |it| it.recurrences.saturating_add(1)),
            job_url: None,
            job_format: None,
            sent_to_cluster: previous.as_ref().and_then(|it| carry(it.sent_to_cluster)),
            sent_to_job: previous.as_ref().and_then(|it| carry(it.sent_to_job)),
        };
        self.entries.insert(key.clone(), Entry::new(alert));
        self.unsaved.insert(key);
        None
    }

    /// Evicts the oldest resolved alerts if the limit requires it. Returns whether an alert of `role` fits.
    fn reserve_slot(&mut self, role: &str) -> bool {
        while JOB_ALERTS
            .admit(role, self.entries.values().filter_map(Entry::charged_role))
            .is_err()
        {
            let evictable = self.entries.iter().filter_map(|(key, it)| {
                let resolved = it.alert.resolved?;
                // Evict another role's alert only if it has no notification left to send.
                (it.charged_role()? == role || !self.is_due(it)).then_some((resolved, key))
            });
            let Some(oldest) = evictable.min().map(|(_, key)| key.clone()) else {
                return false;
            };
            self.entries.remove(&oldest);
            self.unsaved.insert(oldest);
        }
        true
    }

    fn delivery_findings(&self, tables: &Tables) -> Vec<Finding> {
        let finding = |(receiver, outbox): (&Receiver, &Outbox)| {
            let error = outbox.error.as_deref()?;
            let (subject, summary, remedy) = match receiver {
                Receiver::Cluster => (
                    Subject::Cluster,
                    "notifications to -notify_url are not being delivered".to_owned(),
                    "Check the URL and its format, and that the leader can reach it.",
                ),
                Receiver::Job(job) if is_active(tables, job) => (
                    Subject::Job(job.clone()),
                    format!("notifications for {job} are not being delivered"),
                    "Check the url and format of the job's Notify, and that the leader can reach it.",
                ),
                Receiver::Job(_) => return None,
            };
            let kind = ProblemKind::NotificationFailed;
            let finding = Finding::new(kind, subject, &summary, remedy);
            Some(
                finding
                    .with_detail(Some(error))
                    .after(timeouts::DELIVERY_FAILURE_GRACE),
            )
        };
        self.outboxes.iter().filter_map(finding).collect()
    }

    /// The alerts to store and those to remove. Those that the feature `level` lacks wait until it rises.
    pub fn unsaved(&self, level: u32) -> (Vec<Arc<Alert>>, Vec<ProblemKey>) {
        let keys = || {
            self.unsaved
                .iter()
                .filter(|(kind, _)| Alert::level_of(*kind) <= level)
        };
        let changed = keys().filter_map(|key| self.entries.get(key));
        let removed = keys().filter(|key| !self.entries.contains_key(*key));
        let changed = changed.map(|it| Arc::new(it.alert.clone()));
        (changed.collect(), removed.cloned().collect())
    }

    /// Records that everything in [`Tracker::unsaved`] was stored.
    pub fn handle_saved(&mut self, level: u32) {
        self.unsaved
            .retain(|(kind, _)| Alert::level_of(*kind) > level);
    }

    /// Whether [`Tracker::poll_notifications`] has work.
    pub fn has_undelivered(&self) -> bool {
        !self.outboxes.is_empty() || self.entries.values().any(|it| self.is_due(it))
    }

    fn is_due(&self, Entry { alert, .. }: &Entry) -> bool {
        receivers(alert, self.has_cluster_url).any(|(_, sent)| next_message(alert, sent).is_some())
    }

    /// Takes the messages to send now, at most one per receiver. Each must be passed to [`Tracker::handle_outcome`].
    ///
    /// Store the unsaved alerts first, or the next leader would not know about these messages.
    pub fn poll_notifications(&mut self, now: Instant) -> Vec<Notification> {
        let mut due = BTreeMap::<Receiver, Vec<(&ProblemKey, &Alert, AlertStatus)>>::new();
        for (key, Entry { alert, .. }) in &self.entries {
            for (receiver, sent) in receivers(alert, self.has_cluster_url) {
                if let Some(status) = next_message(alert, sent) {
                    due.entry(receiver).or_default().push((key, alert, status));
                }
            }
        }
        self.outboxes
            .retain(|receiver, it| it.is_sending || due.contains_key(receiver));
        let job_of = |receiver: &Receiver| match receiver {
            Receiver::Cluster => None,
            Receiver::Job(job) => Some(job.clone()),
        };
        let sending = self.outboxes.iter().filter(|(_, it)| it.is_sending);
        let mut sending: Vec<JobKey> = sending.filter_map(|(to, _)| job_of(to)).collect();
        let mut taken = Vec::new();
        for (receiver, messages) in due {
            let (job, roles) = (job_of(&receiver), sending.iter().map(JobKey::role));
            let is_full = |job: &JobKey| JOB_REQUESTS.admit(job.role(), roles).is_err();
            let outbox = self.outboxes.entry(receiver.clone()).or_default();
            if outbox.is_sending || now < outbox.retry_at || job.as_ref().is_some_and(is_full) {
                continue;
            }
            let mut backlogs = BTreeMap::<_, u64>::new();
            for (key, ..) in &messages {
                *backlogs.entry(role_of(key)).or_default() += 1;
            }
            // Neither a message that keeps failing nor a role with many messages may hold back the others.
            let next = messages.into_iter().min_by_key(|(key, alert, _)| {
                let is_flood = backlogs[&role_of(key)] > JOB_ALERTS.share();
                (outbox.attempts.get(*key), is_flood, alert.problem.since)
            });
            if let Some((_, alert, status)) = next {
                outbox.is_sending = true;
                sending.extend(job.clone());
                taken.push(Notification {
                    receiver,
                    job_url: alert.job_url.clone().filter(|_| job.is_some()),
                    job_format: alert.job_format,
                    status,
                    problem: alert.problem.clone(),
                });
            }
        }
        taken
    }

    /// Records the result of a request.
    pub fn handle_outcome(
        &mut self,
        now: Instant,
        sent: &Notification,
        outcome: Result<(), DeliveryError>,
    ) {
        let key = sent.problem.key();
        let outbox = self.outboxes.entry(sent.receiver.clone()).or_default();
        outbox.is_sending = false;
        if let Err(error) = outcome {
            let (failures, timeouts) = outbox.attempts.entry(key.clone()).or_default();
            *failures += 1;
            *timeouts += u32::from(matches!(error, DeliveryError::NoResponse(_)));
            let (delay, text) = match error {
                DeliveryError::Rejected(text) => (timeouts::DELIVERY_DELAY_MAX, text),
                DeliveryError::Temporary(text) | DeliveryError::NoResponse(text) => {
                    (timeouts::DELIVERY_BACKOFF.double(outbox.delay), text)
                }
            };
            (outbox.delay, outbox.retry_at, outbox.error) = (delay, now + delay, Some(text));
            if *timeouts < TIMEOUT_ATTEMPTS_MAX {
                return;
            }
        } else {
            (outbox.delay, outbox.error) = (Duration::ZERO, None);
        }
        outbox.attempts.remove(&key);
        if let Some(Entry { alert, .. }) = self.entries.get_mut(&key) {
            // The problem has become critical while the warning was being delivered.
            if sent.status == AlertStatus::Firing && alert.problem.severity < sent.problem.severity
            {
                return;
            }
            match sent.receiver {
                Receiver::Cluster => alert.sent_to_cluster = Some(sent.status),
                Receiver::Job(_) => alert.sent_to_job = Some(sent.status),
            }
            self.unsaved.insert(key);
        }
    }
}

fn role_of((_, subject): &ProblemKey) -> Option<&str> {
    subject.job().map(JobKey::role)
}

fn charged_role(problem: &Problem) -> Option<&str> {
    let job = problem.subject.job()?;
    (problem.severity != Severity::Note).then(|| job.role())
}

fn is_expired(alert: &Alert, now: Timestamp, tables: &Tables) -> bool {
    let Some(resolved) = alert.resolved else {
        return false;
    };
    if alert.problem.kind == ProblemKind::FilesNotPersistent {
        let job = alert.problem.subject.job();
        return job.is_none_or(|job| tables.job_record(job).is_none());
    }
    // A retained note would prevent the note about the next version from being sent.
    let record = alert
        .problem
        .subject
        .job()
        .and_then(|job| tables.stored_record(job));
    let is_outdated =
        alert.is_note() && record.is_some_and(|it| it.current().created > alert.problem.since);
    is_outdated || now.since(resolved) >= timeouts::ALERT_RETENTION
}

/// Reports the number of omitted problems of each role.
fn omission_finding(omitted: &BTreeMap<String, usize>) -> Option<Finding> {
    let counts = omitted
        .iter()
        .map(|(role, it)| format!("{it} of role {role}"));
    let counts = Vec::from_iter(counts).join(", ");
    let summary = format!("some problems of jobs are not listed: {counts}");
    let (common, share) = (JOB_ALERTS.common, JOB_ALERTS.share());
    let remedy = format!(
        "Beyond {common} problems, the share of a role is {share}. Fix or kill failing jobs; 'aurora status' lists all."
    );
    let kind = ProblemKind::ProblemsOmitted;
    (!omitted.is_empty()).then(|| Finding::of_cluster(kind, &summary, remedy))
}

fn hold(recurrences: u32) -> Duration {
    timeouts::ALERT_HOLD_MIN
        .saturating_mul(3_u32.saturating_pow(recurrences))
        .min(timeouts::ALERT_HOLD_MAX)
}

fn is_active(tables: &Tables, job: &JobKey) -> bool {
    tables
        .stored_record(job)
        .is_some_and(|it| *it.state() == JobState::Active)
}

fn resolve(alert: &mut Alert, at: Timestamp, has_cluster_url: bool) {
    alert.resolved = Some(at);
    // A URL that is configured later gets no messages about the past.
    if !has_cluster_url {
        alert.sent_to_cluster = Some(AlertStatus::Resolved);
    }
    if alert.job_url.is_none() {
        alert.sent_to_job = Some(AlertStatus::Resolved);
    }
}

/// Applies changes to the job's `Notify`. Returns whether it changed.
fn update_job_url(alert: &mut Alert, tables: &Tables) -> bool {
    let Some(record) = alert
        .problem
        .subject
        .job()
        .and_then(|it| tables.stored_record(it))
    else {
        return false;
    };
    // The update that was rolled back may be the one that added it.
    let rolled_back = (alert.problem.kind == ProblemKind::Rollback).then(|| record.newest());
    let mut versions = std::iter::once(record.current()).chain(rolled_back);
    let task = versions
        .find(|it| it.job.task.notify.is_some())
        .map(|it| &it.job.task);
    let url = task.and_then(|it| it.notify.as_ref());
    let format = task.and_then(|it| it.notify_format);
    let is_changed = (alert.job_url.as_ref(), alert.job_format) != (url, format);
    if is_changed {
        (alert.job_url, alert.job_format) = (url.cloned(), format);
    }
    is_changed
}

/// Returns the receivers of an alert, each with the last status sent to it.
fn receivers(
    alert: &Alert,
    has_cluster_url: bool,
) -> impl Iterator<Item = (Receiver, Option<AlertStatus>)> {
    let job = alert.problem.subject.job();
    // A failing receiver cannot be notified of its own failure.
    let is_delivery = alert.problem.kind == ProblemKind::NotificationFailed;
    let to_cluster = has_cluster_url && (!is_delivery || job.is_some());
    let to_job = job.filter(|_| alert.job_url.is_some() && !is_delivery);
    let cluster = to_cluster.then_some((Receiver::Cluster, alert.sent_to_cluster));
    cluster
        .into_iter()
        .chain(to_job.map(|it| (Receiver::Job(it.clone()), alert.sent_to_job)))
}

fn next_message(alert: &Alert, sent: Option<AlertStatus>) -> Option<AlertStatus> {
    match (sent, alert.resolved) {
        (_, Some(_)) if alert.is_note() => None,
        (None, _) | (Some(AlertStatus::Resolved), None) => Some(AlertStatus::Firing),
        (Some(AlertStatus::Firing), Some(_)) => Some(AlertStatus::Resolved),
        (Some(AlertStatus::Firing), None) | (Some(AlertStatus::Resolved), Some(_)) => None,
    }
}
