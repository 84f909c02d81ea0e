//! A slow sync blocks only the writer. The process remains responsive, and a leader keeps sending heartbeats.

use super::Opened;
use super::ensemble::{Node, addresses, append, formed, stop, until, until_all_have};
use super::faults::lead;
use crate::keyspace::FjallStore;
use crate::open::start;
use crate::{LogOptions, NetworkSetup, OpenError, layout};
use aurora_base::clock;
use aurora_logstore::disk::{Disk, DiskError};
use aurora_logstore::evidence::EvidenceFile;
use aurora_logstore::store::{Batch, Store, StoreError, Usage, Visit};
use aurora_net::rt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

/// A gate that can block syncs.
#[derive(Default)]
struct Sync {
    is_stuck: Mutex<bool>,
    resumed: Condvar,
    /// Whether a commit is blocked.
    is_waited_for: AtomicBool,
    /// Held during a commit, like a database's journal lock, so that usage queries block too.
    journal: Mutex<()>,
}

impl Sync {
    fn set_stuck(&self, is_stuck: bool) {
        *self.is_stuck.lock().unwrap() = is_stuck;
        self.resumed.notify_all();
    }

    fn pass(&self) {
        let mut is_stuck = self.is_stuck.lock().unwrap();
        while *is_stuck {
            self.is_waited_for.store(true, Ordering::SeqCst);
            is_stuck = self.resumed.wait(is_stuck).unwrap();
        }
    }
}

struct Slow {
    store: FjallStore,
    sync: Arc<Sync>,
}

impl Store for Slow {
    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        let _journal = self.sync.journal.lock().unwrap();
        self.sync.pass();
        self.store.commit(batch)
    }

    fn value(&self, key: &[u8]) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.value(key)
    }

    fn scan(&self, from: &[u8], visit: &mut Visit<'_>) -> Result<(), StoreError> {
        self.store.scan(from, visit)
    }

    fn compact(&self) -> Result<(), StoreError> {
        self.store.compact()
    }

    fn usage(&self) -> Usage {
        let _journal = self.sync.journal.lock().unwrap();
        self.store.usage()
    }
}

fn open_slow(
    sync: Arc<Sync>,
    options: LogOptions,
    reach: Option<NetworkSetup>,
    rng: aurora_base::rng::Rng,
) -> Result<Opened, OpenError> {
    let store = FjallStore::open(&layout::store_path(&options.path)).unwrap();
    let evidence = EvidenceFile::open(&layout::evidence_path(&options.path)).unwrap();
    let found = Disk::open(Arc::new(Slow { store, sync }), evidence);
    let found = found.map_err(|cause: DiskError| OpenError::Unproven {
        path: options.path.clone(),
        cause,
    })?;
    start(options, reach, Some(found), rng)
}

/// Whether `by` has received a message from `leader` within the given time.
fn has_contact(nodes: &[Node], leader: usize, by: usize, within: Duration) -> bool {
    let report = nodes[by].log().ensemble();
    let address = nodes[leader].address();
    let mut members = report.members.iter();
    members.any(|m| m.address == address && u128::from(m.silent_ms) < within.as_millis())
}

#[test]
fn leader_stays_responsive_during_slow_sync() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let peers = addresses(&nodes);
        append(&mut nodes, "before").await;
        let (slow, sync) = (0, Arc::new(Sync::default()));
        nodes[slow].stop().await;
        let opening = Arc::clone(&sync);
        let open = move |options, reach, rng| open_slow(opening, options, reach, rng);
        nodes[slow].try_start_by(&peers, 2, open).await.unwrap();
        until_all_have(&mut nodes, "before").await;
        lead(&mut nodes, slow, &peers).await;
        append(&mut nodes, "on a quick disk").await;
        sync.set_stuck(true);
        // A watchdog, without which a failure would hang the test.
        let (is_over, late) = (Arc::new(AtomicBool::new(false)), Arc::clone(&sync));
        let over = Arc::clone(&is_over);
        std::thread::spawn(move || {
            std::thread::sleep(Duration::from_secs(30));
            over.store(true, Ordering::SeqCst);
            late.set_stuck(false);
        });
        let ballot = nodes[slow].leading.unwrap();
        let log = nodes[slow].log().clone();
        let sent = log.append(ballot, 1, b"on a slow disk".to_vec()).await;
        sent.unwrap();
        until(&mut nodes, "a commit waits for the disk", |_| {
            sync.is_waited_for.load(Ordering::SeqCst)
        })
        .await;
        let since = clock::now();
        // Issue the queries of the web UI and metrics, on the executor shared by all fibers.
        for _ in 0..50 {
            let log = log.clone();
            let requested = rt::spawn("asks", async move { (log.stats(), log.status()) });
            requested.join().await;
            rt::sleep(Duration::from_millis(5)).await;
        }
        until(&mut nodes, "the leader is in contact", |nodes| {
            let within = clock::now().since(since);
            [1, 2]
                .into_iter()
                .all(|by| has_contact(nodes, slow, by, within))
        })
        .await;
        assert!(
            !is_over.load(Ordering::SeqCst),
            "a caller blocked on the disk"
        );
        sync.set_stuck(false);
        append(&mut nodes, "on a quick disk again").await;
        until_all_have(&mut nodes, "on a quick disk again").await;
        stop(&mut nodes).await;
    });
}
