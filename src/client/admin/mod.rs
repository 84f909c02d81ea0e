//! The admin client: `aurora_admin COMMAND ...`.
//!
//! Commands, options, output and statuses are the same as in upstream's tool: every failure has
//! status 1, and log lines go to stderr.

pub(crate) mod cluster;
mod command;
mod data;
mod drain;
mod hosts;
mod quota;
mod recovery;
mod sla;
mod tasks;
#[cfg(test)]
mod tests;

pub(crate) use command::syntax;

use super::context::{Context, RealTime, Settings};
use super::exit::{CommandError, Exit, Outcome};
use super::session::{Connect, Session};
use super::transport::scheduler::{Retry, details};
use super::transport::zookeeper;
use aurora_base::rng::Rng;
use aurora_thrift::api::{ResponseCode, ResponseResult};
use aurora_thrift::api::{ScheduleStatus, ScheduleStatusResult, ScheduledTask, TaskQuery};
use aurora_thrift::service::GetTasksWithoutConfigs;
use aurora_thrift::service::Request;
use command::{Invocation, ParsedCommand};
use std::io::Write;

/// Creates a fatal error with exit status 1.
fn fail(message: impl Into<String>) -> CommandError {
    CommandError::new(Exit::Failure, message)
}

/// Runs the tool with the settings of the process environment and returns its exit status. `args` excludes the
/// executable's name.
pub fn main(args: &[String], out: &mut dyn Write, err: &mut dyn Write) -> u8 {
    let mut ctx = Context::new(out, err, &RealTime, Settings::from_env());
    let status = run(args, &mut ctx, &zookeeper::transport);
    super::transport::tunnel::close_all();
    status
}

/// Runs the tool in the given context and returns its exit status.
pub fn run(args: &[String], ctx: &mut Context<'_>, connect: Connect<'_>) -> u8 {
    let result = match command::read(args) {
        Ok(Invocation::Print { text, exit }) => {
            ctx.print_block(&text);
            return exit.code();
        }
        Ok(Invocation::Run(given)) => {
            ctx.verbose = given.is_on("v");
            ctx.quiet = given.is_on("q");
            ctx.settings.bypass_leader_redirect = given.is_on("bypass_leader_redirect");
            run_command(ctx, connect, &given)
        }
        Err(error) => Err(error),
    };
    match result {
        Ok(()) => Exit::Ok.code(),
        Err(error) => {
            if !error.message.is_empty() {
                ctx.print_error_block(&format!("FATAL] {}", error.message));
            }
            Exit::Failure.code()
        }
    }
}

fn run_command(ctx: &mut Context<'_>, connect: Connect<'_>, given: &ParsedCommand) -> Outcome<()> {
    let session = Session::start(ctx, connect, Rng::from_os())?;
    let cluster = given.word(0).to_owned();
    session.cluster(&cluster)?;
    let mut admin = Admin { session, cluster };
    match given.command {
        "get_cluster_config" => cluster::get_cluster_config(&mut admin, given),
        "get_scheduler" => cluster::get_scheduler(&mut admin),
        "host_activate" => hosts::activate(&mut admin, given),
        "host_deactivate" => hosts::deactivate(&mut admin, given),
        "host_drain" => drain::host_drain(&mut admin, given),
        "host_status" => hosts::status(&mut admin, given),
        "increase_quota" => quota::increase(&mut admin, given),
        "prune_tasks" => tasks::prune(&mut admin, given),
        "query" => tasks::query(&mut admin, given),
        "reconcile_tasks" => tasks::reconcile(&mut admin, given),
        "scheduler_backup_now" => recovery::backup_now(&mut admin),
        "scheduler_commit_recovery" => recovery::commit(&mut admin),
        "scheduler_delete_recovery_tasks" => recovery::delete_tasks(&mut admin, given),
        "scheduler_list_backups" => recovery::list_backups(&mut admin),
        "scheduler_print_recovery_tasks" => recovery::print_tasks(&mut admin),
        "scheduler_restore" => recovery::restore(&mut admin, given),
        "scheduler_snapshot" => recovery::snapshot(&mut admin),
        "scheduler_stage_recovery" => recovery::stage(&mut admin, given),
        "scheduler_unload_recovery" => recovery::unload(&mut admin),
        "set_quota" => quota::set(&mut admin, given),
        "sla_host_drain" => hosts::sla_drain(&mut admin, given),
        "sla_list_safe_domain" => sla::list_safe_domain(&mut admin, given),
        "sla_probe_hosts" => sla::probe_hosts(&mut admin, given),
        other => Err(fail(format!("unknown command {other}"))),
    }
}

/// A running command and its cluster.
struct Admin<'w, 'a> {
    session: Session<'w, 'a>,
    cluster: String,
}

impl Admin<'_, '_> {
    /// Calls the scheduler and logs the response. Any code other than OK is an error.
    fn call(&mut self, request: &Request, repeat: Retry) -> Outcome<Option<ResponseResult>> {
        let response = self.session.call(&self.cluster, request, repeat)?;
        let code = response.response_code;
        let name = code.map_or("none", ResponseCode::name);
        let message = format!(
            "Response from scheduler: {name} (message: {})",
            details(&response)
        );
        match code {
            Some(ResponseCode::Ok) => {
                self.session.ctx.info(&message);
                Ok(response.result)
            }
            _ => Err(fail(message)),
        }
    }

    /// Sends a read-only request. Returns `None` if the response holds no result of type `T`.
    fn query<T: TryFrom<ResponseResult>>(&mut self, request: &Request) -> Outcome<Option<T>> {
        let result = self.call(request, Retry::Always)?;
        Ok(result.and_then(|result| result.try_into().ok()))
    }

    /// Returns the tasks that are in one of these states, without their executor data.
    fn tasks_in(&mut self, states: &[ScheduleStatus]) -> Outcome<Vec<ScheduledTask>> {
        let query = Some(TaskQuery {
            statuses: states.to_vec(),
            ..TaskQuery::default()
        });
        let request = Request::GetTasksWithoutConfigs(Box::new(GetTasksWithoutConfigs { query }));
        let found: ScheduleStatusResult = self.query(&request)?.unwrap_or_default();
        Ok(found.tasks)
    }

    fn print(&mut self, text: &str) {
        self.session.ctx.print(text);
    }

    fn info(&mut self, text: &str) {
        self.session.ctx.info(text);
    }

    fn warn(&mut self, text: &str) {
        self.session.ctx.warn(text);
    }
}
