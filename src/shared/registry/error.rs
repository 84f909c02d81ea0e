//! Registry errors.

use std::time::Duration;
use thiserror::Error;

/// Error returned when an image cannot be resolved or pulled.
#[derive(Clone, Debug, Error)]
pub enum RegistryError {
    /// The caller no longer needs the image.
    #[error("the pull was cancelled")]
    Cancelled,
    /// The connection failed or was dropped.
    #[error("the connection to {server} failed: {cause}")]
    Connection {
        /// Scheme, host and port.
        server: String,
        /// The network error.
        cause: String,
    },
    /// Credentials are missing or were rejected.
    #[error("the registry denied access {credentials}{detail}")]
    Denied {
        /// Which credentials were used, or why there were none.
        credentials: String,
        /// The registry's message, in parentheses.
        detail: String,
    },
    /// The content is corrupt.
    #[error("the content from the registry does not match its digest {0}")]
    Digest(String),
    /// The response violates the specification, or is not a runnable image.
    #[error("{0}")]
    Invalid(String),
    /// The mirrors failed as well as the image's own registry.
    #[error("{origin}; {mirrors}")]
    Mirrors {
        /// The error of the image's own registry.
        origin: Box<Self>,
        mirrors: String,
    },
    /// The repository, tag or blob does not exist.
    #[error("the registry has no such {what}{detail}")]
    Missing {
        /// The missing image or blob.
        what: String,
        /// The registry's message, in parentheses.
        detail: String,
    },
    /// The image was built for other platforms.
    #[error("the image is built for {available}, but this host's platform is {host}")]
    Platform {
        /// The image's platforms.
        available: String,
        /// This host's platform.
        host: String,
    },
    /// Any other HTTP error.
    #[error("{server} returned HTTP {status}{detail}{}", describe(*status, *retry_after))]
    Status {
        /// The registry, its token server or its storage.
        server: String,
        /// The HTTP status.
        status: u16,
        /// The server's message, in parentheses.
        detail: String,
        /// The `Retry-After` header.
        retry_after: Option<Duration>,
    },
    /// The TLS handshake failed.
    #[error("the TLS handshake with {server} failed: {cause}")]
    Tls {
        /// Scheme, host and port.
        server: String,
        /// The handshake error.
        cause: String,
    },
}

/// A setting that may resolve an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy<'a> {
    /// Provide valid credentials.
    Credentials,
    /// Trust the CA of this server, or list the server as insecure.
    Insecure(&'a str),
}

fn describe(status: u16, retry_after: Option<Duration>) -> String {
    let limit = if status == 429 {
        ": rate limit exceeded"
    } else {
        ""
    };
    match retry_after {
        Some(delay) => format!("{limit}; retry after {}s", delay.as_secs()),
        None => limit.to_owned(),
    }
}

impl RegistryError {
    /// Whether the image's own registry has answered that the image does not exist.
    pub fn is_missing(&self) -> bool {
        match self {
            Self::Mirrors { origin, .. } => origin.is_missing(),
            _ => matches!(self, Self::Missing { .. }),
        }
    }

    /// Returns the setting that may resolve this error.
    pub fn remedy(&self) -> Option<Remedy<'_>> {
        match self {
            Self::Denied { .. } => Some(Remedy::Credentials),
            Self::Mirrors { origin, .. } => origin.remedy(),
            Self::Tls { server, .. } => {
                Some(Remedy::Insecure(server.trim_start_matches("https://")))
            }
            _ => None,
        }
    }

    /// Returns the minimum delay before a retry, or `None` if the error is permanent.
    pub(crate) fn retry_delay(&self) -> Option<Duration> {
        match self {
            Self::Connection { .. } => Some(Duration::ZERO),
            Self::Status {
                status: 408 | 429 | 500..,
                retry_after,
                ..
            } => Some(retry_after.unwrap_or_default()),
            _ => None,
        }
    }
}
