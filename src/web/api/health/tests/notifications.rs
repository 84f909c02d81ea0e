//! The delivery of alerts and resolutions.

use super::*;
use aurora_model::NotifyFormat;
use serde_json::{Value, json};

/// A leader with one possible problem, of a job that has a URL.
struct Monitor {
    tracker: Tracker,
    tables: Tables,
    outcome: Result<(), DeliveryError>,
    requests: Vec<Notification>,
    is_critical: fn(u32) -> bool,
    is_note: bool,
}

impl Monitor {
    fn new() -> Self {
        let url = Some(NotifyUrl::Secret("hook".to_owned()));
        let config = JobVersion::configuration(
            &Arc::new(tasks::config("j", |it| {
                (it.notify, it.notify_format) = (url, Some(NotifyFormat::Teams))
            })),
            1,
        );
        let version = JobVersion::new(config, "ann", at(0), VersionOutcome::Deployed);
        let mut tables = Tables::default();
        tables
            .apply(&Op::Version(VersionOp::Put(Arc::new(version))))
            .unwrap();
        Self {
            tracker: Tracker::new([], true),
            tables,
            outcome: Ok(()),
            requests: Vec::new(),
            is_critical: |_| false,
            is_note: false,
        }
    }

    fn run(&mut self, seconds: std::ops::Range<u32>, is_found: impl Fn(u32) -> bool) {
        for secs in seconds {
            let finding = Finding::new(K::CrashLoop, Subject::Job(job()), "loop", String::new());
            let mut finding = finding.critical_if((self.is_critical)(secs));
            if self.is_note {
                finding = finding.into_note();
                finding.problem.kind = K::FilesNotPersistent;
            }
            let findings =
                Vec::from_iter(is_found(secs).then(|| finding.after(Duration::from_secs(3))));
            let evaluation = Evaluation {
                findings,
                ..Evaluation::default()
            };
            self.tracker
                .handle_evaluation(now(secs), evaluation, &self.tables);
            for request in self.tracker.poll_notifications(now(secs).mono) {
                self.tracker
                    .handle_outcome(now(secs).mono, &request, self.outcome.clone());
                self.requests.push(request);
            }
            let (changed, removed) = self.tracker.unsaved(u32::MAX);
            let removed = removed
                .into_iter()
                .map(|(kind, subject)| Op::RemoveAlert { kind, subject });
            for op in changed.into_iter().map(Op::SetAlert).chain(removed) {
                self.tables.apply(&op).unwrap();
            }
            self.tracker.handle_saved(u32::MAX);
        }
    }

    fn fail_over(&mut self) {
        self.tracker = Tracker::new(self.tables.alerts(), true);
    }

    fn statuses(&self, receiver: &Receiver) -> Vec<AlertStatus> {
        let requests = self.requests.iter().filter(|it| it.receiver == *receiver);
        requests
            .filter(|it| it.problem.kind != K::NotificationFailed)
            .map(|it| it.status)
            .collect()
    }
}

const PAIR: [AlertStatus; 2] = [AlertStatus::Firing, AlertStatus::Resolved];

#[test]
fn each_receiver_gets_one_alert_and_resolution_across_failovers() {
    for failover in 0..60 {
        let mut monitor = Monitor::new();
        monitor.run(0..failover, |secs| secs < 20);
        monitor.fail_over();
        monitor.run(failover..100, |secs| secs < 20);
        for receiver in [Receiver::Cluster, Receiver::Job(job())] {
            assert_eq!(monitor.statuses(&receiver), PAIR, "{failover}");
        }
    }
}

#[test]
fn note_is_sent_once_while_its_job_exists_and_is_never_a_problem() {
    let mut monitor = Monitor::new();
    monitor.is_note = true;
    // The finding disappears with each task, once for longer than alerts are retained.
    for (seconds, is_found) in [(0..20, true), (20..5_000, false), (5_000..5_020, true)] {
        monitor.run(seconds, |_| is_found);
        assert!(monitor.tracker.is_idle() && monitor.tracker.problems().next().is_none());
        assert_eq!(crate::Health::stored(&monitor.tables).count(), 0);
        monitor.fail_over();
    }
    for receiver in [Receiver::Cluster, Receiver::Job(job())] {
        assert_eq!(monitor.statuses(&receiver), [AlertStatus::Firing]);
    }
    monitor.tables = Tables::default();
    monitor.run(5_020..5_200, |_| false);
    assert_eq!(monitor.tables.alerts().count(), 0);
}

#[test]
fn warning_that_becomes_critical_is_sent_again_but_not_while_it_flaps() {
    for failover in [5, 10, 11, 700] {
        let mut monitor = Monitor::new();
        monitor.is_critical = |secs| (10..200).contains(&secs) && secs % 20 >= 10 || secs >= 600;
        monitor.run(0..failover, |_| true);
        monitor.fail_over();
        monitor.run(failover..900, |secs| secs < 800);
        for receiver in [Receiver::Cluster, Receiver::Job(job())] {
            let sent = Vec::from_iter(monitor.requests.iter().filter(|it| it.receiver == receiver));
            let kinds = sent
                .iter()
                .map(|it| format!("{} {}", it.status.name(), it.problem.severity.name()));
            let expected = [
                "firing warning",
                "firing critical",
                "firing critical",
                "resolved critical",
            ];
            assert_eq!(Vec::from_iter(kinds), expected, "{failover}");
            assert_ne!(sent[0].id(), sent[1].id());
        }
    }
}

#[test]
fn warning_in_delivery_does_not_replace_the_critical_message() {
    let Monitor {
        mut tracker,
        tables,
        ..
    } = Monitor::new();
    let evaluate = |tracker: &mut Tracker, secs, is_critical| {
        let finding =
            Finding::new(K::LowDisk, Subject::Cluster, "low", "").critical_if(is_critical);
        let evaluation = Evaluation {
            findings: vec![finding],
            ..Evaluation::default()
        };
        tracker.handle_evaluation(now(secs), evaluation, &tables);
        tracker.poll_notifications(now(secs).mono)
    };
    let warning = evaluate(&mut tracker, 0, false).remove(0);
    assert_eq!(evaluate(&mut tracker, 1, true), []);
    tracker.handle_outcome(now(2).mono, &warning, Ok(()));
    assert_eq!(
        evaluate(&mut tracker, 3, true)[0].problem.severity.name(),
        "critical"
    );
}

#[test]
fn finding_shorter_than_its_grace_is_ignored() {
    let mut monitor = Monitor::new();
    monitor.run(0..100, |secs| secs % 4 != 0);
    assert!(monitor.requests.is_empty() && monitor.tables.alerts().next().is_none());
}

#[test]
fn flapping_causes_few_messages_and_ends_resolved() {
    for (period, pairs) in [(10, 1), (100, 3), (600, 5)] {
        let mut monitor = Monitor::new();
        monitor.run(0..30_000, |secs| {
            secs < 20_000 && secs % period < period / 2
        });
        assert_eq!(
            monitor.statuses(&Receiver::Cluster),
            PAIR.repeat(pairs),
            "{period}"
        );
        assert_eq!(monitor.tables.alerts().count(), 0);
    }
}

#[test]
fn messages_survive_receiver_outage_and_job_removal() {
    let mut monitor = Monitor::new();
    monitor.outcome = Err(DeliveryError::Temporary("refused".to_owned()));
    monitor.run(0..100, |secs| secs < 20);
    let kinds = Vec::from_iter(monitor.tracker.problems().map(|it| it.kind));
    assert_eq!(kinds, [K::NotificationFailed; 2]);
    monitor
        .tables
        .apply(&Op::Version(VersionOp::Remove { job: job() }))
        .unwrap();
    (monitor.outcome, monitor.requests) = (Ok(()), Vec::new());
    monitor.run(100..200, |_| false);
    for receiver in [Receiver::Cluster, Receiver::Job(job())] {
        assert_eq!(monitor.statuses(&receiver), PAIR);
    }
    let mut to_job = monitor.requests.iter().filter(|it| it.job_url.is_some());
    assert!(to_job.all(|it| it.job_format == Some(NotifyFormat::Teams)));
    assert!(monitor.tracker.is_idle() && !monitor.tracker.has_undelivered());
}

#[test]
fn message_without_a_response_is_retried_once() {
    let mut monitor = Monitor::new();
    monitor.outcome = Err(DeliveryError::NoResponse("timeout".to_owned()));
    monitor.run(0..500, |_| true);
    assert_eq!(
        monitor.statuses(&Receiver::Cluster),
        [AlertStatus::Firing; 2]
    );
}

#[test]
fn user_text_cannot_mention_link_or_format() {
    let hostile = format!(
        "`<!channel>` @everyone [a](b) &\u{202e}{}",
        "@\u{1f4a5}".repeat(999)
    );
    let body: Value = render(NotifyFormat::Json, &hostile).parse().unwrap();
    let (text, content) = (
        body["text"].as_str().unwrap(),
        body["content"].as_str().unwrap(),
    );
    assert!(
        text.starts_with("WARNING in `'&lt;!channel&gt;' @\u{200b}everyone [a](b) &amp; @"),
        "{text}"
    );
    assert_eq!(content.matches('`').count(), 8);
    assert!(content.encode_utf16().count() <= 2_000);
    assert_eq!(body["allowed_mentions"]["parse"], json!([]));
}

/// Returns the body of a message with `text` in every part.
fn render(format: NotifyFormat, text: &str) -> String {
    let finding = Finding::new(K::CrashLoop, Subject::Job(job()), text, text.to_owned());
    let notification = Notification {
        receiver: Receiver::Cluster,
        job_url: None,
        job_format: None,
        status: AlertStatus::Firing,
        problem: finding.with_detail(Some(text)).problem,
    };
    notification.payload(format, text).body
}

#[test]
fn google_chat_gets_only_text_without_tags() {
    let body = render(NotifyFormat::GoogleChat, "`<users/all> &");
    let part = "`'\u{2039}users/all\u{203a} &`";
    let text = format!("WARNING in {part}: {part}\nCause: {part}\nRemedy: {part}");
    assert_eq!(body, json!({"text": text}).to_string());
}

#[test]
fn teams_gets_a_card_of_literal_text() {
    let body: Value = render(NotifyFormat::Teams, "[a](b)\n<at>{{DATE")
        .parse()
        .unwrap();
    let card = &body["attachments"][0];
    assert_eq!(body["type"], "message");
    assert_eq!(
        card["contentType"],
        "application/vnd.microsoft.card.adaptive"
    );
    let text = "Remedy: [a](b) \u{2039}at\u{203a}{\u{200b}{\u{200b}DATE";
    let run = json!({"type": "TextRun", "text": text, "weight": "default"});
    assert_eq!(
        card["content"]["body"][2],
        json!({"type": "RichTextBlock", "inlines": [run]})
    );
}

#[test]
fn messages_fit_the_limit_of_each_service() {
    for (format, limit) in [
        (NotifyFormat::Ntfy, 4_096),
        (NotifyFormat::GoogleChat, 32_000),
        (NotifyFormat::Teams, 28_000),
    ] {
        for text in ["\u{1f4a5}", "\u{20ac}", "<", "{", "@", "\""] {
            assert!(
                render(format, &text.repeat(40_000)).len() < limit,
                "{format:?} {text}"
            );
        }
    }
}
