//! Applies the steps of a deploy in order. Each watch ends before the next step, unless `--no-watch` is given.

use super::{converge, skipped, undo};
use crate::args::Deploy;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::ClusterJob;
use crate::plan::application::Leftover;
use crate::plan::step::{Action, Kind, Step};
use crate::plan::{network, notes, render};
use crate::session::Session;
use crate::tty::InterruptNotice;
use crate::wait::ports;
use crate::wait::rollout::restarts;
use crate::wait::rollout::service::{self, Reached};
use crate::wait::rollout::watches::Watches;
use aurora_base::clock::Instant;
use aurora_base::format;
use aurora_thrift::api::JobUpdateKey;
use std::time::Duration;

/// The progress of a deploy.
pub(super) struct Rollout<'a> {
    args: &'a Deploy,
    steps: &'a mut [Step],
    removals: &'a [Leftover],
    timeout: Duration,
    notice: &'a InterruptNotice,
    /// The start of each step so far.
    started: Vec<Instant>,
    /// The state of each step that serves or has ended.
    results: Vec<String>,
    watches: Watches,
}

/// An error, and the step that it belongs to, if any.
struct Failure(Option<usize>, CommandError);

impl From<CommandError> for Failure {
    fn from(error: CommandError) -> Self {
        Self(None, error)
    }
}

impl<'a> Rollout<'a> {
    pub(super) fn new(
        args: &'a Deploy,
        steps: &'a mut [Step],
        removals: &'a [Leftover],
        timeout: Duration,
        notice: &'a InterruptNotice,
    ) -> Self {
        Self {
            args,
            steps,
            removals,
            timeout,
            notice,
            started: Vec::new(),
            results: Vec::new(),
            watches: Watches::default(),
        }
    }

    /// Applies all steps, and waits for their watches unless `--no-watch` is given.
    pub(super) fn run(
        mut self,
        session: &mut Session<'_, '_>,
        reused_builds: &[ClusterJob],
    ) -> Outcome<()> {
        let Err(Failure(failed, mut error)) = self.apply_all(session) else {
            return Ok(());
        };
        if let Some(failed) = failed {
            self.set_result(session, failed, "failed");
            error.message += &self.clean_up(session, failed);
            let has_run = matches!(error.exit, Exit::CommandFailure | Exit::Timeout);
            if has_run && !self.args.rebuild && reused_builds.contains(&self.steps[failed].key) {
                error.message += "\nUnchanged build steps are reused. If their results no longer fit the hosts, \
                                  deploy with --rebuild.";
            }
        }
        Err(CommandError::new(
            error.exit,
            error.message + &self.skipped(),
        ))
    }

    fn apply_all(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        for at in 0..self.steps.len() {
            // Let the watches end first: a change to data could break their standbys, and cannot be rolled back.
            if self.steps[at].changes_data() {
                self.await_watches(session)?;
                self.await_earlier_watches(session, at)?;
            }
            if self.steps[at].hands_over_domain {
                self.await_watches(session)?;
            }
            while let Some(ended) = self.watches.take_ended(session)? {
                self.end_watch(session, &ended)?;
            }
            self.apply(session, at)
                .map_err(|error| Failure(Some(at), error))?;
            // Finish the watch first: a later job must not get a release that may still be rejected, because an
            // interrupted deploy would not roll that job back.
            if !self.args.no_watch {
                self.await_watches(session)?;
            }
        }
        self.watch_workers_for_crashes(session)?;
        self.check_services(session)?;
        let changed = self.steps.iter().filter(|it| it.action.is_change());
        for step in changed.clone().filter(|it| it.kind == Kind::Service) {
            notes::warn_about_new_service(session, &step.key)?;
        }
        if !self.watches.is_empty() && changed.count() > 1 {
            session.ctx.warn(self.watch_notice().trim_start());
        }
        Ok(())
    }

    /// Monitors each service that is deployed after a watched service for crashes, for the length of that watch. A
    /// worker loads the same code as the web service, but the worker's own update ends after two seconds.
    fn watch_workers_for_crashes(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        if self.args.no_watch {
            return Ok(());
        }
        let mut watch = Duration::ZERO;
        // A worker's step includes the stop of its old task, which can take longer than the watch.
        let all_running_since = session.ctx.time().now();
        for step in self.steps.iter() {
            let (Some(_), Ok(settings)) = (&step.started_update, &step.job.update) else {
                continue;
            };
            let is_update = matches!(step.action, Action::Update | Action::AwaitUpdate(_));
            if !is_update || step.changes_data() {
                continue;
            }
            if settings.switch == Some(true) {
                watch = Duration::from_millis(
                    settings
                        .min_wait_in_instance_running_ms
                        .unsigned_abs()
                        .into(),
                );
                continue;
            }
            self.notice.set("Interrupted. All jobs are deployed.");
            restarts::await_crash(session, &step.key, all_running_since + watch)?;
        }
        Ok(())
    }

    /// Checks that the services that have passed their watch have not failed while the rest was deployed.
    fn check_services(&self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        let steps = self.steps.iter().enumerate();
        let passed =
            steps.filter(|(_, it)| it.started_update.is_some() && !self.watches.contains(&it.key));
        for (at, step) in passed.clone() {
            if let Err(error) = restarts::require_working(session, &step.key, self.timeout) {
                // A lost connection to the scheduler does not mean that the service has failed.
                let has_failed = matches!(error.exit, Exit::CommandFailure | Exit::Timeout);
                return Err(Failure(has_failed.then_some(at), error));
            }
            restarts::check_domain(session, &step.key)?;
        }
        for (_, step) in passed {
            // Skip scaled jobs: more instances may be the fix for failing requests, and the failures take a moment to
            // end.
            let is_new = step.action != Action::Scale;
            if is_new && step.job.job["update_config"]["watch_traffic"] != false {
                restarts::require_successful_requests(session, &step.key)?;
            }
        }
        Ok(())
    }

    fn apply(&mut self, session: &mut Session<'_, '_>, at: usize) -> Outcome<()> {
        self.started.push(session.ctx.time().now());
        self.notice.set(&format!(
            "Interrupted at {}. An update or run that has started continues.{}{}",
            self.steps[at].key,
            self.watch_notice(),
            self.skipped()
        ));
        let reached = converge(session, self.args, &mut self.steps[at], self.timeout)?;
        let step = &self.steps[at];
        let (Reached::Serving, Some(update)) = (reached, &step.started_update) else {
            check_ports(session, step)?;
            return self.finish(session, at);
        };
        if let Err(error) = check_ports(session, step) {
            // The scheduler rolls back an update whose new port stays blocked, and names the cause.
            service::await_update(session, &step.key, update, self.timeout)?;
            return Err(error);
        }
        self.watches.add(&step.key, update);
        let (key, took) = (&step.key, self.took(session, at));
        session.ctx.print(&format!("{key}: serving{took}"));
        self.set_result(session, at, "serving");
        Ok(())
    }

    fn await_watches(&mut self, session: &mut Session<'_, '_>) -> Result<(), Failure> {
        while !self.watches.is_empty() {
            self.notice.set(&format!(
                "Interrupted.{}{}",
                self.watch_notice(),
                self.skipped()
            ));
            if let Some(ended) = self.watches.next_ended(session)? {
                self.end_watch(session, &ended)?;
            }
        }
        Ok(())
    }

    /// Waits for the watches that an earlier deploy has left, of the jobs after `at`. Their verdicts belong to it.
    fn await_earlier_watches(&self, session: &mut Session<'_, '_>, at: usize) -> Outcome<()> {
        for step in &self.steps[at + 1..] {
            if let Some(update) = &step.watched_update {
                drop(service::follow(
                    session,
                    &step.key,
                    update,
                    Reached::End,
                    self.timeout,
                )?);
            }
        }
        Ok(())
    }

    fn end_watch(
        &mut self,
        session: &mut Session<'_, '_>,
        (key, update): &(ClusterJob, JobUpdateKey),
    ) -> Result<(), Failure> {
        let at = self.steps.iter().position(|step| step.key == *key);
        let at = at.expect("a watch belongs to a step");
        let verdict = service::await_update(session, key, update, self.timeout);
        let finished = verdict.and_then(|()| self.finish(session, at));
        finished.map_err(|error| Failure(Some(at), error))
    }

    /// Reports a step that has succeeded.
    fn finish(&mut self, session: &mut Session<'_, '_>, at: usize) -> Outcome<()> {
        let step = &self.steps[at];
        network::check_open_ports(session, step);
        let failing = match step.kind {
            Kind::Service => restarts::check(session, &step.key)?,
            Kind::Batch | Kind::Cron => None,
        };
        let result = failing.unwrap_or(render::result(step).to_owned());
        let (key, took) = (&step.key, self.took(session, at));
        session.ctx.print(&format!("{key}: {result}{took}"));
        self.set_result(session, at, &result);
        Ok(())
    }

    /// Rolls back the other jobs after a failure. Returns lines for the error.
    fn clean_up(&mut self, session: &mut Session<'_, '_>, failed: usize) -> String {
        self.notice.set(&format!(
            "Interrupted after {} had failed. \"aurora revert\" undoes the rest of this deploy.",
            self.steps[failed].key
        ));
        let (undone, mut text) = undo::undo(
            session,
            self.steps,
            self.started.len(),
            &self.steps[failed],
            self.timeout,
        );
        for at in 0..self.steps.len() {
            if at != failed && undone.contains(&self.steps[at].key) {
                self.watches.remove(&self.steps[at].key);
                self.set_result(session, at, "rolled back");
            }
        }
        for (at, step) in self.steps.iter().enumerate() {
            let is_rolled_back =
                (at == failed && step.started_update.is_some()) || undone.contains(&step.key);
            if is_rolled_back && let Some(files) = &step.taken_over {
                text += &format!(
                    "\nThe previous version of {} has no such data, so after a rollback it lacks {files}. If \"aurora \
                     data list\" shows the data, the next deploy that declares it has them again. Otherwise save them \
                     now with \"aurora task cp --task\".",
                    step.key.job.name()
                );
            }
        }
        let has_run = self.steps[..failed].iter().filter(|it| it.runs_batch());
        let names = Vec::from_iter(has_run.map(|it| it.key.job.name())).join(", ");
        if !names.is_empty() && self.steps[failed].action == Action::Update {
            text += &format!(
                "\nWhat {names} has done is not undone. If it has changed a schema, the previous version may fail too: \
                 check the site now."
            );
        }
        text
    }

    fn set_result(&mut self, session: &mut Session<'_, '_>, at: usize, result: &str) {
        self.results
            .resize(self.results.len().max(at + 1), String::new());
        result.clone_into(&mut self.results[at]);
        session
            .ctx
            .report("jobs", render::json(self.steps, &self.results));
    }

    fn took(&self, session: &Session<'_, '_>, at: usize) -> String {
        let took = session.ctx.time().now().since(self.started[at]);
        match took.as_secs() {
            0 => String::new(),
            _ => format!(" ({})", format::duration(took)),
        }
    }

    fn skipped(&self) -> String {
        skipped(&self.steps[self.started.len()..], self.removals)
    }

    fn watch_notice(&self) -> String {
        if self.watches.is_empty() {
            return String::new();
        }
        format!(
            "\nThe scheduler keeps watching {}, and rolls back only a job that fails. \"aurora revert\" undoes the \
             rest.",
            self.watches.names()
        )
    }
}

impl Step {
    /// Whether it runs a batch job, such as a migration.
    pub(super) fn runs_batch(&self) -> bool {
        matches!(self.action, Action::Run | Action::AwaitRun(_))
    }

    fn changes_data(&self) -> bool {
        self.runs_batch() || self.action.is_change() && crate::task::has_data(&self.job.config)
    }
}

fn check_ports(session: &mut Session<'_, '_>, step: &Step) -> Outcome<()> {
    let remedy = "Free the port or expose another one, then deploy again.";
    ports::check(session, &step.key, &step.runtime, remedy)
}
