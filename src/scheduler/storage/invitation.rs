//! Invitations of new hosts. They hold no secret: a token is derived from the ID and the replica key.

use aurora_base::clock::Timestamp;
use aurora_base::tagged_struct;

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidToken {
    #[error("the token was already used by {0}; {NEW_TOKEN}")]
    Used(String),
    #[error("the token has expired; {NEW_TOKEN}")]
    Expired,
}

const NEW_TOKEN: &str = "run 'sudo aurora host invite' on a scheduler for a new one";

/// Permission for one host to join the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Invitation {
    /// The public part of its token.
    pub id: u64,
    /// Whether the host becomes a scheduler, and so receives the replica key.
    pub is_scheduler: bool,
    /// The expiry time.
    pub expires: Timestamp,
    /// The host that used it.
    pub claim: Option<InvitationClaim>,
}

/// Binds an invitation to one host, which may then repeat an interrupted join.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InvitationClaim {
    /// A hash of a random value that only this host knows.
    pub digest: String,
    /// The host's name.
    pub host: String,
}

impl Invitation {
    /// Checks that the host with this claim digest may use an invitation. Expired ones are deleted, so a missing
    /// one counts as expired.
    ///
    /// # Errors
    ///
    /// The reason, for the operator.
    pub fn check<'a>(
        found: Option<&'a Self>,
        digest: &str,
        now: Timestamp,
    ) -> Result<&'a Self, InvalidToken> {
        let claim = found.and_then(|it| it.claim.as_ref());
        match (found, claim.filter(|it| it.digest != digest)) {
            (_, Some(other)) => Err(InvalidToken::Used(other.host.to_string())),
            (Some(invitation), None) if now < invitation.expires => Ok(invitation),
            _ => Err(InvalidToken::Expired),
        }
    }
}

tagged_struct! {
    Invitation { 0 id, 1 is_scheduler, 2 expires, 3 claim }
    InvitationClaim { 0 digest, 1 host }
}
