//! A client for the Docker Engine API on its Unix socket. Also works with Podman.

use crate::timeouts;
use aurora_base::sync::Mutex;
use aurora_base::{base64, percent};
use aurora_net::http1::Method;
use aurora_net::http1::client::{Client, ClientError, ClientLimits, Outgoing};
use aurora_net::rt;
use aurora_registry::{Credentials, Reference};
use serde_json::Value;
use smol::Async;
use std::collections::BTreeMap;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// Maximum line length in a streamed response.
const LINE_BYTES_MAX: usize = 1 << 20;
/// The API version that requests are written for: the oldest that Docker 29 accepts.
const VERSION_PREFERRED: ApiVersion = ApiVersion(1, 44);
/// Docker 19.03. Older engines silently ignore `NonRecursive`, which keeps read-only mounts read-only.
const VERSION_MIN: ApiVersion = ApiVersion(1, 40);

/// Major and minor version of the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ApiVersion(u32, u32);

impl ApiVersion {
    fn parse(text: &Value) -> Option<Self> {
        let (major, minor) = text.as_str()?.split_once('.')?;
        Some(Self(major.parse().ok()?, minor.parse().ok()?))
    }

    /// Picks the version closest to the preferred one from the range in a `/version` response.
    fn negotiate(offer: &Value) -> Result<Self, EngineError> {
        let newest = Self::parse(&offer["ApiVersion"]).unwrap_or(VERSION_PREFERRED);
        let oldest = Self::parse(&offer["MinAPIVersion"]).unwrap_or(VERSION_MIN);
        if newest < VERSION_MIN {
            return Err(EngineError::Rejected {
                status: 400,
                message: format!(
                    "API version {newest} is too old, {VERSION_MIN} is required; upgrade to Docker 19.03 or later"
                ),
            });
        }
        Ok(VERSION_PREFERRED.max(oldest).min(newest))
    }
}

impl std::fmt::Display for ApiVersion {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}

/// A failed engine request.
#[derive(Debug, Error)]
pub(crate) enum EngineError {
    /// The engine is unreachable or timed out.
    #[error("the Docker engine at {socket} is not responding: {reason}", socket = .socket.display())]
    Unreachable {
        socket: PathBuf,
        /// The underlying error.
        reason: String,
    },
    /// The engine rejected the request.
    #[error("Docker engine error: {message}")]
    Rejected {
        /// HTTP status of the response.
        status: u16,
        message: String,
    },
}

impl EngineError {
    /// Whether the request failed because an object does not exist.
    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Self::Rejected { status: 404, .. })
    }

    /// Whether the request failed because an object already exists. If Podman was killed while creating a container, it
    /// returns a generic status 500 until it has cleaned up.
    pub(super) fn is_conflict(&self) -> bool {
        match self {
            Self::Rejected { status: 409, .. } => true,
            Self::Rejected {
                status: 500,
                message,
            } => message.contains("is already in use"),
            Self::Rejected { .. } | Self::Unreachable { .. } => false,
        }
    }
}

/// A connection to an engine.
#[derive(Clone, Debug)]
pub(super) struct Engine {
    pub(super) socket: PathBuf,
    /// Negotiated by the first request.
    version: Arc<Mutex<Option<ApiVersion>>>,
}

impl Engine {
    pub(super) fn new(socket: PathBuf) -> Self {
        let version = Arc::default();
        Self { socket, version }
    }

    /// Prefixes a target with the API version.
    async fn versioned(&self, target: &str) -> Result<String, EngineError> {
        let known = *self.version.lock();
        let version = match known {
            Some(version) => version,
            None => ApiVersion::negotiate(&self.send(Method::Get, "/version", None).await?)?,
        };
        *self.version.lock() = Some(version);
        Ok(format!("/v{version}{target}"))
    }

    fn unreachable_error(&self, reason: impl ToString) -> EngineError {
        EngineError::Unreachable {
            socket: self.socket.clone(),
            reason: reason.to_string(),
        }
    }

    async fn connect(
        &self,
        idle_timeout: Duration,
    ) -> Result<Client<Async<UnixStream>>, EngineError> {
        let connecting = rt::timeout(
            timeouts::DOCKER_CONNECT,
            Async::<UnixStream>::connect(&self.socket),
        );
        let stream: io::Result<_> = match connecting.await {
            Ok(stream) => stream,
            Err(_) => Err(io::Error::from(io::ErrorKind::TimedOut)),
        };
        let limits = ClientLimits {
            head_timeout: idle_timeout,
            body_timeout: idle_timeout,
            ..ClientLimits::default()
        };
        let stream = stream.map_err(|error| self.unreachable_error(error))?;
        Ok(Client::new(stream, limits))
    }

    /// Sends a request in the negotiated version. Returns the response body; null if it is empty.
    pub(super) async fn call(
        &self,
        method: Method,
        target: &str,
        body: Option<&Value>,
    ) -> Result<Value, EngineError> {
        let first = self.versioned(target).await?;
        let response = self.send(method, &first, body).await;
        if !matches!(response, Err(EngineError::Rejected { status: 400, .. })) {
            return response;
        }
        // The engine may have been replaced by one that rejects this version.
        *self.version.lock() = None;
        match self.versioned(target).await {
            Ok(second) if second != first => self.send(method, &second, body).await,
            Ok(_) | Err(_) => response,
        }
    }

    async fn send(
        &self,
        method: Method,
        target: &str,
        body: Option<&Value>,
    ) -> Result<Value, EngineError> {
        let body = body.map(Value::to_string).unwrap_or_default();
        let headers = [("content-type".into(), "application/json".into())];
        let request = Outgoing {
            method,
            authority: "docker",
            target,
            headers: &headers,
            body: body.as_bytes(),
        };
        let mut client = self.connect(timeouts::DOCKER_RESPONSE).await?;
        let response = client.call(&request).await;
        let response = response.map_err(|error| self.client_error(&error))?;
        parse_response(response.status, &response.body)
    }

    fn client_error(&self, error: &ClientError) -> EngineError {
        match error {
            ClientError::Io(source) => self.unreachable_error(source),
            other => self.unreachable_error(other),
        }
    }

    /// Pulls an image. `on_progress` receives the downloaded and the total number of bytes, as far as the engine knows
    /// them.
    pub(super) async fn pull(
        &self,
        image: &Reference,
        credentials: Option<&Credentials>,
        mut on_progress: impl FnMut(u64, u64),
    ) -> Result<(), EngineError> {
        let target = format!(
            "/images/create?fromImage={}&tag={}",
            percent::encode(&image.repository()),
            percent::encode(&image.version)
        );
        let target = self.versioned(&target).await?;
        let mut headers = Vec::new();
        if let Some(credentials) = credentials {
            let text = credentials.to_json(&image.registry);
            let text = base64::encode(text.to_string().as_bytes());
            // Convert to the URL-safe alphabet.
            let text = text.replace('+', "-").replace('/', "_");
            headers.push(("x-registry-auth".into(), text.into()));
        }
        let request = Outgoing {
            method: Method::Post,
            authority: "docker",
            target: &target,
            headers: &headers,
            body: b"",
        };
        let mut client = self.connect(timeouts::DOCKER_PULL_IDLE).await?;
        let head = client.begin(&request).await;
        let head = head.map_err(|error| self.client_error(&error))?;
        let mut rest = Vec::new();
        let mut layers = BTreeMap::new();
        while let Some(piece) = client
            .chunk()
            .await
            .map_err(|error| self.client_error(&error))?
        {
            rest.extend_from_slice(&piece);
            if head.status >= 300 {
                continue;
            }
            while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = rest.drain(..=end).collect();
                parse_progress(&line, &mut layers)?;
            }
            if rest.len() > LINE_BYTES_MAX {
                return Err(self.unreachable_error("response line is too long"));
            }
            let sum = |part: fn(&(u64, u64)) -> u64| layers.values().map(part).sum();
            on_progress(sum(|it| it.0), sum(|it| it.1));
        }
        if head.status >= 300 {
            return parse_response(head.status, &rest).map(drop);
        }
        parse_progress(&rest, &mut layers)
    }
}

/// Parses one line of pull output, which holds a layer's progress or an error.
fn parse_progress(
    line: &[u8],
    layers: &mut BTreeMap<String, (u64, u64)>,
) -> Result<(), EngineError> {
    let Ok(line) = serde_json::from_slice::<Value>(line) else {
        return Ok(());
    };
    // Docker has deprecated `error`, but other engines may send nothing else.
    let (detail, legacy) = (&line["errorDetail"], line["error"].as_str());
    if detail.is_object() || legacy.is_some() {
        let message = detail["message"].as_str().or(legacy);
        return Err(EngineError::Rejected {
            status: 500,
            message: one_line(message.unwrap_or("the pull failed")),
        });
    }
    let number = |name: &str| line.pointer(name).and_then(Value::as_u64);
    let layer = line.get("id").and_then(Value::as_str);
    let is_download = line.get("status").and_then(Value::as_str) == Some("Downloading");
    if let (Some(layer), Some(current), Some(total), true) = (
        layer,
        number("/progressDetail/current"),
        number("/progressDetail/total"),
        is_download,
    ) {
        layers.insert(layer.to_owned(), (current, total));
    }
    Ok(())
}

fn parse_response(status: u16, body: &[u8]) -> Result<Value, EngineError> {
    let value: Value = serde_json::from_slice(body).unwrap_or_default();
    if status < 300 {
        return Ok(value);
    }
    let message = value.get("message").and_then(Value::as_str);
    let text = || String::from_utf8_lossy(body).into_owned();
    Err(EngineError::Rejected {
        status,
        message: one_line(&message.map_or_else(text, str::to_owned)),
    })
}

fn one_line(text: &str) -> String {
    let words: Vec<&str> = text.split_whitespace().collect();
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn negotiation_picks_the_nearest_supported_version() {
        let negotiate = |oldest: &str, newest: &str| {
            let offer = json!({"MinAPIVersion": oldest, "ApiVersion": newest});
            ApiVersion::negotiate(&offer).map(|it| it.to_string())
        };
        for (oldest, newest, expected) in [
            ("1.12", "1.41", "1.41"),
            ("1.24", "1.51", "1.44"),
            ("1.44", "1.52", "1.44"),
            ("1.100", "2.3", "1.100"),
        ] {
            assert_eq!(negotiate(oldest, newest).unwrap(), expected);
        }
        let error = negotiate("1.12", "1.39").unwrap_err().to_string();
        assert!(error.contains("upgrade to Docker 19.03"), "{error}");
    }

    #[test]
    fn pull_progress_is_summed_and_error_aborts() {
        let mut layers = BTreeMap::new();
        for line in [
            r#"{"status":"Pulling fs layer","progressDetail":{},"id":"a"}"#,
            r#"{"status":"Downloading","progressDetail":{"current":3,"total":9},"id":"a"}"#,
            r#"{"status":"Downloading","progressDetail":{"current":5,"total":9},"id":"a"}"#,
            r#"{"status":"Extracting","progressDetail":{"current":1,"total":9},"id":"a"}"#,
            "nonsense",
        ] {
            parse_progress(line.as_bytes(), &mut layers).unwrap();
        }
        assert_eq!(layers["a"], (5, 9));
        for (line, expected) in [
            (r#"{"error":"no\n such image"}"#, ": no such image"),
            (r#"{"errorDetail":{"message":"denied"}}"#, ": denied"),
            (r#"{"errorDetail":{},"error":"denied"}"#, ": denied"),
            (r#"{"errorDetail":{"code":401}}"#, ": the pull failed"),
        ] {
            let error = parse_progress(line.as_bytes(), &mut layers).unwrap_err();
            assert!(error.to_string().ends_with(expected), "{error}");
        }
    }

    #[test]
    fn rejection_keeps_the_engines_message() {
        let error = parse_response(404, br#"{"message":"No such image: x"}"#).unwrap_err();
        assert!(error.is_missing() && error.to_string().ends_with("No such image: x"));
        assert!(parse_response(409, b"busy").unwrap_err().is_conflict());
        let half_made = br#"{"message":"the container name \"x\" is already in use by 7"}"#;
        assert!(parse_response(500, half_made).unwrap_err().is_conflict());
        assert!(
            !parse_response(500, b"no space left")
                .unwrap_err()
                .is_conflict()
        );
        assert_eq!(parse_response(204, b"").unwrap(), Value::Null);
    }
}
