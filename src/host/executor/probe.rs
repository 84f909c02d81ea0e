//! A health check in progress.

use super::capture::Capture;
use super::definition::{HttpProbe, PortProbe};
use super::http::{Call, HttpError, Method, Response};
use super::os::signal_group;
use super::readiness_probe::{Next, ReadinessProbe};
use crate::supervise::RATE_LIMITED;
use aurora_base::clock::Instant;
use aurora_base::format::shorten;
use aurora_model::mask::Mask;
use nix::sys::signal::Signal;
use std::os::fd::BorrowedFd;

/// Maximum number of characters quoted from the expected and actual body in a mismatch message.
const COMPARED_CHARS_MAX: usize = 10;
/// Maximum number of characters quoted from a response.
const QUOTED_CHARS_MAX: usize = 200;

/// A check in progress. It is complete once `poll` or `handle_exit` returns an [`Outcome`].
#[derive(Debug)]
pub(super) enum Probe {
    Http {
        call: Call,
        expected: Expected,
        /// The local host name.
        hostname: String,
    },
    /// The readiness of an exposed port.
    Port {
        call: Call,
        port: PortProbe,
        /// Set by the response to a `check`.
        status: Option<u16>,
    },
    /// The initial readiness probe of an HTTP port.
    InitialReadiness {
        call: Call,
        state: Box<ReadinessProbe>,
    },
    Shell {
        command: String,
        shell: Capture,
        deadline: Instant,
    },
}

/// The result of a check: `None` on success, otherwise the reason for the failure.
pub(super) type Outcome = Option<String>;

/// The response that passes a check.
#[derive(Debug)]
pub(super) struct Expected {
    /// Empty matches any body.
    body: String,
    /// Zero matches any status.
    status: u16,
}

impl Probe {
    pub(super) fn of_http(
        probe: &HttpProbe,
        hostname: &str,
        uses_proxy_protocol: bool,
        deadline: Instant,
    ) -> Result<Self, String> {
        match Call::begin(
            Method::Get,
            probe.port,
            &probe.path,
            uses_proxy_protocol,
            deadline,
        ) {
            Ok(call) => Ok(Self::Http {
                call,
                expected: Expected {
                    body: probe.response.clone(),
                    status: probe.code,
                },
                hostname: hostname.to_owned(),
            }),
            Err(reason) => Err(format!(
                "Failed to signal http://localhost:{}{}: {reason}",
                probe.port, probe.path
            )),
        }
    }

    pub(super) fn of_port(
        port: &PortProbe,
        uses_proxy_protocol: bool,
        deadline: Instant,
    ) -> Result<Self, String> {
        let (method, path) = match &port.check {
            Some(path) => (Method::Get, path.as_str()),
            None => (Method::Connect, ""),
        };
        let domain = port.domain.as_deref();
        let call = Call::begin_for(
            domain,
            method,
            port.number,
            path,
            uses_proxy_protocol,
            deadline,
        );
        Ok(Self::Port {
            call: call.map_err(|reason| port_error(port, &reason))?,
            port: port.clone(),
            status: None,
        })
    }

    pub(super) fn deadline(&self) -> Instant {
        match self {
            Self::InitialReadiness { call, .. }
            | Self::Http { call, .. }
            | Self::Port { call, .. } => call.deadline(),
            Self::Shell { deadline, .. } => *deadline,
        }
    }

    /// Returns the file descriptor to poll, if any, and whether to poll it for writing.
    pub(super) fn fd(&self) -> Option<(BorrowedFd<'_>, bool)> {
        match self {
            Self::InitialReadiness { call, .. }
            | Self::Http { call, .. }
            | Self::Port { call, .. } => Some((call.fd(), call.wants_write())),
            Self::Shell { shell, .. } => Some((shell.fd()?, false)),
        }
    }

    /// Returns the status with which the task has answered a readiness probe.
    pub(super) fn status(&self) -> Option<u16> {
        match self {
            Self::InitialReadiness { state, .. } => state.status,
            Self::Port { status, .. } => *status,
            Self::Http { .. } | Self::Shell { .. } => None,
        }
    }

    /// Whether `pid` is the shell of this check.
    pub(super) fn is_child(&self, pid: i32) -> bool {
        matches!(self, Self::Shell { shell, .. } if shell.pid == pid)
    }

    /// Drives the check and returns its outcome once complete. A shell check completes here only by timing out.
    pub(super) fn poll(&mut self, now: Instant, mask: &Mask) -> Option<Outcome> {
        match self {
            Self::Http {
                call,
                expected,
                hostname,
            } => {
                let answer = match call.poll(now)? {
                    Ok(answer) => answer,
                    Err(reason) => {
                        return Some(Some(format!(
                            "Failed to signal {}: {reason}",
                            call.url(mask)
                        )));
                    }
                };
                let Some(failure) = expected.check(&answer, mask) else {
                    return Some(None);
                };
                match call.follow(&answer, hostname) {
                    Some(Ok(next)) => {
                        *call = next;
                        None
                    }
                    Some(Err(reason)) => Some(Some(format!(
                        "{failure}. {} redirects (status {}) to '{}', which is not followed: {reason}",
                        call.url(mask),
                        answer.status,
                        shorten(
                            &mask.text(answer.location.as_deref().unwrap_or_default()),
                            QUOTED_CHARS_MAX
                        )
                    ))),
                    None => Some(Some(format!(
                        "{failure}. {}",
                        describe(&call.url(mask), &answer, mask)
                    ))),
                }
            }
            Self::InitialReadiness { call, state } => {
                let result = call.poll(now)?;
                match state.handle(now, call, result, mask) {
                    Next::Request(next) => {
                        *call = *next;
                        None
                    }
                    Next::Done(outcome) => Some(outcome),
                }
            }
            Self::Port { call, port, status } => Some(match call.poll(now)? {
                Err(reason) => Some(port_error(port, &reason)),
                Ok(_) if port.check.is_none() => None,
                Ok(response) => {
                    *status = Some(response.status);
                    let has_failed = !passes_check(response.status);
                    has_failed.then(|| failed_check(&call.url(mask), &response, mask))
                }
            }),
            Self::Shell {
                command, deadline, ..
            } if *deadline <= now => {
                let text =
                    format!("Health check timed out. Command '{command}' was still running.");
                Some(Some(text))
            }
            Self::Shell { shell, .. } => {
                shell.read();
                None
            }
        }
    }

    /// Handles the shell's exit. A negative `code` is a signal number.
    pub(super) fn handle_exit(&mut self, code: i32, mask: &Mask) -> Outcome {
        let Self::Shell { command, shell, .. } = self else {
            return None;
        };
        if code == 0 {
            return None;
        }

        Some(format!(
            "Command '{command}' returned non-zero exit status {code} with output '{}'",
            shell.finish(mask).trim_end()
        ))
    }

    /// Cancels the check and kills its processes.
    pub(super) fn cancel(self) {
        if let Self::Shell { shell, .. } = self {
            signal_group(shell.pid, Signal::SIGKILL);
        }
    }
}

impl Expected {
    /// Returns upstream's failure message for a response, or `None` if it passes.
    fn check(&self, response: &Response, mask: &Mask) -> Outcome {
        let body = if response.status >= 400 {
            String::new()
        } else {
            response.text().trim().to_owned()
        };
        if !self.body.is_empty() && body.to_lowercase() != self.body {
            return Some(format!(
                "Response differs from expected response (expected \"{}\", got \"{}\")",
                shorten(&self.body, COMPARED_CHARS_MAX),
                shorten(&mask.text(&body).to_lowercase(), COMPARED_CHARS_MAX)
            ));
        }
        if self.status != 0 && response.status != self.status {
            return Some(format!(
                "Response code differs from expected response (expected {}, got {})",
                self.status, response.status
            ));
        }
        None
    }
}

pub(super) fn failed_check(url: &str, response: &Response, mask: &Mask) -> String {
    let text = describe(url, response, mask);
    if response.status != 404 {
        return text;
    }
    format!(
        "{}. Set `check` to a path that the server has, or remove it",
        text.trim_end_matches('.')
    )
}

/// Probing every second can exceed common rate limits by itself, so status 429 does not count as a failure.
pub(super) fn passes_check(status: u16) -> bool {
    matches!(status, 200..300 | RATE_LIMITED)
}

fn port_error(port: &PortProbe, reason: &HttpError) -> String {
    match &port.check {
        Some(path) => format!("GET {path} on localhost:{} failed: {reason}", port.number),
        None => format!("cannot connect to localhost:{}: {reason}", port.number),
    }
}

/// Returns the title of an HTML page, or else its visible text. Returns `None` for other content.
fn page_text(body: &str) -> Option<String> {
    if !body.trim_start().starts_with('<') && !body.contains("</") {
        return None;
    }
    let mut parts = body.split('<');
    let mut text = parts.next()?.to_owned();
    let mut is_code = false;
    for (tag, content) in parts.filter_map(|it| it.split_once('>')) {
        let name = tag.split_whitespace().next().unwrap_or_default();
        match name.to_ascii_lowercase().as_str() {
            "title" if !content.trim().is_empty() => {
                content.clone_into(&mut text);
                break;
            }
            "script" | "style" => is_code = true,
            "/script" | "/style" => is_code = false,
            _ => {}
        }
        if !is_code {
            text.extend([" ", content]);
        }
    }
    for (entity, plain) in [
        ("&#39;", "'"),
        ("&#x27;", "'"),
        ("&quot;", "\""),
        ("&nbsp;", " "),
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&amp;", "&"),
    ] {
        text = text.replace(entity, plain);
    }
    Some(text)
}

pub(super) fn describe(url: &str, response: &Response, mask: &Mask) -> String {
    let text = mask.text(&response.text());
    // Mask again: extracting the text of an HTML page may have decoded a secret.
    let text = page_text(&text).map_or(text, |it| mask.text(&it));
    let words: Vec<&str> = text.split_whitespace().collect();
    let body = words.join(" ").replace(char::is_control, "");
    let status = response.status;
    match body.as_str() {
        "" => format!("{url} returned status {status} with an empty body"),
        body => {
            let body = shorten(body, QUOTED_CHARS_MAX);
            format!("{url} returned status {status}: {body}")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn response(status: u16, body: &str) -> Response {
        Response {
            status,
            location: None,
            cookies: Vec::new(),
            body: body.into(),
        }
    }

    #[test]
    fn pages_are_quoted_without_markup() {
        for (body, quoted) in [
            (
                "<!DOCTYPE html>\n<TITLE>We&#39;re\n sorry</TITLE><p>More",
                "We're sorry",
            ),
            (
                "<style a=b>p > a {}</style><h1>No</h1>database<a hre",
                "No database",
            ),
            ("Error: <b>full</b>", "Error: full"),
            ("1 < 2 > <nil>", "1 < 2 > <nil>"),
        ] {
            let summary = describe("U", &response(500, body), &Mask::default());
            assert_eq!(summary, format!("U returned status 500: {quoted}"));
        }
    }

    #[test]
    fn responses_are_checked_by_body_and_status() {
        let check = |body: &str, status, answer: &Response| {
            let body = body.to_owned();
            Expected { body, status }.check(answer, &Mask::default())
        };
        assert_eq!(check("ok", 0, &response(200, " OK\n")), None);
        assert_eq!(check("", 0, &response(500, "x")), None);
        let wrong = check("ok", 0, &response(200, "this is too long")).unwrap();
        assert!(wrong.ends_with("got \"this is to...\")"), "{wrong}");
        assert!(check("ok", 0, &response(500, "ok")).is_some());
        let wrong = check("", 200, &response(404, "ok")).unwrap();
        assert!(wrong.ends_with("(expected 200, got 404)"), "{wrong}");
    }

    #[test]
    fn response_is_masked_before_it_is_shortened_or_normalized() {
        let mask = Mask::new([&aurora_model::SecretValue(b"Two  Long Words".to_vec())]);
        let answer = response(200, "no: Two  Long Words!");
        assert_eq!(
            describe("U", &answer, &mask),
            "U returned status 200: no: ***!"
        );
        let (body, status) = ("ok".to_owned(), 0);
        let wrong = Expected { body, status }.check(&answer, &mask).unwrap();
        assert!(wrong.ends_with("got \"no: ***!\")"), "{wrong}");
    }

    #[test]
    fn response_is_summarized_in_one_bounded_line() {
        let describe = |url, answer: &Response| describe(url, answer, &Mask::default());
        let summary = describe("U", &response(503, "no\n healthy\tupstream\u{1b}\0"));
        assert_eq!(summary, "U returned status 503: no healthy upstream");
        let summary = describe("U", &response(200, " \n"));
        assert_eq!(summary, "U returned status 200 with an empty body");
        let long = "ä".repeat(QUOTED_CHARS_MAX);
        let summary = describe("U", &response(200, &format!("{long}b")));
        assert!(summary.ends_with(&format!("{long}...")));
    }
}
