//! Messages for TLS errors, many of which rustls formats as debug values.

use futures_rustls::rustls::{CertificateError, Error, InvalidMessage};
use std::io;

/// A TLS error with a message for users.
#[derive(Debug, thiserror::Error)]
#[error("{}", describe(.0))]
pub struct TlsFailure(Error);

impl TlsFailure {
    /// Replaces the rustls error in `error`, if it has one.
    pub(crate) fn wrap(error: io::Error) -> io::Error {
        let kind = error.kind();
        let cause = error.downcast::<Error>();
        cause.map_or_else(|other| other, |it| io::Error::new(kind, Self(it)))
    }

    /// Returns the failure behind an error of a TLS connection.
    pub fn of(error: &io::Error) -> Option<&Self> {
        error.get_ref()?.downcast_ref()
    }

    /// Whether the peer's certificate was rejected.
    pub fn is_certificate(&self) -> bool {
        matches!(
            self.0,
            Error::InvalidCertificate(_) | Error::NoCertificatesPresented
        )
    }

    /// Whether neither the peer's certificate nor its issuer is trusted.
    pub fn is_untrusted(&self) -> bool {
        matches!(&self.0, Error::InvalidCertificate(it) if is_untrusted(it))
    }

    /// Whether the peer does not use TLS.
    pub fn is_plain_text(&self) -> bool {
        self.0 == Error::InvalidMessage(InvalidMessage::InvalidContentType)
    }
}

fn is_untrusted(error: &CertificateError) -> bool {
    // A trusted certificate with the issuer's name but another key causes a bad signature.
    matches!(
        error,
        CertificateError::UnknownIssuer | CertificateError::BadSignature
    ) || is_webpki(error, "CaUsedAsEndEntity")
}

/// rustls does not export the type of these errors.
fn is_webpki(error: &CertificateError, variant: &str) -> bool {
    matches!(error, CertificateError::Other(it) if format!("{:?}", it.0) == variant)
}

pub(super) fn describe(error: &Error) -> String {
    match error {
        Error::InvalidCertificate(it) => {
            format!("invalid certificate: {}", describe_certificate(it))
        }
        Error::InvalidMessage(InvalidMessage::InvalidContentType) => {
            "the server does not use TLS".to_owned()
        }
        Error::General(text) => text.clone(),
        other => format!("TLS failed: {}", words(&other.to_string())),
    }
}

fn describe_certificate(error: &CertificateError) -> String {
    use CertificateError as E;
    match error {
        _ if is_untrusted(error) => "it is self-signed, or its issuer is not trusted".into(),
        _ if is_webpki(error, "UnsupportedCertVersion") => {
            "it is not X.509 version 3; issue it again with a subjectAltName".into()
        }
        E::Expired | E::ExpiredContext { .. } => "it has expired; renew it".into(),
        E::NotValidYet | E::NotValidYetContext { .. } => {
            "it is not valid yet; check the clock".into()
        }
        E::NotValidForNameContext { expected, .. } => format!(
            "it is not valid for {}; use a name from its subjectAltName, or add this one there",
            expected.to_str()
        ),
        E::Other(other) => words(&format!("{:?}", other.0)),
        other => words(&other.to_string()),
    }
}

/// Converts the variant names in `text` to words, and drops their fields.
fn words(text: &str) -> String {
    let mut words = String::new();
    for c in text.chars().take_while(|it| !"({[".contains(*it)) {
        if c.is_uppercase() && words.ends_with(char::is_lowercase) {
            words.push(' ');
        }
        words.push(c);
    }
    words.trim_end().trim_end_matches(" Context").to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_rustls::rustls::AlertDescription;

    #[test]
    fn errors_without_their_own_message_have_no_debug_values() {
        let algorithm = CertificateError::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id: vec![1],
            supported_algorithms: Vec::new(),
        };
        for (error, expected) in [
            (
                algorithm.into(),
                "invalid certificate: unsupported signature algorithm",
            ),
            (
                Error::AlertReceived(AlertDescription::UnknownCA),
                "TLS failed: received fatal alert: unknown ca",
            ),
        ] {
            assert_eq!(
                TlsFailure::wrap(io::Error::other(error)).to_string(),
                expected
            );
        }
    }
}
