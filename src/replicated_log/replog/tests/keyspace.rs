//! Undocumented fjall behavior that the log relies on, observed through its files.

use super::Scratch;
use crate::keyspace::FjallStore;
use aurora_logstore::store::{Changes, Store};
use aurora_logstore::stored::META_KEY;
use std::fs;
use std::ops::{ControlFlow, Range};

const VALUE_BYTES: usize = 128 << 10;

fn change(store: &FjallStore, puts: Range<u8>, removes: Range<u8>) {
    let mut changes = Changes::from([(META_KEY.to_vec(), Some(vec![puts.end].into()))]);
    changes.extend(puts.map(|n| (vec![b'r', n], Some(vec![n; VALUE_BYTES].into()))));
    changes.extend(removes.map(|n| (vec![b'r', n], None)));
    store.absorb(&changes).unwrap();
}

/// Returns the numbers of all runs. `meanwhile` is called after the first one.
fn scanned(store: &FjallStore, meanwhile: impl Fn()) -> Vec<u8> {
    let mut seen = Vec::new();
    let scan = store.scan(b"r", &mut |key, value| {
        assert!(value == vec![key[1]; VALUE_BYTES]);
        if seen.is_empty() {
            meanwhile();
        }
        seen.push(key[1]);
        ControlFlow::Continue(())
    });
    scan.unwrap();
    seen
}

#[test]
fn early_sync_targets_file_of_new_table() {
    let scratch = Scratch::new();
    let store = FjallStore::open(&scratch.path().join("store")).unwrap();
    for runs in [0..8, 8..16] {
        let file = store.next_table();
        assert!(!file.exists());
        change(&store, runs, 0..0);
        assert_eq!(file.metadata().unwrap().len() >> 20, 1);
    }
}

#[test]
fn compaction_writes_small_tables_and_frees_space_immediately() {
    let scratch = Scratch::new();
    let store = FjallStore::open(&scratch.path().join("store")).unwrap();
    change(&store, 0..160, 0..0);
    change(&store, 0..0, 0..80);
    store.compact().unwrap();
    let files = fs::read_dir(store.next_table().parent().unwrap()).unwrap();
    let sizes = files.map(|file| file.unwrap().metadata().unwrap().len());
    let sizes: Vec<u64> = sizes.collect();
    assert_eq!(sizes.iter().sum::<u64>() >> 20, 10, "{sizes:?}");
    assert!(sizes.iter().all(|size| *size < 5 << 20), "{sizes:?}");
}

#[test]
fn scan_survives_compaction_and_deleted_runs_stay_deleted() {
    let scratch = Scratch::new();
    let open = || FjallStore::open(&scratch.path().join("store")).unwrap();
    let store = open();
    // The first run goes through the journal, and its deletion does not.
    for runs in [0..1, 1..10, 10..20, 20..30] {
        change(&store, runs, 0..0);
    }
    let seen = scanned(&store, || {
        change(&store, 30..40, 0..25);
        store.compact().unwrap();
    });
    assert_eq!(seen, Vec::from_iter(0..30));
    drop(store);
    assert_eq!(scanned(&open(), || {}), Vec::from_iter(25..40));
}
