//! Simulated agents whose tasks start immediately and never exit.

use aurora_base::clock::wall;
use aurora_model::{
    AgentId, AgentProfile, AgentSession, Capabilities, MilliCpus, Ports, Resources, TaskId,
    TaskReport, TaskState,
};
use aurora_net::Protocol;
use aurora_net::frames::{self, Connection};
use aurora_net::keys::{self, KeyKind, SecretKey};
use aurora_net::rt;
use aurora_protocol::agent::{
    AgentMessage, Hello, MESSAGE_BYTES_MAX, Order, REPORTS_PER_MESSAGE, SchedulerMessage,
};
use aurora_testkit::tasks;
use smol::net::TcpStream as AsyncStream;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Counters shared by all agents.
#[derive(Debug, Default)]
pub(crate) struct Counts {
    /// Running tasks.
    pub live: AtomicU64,
    /// Reports that the scheduler has acknowledged.
    pub acknowledged: AtomicU64,
}

struct FakeAgent {
    id: AgentId,
    tasks: BTreeMap<TaskId, TaskReport>,
    term: u64,
}

impl FakeAgent {
    async fn live(mut self, peers: Vec<String>, key: SecretKey, counts: Arc<Counts>) {
        for peer in peers.iter().cycle() {
            if self.serve(peer, &key, &counts).await.is_none() {
                rt::sleep(Duration::from_millis(20)).await;
            }
        }
    }

    async fn serve(&mut self, peer: &str, key: &SecretKey, counts: &Counts) -> Option<()> {
        let timeout = Duration::from_secs(10);
        let stream = AsyncStream::connect(peer).await.ok()?;
        let dialing = frames::dial(stream, Protocol::Agent, key, MESSAGE_BYTES_MAX, timeout);
        let Connection {
            mut reader,
            mut writer,
            ..
        } = dialing.await.ok()?;
        let hello = AgentMessage::Hello(Box::new(Hello {
            profile: AgentProfile {
                capabilities: Capabilities::OWN_AGENT,
                ..AgentProfile::default()
            },
            waits_for_leader: true,
            accepts_membership: true,
            reports_usage: true,
            public_addresses: Vec::new(),
            agent: self.id.clone(),
            session: AgentSession(1),
            location: self.id.as_str().to_owned(),
            host: self.id.as_str().to_owned(),
            total: Resources {
                cpus: MilliCpus(1_000_000),
                ram_mb: 1 << 30,
                disk_mb: 1 << 30,
                ports: 0,
                gpus: 0,
            },
            ports: Ports::default(),
            attributes: Vec::new(),
            highest_term: self.term,
        }));
        writer.send(&hello.encode()?).await.ok()?;
        self.term = loop {
            match SchedulerMessage::decode(&reader.receive().await.ok()?).ok()? {
                SchedulerMessage::Membership(_) => {}
                SchedulerMessage::Welcome { term, .. } => break term,
                _ => return None,
            }
        };
        let all: Vec<TaskReport> = self.tasks.values().cloned().collect();
        let mut chunks: Vec<Vec<TaskReport>> =
            all.chunks(REPORTS_PER_MESSAGE).map(<[_]>::to_vec).collect();
        chunks.push(Vec::new());
        let last = chunks.len() - 1;
        for (index, reports) in chunks.into_iter().enumerate() {
            let tasks = AgentMessage::Tasks {
                last: index == last,
                reports,
            };
            writer.send(&tasks.encode()?).await.ok()?;
        }
        loop {
            let received = rt::timeout(Duration::from_secs(1), reader.receive()).await;
            let reply = match received {
                Err(_) => Some(AgentMessage::Heartbeat),
                Ok(bytes) => self.obey(SchedulerMessage::decode(&bytes.ok()?).ok()?, counts),
            };
            if let Some(reply) = reply {
                writer.send(&reply.encode()?).await.ok()?;
            }
        }
    }

    fn obey(&mut self, message: SchedulerMessage, counts: &Counts) -> Option<AgentMessage> {
        let SchedulerMessage::Order { order, .. } = message else {
            return None;
        };
        match order {
            Order::Launch { order, .. } => {
                let report = tasks::report(order.task.clone(), 1, TaskState::Running, wall());
                if self.tasks.insert(order.task, report.clone()).is_none() {
                    counts.live.fetch_add(1, Ordering::Relaxed);
                }
                Some(AgentMessage::Report(report))
            }
            Order::Kill { task } => {
                let sequence = self.tasks.get(&task).map_or(u64::MAX, |r| r.sequence + 1);
                if self.tasks.remove(&task).is_some() {
                    counts.live.fetch_sub(1, Ordering::Relaxed);
                }
                Some(AgentMessage::Report(tasks::report(
                    task,
                    sequence,
                    TaskState::Killed,
                    wall(),
                )))
            }
            Order::Acknowledge { .. } => {
                counts.acknowledged.fetch_add(1, Ordering::Relaxed);
                None
            }
            Order::Data(_)
            | Order::Reconcile { .. }
            | Order::Housekeeping(_)
            | Order::ReportUsage
            | Order::Settings(_)
            | Order::Routes(_) => None,
        }
    }
}

/// Starts agents that connect to the schedulers at `peers`, with the key in `dir`.
pub(crate) fn start(peers: &[String], dir: &Path, count: u64, counts: &Arc<Counts>) {
    let key_file = dir.join("agent.key");
    for index in 0..count {
        let puppet = FakeAgent {
            id: AgentId::new(&format!("agent{index:05}")),
            tasks: BTreeMap::new(),
            term: 0,
        };
        let key = keys::load(&key_file, KeyKind::Agent).unwrap();
        let (peers, counts) = (peers.to_vec(), Arc::clone(counts));
        rt::spawn("puppet", puppet.live(peers, key, counts)).detach();
    }
}
