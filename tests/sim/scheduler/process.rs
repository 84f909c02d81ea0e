//! The engine of one process, which applies what its replica learns and leads when its replica does.

use aurora_base::backoff::Backoff;
use aurora_base::rng::Rng;
use aurora_engine::{Engine, EngineOptions};
use aurora_paxos::{Ballot, Position};
use aurora_policy::flapping::Flapping;
use aurora_sim::checker::ledger::EntryId;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Distinguishes the engines' entries from those of the log simulation's clients.
pub const MARK: &[u8; 4] = b"ENGN";

pub struct SchedulerProcess {
    /// The boot number of the host's process.
    pub boot: u64,
    pub engine: Engine,
    pub leading: Option<Ballot>,
    /// Entries that the log has not accepted yet.
    pub to_append: VecDeque<(u64, Vec<u8>)>,
    /// The positions of this term's entries.
    pub tickets: BTreeMap<Position, (u64, EntryId)>,
}

pub fn options() -> EngineOptions {
    EngineOptions {
        // Small attempts interleave with faults, and long penalties outlast failovers.
        max_tasks_per_attempt: 5,
        flapping: Flapping {
            backoff: Backoff::new(Duration::from_secs(30), Duration::from_secs(300)),
            threshold: Duration::from_secs(300),
        },
        preemption_initial_delay: None,
        snapshot_interval: Duration::from_secs(20),
        updates_per_job: 100_000,
        history_per_job: 20,
        history_min_retention: Duration::from_secs(30),
        cron_catch_up: Duration::from_secs(20),
        ..EngineOptions::default()
    }
}

impl SchedulerProcess {
    pub fn new(boot: u64, seed: u64) -> Self {
        Self {
            boot,
            engine: Engine::new(options(), Rng::from_seed(seed)),
            leading: None,
            to_append: VecDeque::new(),
            tickets: BTreeMap::new(),
        }
    }

    /// Steps down, and returns whether this process was the leader.
    pub fn step_down(&mut self) -> bool {
        self.to_append.clear();
        self.tickets.clear();
        if self.engine.is_leading() {
            self.engine.handle_discarded();
        }
        self.leading.take().is_some()
    }
}

/// Builds a log payload from the entry ID that the ledger expects and the engine's record.
pub fn wrap(name: EntryId, record: &[u8]) -> Vec<u8> {
    [&name.payload(0)[..], MARK, record].concat()
}

/// Returns the entry ID and the engine's record, or `None` if the entry is not from an engine.
pub fn unwrap(payload: &[u8]) -> Option<(EntryId, &[u8])> {
    let (name, rest) = payload.split_at_checked(8)?;
    let record = rest.strip_prefix(MARK)?;
    Some((EntryId(u64::from_be_bytes(name.try_into().ok()?)), record))
}
