//! One function per command. Each reads its arguments, calls `plan`, `wait` or the session, and prints the result.

mod add;
mod backup;
pub(crate) mod cluster_backup;
mod config;
mod copy;
mod create;
mod cron;
mod data;
mod data_backup;
mod data_move;
mod data_restore;
mod deploy;
mod diff;
pub(crate) mod doctor;
mod edge;
mod exec;
mod history;
pub(crate) mod host;
mod init;
mod inspect;
mod kill;
mod listing;
mod logs;
mod overview;
mod plan;
mod quota;
mod remove;
mod restart;
mod revert;
mod run;
mod secret;
mod setting;
mod sla;
mod ssh;
mod ui;
mod update;
mod versions;

use super::args::{
    ConfigVerb, CronVerb, DataVerb, JobVerb, Noun, QuotaVerb, SlaVerb, TaskVerb, UpdateVerb,
};
use super::exit::{CommandError, Outcome};
use super::key::KeyError;
use super::session::Session;
use crate::session::show_instances;
use crate::task::config_of;
use aurora_thrift::api::{ScheduledTask, SlaPolicy};
use std::collections::BTreeSet;
use update::Change;

impl From<KeyError> for CommandError {
    fn from(error: KeyError) -> Self {
        Self::parameter(error.to_string())
    }
}

/// Runs a command.
///
/// # Errors
///
/// Fails if the command fails.
pub(crate) fn run(session: &mut Session<'_, '_>, noun: &Noun) -> Outcome {
    match noun {
        Noun::Init(_) => init::init(session),
        Noun::Deploy(args) => deploy::deploy(session, args),
        Noun::Status(args) => overview::status(session, args),
        Noun::Doctor(args) => doctor::doctor(session, args),
        Noun::Edge(noun) => edge::run(session, &noun.verb),
        Noun::Ui(args) => ui::ui(session, args),
        Noun::Run(args) => run::run(session, args),
        Noun::Job(job) => run_job(session, &job.verb),
        Noun::Backup(noun) => backup::run(session, &noun.verb),
        Noun::Config(config) => match &config.verb {
            ConfigVerb::List(args) => config::list(session, args),
        },
        Noun::Cron(cron) => match &cron.verb {
            CronVerb::Deschedule(args) => cron::deschedule(session, args),
            CronVerb::Schedule(args) => cron::schedule(session, args),
            CronVerb::Show(args) => cron::show(session, args),
            CronVerb::History(args) => history::cron(session, args),
            CronVerb::Start(args) => cron::start(session, args),
        },
        Noun::Data(data) => match &data.verb {
            DataVerb::Backup(args) => data_backup::run(session, args),
            DataVerb::List(args) => data::list(session, args),
            DataVerb::Move(args) => data_move::run(session, args),
            DataVerb::Restore(args) => data_restore::restore(session, args),
            DataVerb::Remove(args) => data::remove(session, args),
        },
        Noun::Host(noun) => host::run(session, &noun.verb),
        Noun::Quota(quota) => match &quota.verb {
            QuotaVerb::Get(args) => quota::get(session, args),
        },
        Noun::Update(update) => match &update.verb {
            UpdateVerb::Abort(args) => {
                update::change(session, &args.key, args.message.as_ref(), Change::Abort)
            }
            UpdateVerb::Info(args) => update::info(session, args),
            UpdateVerb::List(args) => update::list(session, args),
            UpdateVerb::Pause(args) => {
                update::change(session, &args.key, args.message.as_ref(), Change::Pause)
            }
            UpdateVerb::Resume(args) => {
                update::change(session, &args.key, args.message.as_ref(), Change::Resume)
            }
            UpdateVerb::Rollback(args) => update::rollback(session, args),
            UpdateVerb::Start(args) => update::start(session, args),
            UpdateVerb::Wait(args) => update::wait(session, args),
        },
        Noun::Secret(noun) => secret::run(session, &noun.verb),
        Noun::Setting(noun) => setting::run(session, &noun.verb),
        Noun::Sla(sla) => match &sla.verb {
            SlaVerb::JobUptime(args) => sla::job_uptime(session, args),
            SlaVerb::TaskUpCount(args) => sla::task_up_count(session, args),
        },
        Noun::Task(task) => match &task.verb {
            TaskVerb::Cp(args) => copy::copy(session, args),
            TaskVerb::Exec(args) => exec::exec(session, args),
            TaskVerb::Logs(args) => logs::logs(session, args),
            TaskVerb::Run(args) => ssh::run(session, args),
            TaskVerb::Ssh(args) => ssh::ssh(session, args),
            TaskVerb::Scp(args) => ssh::scp(session, args),
        },
    }
}

fn run_job(session: &mut Session<'_, '_>, verb: &JobVerb) -> Outcome {
    match verb {
        JobVerb::Create(args) => create::create(session, args),
        JobVerb::Status(args) => listing::status(session, args),
        JobVerb::List(args) => listing::list(session, args),
        JobVerb::Inspect(args) => inspect::inspect(session, args),
        JobVerb::Kill(args) => kill::kill(session, args),
        JobVerb::KillAll(args) => kill::kill_all(session, args),
        JobVerb::Restart(args) => restart::restart(session, args),
        JobVerb::Add(args) => add::add(session, args),
        JobVerb::Diff(args) => diff::diff(session, args),
        JobVerb::Open(args) => listing::open(session, args),
        JobVerb::Plan(args) => plan::plan(session, args),
        JobVerb::History(args) => history::job(session, args),
        JobVerb::Versions(args) => versions::versions(session, args),
        JobVerb::Revert(args) => revert::revert(session, args),
        JobVerb::Scale(args) => versions::scale(session, args),
        JobVerb::Stop(args) => versions::stop(session, args),
        JobVerb::Start(args) => versions::start(session, args),
        JobVerb::Remove(args) => remove::remove(session, args),
    }
}

/// Rejects negative failure limits and empty batches.
fn check_limits(batch_size: u32, max_total_failures: i64) -> Outcome<()> {
    if max_total_failures < 0 {
        let message = "--max-total-failures must not be negative";
        return Err(CommandError::parameter(message));
    }
    if batch_size == 0 {
        return Err(CommandError::parameter("--batch-size must be at least 1"));
    }
    Ok(())
}

/// Implements `--strict`.
fn require_active(wanted: &BTreeSet<u32>, active: &BTreeSet<u32>) -> Outcome<()> {
    if wanted.is_subset(active) {
        return Ok(());
    }
    let absent = show_instances(wanted.difference(active));
    Err(CommandError::parameter(format!(
        "Invalid instance parameter: {absent}"
    )))
}

/// Warns if the job has an SLA policy: neither kill nor restart respects it.
fn warn_about_sla_policy(session: &mut Session<'_, '_>, tasks: &[ScheduledTask], doing: &str) {
    let promises = |task: &ScheduledTask| {
        let policy = config_of(task).and_then(|c| c.sla_policy.as_ref());
        matches!(
            policy,
            Some(SlaPolicy::CountSlaPolicy(_) | SlaPolicy::PercentageSlaPolicy(_))
        )
    };
    if tasks.iter().any(promises) {
        let text = format!("WARNING: {doing} instances without updating SlaPolicy.");
        session.ctx.print_error(&text);
    }
}
