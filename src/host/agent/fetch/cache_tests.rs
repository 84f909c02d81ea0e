//! Tests of the fetch cache: request sharing, eviction, and that only complete files are returned.

use super::cache::{Cache, Key, Lookup};
use super::tests::{Scratch, tar, uri};
use super::{FetchJob, fetch};
use crate::fetch::error::Cause;
use crate::fetch::extract::Guard;
use aurora_protocol::order::Uri;
use flate2::Compression;
use flate2::write::GzEncoder;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Barrier};
use std::thread;
use tar::EntryType;

const GOOD: &str = "HTTP/1.1 200 OK\r\nContent-Length: 4\r\nConnection: close\r\n\r\ngood";
const AGENT: &str = "agent";

struct NoLimits;

impl Guard for NoLimits {
    fn check(&mut self, _bytes: u64) -> Result<(), Cause> {
        Ok(())
    }
}

/// Creates a temporary directory with a cache of this size.
fn setup(bytes: u64) -> (Scratch, Arc<Cache>) {
    let scratch = Scratch::new();
    let cache = Cache::open(&scratch.0.path().join("cache"), AGENT, bytes).unwrap();
    (scratch, Arc::new(cache))
}

fn cached(value: &str) -> Uri {
    Uri {
        is_cached: true,
        ..uri(value)
    }
}

/// Returns a job with its own sandbox.
fn job(scratch: &Scratch, cache: &Arc<Cache>, name: &str, value: &str) -> FetchJob {
    FetchJob {
        sandbox: scratch.0.path().join(name),
        cache: Some(cache.clone()),
        ..scratch.job(vec![cached(value)])
    }
}

/// Fetches into a new sandbox and reads `file` there.
fn get(scratch: &Scratch, cache: &Arc<Cache>, value: &str, file: &str) -> String {
    let job = job(scratch, cache, "sandbox", value);
    fetch(&job).unwrap();
    fs::read_to_string(job.sandbox.join(file)).unwrap()
}

/// Returns the number of cached files and their total size.
fn kept(scratch: &Scratch) -> (usize, u64) {
    let files = fs::read_dir(scratch.0.path().join("cache").join(AGENT)).unwrap();
    let sizes: Vec<u64> = files
        .map(|it| it.unwrap().metadata().unwrap().len())
        .collect();
    (sizes.len(), sizes.iter().sum())
}

fn read_request(stream: &mut TcpStream) {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).unwrap();
        request.push(byte[0]);
    }
}

/// Starts a server that calls the handler with each request's number. Also returns the request counter.
fn serve(response: impl Fn(usize, &mut TcpStream) + Send + 'static) -> (String, Arc<AtomicUsize>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    let count = Arc::new(AtomicUsize::new(0));
    let requests = count.clone();
    thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = stream.unwrap();
            read_request(&mut stream);
            response(requests.fetch_add(1, Ordering::SeqCst), &mut stream);
        }
    });
    (format!("http://127.0.0.1:{port}/file"), count)
}

#[test]
fn file_is_fetched_once_per_user_and_not_revalidated() {
    let (scratch, cache) = setup(1 << 20);
    let (value, requests) = serve(|_, stream| stream.write_all(GOOD.as_bytes()).unwrap());
    for _ in 0..3 {
        assert_eq!(get(&scratch, &cache, &value, "file"), "good");
    }
    assert_eq!(requests.load(Ordering::SeqCst), 1);
    let mode = fs::metadata(scratch.0.path().join("sandbox/file")).unwrap();
    assert_eq!(mode.permissions().mode() & 0o7777, 0o644);
    let mut other = job(&scratch, &cache, "other", &value);
    other.identity.user = "other".to_owned();
    fetch(&other).unwrap();
    assert_eq!(requests.load(Ordering::SeqCst), 2);
    // An uncached URI always reaches the server.
    fetch(&scratch.job(vec![uri(&value)])).unwrap();
    assert_eq!(requests.load(Ordering::SeqCst), 3);
    assert_eq!(kept(&scratch), (2, 8));
}

#[test]
fn cache_does_not_bypass_file_permissions() {
    let (scratch, cache) = setup(1 << 20);
    let secret = scratch.put("secret", b"1");
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).unwrap();
    assert_eq!(get(&scratch, &cache, &secret, "secret"), "1");
    let mut other_user = job(&scratch, &cache, "other", &secret);
    other_user.identity.uid += 70_000;
    other_user.identity.gid += 70_000;
    other_user.identity.is_switched = true;
    // Even for a user with the same name.
    let error = fetch(&other_user).unwrap_err().to_string();
    assert!(error.contains("permission denied for"), "{error}");
}

#[test]
fn concurrent_requests_share_one_fetch() {
    const ALL: usize = 8;
    let (scratch, cache) = setup(1 << 20);
    let barrier = Arc::new(Barrier::new(ALL + 1));
    let requested = barrier.clone();
    let (value, requests) = serve(move |number, stream| {
        let (head, rest) = GOOD.split_at(GOOD.len() - 2);
        stream.write_all(head.as_bytes()).unwrap();
        if number == 0 {
            requested.wait();
        }
        stream.write_all(rest.as_bytes()).unwrap();
    });
    thread::scope(|scope| {
        for n in 0..ALL {
            let job = job(&scratch, &cache, &format!("s{n}"), &value);
            let barrier = barrier.clone();
            scope.spawn(move || {
                let waiting = thread::spawn(move || barrier.wait());
                fetch(&job).unwrap();
                let read = fs::read_to_string(job.sandbox.join("file")).unwrap();
                assert_eq!(read, "good");
                waiting.join().unwrap();
            });
        }
    });
    assert_eq!(requests.load(Ordering::SeqCst), 1);
}

#[test]
fn partial_download_is_not_cached_and_is_retried() {
    let (scratch, cache) = setup(1 << 20);
    let (value, requests) = serve(|number, stream| {
        let response = match number {
            0 => "HTTP/1.1 200 OK\r\nContent-Length: 4\r\nConnection: close\r\n\r\nba",
            1 => "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\nbad\r\n",
            _ => "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n4\r\ngood\r\n0\r\n\r\n",
        };
        stream.write_all(response.as_bytes()).unwrap();
    });
    for _ in 0..2 {
        assert_eq!(get(&scratch, &cache, &value, "file"), "good");
    }
    assert_eq!(requests.load(Ordering::SeqCst), 3);
    assert_eq!(kept(&scratch), (1, 4));
}

#[test]
fn response_without_length_is_used_but_not_cached() {
    let (scratch, cache) = setup(1 << 20);
    let (value, requests) =
        serve(|_, stream| stream.write_all(b"HTTP/1.0 200 OK\r\n\r\ngood").unwrap());
    for requested in 1..3 {
        assert_eq!(get(&scratch, &cache, &value, "file"), "good");
        assert_eq!(requests.load(Ordering::SeqCst), requested);
    }
    assert_eq!(kept(&scratch), (0, 0));
}

#[test]
fn waiter_takes_over_when_fetching_task_is_killed() {
    let (scratch, cache) = setup(1 << 20);
    let first = job(&scratch, &cache, "first", "");
    let killed = first.is_cancelled.clone();
    let (value, requests) = serve(move |number, stream| {
        if number == 0 {
            stream
                .write_all(&GOOD.as_bytes()[..GOOD.len() - 1])
                .unwrap();
            killed.store(true, Ordering::SeqCst);
        }
        // The remaining bytes of the first response wake the reader, which then sees the cancellation.
        stream.write_all(GOOD.as_bytes()).unwrap_or_default();
    });
    let first = FetchJob {
        uris: vec![cached(&value)],
        ..first
    };
    let fetched = fetch(&first).map_err(|error| error.to_string());
    assert!(fetched.unwrap_err().contains("was killed"));
    assert_eq!(kept(&scratch), (0, 0));
    assert_eq!(get(&scratch, &cache, &value, "file"), "good");
    assert_eq!(requests.load(Ordering::SeqCst), 2);
}

#[test]
fn killed_task_stops_waiting() {
    let (scratch, cache) = setup(1 << 20);
    let job = job(&scratch, &cache, "sandbox", "http://127.0.0.1:9/never");
    let key = Key::new(&job.identity, "http://127.0.0.1:9/never");
    let Lookup::Missing(_arrival) = cache.find(&key, &mut NoLimits).unwrap() else {
        panic!("expected a cache miss");
    };
    job.is_cancelled.store(true, Ordering::SeqCst);
    assert!(fetch(&job).unwrap_err().to_string().contains("was killed"));
}

#[test]
fn lru_eviction_enforces_the_limit() {
    let (scratch, cache) = setup(10);
    let file = |name: &str| scratch.put(name, b"old!");
    let (a, b, c) = (file("a"), file("b"), file("c"));
    assert_eq!(get(&scratch, &cache, &a, "a"), "old!");
    assert_eq!(get(&scratch, &cache, &b, "b"), "old!");
    // Use `a` again, so that `b` is the least recently used.
    assert_eq!(get(&scratch, &cache, &a, "a"), "old!");
    assert_eq!(get(&scratch, &cache, &c, "c"), "old!");
    assert_eq!(kept(&scratch), (2, 8));
    for name in ["a", "b", "c"] {
        scratch.put(name, b"new!");
    }
    assert_eq!(get(&scratch, &cache, &a, "a"), "old!");
    assert_eq!(get(&scratch, &cache, &c, "c"), "old!");
    assert_eq!(get(&scratch, &cache, &b, "b"), "new!");
    assert_eq!(kept(&scratch), (2, 8));
    // A file that can never fit evicts nothing.
    let big = scratch.put("big", b"more than ten bytes");
    assert_eq!(get(&scratch, &cache, &big, "big"), "more than ten bytes");
    assert_eq!(kept(&scratch), (2, 8));
    assert_eq!(cache.remove_unused(), 8);
    assert_eq!(kept(&scratch), (0, 0));
}

#[test]
fn leased_file_is_kept_and_new_file_bypasses_full_cache() {
    let (scratch, cache) = setup(10);
    let (a, b) = (scratch.put("a", b"first"), scratch.put("b", b"second"));
    assert_eq!(get(&scratch, &cache, &a, "a"), "first");
    let key = Key::new(&scratch.job(Vec::new()).identity, &a);
    let Lookup::Hit(lease) = cache.find(&key, &mut NoLimits).unwrap() else {
        panic!("expected a cache hit");
    };
    assert_eq!(get(&scratch, &cache, &b, "b"), "second");
    assert_eq!((kept(&scratch), cache.remove_unused()), ((1, 5), 0));
    drop(lease);
    assert_eq!(get(&scratch, &cache, &b, "b"), "second");
    assert_eq!(kept(&scratch), (1, 6));
    // A chunked response has no length in advance.
    let (value, requests) = serve(|_, stream| {
        let response = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n6\r\nlonger\r\n8\r\n than it\r\n0\r\n\r\n";
        stream.write_all(response.as_bytes()).unwrap();
    });
    assert_eq!(get(&scratch, &cache, &value, "file"), "longer than it");
    assert_eq!(requests.load(Ordering::SeqCst), 2);
}

#[test]
fn disk_limit_of_one_task_does_not_affect_others() {
    let (scratch, cache) = setup(8 << 20);
    let big = scratch.put("big", &vec![b'x'; 2 << 20]);
    let mut small = job(&scratch, &cache, "small", &big);
    let error = fetch(&small).unwrap_err().to_string();
    assert!(error.contains("larger than the 1 MiB"), "{error}");
    assert_eq!(kept(&scratch), (0, 0));
    small.disk_mb = 3;
    fetch(&small).unwrap();
    assert_eq!(kept(&scratch), (1, 2 << 20));
    small.disk_mb = 1;
    assert!(fetch(&small).is_err());
}

#[test]
fn cached_archive_is_not_copied_into_the_sandbox() {
    let (scratch, cache) = setup(1 << 20);
    let archive = tar(&[("run", EntryType::Regular, "x")]);
    let archive = scratch.put("a.tar", &archive);
    let mut packed = GzEncoder::new(Vec::new(), Compression::fast());
    packed.write_all(b"x").unwrap();
    let packed = scratch.put("run.gz", &packed.finish().unwrap());
    for value in [&archive, &packed, &archive, &packed] {
        assert_eq!(get(&scratch, &cache, value, "run"), "x");
        assert_eq!(fs::read_dir(scratch.sandbox()).unwrap().count(), 1);
    }
    let whole = job(&scratch, &cache, "whole", &archive);
    let whole = FetchJob {
        uris: vec![Uri {
            extract: false,
            ..cached(&archive)
        }],
        ..whole
    };
    fetch(&whole).unwrap();
    let read = fs::read(whole.sandbox.join("a.tar")).unwrap();
    assert_eq!(read, fs::read(&archive).unwrap());
}

#[test]
fn truncated_or_deleted_cache_file_is_fetched_again() {
    let (scratch, cache) = setup(1 << 20);
    let path = scratch.put("a", b"whole");
    let the_one = || {
        let mut files = fs::read_dir(scratch.0.path().join("cache").join(AGENT)).unwrap();
        files.next().unwrap().unwrap().path()
    };
    assert_eq!(get(&scratch, &cache, &path, "a"), "whole");
    fs::write(the_one(), "wh").unwrap();
    assert_eq!(get(&scratch, &cache, &path, "a"), "whole");
    fs::remove_file(the_one()).unwrap();
    assert_eq!(get(&scratch, &cache, &path, "a"), "whole");
    // Without the cache directory, fetches bypass the cache.
    fs::remove_dir_all(scratch.0.path().join("cache")).unwrap();
    assert_eq!(get(&scratch, &cache, &path, "a"), "whole");
}

#[test]
fn new_agent_empties_only_its_own_cache() {
    let (scratch, cache) = setup(1 << 20);
    let path = scratch.put("a", b"old");
    assert_eq!(get(&scratch, &cache, &path, "a"), "old");
    let directory = scratch.0.path().join("cache");
    fs::write(directory.join("other"), "").unwrap();
    drop(cache);
    let cache = Arc::new(Cache::open(&directory, AGENT, 1 << 20).unwrap());
    assert_eq!(kept(&scratch), (0, 0));
    assert!(directory.join("other").exists());
    scratch.put("a", b"new");
    assert_eq!(get(&scratch, &cache, &path, "a"), "new");
}

#[test]
fn world_writable_directory_is_rejected() {
    let scratch = Scratch::new();
    let mode = |mode| {
        fs::set_permissions(scratch.0.path(), fs::Permissions::from_mode(mode)).unwrap();
    };
    mode(0o777);
    let error = Cache::open(scratch.0.path(), AGENT, 1).unwrap_err();
    assert!(error.to_string().contains("other users"), "{error}");
    // The sticky bit, as on /tmp, prevents users from removing each other's files.
    mode(0o1777);
    let outside = scratch.put("outside", b"1");
    symlink(
        Path::new(&outside).parent().unwrap(),
        scratch.0.path().join(AGENT),
    )
    .unwrap();
    Cache::open(scratch.0.path(), AGENT, 1).unwrap();
    assert!(Path::new(&outside).exists());
    assert!(!scratch.0.path().join(AGENT).is_symlink());
}

#[test]
fn file_is_fresh_until_it_is_modified() {
    let (scratch, cache) = setup(100);
    let key = Key::new(&scratch.job(Vec::new()).identity, "a");
    let Ok(Lookup::Missing(mut entry)) = cache.find(&key, &mut NoLimits) else {
        panic!("the cache is not empty");
    };
    entry.write(b"good").unwrap();
    let lease = entry.finish().unwrap();
    assert!(lease.is_fresh());
    lease.file.set_modified(std::time::UNIX_EPOCH).unwrap();
    assert!(!lease.is_fresh());
}
