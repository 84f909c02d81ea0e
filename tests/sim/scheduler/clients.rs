//! Simulated clients, which submit jobs and updates, retry until they get a reply, and remember what was acknowledged.

use aurora_base::rng::Rng;
use aurora_engine::command::{Command, request_of};
use aurora_engine::command::{UpdateChange, UpdateCommand, UpdateRequest};
use aurora_model::{
    CronCollisionPolicy, ExecutorConfig, JobConfiguration, JobKey, MilliCpus, Resources,
    TaskConfig, UpdateKey, UpdateSettings, UpdateStrategy,
};
use aurora_testkit::tasks;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Number of instances of the job that is updated.
pub const INSTANCES: u32 = 6;

/// Versions of that job with this last digit always fail to start.
pub const BAD: i64 = 3;

/// The effect to record when a request succeeds.
#[derive(Clone, Debug)]
pub enum Acknowledged {
    Cron,
    Nothing,
    Service(JobKey, u32),
    Update,
}

/// A command that has no reply yet.
pub struct Request {
    pub id: String,
    pub command: Command,
    pub promise: Acknowledged,
    /// The host, process and token of the last attempt.
    pub attempt: Option<(usize, u64, u64)>,
}

#[derive(Default)]
pub struct Clients {
    pub waiting: Vec<Request>,
    pub next: u64,
    /// The acknowledged services, with their instance counts.
    pub services: BTreeMap<JobKey, u32>,
    pub updates: Vec<UpdateKey>,
    pub version: i64,
}

pub fn key(name: &str) -> JobKey {
    JobKey::new("role", "prod", name).unwrap()
}

pub fn config(name: &str, cpus: i64, is_service: bool) -> TaskConfig {
    TaskConfig {
        is_service,
        tier: Some("preemptible".into()),
        resources: Resources {
            cpus: MilliCpus(cpus),
            ram_mb: 64,
            disk_mb: 16,
            ports: 0,
            gpus: 0,
        },
        executor: Some(ExecutorConfig {
            name: Some("AuroraExecutor".into()),
            data: Some("{}".into()),
        }),
        ..tasks::minimal_config(key(name))
    }
}

pub fn job(task: TaskConfig, instances: u32, schedule: Option<&str>) -> JobConfiguration {
    JobConfiguration {
        key: task.job.clone(),
        owner: None,
        cron_schedule: schedule.map(str::to_owned),
        cron_collision_policy: CronCollisionPolicy::KillExisting,
        task: Arc::new(task),
        instance_count: instances,
        cron_timezone: None,
    }
}

/// Returns the settings of an unguarded update with a random strategy.
pub fn settings(rng: &mut Rng) -> UpdateSettings {
    let group_size = 1 + rng.index(2) as i32;
    UpdateSettings {
        strategy: match rng.one_in(2) {
            true => UpdateStrategy::Queue { group_size },
            false => UpdateStrategy::Batch {
                group_size,
                autopause: false,
            },
        },
        max_per_instance_failures: 0,
        max_failed_instances: 0,
        min_wait_in_running_ms: 1_000,
        rollback_on_failure: true,
        only: Vec::new(),
        block_if_no_pulses_after_ms: 0,
        sla_aware: false,
        group_size,
        wait_for_batch_completion: false,
        guarded: None,
        progress_deadline_secs: None,
        overlap: false,
        ignores_traffic: false,
        switch: false,
    }
}

impl Clients {
    pub fn submit(&mut self, command: Command, promise: Acknowledged) {
        self.next += 1;
        let id = request_of(&format!("request-{}", self.next), b"");
        self.waiting.push(Request {
            id,
            command,
            promise,
            attempt: None,
        });
    }

    pub fn schedule(&mut self, task: TaskConfig, schedule: &str, policy: CronCollisionPolicy) {
        let mut job = job(task, 2, Some(schedule));
        job.cron_collision_policy = policy;
        let user = "u".to_owned();
        self.submit(
            Command::ScheduleCronJob {
                job,
                replace: false,
                user,
            },
            Acknowledged::Cron,
        );
    }

    pub fn create(&mut self, name: &str, instances: u32) {
        let command = Command::CreateJob {
            job: job(config(name, 50, true), instances, None),
            user: "u".to_owned(),
        };
        self.submit(command, Acknowledged::Service(key(name), instances));
    }

    pub fn start_update(&mut self, rng: &mut Rng) {
        self.version += 1;
        let settings = UpdateSettings {
            guarded: Some(self.version % 2 == 0),
            // Clock jumps must not fail an update.
            progress_deadline_secs: Some(3_600),
            ..settings(rng)
        };
        let command = Command::Update(UpdateCommand::Start {
            request: Box::new(UpdateRequest {
                config: Arc::new(config("updated", 100 + self.version, true)),
                instance_count: INSTANCES,
                settings,
                metadata: BTreeSet::default(),
            }),
            message: None,
            user: "u".into(),
        });
        self.submit(command, Acknowledged::Update);
    }

    pub fn change(&mut self, key: &UpdateKey, change: UpdateChange) {
        let command = Command::Update(UpdateCommand::Change {
            key: key.clone(),
            change,
            message: None,
            user: "u".into(),
        });
        self.submit(command, Acknowledged::Nothing);
    }

    /// Marks the requests sent to a terminated process for retry.
    pub fn lost(&mut self, host: usize, boot: u64) {
        for request in &mut self.waiting {
            if request
                .attempt
                .is_some_and(|(m, b, _)| (m, b) == (host, boot))
            {
                request.attempt = None;
            }
        }
    }
}
