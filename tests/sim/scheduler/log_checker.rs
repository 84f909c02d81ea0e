//! Checks the log entry by entry, independently of the engines: each cron firing is decided exactly once, no instance
//! is duplicated, no host is overcommitted, and no update takes down more instances than allowed.

use crate::agents;
use crate::clients::INSTANCES;
use crate::process::unwrap;
use aurora_base::clock::Timestamp;
use aurora_model::{
    CronOutcome, CronRun, CronTrigger, JobKey, MISSED_COUNT_MAX, ScheduleStatus, UpdateKey,
    UpdateStatus, UpdateStrategy,
};
use aurora_paxos::Position;
use aurora_policy::cron::{Schedule, Zone};
use aurora_policy::update::can_transition;
use aurora_storage::stored::{Record, decode};
use aurora_storage::{DataState, Op, Tables, UpdateOp};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Default)]
pub struct LogChecker {
    pub read: Position,
    pub tables: Tables,
    /// The version of the latest applied change, and the latest term that has made one.
    pub version: u64,
    term: u64,
    /// Number of skipped late changes from deposed leaders.
    pub skipped: u64,
    /// The time up to which firings are decided, by job and version.
    cursors: BTreeMap<(JobKey, u64), Timestamp>,
    pub runs: u64,
    pub missed: u64,
    /// Maximum number of instances that the active update may have down.
    most: usize,
    pub updates: u64,
    pub rolled_back: u64,
    /// Number of released pins whose first placement created nothing.
    pub pins_released: u64,
}

impl LogChecker {
    /// Checks one entry of the log.
    pub fn entry(&mut self, at: Position, payload: Option<&[u8]>) {
        self.read = at;
        let Some((_, record)) = payload.and_then(unwrap) else {
            return;
        };
        let record = decode(record).expect("an engine wrote an undecodable record");
        // Snapshots contain no new changes.
        let Record::Ops { term, version, ops } = record else {
            return;
        };
        if term < self.term || version > self.version + 1 {
            self.skipped += 1;
            return;
        }
        assert_eq!(version, self.version + 1, "at {at}: duplicate change");
        (self.term, self.version) = (term, version);
        let mut started: BTreeMap<JobKey, i32> = BTreeMap::new();
        let mut touched: BTreeSet<JobKey> = BTreeSet::new();
        for op in &ops {
            self.inspect(op, &mut started, &mut touched);
            let applied = self.tables.apply(op);
            applied.unwrap_or_else(|error| panic!("at {at}: {error}"));
        }
        let alone = started.values().all(|count| *count == 0);
        assert!(
            alone,
            "at {at}: a run and its tasks are in different entries"
        );
        touched.iter().for_each(|job| self.instances(job));
        self.hosts();
        self.down(at);
    }

    fn inspect(
        &mut self,
        op: &Op,
        started: &mut BTreeMap<JobKey, i32>,
        touched: &mut BTreeSet<JobKey>,
    ) {
        match op {
            Op::AddTasks { config, .. } => {
                touched.insert(config.job.clone());
                if self.tables.cron_job(&config.job).is_some() {
                    let active = self.tables.active_tasks_of_job(&config.job).count();
                    assert_eq!(active, 0, "two concurrent runs of {}", config.job);
                    *started.entry(config.job.clone()).or_default() += 1;
                }
            }
            Op::NoteCronRun { job, run, .. } => {
                let cron = self.tables.cron_job(job).unwrap().clone();
                let known = cron.runs.iter().find(|known| known.number == run.number);
                // A started run is recorded again when its unplaced instances are counted.
                let is_started = |it: &CronRun| matches!(it.outcome, CronOutcome::Started { .. });
                if is_started(run) && !known.is_some_and(is_started) {
                    *started.entry(job.clone()).or_default() -= 1;
                }
                if known.is_none() && run.trigger == CronTrigger::Schedule {
                    let schedule = cron.job.cron_schedule.as_deref().unwrap();
                    self.decision(job, cron.version, schedule, &cron.zone, run);
                }
            }
            Op::RemoveDataPin { job, instance } => {
                let pin = self.tables.data().get(job, *instance).unwrap();
                let is_removal = pin.names_in(&DataState::Removing).next().is_some();
                self.pins_released += u64::from(!is_removal);
            }
            Op::ReplaceTask { ancestor, .. } => {
                touched.extend(self.tables.task(ancestor).map(|task| task.job().clone()));
            }
            Op::SetCronJob(cron) => {
                let version = (cron.job.key.clone(), cron.version);
                self.cursors.entry(version).or_insert(cron.cursor);
            }
            Op::Update(UpdateOp::Start { update, .. }) => {
                self.updates += 1;
                self.most = match &update.settings.strategy {
                    UpdateStrategy::Queue { group_size }
                    | UpdateStrategy::Batch { group_size, .. } => {
                        usize::try_from(*group_size).unwrap()
                    }
                    UpdateStrategy::VariableBatch { .. } => usize::MAX,
                };
            }
            Op::Update(UpdateOp::Event { key, event }) => self.update(key, event.status),
            _ => {}
        }
    }

    fn update(&mut self, key: &UpdateKey, to: UpdateStatus) {
        let from = self.tables.updates().get(key).unwrap().status();
        assert!(
            can_transition(from, to),
            "{key}: invalid transition from {from} to {to}"
        );
        self.rolled_back += u64::from(to == UpdateStatus::RolledBack);
    }

    /// Checks that each decision starts at the firing after the previous decision.
    fn decision(&mut self, job: &JobKey, version: u64, text: &str, zone: &str, run: &CronRun) {
        let (schedule, zone) = (Schedule::parse(text).unwrap(), Zone::named(zone).unwrap());
        let cursor = self.cursors.get_mut(&(job.clone(), version)).unwrap();
        let next = |at: Timestamp| schedule.next_after(&zone, at).unwrap();
        assert!(run.at > *cursor, "{job}: {run:?} was already decided");
        assert!(run.decided >= run.at, "{job}: {run:?} is in the future");
        let first = next(*cursor);
        if let CronOutcome::Missed {
            first: expected,
            count,
        } = run.outcome
        {
            assert_eq!(expected, first, "{job}: {run:?} skips an instant");
            let all = std::iter::successors(Some(first), |at| Some(next(*at)));
            let all = all.take_while(|at| *at <= run.at).count() as u64;
            let counted = u64::from(count) == all || count == MISSED_COUNT_MAX;
            assert!(counted, "{job}: {run:?} should count {all}");
            self.missed += all;
        } else {
            assert_eq!(run.at, first, "{job}: {run:?} skips an instant");
            self.runs += 1;
        }
        *cursor = run.at;
    }

    fn instances(&self, job: &JobKey) {
        let active = self.tables.active_tasks_of_job(job);
        let instances: Vec<u32> = active.map(|task| task.instance).collect();
        let distinct: BTreeSet<u32> = instances.iter().copied().collect();
        assert_eq!(distinct.len(), instances.len(), "{job}: {instances:?}");
    }

    fn hosts(&self) {
        for agent in self.tables.loaded_agents() {
            let used = self.tables.load(agent).map(|load| load.used());
            let used = used.unwrap_or_default();
            assert!(
                agents::total().fits(&used),
                "{agent} is overcommitted: {used:?}"
            );
        }
    }

    fn down(&self, at: Position) {
        let Some(record) = self.tables.updates().active().next() else {
            return;
        };
        let tasks = self.tables.active_tasks_of_job(&record.key().job);
        let up = tasks.filter(|task| task.status == ScheduleStatus::Running);
        let down = (INSTANCES as usize).saturating_sub(up.count());
        let (status, most) = (record.status(), self.most);
        assert!(
            down <= most,
            "at {at}: {down} down of {most} while {status}"
        );
    }
}
