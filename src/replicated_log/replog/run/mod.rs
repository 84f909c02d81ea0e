//! The run loop: passes inputs to the core, executes its effects, and forwards events to the owner.
//!
//! `effects` executes effects and `inputs` waits for inputs. `members` maintains the ensemble, with `form` for a new
//! ensemble, `admission` for learners, `moves` for new addresses, and `departures` for removed and foreign replicas.
//! `replay` delivers stored entries to the owner, at startup and whenever it falls behind.

mod admission;
mod change;
mod departures;
mod effects;
mod empty;
mod form;
mod inputs;
mod members;
mod moves;
mod replay;
mod term;

pub(crate) use empty::Empty;
pub(crate) use members::Members;

use super::handle::{Command, Commands, LogEvent, ReplicaStatus, Shared};
use super::peers::{Network, PeerEvent};
use super::writer::{self, Done, JOBS_MAX, Job};
use async_channel::{Receiver, Sender, TrySendError};
use aurora_base::clock::{self, Instant};
use aurora_base::rng::Rng;
use aurora_logstore::cursor::Cursor;
use aurora_logstore::disk::Disk;
use aurora_logstore::store::Store;
use aurora_net::listener::Incoming;
use aurora_net::rt::{self, Worker};
use aurora_paxos::{
    Ballot, Message, Options, Position, Recovered, Replica, ReplicaId, Run, Ticket,
};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::thread::JoinHandle;

/// Maximum number of events buffered for a slow receiver before commands are paused.
const OUTBOX_MAX: usize = 4096;
/// Approximate size of one disk read, for a replay or a peer's catch-up.
const READ_BYTES: usize = 1 << 20;
/// Maximum number of concurrent reads for peers.
const READS_MAX: usize = 8;

/// The reason why the loop exits.
enum ExitReason {
    Closed(Option<Sender<()>>),
    Poisoned(String),
    Rejected(String),
}

/// The channel endpoints of the run loop.
pub(crate) struct Receivers {
    /// Requests from the handles.
    pub commands: Commands,
    /// The events for the owner.
    pub events: Sender<LogEvent>,
    /// The state published to the handles.
    pub shared: Arc<Shared>,
    /// The connections to the other replicas, if any.
    pub transport: Option<Transport>,
    /// The thread on which all of the log's fibers run.
    pub worker: Worker,
}

/// The connections to the other replicas.
#[derive(Clone)]
pub(crate) struct Transport {
    /// The sending side.
    pub network: Network,
    /// Events from the peer network.
    pub events: Receiver<PeerEvent>,
    /// Received messages that carry entries.
    pub entries: Receiver<Message>,
    /// Incoming peer connections.
    pub incoming: Receiver<Incoming>,
}

/// The result of a read.
struct ReadDone {
    reader: Reader,
    cursor: Cursor,
    runs: Result<Vec<Run>, String>,
}

/// The recipient of a disk read.
enum Reader {
    /// The owner of this replica, starting at this position.
    Owner(Position),
    Peer(ReplicaId),
}

impl Reader {
    fn peer(&self) -> Option<ReplicaId> {
        match self {
            Self::Owner(_) => None,
            Self::Peer(peer) => Some(*peer),
        }
    }
}

/// A read that has not started yet.
#[derive(Clone, Copy)]
struct QueuedRead {
    peer: ReplicaId,
    from: Position,
    through: Position,
}

/// The state of the loop.
pub(crate) struct Runner {
    core: Replica,
    rng: Rng,
    alarm: rt::Alarm,
    store: Arc<dyn Store>,
    jobs: SyncSender<Job>,
    done: Receiver<Done>,
    thread: JoinHandle<()>,
    /// Ticket and size of each job pending at the writer.
    at_writer: VecDeque<(Ticket, usize)>,
    at_writer_bytes: usize,
    /// Sequence number and promise of the last durable commit.
    sequence: u64,
    promised: Ballot,
    commands: Commands,
    /// A command that was dequeued but excluded from the last proposal.
    held_back: Option<Command>,
    events: Sender<LogEvent>,
    outbox: VecDeque<LogEvent>,
    /// The replay of stored entries to the owner, while one is in progress.
    replay: Option<replay::Replay>,
    started: Instant,
    /// The tickets of entries in flight, by position.
    in_flight: VecDeque<(Position, u64)>,
    shared: Arc<Shared>,
    transport: Option<Transport>,
    worker: Worker,
    /// Queued reads for peers, and the number in progress.
    wanted: VecDeque<QueuedRead>,
    reading: usize,
    /// The read cursor of each peer, and of the owner under `None`.
    cursors: BTreeMap<Option<ReplicaId>, Cursor>,
    reads: (Sender<ReadDone>, Receiver<ReadDone>),
    members: Members,
    admission: admission::Admission,
    moves: moves::Moves,
    /// The highest accepted position at startup.
    recovered_end: Position,
    /// The leadership transfer in progress.
    handing_over: Option<term::PendingHandOver>,
}

impl Runner {
    /// Creates a run loop for an opened disk and starts the writer thread.
    ///
    /// # Errors
    ///
    /// If the thread cannot be spawned.
    pub(crate) fn new(
        disk: Disk,
        recovered: Recovered,
        options: Options,
        receivers: Receivers,
        members: Members,
        rng: Rng,
    ) -> std::io::Result<Self> {
        let store = Arc::clone(disk.store());
        let (sequence, promised) = (disk.sequence(), disk.promised());
        let (jobs, todo) = std::sync::mpsc::sync_channel(JOBS_MAX);
        let (sender, done) = async_channel::bounded(JOBS_MAX);
        let thread = writer::spawn(disk, todo, sender)?;
        let core = Replica::new(recovered, options);
        Ok(Self {
            replay: Some(replay::Replay::new(core.first(), core.learned())),
            started: clock::now(),
            recovered_end: core.end(),
            core,
            rng,
            alarm: rt::Alarm::default(),
            store,
            jobs,
            done,
            thread,
            at_writer: VecDeque::new(),
            at_writer_bytes: 0,
            sequence,
            promised,
            commands: receivers.commands,
            held_back: None,
            events: receivers.events,
            outbox: VecDeque::new(),
            in_flight: VecDeque::new(),
            shared: receivers.shared,
            transport: receivers.transport,
            worker: receivers.worker,
            wanted: VecDeque::new(),
            reading: 0,
            cursors: BTreeMap::new(),
            reads: async_channel::bounded(READS_MAX),
            members,
            admission: admission::Admission::default(),
            moves: moves::Moves::new(),
            handing_over: None,
        })
    }

    /// Runs until the log is closed, the disk fails or a peer rejects this replica.
    pub(crate) async fn run(mut self) {
        let end = self.serve().await;
        self.finish(end).await;
    }

    async fn serve(&mut self) -> ExitReason {
        self.publish_status(ReplicaStatus::Recovering);
        self.outbox
            .push_back(LogEvent::Status(ReplicaStatus::Recovering));
        self.join_network();
        let now = clock::now();
        self.core.set_warm(now, false, &mut self.rng);
        self.core.start(now, &mut self.rng);
        loop {
            let has_progressed = self.advance_replay();
            if let Some(end) = self.execute_effects().await {
                return end;
            }
            // ORDER: the owner may append as soon as it receives `Leading`.
            self.publish();
            self.shared.activity.notify_all();
            if !self.flush_outbox() {
                return ExitReason::Closed(None);
            }
            if has_progressed && self.outbox.is_empty() {
                continue;
            }
            if let Some(end) = self.take_inputs().await {
                return end;
            }
        }
    }

    /// Forwards events until the channel is full. Returns `false` if the receiver was dropped.
    fn flush_outbox(&mut self) -> bool {
        while let Some(event) = self.outbox.pop_front() {
            match self.events.try_send(event) {
                Ok(()) => {}
                Err(TrySendError::Full(event)) => {
                    self.outbox.push_front(event);
                    return true;
                }
                Err(TrySendError::Closed(_)) => return false,
            }
        }
        true
    }

    fn publish_status(&self, status: ReplicaStatus) {
        self.shared.lock().status = status;
    }

    /// Stops the writer, closes the files, and logs the reason.
    async fn finish(mut self, end: ExitReason) {
        self.shared.lock().retire();
        self.commands.close();
        let (closed, mut last) = match end {
            ExitReason::Closed(closed) => (closed, None),
            ExitReason::Poisoned(reason) => (None, Some(LogEvent::Poisoned { reason })),
            ExitReason::Rejected(reason) => (None, Some(LogEvent::Rejected { reason })),
        };
        if last.is_none() {
            self.core.flush();
            if let Some(ExitReason::Poisoned(reason)) = self.execute_effects().await {
                last = Some(LogEvent::Poisoned { reason });
            }
        }
        if let Some(transport) = &self.transport {
            transport.network.close();
        }
        // The writer completes all jobs before it exits.
        let Self {
            jobs,
            done,
            thread,
            store,
            mut outbox,
            events,
            reads,
            ..
        } = self;
        drop(jobs);
        // Wait for the readers, which hold references to the store.
        drop(reads.0);
        while reads.1.recv().await.is_ok() {}
        while let Ok(news) = done.recv().await {
            if let Done::Failed(reason) = news {
                last.get_or_insert(LogEvent::Poisoned { reason });
            }
        }
        rt::unblock(move || {
            writer::join(thread);
            drop(store);
        })
        .await;
        if let Some(event) = last {
            if let LogEvent::Poisoned { reason } = &event {
                log::error!("the replicated log has failed and accepts no more writes: {reason}");
            }
            outbox.push_back(event);
            for event in outbox {
                if events.send(event).await.is_err() {
                    break;
                }
            }
        }
        drop(closed);
    }
}
