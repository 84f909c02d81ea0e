//! Methods that start temporary tasks.

use super::respond::{self, Handled};
use super::{Api, Origin};
use aurora_base::clock::Timestamp;
use aurora_base::frame;
use aurora_base::rng::Rng;
use aurora_engine::command::{Command, IncomingTask, TemporaryCommand, TemporaryKind};
use aurora_model::{DataOrigin, Incoming, IncomingStep, JobKey, SiblingInstance, TaskConfig};
use aurora_policy::temporary::name_prefix;
use aurora_policy::validate::check_key_length;
use aurora_storage::{JobRecord, JobState};
use aurora_thrift::api::{
    self, RestoreStep, StartBuild, StartRestore, StartRun, TemporaryJobResult,
};
use aurora_thrift::convert;
use std::collections::BTreeMap;

impl Api {
    pub(super) async fn start_build(&self, origin: Origin<'_>, args: StartBuild) -> Handled {
        let description = respond::required(args.description.as_ref(), "description")?;
        let job = self.validate_job(description)?;
        let key = job.key.clone();
        if !job.task.runtime.has_build() {
            return Err(respond::invalid(format!("Job {key} has no Build.")));
        }
        if let Some(awaited) = &args.awaited {
            let command = TemporaryCommand {
                key: respond::asserted_key(Some(awaited))?,
                kind: TemporaryKind::AwaitBuild(key),
                user: origin.user(),
            };
            return self
                .submit(origin, Command::Temporary(Box::new(command)))
                .await;
        }
        self.require_files(&job.task).await?;
        self.start_temporary(origin, &key, TemporaryKind::Build(job))
            .await
    }

    /// Keeps the next deploy after `--rebuild` from returning to the result that was replaced.
    pub(super) fn inherit_rebuild(&self, given: Option<&api::TaskConfig>, config: &mut TaskConfig) {
        let given = given.and_then(|it| it.runtime.as_ref()?.rebuild_id);
        if given.is_some() || !config.runtime.has_build() {
            return;
        }
        let tables = self.scheduler.tables();
        let commands = |it: &TaskConfig| {
            Vec::from_iter(it.runtime.build_steps.iter().map(|it| it.command.clone()))
        };
        let own = tables.stored_record(&config.job);
        let is_live = |record: &JobRecord| *record.state() != JobState::Killed;
        let mut source = own.map(|it| &it.current().job.task);
        // Only a new job inherits the rebuild ID of other jobs with the same build steps. An existing job may have
        // reverted that rebuild, and must not get it back.
        if config.runtime.has_build_steps() && own.is_none_or(|it| !is_live(it)) {
            let others = tables
                .stored_records()
                .filter(|it| is_live(it) || *it.key() == config.job)
                .map(|it| &it.current().job.task);
            let alike = others.filter(|it| {
                it.job.role() == config.job.role() && commands(it) == commands(config)
            });
            let nearest = alike.max_by_key(|it| {
                (
                    it.job.environment() == config.job.environment(),
                    it.runtime.rebuild_id,
                )
            });
            source = nearest.or(source);
        }
        config.runtime.rebuild_id = source.map_or(0, |it| it.runtime.rebuild_id);
    }

    pub(super) async fn start_run(&self, origin: Origin<'_>, args: StartRun) -> Handled {
        let key = respond::asserted_key(args.job.as_ref())?;
        let instance = args.instance.map(u32::try_from).transpose();
        let instance = instance.map_err(|_| respond::invalid("The instance is out of range."))?;
        if self.config.get().rules.is_mesos {
            let message = "aurora run is not available on Mesos; use aurora task ssh.";
            return Err(respond::invalid(message));
        }
        let record = self.scheduler.read().await?.job_record(&key);
        if let Some(record) = record {
            self.config
                .get()
                .rules
                .isolation
                .check(&record.current().job.task)?;
            self.require_files(&record.current().job.task).await?;
        }
        let job = key.clone();
        self.start_temporary(origin, &key, TemporaryKind::Run { job, instance })
            .await
    }

    pub(super) async fn start_restore(&self, origin: Origin<'_>, args: StartRestore) -> Handled {
        let key = respond::asserted_key(args.job.as_ref())?;
        let job = match (
            &args.description,
            self.scheduler.read().await?.job_record(&key),
        ) {
            (Some(description), _) => self.validate_job(description)?,
            (None, Some(record)) => aurora_model::JobConfiguration::clone(&record.current().job),
            (None, None) => return Err(respond::invalid(format!("Job {key} does not exist."))),
        };
        if job.key != key {
            return Err(respond::invalid("The description is that of another job."));
        }
        self.config.get().rules.isolation.check(&job.task)?;
        let step = match respond::required(args.step, "step")? {
            RestoreStep::Run => IncomingStep::Run,
            RestoreStep::Serve => IncomingStep::Serve,
            RestoreStep::Install => IncomingStep::Install,
        };
        if step != IncomingStep::Install {
            self.require_files(&job.task).await?;
        }
        let origin_of = |it: api::DataOrigin| {
            let id = it.identity.cast_unsigned();
            let time = Timestamp(it.time_ms);
            Some((it.name?, DataOrigin { id, time }))
        };
        let mut origins = BTreeMap::from_iter(args.origins.into_iter().filter_map(origin_of));
        origins.retain(|name, _| args.filled.contains(name));
        let source_instance = super::data::instance_id(args.source_instance.unwrap_or_default())?;
        let copy_of = args.source_job.map(|job| SiblingInstance {
            job,
            instance: source_instance,
        });
        let task = IncomingTask {
            config: job.task,
            instance: super::data::instance_id(args.instance)?,
            host: args.host,
            keeps_secret: args.keeps_secret,
            names: args.names.into_iter().collect(),
            incoming: Incoming {
                id: args.id.cast_unsigned(),
                step,
                filled: args.filled.into_iter().collect(),
                origins,
                returning: args.returning,
                copy_of,
            },
        };
        if task.incoming.step == IncomingStep::Install {
            self.release_if_dead(origin, &key, task.instance).await?;
        }
        self.start_temporary(origin, &key, TemporaryKind::Incoming(task))
            .await
    }

    async fn start_temporary(
        &self,
        origin: Origin<'_>,
        of: &JobKey,
        kind: TemporaryKind,
    ) -> Handled {
        let is_build = matches!(kind, TemporaryKind::Build(_));
        let key = temporary_key(&origin, of, is_build)?;
        let (job, user) = (Some(convert::job_key_to_wire(&key)), origin.user());
        let command = Command::Temporary(Box::new(TemporaryCommand { key, kind, user }));
        let outcome = self.submit(origin, command).await?;
        if outcome.is_ok() {
            return Ok(respond::found(TemporaryJobResult {
                job,
                is_awaitable: is_build.then_some(true),
            })
            .into());
        }
        Ok(outcome)
    }
}

/// Returns the key for a new temporary task of a job.
pub(super) fn temporary_key(
    origin: &Origin<'_>,
    of: &JobKey,
    is_build: bool,
) -> Result<JobKey, respond::Rejection> {
    // A retry gets the cached reply, so it must get the same name.
    let suffix = match origin.request_id {
        Some(id) => frame::checksum(id.as_bytes()),
        None => frame::checksum(Rng::from_os().uuid().as_bytes()),
    };
    let prefix = name_prefix(of, is_build);
    let name = format!("{prefix}{suffix:08x}");
    let key = JobKey::new(of.role(), of.environment(), &name);
    let key = key.map_err(|error| respond::invalid(error.to_string()))?;
    check_key_length(&key)?;
    Ok(key)
}

/// Returns the method that deploys the job. A build needs the same permission.
pub(super) fn deploy_method(description: &Option<api::JobConfiguration>) -> &'static str {
    match description {
        Some(job) if job.cron_schedule.is_some() => "scheduleCronJob",
        Some(job) if job.task_config.iter().any(|it| it.is_service) => "startJobUpdate",
        _ => "createJob",
    }
}
