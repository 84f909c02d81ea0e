//! Paged reads.

use super::disk::{Memory, run};
use aurora_base::rng::Rng;
use aurora_logstore::cursor::Cursor;
use aurora_logstore::stored;
use aurora_paxos::{Position, Run};
use std::sync::atomic::Ordering;

fn put(store: &Memory, run: &Run) {
    let mut map = store.map.lock().unwrap();
    map.insert(stored::run_key(run), stored::encode_run(run));
}

/// Returns the rounds of the entries from `from` to `through`, read in pages of `bytes`.
fn rounds(cursor: &mut Cursor, store: &Memory, from: u64, through: u64, bytes: usize) -> Vec<u64> {
    let (mut next, mut rounds) = (Position(from), Vec::new());
    while next.0 <= through {
        let page = cursor.read(store, next, Position(through), bytes).unwrap();
        next = page.last().expect("an entry is missing").position.next();
        rounds.extend(page.iter().map(|entry| entry.ballot.round));
    }
    rounds
}

#[test]
fn page_does_not_rescan_earlier_runs() {
    let store = Memory::default();
    (1..=2_000).for_each(|first| put(&store, &run(1, first, &[1_000])));
    let read = rounds(&mut Cursor::default(), &store, 1, 2_000, 10_000);
    assert_eq!(read.len(), 2_000);
    let scanned = store.scanned.load(Ordering::SeqCst);
    assert!(scanned < 2_500, "{scanned}");
}

#[test]
fn highest_ballot_wins_at_any_page_boundary() {
    for seed in 0..200 {
        let (store, mut rng) = (Memory::default(), Rng::from_seed(seed));
        (1..=60).for_each(|first| put(&store, &run(1, first, &[10])));
        let mut wanted = [1; 60];
        for round in 2..10 {
            let (first, length) = (rng.index(45), 1 + rng.index(15));
            put(&store, &run(round, first as u64 + 1, &vec![10; length]));
            wanted[first..first + length].fill(round);
        }
        let read = rounds(&mut Cursor::default(), &store, 1, 60, 1 + rng.index(200));
        assert_eq!(read, wanted, "seed {seed}");
    }
}

#[test]
fn run_written_between_pages_is_found() {
    let (store, mut cursor) = (Memory::default(), Cursor::default());
    (1..=6).for_each(|first| put(&store, &run(1, first, &[10])));
    cursor.read(&store, Position(1), Position(4), 1).unwrap();
    put(&store, &run(2, 1, &[10; 6]));
    assert_eq!(rounds(&mut cursor, &store, 2, 6, usize::MAX)[3..], [2, 2]);
}
