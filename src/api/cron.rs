//! Methods that concern cron jobs.

use super::change::refused;
use super::{Api, Origin, Outcome, respond, validate};
use aurora_domain::cron::Schedule;
use aurora_domain::validate::check_runnable;
use aurora_engine::command::Command;
use aurora_thrift::api;
use aurora_thrift::service::{DescheduleCronJob, StartCronJob};

impl Api {
    /// `scheduleCronJob`, and `replaceCronTemplate` if `replace`.
    pub(super) async fn schedule_cron_job(
        &self,
        origin: Origin<'_>,
        description: Option<api::JobConfiguration>,
        replace: bool,
    ) -> Outcome {
        let Some(description) = &description else {
            return refused(respond::error("description is not set"));
        };
        if let Err(refusal) = respond::asserted_key(description.key.as_ref()) {
            return refused(refusal);
        }
        let job = match validate::job(&self.config.rules, description) {
            Ok(job) => job,
            Err(invalid) => return refused(invalid),
        };
        // The scheduler answers an empty schedule as upstream does.
        if let Some(text) = job.cron_schedule.as_deref().filter(|text| !text.is_empty())
            && let Err(error) = Schedule::parse_new(text)
        {
            return refused(respond::invalid(error.explained()));
        }
        let user = origin.user();
        let command = Command::ScheduleCronJob { job, replace, user };
        self.submit(origin, command).await
    }

    pub(super) async fn deschedule_cron_job(
        &self,
        origin: Origin<'_>,
        args: DescheduleCronJob,
    ) -> Outcome {
        let job = match respond::asserted_key(args.job.as_ref()) {
            Ok(job) => job,
            Err(invalid) => return refused(invalid),
        };
        let user = origin.user();
        self.submit(origin, Command::DescheduleCronJob { job, user })
            .await
    }

    pub(super) async fn start_cron_job(&self, origin: Origin<'_>, args: StartCronJob) -> Outcome {
        let job = match respond::asserted_key(args.job.as_ref()) {
            Ok(job) => job,
            Err(invalid) => return refused(invalid),
        };
        let tables = self.scheduler.tables();
        let cron = tables.cron_job(&job);
        if let Some(Err(invalid)) = cron.map(|cron| check_runnable(&cron.job.task)) {
            return refused(invalid);
        }
        drop(tables);
        let user = origin.user();
        self.submit(origin, Command::StartCronJob { job, user })
            .await
    }
}
