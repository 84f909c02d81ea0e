//! The write-ahead file over an in-memory store: reads, retention, and failures.

use super::Scratch;
use super::disk::Memory;
use aurora_base::rng::Rng;
use aurora_logstore::disk::DiskError;
use aurora_logstore::raw_file::RawFile;
use aurora_logstore::store::{Batch, Store};
use aurora_logstore::stored::META_KEY;
use aurora_logstore::wal::WalStore;
use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

const LENGTH: usize = 16 << 10;

type Map = BTreeMap<Vec<u8>, Vec<u8>>;

fn open(scratch: &Scratch, database: &Arc<Memory>) -> WalStore {
    let mut options = File::options();
    let file = options.read(true).write(true).create(true).truncate(false);
    let file = file.open(scratch.path().join("ahead")).unwrap();
    let database = Arc::clone(database) as Arc<dyn Store>;
    WalStore::open(
        database,
        Box::new(file),
        LENGTH,
        scratch.path().to_path_buf(),
    )
    .unwrap()
}

/// Returns a database that contains only a meta record.
fn database() -> Arc<Memory> {
    let database = Memory::default();
    database
        .map
        .lock()
        .unwrap()
        .insert(META_KEY.to_vec(), vec![0]);
    Arc::new(database)
}

/// Returns the batch of one commit, with a unique meta record.
fn batch(number: u64, changes: &[(u8, Option<Vec<u8>>)]) -> Batch {
    let mut batch = Batch::default();
    for (key, value) in changes {
        let key = vec![b'r', *key];
        match value {
            Some(value) => batch.puts.push((key, value.clone().into())),
            None => batch.removes.push(key),
        }
    }
    let meta = number.to_be_bytes().to_vec();
    batch.puts.push((META_KEY.to_vec(), meta.into()));
    batch
}

fn apply(map: &mut Map, batch: &Batch) {
    for (key, value) in &batch.puts {
        map.insert(key.clone(), value.to_vec());
    }
    for key in &batch.removes {
        map.remove(key);
    }
}

/// Returns up to `most` records starting at `from`.
fn scanned(store: &dyn Store, from: &[u8], most: usize) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut seen = Vec::new();
    let scan = store.scan(from, &mut |key, value| {
        seen.push((key.to_vec(), value.to_vec()));
        if seen.len() < most {
            ControlFlow::Continue(())
        } else {
            ControlFlow::Break(())
        }
    });
    scan.unwrap();
    seen
}

fn check(store: &dyn Store, wanted: &Map, rng: &mut Rng) {
    let from = vec![b'r', rng.next_u64() as u8];
    let most = 1 + rng.index(300);
    let range = wanted.range(from.clone()..).take(most);
    let range: Vec<_> = range.map(|(k, v)| (k.clone(), v.clone())).collect();
    assert_eq!(scanned(store, &from, most), range);
    assert_eq!(store.value(&from).unwrap().as_ref(), wanted.get(&from));
    assert_eq!(
        store.value(META_KEY).unwrap().as_ref(),
        wanted.get(META_KEY)
    );
}

#[test]
fn every_commit_is_visible_to_readers_and_after_restart() {
    let (scratch, database) = (Scratch::in_memory(), database());
    let (mut wanted, mut rng) = (database.map.lock().unwrap().clone(), Rng::from_seed(6));
    let mut store = open(&scratch, &database);
    for number in 1..6_000 {
        let most = if rng.one_in(50) { 100 } else { 6 };
        let count = rng.index(most);
        let changes = (0..count).map(|_| {
            let value = vec![number as u8; rng.index(60)];
            (rng.next_u64() as u8, (!rng.one_in(3)).then_some(value))
        });
        // The log never puts the same key in a batch twice.
        let changes: BTreeMap<_, _> = changes.collect();
        let mut changes: Vec<_> = changes.into_iter().collect();
        if rng.one_in(500) {
            changes.push((7, Some(vec![3; LENGTH])));
            changes.dedup_by_key(|change| change.0);
        }
        let batch = batch(number, &changes);
        apply(&mut wanted, &batch);
        store.commit(batch).unwrap();
        if rng.one_in(150) {
            database.is_disk_full.fetch_not(Ordering::SeqCst);
        }
        match rng.below(200) {
            0 => store = open(&scratch, &database),
            1 => store.checkpoint_all().unwrap(),
            2..30 => store.checkpoint().unwrap(),
            _ => {}
        }
        check(&store, &wanted, &mut rng);
    }
    store.checkpoint_all().unwrap();
    assert_eq!(*database.map.lock().unwrap(), wanted);
    let settled = database.commits.load(Ordering::SeqCst);
    assert!(
        (50..3_000).contains(&settled),
        "{settled} commits reached the database"
    );
}

#[test]
fn full_disk_defers_database_writes_until_reserve_is_used_up() {
    let (scratch, database) = (Scratch::in_memory(), database());
    database.is_disk_full.store(true, Ordering::SeqCst);
    let (mut store, mut number) = (open(&scratch, &database), 0);
    while database.commits.load(Ordering::SeqCst) == 0 {
        assert!(!store.needs_checkpoint());
        number += 1;
        // One of the records is larger than an area.
        let value = vec![1; if number == 30 { LENGTH } else { 500 }];
        let changes = [(number as u8, Some(value))];
        store.commit(batch(number, &changes)).unwrap();
        if number % 20 == 0 {
            store = open(&scratch, &database);
        }
        assert_eq!(scanned(&store, b"r", usize::MAX).len() as u64, number);
    }
    assert!((100..130).contains(&number), "{number} commits");
}

#[test]
fn changes_stay_visible_during_checkpoint() {
    let (scratch, database) = (Scratch::in_memory(), database());
    let store = open(&scratch, &database);
    let everything: Vec<_> = (0..200).map(|key| (key, Some(vec![key; 20]))).collect();
    store.commit(batch(1, &everything)).unwrap();
    let is_over = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::SeqCst) {
                store.checkpoint().unwrap();
            }
        });
        scope.spawn(|| {
            while !is_over.load(Ordering::SeqCst) {
                assert_eq!(scanned(&store, b"r", usize::MAX).len(), 200);
                assert!(store.value(b"r\x05").unwrap().is_some());
            }
        });
        for number in 2..4_000 {
            let key = (number % 200) as u8;
            store
                .commit(batch(number, &[(key, Some(vec![key; 40]))]))
                .unwrap();
        }
        is_over.store(true, Ordering::SeqCst);
    });
}

#[test]
fn failed_database_is_not_written_again() {
    let (scratch, database) = (Scratch::in_memory(), database());
    let store = open(&scratch, &database);
    database.fails_at.store(1, Ordering::SeqCst);
    let value = |number: u64| batch(number, &[(number as u8, Some(vec![1; 500]))]);
    let failure = (1..).find_map(|number| Some((number, store.commit(value(number)).err()?)));
    let (number, error) = failure.unwrap();
    assert!(error.to_string().contains("no space left"), "{error}");
    for again in 0..3 {
        assert_eq!(store.commit(value(number + again)), Err(error.clone()));
        assert_eq!(store.checkpoint_all(), Err(error.clone()));
    }
    assert_eq!(database.commits.load(Ordering::SeqCst), 1);
    // All earlier commits are in the file.
    drop(store);
    database
        .map
        .lock()
        .unwrap()
        .retain(|key, _| key == META_KEY);
    database
        .map
        .lock()
        .unwrap()
        .insert(META_KEY.to_vec(), vec![0]);
    let store = open(&scratch, &database);
    assert_eq!(scanned(&store, b"r", usize::MAX).len() as u64, number - 1);
}

/// A file whose writes survive a power failure only once they are synced.
struct CachedFile {
    cache: Arc<Mutex<Vec<u8>>>,
    disk: Arc<Mutex<Vec<u8>>>,
    can_sync: bool,
}

impl RawFile for CachedFile {
    fn read(&self, offset: usize, most: usize) -> io::Result<Vec<u8>> {
        let rest = &self.cache.lock().unwrap()[offset..];
        Ok(rest[..most.min(rest.len())].to_vec())
    }

    fn write(&self, bytes: &[u8], offset: usize) -> io::Result<()> {
        self.cache.lock().unwrap()[offset..][..bytes.len()].copy_from_slice(bytes);
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        if !self.can_sync {
            return Err(io::Error::other("interrupted"));
        }
        *self.disk.lock().unwrap() = self.cache.lock().unwrap().clone();
        Ok(())
    }
}

#[test]
fn recovered_record_survives_power_failure() {
    let [cache, disk] = [(); 2].map(|()| Arc::new(Mutex::new(vec![0; LENGTH])));
    let open = |can_sync| {
        let (cache, disk) = (Arc::clone(&cache), Arc::clone(&disk));
        let file = Box::new(CachedFile {
            cache,
            disk,
            can_sync,
        });
        WalStore::open(database(), file, LENGTH, "log".into())
    };
    let unsynced = batch(1, &[(1, Some(vec![7]))]);
    open(false).unwrap().commit(unsynced).unwrap_err();
    assert_eq!(open(true).unwrap().value(b"r\x01"), Ok(Some(vec![7])));
    *cache.lock().unwrap() = disk.lock().unwrap().clone();
    assert_eq!(open(true).unwrap().value(b"r\x01"), Ok(Some(vec![7])));
    // A failed sync is not corruption.
    assert!(matches!(open(false), Err(DiskError::Store(error)) if error.is_environmental));
}
