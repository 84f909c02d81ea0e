//! The payloads of notifications. In every format, the text of users and tasks can neither mention nor format.

use aurora_base::clock::Timestamp;
use aurora_model::{JobKey, NotifyFormat, NotifyUrl, Problem, Severity};
use aurora_storage::AlertStatus;
use serde_json::{Value, json};

/// Discord rejects a longer `content`.
const CONTENT_MAX: usize = 2_000;
/// Maximum length of a quoted string, in UTF-16 units. A message contains four.
/// That is below 8 KB, well within the limits of Teams (28 KB) and Google Chat (32,000 bytes).
const QUOTED_MAX: usize = CONTENT_MAX / 4 - 25;
/// Maximum length of a string for ntfy, in bytes. It treats a message of over 4,096 bytes as an attachment.
const NTFY_PART_MAX: usize = 950;

/// The content of a request.
#[derive(Debug)]
pub struct Payload {
    /// Header names and values. They never contain user text.
    pub headers: Vec<(&'static str, &'static str)>,
    /// The request body.
    pub body: String,
}

/// The recipient of a notification.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Receiver {
    /// The URL of `-notify_url`.
    Cluster,
    /// The URL of a job's `Notify`.
    Job(JobKey),
}

/// One message for one receiver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Notification {
    /// The recipient.
    pub receiver: Receiver,
    /// The URL, if the receiver is a job.
    pub job_url: Option<NotifyUrl>,
    /// The format for `job_url`.
    pub job_format: Option<NotifyFormat>,
    /// The reported status.
    pub status: AlertStatus,
    pub problem: Problem,
}

impl Notification {
    /// Returns an id that is stable across retries and leaders.
    pub fn id(&self) -> String {
        let Problem {
            kind,
            subject,
            since,
            severity,
            ..
        } = &self.problem;
        // A receiver that drops repeats must not drop the message about a warning that has become critical.
        let severity = match (self.status, severity) {
            (AlertStatus::Firing, Severity::Critical) => "-critical",
            _ => "",
        };
        let checksum = aurora_base::frame::checksum(subject.name().as_bytes());
        format!(
            "{}-{checksum:08x}-{}{severity}-{}",
            kind.name(),
            since.as_ms(),
            self.status.name()
        )
    }

    /// Renders the message.
    pub fn payload(&self, format: NotifyFormat, cluster: &str) -> Payload {
        let body = match format {
            NotifyFormat::Json => self.json(cluster),
            NotifyFormat::Ntfy => return self.ntfy(cluster),
            NotifyFormat::GoogleChat => self.google_chat(cluster),
            NotifyFormat::Teams => self.teams(cluster),
        };
        Payload {
            headers: vec![("Content-Type", "application/json")],
            body: body.to_string(),
        }
    }

    /// Slack and Mattermost show `text`, Discord shows `content`, and all three ignore the other fields.
    fn json(&self, cluster: &str) -> Value {
        let (problem, content) = (&self.problem, self.text(cluster, quote));
        // Slack interprets these three even in code spans.
        let text = content
            .replace('&', "&amp;")
            .replace('<', "&lt;")
            .replace('>', "&gt;");
        json!({
            "text": text,
            "content": content,
            "allowed_mentions": {"parse": []},
            "unfurl_links": false,
            "id": self.id(),
            "cluster": cluster,
            "status": self.status.name(),
            "kind": problem.kind.name(),
            "severity": problem.severity.name(),
            "subject_type": problem.subject.type_name(),
            "subject": problem.subject.name(),
            "summary": problem.summary,
            "detail": problem.detail,
            "remedy": problem.remedy,
            "since": rfc3339(problem.since),
        })
    }

    /// ntfy shows the body as plain text. It parses JSON only at its root URL, which has no topic.
    fn ntfy(&self, cluster: &str) -> Payload {
        let (priority, icon) = match (self.status, self.problem.severity) {
            (AlertStatus::Resolved, _) => ("low", "white_check_mark"),
            (AlertStatus::Firing, Severity::Note) => ("low", "memo"),
            (AlertStatus::Firing, Severity::Warning) => ("default", "warning"),
            (AlertStatus::Firing, Severity::Critical) => ("high", "rotating_light"),
        };
        Payload {
            headers: vec![
                ("Content-Type", "text/plain; charset=utf-8"),
                ("X-Title", "Aurora"),
                ("X-Priority", priority),
                ("X-Tags", icon),
            ],
            body: self.text(cluster, |it| line(it, NTFY_PART_MAX, char::len_utf8)),
        }
    }

    /// Google Chat rejects unknown fields.
    fn google_chat(&self, cluster: &str) -> Value {
        json!({"text": replace_angle_brackets(&self.text(cluster, quote))})
    }

    /// Unlike a `TextBlock`, a `TextRun` renders no Markdown. A mention would need an entity in the card.
    fn teams(&self, cluster: &str) -> Value {
        let text = self.text(cluster, |it| line(it, QUOTED_MAX, char::len_utf16));
        // A zero-width space disables {{DATE(...)}} and {{TIME(...)}}.
        let text = replace_angle_brackets(&text).replace('{', "{\u{200b}");
        let blocks = text.lines().enumerate().map(|(index, line)| {
            let weight = if index == 0 { "bolder" } else { "default" };
            json!({"type": "RichTextBlock", "inlines": [{"type": "TextRun", "text": line, "weight": weight}]})
        });
        json!({
            "type": "message",
            "attachments": [{
                "contentType": "application/vnd.microsoft.card.adaptive",
                "contentUrl": null,
                "content": {
                    "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
                    "type": "AdaptiveCard",
                    "version": "1.2",
                    "body": Vec::from_iter(blocks),
                },
            }],
        })
    }

    fn text(&self, cluster: &str, quote: fn(&str) -> String) -> String {
        let problem = &self.problem;
        let (cluster, summary) = (quote(cluster), quote(&problem.summary));
        if self.status == AlertStatus::Resolved {
            return format!("RESOLVED in {cluster}: {summary}");
        }
        let severity = problem.severity.name().to_uppercase();
        let detail = problem
            .detail
            .as_ref()
            .map(|it| format!("\nCause: {}", quote(it)));
        let (detail, remedy) = (detail.unwrap_or_default(), quote(&problem.remedy));
        format!("{severity} in {cluster}: {summary}{detail}\nRemedy: {remedy}")
    }
}

fn rfc3339(at: Timestamp) -> String {
    let at = jiff::Timestamp::from_second(at.as_ms() / 1_000);
    at.unwrap_or_default().to_string()
}

/// Wraps text in a code span, in which no dialect of Markdown renders links or formatting.
fn quote(text: &str) -> String {
    // A zero-width space prevents mentions such as @channel.
    let text = text.replace('`', "'").replace('@', "@\u{200b}");
    format!("`{}`", line(&text, QUOTED_MAX, char::len_utf16))
}

/// Disables tags such as `<users/all>`, `<URL|text>` and `<at>` with similar characters, which need no decoding.
fn replace_angle_brackets(text: &str) -> String {
    text.replace('<', "\u{2039}").replace('>', "\u{203a}")
}

/// Returns text as one printable line, truncated to `limit` in the unit of `width`.
fn line(text: &str, limit: usize, width: fn(char) -> usize) -> String {
    let mut length = 0;
    let kept = text.chars().take_while(|c| {
        length += width(*c);
        length <= limit
    });
    let is_blank = |c: char| aurora_base::terminal::is_control(c) || c.is_whitespace();
    kept.map(|c| if is_blank(c) { ' ' } else { c }).collect()
}
