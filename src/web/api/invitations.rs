//! The method that invites a new host.

use super::respond::{self, Handled};
use super::{Api, Origin};
use aurora_base::clock;
use aurora_base::rng::Rng;
use aurora_engine::command::AdminCommand;
use aurora_net::keys::SecretKey;
use aurora_net::token::Token;
use aurora_storage::Invitation;
use aurora_thrift::api::{InviteHost, InviteHostResult, ResponseCode};
use std::time::Duration;

const LIFETIME_SECS_MAX: i64 = 7 * 86_400;

/// The data that a scheduler needs to issue join tokens.
#[derive(Clone, Debug)]
pub struct TokenIssuer {
    /// The key that tokens are derived from.
    pub replica_key: SecretKey,
    /// This scheduler's `host:port` for peers.
    pub address: String,
}

impl Api {
    /// Enables `inviteHost`.
    #[must_use]
    pub fn with_token_issuer(mut self, issuer: Option<TokenIssuer>) -> Self {
        self.token_issuer = issuer;
        self
    }

    pub(super) async fn invite_host(&self, origin: Origin<'_>, args: &InviteHost) -> Handled {
        // A token yields the cluster's keys, which must not be disclosed even if authentication is disabled.
        if self.access.is_open() && !origin.caller.is_root() {
            let message =
                "Only root may invite hosts: run 'sudo aurora host invite' on a scheduler's host.";
            return Ok(respond::with(ResponseCode::AuthFailed, [message.to_owned()]).into());
        }
        if self.config.get().rules.is_mesos {
            return Err(respond::invalid(
                "Hosts cannot join a cluster that runs on Mesos; add schedulers as apache-operations.md describes.",
            ));
        }
        let Some(issuer) = &self.token_issuer else {
            return Err(respond::invalid(
                "This scheduler has no replica.key to derive tokens from. Run 'aurora-log initialize \
                 --path=/root/new/db', copy /root/new/replica.key next to the scheduler's log (mode 0640, owned \
                 like the log), and restart the scheduler.",
            ));
        };
        if !(1..=LIFETIME_SECS_MAX).contains(&args.lifetime_secs) {
            return Err(respond::invalid(
                "The lifetime of a token must be between 1 second and 7 days.",
            ));
        }
        // Zero is the ID of the token that members derive from the agent key.
        let id = Rng::from_os().next_u64().max(1);
        let expires = clock::wall() + Duration::from_secs(args.lifetime_secs.unsigned_abs());
        let command = AdminCommand::Invite(Invitation {
            id,
            is_scheduler: args.is_scheduler,
            expires,
            claim: None,
        });
        // A deduplicated retry would return a token for an ID that was never stored.
        let origin = origin.without_request_id();
        let outcome = self.admin(origin, command).await?;
        if !outcome.is_ok() {
            return Ok(outcome);
        }
        let adopted = self
            .members
            .as_ref()
            .map(|it| it.advertised(&issuer.address));
        let result = InviteHostResult {
            address: adopted.or_else(|| Some(issuer.address.clone())),
            token: Some(Token::derive(&issuer.replica_key, id).to_string()),
            expires_ms: expires.as_ms(),
        };
        Ok(respond::found(result).into())
    }
}
