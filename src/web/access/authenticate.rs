//! Authentication: from the credentials of a request to its [`Caller`].

use super::auth_cache::Fingerprint;
use super::{Access, AccessError, Caller, Claim, Entry, Identity, Mechanism, Realm, is_name};
use crate::timeouts;
use aurora_base::{base64, clock};
use aurora_net::gssapi::{Acceptor, NegotiateError};
use aurora_net::http1::Peer;
use aurora_net::rt;
use std::sync::Arc;

impl Access {
    /// Authenticates a request. Failures are recorded in the audit log.
    ///
    /// # Errors
    ///
    /// Invalid credentials, even where none are required, or a missing permission to act for another user.
    pub async fn identify(&self, claim: Claim<'_>) -> Result<Caller, AccessError> {
        let (rejection, mut entry) = match self.authenticate(claim).await {
            Ok(caller) => {
                let caller = caller.through(claim.forwarded);
                let Some(user) = claim.acts_for.filter(|_| !self.is_open()) else {
                    return Ok(caller);
                };
                let Err(rejection) = self.permit_acting_for(&caller, user).await else {
                    return Ok(caller.acting_for(user));
                };
                let mut entry = Entry::rejected(&caller, "actFor", &rejection);
                entry.claimed_user = Some(user.to_owned());
                (rejection, entry)
            }
            Err(rejection) => {
                let caller = Caller::anonymous(claim.peer).through(claim.forwarded);
                let mut entry = Entry::rejected(&caller, "authenticate", &rejection);
                let credentials = basic_token(claim).and_then(decode_basic);
                entry.claimed_user = credentials.map(|(user, _)| user);
                (rejection, entry)
            }
        };
        claim.path.clone_into(&mut entry.subject);
        self.audit.record(entry).await;
        Err(rejection)
    }

    /// Whether a request has valid credentials, for use before its body is read. [`Access::identify`] must follow: it
    /// audits a failure.
    pub async fn preauthenticate(&self, claim: Claim<'_>) -> bool {
        let result = self.authenticate(claim).await;
        let is_authenticated = result.as_ref().is_ok_and(Caller::is_authenticated);
        // Keep the result for `identify`. A second check would reject a Kerberos token as a replay, or count a wrong
        // password as two attempts.
        let is_kept = match self.kerberos {
            Some(_) => result.is_ok() && claim.forwarded.is_none(),
            None => result.is_err(),
        };
        if is_kept && let Some(attempt) = self.attempt(claim) {
            self.early_results.insert(attempt, result, clock::now());
        }
        is_authenticated
    }

    /// Identifies credentials on one connection, so that their result cannot be replayed on another.
    fn attempt(&self, claim: Claim<'_>) -> Option<Fingerprint> {
        let attempt = format!("{} {}", claim.peer, claim.authorization?);
        Some(self.early_results.fingerprint(&attempt))
    }

    async fn authenticate(&self, claim: Claim<'_>) -> Result<Caller, AccessError> {
        let attempt = self.attempt(claim);
        if let Some(result) = attempt.and_then(|it| self.early_results.take(&it, clock::now())) {
            return result;
        }
        let peer = claim.peer;
        let identity = claim.forwarded.and_then(|it| it.identity.as_ref());
        if let (Some(kerberos), Some(header)) = (&self.kerberos, claim.authorization) {
            return match identity {
                Some(Identity::Kerberos { user }) => Ok(Caller::named(user, peer)),
                _ => negotiate(kerberos, peer, header).await,
            };
        }
        let token = basic_token(claim).filter(|_| self.mechanism == Mechanism::Basic);
        // The uid of a forwarded request belongs to another host.
        let uid = peer.uid.filter(|_| claim.forwarded.is_none());
        Ok(match (token, identity, uid) {
            (Some(token), ..) => {
                Caller::authenticated(self.authenticate_basic(peer, token).await?, peer)
            }
            (None, Some(Identity::Local { user, is_root }), _) => {
                Caller::local(Arc::clone(user), *is_root, peer)
            }
            (None, _, Some(uid)) => Caller::local(self.local_users.name(uid).await, uid == 0, peer),
            (None, _, None) => Caller::anonymous(peer),
        })
    }

    async fn permit_acting_for(&self, caller: &Caller, user: &str) -> Result<(), AccessError> {
        if !is_name(user) {
            return Err(AccessError::Forbidden("no such user".to_owned()));
        }
        self.permit(caller, &format!("aurora:actFor:{user}"), None)
            .await
    }

    /// Verifies a Basic token and returns its user.
    async fn authenticate_basic(&self, peer: Peer, token: &str) -> Result<Arc<str>, AccessError> {
        let (user, password) = decode_basic(token).ok_or(AccessError::Unauthenticated)?;
        let fingerprint = self.credential_cache.fingerprint(token);
        let deadline = clock::now() + timeouts::THROTTLED_REQUEST;
        loop {
            let now = clock::now();
            let cached = || self.credential_cache.find(&fingerprint, now);
            match self.rate_limiter.admit(peer, &user, now, cached) {
                Ok(Some(name)) => return Ok(name),
                Ok(None) => break,
                Err(wait) if now + wait > deadline => return Err(AccessError::Throttled(wait)),
                Err(wait) => rt::sleep(wait.min(timeouts::THROTTLE_POLL_INTERVAL)).await,
            }
        }
        let Some(name) = self.check_password(&user, &password).await? else {
            log::warn!("{peer}: authentication failed: invalid user name or password");
            return Err(AccessError::Unauthenticated);
        };
        self.credential_cache
            .insert(fingerprint, Arc::clone(&name), clock::now());
        self.rate_limiter.record_success(peer, &user);
        Ok(name)
    }

    /// Returns the user's name from the first realm that accepts the password; `None` if all reject it.
    async fn check_password(
        &self,
        user: &str,
        password: &str,
    ) -> Result<Option<Arc<str>>, AccessError> {
        let mut result = Ok(None);
        for realm in &self.realms {
            let name = match realm {
                Realm::File(file) => {
                    let (file, user, password) =
                        (Arc::clone(file), user.to_owned(), password.to_owned());
                    let permit = self.checks.acquire_arc().await;
                    let check = move || {
                        // Hashing continues if the request is cancelled, so the thread holds the permit.
                        let _permit = permit;
                        file.verify(&user, &password).then_some(user)
                    };
                    Ok(rt::unblock(check).await)
                }
                Realm::Program(program) => program.authenticate(user, password).await,
            };
            match name {
                Ok(Some(name)) => return Ok(Some(name.into())),
                Ok(None) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

async fn negotiate(kerberos: &Acceptor, peer: Peer, header: &str) -> Result<Caller, AccessError> {
    match kerberos.accept(header).await {
        Ok(principal) => {
            let mut caller = Caller::named(&principal.user, peer);
            caller.final_token = principal.final_token;
            Ok(caller)
        }
        Err(NegotiateError::Token(reason)) => {
            log::warn!("{peer}: Kerberos authentication failed: {reason}");
            Err(AccessError::Unauthenticated)
        }
        Err(malformed) => Err(AccessError::Malformed(malformed)),
    }
}

fn basic_token(claim: Claim<'_>) -> Option<&str> {
    let (scheme, token) = claim.authorization?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("basic").then(|| token.trim())
}

/// Decodes a Basic token into the user name and password.
fn decode_basic(token: &str) -> Option<(String, String)> {
    let text = String::from_utf8(base64::decode(token)?).ok()?;
    let (user, password) = text.split_once(':')?;
    Some((user.to_owned(), password.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture::{basic, basic_header};

    #[test]
    fn preauthentication_verifies_the_password() {
        let access = basic(false);
        let passes = |credentials: Option<&str>| {
            let header = credentials.map(basic_header);
            rt::block_on(access.preauthenticate(Claim {
                authorization: header.as_deref(),
                ..Claim::default()
            }))
        };
        assert!(passes(Some("sally:apple")));
        assert!(!passes(Some("sally:pear")) && !passes(None));
    }
}
