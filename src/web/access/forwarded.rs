//! Identities of requests that another scheduler forwards.

use super::{Access, AccessError, Claim};
use aurora_base::{tagged_enum, tagged_struct};
use std::sync::Arc;

/// What a forwarding scheduler asserts about a request. Trust it only on a link with the replica key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Forwarded {
    /// The forwarding scheduler, for the audit log.
    pub member: Arc<str>,
    /// The caller, if only the forwarding scheduler can identify them.
    pub identity: Option<Identity>,
}

/// A caller whose credentials are valid on one host only.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Identity {
    /// A user of the local socket. Uids differ between hosts, so the name is sent.
    Local {
        /// The account name.
        user: Arc<str>,
        /// Whether the uid is 0.
        is_root: bool,
    },
    /// The holder of a Kerberos ticket for the forwarding scheduler's service principal.
    Kerberos {
        /// The user name for permission checks.
        user: Arc<str>,
    },
}

tagged_struct! { Forwarded { 0 member, 1 identity } }
tagged_enum! { Identity { 0 Local { 0 user, 1 is_root }, 1 Kerberos { 0 user } } }

impl Access {
    /// Resolves the identity to forward with a request, and the `WWW-Authenticate` value for its response.
    /// Passwords and impersonation are left to the leader.
    ///
    /// # Errors
    ///
    /// An invalid Kerberos ticket. It is recorded in this scheduler's audit log.
    pub async fn identity_to_forward(
        &self,
        claim: Claim<'_>,
    ) -> Result<(Option<Identity>, Option<String>), AccessError> {
        if self.kerberos.is_some() && claim.authorization.is_some() {
            let acts_for = None;
            let caller = self.identify(Claim { acts_for, ..claim }).await?;
            let user = caller.name().into();
            return Ok((Some(Identity::Kerberos { user }), caller.final_token));
        }
        let Some(uid) = claim.peer.uid else {
            return Ok((None, None));
        };
        let (user, is_root) = (self.local_users.name(uid).await, uid == 0);
        Ok((Some(Identity::Local { user, is_root }), None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_net::http1::Peer;
    use aurora_net::rt::block_on;

    #[test]
    fn forwarded_caller_is_identified_by_name_not_uid() {
        let identify = |identity| {
            let member = "two:8081".into();
            let claim = Claim {
                peer: Peer {
                    uid: Some(0),
                    ..Peer::default()
                },
                forwarded: Some(&Forwarded { member, identity }),
                ..Claim::default()
            };
            block_on(Access::default().identify(claim)).unwrap()
        };
        let (user, is_root) = ("sally".into(), false);
        let caller = identify(Some(Identity::Local { user, is_root }));
        assert_eq!((caller.name(), caller.is_root()), ("sally", false));
        assert!(!identify(None).is_authenticated());
    }
}
