//! In-process ensembles with real connections and real disks.

use super::Scratch;
use crate::{Ballot, LogEvent, LogHandle, LogOptions, NetworkSetup, OpenError, initialize, open};
use async_channel::Receiver;
use aurora_base::rng::Rng;
use aurora_net::Protocol;
use aurora_net::keys::{KeyKind, SecretKey};
use aurora_net::listener::{ListenLimits, PeerListener};
use aurora_net::rt::{self, Fiber, Shutdown, ShutdownTrigger};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

/// A test host: a directory, an address, and the replica running there.
pub(super) struct Node {
    root: PathBuf,
    /// Removes the directory on drop, if this process owns it.
    scratch: Option<Scratch>,
    port: u16,
    key: SecretKey,
    running: Option<Running>,
    /// The entries learned since the last start.
    pub(super) entries: BTreeMap<u64, Vec<u8>>,
    pub(super) leading: Option<Ballot>,
    pub(super) ended: Option<LogEvent>,
    /// Whether the owner ignores events, so that the replay never completes.
    pub(super) ignores_events: bool,
    /// `-native_log_join`.
    pub(super) join: Vec<String>,
    /// The advertised address, if it differs from the real one.
    pub(super) advertised: Option<String>,
}

struct Running {
    log: LogHandle,
    events: Receiver<LogEvent>,
    trigger: ShutdownTrigger,
    listener: Fiber<()>,
}

pub(super) fn key(byte: u8) -> SecretKey {
    SecretKey::from_bytes(KeyKind::Replica, [byte; 32])
}

async fn try_listen(port: u16) -> std::io::Result<PeerListener> {
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    PeerListener::bind(address, ListenLimits::default()).await
}

async fn listener(port: u16) -> PeerListener {
    try_listen(port).await.unwrap()
}

/// Returns a port outside the ephemeral range, so that it stays free while its replica is down.
async fn fresh_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let own = u16::try_from(std::process::id() % 97).unwrap() * 103;
    loop {
        let port = 21_000 + (own + NEXT.fetch_add(1, Ordering::Relaxed)) % 10_000;
        if try_listen(port).await.is_ok() {
            return port;
        }
    }
}

impl Node {
    pub(super) async fn new() -> Self {
        let port = fresh_port().await;
        let scratch = Scratch::new();
        let mut node = Self::at(scratch.path().to_path_buf(), port);
        node.scratch = Some(scratch);
        node
    }

    /// Creates a node in a directory that it does not own.
    pub(super) fn at(root: PathBuf, port: u16) -> Self {
        Self {
            root,
            scratch: None,
            port,
            key: key(1),
            running: None,
            entries: BTreeMap::new(),
            leading: None,
            ended: None,
            ignores_events: false,
            join: Vec::new(),
            advertised: None,
        }
    }

    pub(super) async fn initialized() -> Self {
        let node = Self::new().await;
        initialize(&node.path(), &mut Rng::from_os()).unwrap();
        node
    }

    pub(super) fn path(&self) -> PathBuf {
        self.root.join("db")
    }

    pub(super) fn root(&self) -> &Path {
        &self.root
    }

    pub(super) fn port(&self) -> u16 {
        self.port
    }

    pub(super) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub(super) fn log(&self) -> &LogHandle {
        &self.running.as_ref().unwrap().log
    }

    pub(super) async fn try_start(
        &mut self,
        peers: &[String],
        quorum: u32,
    ) -> Result<(), OpenError> {
        self.try_start_by(peers, quorum, open).await
    }

    /// Starts the replica using `open`.
    pub(super) async fn try_start_by<O>(
        &mut self,
        peers: &[String],
        quorum: u32,
        open: O,
    ) -> Result<(), OpenError>
    where
        O: FnOnce(LogOptions, Option<NetworkSetup>, Rng) -> Result<super::Opened, OpenError>
            + Send
            + 'static,
    {
        let mut listener = listener(self.port).await;
        let reach = NetworkSetup {
            keyring: aurora_net::keyring::Keyring::open(
                self.key.clone(),
                "/key".into(),
                &self.path(),
                "",
            ),
            replicas: listener.route(Protocol::Replica),
            operators: listener.route(Protocol::Control),
        };
        let options = LogOptions {
            path: self.path(),
            quorum_size: quorum,
            empty_notice_interval: Duration::from_secs(3600),
            feature_level_delay: Duration::ZERO,
            peers: peers.to_vec(),
            join: self.join.clone(),
            address: self.advertised.clone().unwrap_or_else(|| self.address()),
        };
        let opened = rt::unblock(move || open(options, Some(reach), Rng::from_os())).await;
        let (log, events) = opened?;
        let (trigger, shutdown) = Shutdown::new();
        self.running = Some(Running {
            log,
            events,
            trigger,
            listener: rt::spawn("listener", listener.run(shutdown)),
        });
        self.entries.clear();
        self.leading = None;
        self.ended = None;
        Ok(())
    }

    pub(super) async fn start(&mut self, peers: &[String], quorum: u32) {
        self.try_start(peers, quorum).await.unwrap();
    }

    /// Stops the replica cleanly, but without a leadership transfer.
    pub(super) async fn stop(&mut self) {
        if let Some(running) = self.running.take() {
            running.trigger.fire();
            running.listener.join().await;
            running.log.close().await;
        }
        self.leading = None;
    }

    pub(super) fn poll_events(&mut self) {
        let Some(running) = self.running.as_ref().filter(|_| !self.ignores_events) else {
            return;
        };
        while let Ok(event) = running.events.try_recv() {
            match event {
                LogEvent::Learned {
                    position, payload, ..
                } => {
                    let old = self.entries.insert(position.0, payload.to_vec());
                    assert_eq!(old, None, "{position} was delivered twice");
                }
                LogEvent::Leading { ballot } => self.leading = Some(ballot),
                LogEvent::Discarded { .. } => self.leading = None,
                LogEvent::Poisoned { .. } | LogEvent::Rejected { .. } => {
                    self.leading = None;
                    self.ended = Some(event);
                }
                LogEvent::ReadFailed { .. } | LogEvent::ReadReady { .. } | LogEvent::Status(_) => {}
                LogEvent::Skipped { first } => self.entries.retain(|at, _| *at >= first.0),
            }
        }
    }

    pub(super) fn has(&self, payload: &[u8]) -> bool {
        self.entries.values().any(|entry| entry == payload)
    }
}

/// Waits until a condition holds.
pub(super) async fn until(nodes: &mut [Node], what: &str, mut holds: impl FnMut(&[Node]) -> bool) {
    let waiting = async {
        loop {
            nodes.iter_mut().for_each(Node::poll_events);
            if holds(nodes) {
                return;
            }
            rt::sleep(Duration::from_millis(2)).await;
        }
    };
    let waited = rt::timeout(Duration::from_secs(60), waiting).await;
    if waited.is_err() {
        for node in nodes.iter() {
            let status = node.running.as_ref().map(|r| r.log.ensemble());
            let (leading, ended) = (node.leading, &node.ended);
            println!("{}: {leading:?} {ended:?} {status:#?}", node.address());
        }
        panic!("timed out after a minute: {what}");
    }
}

pub(super) fn addresses(nodes: &[Node]) -> Vec<String> {
    nodes.iter().map(Node::address).collect()
}

pub(super) fn leader(nodes: &[Node]) -> Option<usize> {
    let leads = |node: &Node| {
        let running = node.running.as_ref();
        running.is_some_and(|r| r.log.leading().is_some()) && node.leading.is_some()
    };
    nodes.iter().position(leads)
}

/// Waits for a leader. On a busy host, a term can end at any time.
pub(super) async fn wait_for_leader(nodes: &mut [Node]) -> usize {
    let mut found = None;
    until(nodes, "a leader", |nodes| {
        found = leader(nodes);
        found.is_some()
    })
    .await;
    found.unwrap()
}

pub(super) async fn append(nodes: &mut [Node], payload: &(impl AsRef<[u8]> + ?Sized)) {
    // The term may end between the check and the append.
    let payload = payload.as_ref().to_vec();
    for _ in 0..20 {
        let at = wait_for_leader(nodes).await;
        let ballot = nodes[at].leading.unwrap();
        let sent = nodes[at].log().append(ballot, 1, payload.clone()).await;
        if sent.is_err() {
            continue;
        }
        let mut lost = false;
        until(nodes, "the entry is learned", |nodes| {
            lost = nodes[at].leading != Some(ballot);
            lost || nodes[at].has(&payload)
        })
        .await;
        if !lost {
            return;
        }
    }
    panic!("never appended");
}

pub(super) async fn until_all_have(nodes: &mut [Node], payload: &str) {
    until(nodes, &format!("all replicas have {payload}"), |nodes| {
        let mut running = nodes.iter().filter(|node| node.running.is_some());
        running.all(|node| node.has(payload.as_bytes()))
    })
    .await;
}

pub(super) async fn formed(count: usize) -> Vec<Node> {
    let mut nodes = Vec::new();
    for _ in 0..count {
        nodes.push(Node::initialized().await);
    }
    let peers = addresses(&nodes);
    for node in &mut nodes {
        node.start(&peers, count as u32 / 2 + 1).await;
    }
    wait_for_leader(&mut nodes).await;
    nodes
}

pub(super) async fn stop(nodes: &mut [Node]) {
    for node in nodes {
        node.stop().await;
    }
}

#[test]
fn three_replicas_form_append_and_survive_leader_loss() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let peers = addresses(&nodes);
        append(&mut nodes, "one").await;
        until_all_have(&mut nodes, "one").await;
        let first = wait_for_leader(&mut nodes).await;
        nodes[first].stop().await;
        append(&mut nodes, "two").await;
        until_all_have(&mut nodes, "two").await;
        assert_ne!(leader(&nodes), Some(first));
        nodes[first].start(&peers, 2).await;
        append(&mut nodes, "three").await;
        for payload in ["one", "two", "three"] {
            until_all_have(&mut nodes, payload).await;
        }
        let all: Vec<_> = nodes.iter().map(|node| node.entries.clone()).collect();
        assert!(all[0] == all[1] && all[1] == all[2]);
        assert!(!nodes[0].log().is_alone());
        stop(&mut nodes).await;
    });
}

/// Runs a command of the tool against the ensemble, as an operator would.
async fn tool(nodes: &mut [Node], args: &[&str]) -> (u8, String) {
    let scratch = Scratch::new();
    let file = scratch.path().join("replica.key");
    aurora_net::keys::replace(&file, &nodes[0].key).unwrap();
    let mut args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
    args.push(format!("--key={}", file.display()));
    let running = rt::spawn("tool", async move {
        rt::unblock(move || {
            let (mut out, mut err) = (Vec::new(), Vec::new());
            let status = crate::tool::main(args, &mut out, &mut err, crate::tool::FileStore::NONE);
            out.extend(err);
            (status, String::from_utf8(out).unwrap())
        })
        .await
    });
    // Events must be consumed in the meantime.
    let (received, reply) = async_channel::bounded(1);
    rt::spawn("tool result", async move {
        received.send(running.join().await).await.unwrap();
    })
    .detach();
    let mut result = None;
    until(nodes, "the tool exits", |_| {
        result = reply.try_recv().ok();
        result.is_some()
    })
    .await;
    result.unwrap()
}

async fn done(nodes: &mut [Node], args: &[&str]) -> String {
    let (status, text) = tool(nodes, args).await;
    assert_eq!(status, 0, "{args:?}: {text}");
    text
}

pub(super) fn members(node: &Node) -> usize {
    let report = node.log().ensemble();
    let is_voter = |m: &&crate::MemberStatus| m.role != crate::Role::Learner;
    report.members.iter().filter(is_voter).count()
}

#[test]
fn wiped_member_rejoins_without_initialization() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let peers = addresses(&nodes);
        append(&mut nodes, "one").await;
        let leading = wait_for_leader(&mut nodes).await;
        let lost = (leading + 1) % 3;
        nodes[lost].stop().await;
        std::fs::remove_dir_all(nodes[lost].path()).unwrap();
        nodes[lost].start(&peers, 2).await;
        until_all_have(&mut nodes, "one").await;
        until(&mut nodes, "it votes", |nodes| {
            let report = nodes[leading].log().ensemble();
            let at = |m: &&crate::MemberStatus| m.address == nodes[lost].address();
            let mut found = report.members.iter().filter(at);
            found.any(|m| {
                m.is_connected
                    && m.role == crate::Role::Follower
                    && m.status == Some(crate::ReplicaStatus::Voting)
            })
        })
        .await;
        assert_eq!(members(&nodes[leading]), 3);
        // Its vote counts: the leader keeps its quorum with only this follower.
        let other = (leading + 2) % 3;
        nodes[other].stop().await;
        append(&mut nodes, "two").await;
        stop(&mut nodes).await;
    });
}

#[test]
fn corrupt_member_rejoins_as_new_incarnation() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let peers = addresses(&nodes);
        append(&mut nodes, "one").await;
        until_all_have(&mut nodes, "one").await;
        let leading = wait_for_leader(&mut nodes).await;
        let bad = (leading + 1) % 3;
        nodes[bad].stop().await;
        let journals = nodes[bad].path().join("replica/store");
        for entry in std::fs::read_dir(&journals).unwrap() {
            let path = entry.unwrap().path();
            if path.extension().is_some_and(|e| e == "jnl") {
                std::fs::remove_file(path).unwrap();
            }
        }
        nodes[bad].start(&peers, 2).await;
        until_all_have(&mut nodes, "one").await;
        until(&mut nodes, "it votes as a new incarnation", |nodes| {
            let report = nodes[bad].log().ensemble();
            let own = report
                .members
                .iter()
                .find(|m| m.member.id == report.reporter.id);
            own.is_some_and(|m| {
                m.member.incarnation.0 == 1 && m.status == Some(crate::ReplicaStatus::Voting)
            })
        })
        .await;
        assert!(nodes[bad].path().join("replica.unproven").is_dir());
        nodes[(leading + 2) % 3].stop().await;
        append(&mut nodes, "two").await;
        assert_eq!(leader(&nodes), Some(leading), "the leader was not deposed");
        stop(&mut nodes).await;
    });
}

#[test]
fn ensemble_grows_from_one_to_seven_and_shrinks() {
    rt::block_on(async {
        let mut nodes = vec![Node::initialized().await];
        nodes[0].start(&[], 1).await;
        append(&mut nodes, "alone").await;
        assert!(nodes[0].log().is_alone());
        nodes[0].stop().await;
        for _ in 1..7 {
            nodes.push(Node::new().await);
        }
        let all = addresses(&nodes);
        for size in [3_usize, 5, 7] {
            let from = size - 2;
            let from = if size == 3 { 1 } else { from };
            if size == 3 {
                // The replica must record its own address first.
                nodes[0].start(&all[..1], 1).await;
                append(&mut nodes, "with an address").await;
            }
            for at in from..size {
                nodes[at].start(&all[..size], size as u32 / 2 + 1).await;
                let (peer, member) = (
                    format!("--peer={}", all[0]),
                    format!("--member={}", all[at]),
                );
                let output = done(&mut nodes, &["add-member", &peer, &member]).await;
                assert!(output.contains(&all[at]), "{output}");
                let again = done(&mut nodes, &["add-member", &peer, &member]).await;
                assert!(again.contains("nothing to change"), "{again}");
                append(&mut nodes, &format!("with {}", at + 1)).await;
            }
            assert_eq!(members(&nodes[0]), size);
            until_all_have(&mut nodes, "alone").await;
        }
        let status = done(
            &mut nodes,
            &["status", &format!("--peer={}", all[3]), "-json"],
        )
        .await;
        assert_eq!(status.matches("\"VOTING\"").count(), 7, "{status}");
        for at in (1..7).rev() {
            let (peer, member) = (
                format!("--peer={}", all[0]),
                format!("--member={}", all[at]),
            );
            done(&mut nodes, &["remove-member", &peer, &member]).await;
            nodes[at].stop().await;
            done(&mut nodes, &["remove-member", &peer, &member]).await;
            append(&mut nodes, &format!("without {at}")).await;
        }
        assert!(nodes[0].log().is_alone());
        assert!(nodes[0].has(b"alone") && nodes[0].has(b"with 7"));
        stop(&mut nodes).await;
    });
}

#[test]
fn documented_quorum_change_procedure_works() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let three = addresses(&nodes);
        append(&mut nodes, "one").await;
        // First raise the quorum size on each existing replica.
        for at in 0..3 {
            nodes[at].stop().await;
            nodes[at].start(&three, 3).await;
            append(&mut nodes, &format!("restarted {at}")).await;
        }
        for _ in 3..5 {
            nodes.push(Node::initialized().await);
        }
        let five = addresses(&nodes);
        // Start both together: one becomes a member while the other is already catching up.
        for node in &mut nodes[3..5] {
            node.start(&five, 3).await;
        }
        until(&mut nodes, "five members", |nodes| {
            nodes.iter().all(|node| members(node) == 5)
        })
        .await;
        until_all_have(&mut nodes, "one").await;
        append(&mut nodes, "five").await;
        // A removed member stays removed, although its flags are unchanged.
        let (peer, out) = (
            format!("--peer={}", five[0]),
            format!("--member={}", five[4]),
        );
        done(&mut nodes, &["remove-member", &peer, &out]).await;
        append(&mut nodes, "four").await;
        until_all_have(&mut nodes, "four").await;
        assert_eq!(members(&nodes[0]), 4);
        // A quorum that is too small is rejected with a remedy.
        nodes[0].stop().await;
        let error = nodes[0].try_start(&five, 2).await.unwrap_err().to_string();
        assert!(error.contains("-native_log_quorum_size=3"), "{error}");
        stop(&mut nodes).await;
    });
}

#[test]
fn dead_member_is_replaced_at_another_address() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        append(&mut nodes, "one").await;
        let dead = (wait_for_leader(&mut nodes).await + 1) % 3;
        nodes[dead].stop().await;
        nodes.push(Node::new().await);
        let all = addresses(&nodes);
        let mut peers = all.clone();
        peers.remove(dead);
        nodes[3].start(&peers, 2).await;
        let alive = (dead + 1) % 3;
        let (peer, old, new) = (
            format!("--peer={}", all[alive]),
            format!("--member={}", all[dead]),
            format!("--with={}", all[3]),
        );
        done(&mut nodes, &["replace-member", &peer, &old, &new]).await;
        until_all_have(&mut nodes, "one").await;
        append(&mut nodes, "two").await;
        until_all_have(&mut nodes, "two").await;
        assert_eq!(members(&nodes[3]), 3);
        stop(&mut nodes).await;
    });
}

#[test]
fn copied_disk_is_rejected_with_remedy() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        append(&mut nodes, "one").await;
        until_all_have(&mut nodes, "one").await;
        let copied = (wait_for_leader(&mut nodes).await + 1) % 3;
        let peers = addresses(&nodes);
        // The copy runs at another address, and lists that in place of the original's.
        let twin = Node::new().await;
        super::copy(&nodes[copied].path(), &twin.path());
        nodes.push(twin);
        let mut named = peers.clone();
        named[copied] = nodes[3].address();
        nodes[3].start(&named, 2).await;
        until(&mut nodes, "the copy exits", |nodes| {
            nodes[3].ended.is_some()
        })
        .await;
        let Some(LogEvent::Rejected { reason }) = nodes[3].ended.clone() else {
            panic!("{:?}", nodes[3].ended);
        };
        assert!(
            reason.contains("copy") && reason.contains("move"),
            "{reason}"
        );
        nodes[3].running = None;
        append(&mut nodes, "two").await;
        assert!(nodes[..3].iter().all(|node| node.ended.is_none()));
        stop(&mut nodes).await;
    });
}

#[test]
fn rolled_back_disk_is_rejected() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        let peers = addresses(&nodes);
        append(&mut nodes, "one").await;
        until_all_have(&mut nodes, "one").await;
        let old = (wait_for_leader(&mut nodes).await + 1) % 3;
        nodes[old].stop().await;
        let backup = Scratch::new();
        super::copy(&nodes[old].path(), &backup.path().join("db"));
        nodes[old].start(&peers, 2).await;
        for n in 0..5 {
            append(&mut nodes, &format!("later {n}")).await;
        }
        until_all_have(&mut nodes, "later 4").await;
        nodes[old].stop().await;
        std::fs::remove_dir_all(nodes[old].path()).unwrap();
        super::copy(&backup.path().join("db"), &nodes[old].path());
        nodes[old].start(&peers, 2).await;
        until(&mut nodes, "it is rejected", |nodes| {
            nodes[old].ended.is_some()
        })
        .await;
        let Some(LogEvent::Rejected { reason }) = nodes[old].ended.clone() else {
            panic!("{:?}", nodes[old].ended);
        };
        assert!(reason.contains("restored"), "{reason}");
        // The remedy in the message works.
        nodes[old].stop().await;
        std::fs::remove_dir_all(nodes[old].path()).unwrap();
        nodes[old].start(&peers, 2).await;
        until_all_have(&mut nodes, "later 4").await;
        stop(&mut nodes).await;
    });
}

#[test]
fn replica_with_other_ensemble_or_key_is_rejected() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        append(&mut nodes, "one").await;
        let peers = addresses(&nodes);
        let out = (wait_for_leader(&mut nodes).await + 1) % 3;
        nodes[out].stop().await;
        // Replace a member's log with that of a standalone scheduler.
        std::fs::remove_dir_all(nodes[out].path()).unwrap();
        initialize(&nodes[out].path(), &mut Rng::from_os()).unwrap();
        nodes[out].start(&[], 1).await;
        until(&mut nodes, "it leads itself", |nodes| {
            nodes[out].leading.is_some()
        })
        .await;
        nodes[out].stop().await;
        nodes[out].start(&peers, 2).await;
        until(&mut nodes, "it is rejected", |nodes| {
            nodes[out].ended.is_some()
        })
        .await;
        let Some(LogEvent::Rejected { reason }) = nodes[out].ended.clone() else {
            panic!("{:?}", nodes[out].ended);
        };
        assert!(reason.contains("another"), "{reason}");
        nodes[out].stop().await;
        // With a different key it never connects, and the others continue.
        std::fs::remove_dir_all(nodes[out].path()).unwrap();
        nodes[out].key = key(2);
        nodes[out].start(&peers, 2).await;
        append(&mut nodes[..], "two").await;
        let leading = wait_for_leader(&mut nodes).await;
        let report = nodes[leading].log().ensemble();
        let at = |m: &&crate::MemberStatus| m.address == peers[out];
        assert!(report.members.iter().filter(at).all(|m| !m.is_connected));
        stop(&mut nodes).await;
    });
}

#[test]
fn forced_new_ensemble_recovers_from_quorum_loss() {
    rt::block_on(async {
        let mut nodes = formed(3).await;
        append(&mut nodes, "one").await;
        until_all_have(&mut nodes, "one").await;
        stop(&mut nodes).await;
        let mut left = nodes.pop().unwrap();
        drop(nodes);
        let path = format!("--path={}", left.path().display());
        let run = |args: Vec<String>| {
            let (mut out, mut err) = (Vec::new(), Vec::new());
            let status = crate::tool::main(args, &mut out, &mut err, crate::tool::FileStore::NONE);
            out.extend(err);
            (status, String::from_utf8(out).unwrap())
        };
        let command = || vec!["force-new-ensemble".to_owned(), path.clone()];
        let (status, output) = run(command());
        assert_eq!(status, 1);
        let loss = output.split_whitespace().last().unwrap().to_owned();
        assert!(loss.starts_with("--accept-loss="), "{output}");
        let mut wrong = command();
        wrong.push(format!("{loss}0"));
        assert_eq!(run(wrong).0, 1);
        let mut right = command();
        right.push(loss);
        let forced = aurora_base::clock::wall().as_ms();
        let (status, output) = run(right);
        assert_eq!(status, 0, "{output}");
        let own = [left.address()];
        left.start(&own, 1).await;
        let mut nodes = vec![left];
        append(&mut nodes, "two").await;
        assert!(nodes[0].has(b"one"));
        assert!(nodes[0].log().is_alone());
        // Agents may have seen terms of other leaders that this replica missed, so its terms must be higher than those
        // too.
        let term = nodes[0].leading.unwrap();
        assert!(term.round > u64::try_from(forced).unwrap(), "{term}");
        stop(&mut nodes).await;
    });
}
