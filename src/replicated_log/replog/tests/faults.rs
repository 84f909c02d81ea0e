//! Disk failures in an ensemble: the replica reports the cause, exits and never writes again, while the others
//! continue. It rejoins when restarted on a working disk.

use super::Opened;
use super::ensemble::{
    Node, addresses, append, formed, leader, stop, until, until_all_have, wait_for_leader,
};
use crate::keyspace::FjallStore;
use crate::open::start;
use crate::{LogEvent, LogOptions, NetworkSetup, OpenError, layout};
use aurora_logstore::disk::{Disk, DiskError};
use aurora_logstore::evidence::EvidenceFile;
use aurora_logstore::raw_file::RawFile;
use aurora_logstore::wal::{self, WalStore};
use aurora_net::rt;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Controls and counts injected disk failures.
#[derive(Debug, Default)]
struct Fault {
    is_on: AtomicBool,
    /// Number of failed operations.
    failed: AtomicU64,
}

impl Fault {
    fn triggers(&self) -> bool {
        let triggers = self.is_on.load(Ordering::SeqCst);
        if triggers {
            self.failed.fetch_add(1, Ordering::SeqCst);
        }
        triggers
    }
}

/// The point at which a commit fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    /// The write fails, so nothing reaches the disk.
    AheadWrite,
    /// The sync fails, so the commit may or may not be on disk.
    AheadSync,
    /// The entries are durable, but writing the evidence fails.
    EvidenceWrite,
    /// The evidence is written, but its sync fails.
    EvidenceSync,
}

struct FailingFile {
    file: File,
    /// The failure kinds that apply to this file's writes and syncs.
    kinds: [Kind; 2],
    kind: Kind,
    fault: Arc<Fault>,
}

impl RawFile for FailingFile {
    fn read(&self, offset: usize, most: usize) -> io::Result<Vec<u8>> {
        RawFile::read(&self.file, offset, most)
    }

    fn write(&self, bytes: &[u8], offset: usize) -> io::Result<()> {
        if self.kind == self.kinds[0] && self.fault.triggers() {
            return Err(io::Error::from_raw_os_error(28));
        }
        RawFile::write(&self.file, bytes, offset)
    }

    fn sync(&self) -> io::Result<()> {
        if self.kind == self.kinds[1] && self.fault.triggers() {
            return Err(io::Error::from_raw_os_error(5));
        }
        RawFile::sync(&self.file)
    }
}

/// Opens a replica on a disk with fault injection.
fn opener(
    kind: Kind,
    fault: &Arc<Fault>,
) -> impl FnOnce(LogOptions, Option<NetworkSetup>, aurora_base::rng::Rng) -> Result<Opened, OpenError>
+ Send
+ 'static {
    let fault = Arc::clone(fault);
    move |options, reach, rng| {
        let unproven = |cause: DiskError| OpenError::Unproven {
            path: options.path.clone(),
            cause,
        };
        let file = |path, kinds| {
            Box::new(FailingFile {
                file: File::options().read(true).write(true).open(path).unwrap(),
                kinds,
                kind,
                fault: Arc::clone(&fault),
            })
        };
        let database = FjallStore::open(&layout::store_path(&options.path)).unwrap();
        let evidence = layout::evidence_path(&options.path);
        let newest = evidence.with_file_name("ahead");
        let evidence = file(evidence, [Kind::EvidenceWrite, Kind::EvidenceSync]);
        let newest = file(newest, [Kind::AheadWrite, Kind::AheadSync]);
        let store = WalStore::open(
            Arc::new(database),
            newest,
            wal::FILE_BYTES,
            options.path.clone(),
        );
        let found = Disk::open(Arc::new(store.unwrap()), EvidenceFile::over(evidence));
        let found = found.map_err(unproven)?;
        start(options, reach, Some(found), rng)
    }
}

fn poisoned(node: &Node) -> Option<&str> {
    match &node.ended {
        Some(LogEvent::Poisoned { reason }) => Some(reason),
        _ => None,
    }
}

async fn fails(kind: Kind, of_leader: bool) {
    let mut nodes: Vec<Node> = formed(3).await;
    let peers = addresses(&nodes);
    append(&mut nodes, "before").await;
    let leading = wait_for_leader(&mut nodes).await;
    let victim = if of_leader {
        leading
    } else {
        (leading + 1) % 3
    };
    // Restart the replica on a disk that will fail.
    nodes[victim].stop().await;
    let fault = Arc::new(Fault::default());
    let started = nodes[victim].try_start_by(&peers, 2, opener(kind, &fault));
    started.await.unwrap();
    append(&mut nodes, "on a disk that works").await;
    until_all_have(&mut nodes, "on a disk that works").await;
    if of_leader {
        lead(&mut nodes, victim, &peers).await;
    }
    fault.is_on.store(true, Ordering::SeqCst);
    // An append may be lost with the leader's term; `append` retries.
    append(&mut nodes, "as it fails").await;
    until(&mut nodes, "the replica is poisoned", |nodes| {
        poisoned(&nodes[victim]).is_some()
    })
    .await;
    let reason = poisoned(&nodes[victim]).unwrap();
    let wanted = match kind {
        Kind::AheadWrite => "No space left",
        Kind::AheadSync => "writing the log: Input/output error",
        Kind::EvidenceWrite | Kind::EvidenceSync => "evidence",
    };
    assert!(reason.contains(wanted), "{kind:?}: {reason}");
    let failed = fault.failed.load(Ordering::SeqCst);
    assert_eq!(failed, 1, "{kind:?}: the operation must not be retried");
    assert!(nodes[victim].log().leading().is_none());
    nodes[victim].stop().await;
    append(&mut nodes, "without it").await;
    assert_eq!(fault.failed.load(Ordering::SeqCst), failed);
    // Restart on a working disk.
    nodes[victim].start(&peers, 2).await;
    append(&mut nodes, "with it again").await;
    for payload in ["before", "as it fails", "without it", "with it again"] {
        until_all_have(&mut nodes, payload).await;
    }
    stop(&mut nodes).await;
}

/// Makes a replica the leader by restarting every other leader.
pub(super) async fn lead(nodes: &mut [Node], wanted: usize, peers: &[String]) {
    for _ in 0..50 {
        let leading = wait_for_leader(nodes).await;
        if leading == wanted {
            return;
        }
        nodes[leading].stop().await;
        until(nodes, "another leader", |nodes| leader(nodes).is_some()).await;
        nodes[leading].start(peers, 2).await;
        until_all_have(nodes, "before").await;
    }
    panic!("a different replica was elected in every attempt");
}

#[test]
fn follower_disk_failure_does_not_stop_ensemble() {
    rt::block_on(async {
        for kind in [
            Kind::AheadWrite,
            Kind::AheadSync,
            Kind::EvidenceWrite,
            Kind::EvidenceSync,
        ] {
            fails(kind, false).await;
        }
    });
}

#[test]
fn leader_disk_failure_causes_failover() {
    rt::block_on(async {
        for kind in [Kind::AheadWrite, Kind::AheadSync, Kind::EvidenceSync] {
            fails(kind, true).await;
        }
    });
}
