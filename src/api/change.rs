//! Methods that change something: each becomes one command.

use super::respond::{self, Refusal};
use super::{Api, Origin, Outcome, update_changes, validate};
use aurora_domain::validate::check_runnable;
use aurora_engine::command::{Command, SubmitError};
use aurora_thrift::convert;
use aurora_thrift::service::{AddInstances, CreateJob, KillTasks, RestartShards};

pub(super) fn refused(refusal: impl Into<Refusal>) -> Outcome {
    let Refusal(response) = refusal.into();
    Outcome::Answer(response)
}

impl Api {
    pub(super) async fn submit(&self, origin: Origin<'_>, command: Command) -> Outcome {
        let request = origin.request_id.map(str::to_owned);
        match self.scheduler.submit(request, command).await {
            Ok(reply) => Outcome::Answer(Box::new(respond::replied(reply))),
            Err(error @ (SubmitError::Busy | SubmitError::NotReady)) => {
                refused(respond::transient(error.to_string()))
            }
            Err(SubmitError::Unknown) => Outcome::Unknown,
        }
    }

    pub(super) async fn create_job(&self, origin: Origin<'_>, args: CreateJob) -> Outcome {
        let Some(description) = &args.description else {
            return refused(respond::error("description is not set"));
        };
        let job = match validate::job(&self.config.rules, description) {
            Ok(job) => job,
            Err(invalid) => return refused(invalid),
        };
        if job.cron_schedule.is_some() {
            return refused(respond::invalid(
                "Cron jobs may only be created/updated by calling scheduleCronJob.",
            ));
        }
        let user = origin.user();
        self.submit(origin, Command::CreateJob { job, user }).await
    }

    pub(super) async fn add_instances(&self, origin: Origin<'_>, args: AddInstances) -> Outcome {
        let Some(key) = &args.key else {
            return refused(respond::error("key is not set"));
        };
        let job = match respond::asserted_key(key.job_key.as_ref()) {
            Ok(job) => job,
            Err(invalid) => return refused(invalid),
        };
        if args.count <= 0 {
            return refused(respond::invalid("Instance count must be positive."));
        }
        let instance = key.instance_id.cast_unsigned();
        let tables = self.scheduler.tables();
        let model = tables.active_instance(&job, instance);
        if let Some(Err(invalid)) = model.map(|task| check_runnable(&task.config)) {
            return refused(invalid);
        }
        drop(tables);
        let command = Command::AddInstances {
            job,
            instance,
            count: args.count,
            user: origin.user(),
        };
        self.submit(origin, command).await
    }

    pub(super) async fn kill_tasks(&self, origin: Origin<'_>, args: KillTasks) -> Outcome {
        let job = match respond::asserted_key(args.job.as_ref()) {
            Ok(job) => job,
            Err(invalid) => return refused(invalid),
        };
        // COMPAT: a message of any length is accepted. Every task stores it, so only its beginning is kept.
        let shortened = |text: String| text.chars().take(update_changes::MAX_MESSAGE).collect();
        let message = args.message.filter(|text| !text.is_empty());
        let message = message.map(shortened);
        let command = Command::KillTasks {
            job,
            instances: convert::instance_ids(&args.instances),
            message,
            user: origin.user(),
        };
        self.submit(origin, command).await
    }

    pub(super) async fn restart_shards(&self, origin: Origin<'_>, args: RestartShards) -> Outcome {
        let job = match respond::asserted_key(args.job.as_ref()) {
            Ok(job) => job,
            Err(invalid) => return refused(invalid),
        };
        if args.shard_ids.is_empty() {
            return refused(respond::error("shardIds must not be empty"));
        }
        let command = Command::RestartShards {
            job,
            shards: convert::instance_ids(&args.shard_ids),
            user: origin.user(),
        };
        self.submit(origin, command).await
    }
}
