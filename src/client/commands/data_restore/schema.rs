//! Tells whether the restored data fits the code: which batch jobs are due, and which deploys are unfinished.

use super::jobs::{Job, sudo};
use crate::exit::Outcome;
use crate::key::ClusterJob;
use crate::session::Session;
use aurora_model::{Backup, software};
use aurora_thrift::api::{GetProblemsResult, JobState, Problem};
use aurora_thrift::service::Request;

/// What the scheduler notes about the applications of some jobs.
#[derive(Default)]
pub(super) struct Notes<'a> {
    /// The batch jobs that have to run again.
    due: Vec<&'a Job>,
    unfinished: Vec<Unfinished<'a>>,
}

/// A job that a deploy has not reached.
struct Unfinished<'a> {
    key: ClusterJob,
    /// `None` if the deploy was to create it.
    job: Option<&'a Job>,
    note: Problem,
}

/// Whether the job `key` may be in the application of `other`. That is known only if it has a `deployed` version.
fn is_in_application_of(key: &ClusterJob, deployed: Option<&Job>, other: &Job) -> bool {
    match deployed {
        Some(job) => job.application() == other.application(),
        None => other.is_beside(key),
    }
}

/// Replaces jobs with their deployed versions, because a job from a file does not know its application.
fn as_deployed<'j>(jobs: &'j [&Job], deployed: &'j [Job]) -> impl Iterator<Item = &'j Job> {
    jobs.iter()
        .map(|&job| deployed.iter().find(|it| it.key == job.key).unwrap_or(job))
}

impl<'a> Notes<'a> {
    pub(super) fn read(
        session: &mut Session<'_, '_>,
        deployed: &'a [Job],
        jobs: &[&Job],
    ) -> Outcome<Self> {
        let mut notes = Self::default();
        let Some(ClusterJob { cluster, .. }) = jobs.first().map(|it| &it.key) else {
            return Ok(notes);
        };
        let found: GetProblemsResult = session
            .query(cluster, &Request::GetProblems(Box::default()))?
            .unwrap_or_default();
        for note in found.notes {
            let is_due = match note.kind.as_deref() {
                Some(Backup::DUE_NOTE) => true,
                Some(Backup::UNFINISHED_NOTE) => false,
                _ => continue,
            };
            let key: ClusterJob =
                format!("{cluster}/{}", note.subject.as_deref().unwrap_or_default()).parse()?;
            let job = deployed.iter().find(|it| it.key == key);
            if !as_deployed(jobs, deployed).any(|it| is_in_application_of(&key, job, it)) {
                continue;
            }
            if is_due {
                notes.due.extend(job);
            } else {
                notes.unfinished.push(Unfinished { key, job, note });
            }
        }
        Ok(notes)
    }

    /// Whether a service can answer now. A migration needs its database, whereas a site on an older schema may not
    /// become ready before the migration.
    pub(super) fn can_service_answer(&self, job: &Job) -> bool {
        software::is_restored_as_database(&job.runtime)
            || !self
                .due
                .iter()
                .any(|it| it.application() == job.application())
    }

    pub(super) fn warn_about_unfinished(&self, session: &mut Session<'_, '_>) {
        for Unfinished { key, note, .. } in &self.unfinished {
            let [summary, detail] =
                [&note.summary, &note.detail].map(|it| it.as_deref().unwrap_or_default());
            session.ctx.warn(&format!(
                "{key}: {summary}: {detail}. Once the data is restored, run 'aurora deploy' with the job file of the \
                 release that you want. Do not run its migration alone."
            ));
        }
    }

    /// Names the due jobs. The restore does not run them, because the user may be undoing one.
    pub(super) fn report_due_jobs(&self, session: &mut Session<'_, '_>) {
        let mut commands = Vec::new();
        for job in &self.due {
            // The migration of an unfinished deploy would break the services that it has not reached.
            if !self
                .unfinished
                .iter()
                .any(|it| is_in_application_of(&it.key, it.job, job))
            {
                commands.push(format!("  {}aurora start {}", sudo(), job.key));
            }
        }
        if !commands.is_empty() {
            session.ctx.print(
                "The restored data lacks the effect of these batch jobs, such as a migration's schema. Unless you are \
                 going back to the code before them, run:",
            );
            session.ctx.print_lines(commands);
        }
        session.ctx.report(
            "due",
            Vec::from_iter(self.due.iter().map(|it| it.key.to_string())),
        );
        for Unfinished { key, .. } in &self.unfinished {
            session.ctx.print(&format!(
                "Now run 'aurora deploy' with the job file of {key}, in the release that fits this data."
            ));
        }
        let unfinished = self.unfinished.iter().map(|it| it.key.to_string());
        session.ctx.report("unfinished", Vec::from_iter(unfinished));
    }

    /// Names the other batch jobs in the applications of `owners`. Their times say nothing about the data of another
    /// job or environment.
    pub(super) fn report_other_batch_jobs(
        &self,
        session: &mut Session<'_, '_>,
        deployed: &[Job],
        owners: &[&Job],
        former_names: &[&str],
    ) {
        let mut commands = Vec::new();
        let kept = deployed.iter().filter(|it| {
            it.state != Some(JobState::Killed) && !former_names.contains(&it.key.job.name())
        });
        for job in kept.filter(|it| !it.is_service && !it.is_cron) {
            let key = &job.key;
            if as_deployed(owners, deployed)
                .any(|it| it.application() == job.application() || job.uses_data_of(&it.key))
                && self.due.iter().all(|it| it.key != *key)
            {
                commands.push(format!("  aurora deploy --rerun {}", key.job.name()));
            }
        }
        if !commands.is_empty() {
            session.ctx.print(
                "It is not known whether the restored data has the effect of these batch jobs. If its schema is older \
                 than the code, run the migration among them, with the job file:",
            );
            session.ctx.print_lines(commands);
        }
    }
}
