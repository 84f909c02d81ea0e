//! The temporary tasks that restore one instance. Only the last one changes anything that a job uses.

use super::jobs::Job;
use crate::args::DataRestore;
use crate::commands::run::wait_until_running;
use crate::exit::{CommandError, Outcome};
use crate::key::ClusterJob;
use crate::plan::current::data_directories;
use crate::session::Session;
use crate::task::{host_of, id_of};
use crate::{convert, exec, files, temporary};
use aurora_base::rng::Rng;
use aurora_model::Backup;
use aurora_policy::temporary::FLUSH_TIMEOUT_SECS;
use aurora_restic::SavedCopy;
use aurora_thrift::api::{DataOrigin, ListData, RestoreStep, ScheduleStatus, StartRestore};
use aurora_thrift::service::Request;

/// A directory, and the backup that was chosen for it.
pub(super) struct Part<'a> {
    pub(super) name: &'a String,
    pub(super) job: &'a Job,
    pub(super) copy: SavedCopy,
}

pub(super) struct Restore<'a> {
    pub(super) owner: &'a Job,
    /// What all its requests have in common. The first task decides the host if the user has not.
    pub(super) request: StartRestore,
    pub(super) is_only_if_lost: bool,
    /// Whether the restored data differs from the latest backups, which the next restore would bring back.
    pub(super) needs_backup: bool,
    /// The backup jobs that must use the deployed value of their secret, because the latest value finds no backups.
    pub(super) with_old_secret: Vec<ClusterJob>,
    pub(super) is_from_other_environment: bool,
}

impl<'a> Restore<'a> {
    pub(super) fn new(
        owner: &'a Job,
        instance: i32,
        names: Vec<String>,
        args: &DataRestore,
    ) -> Self {
        Self {
            owner,
            request: StartRestore {
                instance,
                host: args.host.clone(),
                id: Rng::from_os().next_u64().cast_signed(),
                names,
                ..StartRestore::default()
            },
            is_only_if_lost: args.all,
            needs_backup: false,
            with_old_secret: Vec::new(),
            is_from_other_environment: false,
        }
    }
}

impl Restore<'_> {
    fn start(
        &self,
        session: &mut Session<'_, '_>,
        job: &Job,
        step: RestoreStep,
    ) -> Outcome<ClusterJob> {
        let request = Request::StartRestore(Box::new(StartRestore {
            job: Some(convert::job_key(&job.key.job)),
            description: job.loaded.as_ref().map(|it| it.config.clone()),
            step: Some(step),
            keeps_secret: self.with_old_secret.contains(&job.key),
            ..self.request.clone()
        }));
        Ok(temporary::start(
            session,
            &job.key,
            &request,
            "Failed to start a temporary task:",
        )?
        .0)
    }

    /// Whether data that seemed lost is back, as when its host has only been slow to reconnect.
    pub(super) fn is_obsolete(&self, session: &mut Session<'_, '_>) -> Outcome<bool> {
        let query = ListData {
            job: Some(convert::job_key(&self.owner.key.job)),
            ..ListData::default()
        };
        let mut found = data_directories(session, &self.owner.key.cluster, query)?;
        found.retain(|it| {
            it.instance == self.request.instance
                && it.name.iter().any(|it| self.request.names.contains(it))
        });
        Ok(self.is_only_if_lost && !found.iter().all(super::scope::is_lost))
    }

    /// Runs the program of a backup job, and returns its output.
    fn run(
        &mut self,
        session: &mut Session<'_, '_>,
        job: &Job,
        arguments: &[&str],
    ) -> Outcome<Vec<u8>> {
        let key = self.start(session, job, RestoreStep::Run)?;
        let task = wait_until_running(session, &key)?;
        self.request.host = host_of(&task).map(str::to_owned);
        let words = [&[Backup::PROGRAM, Backup::MODE], arguments].concat();
        let output = exec::capture(session, &key.cluster, id_of(&task), &words)?;
        await_end(session, &key, ScheduleStatus::Killed)?;
        Ok(output)
    }

    /// Runs the backup job's program for a query before the actual restore. The restore can continue if the query
    /// fails.
    fn run_backup_query(
        &mut self,
        session: &mut Session<'_, '_>,
        job: &Job,
        arguments: &[&str],
    ) -> Outcome<Vec<u8>> {
        let output = self.run(session, job, arguments);
        if output.is_err() {
            // Use a new ID: the agent deletes the new directories of the failed ID as soon as no task uses them.
            self.request.id = Rng::from_os().next_u64().cast_signed();
        }
        output
    }

    /// Returns the backups of a backup job's directory, or of the directory with the key `other`, oldest first.
    pub(super) fn list(
        &mut self,
        session: &mut Session<'_, '_>,
        job: &Job,
        other: Option<&str>,
    ) -> Outcome<Vec<SavedCopy>> {
        let output =
            self.run_backup_query(session, job, &[&["list"], other.as_slice()].concat())?;
        serde_json::from_slice(&output).map_err(|error| {
            CommandError::failure(format!("Cannot read the list of backups: {error}"))
        })
    }

    /// Adds the backup sizes that older versions of restic do not record. Ignores errors, as the sizes are optional.
    pub(super) fn fetch_sizes(
        &mut self,
        session: &mut Session<'_, '_>,
        job: &Job,
        copies: &mut [SavedCopy],
    ) {
        let unknown = Vec::from_iter(copies.iter_mut().filter(|it| it.size.is_none()));
        if unknown.is_empty() {
            return;
        }
        let words = Vec::from_iter(
            ["sizes"]
                .into_iter()
                .chain(unknown.iter().map(|it| it.id.as_str())),
        );
        let output = self
            .run_backup_query(session, job, &words)
            .unwrap_or_default();
        let sizes: Vec<Option<u64>> = serde_json::from_slice(&output).unwrap_or_default();
        for (copy, size) in unknown.into_iter().zip(sizes) {
            copy.size = size;
        }
    }

    /// Fills the new directories. Nothing that a job uses changes yet.
    pub(super) fn fill_new_directories(
        &mut self,
        session: &mut Session<'_, '_>,
        parts: &mut [Part<'_>],
    ) -> Outcome<()> {
        // Restore files before dumps, because the server that loads a dump may need them.
        parts.sort_by_key(|it| it.copy.is_dump);
        for part in parts {
            session.ctx.print(&format!(
                "Restoring '{}' of {}/{}.",
                part.name, self.owner.key, self.request.instance
            ));
            if part.copy.is_dump {
                self.load_dump(session, part)?;
            } else {
                self.run(session, part.job, &["files", &part.copy.id])?;
            }
            self.request.filled.push(part.name.clone());
            let series = part.copy.series.as_deref().unwrap_or_default();
            self.request.origins.push(DataOrigin {
                name: Some(part.name.clone()),
                identity: u64::from_str_radix(series, 16).unwrap_or(0).cast_signed(),
                time_ms: part.copy.time_ms,
            });
        }
        Ok(())
    }

    /// Replaces the instance's directories with the new ones.
    pub(super) fn install(&self, session: &mut Session<'_, '_>) -> Outcome<()> {
        if self.is_obsolete(session)? {
            return Err(CommandError::failure(
                "Its data has returned meanwhile, and was not replaced.",
            ));
        }
        let key = self.start(session, self.owner, RestoreStep::Install)?;
        await_end(session, &key, ScheduleStatus::Finished)
    }

    /// Deletes the new directories of a failed restore. The agent does so by itself if a task of the restore has
    /// failed.
    pub(super) fn discard(&mut self, session: &mut Session<'_, '_>, parts: &[Part<'_>]) {
        self.request.filled.clear();
        if let Some(part) = parts.first() {
            drop(self.run(session, part.job, &["discard"]));
        }
    }

    fn load_dump(&mut self, session: &mut Session<'_, '_>, part: &Part<'_>) -> Outcome<()> {
        if let Some(loaded) = &self.owner.loaded {
            files::upload(session, loaded)?;
        }
        let is_offline = part.job.runtime.backup.iter().any(|it| it.is_offline);
        let key = self.start(
            session,
            self.owner,
            if is_offline {
                RestoreStep::Run
            } else {
                RestoreStep::Serve
            },
        )?;
        let with_logs = |error: CommandError| {
            CommandError::failure(format!(
                "{}\nFor its output, run: aurora logs {key}",
                error.message
            ))
        };
        wait_until_running(session, &key).map_err(with_logs)?;
        self.run(session, part.job, &["dump", &part.copy.id])?;
        // Once the dump is loaded, the agent stops the temporary task with the job's stop signal.
        session
            .ctx
            .print("Loaded the dump; waiting for its task to stop.");
        let (time, limit) = (
            session.ctx.time(),
            self.owner.runtime.stop_timeout_secs.max(FLUSH_TIMEOUT_SECS),
        );
        let began = time.now();
        await_end(session, &key, ScheduleStatus::Killed).map_err(with_logs)?;
        // A stop that used up its timeout ended in a kill. Allow 10 % less, because the stop started before `began`.
        if time.now().since(began).as_secs() >= u64::from(limit - limit / 10) {
            let message = "The service had to be killed, so its files may be incomplete. Make its command pass its \
                           stop_signal on to the server, or raise stop_timeout_secs.";
            return Err(with_logs(CommandError::failure(message)));
        }
        Ok(())
    }
}

fn await_end(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
    expected: ScheduleStatus,
) -> Outcome<()> {
    match temporary::follow(session, key, expected)? {
        Some(reason) => Err(CommandError::failure(format!(
            "A temporary task ended early. {reason}"
        ))),
        None => Ok(()),
    }
}
