//! `aurora run`: runs a command in a temporary task.

use super::exec::{attach, terminal};
use crate::args::Run;
use crate::exec::{TargetTask, signal_status};
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::ClusterJob;
use crate::session::{Session, instance_of};
use crate::task::{host_of, id_of, is_active, message_of, runtime_of};
use crate::temporary::start_run;
use crate::timeouts;
use aurora_base::terminal::escape_line;
use aurora_thrift::api::{ScheduleStatus, ScheduledTask};
use nix::sys::signal::Signal;
use std::time::Duration;

/// Runs the command, and returns its exit status.
pub(crate) fn run(session: &mut Session<'_, '_>, args: &Run) -> Outcome {
    if args.command.iter().any(|it| it.contains("{{secret[")) {
        return Err(CommandError::parameter(
            "A command cannot refer to a secret, because other users can read command lines. Use a variable of the \
             job's env.",
        ));
    }
    let usage = "Name a deployed job before the command: aurora run JOB -- COMMAND";
    let job = args.place.job.resolve(session);
    let job = job.map_err(|it| it.advise(Exit::InvalidParameter, usage))?;
    let key = start_run(session, &job, args.place.instance)?;
    let task = wait_until_running(session, &key)?;
    let target = TargetTask {
        key,
        instance: instance_of(&task).unwrap_or_default(),
        id: id_of(&task).to_owned(),
        is_active: true,
    };
    let terminal = terminal(args.tty).filter(|_| !args.no_terminal);
    let exit = attach(session, &target, &args.command, terminal)?;
    // These signals may mean that the task was stopped while the command ran, so look up the reason.
    let signals = [Signal::SIGHUP, Signal::SIGKILL];
    let is_killed = signals.iter().any(|it| exit == signal_status(*it as i32));
    // With data, wait for the task to end. The agent then writes the directory's generation, which `tar` in an
    // immediately following run would report as a change.
    let has_data = runtime_of(&task).is_some_and(|it| !it.data.is_empty());
    if (is_killed || has_data)
        && let Some(reason) = interruption(session, &target.key)
    {
        session
            .ctx
            .print_error(&format!("The temporary task was stopped: {reason}"));
    }
    Ok(exit)
}

/// Waits for the task to stop. Returns the reason, unless its agent ended it after the command.
fn interruption(session: &mut Session<'_, '_>, key: &ClusterJob) -> Option<String> {
    use ScheduleStatus::{Draining, Failed, Killing, Lost};
    let time = session.ctx.time();
    let deadline = time.now() + timeouts::RUN_END_REPORT;
    while time.now() < deadline {
        let task = session.all_tasks(key).ok()?.pop()?;
        if task.status != Some(ScheduleStatus::Running) {
            let mut events = task.task_events.into_iter();
            return events
                .find(|it| matches!(it.status, Some(Draining | Failed | Killing | Lost)))?
                .message;
        }
        time.sleep(timeouts::RUN_END_REPORT / 10);
    }
    None
}

pub(super) fn wait_until_running(
    session: &mut Session<'_, '_>,
    key: &ClusterJob,
) -> Outcome<ScheduledTask> {
    let time = session.ctx.time();
    let (started, mut delay, mut shown) = (time.now(), Duration::ZERO, String::new());
    loop {
        let task = session.all_tasks(key)?.pop().unwrap_or_default();
        if task.status == Some(ScheduleStatus::Running) {
            return Ok(task);
        }
        let (host, message) = (host_of(&task).unwrap_or("its host"), message_of(&task));
        if !is_active(&task) {
            let reason = escape_line(message.unwrap_or("It has terminated."));
            let mut text = format!("The temporary task did not start on {host}: {reason}");
            if runtime_of(&task).is_some_and(|it| it.builds().next().is_some()) {
                text = format!("{text}\nFor the output of its build, run: aurora task logs {key}");
            }
            return Err(CommandError::api(text));
        }
        let progress = format!("Starting on {host}. {}", message.unwrap_or_default());
        if time.now().since(started) >= timeouts::RUN_PROGRESS_DELAY && progress != shown {
            session.ctx.print_error(progress.trim_end());
            shown = progress;
        }
        delay = timeouts::RUN_POLL_BACKOFF.double(delay);
        time.sleep(delay);
    }
}
