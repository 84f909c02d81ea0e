//! Three schedulers under load, connected through a proxy that drops and delays their connections. No acknowledged
//! change is lost, and no scheduler leads without a quorum.
//!
//! The schedulers listen on 127.0.1.1 and connect to the proxy on 127.0.0.1. The kernel's socket tables identify the
//! scheduler that opened a connection.

use super::chaos::{Job, Stopping, load, retry_all_requests, verify_final_state};
use super::failover::{Ensemble, start_steady_job, status};
use aurora_base::rng::Rng;
use aurora_harness::world::wait;
use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

const SIZE: usize = 3;
const REAL_IP: &str = "127.0.1.1";

/// The state of the link from one scheduler to another.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Link {
    /// Traffic is forwarded.
    Open,
    /// Traffic is delayed.
    Slow(Duration),
    /// Traffic is held back while the connection stays open.
    Silent,
    /// Connections are closed, and new ones are rejected.
    Closed,
}

/// The PID of each scheduler, and the links between them, indexed by `from * SIZE + to`.
#[derive(Debug)]
struct Wiring {
    pids: Mutex<[u32; SIZE]>,
    links: Mutex<[Link; SIZE * SIZE]>,
    is_over: AtomicBool,
}

impl Wiring {
    fn link(&self, from: usize, to: usize) -> Link {
        self.links.lock().unwrap()[from * SIZE + to]
    }

    fn set(&self, from: usize, to: usize, link: Link) {
        self.links.lock().unwrap()[from * SIZE + to] = link;
    }

    /// Sets the links between one scheduler and all others, in both directions.
    fn set_around(&self, one: usize, link: Link) {
        for other in (0..SIZE).filter(|other| *other != one) {
            self.set(one, other, link);
            self.set(other, one, link);
        }
    }

    fn heal(&self) {
        *self.links.lock().unwrap() = [Link::Open; SIZE * SIZE];
    }

    fn record_pids(&self, ensemble: &Ensemble) {
        let ids = ensemble.members.iter();
        let ids = ids.map(|m| m.child.as_ref().map_or(0, std::process::Child::id));
        let ids: Vec<u32> = ids.collect();
        *self.pids.lock().unwrap() = ids.try_into().unwrap();
    }

    /// Returns the scheduler that opened `stream`, if any.
    fn dialer(&self, stream: &TcpStream) -> Option<usize> {
        let port = stream.peer_addr().ok()?.port();
        let wanted = format!("0100007F:{port:04X}");
        let table = fs::read_to_string("/proc/net/tcp").ok()?;
        let inode = table.lines().find_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            (fields.get(1) == Some(&wanted.as_str())).then(|| fields.get(9).copied())?
        })?;
        let socket = format!("socket:[{inode}]");
        let pids = *self.pids.lock().unwrap();
        pids.iter().position(|pid| {
            let files = fs::read_dir(format!("/proc/{pid}/fd"))
                .into_iter()
                .flatten();
            let mut names = files.filter_map(|f| fs::read_link(f.ok()?.path()).ok());
            names.any(|name| name.as_os_str() == socket.as_str())
        })
    }
}

/// Listens on the address at which peers connect to `to`.
fn serve(wiring: &Arc<Wiring>, to: usize, port: u16) {
    let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
    listener.set_nonblocking(true).unwrap();
    let wiring = Arc::clone(wiring);
    std::thread::spawn(move || {
        while !wiring.is_over.load(Ordering::Relaxed) {
            let Ok((near, _)) = listener.accept() else {
                std::thread::sleep(Duration::from_millis(2));
                continue;
            };
            near.set_nonblocking(false).unwrap();
            // Drop connections from an unknown or exited process. A scheduler reconnects.
            let Some(from) = wiring.dialer(&near) else {
                continue;
            };
            let wiring = Arc::clone(&wiring);
            std::thread::spawn(move || connect(&wiring, from, to, near, port));
        }
    });
}

fn connect(wiring: &Arc<Wiring>, from: usize, to: usize, near: TcpStream, port: u16) {
    let Ok(far) = TcpStream::connect((REAL_IP, port)) else {
        return;
    };
    let (Ok(near_too), Ok(far_too)) = (near.try_clone(), far.try_clone()) else {
        return;
    };
    let back = Arc::clone(wiring);
    std::thread::spawn(move || pump(&back, to, from, far_too, near_too));
    pump(wiring, from, to, near, far);
}

/// Copies one direction as its link allows, until either side or the test ends.
fn pump(wiring: &Wiring, from: usize, to: usize, mut source: TcpStream, mut sink: TcpStream) {
    drop(source.set_nodelay(true));
    drop(sink.set_nodelay(true));
    drop(source.set_read_timeout(Some(Duration::from_millis(20))));
    let mut buffer = vec![0; 64 << 10];
    while !wiring.is_over.load(Ordering::Relaxed) {
        match wiring.link(from, to) {
            Link::Open => {}
            Link::Slow(delay) => std::thread::sleep(delay),
            Link::Silent => {
                std::thread::sleep(Duration::from_millis(5));
                continue;
            }
            Link::Closed => break,
        }
        match source.read(&mut buffer) {
            Ok(0) => break,
            Ok(read) => {
                // The link may have been blocked since these bytes were read.
                while wiring.link(from, to) == Link::Silent
                    && !wiring.is_over.load(Ordering::Relaxed)
                {
                    std::thread::sleep(Duration::from_millis(5));
                }
                if sink.write_all(&buffer[..read]).is_err() {
                    break;
                }
            }
            Err(error) if is_late(&error) => {}
            Err(_) => break,
        }
    }
    drop(source.shutdown(Shutdown::Both));
    drop(sink.shutdown(Shutdown::Both));
}

fn is_late(error: &std::io::Error) -> bool {
    use std::io::ErrorKind as K;
    [K::WouldBlock, K::TimedOut, K::Interrupted].contains(&error.kind())
}

/// Stops the proxy on drop.
struct ProxyGuard(Arc<Wiring>);

impl Drop for ProxyGuard {
    fn drop(&mut self) {
        self.0.is_over.store(true, Ordering::Relaxed);
    }
}

fn wired(name: &str) -> (Ensemble, ProxyGuard) {
    let mut ensemble = Ensemble::new(name);
    ensemble.peer_ip = REAL_IP;
    let wiring = Arc::new(Wiring {
        pids: Mutex::new([0; SIZE]),
        links: Mutex::new([Link::Open; SIZE * SIZE]),
        is_over: AtomicBool::new(false),
    });
    for (index, member) in ensemble.members.iter().enumerate() {
        serve(&wiring, index, member.peer);
    }
    ensemble.start_all();
    wiring.record_pids(&ensemble);
    (ensemble, ProxyGuard(wiring))
}

/// Waits for a leader other than the partitioned scheduler.
fn wait_for_another(ensemble: &Ensemble, cut_off: usize) {
    wait("another leader", || {
        (0..SIZE).any(|at| {
            at != cut_off && status(ensemble.members[at].http, "/leaderhealth") == Some(200)
        })
    });
}

/// Waits until all schedulers agree on one leader.
fn wait_for_one(ensemble: &Ensemble) {
    wait("one leader and two followers", || {
        let mut seen: Vec<Option<u16>> = Vec::new();
        for member in &ensemble.members {
            seen.push(status(member.http, "/leaderhealth"));
        }
        seen.sort_unstable();
        seen == [Some(200), Some(503), Some(503)] && ensemble.all_vote()
    });
}

fn inject_fault(ensemble: &Ensemble, wiring: &Wiring, leader: usize, kind: usize) {
    let http = ensemble.members[leader].http;
    match kind {
        // The leader is partitioned without any connection error.
        0 => {
            wiring.set_around(leader, Link::Silent);
            wait_for_another(ensemble, leader);
            wait("the partitioned leader to step down", || {
                status(http, "/leaderhealth") != Some(200)
            });
        }
        // All connections of the leader are closed, and it cannot reconnect.
        1 => {
            wiring.set_around(leader, Link::Closed);
            wait_for_another(ensemble, leader);
        }
        // One-way partition: the leader can send but not receive.
        2 => {
            for other in (0..SIZE).filter(|other| *other != leader) {
                wiring.set(other, leader, Link::Silent);
            }
            wait_for_another(ensemble, leader);
        }
        // One follower is partitioned, which does not affect the others.
        3 => {
            let follower = (leader + 1) % SIZE;
            wiring.set_around(follower, Link::Silent);
            std::thread::sleep(Duration::from_millis(1_500));
        }
        // All links have high latency.
        _ => {
            for one in 0..SIZE {
                wiring.set_around(one, Link::Slow(Duration::from_millis(15)));
            }
            std::thread::sleep(Duration::from_millis(1_500));
        }
    }
}

fn rounds() -> usize {
    match std::env::var("AURORA_LONG").as_deref() {
        Ok("1") => 50,
        Ok(_) | Err(_) => 5,
    }
}

fn round(ensemble: &Ensemble, wiring: &Wiring, record_file: &Path, round: usize) -> Vec<Job> {
    let leader = ensemble.wait_for_leader();
    let stop = AtomicBool::new(false);
    let view = ensemble.world.view();
    let mut rng = Rng::from_seed(round as u64);
    std::thread::scope(|scope| {
        let (view, stop) = (&view, &stop);
        let stopping = Stopping(stop);
        let loader = scope.spawn(move || load(view, record_file, 1_000 + round, stop));
        std::thread::sleep(rng.duration(Duration::from_millis(50), Duration::from_millis(300)));
        inject_fault(ensemble, wiring, leader, round % 5);
        std::thread::sleep(Duration::from_millis(300));
        wiring.heal();
        wait_for_one(ensemble);
        drop(stopping);
        loader.join().unwrap()
    })
}

#[test]
fn partitions_lose_no_changes_and_leader_requires_quorum() {
    let (ensemble, over) = wired("links");
    let record_file = ensemble.world.path("judge");
    wait_for_one(&ensemble);
    let before = start_steady_job(&ensemble, &record_file);
    let mut jobs: Vec<Job> = Vec::new();
    for number in 0..rounds() {
        jobs.extend(round(&ensemble, &over.0, &record_file, number));
    }
    println!("{} jobs in {} rounds", jobs.len() + 1, rounds());
    verify_final_state(&ensemble.world, &record_file, &jobs, &before);
    retry_all_requests(&ensemble.world, &jobs);
    verify_final_state(&ensemble.world, &record_file, &jobs, &before);
}
