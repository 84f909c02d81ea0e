//! Tests of the store on a real disk. `tests/e2e/files/bundles.rs` covers replication.

use super::shares::DiskUse;
use super::store::{Store, check_space};
use super::{BundleError, BundleId, References};
use aurora_base::clock;
use aurora_base::sha256::Sha256;
use aurora_testkit::temp_dir;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::sync::Arc;
use std::time::Duration;

fn id_of(role: &str, content: &[u8]) -> BundleId {
    BundleId::new(role, &Sha256::of(content).hex()).unwrap()
}

pub(crate) fn put(store: &Arc<Store>, role: &str, content: &[u8]) -> BundleId {
    let id = id_of(role, content);
    let mut writer = store.write(&id, content.len() as u64).unwrap();
    writer.append(content).unwrap();
    writer.commit().unwrap();
    id
}

pub(crate) fn get(store: &Arc<Store>, id: &BundleId) -> Result<Vec<u8>, BundleError> {
    let (mut reader, mut content) = (store.read(id)?, Vec::new());
    while let Some(chunk) = reader.next_chunk()? {
        content.extend(chunk);
    }
    Ok(content)
}

#[test]
fn content_is_private_to_its_role_and_survives_a_restart() {
    let temp = temp_dir("store");
    let dir = temp.path().join("files");
    let store = Store::open(dir.clone());
    assert!(!dir.exists());
    let content = vec![7; 200_000];
    let id = put(&store, "shop", &content);
    let store = Store::open(dir.clone());
    assert_eq!(get(&store, &id).unwrap(), content);
    assert_eq!(store.touch(&id_of("other", &content)), None);
    assert_eq!(fs::metadata(dir).unwrap().permissions().mode() & 0o77, 0);
}

#[test]
fn failed_writes_leave_nothing() {
    let temp = temp_dir("partial");
    let store = Store::open(temp.path().to_owned());
    let id = id_of("shop", b"right");
    for content in [&b"wrong"[..], b"righ", b"right!"] {
        let mut writer = store.write(&id, 5).unwrap();
        let written = writer.append(content).and_then(|()| writer.commit());
        assert!(matches!(written, Err(BundleError::Mismatch)));
    }
    assert_eq!(store.touch(&id), None);
    let partial = temp.path().join("partial");
    assert_eq!(fs::read_dir(&partial).unwrap().count(), 0);
    fs::write(partial.join("9"), "left by a crash").unwrap();
    Store::open(temp.path().to_owned());
    assert!(!partial.exists());
}

#[test]
fn corrupt_copy_counts_as_missing_until_replaced() {
    let temp = temp_dir("corrupt");
    let store = Store::open(temp.path().to_owned());
    for corrupt in ["wrong", ""] {
        let id = put(&store, "shop", b"right");
        assert_eq!(get(&store, &id).unwrap(), b"right");
        fs::write(temp.path().join("roles").join(id.to_string()), corrupt).unwrap();
        assert!(matches!(get(&store, &id), Err(BundleError::Mismatch)));
        assert_eq!(store.touch(&id), None);
    }
}

#[test]
fn collection_spares_bundles_used_during_the_sync() {
    let temp = temp_dir("collect");
    let store = Store::open(temp.path().to_owned());
    let (old, used) = (put(&store, "a", b"old"), put(&store, "b", b"used"));
    store.collect(clock::now(), Duration::from_secs(3_600));
    assert_eq!(store.count(), 2);
    std::thread::sleep(Duration::from_millis(2));
    let began = clock::now();
    store.touch(&used);
    store.collect(began, Duration::ZERO);
    assert_eq!((store.touch(&old), store.touch(&used)), (None, Some(4)));
}

#[test]
fn write_that_would_fill_the_disk_is_rejected() {
    let temp = temp_dir("space");
    let disk = nix::sys::statvfs::statvfs(temp.path()).unwrap();
    let total = disk.blocks() * disk.fragment_size();
    check_space(temp.path(), 1).unwrap();
    let store = Store::open(temp.path().to_owned());
    let error = store.write(&id_of("shop", b""), total).unwrap_err();
    assert!(
        error.to_string().contains("reserved for the log"),
        "{error}"
    );
}

#[test]
fn uploads_of_one_role_leave_room_for_others() {
    let old = id_of("a", b"old");
    let (unused, kept) = (
        References::new(),
        References::from([(old.clone(), [].into())]),
    );
    let disk = DiskUse {
        space: 400 << 20,
        stored: vec![(old, 290 << 20)],
        partial: Vec::new(),
    };
    for (role, megabytes, references, is_shared, fits) in [
        ("a", 10, &unused, false, true),
        ("a", 11, &unused, false, false),
        ("b", 50, &unused, true, true),
        ("a", 100, &kept, false, true),
        ("a", 60, &kept, true, true),
        ("a", 61, &kept, true, false),
    ] {
        let admitted = disk.admit(
            (&id_of(role, b"new"), megabytes << 20),
            references,
            is_shared,
        );
        assert_eq!(admitted.is_ok(), fits, "{role} {megabytes}: {admitted:?}");
    }
}

#[test]
fn upload_in_progress_counts_with_its_final_size() {
    let temp = temp_dir("concurrent");
    let store = Store::open(temp.path().to_owned());
    let (space, id) = (4 << 20, put(&store, "a", b"small"));
    let fits = || {
        let disk = DiskUse {
            space,
            ..store.disk_use().unwrap()
        };
        disk.admit((&id, 1), &References::new(), false).is_ok()
    };
    let writer = store.write(&id_of("a", b""), 3 << 20).unwrap();
    assert!(!fits());
    drop(writer);
    assert!(fits());
}
