//! Corruption that would crash fjall, and crash leftovers that are not corruption.

use super::Scratch;
use super::sweep::{held, member, standalone};
use crate::open::open_disk;
use crate::{OpenError, integrity, layout, tool};
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

fn patch(file: &Path, offset: u64, bytes: &[u8]) {
    let file = File::options().write(true).open(file).unwrap();
    file.write_all_at(bytes, offset).unwrap();
}

fn manifest(store: &Path) -> PathBuf {
    let current = fs::read(store.join("keyspaces/2/current")).unwrap();
    store.join(format!("keyspaces/2/v{}", current[0]))
}

fn inflate_section_count(store: &Path) {
    for table in fs::read_dir(store.join("keyspaces/2/tables")).unwrap() {
        let path = table.unwrap().path();
        let bytes = fs::read(&path).unwrap();
        let offset = bytes.windows(4).rposition(|it| it == b"TOC!").unwrap();
        patch(&path, offset as u64 + 4, &[0xff; 4]);
    }
}

#[test]
fn corruption_is_an_error_at_every_start() {
    let cases: [fn(&Path); 7] = [
        |store| patch(&manifest(store), 9, &[0x80]),
        inflate_section_count,
        // The top byte of the first sequence number.
        |store| patch(&store.join("0.jnl"), 12, &[0x80]),
        |store| fs::remove_file(store.join("keyspaces/0/current")).unwrap(),
        |store| fs::create_dir(store.join("keyspaces/x")).unwrap(),
        |store| fs::create_dir(store.join("keyspaces/1/tables/99")).unwrap(),
        |store| fs::create_dir(store.join("9.jnl")).unwrap(),
    ];
    for corrupt in cases {
        let scratch = Scratch::in_memory();
        standalone(scratch.path());
        corrupt(&layout::store_path(scratch.path()));
        for _ in 0..2 {
            let error = open_disk(scratch.path()).unwrap_err();
            assert!(matches!(error, OpenError::Unproven { .. }), "{error}");
            assert!(error.to_string().contains("is corrupt"), "{error}");
        }
    }
}

#[test]
fn huge_journal_value_is_found_before_fjall_allocates_it() {
    let scratch = Scratch::initialized();
    let store = layout::store_path(scratch.path());
    // Both lengths of the first value.
    patch(&store.join("0.jnl"), 26, &[0xff; 8]);
    assert_eq!(integrity::verify(&store), Ok(Some(0)));
    let error = open_disk(scratch.path()).unwrap_err();
    assert!(matches!(error, OpenError::Unproven { .. }), "{error}");
}

#[test]
fn leftovers_of_interrupted_writes_are_not_corruption() {
    let scratch = Scratch::in_memory();
    member(scratch.path(), false);
    let contents = || {
        let (disk, recovered) = open_disk(scratch.path()).unwrap();
        held(&disk, &recovered).unwrap()
    };
    let expected = contents();
    let store = layout::store_path(scratch.path());
    let journal = fs::read(store.join("0.jnl")).unwrap();
    // A batch that ends at each byte of its headers, in an appended and a preallocated journal.
    for (written, zeros) in (0..40).flat_map(|written| [(written, 0), (written, 4096)]) {
        let torn = [&journal, &journal[..written], &vec![0; zeros]].concat();
        fs::write(store.join("0.jnl"), torn).unwrap();
        for name in ["v999", "tables/999", ".tmp123"] {
            fs::write(store.join("keyspaces/1").join(name), "partial").unwrap();
        }
        fs::create_dir_all(store.join("keyspaces/9/tables")).unwrap();
        assert_eq!(contents(), expected, "{written} bytes, {zeros} zeros");
    }
}

#[test]
fn tools_report_corrupt_file_and_remedy() {
    let (alone, in_ensemble) = (Scratch::in_memory(), Scratch::in_memory());
    standalone(alone.path());
    member(in_ensemble.path(), false);
    for (scratch, remedy) in [(alone, "scheduler_restore"), (in_ensemble, "other members")] {
        let file = manifest(&layout::store_path(scratch.path()));
        patch(&file, 9, &[0x80]);
        for command in ["verify", "status", "read", "force-new-ensemble"] {
            let args = vec![
                command.into(),
                format!("--path={}", scratch.path().display()),
            ];
            let mut error = Vec::new();
            assert_eq!(
                tool::main(args, &mut Vec::new(), &mut error, tool::FileStore::NONE),
                1
            );
            let error = String::from_utf8(error).unwrap();
            assert!(error.contains(file.to_str().unwrap()), "{error}");
            assert!(error.contains(remedy), "{error}");
        }
    }
}
