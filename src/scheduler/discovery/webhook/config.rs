//! The file of `-webhook_config`.

use aurora_base::config_file::{Json, ParseError};
use aurora_model::ScheduleStatus;
use serde::Deserialize;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use ureq::http::{HeaderName, HeaderValue, Uri};

/// The webhook's destination and event filter.
#[derive(Clone, Debug)]
pub struct WebhookConfig {
    /// The receiver's URL.
    pub url: String,
    /// The receiver's host and port. The rest of the URL may be secret.
    pub authority: String,
    /// Headers added to each request.
    pub headers: Vec<(HeaderName, HeaderValue)>,
    /// Timeout for a request.
    pub timeout: Duration,
    /// The task states to report; `None` for all.
    pub statuses: Option<BTreeSet<ScheduleStatus>>,
}

/// The file format.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
struct File {
    headers: BTreeMap<String, String>,
    #[serde(rename = "targetURL")]
    target_url: String,
    timeout_msec: u64,
    statuses: Option<Vec<String>>,
}

impl WebhookConfig {
    /// Parses the file's content.
    ///
    /// # Errors
    ///
    /// If it is invalid.
    pub fn parse(text: &str) -> Result<Self, ParseError> {
        let json = Json::new(text);
        let file: File = json.parse()?;
        let invalid = |field, reason: &str| json.error(&[field], format!("{field}: {reason}"));
        let uri: Uri = file.target_url.parse().unwrap_or_default();
        if !matches!(uri.scheme_str(), Some("http" | "https")) || uri.host().is_none() {
            return Err(invalid(
                "targetURL",
                "expected a URL such as http://host:8080/path",
            ));
        }
        if file.timeout_msec == 0 {
            return Err(invalid("timeoutMsec", "expected a positive integer"));
        }
        let mut headers = Vec::new();
        for (name, value) in &file.headers {
            // The value may be a secret.
            let wrong = || {
                json.error(
                    &["headers", name],
                    format!("headers: '{name}' is not a valid header"),
                )
            };
            let name = HeaderName::try_from(name).map_err(|_| wrong())?;
            let value = HeaderValue::try_from(value).map_err(|_| wrong())?;
            headers.push((name, value));
        }
        let port = uri.port_u16().map(|port| format!(":{port}"));
        let authority = format!(
            "{}{}",
            uri.host().unwrap_or_default(),
            port.unwrap_or_default()
        );
        Ok(Self {
            url: file.target_url,
            authority,
            headers,
            timeout: Duration::from_millis(file.timeout_msec),
            statuses: statuses(file.statuses).map_err(|reason| invalid("statuses", &reason))?,
        })
    }

    /// Whether a transition to this state is reported.
    pub fn has(&self, status: ScheduleStatus) -> bool {
        let listed = self.statuses.as_ref();
        listed.is_none_or(|listed| listed.contains(&status))
    }
}

fn statuses(names: Option<Vec<String>>) -> Result<Option<BTreeSet<ScheduleStatus>>, String> {
    let Some(names) = names.filter(|names| !names.iter().any(|name| name == "*")) else {
        return Ok(None);
    };
    let known = |name: &String| {
        let mut all = ScheduleStatus::ALL.into_iter();
        let found = all.find(|status| status.to_string() == *name);
        found.ok_or_else(|| format!("'{name}' is not a task state such as RUNNING"))
    };
    names.iter().map(known).collect::<Result<_, _>>().map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upstream_example_is_parsed() {
        let text = r#"{
            "headers": {"Content-Type": "application/vnd.kafka.json.v1+json", "Producer-Type": "reliable"},
            "targetURL": "http://localhost:5000/", "timeoutMsec": 50, "statuses": ["RUNNING", "LOST"]
        }"#;
        let config = WebhookConfig::parse(text).unwrap();
        assert_eq!(config.url, "http://localhost:5000/");
        assert_eq!(config.timeout, Duration::from_millis(50));
        assert_eq!(config.headers.len(), 2);
        assert!(config.has(ScheduleStatus::Lost) && !config.has(ScheduleStatus::Killed));
        for all in [r#", "statuses": ["LOST", "*"]"#, ""] {
            let text =
                format!(r#"{{"headers": {{}}, "targetURL": "https://a", "timeoutMsec": 1{all}}}"#);
            assert!(
                WebhookConfig::parse(&text)
                    .unwrap()
                    .has(ScheduleStatus::Killed)
            );
        }
    }

    #[test]
    fn errors_name_field_without_revealing_secrets() {
        let with = |change: &str| {
            let whole = r#""headers": {}, "targetURL": "http://a/", "timeoutMsec": 1"#;
            let (field, value) = change.split_once(' ').unwrap();
            let rest = whole.split(", ").filter(|it| !it.starts_with(field));
            let rest: Vec<&str> = rest.collect();
            format!("{{{}, {field} {value}}}", rest.join(", "))
        };
        for (change, part) in [
            (r#""targetURL": "localhost:5000""#, "targetURL: expected"),
            (r#""timeoutMsec": 0"#, "timeoutMsec: expected"),
            (
                r#""statuses": ["Running"]"#,
                "'Running' is not a task state",
            ),
            (
                r#""headers": {"Authorization": "secret\n"}"#,
                "'Authorization' is not",
            ),
            (r#""targetUrl": "http://a/""#, "unknown field `targetUrl`"),
        ] {
            let error = WebhookConfig::parse(&with(change)).unwrap_err().message;
            assert!(error.contains(part) && !error.contains("secret"), "{error}");
        }
        let error = WebhookConfig::parse(r#"{"headers": {}}"#)
            .unwrap_err()
            .message;
        assert!(error.contains("missing field `targetURL`"), "{error}");
    }
}
