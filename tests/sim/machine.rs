//! One machine: a disk, a clock, and sometimes a process that runs a replica on them.

use crate::checker::ReplicaHistory;
use crate::checker::ledger::EntryId;
use crate::clock::{Clock, Nanos};
use crate::corruption::Corruption;
use crate::disk::{AHEAD_BYTES, Disk, FileKind};
use aurora_logstore::cursor::Cursor;
use aurora_logstore::disk::{self as durable, DiskError, InitialState};
use aurora_logstore::evidence::EvidenceFile;
use aurora_logstore::wal::WalStore;
use aurora_paxos::{
    Ballot, Configuration, Entry, Member, Position, Record, Recovered, Replica, ReplicaId, Ticket,
};
use std::collections::{BTreeMap, VecDeque};
use std::path::PathBuf;
use std::sync::Arc;

/// A machine.
pub struct Machine {
    pub disk: Disk,
    pub clock: Clock,
    pub process: Option<Process>,
    /// The replica that lives on the disk.
    pub me: Member,
    /// The words of each incarnation that has lived here.
    pub witnesses: BTreeMap<Member, ReplicaHistory>,
    /// The damage to the disk, if it may lack something that was written to it.
    pub damage: Option<Corruption>,
    /// The disk before it was last damaged, and the replica that lived on it.
    pub old_life: Option<(Member, Disk)>,
    /// Whether it refuses to start, and rightly so.
    pub is_out: bool,
    /// The time until which it gets no processor.
    pub stalled_until: Nanos,
    /// The time until which its disk is slow.
    pub disk_slow_until: Nanos,
    /// The number of processes so far.
    pub boot: u64,
    /// The last commit that was reported done: others may have been told of it.
    pub reported: u64,
}

/// A call to the disk.
pub struct Commit {
    pub ticket: Option<Ticket>,
    pub records: Vec<Record>,
    pub result: Result<(), DiskError>,
}

/// A process that runs a replica.
pub struct Process {
    pub core: Replica,
    pub durable: durable::Disk,
    /// Where the last read for a peer has ended.
    pub cursor: Cursor,
    pub jobs: VecDeque<(Ticket, Vec<Record>)>,
    /// The call to the disk that has not come back.
    pub commit: Option<Commit>,
    /// The last position that was given to the owner.
    pub given: Position,
    /// News for the owner that it has not taken, if there is an owner.
    pub news: Vec<ReplicaEvent>,
    /// Entries proposed under the present ballot and not learned yet.
    pub in_flight: VecDeque<(Position, EntryId)>,
    pub leading: Option<Ballot>,
    /// Whether its owner is not ready to lead. It must not lead then.
    pub is_cold: bool,
    /// The reads under way, with the position that was acknowledged when each was asked for.
    pub reads: BTreeMap<u64, Position>,
    /// Ballots that it has led and lost.
    pub stale: Vec<Ballot>,
    /// The time of the next timer event.
    pub timer: Option<Nanos>,
}

/// News of a replica to its owner, in the simulation of the whole scheduler.
#[derive(Clone, Debug)]
pub enum ReplicaEvent {
    Discarded,
    Leading(Ballot),
    Learned(Entry),
    Skipped,
}

/// The reason why a replica was not opened.
#[derive(Debug)]
pub enum Refusal {
    /// The disk does not work at present.
    Failing(String),
    /// The content of the disk cannot be proven.
    Unproven(String),
}

impl Machine {
    /// Returns a machine whose disk is initialised for `me`, with rounds above `begins`.
    pub fn new(me: Member, cluster: u128, begins: u64, clock: Clock) -> Self {
        let disk = Disk::formatted();
        let alone = Configuration::alone(cluster, me);
        let begins = Ballot {
            round: begins,
            ..Ballot::ZERO
        };
        make(&disk, InitialState::voting(me, alone, begins));
        Self {
            disk,
            clock,
            process: None,
            me,
            witnesses: BTreeMap::new(),
            damage: None,
            old_life: None,
            is_out: false,
            stalled_until: 0,
            disk_slow_until: 0,
            boot: 0,
            reported: 0,
        }
    }

    /// Replaces the content of the disk by a replica that has to learn everything before it votes.
    pub fn make_joining(&mut self, me: Member, needs_incarnation: bool) {
        self.disk.format();
        make(&self.disk, InitialState::joining(me, needs_incarnation));
        self.me = me;
        self.reported = 0;
    }

    pub fn id(&self) -> ReplicaId {
        self.me.id
    }

    /// The witness of the replica that lives here now.
    pub fn witness(&mut self) -> &mut ReplicaHistory {
        self.witnesses.entry(self.me).or_default()
    }

    /// Whether the evidence on the disk covers every commit that was reported done. Where it is
    /// deferred, only the peers can know that something is missing: see `replog::disk`.
    pub fn is_attested(&self) -> bool {
        let evidence = EvidenceFile::over(self.disk.file(FileKind::Evidence)).newest();
        evidence.is_ok_and(|evidence| evidence.sequence >= self.reported)
    }

    /// Opens the disk as a starting process does.
    pub fn open(&self) -> Result<(durable::Disk, Recovered), Refusal> {
        if !self.disk.has_slots() {
            return Err(Refusal::Unproven("the evidence file is missing".to_owned()));
        }
        if !self.disk.has_store() {
            return Err(Refusal::Unproven("the database is missing".to_owned()));
        }
        let evidence = EvidenceFile::over(self.disk.file(FileKind::Evidence));
        let ahead = self.disk.file(FileKind::Ahead);
        let store = WalStore::open(self.disk.database(), ahead, AHEAD_BYTES, PathBuf::new());
        let opened = store.and_then(|store| durable::Disk::open(Arc::new(store), evidence));
        opened.map_err(|error| match error {
            DiskError::Evidence(cause) => Refusal::Failing(cause),
            DiskError::Store(error) => Refusal::Failing(error.to_string()),
            DiskError::Stored(error) => Refusal::Unproven(error.to_string()),
            DiskError::Unproven(cause) => Refusal::Unproven(cause),
        })
    }
}

/// Writes a fresh replica to an empty disk.
fn make(disk: &Disk, fresh: InitialState) {
    let made = durable::Disk::create(disk.database().as_ref(), fresh);
    let slots = EvidenceFile::over(disk.file(FileKind::Evidence));
    slots.write(&made.unwrap()).unwrap();
    disk.settle(u64::MAX);
}
