//! Classification of failed requests.

use crate::transport::scheduler::TransportError;
use crate::transport::tunnel::TunnelError;
use aurora_base::secret::hide;
use aurora_net::tls::TlsFailure;
use aurora_net::web;
use std::io;
use std::path::Path;

/// Distinguishes calls that were never sent from calls that may have been executed. `trusted` is the custom CA bundle,
/// if any.
pub(super) fn classify(error: &ureq::Error, trusted: Option<&Path>) -> TransportError {
    let text = describe_error(error, trusted);
    if let ureq::Error::Other(other) = error
        && let Some(tunnel) = other.downcast_ref::<TunnelError>()
    {
        return if tunnel.is_permanent {
            TransportError::Ssh(text)
        } else {
            TransportError::NotSent(text)
        };
    }
    let is_untrusted = web::tls_failure(error).is_some_and(TlsFailure::is_untrusted);
    match error {
        _ if is_untrusted && trusted.is_none() => TransportError::Certificate(format!(
            "{text}. To trust it for this cluster only, set ca_file in clusters.json"
        )),
        _ if web::is_certificate_error(error) => TransportError::Certificate(text),
        ureq::Error::Io(io) if is_lookup(io) && !is_temporary_lookup(io) => {
            TransportError::UnknownHost(text)
        }
        ureq::Error::HostNotFound => TransportError::UnknownHost(text),
        ureq::Error::Io(io) if is_refusal(io.kind()) || is_lookup(io) => {
            TransportError::NotSent(text)
        }
        ureq::Error::ConnectionFailed
        | ureq::Error::ConnectProxyFailed(_)
        | ureq::Error::Timeout(ureq::Timeout::Connect | ureq::Timeout::Resolve) => {
            TransportError::NotSent(text)
        }
        ureq::Error::Http(_)
        | ureq::Error::BadUri(_)
        | ureq::Error::Protocol(_)
        | ureq::Error::InvalidProxyUrl
        | ureq::Error::Other(_)
        | ureq::Error::Tls(_)
        | ureq::Error::Rustls(_) => TransportError::Refused(text),
        _ => TransportError::Broken(text),
    }
}

fn is_refusal(kind: io::ErrorKind) -> bool {
    matches!(
        kind,
        io::ErrorKind::ConnectionRefused
            | io::ErrorKind::HostUnreachable
            | io::ErrorKind::NetworkUnreachable
            | io::ErrorKind::AddrNotAvailable
    )
}

/// Returns whether name resolution failed. The standard library has no error kind for this, only a message.
fn is_lookup(error: &io::Error) -> bool {
    error.to_string().starts_with("failed to lookup address")
}

/// Returns whether name resolution failed with `EAI_AGAIN`, based on the glibc, macOS and musl messages.
fn is_temporary_lookup(error: &io::Error) -> bool {
    let text = error.to_string();
    text.contains("Temporary failure") || text.contains("Try again")
}

fn describe_error(error: &ureq::Error, trusted: Option<&Path>) -> String {
    match error {
        ureq::Error::Io(io) if is_lookup(io) => format!("host not found: {io}"),
        ureq::Error::Io(io) if io.kind() == io::ErrorKind::ConnectionRefused => {
            "connection refused".to_owned()
        }
        // Some messages include the URL, which may contain a password.
        other => hide(&web::explain(other, trusted)).into_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lookup_failures_are_permanent_or_temporary() {
        let lookup = |detail| {
            let text = format!("failed to lookup address information: {detail}");
            classify(&ureq::Error::Io(io::Error::other(text)), None)
        };
        let unknown = lookup("Name or service not known");
        assert!(matches!(unknown, TransportError::UnknownHost(_)));
        let temporary = lookup("Temporary failure in name resolution");
        assert!(matches!(temporary, TransportError::NotSent(_)));
    }

    #[test]
    fn unresolvable_host_counts_as_not_sent() {
        // The resolver handles `.invalid` locally, without a name server.
        let looked_up = std::net::ToSocketAddrs::to_socket_addrs("no.such.host.invalid:1");
        let error = ureq::Error::Io(looked_up.unwrap_err());
        for error in [error, ureq::Error::HostNotFound] {
            let (TransportError::UnknownHost(text) | TransportError::NotSent(text)) =
                classify(&error, None)
            else {
                panic!("{error}");
            };
            assert!(text.starts_with("host not found"), "{text}");
        }
    }
}
