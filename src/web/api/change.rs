//! Mutating methods. Each submits one command.

use super::respond::Handled;
use super::respond::{self};
use super::{Api, Origin, Outcome, update_changes};
use aurora_engine::command::{Command, SubmitError};
use aurora_policy::validate::check_runnable;
use aurora_thrift::convert;
use aurora_thrift::service::{AddInstances, CreateJob, KillTasks, RestartShards};

impl Api {
    pub(super) async fn submit(&self, origin: Origin<'_>, command: Command) -> Handled {
        self.require_bundles(&command).await?;
        let request = origin.request_id.map(str::to_owned);
        match self.scheduler.submit(request, command).await {
            Ok(reply) => Ok(self.response_to(reply).into()),
            Err(
                error @ (SubmitError::Busy | SubmitError::NotReady | SubmitError::Reconnecting),
            ) => Err(respond::transient(error.to_string())),
            Err(SubmitError::Unknown) => Ok(Outcome::Unknown),
        }
    }

    pub(super) async fn create_job(&self, origin: Origin<'_>, args: CreateJob) -> Handled {
        let description = respond::required(args.description.as_ref(), "description")?;
        let job = self.validate_job(description)?;
        self.check_exposed_ports(&job.task)?;
        if job.cron_schedule.is_some() {
            return Err(respond::invalid(
                "Cron jobs may only be created/updated by calling scheduleCronJob.",
            ));
        }
        let (key, user) = (job.key.clone(), origin.user());
        let command = Command::CreateJob { job, user };
        self.submit_deployed(origin, key, command, args.deployment)
            .await
    }

    pub(super) async fn add_instances(&self, origin: Origin<'_>, args: AddInstances) -> Handled {
        let key = respond::required(args.key.as_ref(), "key")?;
        let job = respond::asserted_key(key.job_key.as_ref())?;
        if args.count <= 0 {
            return Err(respond::invalid("Instance count must be positive."));
        }
        let instance = key.instance_id.cast_unsigned();
        let tables = self.scheduler.tables();
        let model = tables.active_instance(&job, instance);
        if let Some(task) = model {
            check_runnable(&task.config)?;
            self.config.get().rules.isolation.check(&task.config)?;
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

    pub(super) async fn kill_tasks(&self, origin: Origin<'_>, args: KillTasks) -> Handled {
        let job = respond::asserted_key(args.job.as_ref())?;
        // COMPAT: a message of any length is accepted. Every task stores it, so it is truncated.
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

    pub(super) async fn restart_shards(&self, origin: Origin<'_>, args: RestartShards) -> Handled {
        let job = respond::asserted_key(args.job.as_ref())?;
        if args.shard_ids.is_empty() {
            return Err(respond::error("shardIds must not be empty"));
        }
        let command = Command::RestartShards {
            job,
            shards: convert::instance_ids(&args.shard_ids),
            user: origin.user(),
        };
        self.submit(origin, command).await
    }
}
