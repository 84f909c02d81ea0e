//! Individual HTTP requests and the mapping of their errors.

use crate::timeouts;
use crate::{RegistryError, RegistryOptions};
use aurora_base::terminal;
use aurora_net::tls::TlsFailure;
use aurora_net::web::{Web, explain, is_certificate_error, tls_failure};
use serde_json::Value;
use std::io::Read;
use ureq::http::{Method, Uri};
use ureq::{Agent, Body};

pub(crate) type Response = ureq::http::Response<Body>;

/// Size limit of a manifest, an image configuration or a token.
pub(crate) const DOCUMENT_BYTES_MAX: u64 = 8 << 20;
const ERROR_BYTES_MAX: u64 = 16 << 10;
const DETAIL_CHARS_MAX: usize = 300;

/// An absolute HTTP or HTTPS URL, parsed as the request will parse it.
#[derive(Clone, Debug)]
pub(crate) struct Url(Uri);

impl Url {
    pub(crate) fn parse(text: &str) -> Result<Self, RegistryError> {
        let is_valid = |uri: &Uri| {
            matches!(uri.scheme_str(), Some("http" | "https"))
                && uri.authority().is_some_and(|it| !it.as_str().contains('@'))
        };
        let uri = text.parse().ok().filter(is_valid);
        // The query may hold a signature.
        let shown = || printable(text.split('?').next().unwrap_or_default());
        let invalid = || RegistryError::Invalid(format!("'{}' is not a valid URL", shown()));
        uri.map(Self).ok_or_else(invalid)
    }

    pub(crate) fn is_tls(&self) -> bool {
        self.0.scheme_str() == Some("https")
    }

    pub(crate) fn host(&self) -> &str {
        self.0.host().unwrap_or_default()
    }

    pub(crate) fn authority(&self) -> &str {
        self.0.authority().map_or("", |it| it.as_str())
    }

    /// Returns the scheme, host and port. Messages show no more than this.
    pub(crate) fn origin(&self) -> String {
        let (scheme, port) = if self.is_tls() {
            ("https", ":443")
        } else {
            ("http", ":80")
        };
        let authority = self.authority();
        let authority = authority.strip_suffix(port).unwrap_or(authority);
        format!("{scheme}://{}", authority.to_ascii_lowercase())
    }

    /// Returns the redirect target, if the response to this URL is a redirect.
    pub(crate) fn redirect(&self, response: &Response) -> Result<Option<Self>, RegistryError> {
        let is_redirect = matches!(response.status().as_u16(), 301..=303 | 307 | 308);
        let location = header(response, "location").filter(|_| is_redirect);
        location.map(|it| self.join(it)).transpose()
    }

    fn join(&self, location: &str) -> Result<Self, RegistryError> {
        let (origin, path) = (self.origin(), self.0.path());
        let before_path = location.split(['/', '?']).next().unwrap_or_default();
        Self::parse(&if before_path.ends_with(':') {
            location.to_owned()
        } else if location.starts_with("//") {
            format!("{}:{location}", self.0.scheme_str().unwrap_or_default())
        } else if location.starts_with('/') {
            format!("{origin}{location}")
        } else if location.starts_with('?') {
            format!("{origin}{path}{location}")
        } else {
            let (directory, _) = path.rsplit_once('/').unwrap_or_default();
            format!("{origin}{directory}/{location}")
        })
    }
}

/// Sends requests, and verifies certificates unless the server is listed as insecure.
pub(crate) struct Transport {
    pub options: RegistryOptions,
    verified: Agent,
    unverified: Agent,
}

impl Transport {
    pub(crate) fn new(options: &RegistryOptions) -> Self {
        let (connect, read) = if options.is_interactive {
            (timeouts::INTERACTIVE_CONNECT, timeouts::INTERACTIVE_READ)
        } else {
            (timeouts::CONNECT, timeouts::READ)
        };
        let agent = |mut web: Web| {
            let config = Agent::config_builder()
                .http_status_as_error(false)
                .max_redirects(0)
                .timeout_resolve(Some(connect))
                .timeout_connect(Some(connect))
                .timeout_recv_response(Some(read))
                .timeout_per_read(Some(read))
                .user_agent("aurora");
            web.bypass_proxy_for_loopback();
            web.agent(config)
        };
        let mut unverified = Web::from_env();
        unverified.skip_verification();
        let mut verified = Web::from_env();
        verified.trust_also(&options.authorities);
        Self {
            options: options.clone(),
            verified: agent(verified),
            unverified: agent(unverified),
        }
    }

    /// Sends one request. `form` is the body of a POST.
    pub(crate) fn send(
        &self,
        method: &Method,
        url: &Url,
        headers: &[(&str, &str)],
        form: Option<&str>,
    ) -> Result<Response, RegistryError> {
        let agent = if self.options.is_insecure(url.authority()) {
            &self.unverified
        } else {
            &self.verified
        };
        let mut request = ureq::http::Request::builder().method(method).uri(&url.0);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let invalid = |error| RegistryError::Invalid(format!("invalid token: {error}"));
        let response = match form {
            Some(form) => {
                let request = request.header("content-type", "application/x-www-form-urlencoded");
                agent.run(request.body(form).map_err(invalid)?)
            }
            None => agent.run(request.body(()).map_err(invalid)?),
        };
        response.map_err(|error| {
            let server = url.origin();
            // Omit the advice that `explain` adds for an untrusted certificate: it would fix only this host.
            let untrusted = tls_failure(&error).filter(|it| it.is_untrusted());
            let cause = untrusted.map_or_else(|| explain(&error, None), ToString::to_string);
            if tls_failure(&error).is_some_and(TlsFailure::is_plain_text)
                || is_certificate_error(&error)
            {
                RegistryError::Tls { server, cause }
            } else {
                RegistryError::Connection { server, cause }
            }
        })
    }
}

pub(crate) fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

/// Reads a size-limited body into memory.
pub(crate) fn read_document(response: Response, server: &str) -> Result<Vec<u8>, RegistryError> {
    let mut bytes = Vec::new();
    let reader = response.into_body().into_reader();
    let read = reader.take(DOCUMENT_BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map_err(|error| RegistryError::Connection {
        server: server.to_owned(),
        cause: error.to_string(),
    })?;
    if bytes.len() as u64 > DOCUMENT_BYTES_MAX {
        let message = format!("a response from {server} exceeds the limit of 8 MiB");
        return Err(RegistryError::Invalid(message));
    }
    Ok(bytes)
}

pub(crate) fn status_error(response: Response, server: String) -> RegistryError {
    RegistryError::Status {
        server,
        status: response.status().as_u16(),
        retry_after: aurora_net::web::retry_after(response.headers()),
        detail: detail(response),
    }
}

/// Returns the message of an error response in parentheses, or an empty string.
pub(crate) fn detail(response: Response) -> String {
    let mut bytes = Vec::new();
    let reader = response.into_body().into_reader();
    // The status is reported even if the body is truncated.
    drop(reader.take(ERROR_BYTES_MAX).read_to_end(&mut bytes));
    let message = match serde_json::from_slice::<Value>(&bytes) {
        Ok(json) => {
            let error = &json["errors"][0];
            let fields = ["error_description", "details", "message", "error"].map(|it| &json[it]);
            let mut texts = [&error["message"], &error["code"]]
                .into_iter()
                .chain(fields);
            printable(texts.find_map(Value::as_str).unwrap_or_default())
        }
        Err(_) if bytes.trim_ascii_start().starts_with(b"<") => String::new(),
        Err(_) => printable(&String::from_utf8_lossy(&bytes)),
    };
    if message.is_empty() {
        return message;
    }
    format!(" ({message})")
}

/// Sanitizes untrusted text and truncates it to one line for a message.
pub(crate) fn printable(text: &str) -> String {
    let line = text.split_whitespace().collect::<Vec<_>>().join(" ");
    let characters = line.chars().filter(|it| !terminal::is_control(*it));
    characters.take(DETAIL_CHARS_MAX).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn locations_are_resolved_against_the_request() {
        let url = Url::parse("https://R.example:443/v2/a/blobs/x?old").unwrap();
        for (location, expected) in [
            ("http://s.example/y?s=a%2Fb", "http://s.example/y?s=a%2Fb"),
            ("//s.example/y", "https://s.example/y"),
            ("/y?to=http://z", "https://r.example/y?to=http://z"),
            ("y", "https://r.example/v2/a/blobs/y"),
            ("?new", "https://r.example/v2/a/blobs/x?new"),
        ] {
            assert_eq!(url.join(location).unwrap().0.to_string(), expected);
        }
        for location in ["file:///etc/passwd", "http://localhost:1@t.example"] {
            assert!(url.join(location).is_err(), "{location}");
        }
    }
}
