//! The parameters that a seed determines before a run: the ensemble, the faults and the load.

use aurora_base::rng::Rng;
use std::time::Duration;

/// The settings of a run.
#[derive(Clone, Debug)]
pub struct Plan {
    pub seed: u64,
    /// Initial number of members.
    pub size: usize,
    /// Number of non-member hosts that may be added.
    pub spares: usize,
    /// Number of fault phases, each followed by healing.
    pub rounds: u32,
    /// Duration of a fault phase.
    pub chaos: Duration,
    pub network: NetworkPlan,
    pub disk: DiskPlan,
    /// Clocks run at rates in `1 / (1 + spread) ..= 1 + spread`.
    pub clock_spread: f64,
    pub load: LoadPlan,
    pub faults: FaultPlan,
    /// Whether operators list different members in each attempt to form the ensemble.
    pub varies_members: bool,
    /// The only host whose owner uses its terms, if the others decline theirs.
    pub willing: Option<usize>,
}

/// The faults that affect individual messages.
#[derive(Clone, Debug)]
pub struct NetworkPlan {
    pub lost_per_mille: u64,
    pub duplicated_per_mille: u64,
    /// Share of messages that take up to `slow` instead of `delay`.
    pub slow_per_mille: u64,
    pub delay: (Duration, Duration),
    pub slow: Duration,
    /// Whether a link preserves message order.
    pub is_fifo: bool,
    /// Whether a message can reach a later process on the destination host.
    pub outlives_processes: bool,
}

/// The latency of the disk.
#[derive(Clone, Debug)]
pub struct DiskPlan {
    pub sync: (Duration, Duration),
    pub slow_per_mille: u64,
    pub slow: Duration,
    /// Approximate number of batches that stay in the journal before they are flushed to a table.
    pub journal_batches: u64,
}

/// The client workload.
#[derive(Clone, Debug)]
pub struct LoadPlan {
    /// Mean time between proposals.
    pub pause: Duration,
    /// Maximum number of entries in one proposal.
    pub burst: u64,
    /// Whether some proposals are as large as the window.
    pub has_floods: bool,
    /// One in this many proposals includes a truncation.
    pub truncate_one_in: u64,
    pub payload_max: usize,
}

/// The kinds of faults, and their frequency.
#[derive(Clone, Debug)]
pub struct FaultPlan {
    /// Mean time between faults.
    pub pause: Duration,
    pub kinds: Vec<Fault>,
    /// Whether faults are injected during membership changes.
    pub strikes: bool,
    /// The ensemble only grows until it has this many members.
    pub grows_to: u32,
}

/// A fault that affects more than a single message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// A process crashes, and unsynced data is lost.
    Crash,
    /// All processes crash simultaneously.
    PowerCut,
    /// A process restarts gracefully.
    Restart,
    /// The network is partitioned into two parts.
    Split,
    /// The leader is partitioned from all other replicas.
    IsolateLeader,
    /// One link fails in one direction.
    OneWay,
    /// A link holds back messages, and delivers them much later.
    Hold,
    /// A process is paused for a while.
    Stall,
    /// A clock jumps forward.
    Jump,
    /// A sync fails.
    FailedSync,
    /// The disk is full for a while.
    FullDisk,
    /// The disk hangs for a while.
    SlowDisk,
    /// Durable data is lost or modified.
    Corrupt,
    /// The disk is replaced by an empty one.
    Wipe,
    /// The leader transfers leadership.
    HandOver,
    /// The membership is changed.
    Change,
    /// The leader crashes.
    CrashLeader,
    /// The disk of an earlier incarnation is restored.
    OldIncarnation,
    /// The leader is paused for a while.
    StallLeader,
    /// The leader's outgoing messages are dropped, and its incoming ones are delayed.
    Strand,
}

/// Faults used only by targeted plans, so that they do not change the plans of existing seeds.
const TARGETED_FAULTS: [Fault; 4] = [
    Fault::CrashLeader,
    Fault::OldIncarnation,
    Fault::StallLeader,
    Fault::Strand,
];

const EVERY_FAULT: [Fault; 16] = [
    Fault::Crash,
    Fault::PowerCut,
    Fault::Restart,
    Fault::Split,
    Fault::IsolateLeader,
    Fault::OneWay,
    Fault::Hold,
    Fault::Stall,
    Fault::Jump,
    Fault::FailedSync,
    Fault::FullDisk,
    Fault::SlowDisk,
    Fault::Corrupt,
    Fault::Wipe,
    Fault::HandOver,
    Fault::Change,
];

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

impl Plan {
    /// The targeted plans, by name.
    pub const TARGETED: [(&str, fn(u64) -> Self); 9] = [
        ("a disk", Self::of_a_disk),
        ("elections", Self::of_elections),
        ("feeding", Self::of_feeding),
        ("forming", Self::of_forming),
        ("growth", Self::of_growth),
        ("handovers", Self::of_handovers),
        ("leaders", Self::of_leaders),
        ("lives", Self::of_lives),
        ("members", Self::of_members),
    ];

    /// Returns the plan for a seed. Each run omits some kinds of faults, so that none is masked by another.
    pub fn from_seed(seed: u64) -> Self {
        let mut rng = Rng::from_seed(seed ^ 0x706c_616e);
        let size = [3, 3, 3, 1, 5, 3, 5, 7][rng.index(8)];
        Self::sized(seed, size)
    }

    /// Returns a plan in which members are added, removed and lost in quick succession.
    pub fn of_members(seed: u64) -> Self {
        let mut plan = Self::sized(seed, [3, 3, 5, 2][(seed % 4) as usize]);
        plan.faults.kinds = vec![
            Fault::Change,
            Fault::Change,
            Fault::Change,
            Fault::Wipe,
            Fault::Corrupt,
            Fault::OldIncarnation,
            Fault::Crash,
            Fault::IsolateLeader,
            Fault::Hold,
        ];
        plan.faults.strikes = true;
        plan.hurry(seed);
        plan
    }

    /// Returns a plan in which the ensemble grows to seven, with faults at each step.
    pub fn of_growth(seed: u64) -> Self {
        let mut plan = Self::sized(seed, [2, 3][(seed % 2) as usize]);
        plan.spares = 7 - plan.size;
        plan.faults.kinds = vec![Fault::Change, Fault::Change, Fault::Hold];
        plan.faults.strikes = true;
        plan.faults.grows_to = 7;
        plan.hurry(seed);
        plan
    }

    /// Returns a plan in which members lose their state, rejoin, and are rolled back.
    pub fn of_lives(seed: u64) -> Self {
        let mut plan = Self::sized(seed, [3, 5][(seed % 2) as usize]);
        plan.spares = 0;
        plan.faults.kinds = vec![
            Fault::Corrupt,
            Fault::Corrupt,
            Fault::OldIncarnation,
            Fault::OldIncarnation,
            Fault::CrashLeader,
            Fault::Strand,
            Fault::Hold,
        ];
        plan.faults.strikes = true;
        plan.hurry(seed);
        plan
    }

    /// Returns a plan in which members catch up from leaders that are about to be deposed.
    pub fn of_feeding(seed: u64) -> Self {
        let mut plan = Self::sized(seed, 3);
        plan.spares = 0;
        plan.faults.kinds = vec![
            Fault::Strand,
            Fault::Strand,
            Fault::Crash,
            Fault::StallLeader,
        ];
        plan.network.lost_per_mille = 100 + seed % 3 * 100;
        plan.network.outlives_processes = true;
        plan.load.pause = ms(20);
        plan.load.truncate_one_in = 200;
        plan.hurry(seed);
        plan.faults.pause = ms(500);
        plan
    }

    /// Returns a plan that exercises only the forming of an ensemble.
    pub fn of_forming(seed: u64) -> Self {
        let mut plan = Self::sized(seed, 5);
        plan.faults.kinds = vec![Fault::Crash, Fault::PowerCut, Fault::Hold];
        plan.faults.pause = ms(40 + seed % 5 * 20);
        plan.varies_members = true;
        plan.network.outlives_processes = true;
        plan.spares = 0;
        plan.rounds = 1;
        plan.chaos = ms(2_000);
        plan
    }

    /// Returns a plan with many candidates and slow messages.
    pub fn of_elections(seed: u64) -> Self {
        let mut plan = Self::sized(seed, [5, 7, 3][(seed % 3) as usize]);
        plan.spares = 0;
        plan.faults.kinds = vec![Fault::CrashLeader, Fault::HandOver, Fault::Strand];
        plan.network.slow_per_mille = 300;
        plan.network.slow = ms(20 + seed % 4 * 50);
        plan.network.is_fifo = false;
        plan.network.outlives_processes = true;
        plan.hurry(seed);
        plan
    }

    /// Returns a plan in which all owners but one decline their terms. The log makes progress only once that one leads,
    /// even if it has missed the election and no later entry is written.
    pub fn of_handovers(seed: u64) -> Self {
        let mut plan = Self::sized(seed, [3, 3, 5][(seed % 3) as usize]);
        plan.spares = 0;
        plan.willing = Some((seed / 3) as usize % plan.size);
        plan.faults.kinds = vec![Fault::PowerCut, Fault::Split];
        plan.faults.pause = ms(700);
        plan.load.has_floods = false;
        plan.chaos = ms(2_000);
        plan.rounds = 4;
        plan
    }

    /// Returns a plan with partitioned leaders and many reads.
    pub fn of_leaders(seed: u64) -> Self {
        let mut plan = Self::sized(seed, 3);
        plan.faults.kinds = vec![
            Fault::IsolateLeader,
            Fault::StallLeader,
            Fault::Strand,
            Fault::Hold,
        ];
        plan.load.pause = ms(30);
        plan.hurry(seed);
        plan
    }

    /// Returns a plan with a single replica whose disk fails and corrupts data.
    pub fn of_a_disk(seed: u64) -> Self {
        let mut plan = Self::sized(seed, 1);
        plan.faults.kinds = vec![
            Fault::FailedSync,
            Fault::FailedSync,
            Fault::Crash,
            Fault::Restart,
            Fault::Corrupt,
        ];
        plan.load.pause = ms(20);
        plan.hurry(seed);
        plan.rounds = 1;
        plan
    }

    fn hurry(&mut self, seed: u64) {
        self.faults.pause = ms(100 + seed % 7 * 100);
        self.chaos = ms(8_000);
        self.rounds = 2;
    }

    /// Returns the plan for a seed with this number of members.
    pub fn sized(seed: u64, size: usize) -> Self {
        let rng = &mut Rng::from_seed(seed ^ 0x7369_7a65);
        let is_calm_network = rng.one_in(4);
        let rare = |rng: &mut Rng, most: u64| if is_calm_network { 0 } else { rng.below(most) };
        let mut kinds: Vec<Fault> = EVERY_FAULT.into_iter().filter(|_| rng.one_in(2)).collect();
        if size == 1 {
            kinds.retain(|kind| {
                !matches!(
                    kind,
                    Fault::Split
                        | Fault::IsolateLeader
                        | Fault::OneWay
                        | Fault::Hold
                        | Fault::Wipe
                        | Fault::HandOver
                        | Fault::Change
                )
            });
        }
        if kinds.is_empty() {
            kinds.push(Fault::Crash);
        }
        let aimed = &mut Rng::from_seed(seed ^ 0x6169_6d65);
        if size > 1 {
            kinds.extend(TARGETED_FAULTS.into_iter().filter(|_| aimed.one_in(3)));
        }
        Self {
            seed,
            size,
            spares: 2,
            rounds: 3,
            chaos: ms(4_000 + rng.below(12_000)),
            network: NetworkPlan {
                lost_per_mille: rare(rng, 150),
                duplicated_per_mille: rare(rng, 100),
                slow_per_mille: rare(rng, 60),
                delay: (
                    Duration::from_micros(50 + rng.below(500)),
                    ms(1 + rng.below(15)),
                ),
                slow: ms(50 + rng.below(2_000)),
                is_fifo: rng.one_in(3),
                outlives_processes: rng.one_in(2),
            },
            disk: DiskPlan {
                sync: (Duration::from_micros(100), ms(1 + rng.below(12))),
                slow_per_mille: rng.below(20),
                slow: ms(20 + rng.below(150)),
                journal_batches: 1 + rng.below(60),
            },
            clock_spread: [0.0, 0.01, 0.1, 0.25][rng.index(4)],
            load: LoadPlan {
                pause: ms([30, 100, 200, 400][rng.index(4)]),
                burst: 1 + rng.below(6),
                has_floods: rng.one_in(40),
                truncate_one_in: 10 + rng.below(40),
                payload_max: 1 + rng.index(64),
            },
            faults: FaultPlan {
                pause: ms(100 + rng.below(1_500)),
                kinds,
                strikes: aimed.one_in(2),
                grows_to: 0,
            },
            varies_members: false,
            willing: None,
        }
    }
}
