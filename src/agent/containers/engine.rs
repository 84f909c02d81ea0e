//! The HTTP API of a Docker engine, on its socket. Podman speaks it too.

use aurora_base::{base64, percent};
use aurora_net::http1::Method;
use aurora_net::http1::client::{Client, ClientError, ClientLimits, Outgoing};
use aurora_net::rt;
use aurora_registry::{Credentials, Reference};
use serde_json::{Value, json};
use smol::Async;
use std::collections::BTreeMap;
use std::io;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;
use thiserror::Error;

/// To reach the engine.
const CONNECT: Duration = Duration::from_secs(5);
/// For an answer; to make and to start a container takes long on a busy machine.
const ANSWER: Duration = Duration::from_secs(60);
/// The longest silence while an image is pulled.
const STALL: Duration = Duration::from_secs(120);
/// The longest line of a stream.
const LINE_BYTES_MAX: usize = 1 << 20;

/// Why the engine has not done what it was asked for.
#[derive(Debug, Error)]
pub(crate) enum EngineError {
    /// It is not there, or does not answer in time.
    #[error("the Docker engine at {socket} does not answer: {why}", socket = .socket.display())]
    Silent {
        /// Where it should be.
        socket: PathBuf,
        /// What has happened.
        why: String,
    },
    /// It has refused.
    #[error("the Docker engine says: {message}")]
    Refused {
        /// The status of its answer.
        status: u16,
        /// Its words.
        message: String,
    },
}

impl EngineError {
    /// Whether it refused because something does not exist.
    pub(super) fn is_missing(&self) -> bool {
        matches!(self, Self::Refused { status: 404, .. })
    }

    /// Whether it refused because something exists already. Podman that was killed while it made a container answers
    /// with a status that says nothing, until it has cleaned up.
    pub(super) fn is_conflict(&self) -> bool {
        match self {
            Self::Refused { status: 409, .. } => true,
            Self::Refused {
                status: 500,
                message,
            } => message.contains("is already in use"),
            Self::Refused { .. } | Self::Silent { .. } => false,
        }
    }
}

/// An engine.
#[derive(Clone, Debug)]
pub(super) struct Engine {
    pub(super) socket: PathBuf,
}

impl Engine {
    fn silent(&self, why: impl ToString) -> EngineError {
        EngineError::Silent {
            socket: self.socket.clone(),
            why: why.to_string(),
        }
    }

    async fn connect(&self, silence: Duration) -> Result<Client<Async<UnixStream>>, EngineError> {
        let connecting = rt::timeout(CONNECT, Async::<UnixStream>::connect(&self.socket));
        let stream: io::Result<_> = match connecting.await {
            Ok(stream) => stream,
            Err(_) => Err(io::Error::from(io::ErrorKind::TimedOut)),
        };
        let limits = ClientLimits {
            head_timeout: silence,
            body_timeout: silence,
            ..ClientLimits::default()
        };
        let stream = stream.map_err(|error| self.silent(error))?;
        Ok(Client::new(stream, limits))
    }

    /// Asks, and returns what the answer holds; null if that is nothing.
    pub(super) async fn call(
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
        let mut client = self.connect(ANSWER).await?;
        let answer = client.call(&request).await;
        let answer = answer.map_err(|error| self.broken(&error))?;
        judge(answer.status, &answer.body)
    }

    fn broken(&self, error: &ClientError) -> EngineError {
        match error {
            ClientError::Io(source) => self.silent(source),
            other => self.silent(other),
        }
    }

    /// Pulls an image. `tell` hears the bytes that have come and the bytes that are to come, as far as the engine
    /// knows them.
    pub(super) async fn pull(
        &self,
        image: &Reference,
        login: Option<&Credentials>,
        mut tell: impl FnMut(u64, u64),
    ) -> Result<(), EngineError> {
        let target = format!(
            "/images/create?fromImage={}&tag={}",
            percent::encode(&image.repository()),
            percent::encode(&image.version)
        );
        let mut headers = Vec::new();
        if let Some(login) = login {
            let text = json!({
                "username": login.user,
                "password": login.password,
                "serveraddress": image.registry,
            });
            let text = base64::encode(text.to_string().as_bytes());
            // The alphabet for addresses.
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
        let mut client = self.connect(STALL).await?;
        let head = client.begin(&request).await;
        let head = head.map_err(|error| self.broken(&error))?;
        let mut rest = Vec::new();
        let mut layers = BTreeMap::new();
        while let Some(piece) = client.piece().await.map_err(|error| self.broken(&error))? {
            rest.extend_from_slice(&piece);
            if head.status >= 300 {
                continue;
            }
            while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = rest.drain(..=end).collect();
                hear(&line, &mut layers)?;
            }
            if rest.len() > LINE_BYTES_MAX {
                return Err(self.silent("its answer has no end"));
            }
            let sum = |part: fn(&(u64, u64)) -> u64| layers.values().map(part).sum();
            tell(sum(|it| it.0), sum(|it| it.1));
        }
        if head.status >= 300 {
            return judge(head.status, &rest).map(drop);
        }
        hear(&rest, &mut layers)
    }
}

/// Notes what a line of a pull says: of a layer how much has come, or an error.
fn hear(line: &[u8], layers: &mut BTreeMap<String, (u64, u64)>) -> Result<(), EngineError> {
    let Ok(line) = serde_json::from_slice::<Value>(line) else {
        return Ok(());
    };
    if let Some(message) = line.get("error").and_then(Value::as_str) {
        return Err(EngineError::Refused {
            status: 500,
            message: one_line(message),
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

fn judge(status: u16, body: &[u8]) -> Result<Value, EngineError> {
    let value: Value = serde_json::from_slice(body).unwrap_or_default();
    if status < 300 {
        return Ok(value);
    }
    let message = value.get("message").and_then(Value::as_str);
    let text = || String::from_utf8_lossy(body).into_owned();
    Err(EngineError::Refused {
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

    #[test]
    fn what_a_pull_says_is_summed_and_its_error_ends_it() {
        let mut layers = BTreeMap::new();
        for line in [
            r#"{"status":"Pulling fs layer","progressDetail":{},"id":"a"}"#,
            r#"{"status":"Downloading","progressDetail":{"current":3,"total":9},"id":"a"}"#,
            r#"{"status":"Downloading","progressDetail":{"current":5,"total":9},"id":"a"}"#,
            r#"{"status":"Extracting","progressDetail":{"current":1,"total":9},"id":"a"}"#,
            "nonsense",
        ] {
            hear(line.as_bytes(), &mut layers).unwrap();
        }
        assert_eq!(layers["a"], (5, 9));
        let error = hear(br#"{"error":"no\n such image"}"#, &mut layers).unwrap_err();
        assert!(error.to_string().ends_with(": no such image"));
    }

    #[test]
    fn a_refusal_is_told_in_its_own_words() {
        let error = judge(404, br#"{"message":"No such image: x"}"#).unwrap_err();
        assert!(error.is_missing() && error.to_string().ends_with("No such image: x"));
        assert!(judge(409, b"busy").unwrap_err().is_conflict());
        let half_made = br#"{"message":"the container name \"x\" is already in use by 7"}"#;
        assert!(judge(500, half_made).unwrap_err().is_conflict());
        assert!(!judge(500, b"no space left").unwrap_err().is_conflict());
        assert_eq!(judge(204, b"").unwrap(), Value::Null);
    }
}
