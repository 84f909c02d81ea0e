//! The scheduler's side of the join protocol.

use super::contact::connect;
use super::wire::{self, Agent, Cluster, LocalLog, Member, Request, Response};
use crate::daemon::timeouts;
use async_channel::Receiver;
use aurora_access::{Access, Caller, Entry};
use aurora_base::address::HostPort;
use aurora_base::tagged::{Decoder, Encoder};
use aurora_base::{clock, version};
use aurora_engine::command::{AdminCommand, Command};
use aurora_net::keys::SecretKey;
use aurora_net::listener::Incoming;
use aurora_net::rt;
use aurora_net::token::Token;
use aurora_replog::{LogHandle, ReplicaStatus};
use aurora_scheduler::Handle;
use aurora_storage::{Invitation, InvitationClaim, ReplyCode, Tables};
use std::error::Error;
use std::net::SocketAddr;
use std::sync::Arc;

/// Serves requests from joining hosts.
pub(crate) struct Server {
    pub scheduler: Handle,
    pub log: LogHandle,
    pub access: Arc<Access>,
    pub agent_key: SecretKey,
    /// Required for accepting invitations.
    pub replica_key: Option<SecretKey>,
    pub cluster: String,
    /// This scheduler's URL for clients.
    pub url: String,
    /// This scheduler's [shared flags](super::shared_flags).
    pub flags: Vec<(String, String)>,
}

/// An authenticated connection.
struct Client {
    peer: SocketAddr,
    token_id: u64,
    key: SecretKey,
}

impl Client {
    /// Returns the stored form of a claim. Storing the claim itself would let a reader of the log reuse a leaked token.
    fn digest(&self, claim: &str) -> String {
        hex::encode(self.key.derive(claim))
    }
}

fn rejected(reason: impl Into<String>) -> Response {
    let reason = reason.into();
    Response::Refused { reason }
}

fn unavailable(reason: impl ToString) -> Response {
    let reason = reason.to_string();
    Response::Unavailable { reason }
}

impl Server {
    /// Runs until the listener closes.
    pub(crate) async fn run(self, connections: Receiver<Incoming>) {
        let server = Arc::new(self);
        while let Ok(incoming) = connections.recv().await {
            let (server, peer) = (Arc::clone(&server), incoming.peer());
            let serving = async move {
                let served =
                    rt::timeout(timeouts::JOIN_CONNECTION_LIFETIME, server.serve(incoming)).await;
                if let Ok(Err(error)) = served {
                    log::debug!("join connection from {peer}: {error}");
                }
            };
            rt::spawn("join connection", serving).detach();
        }
    }

    async fn serve(&self, mut incoming: Incoming) -> Result<(), Box<dyn Error + Send + Sync>> {
        let (peer, token_id) = (incoming.peer(), incoming.read_token_id().await?);
        let token = match &self.replica_key {
            _ if token_id == wire::MEMBER_TOKEN_ID => wire::member_token(&self.agent_key),
            Some(key) => Token::derive(key, token_id),
            None => return Err("this scheduler has no replica key".into()),
        };
        let key = token.key();
        let (mut connection, _slot) = incoming.handshake(&key, wire::MESSAGE_BYTES_MAX).await?;
        let request = Decoder::message(&connection.reader.receive().await?).finish()?;
        let client = Client {
            peer,
            token_id,
            key,
        };
        let (Ok(response) | Err(response)) = self.respond(&client, request).await;
        let response = Encoder::message(Vec::new()).finish(&response);
        Ok(connection.writer.send(&response).await?)
    }

    async fn respond(&self, client: &Client, request: Request) -> Result<Response, Response> {
        let is_member = client.token_id == wire::MEMBER_TOKEN_ID;
        let check = |tables: &Tables, claim: &str| {
            let (found, digest) = (tables.invitation(client.token_id), client.digest(claim));
            Invitation::check(found, &digest, clock::wall())
                .map(|it| it.is_scheduler)
                .map_err(|it| it.to_string())
        };
        match request {
            Request::DescribeLog if is_member => Ok(Response::Log {
                log: self.describe_log(),
            }),
            Request::Inspect { claim, host } => {
                let tables = self.read().await?;
                let is_scheduler = !is_member && check(&tables, &claim).map_err(rejected)?;
                let mut cluster = self.describe(&tables, &host, is_scheduler);
                for member in &mut cluster.members {
                    if !is_member && member.is_connected && !member.is_leader {
                        member.ip = remote_ip(member.address.clone()).await;
                    }
                }
                Ok(Response::Cluster(Box::new(cluster)))
            }
            Request::Claim { claim, host } if !is_member => self.claim(client, &claim, host).await,
            Request::Probe { claim, host, port } if !is_member => {
                // A follower may not have learned the invitation yet.
                let is_scheduler = check(&self.scheduler.tables(), &claim).map_err(unavailable)?;
                let error = probe(client.peer, host, port.filter(|_| is_scheduler)).await;
                Ok(Response::Probed {
                    url: self.log.advertised(&self.url),
                    source: client.peer.ip().to_canonical().to_string(),
                    error: error.err(),
                })
            }
            Request::DescribeLog | Request::Claim { .. } | Request::Probe { .. } => {
                Err(rejected("the token does not permit this request"))
            }
        }
    }

    /// Returns the leader's tables, or a redirect to the leader.
    async fn read(&self) -> Result<Arc<Tables>, Response> {
        if let Ok(tables) = self.scheduler.read().await {
            return Ok(tables);
        }
        let mut members = self.log.members().into_iter();
        let leader = members.find(|it| it.is_leader && !it.is_local);
        let leader = leader.ok_or_else(|| unavailable("the cluster has no leader"))?;
        Err(Response::Redirect {
            ip: remote_ip(leader.address.clone()).await,
            leader: leader.address,
        })
    }

    async fn claim(
        &self,
        client: &Client,
        claim: &str,
        host: String,
    ) -> Result<Response, Response> {
        if !super::is_host_name(&host) {
            return Err(rejected("invalid host name"));
        }
        self.read().await?;
        let (id, digest) = (client.token_id, client.digest(claim));
        let claim = InvitationClaim {
            digest,
            host: host.clone(),
        };
        let command = Command::Admin(AdminCommand::ClaimInvitation { id, claim });
        let reply = self.scheduler.submit(None, command).await;
        let reply = reply.map_err(unavailable)?;
        let (is_ok, message) = (reply.code == ReplyCode::Ok, reply.messages.join("; "));
        let tables = self.scheduler.tables();
        let is_scheduler = tables.invitation(id).is_some_and(|it| it.is_scheduler);
        let subject = format!("{host} as a {}", super::role_name(is_scheduler));
        let caller = Caller::anonymous(client.peer.into());
        let result = if is_ok { "OK" } else { "INVALID_REQUEST" };
        let mut entry = Entry::new(&caller, "joinHost", None, (result, &message));
        entry.subject.clone_from(&subject);
        self.access.audit.record(entry).await;
        if !is_ok {
            return Err(rejected(message));
        }
        log::info!("admitted {subject} from {}", client.peer);
        let replica_key = self.replica_key.as_ref().filter(|_| is_scheduler);
        Ok(Response::Keys {
            agent: self.agent_key.bytes().to_vec(),
            replica: replica_key.map(|key| key.bytes().to_vec()),
        })
    }

    fn describe(&self, tables: &Tables, host: &str, invites_scheduler: bool) -> Cluster {
        let ensemble = self.log.ensemble();
        let members = self.log.members().into_iter().map(|it| {
            // A replacement may be connected under the address of a dead voter.
            let replicas = ensemble
                .members
                .iter()
                .filter(|found| found.address == it.address);
            let mut replicas = replicas.filter(|found| found.is_connected == it.is_reachable);
            let replica = replicas.next();
            Member {
                replica: replica.map_or(0, |found| found.member.id.0),
                learned: replica.map_or(0, |found| found.learned.0),
                address: it.address,
                is_leader: it.is_leader,
                is_voter: it.is_voter,
                is_connected: it.is_reachable,
                is_witness: it.is_witness,
                obstacle: it.obstacle,
                ip: None,
            }
        });
        let view = self.scheduler.view();
        let agents = view.agents.iter().filter(|it| it.host == host);
        let agents = agents.map(|it| Agent {
            id: it.agent.to_string(),
            is_connected: it.connected,
        });
        let flags = self.flags.iter().filter(|_| invites_scheduler);
        Cluster {
            name: self.cluster.clone(),
            id: wire::cluster_id(ensemble.cluster),
            version: version::version().to_owned(),
            feature_level: version::feature_level(),
            agent_key_fingerprint: self.agent_key.fingerprint(),
            members: members.collect(),
            agents: agents.collect(),
            invites_scheduler,
            flags: flags.cloned().collect(),
            has_removed_host: tables.removed_hosts().get(host).is_some(),
            replica_key_fingerprint: self
                .replica_key
                .iter()
                .map(SecretKey::fingerprint)
                .collect(),
        }
    }

    fn describe_log(&self) -> Option<LocalLog> {
        let ensemble = self.log.ensemble();
        (self.log.status() != ReplicaStatus::Empty).then(|| LocalLog {
            cluster: wire::cluster_id(ensemble.cluster),
            replica: ensemble.reporter.id.0,
            has_peers: self.log.has_other_voters(),
            content: wire::content(&self.scheduler.tables()),
        })
    }
}

/// Resolves `host:port` to an IP address that other hosts can use.
async fn remote_ip(address: String) -> Option<String> {
    let resolve = move || {
        let mut resolved = HostPort::parse_with_port(&address)?.resolve();
        Some(resolved.find(|it| !it.ip().is_loopback())?.ip().to_string())
    };
    rt::unblock(resolve).await
}

/// Checks that this scheduler can reach the joining host at `peer` under its name.
async fn probe(peer: SocketAddr, host: String, port: Option<u16>) -> Result<(), String> {
    let name = host.clone();
    let resolve = move || HostPort::new(&name, 0).resolve().collect::<Vec<_>>();
    let resolved = rt::unblock(resolve).await;
    if resolved.is_empty() {
        return Err(format!("cannot resolve the name {host}"));
    }
    let is_remote = !peer.ip().to_canonical().is_loopback();
    if is_remote && resolved.iter().all(|it| it.ip().is_loopback()) {
        return Err(format!("resolves {host} to its own loopback address"));
    }
    match port {
        Some(port) => connect(&HostPort::new(&host, port).to_string())
            .await
            .map(drop),
        None => Ok(()),
    }
}
