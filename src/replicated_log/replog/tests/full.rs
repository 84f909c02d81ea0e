//! A full disk: the log stops, reports the path and the remedy, and resumes without loss once there is free space.

use super::{Scratch, leading, learned, opened, options, payload};
use crate::keyspace::FjallStore;
use crate::{LogEvent, LogOptions, OpenError, initialize, layout, open, tool};
use aurora_base::rng::Rng;
use aurora_logstore::store::{Batch, Store};
use aurora_net::rt;
use aurora_testkit::skip;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use std::path::Path;
use std::sync::mpsc;
use std::time::Duration;

/// A small tmpfs. Its constructor returns `None` if this process cannot mount one.
struct SmallTmpfs(Scratch);

impl SmallTmpfs {
    fn new(size: &str) -> Option<Self> {
        let scratch = Scratch::new();
        if !Self::set(scratch.path(), size, MsFlags::empty()) {
            skip("cannot mount a tmpfs");
            return None;
        }
        Some(Self(scratch))
    }

    fn set(path: &Path, size: &str, flags: MsFlags) -> bool {
        let size = format!("size={size}");
        mount(Some("none"), path, Some("tmpfs"), flags, Some(&*size)).is_ok()
    }

    fn grow(&self, size: &str) {
        assert!(Self::set(self.0.path(), size, MsFlags::MS_REMOUNT));
    }
}

impl Drop for SmallTmpfs {
    fn drop(&mut self) {
        umount2(self.0.path(), MntFlags::MNT_DETACH).ok();
    }
}

/// Returns the result of `work`, or panics if it times out.
fn in_time<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (sender, received) = mpsc::sync_channel(1);
    std::thread::spawn(move || sender.send(work()).ok());
    received
        .recv_timeout(Duration::from_secs(60))
        .expect("the work completes in time")
}

#[test]
fn full_disk_stops_log_with_hint_and_loses_nothing() {
    let Some(disk) = SmallTmpfs::new("24m") else {
        return;
    };
    let path = disk.0.path().join("db");
    initialize(&path, &mut Rng::from_seed(1)).unwrap();
    rt::block_on(async {
        let (log, events) = opened(&path);
        let (ballot, _) = leading(&events).await;
        let mut kept = 0;
        let reason = loop {
            // The last append is rejected; the event carries the reason.
            log.append(ballot, kept, vec![7; 100 << 10]).await.ok();
            let event = rt::timeout(Duration::from_secs(60), events.recv()).await;
            match event.expect("the log stops in time").unwrap() {
                LogEvent::Learned { ticket, .. } => {
                    assert_eq!(ticket, Some(kept));
                    kept += 1;
                }
                LogEvent::Poisoned { reason } => break reason,
                other => panic!("unexpected: {other:?}"),
            }
        };
        assert!(reason.contains("No space left on device"), "{reason}");
        let remedy = format!("df -h {})", path.display());
        assert!(reason.contains(&remedy), "{reason}");
        assert!(kept > 50, "{kept} entries");
        log.close().await;
        drop(events);
        disk.grow("200m");
        let (log, events) = open(options(&path), None, Rng::from_seed(2)).unwrap();
        let (ballot, entries) = leading(&events).await;
        assert!(entries.len() as u64 >= kept, "{} of {kept}", entries.len());
        log.append(ballot, 1, payload(1)).await.unwrap();
        learned(&events, 1).await;
        log.close().await;
    });
}

#[test]
fn benchmark_on_full_disk_exits_with_reason() {
    for keep in ["--keep=1000000", "--keep=500"] {
        let Some(disk) = SmallTmpfs::new("40m") else {
            return;
        };
        let path = disk.0.path().join("db");
        let args = [
            "benchmark",
            &format!("--path={}", path.display()),
            "--seconds=50",
            "--size=16KB",
            "--inflight=20000",
            keep,
        ];
        let args = args.map(str::to_owned).to_vec();
        let (status, output) = in_time(move || {
            let (mut out, mut err) = (Vec::new(), Vec::new());
            let status = tool::main(args, &mut out, &mut err, tool::FileStore::NONE);
            (status, String::from_utf8(err).unwrap())
        });
        assert_eq!(status, 1, "{keep}: {output}");
        assert!(
            output.contains("No space left on device"),
            "{keep}: {output}"
        );
        assert!(
            output.contains(&*path.to_string_lossy()),
            "{keep}: {output}"
        );
    }
}

/// Environmental errors do not indicate corruption, so the replica must not be set aside.
#[test]
fn locked_or_unwritable_replica_is_not_treated_as_corrupt() {
    let scratch = Scratch::initialized();
    let store = layout::store_path(scratch.path());
    let rejected = || {
        let options = LogOptions {
            peers: ["a:1", "b:1", "c:1"].map(str::to_owned).to_vec(),
            ..options(scratch.path())
        };
        let error = open(options, None, Rng::from_seed(2)).unwrap_err();
        assert!(matches!(error, OpenError::Io { .. }), "{error}");
        let left = std::fs::read_dir(scratch.path()).unwrap().count();
        assert_eq!(left, 1, "nothing is set aside");
        error.to_string()
    };
    let other = FjallStore::open(&store).unwrap();
    assert!(rejected().contains("in use by another process"));
    drop(other);
    let bind = |from, flags| mount(from, &store, None::<&str>, flags, None::<&str>);
    if let Err(reason) = bind(Some(&store), MsFlags::MS_BIND) {
        return skip(format_args!("cannot create a bind mount: {reason}"));
    }
    let flags = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
    bind(None, flags).unwrap();
    let output = std::panic::catch_unwind(rejected);
    umount2(&store, MntFlags::MNT_DETACH).unwrap();
    let output = output.unwrap();
    assert!(output.contains("Read-only file system"), "{output}");
    assert!(output.contains("ReadWritePaths="), "{output}");
}

/// Nothing may wait for the table-writing thread after it has exited.
#[test]
fn table_write_failure_is_reported_without_hanging() {
    for compacts in [true, false] {
        let scratch = Scratch::initialized();
        let store = FjallStore::open(&layout::store_path(scratch.path())).unwrap();
        for keyspace in
            std::fs::read_dir(layout::store_path(scratch.path()).join("keyspaces")).unwrap()
        {
            std::fs::remove_dir_all(keyspace.unwrap().path().join("tables")).unwrap();
        }
        let error = in_time(move || {
            for number in 0..u32::MAX {
                let put = (number.to_be_bytes().to_vec(), vec![1; 64 << 10].into());
                let batch = Batch {
                    puts: vec![put],
                    removes: Vec::new(),
                };
                store.commit(batch)?;
                if compacts {
                    store.compact()?;
                }
            }
            Ok::<(), aurora_logstore::store::StoreError>(())
        });
        let output = error.unwrap_err().to_string();
        assert!(
            output.contains(&*scratch.path().to_string_lossy()),
            "{output}"
        );
    }
}
