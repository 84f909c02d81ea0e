//! A model of `aurora deploy`, which makes one call per turn and keeps no state across interruptions.

use super::cluster::Cluster;
use super::{BATCH, CRON, JOBS, JobView, Release, STORE};
use crate::clients::{self, key};
use aurora_engine::command::{
    Command, DeployCommand, DeployFailure, UndoCommand, UpdateCommand, UpdateRequest,
};
use aurora_model::{DataDirectory, JobKey, UpdateSettings};
use aurora_storage::{Application, ReplyCode, Tables};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

struct Step {
    job: JobKey,
    wanted: JobView,
    revision: String,
    is_change: bool,
    is_awaited: bool,
    is_submitted: bool,
}

pub struct Client {
    pub id: String,
    pub release: Release,
    steps: Vec<Step>,
    started: usize,
}

/// What a client has done in its turn.
pub enum Turn {
    Waited,
    Changed(JobKey),
    Failed(UndoCommand),
    Succeeded,
}

impl Client {
    /// Plans a deploy, and confirms the jobs that need no change.
    pub fn plan(cluster: &mut Cluster, release: Release) -> Self {
        let tables = cluster.tables();
        let plan = |(name, wanted): &(&str, JobView)| {
            let job = key(name);
            Step {
                is_change: JobView::planned(&tables, &job) != *wanted,
                is_awaited: tables.is_changing(&job),
                is_submitted: false,
                wanted: wanted.clone(),
                revision: tables.revision(&job),
                job,
            }
        };
        let (id, steps) = (cluster.rng.uuid(), release.iter().map(plan).collect());
        let client = Self {
            id,
            release,
            steps,
            started: 0,
        };
        for at in (0..client.steps.len()).filter(|at| !client.steps[*at].is_change) {
            cluster.submit(&client.command(at, None));
        }
        client
    }

    pub fn unchanged_jobs(&self) -> impl Iterator<Item = &JobKey> {
        self.steps
            .iter()
            .filter(|it| !it.is_change)
            .map(|it| &it.job)
    }

    pub fn has_work(&self) -> bool {
        self.steps.iter().any(|it| it.is_change || it.is_awaited)
    }

    pub fn take_turn(&mut self, cluster: &mut Cluster) -> Turn {
        let tables = cluster.tables();
        let started = &self.steps[..self.started];
        if let Some(step) = started
            .iter()
            .find(|it| JobView::planned(&tables, &it.job) != it.wanted)
        {
            return self.fail(step);
        }
        let is_last = self.started == self.steps.len();
        let holds_up =
            |it: &Step| tables.is_changing(&it.job) && (is_last || !is_serving(&tables, &it.job));
        if started.iter().any(holds_up) {
            return Turn::Waited;
        }
        if is_last {
            return Turn::Succeeded;
        }
        let at = self.started;
        self.started += 1;
        if !self.steps[at].is_change {
            return Turn::Waited;
        }
        let command = self.command(at, Some(change(cluster, &self.steps[at])));
        if cluster.submit(&command).code != ReplyCode::Ok {
            return self.fail(&self.steps[at]);
        }
        self.steps[at].is_submitted = true;
        Turn::Changed(self.steps[at].job.clone())
    }

    fn command(&self, at: usize, change: Option<Command>) -> Command {
        let first = if change.is_some() { at } else { 0 };
        let remaining = self.steps[first..].iter().filter(|it| it.is_change);
        Command::Deploy(Box::new(DeployCommand {
            job: self.steps[at].job.clone(),
            revision: Some(self.steps[at].revision.clone()),
            application: Some(Application {
                name: "shop".to_owned(),
                ..Application::default()
            }),
            replaces_data: false,
            id: Some(self.id.clone()),
            update_settings: None,
            message: None,
            siblings: JOBS.map(key).into(),
            remaining: remaining.map(|it| it.job.clone()).collect(),
            change,
        }))
    }

    fn fail(&self, step: &Step) -> Turn {
        let changed = self.steps.iter().filter(|it| it.is_submitted);
        Turn::Failed(UndoCommand {
            id: self.id.clone(),
            jobs: JOBS.map(key).into(),
            failure: Some(DeployFailure {
                job: step.job.clone(),
                is_unchanged: !step.is_change && !step.is_awaited,
                changed: changed.map(|it| it.job.clone()).collect(),
                has_run_batch: self.steps[..self.started]
                    .iter()
                    .any(|it| it.is_change && it.job.name() == BATCH),
            }),
            rejections: BTreeMap::new(),
            user: "u".to_owned(),
        })
    }
}

fn is_serving(tables: &Tables, job: &JobKey) -> bool {
    tables
        .updates()
        .active_of(job)
        .is_some_and(|it| tables.is_serving(it))
}

fn change(cluster: &mut Cluster, step: &Step) -> Command {
    let (name, user) = (step.job.name(), "u".to_owned());
    let count = step.wanted.instances.len() as u32;
    let mut config = clients::config(name, step.wanted.version, name != BATCH && name != CRON);
    if name == STORE {
        config.runtime.data = vec![DataDirectory::new("d".to_owned(), None, None)];
    }
    if name == BATCH {
        return Command::CreateJob {
            job: clients::job(config, count, None),
            user,
        };
    }
    if name == CRON {
        let job = clients::job(config, count, Some("0 0 1 1 *"));
        return Command::ScheduleCronJob {
            job,
            replace: false,
            user,
        };
    }
    let switch = name != STORE && !cluster.rng.one_in(3);
    let settings = UpdateSettings {
        guarded: Some(true),
        min_wait_in_running_ms: if cluster.rng.one_in(2) { 2_000 } else { 10_000 },
        overlap: switch,
        switch,
        ..clients::settings(&mut cluster.rng)
    };
    let request = UpdateRequest {
        config: Arc::new(config),
        instance_count: count,
        settings,
        metadata: BTreeSet::new(),
    };
    Command::Update(UpdateCommand::Start {
        request: Box::new(request),
        message: None,
        user,
    })
}
