//! Restores a backup that the leader has, for `aurora backup restore` and `aurora_admin scheduler_restore`.

use crate::context::Context;
use crate::exit::{CommandError, Exit, Outcome};
use crate::session::Session;
use crate::timeouts;
use crate::transport::scheduler::{Retry, expect_ok};
use aurora_thrift::api::ResponseCode;
use aurora_thrift::service::{NoArguments, Request, StageRecovery};

const RESTORE_FAILURE: &str = "The backup was not restored:";

/// The restore of one backup: [`Restore::stage`], then [`Restore::complete`].
pub(crate) struct Restore<'r> {
    pub cluster: &'r str,
    pub backup_id: &'r str,
    pub is_rehearsal: bool,
    pub skips_prompt: bool,
}

impl Restore<'_> {
    /// Stages the backup. Returns what a commit would stop, lack and declare lost.
    pub(crate) fn stage(&self, session: &mut Session<'_, '_>) -> Outcome<Vec<String>> {
        let request = Request::StageRecovery(Box::new(StageRecovery {
            backup_id: (!self.is_rehearsal).then(|| self.backup_id.to_owned()),
            rehearsal_backup_id: self.is_rehearsal.then(|| self.backup_id.to_owned()),
        }));
        let mut response = session.call(self.cluster, &request, Retry::ById)?;
        let mut notes = Vec::new();
        if response.response_code == Some(ResponseCode::Ok) {
            notes.extend(response.details.drain(..).filter_map(|it| it.message));
        }
        expect_ok(session.ctx, response, RESTORE_FAILURE)?;
        Ok(notes)
    }

    /// Shows the effects of the staged backup, prompts for confirmation, commits it and waits for the next leader.
    pub(crate) fn complete(
        &self,
        session: &mut Session<'_, '_>,
        effects: &[String],
    ) -> Outcome<()> {
        let unload = Request::UnloadRecovery(Box::new(NoArguments));
        if self.skips_prompt {
            effects.iter().for_each(|line| session.ctx.print(line));
        } else {
            // An interrupted prompt must not leave a staged backup, which would block the next restore.
            self.call(session, &unload)?;
            confirm(session.ctx, effects)?;
            self.stage(session)?;
        }
        if let Err(error) = self.call(session, &Request::CommitRecovery(Box::new(NoArguments))) {
            // A rejected commit leaves the backup staged.
            if error.exit == Exit::Api {
                drop(self.call(session, &unload));
            }
            return Err(error);
        }
        self.wait_for_leader(session)
    }

    fn wait_for_leader(&self, session: &mut Session<'_, '_>) -> Outcome<()> {
        session
            .ctx
            .print("The backup is committed. The leader is restarting; waiting for the next one.");
        session.ctx.expects_restart = true;
        session.ctx.time().sleep(timeouts::LEADER_EXIT_DELAY);
        let probe = Request::GetRoleSummary(Box::new(NoArguments));
        if let Err(error) = session.call(self.cluster, &probe, Retry::Always) {
            let message = format!(
                "The backup is restored, but no scheduler is responding: restart the schedulers. {}",
                error.message
            );
            return Err(CommandError::new(error.exit, message));
        }
        Ok(())
    }

    fn call(&self, session: &mut Session<'_, '_>, request: &Request) -> Outcome<()> {
        session.call_ok(self.cluster, request, Retry::ById, RESTORE_FAILURE)?;
        Ok(())
    }
}

fn confirm(ctx: &mut Context<'_>, effects: &[String]) -> Outcome<()> {
    // On stderr, so that they are visible if stdout is redirected.
    effects.iter().for_each(|line| ctx.print_error(line));
    match ctx.confirm("Restore it?") {
        Some(true) => Ok(()),
        Some(false) => Err(CommandError::failure("Cancelled. Nothing was changed.")),
        None => Err(CommandError::unconfirmed("changed")),
    }
}
