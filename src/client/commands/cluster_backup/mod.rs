//! `aurora backup setup`, `now`, `status` and `off`: the cluster's backups to a restic repository.

mod credentials;
pub(crate) mod deploys;
pub(crate) mod ports;
pub(crate) mod restore;

use super::host;
use crate::args::BackupSetup;
use crate::context::Context;
use crate::exit::{CommandError, Outcome};
use crate::session::Session;
use crate::timeouts;
use crate::transport::scheduler::Retry;
use aurora_base::clock::Timestamp;
use aurora_base::format;
use aurora_thrift::api::{GetClusterBackupResult, SecretText, StartClusterBackup};
use aurora_thrift::service::Request;

pub(super) fn setup(session: &mut Session<'_, '_>, args: &BackupSetup) -> Outcome<()> {
    let cluster = host::cluster(session, args.cluster.as_ref())?;
    // Check the permission first, so that nobody types a password only to be denied.
    fetch(session, &cluster)?;
    let repository = credentials::read(
        session.ctx,
        &args.repository,
        args.env_file.as_deref(),
        true,
    )?;
    if repository.local_path().is_some() {
        session.ctx.warn(
            "A directory survives the hosts only if it is mounted from elsewhere. Every scheduler needs it, writable \
             for the user aurora.",
        );
    }
    back_up(
        session,
        Some(&cluster),
        Some(SecretText(repository.to_json())),
    )?;
    session.ctx.print(
        "The leader now backs up the cluster hourly and after changes. Keep the address, the password and the \
         credentials outside the cluster: a restore needs them.",
    );
    Ok(())
}

/// Requests a backup and waits for it.
pub(super) fn back_up(
    session: &mut Session<'_, '_>,
    cluster: Option<&String>,
    settings: Option<SecretText>,
) -> Outcome<()> {
    let cluster = host::cluster(session, cluster)?;
    let heading = match settings {
        Some(_) => "The leader cannot use this repository, so the settings are unchanged:",
        None => "The backup failed:",
    };
    let request = Request::StartClusterBackup(Box::new(StartClusterBackup { settings }));
    session.call_ok(&cluster, &request, Retry::ById, heading)?;
    session.ctx.info("Waiting for the leader's backup");
    loop {
        session.ctx.time().sleep(timeouts::BACKUP_POLL_INTERVAL);
        let state = fetch(session, &cluster)?;
        if let Some(rejection) = state.rejection {
            return Err(CommandError::failure(format!("{heading}\n{rejection}")));
        }
        if !state.is_requested {
            return describe(session.ctx, state);
        }
    }
}

pub(super) fn status(session: &mut Session<'_, '_>, cluster: Option<&String>) -> Outcome<()> {
    let state = fetch(session, &host::cluster(session, cluster)?)?;
    describe(session.ctx, state)
}

pub(super) fn disable(session: &mut Session<'_, '_>, cluster: Option<&String>) -> Outcome<()> {
    let (cluster, request) = (
        host::cluster(session, cluster)?,
        Request::DisableClusterBackup(Box::default()),
    );
    session.call_ok(
        &cluster,
        &request,
        Retry::ById,
        "Cannot turn off the backups:",
    )?;
    session
        .ctx
        .print("The cluster's backups are off. The existing ones stay in their repository.");
    Ok(())
}

fn fetch(session: &mut Session<'_, '_>, cluster: &str) -> Outcome<GetClusterBackupResult> {
    let request = Request::GetClusterBackup(Box::default());
    let result = session.call_ok(
        cluster,
        &request,
        Retry::Always,
        "Cannot read the backup settings:",
    )?;
    result
        .and_then(|it| it.try_into().ok())
        .ok_or_else(|| CommandError::missing("backup settings"))
}

/// Fails unless the backups work.
fn describe(ctx: &mut Context<'_>, state: GetClusterBackupResult) -> Outcome<()> {
    let off =
        "The cluster is not backed up to a repository; run 'sudo aurora backup setup REPOSITORY'.";
    let repository = state.repository.ok_or_else(|| CommandError::failure(off))?;
    ctx.print(&format!("Repository:  {repository}"));
    ctx.report("repository", repository);
    for (label, field, ms) in [
        ("Last backup:", "saved", state.saved_ms),
        ("Last check: ", "checked", state.checked_ms),
    ] {
        let age = ms.map(|it| format::duration(ctx.time().wall().since(Timestamp(it))) + " ago");
        ctx.print(&format!("{label} {}", age.as_deref().unwrap_or("never")));
        let time = ms.and_then(|it| jiff::Timestamp::from_millisecond(it).ok());
        ctx.report(field, time.map(|it| it.to_string()));
    }
    state
        .omitted
        .iter()
        .for_each(|it| ctx.print(&format!("Not saved:   {it}")));
    ctx.report("omitted", state.omitted);
    if let Some(failure) = &state.maintenance_failure {
        ctx.warn_block(&format!(
            "The backup is saved, but the repository's maintenance failed: {failure}"
        ));
    }
    ctx.report("maintenance_failure", state.maintenance_failure);
    state.failure.map_or(Ok(()), |it| {
        Err(CommandError::failure(format!("The last run failed: {it}")))
    })
}
