use super::eviction::Reservation;
use super::*;
use aurora_testkit::temp_dir;

/// A store of 16 bytes with layers of 4 bytes each. The images are named 1, 2 and so on, the oldest first.
fn store(work: &Path, images: &[&[&str]]) -> ImageStore {
    let mut policy = TaskPolicy::default();
    policy.containers.image_store_bytes = 16;
    let store = ImageStore::new(Live::new(policy), work);
    store.create_directories().unwrap();
    for (number, layers) in (1..).zip(images) {
        for layer in *layers {
            fs::create_dir_all(store.layer_path(layer)).unwrap();
            fs::write(store.directory.join(SIZES).join(layer), "4").unwrap();
        }
        let stored = StoredImage {
            layers: layers.iter().map(|it| (*it).to_owned()).collect(),
            ..StoredImage::default()
        };
        let path = store.record_path(&number.to_string());
        fs::write(&path, serde_json::to_vec(&stored).unwrap()).unwrap();
        let at = SystemTime::UNIX_EPOCH + Duration::from_secs(number);
        File::open(path).unwrap().set_modified(at).unwrap();
    }
    store
}

fn layers(store: &ImageStore) -> Vec<String> {
    let entries = read_directory(&store.directory.join(LAYERS)).unwrap();
    let names = entries
        .iter()
        .map(|it| it.file_name().into_string().unwrap());
    Vec::from_iter(BTreeSet::from_iter(names))
}

#[test]
fn reservation_evicts_the_least_recently_used_image_first() {
    let temp = temp_dir("images");
    let store = store(temp.path(), &[&["a", "b"], &["b", "c"], &["d"]]);
    assert!(!store.evict(16, 0).unwrap());
    let mut first = Reservation::new(&store);
    first.grow_to(3).unwrap();
    assert_eq!(layers(&store), ["b", "c", "d"]);
    // Concurrent pulls add up.
    Reservation::new(&store).grow_to(3).unwrap();
    assert_eq!(layers(&store), ["d"]);
    drop(first);
    assert_eq!(store.state.lock().reserved_bytes, 0);
    // A full disk evicts even below the limit.
    assert!(store.evict(16, u64::MAX).unwrap());
}

#[test]
fn image_of_a_resumed_task_is_never_evicted() {
    let temp = temp_dir("images");
    let store = store(temp.path(), &[&["a", "b"], &["b", "c"]]);
    let task = temp.path();
    let root = r#"{"image": {"layers": ["a", "b"]}}"#;
    fs::write(task.join(paths::ROOT), root).unwrap();
    store.resume(task);
    store.evict(0, 0).unwrap();
    assert_eq!(layers(&store), ["a", "b"]);
    assert!(store.find("1", task).is_some());
    store.release(task);
    // A lookup that finishes after the release does not renew the lease.
    assert!(store.find("1", task).is_some());
    store.evict(0, 0).unwrap();
    assert_eq!(layers(&store), [""; 0]);
}

#[test]
fn recovery_deletes_temporary_directories() {
    let temp = temp_dir("images");
    let store = store(temp.path(), &[&["a", "b"]]);
    fs::rename(store.layer_path("a"), store.temporary_path(LAYERS)).unwrap();
    let staging = store.create_temporary().unwrap();
    drop(store.recover());
    assert_eq!(layers(&store), ["b"]);
    assert!(!staging.exists());
    assert!(store.find("1", Path::new("/task")).is_none());
}
