//! `aurora host invite` and `aurora host join`.

use crate::args::{HostInvite, HostJoin, needs_server};
use crate::context::Context;
use crate::exit::{CommandError, Exit, Outcome};
use crate::session::Session;
use crate::transport::scheduler::Retry;
use aurora_base::address::HostPort;
use aurora_net::token::Token;
use aurora_thrift::api::{InviteHost, InviteHostResult};
use aurora_thrift::service::Request;
use std::io::IsTerminal;
use std::time::Duration;

const DEFAULT_PEER_PORT: u16 = 8083;

/// The validated arguments of `aurora host join`.
#[derive(Clone, Debug)]
pub struct JoinOptions {
    /// The peer address of any scheduler, as `host:port`.
    pub address: String,
    /// The invitation token.
    pub token: Token,
    /// The name or address at which other hosts reach this one.
    pub advertise: Option<String>,
    /// How long to wait for the host to become healthy.
    pub timeout: Duration,
}

/// Joins this host to a cluster and returns a summary. It depends on the daemons' flags and the log, so the executable
/// provides it.
pub type JoinHost = fn(&JoinOptions, &mut Context<'_>) -> Result<String, JoinError>;

/// The cause of a failed join, with its remedy.
#[derive(Debug, thiserror::Error)]
#[error("Cannot join: {0}")]
pub struct JoinError(pub String);

/// Parses `HOST[:PORT]`.
fn address(text: &str, default_port: u16) -> Outcome<String> {
    let parsed = HostPort::parse(text).filter(|it| it.has_valid_host() && it.port != Some(0));
    let with_port =
        |it: HostPort<'_>| HostPort::new(it.host, it.port.unwrap_or(default_port)).to_string();
    let invalid =
        || CommandError::usage("The address must be HOST or HOST:PORT, such as one.example:8083");
    parsed.map(with_port).ok_or_else(invalid)
}

pub(super) fn invite(session: &mut Session<'_, '_>, args: &HostInvite) -> Outcome {
    if let Some(given) = &args.address {
        address(given, DEFAULT_PEER_PORT)?;
    }
    let cluster = super::cluster(session, args.cluster.as_ref())?;
    let request = Request::InviteHost(Box::new(InviteHost {
        is_scheduler: args.scheduler,
        lifetime_secs: i64::try_from(args.expires.0).unwrap_or(i64::MAX),
    }));
    let heading = "Cannot invite a host:";
    // A retry leaves an invitation whose token was never shown, which is harmless.
    let result = session.call_ok(&cluster, &request, Retry::Always, heading)?;
    let result = result.and_then(|it| InviteHostResult::try_from(it).ok());
    let missing = || CommandError::missing("invitation");
    let result = result.ok_or_else(missing)?;
    // Both are parsed, because the operator pastes them into a root shell.
    let token = result.token.and_then(|it| it.parse::<Token>().ok());
    let leader = result.address.unwrap_or_default();
    let leader = HostPort::parse_with_port(&leader).ok_or_else(missing)?;
    let token = token.ok_or_else(missing)?;
    let address = args.address.clone().unwrap_or_else(|| leader.to_string());
    let address = self::address(&address, leader.port.unwrap_or(DEFAULT_PEER_PORT))?;
    // Shells expand the brackets of an IPv6 address.
    let quote = if address.starts_with('[') { "'" } else { "" };
    let command = format!("sudo aurora host join {quote}{address}{quote} {token}");
    let role = if args.scheduler {
        "scheduler"
    } else {
        "worker"
    };
    let expires = jiff::Timestamp::from_millisecond(result.expires_ms).unwrap_or_default();
    let ctx = &mut *session.ctx;
    ctx.report("address", address);
    ctx.report("token", token.to_string());
    ctx.report("role", role);
    ctx.report("expires", expires.to_string());
    ctx.report("command", command.as_str());
    if ctx.settings.interactive {
        let lifetime = args.expires;
        ctx.print_error(&format!(
            "Run this on the new {role} within {lifetime}. The token is secret and works for one host."
        ));
    }
    if !ctx.json {
        ctx.print(&command);
    }
    Ok(Exit::Ok)
}

pub(super) fn join(ctx: &mut Context<'_>, args: &HostJoin) -> Outcome {
    let join = ctx.join_host.ok_or_else(|| needs_server("host join"))?;
    let address = address(&args.address, DEFAULT_PEER_PORT)?;
    let token = match args.token.as_deref() {
        Some("-") | None => {
            if std::io::stdin().is_terminal() {
                ctx.write_error(b"Token: ");
            }
            let missing =
                "No token: pass it after the address, or on stdin. 'aurora host invite' prints one";
            let line = ctx.read_line();
            line.ok_or_else(|| CommandError::usage(missing))?
        }
        Some(token) => token.to_owned(),
    };
    let token = token.trim_start_matches('\u{feff}').parse();
    let options = JoinOptions {
        address,
        token: token.map_err(|error| CommandError::parameter(format!("Cannot join: {error}")))?,
        advertise: args.advertise.clone(),
        timeout: Duration::from_secs(args.timeout.0),
    };
    let joined = join(&options, ctx);
    let summary = joined.map_err(|error| CommandError::failure(error.to_string()))?;
    ctx.print_block(&summary);
    Ok(Exit::Ok)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_gets_default_port_and_is_shell_safe() {
        for (text, expected) in [("a", "a:7"), ("a:1", "a:1"), ("fd00::1", "[fd00::1]:7")] {
            assert_eq!(address(text, 7).unwrap(), expected);
        }
        for text in ["", "a:0", "a:b", "a;b", "$(a):1", "http://a:1"] {
            assert!(address(text, 7).is_err(), "{text}");
        }
    }
}
