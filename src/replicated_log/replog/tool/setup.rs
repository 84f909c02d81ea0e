//! Sets up a replica run by the tool: its files, peers and address.

use super::{Failure, load_key};
use crate::layout::{self, PathContent};
use crate::timeouts;
use crate::{LogEvent, LogHandle, LogOptions, NetworkSetup, Peers};
use async_channel::Receiver;
use aurora_base::address::HostPort;
use aurora_base::rng::Rng;
use aurora_net::Protocol;
use aurora_net::keyring::{Keyring, Renewal};
use aurora_net::keys::SecretKey;
use aurora_net::listener::{Incoming, ListenLimits, PeerListener};
use aurora_net::rt::{self, Shutdown, ShutdownTrigger};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::Arc;

/// The default peer port.
const PORT: u16 = 8083;

/// The settings of a replica, from the command-line options.
#[derive(Debug)]
pub(super) struct ReplicaSetup {
    pub(super) path: PathBuf,
    pub(super) key: PathBuf,
    pub(super) peers: Option<String>,
    pub(super) address: Option<String>,
    pub(super) port: Option<u16>,
    pub(super) ip: Option<String>,
    pub(super) quorum: Option<u32>,
    pub(super) initializes: bool,
}

/// The resources that a witness needs to store the content of `Files`, which is opaque to the log.
#[derive(Debug)]
pub struct WitnessFiles {
    /// The directory for the content.
    pub dir: PathBuf,
    /// The open log.
    pub log: LogHandle,
    /// The replica key.
    pub key: SecretKey,
    /// Incoming connections from schedulers.
    pub connections: Receiver<Incoming>,
}

pub(super) struct RunningReplica {
    pub(super) log: LogHandle,
    pub(super) events: Receiver<LogEvent>,
    /// `None` without peers.
    pub(super) files: Option<WitnessFiles>,
    /// Stops the listener when dropped.
    pub(super) _trigger: ShutdownTrigger,
}

/// Rejects the ZooKeeper discovery options that old scripts may pass.
pub(super) fn reject_zookeeper(
    servers: Option<&String>,
    znode: Option<&String>,
) -> Result<(), Failure> {
    if servers.is_some() || znode.is_some() {
        return Err(Failure(
            "--servers and --znode are not supported yet: list the replicas with --peers=host:port,..."
                .to_owned(),
        ));
    }
    Ok(())
}

impl ReplicaSetup {
    fn peers(&self, port: u16) -> Result<Peers, Failure> {
        let wrong = |reason: String| Failure(format!("--peers={reason}"));
        let text = self.peers.as_deref().unwrap_or_default();
        let hostname = nix::unistd::gethostname().ok();
        let hostname = hostname.and_then(|name| name.into_string().ok());
        let hostname = hostname.unwrap_or_default();
        match &self.address {
            Some(own) => {
                let own_port =
                    HostPort::parse_with_port(own).and_then(|it| Some((it.host, it.port?)));
                let (host, port) = own_port.ok_or_else(|| {
                    Failure(format!(
                        "--address={own}: expected one of --peers as host:port"
                    ))
                })?;
                Peers::parse(text, host, port).map_err(|it| wrong(it.to_string()))
            }
            None => Peers::parse(text, &hostname, port).map_err(|it| wrong(it.to_string())),
        }
    }

    /// Opens the replica, initializing it first if requested.
    pub(super) async fn open(self) -> Result<RunningReplica, Failure> {
        let port = self.port.unwrap_or(PORT);
        let peers = self.peers(port)?;
        let majority = u32::try_from(peers.addresses.len() / 2 + 1).unwrap_or(u32::MAX);
        let quorum_size = self.quorum.unwrap_or(majority);
        peers
            .check_quorum(quorum_size)
            .map_err(|reason| Failure(format!("--quorum: {reason}")))?;
        let has_peers = !peers.addresses.is_empty();
        let network = if has_peers {
            let key = load_key(
                &self.key,
                "all replicas of a log share one key: copy it from another replica, or specify it with --key=FILE",
            )?;
            Some((key, self.listen(port).await?))
        } else {
            None
        };
        let path = self.path;
        if self.initializes && matches!(layout::inspect(&path), Ok(PathContent::Empty)) {
            let path = path.clone();
            let made = rt::unblock(move || layout::initialize(&path, &mut Rng::from_os())).await;
            made.map_err(|error| Failure(error.to_string()))?;
        }
        let dir = path.join(layout::FILES_DIRECTORY);
        let options = LogOptions {
            path,
            quorum_size,
            empty_notice_interval: timeouts::EMPTY_NOTICE_INTERVAL,
            feature_level_delay: timeouts::FEATURE_LEVEL_DELAY,
            peers: peers.addresses,
            join: Vec::new(),
            address: peers.own,
        };
        crate::offline::check_original(&options.path, &options.address)
            .map_err(|it| Failure(it.to_string()))?;
        let (trigger, shutdown) = Shutdown::new();
        let mut files = None;
        let network = network.map(|(key, mut listener)| {
            files = Some((key.clone(), listener.route(Protocol::ReplicaFiles)));
            let keyring = Keyring::open(key, self.key, &options.path, &options.address);
            let renewing =
                Arc::clone(&keyring).serve(listener.route(Protocol::Renew), |_| Renewal::Unknown);
            rt::spawn("renewals", renewing).detach();
            let network = NetworkSetup {
                keyring,
                replicas: listener.route(Protocol::Replica),
                operators: listener.route(Protocol::Control),
            };
            rt::spawn("peer listener", listener.run(shutdown)).detach();
            network
        });
        let opened = rt::unblock(move || crate::open(options, network, Rng::from_os())).await;
        let (log, events) =
            opened.map_err(|error| Failure(format!("Failed to recover the log: {error}")))?;
        Ok(RunningReplica {
            files: files.map(|(key, connections)| WitnessFiles {
                dir,
                log: log.clone(),
                key,
                connections,
            }),
            log,
            events,
            _trigger: trigger,
        })
    }

    async fn listen(&self, port: u16) -> Result<PeerListener, Failure> {
        let ip = match &self.ip {
            Some(ip) => ip
                .parse()
                .map_err(|_| Failure(format!("--ip={ip}: expected an IP address of this host")))?,
            None => IpAddr::V4(Ipv4Addr::UNSPECIFIED),
        };
        let address = SocketAddr::new(ip, port);
        PeerListener::bind(address, ListenLimits::default())
            .await
            .map_err(|error| Failure(format!("cannot listen on {address}: {error}")))
    }
}
