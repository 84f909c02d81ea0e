//! Cron job methods.

use super::respond::Handled;

use super::{Api, Origin, respond};
use aurora_engine::command::{Command, DataCommand};
use aurora_policy::cron::Schedule;
use aurora_policy::validate::check_runnable;
use aurora_thrift::api;
use aurora_thrift::service::{DescheduleCronJob, StartCronJob};
use std::collections::BTreeSet;

impl Api {
    /// `scheduleCronJob`, and `replaceCronTemplate` if `replace`.
    pub(super) async fn schedule_cron_job(
        &self,
        origin: Origin<'_>,
        description: Option<api::JobConfiguration>,
        replace: bool,
        deployment: Option<api::Deployment>,
    ) -> Handled {
        let description = respond::required(description.as_ref(), "description")?;
        respond::asserted_key(description.key.as_ref())?;
        let job = self.validate_job(description)?;
        self.check_exposed_ports(&job.task)?;
        // The engine rejects an empty schedule with upstream's message.
        if let Some(text) = job.cron_schedule.as_deref().filter(|text| !text.is_empty())
            && let Err(error) = Schedule::parse(text)
        {
            return Err(respond::invalid(error.explained()));
        }
        let (key, user) = (job.key.clone(), origin.user());
        let command = Command::ScheduleCronJob { job, replace, user };
        self.submit_deployed(origin, key, command, deployment).await
    }

    pub(super) async fn deschedule_cron_job(
        &self,
        origin: Origin<'_>,
        args: DescheduleCronJob,
    ) -> Handled {
        let job = respond::asserted_key(args.job.as_ref())?;
        let user = origin.user();
        self.submit(origin, Command::DescheduleCronJob { job, user })
            .await
    }

    pub(super) async fn start_cron_job(&self, origin: Origin<'_>, args: StartCronJob) -> Handled {
        let job = respond::asserted_key(args.job.as_ref())?;
        let tables = self.scheduler.tables();
        if let Some(cron) = tables.cron_job(&job) {
            check_runnable(&cron.job.task)?;
        }
        drop(tables);
        let user = origin.user();
        if let Some(round) = &args.round {
            let mut jobs = BTreeSet::from([job.clone()]);
            for name in &round.jobs {
                let invalid = || respond::invalid(format!("Invalid job name {name:?}."));
                jobs.insert(job.sibling(name).ok_or_else(invalid)?);
            }
            let command = Command::Data(DataCommand::BackUp { jobs, user });
            return self.submit(origin, command).await;
        }
        self.submit(origin, Command::StartCronJob { job, user })
            .await
    }
}
