//! Logs written by older releases open completely and remain readable by those releases.

use super::{Scratch, leading, learned, opened};
use crate::keyspace::FjallStore;
use crate::layout;
use crate::open::open_disk;
use crate::tests::sweep::held;
use aurora_logstore::disk::{Disk, DiskError};
use aurora_logstore::evidence::EvidenceFile;
use aurora_net::rt;
use aurora_paxos::{Ballot, Record, Recovered};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;

/// The files of a cleanly closed single replica in format version 1, without trailing zeros. Its entries are 1 to 40
/// bytes long, with all bits set.
const VERSION_1: &str = include_str!("../../../../tests/fixtures/log_v1.hex");

fn lay_out(path: &Path, files: &str) {
    for file in files.lines() {
        let [name, length, hex] = *file.split(' ').collect::<Vec<_>>() else {
            panic!("expected a name, a length and bytes: {file}");
        };
        let hex = hex.as_bytes().chunks(2);
        let byte = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16);
        let bytes: Vec<u8> = hex.map(|pair| byte(pair).unwrap()).collect();
        fs::create_dir_all(path.join(name).parent().unwrap()).unwrap();
        let file = File::create(path.join(name)).unwrap();
        file.write_all_at(&bytes, 0).unwrap();
        file.set_len(length.parse().unwrap()).unwrap();
    }
}

/// Opens a replica as version 1 does, without a write-ahead file.
pub(super) fn open_as_version_1(path: &Path) -> Result<(Disk, Recovered), DiskError> {
    let evidence = EvidenceFile::open(&layout::evidence_path(path)).unwrap();
    let database = FjallStore::open(&layout::store_path(path)).unwrap();
    Disk::open(Arc::new(database), evidence)
}

fn payloads_by_version_1(path: &Path) -> Vec<usize> {
    let (disk, recovered) = open_as_version_1(path).unwrap();
    let (_, payloads) = held(&disk, &recovered).unwrap();
    payloads.iter().map(|it| it.chars().count()).collect()
}

#[test]
fn version_1_log_opens_and_can_be_downgraded_after_close() {
    let scratch = Scratch::new();
    let path = scratch.path();
    lay_out(path, VERSION_1);
    assert!(!path.join("replica/ahead").exists());
    let mut wanted: Vec<usize> = (1..=40).collect();
    for round in 41..44 {
        let entries = rt::block_on(async {
            let (log, events) = opened(path);
            let (ballot, entries) = leading(&events).await;
            log.append(ballot, 7, vec![0xff; round]).await.unwrap();
            learned(&events, 7).await;
            log.close().await;
            entries
        });
        let held: Vec<usize> = entries.iter().map(|(_, payload)| payload.len()).collect();
        assert_eq!(held, wanted);
        assert!(
            entries
                .iter()
                .flat_map(|(_, payload)| payload)
                .all(|byte| *byte == 0xff)
        );
        wanted.push(round);
        assert_eq!(payloads_by_version_1(path), wanted);
    }
}

#[test]
fn unclosed_log_is_rejected_by_version_1_but_opens_here() {
    let scratch = Scratch::new();
    let path = scratch.path();
    lay_out(path, VERSION_1);
    let (mut disk, recovered) = open_disk(path).unwrap();
    disk.commit([Record::Promise(Ballot {
        round: recovered.promised.round + 1,
        ..recovered.promised
    })])
    .unwrap();
    let sequence = disk.sequence();
    drop(disk);
    let rejection = open_as_version_1(path).unwrap_err();
    assert!(
        rejection.to_string().contains("had been acknowledged"),
        "{rejection}"
    );
    assert_eq!(open_disk(path).unwrap().0.sequence(), sequence);
}
