//! Background repair and garbage collection.
//!
//! The leader drives both, because only its tables are known to be current. Followers run no timers, and neither does
//! the leader of a cluster without bundles.

use super::link::{Link, rejection};
use super::replicate::Peer;
use super::{BundleError, BundleId, Bundles, references};
use crate::{Handle, timeouts};
use aurora_base::backoff::Backoff;
use aurora_base::clock::{self, Instant};
use aurora_base::stats;
use aurora_net::keys::SecretKey;
use aurora_net::rt;
use aurora_protocol::bundles::{BATCH_MAX, Request, Response};
use futures_lite::FutureExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// One scheduler's state after a sync.
#[derive(Clone, Copy, Debug)]
pub(super) struct Inventory {
    pub(super) missing: u64,
    stored: u64,
}

fn count(response: Response) -> Result<u64, BundleError> {
    match response {
        Response::Count(count) => Ok(count),
        other => Err(rejection(other)),
    }
}

fn set_gauge(name: &str, value: u64) {
    let value = i64::try_from(value).unwrap_or(i64::MAX);
    stats::global().gauge(name).set(value);
}

impl Bundles {
    /// Runs the sync whenever this scheduler leads. Never returns.
    pub(super) async fn sync_while_leading(&self, scheduler: &Handle) {
        loop {
            let (ready, used) = (scheduler.on_ready(), self.0.used.listen());
            if scheduler.is_ready() && self.is_in_use(scheduler).await {
                let mut retry = Duration::ZERO;
                while scheduler.is_ready() && self.sync_and_wait(scheduler, &mut retry).await {}
                *self.0.missing_copies.lock() = None;
            }
            ready.or(used).await;
        }
    }

    async fn is_in_use(&self, scheduler: &Handle) -> bool {
        let store = Arc::clone(&self.0.store);
        let tables = scheduler.tables();
        rt::unblock(move || store.count() > 0 || !super::referenced_by(&tables).is_empty()).await
    }

    /// Syncs all schedulers and waits until the next sync is due. Returns `false` once no bundle is left anywhere.
    /// `retry` is the backoff that applies while a reachable scheduler is missing a bundle.
    async fn sync_and_wait(&self, scheduler: &Handle, retry: &mut Duration) -> bool {
        let began = clock::now();
        let Ok(tables) = scheduler.read().await else {
            rt::sleep(timeouts::BUNDLE_SYNC_INTERVAL_MIN).await;
            return true;
        };
        let ids: Arc<[BundleId]> = references(&tables).await.into_keys().collect();
        // Blank tables may be waiting for a restore.
        let collects = !tables.is_blank();
        drop(tables);
        let (peers, _) = self.peers();
        let lost_count = self.begin_count(&ids, &peers).await;
        let sync = |Peer { id, address, .. }| {
            let (bundles, ids) = (self.clone(), Arc::clone(&ids));
            rt::spawn("files sync", async move {
                let synced = bundles.sync_peer(&address, &ids, collects).await;
                let report = |error: &_| log::debug!("cannot sync files with {address}: {error}");
                let synced = synced.inspect_err(report).ok();
                bundles.record_missing(id, synced.map(|it| it.missing.saturating_sub(lost_count)));
                synced
            })
        };
        let syncs: Vec<_> = peers.iter().cloned().map(sync).collect();
        let missing = self.retain(ids.to_vec()).await;
        let me = self.0.log.ensemble().reporter.id;
        self.record_missing(me, Some(missing.saturating_sub(lost_count)));
        let stored = if collects {
            self.collect(began, self.0.options.grace).await
        } else {
            1
        };
        let mut inventories = vec![Some(Inventory { missing, stored })];
        for sync in syncs {
            inventories.push(sync.join().await);
        }
        let missing = |it: &Option<Inventory>| it.map_or(ids.len() as u64, |it| it.missing);
        set_gauge("files_referenced", ids.len() as u64);
        set_gauge(
            "files_missing_copies",
            inventories.iter().map(missing).sum(),
        );
        let is_empty = |it: &Option<Inventory>| it.is_some_and(|it| it.stored == 0);
        if ids.is_empty() && inventories.iter().all(is_empty) {
            return false;
        }
        let is_repairing = !self.incomplete_members().is_empty()
            || inventories
                .iter()
                .flatten()
                .any(|it| it.missing > lost_count);
        let backoff = Backoff::new(
            timeouts::BUNDLE_SYNC_INTERVAL_MIN,
            timeouts::BUNDLE_REPAIR_INTERVAL_MAX,
        );
        *retry = if is_repairing {
            backoff.double(*retry)
        } else {
            Duration::ZERO
        };
        let interval = if is_repairing {
            *retry
        } else {
            timeouts::BUNDLE_SYNC_INTERVAL
        };
        self.wait_for_next_sync(began, interval, &peers).await;
        true
    }

    /// Waits until `interval` after `began`, or until the peers change.
    async fn wait_for_next_sync(&self, began: Instant, interval: Duration, peers: &[Peer]) {
        let due = began + interval.min(self.0.options.grace);
        let due = due.max(clock::now() + timeouts::BUNDLE_SYNC_INTERVAL_MIN);
        // A standalone scheduler polls slowly, since learners get their copies when they are admitted.
        let pause = if peers.is_empty() {
            timeouts::BUNDLE_SYNC_INTERVAL_MIN
        } else {
            timeouts::BUNDLE_MEMBERS_INTERVAL
        };
        loop {
            rt::sleep(pause).await;
            if clock::now() >= due || self.peers().0 != peers {
                return;
            }
        }
    }

    /// Prepares the counts of missing copies for a sync. Returns the number of lost bundles, which every member lacks.
    async fn begin_count(&self, ids: &[BundleId], peers: &[Peer]) -> u64 {
        let me = self.0.log.ensemble().reporter.id;
        {
            let mut counts = self.0.missing_copies.lock();
            let mut kept = counts.take().unwrap_or_default();
            kept.retain(|id, _| {
                *id == me || peers.iter().any(|it| it.id == *id && it.is_connected)
            });
            *counts = (!ids.is_empty()).then_some(kept);
        }
        let bundles = self.clone();
        let lost = rt::unblock(move || bundles.lost()).await;
        ids.iter().filter(|id| lost.contains(id)).count() as u64
    }

    /// Starts the missing copies here and on the connected members, and returns their number.
    pub(super) async fn sync_now(&self, scheduler: Option<&Handle>) -> Result<u64, BundleError> {
        let not_leader = || BundleError::Unavailable("it is not the leader".to_owned());
        let tables = scheduler
            .ok_or_else(not_leader)?
            .read()
            .await
            .map_err(|_| not_leader())?;
        let ids: Vec<BundleId> = references(&tables).await.into_keys().collect();
        if ids.is_empty() {
            return Ok(0);
        }
        let mut missing = self.retain(ids.clone()).await;
        for peer in self
            .peers()
            .0
            .iter()
            .filter(|it| it.is_member && it.is_connected)
        {
            let synced = self.sync_peer(&peer.address, &ids, false).await;
            missing += synced.map_or(ids.len() as u64, |it| it.missing);
        }
        Ok(missing)
    }

    /// Requests a sync from the leader at `address`, and returns the number of missing copies. Blocks.
    ///
    /// # Errors
    ///
    /// Fails if that scheduler is unreachable or is not the leader.
    pub fn missing_copies(address: &str, key: &SecretKey) -> std::io::Result<u64> {
        let counted = rt::block_on(async {
            let mut link = Link::dial(address, Some(key)).await?;
            count(link.call(&Request::Sync).await?)
        });
        counted.map_err(std::io::Error::other)
    }

    pub(super) async fn sync_peer(
        &self,
        address: &str,
        ids: &[BundleId],
        collects: bool,
    ) -> Result<Inventory, BundleError> {
        let mut link = self.dial(address).await?;
        let (mut missing, mut stored) = (0, 0);
        for batch in ids.chunks(BATCH_MAX) {
            missing += count(link.call(&Request::Retain(batch.to_vec())).await?)?;
        }
        if collects {
            stored = count(link.call(&Request::Collect(self.0.options.grace)).await?)?;
        }
        Ok(Inventory { missing, stored })
    }

    /// Marks referenced bundles as used, and queues the missing ones for repair. Returns their number.
    pub(super) async fn retain(&self, mut ids: Vec<BundleId>) -> u64 {
        let store = Arc::clone(&self.0.store);
        let missing = rt::unblock(move || {
            ids.retain(|id| store.touch(id).is_none());
            ids
        });
        let missing = missing.await;
        let count = missing.len() as u64;
        self.0.wanted.lock().extend(missing);
        self.0.repair.notify_all();
        count
    }

    /// Completes a sync that started at `began` by removing unused bundles. Returns the number of remaining bundles.
    pub(super) async fn collect(&self, began: Instant, grace: Duration) -> u64 {
        let store = Arc::clone(&self.0.store);
        let stored = rt::unblock(move || {
            store.collect(began, grace);
            store.count() as u64
        });
        let stored = stored.await;
        set_gauge("files_stored", stored);
        stored
    }

    /// After each sync, fetches missing bundles and verifies stored ones. Never returns.
    pub(super) async fn repair(&self) {
        // The last failure of each bundle, so that a lost one is logged once.
        let mut failed = BTreeMap::<BundleId, Instant>::new();
        let mut synced = self.0.repair.listen();
        loop {
            synced.await;
            synced = self.0.repair.listen();
            failed.retain(|_, at| clock::now().since(*at) < timeouts::BUNDLE_SCRUB_INTERVAL);
            self.0.lost.lock().retain(|id| failed.contains_key(id));
            let wanted = std::mem::take(&mut *self.0.wanted.lock());
            for id in wanted {
                let Err(error) = self.recover(&id).await else {
                    failed.remove(&id);
                    self.0.lost.lock().remove(&id);
                    continue;
                };
                if matches!(error, BundleError::Missing) {
                    self.0.lost.lock().insert(id.clone());
                }
                if failed.insert(id.clone(), clock::now()).is_none() {
                    log::warn!("referenced files {id} are missing: {error}");
                }
            }
            let store = Arc::clone(&self.0.store);
            let scrub = rt::unblock(move || {
                let due =
                    std::iter::from_fn(|| store.take_unverified(timeouts::BUNDLE_SCRUB_INTERVAL));
                Vec::from_iter(
                    due.inspect(|id| store.verify(id))
                        .filter(|id| !store.has(id)),
                )
            });
            let corrupt = scrub.await;
            if !corrupt.is_empty() {
                self.0.wanted.lock().extend(corrupt);
                self.0.repair.notify_all();
            }
        }
    }
}
