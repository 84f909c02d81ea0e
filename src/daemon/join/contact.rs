//! The joining host's side of the join protocol.

use super::names::HostEntry;
use super::wire::{self, Cluster, Request, Response};
use crate::daemon::timeouts;
use aurora_base::address::HostPort;
use aurora_base::clock;
use aurora_base::tagged::{Decoder, Encoder};
use aurora_net::frames::{self, ConnectionError};
use aurora_net::keys::{KeyKind, SecretKey};
use aurora_net::noise::HandshakeError;
use aurora_net::token::Token;
use aurora_net::{Protocol, rt};
use smol::net::TcpStream;
use std::io::ErrorKind;
use thiserror::Error;

#[derive(Debug, Error)]
pub(super) enum CallError {
    #[error(
        "{0} closed the connection: it is not a scheduler's peer port, or the scheduler runs another version; run \
         the same version on all hosts"
    )]
    Unsupported(String),
    #[error(
        "{0} rejected the token: it belongs to another cluster or was not copied correctly, or the keys were rotated since"
    )]
    WrongToken(String),
    #[error("{0}")]
    Unreachable(String),
    /// A retry may succeed.
    #[error("{0}")]
    Transient(String),
    #[error("{0}")]
    Refused(String),
}

impl From<CallError> for String {
    fn from(error: CallError) -> Self {
        error.to_string()
    }
}

/// Connects to `host:port`. The error distinguishes an unknown name, a closed port and a blocked port.
pub(super) async fn connect(address: &str) -> Result<TcpStream, String> {
    let Some(HostPort {
        host,
        port: Some(port),
    }) = HostPort::parse_with_port(address)
    else {
        return Err(format!("'{address}' is not HOST:PORT"));
    };
    let name = host.to_owned();
    let resolve = move || HostPort::new(&name, port).resolve().collect::<Vec<_>>();
    let mut reason = None;
    for candidate in rt::unblock(resolve).await {
        let cause = match rt::timeout(timeouts::JOIN_CONNECT, TcpStream::connect(candidate)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => {
                "connection refused; no scheduler is listening there, or a firewall blocks"
                    .to_owned()
            }
            Ok(Err(error)) => format!("{error}; check that no firewall blocks"),
            Err(_) => "timed out; check that the host is up and no firewall blocks".to_owned(),
        };
        let ip = candidate.ip();
        reason.get_or_insert(format!(
            "cannot connect to {address} ({ip}): {cause} TCP port {port}"
        ));
    }
    Err(reason.unwrap_or_else(|| {
        format!("cannot resolve the name {host}; add it to DNS or to /etc/hosts, or join with a scheduler's IP address")
    }))
}

/// Sends one request to one scheduler.
pub(super) fn call(address: &str, token: &Token, request: &Request) -> Result<Response, CallError> {
    let transient = |error: &dyn std::fmt::Display| {
        CallError::Transient(format!("request to {address} failed: {error}"))
    };
    let exchange = async {
        let stream = connect(address).await.map_err(CallError::Unreachable)?;
        let (key, limit) = (token.key(), wire::MESSAGE_BYTES_MAX);
        let dialed =
            frames::dial(stream, Protocol::Join, &key, limit, timeouts::JOIN_CONNECT).await;
        let mut connection = dialed.map_err(|error| match error {
            ConnectionError::Handshake(HandshakeError::WrongKey(_)) => {
                CallError::WrongToken(address.to_owned())
            }
            ConnectionError::Handshake(HandshakeError::Closed | HandshakeError::Io(_)) => {
                CallError::Unsupported(address.to_owned())
            }
            ConnectionError::Handshake(error) => CallError::Refused(format!("{address}: {error}")),
            error => transient(&error),
        })?;
        let request = Encoder::message(Vec::new()).finish(request);
        let sent = connection.writer.send(&request).await;
        sent.map_err(|error| transient(&error))?;
        let response = connection.reader.receive().await;
        let response = response.map_err(|error| transient(&error))?;
        let response = Decoder::message(&response).finish();
        response.map_err(|_| unexpected(address))
    };
    match rt::block_on(rt::timeout(timeouts::JOIN_RESPONSE, exchange))
        .map_err(|it| transient(&it))??
    {
        Response::Refused { reason } => Err(CallError::Refused(reason)),
        Response::Unavailable { reason } => Err(transient(&reason)),
        response => Ok(response),
    }
}

/// Repeats `attempt` while its error is transient.
pub(super) fn retry<T>(mut attempt: impl FnMut() -> Result<T, CallError>) -> Result<T, CallError> {
    let deadline = clock::now() + timeouts::JOIN_RETRY_PERIOD;
    loop {
        match attempt() {
            Err(CallError::Transient(_)) if clock::now() < deadline => {
                std::thread::sleep(timeouts::JOIN_RETRY_INTERVAL);
            }
            result => return result,
        }
    }
}

pub(super) fn unexpected(address: &str) -> CallError {
    CallError::Refused(format!(
        "unexpected response from {address}; run the same version on all hosts"
    ))
}

/// The keys obtained with an invitation.
pub(super) struct Keys {
    pub agent: SecretKey,
    pub replica: Option<SecretKey>,
}

/// Sends requests to the leader of a cluster.
pub(super) struct Contact {
    /// Schedulers to try, in order.
    pub addresses: Vec<String>,
    pub token: Token,
    /// The random value that binds the invitation to this host.
    pub claim: String,
    /// The name of this host.
    pub host: String,
}

impl Contact {
    /// Calls the leader. Returns the response and the address that sent it.
    fn call_leader(&self, request: &Request) -> Result<(Response, String), CallError> {
        let call_through = |address: &String| match call(address, &self.token, request)? {
            Response::Redirect { leader, ip } => {
                let entry = ip.and_then(|ip| HostEntry::if_unresolvable(&leader, &ip));
                let leader = entry
                    .and_then(|it| it.substitute(&leader))
                    .unwrap_or(leader);
                match call(&leader, &self.token, request) {
                    Ok(Response::Redirect { .. }) => {
                        Err(CallError::Transient("the leader is changing".to_owned()))
                    }
                    Ok(response) => Ok((response, leader)),
                    Err(error @ CallError::Refused(_)) => Err(error),
                    // The follower may not have noticed yet that the leader is down.
                    Err(error) => Err(CallError::Transient(error.to_string())),
                }
            }
            response => Ok((response, address.clone())),
        };
        let mut first_error = None;
        for address in &self.addresses {
            match call_through(address) {
                Ok(result) => return Ok(result),
                Err(error) => first_error.get_or_insert(error),
            };
        }
        Err(first_error.expect("there is at least one address"))
    }

    /// Fetches the cluster description and the address at which its leader was reached.
    pub(super) fn inspect(&self) -> Result<(Cluster, String), CallError> {
        let (claim, host) = (self.claim.clone(), self.host.clone());
        match self.call_leader(&Request::Inspect { claim, host })? {
            (Response::Cluster(cluster), leader) => Ok((*cluster, leader)),
            (_, leader) => Err(unexpected(&leader)),
        }
    }

    /// Claims the invitation. Only a host with the same claim can repeat this.
    pub(super) fn claim(&self) -> Result<Keys, CallError> {
        let (claim, host) = (self.claim.clone(), self.host.clone());
        let (response, leader) = self.call_leader(&Request::Claim { claim, host })?;
        let Response::Keys { agent, replica } = response else {
            return Err(unexpected(&leader));
        };
        let key = |kind, bytes: Vec<u8>| {
            let bytes = bytes.try_into().map_err(|_| unexpected(&leader))?;
            Ok(SecretKey::from_bytes(kind, bytes))
        };
        Ok(Keys {
            agent: key(KeyKind::Agent, agent)?,
            replica: replica.map(|it| key(KeyKind::Replica, it)).transpose()?,
        })
    }
}
