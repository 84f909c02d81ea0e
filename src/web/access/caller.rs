//! The identity of a request's sender.

use super::Forwarded;
use aurora_model::UNSECURE;
use aurora_net::http1::Peer;
use std::sync::Arc;

/// The unverified identity information in a request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Claim<'a> {
    /// The remote end of the connection.
    pub peer: Peer,
    /// The `Authorization` header.
    pub authorization: Option<&'a str>,
    /// The `X-Aurora-Act-For` header: the user on whose behalf the request is sent.
    pub acts_for: Option<&'a str>,
    /// The path of the request, for the audit log.
    pub path: &'a str,
    /// Set if another scheduler forwarded the request.
    pub forwarded: Option<&'a Forwarded>,
}

/// The sender of a request, either authenticated or anonymous.
#[derive(Clone, Debug, Default)]
pub struct Caller {
    user: Option<Arc<str>>,
    /// The user who acts on behalf of `user`.
    by: Option<Arc<str>>,
    is_root: bool,
    peer: Peer,
    /// The scheduler that forwarded the request.
    pub(super) via: Option<Arc<str>>,
    /// The `WWW-Authenticate` value that the response must carry after Kerberos authentication.
    pub final_token: Option<String>,
    /// The `User-Agent` of an API call. It has no part in access decisions.
    pub user_agent: Option<String>,
}

impl Caller {
    /// Creates an unauthenticated caller.
    pub fn anonymous(peer: Peer) -> Self {
        Self {
            peer,
            ..Self::default()
        }
    }

    /// Creates an authenticated caller.
    pub fn named(user: &str, peer: Peer) -> Self {
        Self::authenticated(user.into(), peer)
    }

    pub(super) fn authenticated(user: Arc<str>, peer: Peer) -> Self {
        Self {
            user: Some(user),
            ..Self::anonymous(peer)
        }
    }

    /// Records the scheduler that forwarded the request, if any.
    #[must_use]
    pub fn through(self, forwarded: Option<&Forwarded>) -> Self {
        let via = forwarded.map(|it| Arc::clone(&it.member));
        Self { via, ..self }
    }

    /// Creates a caller for a user of a scheduler's local socket.
    pub(super) fn local(user: Arc<str>, is_root: bool, peer: Peer) -> Self {
        Self {
            is_root,
            ..Self::authenticated(user, peer)
        }
    }

    pub(super) fn acting_for(self, user: &str) -> Self {
        Self {
            by: self.user,
            via: self.via,
            final_token: self.final_token,
            ..Self::named(user, self.peer)
        }
    }

    /// Returns the user name for events, updates and logs.
    pub fn name(&self) -> &str {
        self.user.as_deref().unwrap_or(UNSECURE)
    }

    pub fn is_authenticated(&self) -> bool {
        self.user.is_some()
    }

    /// Whether this is root on a scheduler's host.
    pub fn is_root(&self) -> bool {
        self.is_root
    }

    /// Returns the user who acts on behalf of this one.
    pub(crate) fn acts_by(&self) -> Option<&str> {
        self.by.as_deref()
    }

    /// Returns the remote end of the connection.
    pub fn peer(&self) -> Peer {
        self.peer
    }
}
