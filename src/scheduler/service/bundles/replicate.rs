//! Replicates one bundle to a quorum, or fetches it from another scheduler.

use super::link::{Link, rejection};
use super::{BundleError, BundleId, Bundles};
use aurora_base::sync::Mutex;
use aurora_net::rt::{self, Notify};
use aurora_protocol::bundles::{Request, Response};
use aurora_replog::{ReplicaId, Role};
use std::collections::BTreeSet;

/// Another scheduler.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Peer {
    pub(super) id: ReplicaId,
    pub(super) address: String,
    /// False if the peer is joining or was removed.
    pub(super) is_member: bool,
    pub(super) is_connected: bool,
}

/// A bundle and its destination: a peer's address, or `None` for this scheduler.
type Transfer = (BundleId, Option<String>);

/// Serializes identical transfers, so that concurrent requests copy a bundle once.
#[derive(Debug, Default)]
pub(super) struct Transfers {
    active: Mutex<BTreeSet<Transfer>>,
    finished: Notify,
}

struct TransferGuard<'a>(&'a Transfers, Transfer);

impl Transfers {
    async fn lock(&self, id: &BundleId, to: Option<&str>) -> TransferGuard<'_> {
        let transfer = (id.clone(), to.map(str::to_owned));
        loop {
            let finished = self.finished.listen();
            if self.active.lock().insert(transfer.clone()) {
                return TransferGuard(self, transfer);
            }
            finished.await;
        }
    }
}

impl Drop for TransferGuard<'_> {
    fn drop(&mut self) {
        self.0.active.lock().remove(&self.1);
        self.0.finished.notify_all();
    }
}

impl Bundles {
    /// Returns the other schedulers, and the number of members among them needed to form a quorum with this one.
    pub(super) fn peers(&self) -> (Vec<Peer>, usize) {
        let ensemble = self.0.log.ensemble();
        let mut needed = ensemble.quorum.max(1) as usize;
        let mut peers = Vec::new();
        for it in ensemble.members {
            let is_member = it.role != Role::Learner;
            if it.member.id == ensemble.reporter.id {
                needed -= usize::from(is_member);
            } else {
                peers.push(Peer {
                    id: it.member.id,
                    address: it.address,
                    is_member,
                    is_connected: it.is_connected,
                });
            }
        }
        (peers, needed)
    }

    pub(super) async fn dial(&self, address: &str) -> std::io::Result<Link> {
        Link::dial(address, self.0.replica_key.as_ref()).await
    }

    /// Returns the size of a bundle once a quorum has it. Copies to slower members continue in the background.
    pub(super) async fn replicate(&self, id: &BundleId) -> Result<u64, BundleError> {
        let size = self.fetch(id).await?;
        self.0.used.notify_all();
        let (peers, _) = self.peers();
        let (done, results) = async_channel::bounded(peers.len().max(1));
        for Peer { address, .. } in peers.into_iter().filter(|it| it.is_member) {
            let (bundles, id, done) = (self.clone(), id.clone(), done.clone());
            rt::spawn("files push", async move {
                let pushed = bundles.push(&id, &address).await;
                drop(done.send((address, pushed)).await);
            })
            .detach();
        }
        drop(done);
        let (mut holders, mut failures) = (BTreeSet::new(), Vec::new());
        loop {
            // The members may change during a long transfer.
            let (peers, needed) = self.peers();
            let counts = |it: &&Peer| it.is_member && holders.contains(&it.address);
            if peers.iter().filter(counts).count() >= needed {
                return Ok(size);
            }
            match results.recv().await {
                Ok((address, Ok(()))) => drop(holders.insert(address)),
                Ok((address, Err(error))) => failures.push(format!("; {address}: {error}")),
                Err(_) => {
                    return Err(BundleError::Unavailable(format!(
                        "the content is not on a quorum of schedulers{}",
                        failures.concat()
                    )));
                }
            }
        }
    }

    async fn push(&self, id: &BundleId, address: &str) -> Result<(), BundleError> {
        let _guard = self.0.transfers.lock(id, Some(address)).await;
        let mut link = self.dial(address).await?;
        if link.call(&Request::Touch(id.clone())).await? == Response::Stored {
            return Ok(());
        }
        let reader = self.on_disk(id, |it, id| it.read(id)).await?;
        match link.call(&Request::Put(id.clone(), reader.size)).await? {
            Response::Ready => link.send_content(reader).await?,
            other => return Err(rejection(other)),
        }
        match link.acknowledgement().await? {
            Response::Stored => Ok(()),
            other => Err(rejection(other)),
        }
    }

    /// Returns the size of a bundle, after fetching it from another scheduler if it is missing or corrupt here.
    /// [`BundleError::Missing`] means that a quorum has responded without it.
    pub(super) async fn fetch(&self, id: &BundleId) -> Result<u64, BundleError> {
        let _guard = self.0.transfers.lock(id, None).await;
        if let Some(size) = self.on_disk(id, |it, id| it.touch(id)).await {
            return Ok(size);
        }
        let (mut peers, needed) = self.peers();
        // Two quorums overlap, so the disconnected members cannot hold the only copy unless a disk was lost.
        let reachable = peers.iter().filter(|it| it.is_member && it.is_connected);
        if reachable.count() >= needed {
            peers.retain(|it| it.is_connected);
        }
        let mut failure = BundleError::Missing;
        for peer in peers {
            match self.pull(id, &peer.address).await {
                Ok(size) => {
                    log::info!("fetched files {id} from {}", peer.address);
                    return Ok(size);
                }
                Err(BundleError::Missing) => {}
                Err(local @ (BundleError::Disk(..) | BundleError::NoSpace { .. })) => {
                    return Err(local);
                }
                Err(error) => {
                    let address = peer.address;
                    let reason = format!("cannot fetch the content from {address}: {error}");
                    failure = BundleError::Unavailable(reason);
                }
            }
        }
        Err(failure)
    }

    /// Like [`Self::fetch`], but falls back to this scheduler's backups.
    pub(super) async fn recover(&self, id: &BundleId) -> Result<u64, BundleError> {
        let fetched = self.fetch(id).await;
        let (Err(BundleError::Missing), Some(backups)) = (&fetched, self.0.backups.get().cloned())
        else {
            return fetched;
        };
        let _guard = self.0.transfers.lock(id, None).await;
        let import = self.on_disk(id, move |store, id| {
            backups.import(None, [id.clone()].into(), store)?;
            store.touch(id).ok_or(BundleError::Missing)
        });
        import.await
    }

    async fn pull(&self, id: &BundleId, address: &str) -> Result<u64, BundleError> {
        let mut link = self.dial(address).await?;
        let size = match link.call(&Request::Get(id.clone())).await? {
            Response::Content(size) => size,
            other => return Err(rejection(other)),
        };
        let writer = self.on_disk(id, move |it, id| it.write(id, size)).await?;
        link.receive_content(writer).await.map(|()| size)
    }
}
