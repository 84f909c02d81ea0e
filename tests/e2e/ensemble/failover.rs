//! Three schedulers and an agent under load, while leaders are killed, suspended, shut down and lose their disks. No
//! acknowledged change is lost, nothing runs twice, and no task is affected.

use super::chaos::{
    Job, Stopping, call_with_retries, load, read_record, retry_all_requests, service_line,
    steady_tasks, verify_final_state,
};
use aurora_base::rng::Rng;
use aurora_harness::job::{create, status_of};
use aurora_harness::world::{AURORA, World, exchange, free_ports, now, text, wait};
use aurora_thrift::api::ScheduleStatus;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

const SIZE: usize = 3;

pub(crate) struct Member {
    pub http: u16,
    pub peer: u16,
    /// The peer list (the flag is omitted if it is empty) and the quorum size.
    pub named: Vec<usize>,
    pub quorum: u32,
    /// The agent key file, if it differs from that of the other members.
    pub agents_key: Option<PathBuf>,
    /// The binary to start.
    pub program: PathBuf,
    pub child: Option<Child>,
}

/// The schedulers and their test environment.
pub(crate) struct Ensemble {
    pub world: World,
    pub members: Vec<Member>,
    /// Flags of every scheduler.
    pub flags: Vec<String>,
    /// The address that the schedulers listen on. Their peers connect to 127.0.0.1.
    pub peer_ip: &'static str,
}

impl Ensemble {
    /// Creates an ensemble with initialized logs, without starting it.
    pub(crate) fn new(name: &str) -> Self {
        let ensemble = Self::of(name, &free_ports::<{ 2 * SIZE }>());
        for index in 0..SIZE {
            ensemble.initialize(index);
        }
        ensemble
    }

    /// Creates an ensemble with two ports per member, without initializing or starting it.
    pub(crate) fn of(name: &str, ports: &[u16]) -> Self {
        let mut world = World::uninitialized(name);
        let size = ports.len() / 2;
        let members: Vec<Member> = ports
            .chunks(2)
            .map(|pair| Member {
                http: pair[0],
                peer: pair[1],
                named: (0..size).collect(),
                quorum: u32::try_from(size).unwrap() / 2 + 1,
                agents_key: None,
                program: AURORA.into(),
                child: None,
            })
            .collect();
        world.http_ports = members.iter().map(|m| m.http).collect();
        Self {
            world,
            members,
            flags: Vec::new(),
            peer_ip: "127.0.0.1",
        }
    }

    pub(crate) fn initialize(&self, index: usize) {
        let path = format!("--path={}", self.disk(index).display());
        let out = self.world.log_tool(&["initialize", &path]);
        assert!(out.status.success(), "initialize: {}", text(&out));
    }

    pub(crate) fn disk(&self, index: usize) -> PathBuf {
        self.world.path(&format!("db{index}"))
    }

    /// Returns the peer port of a member.
    pub(crate) fn peer(&self, index: usize) -> u16 {
        self.members[index].peer
    }

    /// Returns the address by which peers and tools refer to a member.
    pub(crate) fn address(&self, index: usize) -> String {
        format!("127.0.0.1:{}", self.members[index].peer)
    }

    pub(crate) fn start(&mut self, index: usize) {
        assert!(
            self.members[index].child.is_none(),
            "the scheduler is already running"
        );
        let member = &self.members[index];
        let mut args = self.world.scheduler_args();
        let peers: Vec<String> = member.named.iter().map(|at| self.address(*at)).collect();
        let mut own = vec![
            ("-http_port", member.http.to_string()),
            ("-peer_port", member.peer.to_string()),
            ("-peer_ip", self.peer_ip.to_owned()),
            (
                "-native_log_file_path",
                self.disk(index).display().to_string(),
            ),
            ("-native_log_quorum_size", member.quorum.to_string()),
        ];
        if !peers.is_empty() {
            own.push(("-native_log_peers", peers.join(",")));
        }
        if let Some(key) = &member.agents_key {
            own.push(("-agent_key_file", key.display().to_string()));
        }
        args.retain(|arg| {
            own.iter()
                .all(|(name, _)| !arg.starts_with(&format!("{name}=")))
        });
        args.extend(own.iter().map(|(name, value)| format!("{name}={value}")));
        args.extend(self.flags.iter().cloned());
        let name = format!("scheduler{index}");
        let child = self.world.spawn(&member.program, &name, &args);
        self.members[index].child = Some(child);
    }

    pub(crate) fn start_all(&mut self) {
        for index in 0..SIZE {
            self.start(index);
        }
        self.start_agent();
    }

    /// Starts an agent that is configured with all schedulers.
    pub(crate) fn start_agent(&mut self) {
        let peers = self.members.iter();
        let peers = peers.map(|m| format!("{}:{}", self.peer_ip, m.peer));
        let scheduler = format!("-scheduler={}", peers.collect::<Vec<_>>().join(","));
        let mut args = self.world.agent_args();
        args.retain(|arg| !arg.starts_with("-scheduler="));
        self.world.start_agent_as({
            args.push(scheduler);
            args
        });
    }

    /// Returns the scheduler that reports itself as the leader.
    pub(crate) fn leader(&self) -> Option<usize> {
        let leads = |m: &Member| m.child.is_some() && status(m.http, "/leaderhealth") == Some(200);
        self.members.iter().position(leads)
    }

    pub(crate) fn wait_for_leader(&self) -> usize {
        let mut leader = None;
        wait("a leader", || {
            leader = self.leader();
            leader.is_some()
        });
        leader.unwrap()
    }

    /// Kills a scheduler and waits for it to exit.
    pub(crate) fn kill(&mut self, index: usize) {
        if let Some(mut child) = self.members[index].child.take() {
            child.kill().unwrap();
            child.wait().unwrap();
        }
    }

    pub(crate) fn signal(&self, index: usize, signal: Signal) {
        let child = self.members[index].child.as_ref().unwrap();
        kill(Pid::from_raw(i32::try_from(child.id()).unwrap()), signal).unwrap();
    }

    /// Waits for a scheduler to exit and returns its exit status.
    pub(crate) fn join(&mut self, index: usize) -> i32 {
        let mut child = self.members[index].child.take().unwrap();
        wait("the scheduler to exit", || {
            child.try_wait().unwrap().is_some()
        });
        child.wait().unwrap().code().unwrap_or(-1)
    }

    /// Whether every scheduler is a reachable voter, so that the ensemble tolerates another disk loss.
    pub(crate) fn all_vote(&self) -> bool {
        self.votes(SIZE)
    }

    /// Whether the ensemble has `size` members, all of them reachable voters.
    pub(crate) fn votes(&self, size: usize) -> bool {
        let Some(leader) = self.leader() else {
            return false;
        };
        // Bypass any proxy between the members.
        let peer = format!("--peer={}:{}", self.peer_ip, self.members[leader].peer);
        let key = format!("--key={}", self.world.path("replica.key").display());
        let report = text(&self.world.log_tool(&["status", &peer, &key]));
        let rows: Vec<Vec<&str>> = report
            .lines()
            .map(|line| line.split_whitespace().collect())
            .filter(|row: &Vec<&str>| row.first().is_some_and(|at| at.starts_with("127.0.0.1:")))
            .collect();
        // A dead member is listed with its last known state, in which it voted.
        let is_there = |row: &Vec<&str>| !row.contains(&"disconnected,") && !row.contains(&"never");
        let votes = |row: &Vec<&str>| {
            matches!(row.get(2), Some(&"leader" | &"follower"))
                && row.get(3) == Some(&"VOTING")
                && is_there(row)
        };
        rows.len() == size && rows.iter().all(votes)
    }
}

impl Drop for Ensemble {
    fn drop(&mut self) {
        for index in 0..self.members.len() {
            self.kill(index);
        }
        if std::thread::panicking() {
            for index in 0..self.members.len() {
                let log = fs::read_to_string(self.world.path(&format!("scheduler{index}.log")));
                let log = log.unwrap_or_default();
                let lines: Vec<&str> = log.lines().collect();
                println!("-- the end of scheduler{index}.log:");
                for line in &lines[lines.len().saturating_sub(40)..] {
                    println!("{line}");
                }
            }
        }
    }
}

pub(crate) fn page(port: u16, path: &str) -> Option<String> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    let (_, _, body) = exchange(port, request.as_bytes()).ok()?;
    Some(String::from_utf8_lossy(&body).into_owned())
}

pub(crate) fn status(port: u16, path: &str) -> Option<u16> {
    let request = format!("GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    exchange(port, request.as_bytes())
        .ok()
        .map(|(status, _, _)| status)
}

/// Four of every six rounds kill the leader with SIGKILL: 20 times, or 100 in the long mode.
fn rounds() -> usize {
    match std::env::var("AURORA_LONG").as_deref() {
        Ok("1") => 150,
        Ok(_) | Err(_) => 30,
    }
}

/// Creates the job `steady`, whose tasks must be unaffected by all faults.
pub(crate) fn start_steady_job(ensemble: &Ensemble, record_file: &Path) -> super::chaos::Lines {
    let world = &ensemble.world;
    call_with_retries(
        world,
        &create("steady", 5, true, &service_line(record_file)),
        "steady",
    );
    wait("the steady tasks", || {
        let running = |t: &&_| status_of(t) == ScheduleStatus::Running;
        steady_tasks(world).is_some_and(|t| t.iter().filter(running).count() == 5)
            && read_record(record_file).0.len() == 5
    });
    read_record(record_file).0
}

/// Injects one fault into the leader.
fn inject_fault(ensemble: &mut Ensemble, leader: usize, kind: usize, rng: &mut Rng) {
    match kind {
        // Graceful shutdown, with a leadership transfer.
        0 => {
            ensemble.signal(leader, Signal::SIGTERM);
            assert_eq!(ensemble.join(leader), 0);
            ensemble.start(leader);
        }
        // Suspended for longer than the election timeout. It must not act as the leader when it resumes.
        1 => {
            ensemble.signal(leader, Signal::SIGSTOP);
            std::thread::sleep(rng.duration(Duration::from_millis(800), Duration::from_secs(2)));
            ensemble.signal(leader, Signal::SIGCONT);
        }
        // Disk loss. The replica rejoins automatically as a new incarnation.
        2 => {
            ensemble.kill(leader);
            fs::remove_dir_all(ensemble.disk(leader)).unwrap();
            ensemble.start(leader);
            wait("all replicas to vote again", || ensemble.all_vote());
        }
        _ => {
            ensemble.kill(leader);
            std::thread::sleep(rng.duration(Duration::ZERO, Duration::from_millis(300)));
            ensemble.start(leader);
        }
    }
}

#[test]
fn leader_faults_lose_no_changes_or_tasks() {
    let mut ensemble = Ensemble::new("ensemble");
    let record_file = ensemble.world.path("judge");
    ensemble.start_all();
    ensemble.wait_for_leader();
    let before = start_steady_job(&ensemble, &record_file);

    let mut jobs: Vec<Job> = Vec::new();
    let mut rng = Rng::from_seed(7);
    for round in 0..rounds() {
        let leader = ensemble.wait_for_leader();
        let stop = AtomicBool::new(false);
        let view = ensemble.world.view();
        jobs.extend(std::thread::scope(|scope| {
            let (view, record_file, stop) = (&view, &record_file, &stop);
            let stopping = Stopping(stop);
            let loader = scope.spawn(move || load(view, record_file, round, stop));
            std::thread::sleep(rng.duration(Duration::from_millis(50), Duration::from_millis(400)));
            inject_fault(&mut ensemble, leader, round % 6, &mut rng);
            ensemble.wait_for_leader();
            std::thread::sleep(Duration::from_millis(200));
            drop(stopping);
            loader.join().unwrap()
        }));
    }
    println!("{} jobs in {} rounds", jobs.len() + 1, rounds());
    ensemble.wait_for_leader();
    wait("all replicas to vote", || ensemble.all_vote());
    verify_final_state(&ensemble.world, &record_file, &jobs, &before);
    retry_all_requests(&ensemble.world, &jobs);
    verify_final_state(&ensemble.world, &record_file, &jobs, &before);
}

#[test]
fn followers_redirect_and_leader_without_quorum_stops_serving() {
    let mut ensemble = Ensemble::new("followers");
    let record_file = ensemble.world.path("judge");
    ensemble.start_all();
    start_steady_job(&ensemble, &record_file);
    wait("all replicas to vote", || ensemble.all_vote());
    let leader = ensemble.wait_for_leader();
    let port = ensemble.members[leader].http;
    let others: Vec<usize> = (0..SIZE).filter(|i| *i != leader).collect();
    for other in &others {
        let http = ensemble.members[*other].http;
        wait("the follower to discover the leader", || {
            status(http, "/leaderhealth") == Some(503)
        });
        let request = b"GET /scheduler?x=1 HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        let (code, head, _) = exchange(http, request).unwrap();
        assert_eq!(code, 307);
        let location = format!("http://127.0.0.1:{port}/scheduler?x=1");
        assert!(head.contains(&location), "{head}");
        assert_eq!(status(http, "/health"), Some(200));
        let bypass = b"GET /scheduler HTTP/1.1\r\nHost: x\r\nBypass-Leader-Redirect: true\r\n\
                       Connection: close\r\n\r\n";
        let (code, ..) = exchange(http, bypass).unwrap();
        assert_eq!(code, 200);
    }
    for other in &others {
        ensemble.kill(*other);
    }
    wait("the leader to step down", || {
        status(port, "/leaderhealth") == Some(502)
    });
    let shown = page(port, "/scheduler").unwrap();
    assert!(shown.contains("Storage is not READY"), "{shown}");
    assert_eq!(status(port, "/health"), Some(200));
    let started = now();
    for other in &others {
        ensemble.start(*other);
    }
    ensemble.wait_for_leader();
    println!("a leader again after {:?}", started.elapsed());
}

#[test]
fn max_leading_duration_transfers_leadership_without_loss() {
    let mut ensemble = Ensemble::new("terms");
    ensemble
        .flags
        .push("-max_leading_duration=2secs".to_owned());
    let record_file = ensemble.world.path("judge");
    ensemble.start_all();
    ensemble.wait_for_leader();
    let before = start_steady_job(&ensemble, &record_file);
    let stop = AtomicBool::new(false);
    let view = ensemble.world.view();
    let jobs = std::thread::scope(|scope| {
        let (view, record_file, stop) = (&view, &record_file, &stop);
        let stopping = Stopping(stop);
        let loader = scope.spawn(move || load(view, record_file, 0, stop));
        for term in 0..4 {
            let leader = ensemble.wait_for_leader();
            wait(&format!("the end of term {term}"), || {
                ensemble.leader().is_some_and(|next| next != leader)
            });
        }
        drop(stopping);
        loader.join().unwrap()
    });
    verify_final_state(&ensemble.world, &record_file, &jobs, &before);
    for (index, member) in ensemble.members.iter_mut().enumerate() {
        let ended = member.child.as_mut().unwrap().try_wait().unwrap();
        assert_eq!(ended, None, "scheduler {index} has exited");
    }
}
