//! The contact between a restored cluster and the schedulers of the cluster that wrote the backup.
//!
//! A restore [probes](Succession::probe) them first. Afterwards, the leader keeps dialing those that were declared
//! lost, and tells each one that returns to stand down. They cannot ask, because they do not know the new address.
//!
//! Either side may have rotated its keys since the backup, so any replica key of the ring authenticates a probe. An
//! order needs the receiver's current key: a removed host has the earlier ones.

use crate::{Handle, timeouts};
use async_channel::Receiver;
use aurora_base::clock::{self, Timestamp};
use aurora_base::sync::Mutex;
use aurora_base::tagged::{Decoder, Encoder};
use aurora_base::{tagged_enum, tagged_struct};
use aurora_net::frames::{self, ConnectionError};
use aurora_net::keyring::Keyring;
use aurora_net::keys::SecretKey;
use aurora_net::listener::Incoming;
use aurora_net::noise::HandshakeError;
use aurora_net::{Protocol, rt};
use aurora_replog::{LogHandle, Successor};
use futures_lite::FutureExt;
use smol::net::TcpStream;
use std::collections::BTreeMap;
use std::sync::Arc;

const MESSAGE_BYTES_MAX: usize = 4096;

/// What was found at the address of a former scheduler.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FormerState {
    Unreachable,
    /// Something responds, but too slowly, or with other keys or a release before 0.7.0.
    Unidentified,
    /// A member of the caller's cluster, a scheduler without jobs, a rehearsal, or a log newer than the restore.
    Unrelated,
    /// Its cluster has a leader, or the quorum to elect one.
    Live,
    WithoutQuorum,
    StoodDown,
}

struct Request {
    sender: Successor,
    /// When the receiver was declared lost; `None` in a probe.
    lost_at: Option<Timestamp>,
    /// Shows which key the sender has used.
    proof: Vec<u8>,
}

tagged_struct!(Request { 0 sender, 1 lost_at, 2 proof });
tagged_enum! {
    FormerState { 0 Unreachable, 1 Unidentified, 2 Unrelated, 3 Live, 4 WithoutQuorum, 5 StoodDown }
}

fn proof(key: &SecretKey) -> Vec<u8> {
    key.derive("aurora stand down 1").to_vec()
}

/// Both ends of the protocol. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Succession {
    keyring: Arc<Keyring>,
    scheduler: Handle,
    log: LogHandle,
    states: Arc<Mutex<BTreeMap<String, FormerState>>>,
}

impl Succession {
    /// Creates the service, which does nothing until it [runs](Self::run).
    pub fn new(keyring: Arc<Keyring>, scheduler: Handle, log: LogHandle) -> Self {
        Self {
            keyring,
            scheduler,
            log,
            states: Arc::default(),
        }
    }

    /// Returns what this leader has last found at the addresses of the lost schedulers.
    pub fn states(&self) -> BTreeMap<String, FormerState> {
        self.states.lock().clone()
    }

    /// Asks for the state of schedulers, without any effect on them.
    pub async fn probe(&self, addresses: Vec<String>) -> BTreeMap<String, FormerState> {
        self.call_all(addresses.into_iter().map(|it| (it, None)).collect())
            .await
    }

    /// Responds to other clusters, and watches for lost schedulers while this one leads, until it is dropped.
    pub async fn run(&self, connections: Receiver<Incoming>) {
        let serving = async {
            while let Ok(incoming) = connections.recv().await {
                let serving = rt::timeout(timeouts::SUCCESSION_CALL, self.clone().serve(incoming));
                rt::spawn("succession", async {
                    serving.await.ok().flatten().unwrap_or_default()
                })
                .detach();
            }
        };
        serving.or(self.watch()).await;
    }

    async fn watch(&self) {
        loop {
            let ready = self.scheduler.on_ready();
            let is_leading = self.scheduler.is_ready();
            // Only a restore changes the lost schedulers. It also ends the term, so `ready` signals any change.
            let mut lost = self.scheduler.tables().restore().lost.clone();
            let Some(last) = lost.values().copied().max().filter(|_| is_leading) else {
                self.states.lock().clear();
                ready.await;
                continue;
            };
            for member in self.log.members().iter().filter(|it| it.is_reachable) {
                lost.remove(&member.address);
            }
            let orders = lost.into_iter().map(|(address, at)| (address, Some(at)));
            let states = self.call_all(orders.collect()).await;
            *self.states.lock() = states;
            let is_recent = clock::wall().since(last) < timeouts::RECENT_RESTORE;
            rt::sleep(if is_recent {
                timeouts::SUCCESSION_INTERVAL
            } else {
                timeouts::SUCCESSION_LATE_INTERVAL
            })
            .await;
        }
    }

    async fn call_all(
        &self,
        targets: Vec<(String, Option<Timestamp>)>,
    ) -> BTreeMap<String, FormerState> {
        let mut calls = Vec::new();
        for (address, lost_at) in targets {
            let this = self.clone();
            calls.push(rt::spawn("former scheduler", async move {
                let state = this.call(&address, lost_at).await;
                (address, state)
            }));
        }
        let mut states = BTreeMap::new();
        for call in calls {
            states.extend([call.join().await]);
        }
        states
    }

    async fn call(&self, address: &str, lost_at: Option<Timestamp>) -> FormerState {
        let timeout = lost_at.map_or(timeouts::SUCCESSION_PROBE, |_| timeouts::SUCCESSION_CALL);
        for key in self.keyring.ring().keys() {
            let Ok(Ok(stream)) =
                rt::timeout(timeouts::SUCCESSION_CALL, TcpStream::connect(address)).await
            else {
                return FormerState::Unreachable;
            };
            let request = Request {
                sender: self.identity(),
                lost_at,
                proof: proof(&key),
            };
            let request = Encoder::message(Vec::new()).finish(&request);
            let exchange = async {
                let mut connection = frames::dial(
                    stream,
                    Protocol::Succession,
                    &key,
                    MESSAGE_BYTES_MAX,
                    timeout,
                )
                .await?;
                connection.writer.send(&request).await?;
                connection.reader.receive().await
            };
            return match rt::timeout(timeout, exchange).await {
                Ok(Ok(bytes)) => Decoder::message(&bytes)
                    .finish()
                    .unwrap_or(FormerState::Unidentified),
                Ok(Err(ConnectionError::Handshake(HandshakeError::WrongKey(_)))) => continue,
                // It has accepted the connection, so it may only be slow.
                Ok(Err(_)) | Err(_) => FormerState::Unidentified,
            };
        }
        FormerState::Unidentified
    }

    fn identity(&self) -> Successor {
        let leader = self.scheduler.tables().leader().map(|it| it.http.clone());
        Successor {
            cluster: format!("{:032x}", self.log.cluster_id().unwrap_or_default()),
            leader: leader.unwrap_or_default(),
        }
    }

    async fn serve(self, incoming: Incoming) -> Option<()> {
        let keys = Vec::from_iter(self.keyring.ring().keys());
        let (mut connection, _slot) = incoming
            .handshake_any(&keys, MESSAGE_BYTES_MAX)
            .await
            .ok()?;
        let bytes = connection.reader.receive().await.ok()?;
        let request = Decoder::message(&bytes).finish().ok()?;
        let state = rt::unblock(move || self.respond(request)).await;
        let response = Encoder::message(Vec::new()).finish(&state);
        connection.writer.send(&response).await.ok()
    }

    fn respond(&self, request: Request) -> FormerState {
        // ORDER: read readiness before the tables, or tables that are blank before the replay could pass for unused.
        let is_leading = self.scheduler.is_ready();
        let tables = self.scheduler.tables();
        let is_unused = self.log.cluster_id().is_none() || is_leading && tables.is_blank();
        // Of two clusters that have declared each other lost, the one that did so last continues. An
        // equal time means that this host has joined the cluster that replaced it.
        let is_newer =
            |at| !self.log.predates(at) || tables.restore().lost.values().any(|own| *own >= at);
        if is_unused
            || tables.is_rehearsal()
            || request.sender.cluster == self.identity().cluster
            || request.lost_at.is_some_and(is_newer)
        {
            return FormerState::Unrelated;
        }
        if request.lost_at.is_some()
            && request.proof == proof(&self.keyring.key)
            && !tables.is_blank()
        {
            self.stand_down(request.sender);
        }
        let members = self.log.members();
        let voters = members.iter().filter(|it| it.is_voter && it.is_reachable);
        if self.log.successor().is_some() {
            FormerState::StoodDown
        } else if self.log.leader().is_some()
            || voters.count() >= self.log.ensemble().quorum as usize
        {
            FormerState::Live
        } else {
            FormerState::WithoutQuorum
        }
    }

    fn stand_down(&self, successor: Successor) {
        if self.log.successor().as_ref() == Some(&successor) {
            return;
        }
        if let Err(error) = self.log.stand_down(successor) {
            log::error!("cannot record that a restore has replaced this scheduler: {error}");
        }
        self.scheduler.wake();
    }
}
