//! Kerberos authentication over HTTP (SPNEGO, RFC 4559), using the system's GSSAPI library.
//!
//! The library is loaded on demand, so neither the build nor the packages depend on it. It reads files and makes
//! blocking DNS and KDC requests, so its calls run on separate threads.

mod library;
#[cfg(test)]
mod tests;

use crate::rt;
use aurora_base::{advice, base64};
use library::{Credential, Library};
use std::fs::File;
use std::path::PathBuf;
use std::sync::Arc;
use thiserror::Error;

/// The HTTP authentication scheme.
pub const SCHEME: &str = "Negotiate";

/// An error that makes Kerberos authentication unavailable.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KerberosError {
    /// The library is missing.
    #[error(
        "Kerberos requires the system's GSSAPI library: {0}. Install libgssapi-krb5-2 (Debian, Ubuntu) or krb5-libs \
         (Fedora, RHEL)"
    )]
    Library(String),
    /// The server's principal has no realm.
    #[error(
        "the principal {0} has no realm; expected a name like HTTP/aurora.example.com@EXAMPLE.COM"
    )]
    NoRealm(String),
    /// The keytab cannot be read.
    #[error("cannot read the keytab {}: {reason}", .path.display())]
    Unreadable {
        /// The keytab path.
        path: PathBuf,
        /// The cause and its remedy.
        reason: String,
    },
    /// The keytab has no key for the principal.
    #[error(
        "cannot accept clients as {principal} with the keytab {file}: {reason}; run klist -k {file} to list its keys",
        file = .keytab.display()
    )]
    Keytab {
        /// The server's principal.
        principal: String,
        keytab: PathBuf,
        /// The library's error message.
        reason: String,
    },
    /// The client has no ticket, or cannot obtain one for the server.
    #[error("no Kerberos ticket for {service}: {reason}; run kinit to obtain one")]
    NoTicket {
        service: String,
        /// The library's error message.
        reason: String,
    },
}

/// The reason why Kerberos authentication failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum NegotiateError {
    /// The header is not `Negotiate` followed by a token. Results in status 400.
    #[error("malformed credentials: expected Negotiate followed by a base64 token")]
    Malformed,
    /// The token was rejected. Results in status 401. The reason is logged, but not sent to the caller.
    #[error("Kerberos authentication failed: {0}")]
    Token(String),
}

/// The key with which a server verifies tickets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerKey {
    /// The server's principal, such as `HTTP/aurora.example.com@EXAMPLE.COM`.
    pub principal: String,
    /// The keytab with the principal's key.
    pub keytab: PathBuf,
}

/// A caller authenticated by Kerberos.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    /// The full principal name, such as `sally@EXAMPLE.COM`.
    pub name: String,
    /// The user name for permission checks. The realm is omitted only if it is the server's own, as in `sally`, because
    /// the same name in another realm is a different user.
    pub user: String,
    /// The `WWW-Authenticate` value that completes mutual authentication (RFC 4559, section 5).
    pub final_token: Option<String>,
}

/// The server side: authenticates clients using a keytab. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Acceptor {
    credential: Arc<Credential>,
    /// The server's realm, including the leading `@`: `@EXAMPLE.COM`.
    realm: Arc<str>,
}

impl Acceptor {
    /// Opens the library and the keytab. Blocks.
    ///
    /// # Errors
    ///
    /// If the principal has no realm, or if the library, the keytab or the principal's key is missing.
    pub fn open(ServerKey { principal, keytab }: &ServerKey) -> Result<Self, KerberosError> {
        let Some(at) = principal.rfind('@') else {
            return Err(KerberosError::NoRealm(principal.clone()));
        };
        let library = Library::open().map_err(KerberosError::Library)?;
        File::open(keytab).map_err(|error| KerberosError::Unreadable {
            path: keytab.clone(),
            reason: advice::explain_read(keytab, &error),
        })?;
        let credential = library.acceptor(principal, keytab);
        let credential = credential.map_err(|reason| KerberosError::Keytab {
            principal: principal.clone(),
            keytab: keytab.clone(),
            reason,
        })?;
        Ok(Self {
            credential: Arc::new(credential),
            realm: principal[at..].into(),
        })
    }

    /// Authenticates the caller from the value of a request's `Authorization` header.
    ///
    /// # Errors
    ///
    /// [`NegotiateError`]; each variant maps to a different HTTP status.
    pub async fn accept(&self, authorization: &str) -> Result<Principal, NegotiateError> {
        let mut words = authorization.split_ascii_whitespace();
        let token = match (words.next(), words.next(), words.next()) {
            (Some(scheme), Some(token), None) if scheme.eq_ignore_ascii_case(SCHEME) => token,
            _ => return Err(NegotiateError::Malformed),
        };
        let token = base64::decode(token).ok_or(NegotiateError::Malformed)?;
        let credential = Arc::clone(&self.credential);
        let accepted = rt::unblock(move || credential.accept(&token)).await;
        let (name, reply) = accepted.map_err(NegotiateError::Token)?;
        let user = name.strip_suffix(&*self.realm).unwrap_or(&name).to_owned();
        let final_token =
            (!reply.is_empty()).then(|| format!("{SCHEME} {}", base64::encode(&reply)));
        Ok(Principal {
            name,
            user,
            final_token,
        })
    }
}

/// Returns the `Authorization` header value that authenticates this client to the server on `host`. Blocks.
///
/// # Errors
///
/// If the library or a ticket is missing.
pub fn authorization_header(host: &str) -> Result<String, KerberosError> {
    let library = Library::open().map_err(KerberosError::Library)?;
    let service = format!("HTTP@{host}");
    let token = library
        .initiate(&service)
        .map_err(|reason| KerberosError::NoTicket { service, reason })?;
    Ok(format!("{SCHEME} {}", base64::encode(&token)))
}
