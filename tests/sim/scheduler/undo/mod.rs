//! Deploys of an application that fail, with interruptions, failovers, concurrent deploys and other commands.
//!
//! After a failed deploy, each job must have exactly what it had before, unless the reply names it with a reason. The
//! checks use their own record of each deploy, and not that of the scheduler.
//!
//! `AURORA_SEED=n cargo test -p aurora-sim-scheduler replay_undo` reruns one seed, and prints its commands.

mod client;
mod cluster;

use crate::clients::key;
use aurora_engine::command::{Command, JobAction, JobCommand, UndoCommand};
use aurora_model::{JobKey, MilliCpus, UpdateStatus};
use aurora_policy::update::InjectedBug;
use aurora_storage::{JobKind, JobState, ReplyCode, ReplyResult, Tables, VersionOutcome};
use client::{Client, Turn};
use cluster::Cluster;
use std::collections::{BTreeMap, BTreeSet};

const STORE: &str = "store";
const BATCH: &str = "migrate";
const CRON: &str = "report";
const JOBS: [&str; 6] = [STORE, BATCH, "api", CRON, "web", "worker"];
const ROUNDS: usize = 8;
const TICKS_MAX: usize = 2_000;

/// The jobs of a file, in order.
type Release = Vec<(&'static str, JobView)>;

/// What a user sees of a job. The default is a job that does not exist.
#[derive(Clone, Debug, Default, PartialEq)]
struct JobView {
    version: i64,
    instances: BTreeSet<u32>,
    is_stopped: bool,
}

impl JobView {
    /// Returns what a job has once its active update has ended.
    fn planned(tables: &Tables, job: &JobKey) -> Self {
        let Some(record) = tables.stored_record(job) else {
            return Self::default();
        };
        let (current, is_stopped) = (record.current(), tables.is_stopped(record));
        let update = tables.updates().active_of(job);
        let is_forward = update
            .is_none_or(|it| VersionOutcome::of_update(it.status()) == VersionOutcome::InProgress);
        let instances = match current.kind() {
            JobKind::Service if !is_stopped => tables.instances_after_update(job, is_forward),
            _ => (0..tables.desired_count(record)).collect(),
        };
        let is_removed = *record.state() == JobState::Killed && update.is_none();
        if is_removed || instances.is_empty() && !record.is_idle() {
            return Self::default();
        }
        let config = tables.cron_job(job).map_or(&current.job, |it| &*it.job);
        Self {
            version: config.task.resources.cpus.0,
            is_stopped: is_stopped
                || !is_forward && matches!(record.state(), JobState::Stopped { .. }),
            instances,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Violation {
    NoEnd,
    /// A job has neither its earlier state nor a reason.
    NotRestored,
    /// A job stays although no rule keeps it.
    NeedlessObstacle,
    LaterChangeLost,
    RolledBackAcrossBatch,
    DataRolledBack,
    StillMixed,
}

/// What one deploy has done, in all its attempts.
#[derive(Default)]
struct History {
    before: BTreeMap<JobKey, JobView>,
    /// Whether another deploy or command has run at the same time.
    is_disturbed: bool,
}

struct Simulation {
    cluster: Cluster,
    file: Release,
    version: i64,
    histories: BTreeMap<String, History>,
    /// The deploy that has last decided what each job runs.
    deciders: BTreeMap<JobKey, String>,
    /// The states that the jobs of ended deploys must reach, unless something else changes them first.
    expected: BTreeMap<JobKey, JobView>,
    restored: usize,
}

impl Simulation {
    /// Edits the file, and returns a release of it that may have a broken service.
    fn edit(&mut self) -> Release {
        let rng = &mut self.cluster.rng;
        for (name, job) in &mut self.file {
            if job.version == 0 || rng.one_in(if [STORE, BATCH].contains(name) { 4 } else { 2 }) {
                self.version += 1;
                job.version = self.version;
            }
            if job.instances.is_empty() || *name != BATCH && rng.one_in(3) {
                job.instances = (0..=rng.below(3) as u32).collect();
            }
        }
        let mut release = self.file.clone();
        if !rng.one_in(3) {
            self.version += 1;
            release[[2, 4, 5, 5][rng.index(4)]].1.version = self.version;
            self.cluster.broken.insert(MilliCpus(self.version));
        }
        release
    }

    /// Changes a job as an operator would.
    fn intervene(&mut self) {
        let rng = &mut self.cluster.rng;
        let (job, user) = (key(JOBS[2 + rng.index(4)]), "operator".to_owned());
        let actions = [
            JobAction::Scale(0),
            JobAction::Scale(4),
            JobAction::Stop,
            JobAction::Remove,
        ];
        let command = match actions.get(rng.index(5)) {
            Some(&action) => Command::Job(JobCommand {
                job: job.clone(),
                action,
                user,
            }),
            None if job.name() == CRON => return,
            // This leaves a gap in the instances.
            None => Command::KillTasks {
                job: job.clone(),
                instances: [0].into(),
                message: None,
                user,
            },
        };
        if self.cluster.submit(&command).code == ReplyCode::Ok {
            self.expected.remove(&job);
            self.deciders.remove(&job);
            self.disturb();
        }
    }

    fn disturb(&mut self) {
        self.histories
            .values_mut()
            .for_each(|it| it.is_disturbed = true);
    }

    /// Plans a deploy while an `unfinished` one may be running or interrupted.
    fn plan(&mut self, release: Release, unfinished: Option<&Client>) -> Client {
        let client = Client::plan(&mut self.cluster, release);
        let mut history = History::default();
        if let Some(other) = unfinished {
            let is_repeat = other.release == client.release && client.has_work();
            history.is_disturbed = !is_repeat || self.histories[&other.id].is_disturbed;
        }
        let tables = self.cluster.tables();
        for job in client.unchanged_jobs() {
            let Some(decider) = self.deciders.remove(job) else {
                continue;
            };
            // A plain repeat must continue the interrupted deploy. Among several actors, either decision is right.
            let is_continued = if history.is_disturbed || self.histories[&decider].is_disturbed {
                let change = tables.stored_record(job).and_then(|it| it.last_change());
                change.is_some_and(|it| it.deploy.as_ref() == Some(&client.id))
            } else {
                unfinished.is_some_and(|it| it.id == decider)
            };
            if is_continued {
                let earlier = self.histories[&decider].before[job].clone();
                history.is_disturbed |= self.histories[&decider].is_disturbed;
                history.before.insert(job.clone(), earlier);
                self.deciders.insert(job.clone(), client.id.clone());
            }
        }
        // A real client waits for a rollback, whereas this one is rejected.
        history.is_disturbed |= tables
            .updates()
            .active()
            .any(|it| it.status() == UpdateStatus::RollingBack);
        self.histories.insert(client.id.clone(), history);
        client
    }

    fn run_round(&mut self) -> Result<(), Violation> {
        let release = self.edit();
        let mut clients = vec![self.plan(release, None)];
        let mut is_alone = true;
        for _ in 0..TICKS_MAX {
            self.cluster.tick();
            let mut client = clients.swap_remove(self.cluster.rng.index(clients.len()));
            match self.cluster.rng.below(120) {
                0 | 1 => {
                    for _ in 0..self.cluster.rng.below(20) {
                        self.cluster.tick();
                    }
                    client = self.plan(client.release.clone(), Some(&client));
                }
                2 if is_alone => {
                    let release = self.edit();
                    clients.push(self.plan(release, Some(&client)));
                    is_alone = false;
                }
                3 => self.intervene(),
                _ => {}
            }
            if !is_alone {
                self.disturb();
            }
            if self.take_turn(&mut client)? {
                clients.push(client);
            }
            if clients.is_empty() {
                return self.settle();
            }
        }
        Err(Violation::NoEnd)
    }

    /// Returns whether the client goes on.
    fn take_turn(&mut self, client: &mut Client) -> Result<bool, Violation> {
        let tables = self.cluster.tables();
        let history = self.histories.get_mut(&client.id).unwrap();
        match client.take_turn(&mut self.cluster) {
            Turn::Waited => {}
            Turn::Changed(job) => {
                self.deciders.insert(job.clone(), client.id.clone());
                history
                    .before
                    .insert(job.clone(), JobView::planned(&tables, &job));
                self.expected.remove(&job);
            }
            Turn::Failed(command) => return self.undo(command).map(|()| false),
            Turn::Succeeded if !history.is_disturbed && !tables.mixed_applications().is_empty() => {
                return Err(Violation::StillMixed);
            }
            Turn::Succeeded => {
                // The failure of a concurrent deploy must not undo this one.
                self.expected.extend(
                    client
                        .release
                        .iter()
                        .map(|(name, view)| (key(name), view.clone())),
                );
                return Ok(false);
            }
        }
        Ok(true)
    }

    fn undo(&mut self, command: UndoCommand) -> Result<(), Violation> {
        let submitted = command.failure.clone().unwrap().changed;
        let (id, before) = (command.id.clone(), self.cluster.tables());
        let Some(ReplyResult::Undo(results)) = self
            .cluster
            .submit(&Command::Undo(Box::new(command)))
            .result
        else {
            return Err(Violation::NotRestored);
        };
        let (history, after) = (&self.histories[&id], self.cluster.tables());
        let has_batch = history.before.contains_key(&key(BATCH));
        for (job, earlier) in history.before.iter().filter(|it| it.0.name() != BATCH) {
            let is_named = results
                .iter()
                .any(|it| it.job == *job && it.obstacle.is_some());
            let is_moved = JobView::planned(&before, job) != JobView::planned(&after, job);
            let is_own = self.deciders.get(job) == Some(&id);
            let is_relied_on = self.expected.get(job).is_some_and(|it| it != earlier);
            if is_moved && (!is_own || is_relied_on) {
                return Err(Violation::LaterChangeLost);
            } else if is_moved && has_batch {
                return Err(Violation::RolledBackAcrossBatch);
            } else if is_moved && job.name() == STORE {
                return Err(Violation::DataRolledBack);
            } else if is_named && !has_batch && !history.is_disturbed && job.name() != STORE {
                return Err(Violation::NeedlessObstacle);
            } else if !is_own && !is_named && submitted.contains(job) {
                return Err(Violation::NotRestored);
            } else if is_own && !is_named {
                self.expected.insert(job.clone(), earlier.clone());
                self.restored += 1;
            }
        }
        Ok(())
    }

    /// Waits for the end of all updates, and compares the jobs and their tasks with what is expected.
    fn settle(&mut self) -> Result<(), Violation> {
        let mut quiet = 0;
        for _ in 0..TICKS_MAX {
            self.cluster.tick();
            let tables = self.cluster.tables();
            quiet += usize::from(!JOBS.iter().any(|it| tables.is_changing(&key(it))));
            if quiet < 4 {
                continue;
            }
            for (job, expected) in std::mem::take(&mut self.expected) {
                // A return to a broken version fails, which the client reports.
                if self.cluster.broken.contains(&MilliCpus(expected.version)) {
                    continue;
                }
                let found = JobView::planned(&tables, &job);
                let mut tasks = tables.active_tasks_of_job(&job);
                if found != expected
                    || tasks.any(|it| {
                        expected.is_stopped || it.config.resources.cpus.0 != expected.version
                    })
                {
                    println!("{job} has {found:?} instead of {expected:?}");
                    return Err(Violation::NotRestored);
                }
            }
            return Ok(());
        }
        Err(Violation::NoEnd)
    }
}

/// Runs one seed, and returns how many jobs went back.
fn run(seed: u64) -> Result<usize, Violation> {
    let mut simulation = Simulation {
        cluster: Cluster::new(seed),
        file: JOBS.map(|name| (name, JobView::default())).into(),
        version: 10,
        histories: BTreeMap::new(),
        deciders: BTreeMap::new(),
        expected: BTreeMap::new(),
        restored: 0,
    };
    for _ in 0..ROUNDS {
        simulation.run_round()?;
        simulation.intervene();
        simulation.settle()?;
    }
    Ok(simulation.restored)
}

#[test]
fn failed_deploy_restores_each_job_or_names_it() {
    let first = crate::number("AURORA_FIRST_SEED").unwrap_or(0);
    let count = aurora_testkit::by_effort(4, 60, 1_500);
    let run = |seed| run(seed).unwrap_or_else(|it| panic!("seed {seed}: {it:?}"));
    let restored: usize = (first..first + count).map(run).sum();
    assert!(restored as u64 > 3 * count, "{restored}");
}

#[test]
fn replay_undo() {
    run(crate::number("AURORA_SEED").unwrap_or(1_047)).unwrap();
}

#[test]
#[cfg_attr(
    not(debug_assertions),
    ignore = "release builds have no injection points"
)]
fn every_broken_rule_of_undo_is_found() {
    for (bug, expected) in [
        (InjectedBug::UndoLaterChanges, Violation::LaterChangeLost),
        (
            InjectedBug::UndoAcrossBatch,
            Violation::RolledBackAcrossBatch,
        ),
        (InjectedBug::RemoveIdleJobs, Violation::NotRestored),
    ] {
        InjectedBug::set(Some(bug));
        let seed = (0..300).find(|seed| run(*seed) == Err(expected));
        InjectedBug::set(None);
        let seed = seed.unwrap_or_else(|| panic!("{bug:?} was not found"));
        assert_eq!(run(seed).err(), None, "seed {seed} fails without {bug:?}");
    }
}
