//! `aurora data move`.

use super::data::{Selection, text};
use crate::args::DataMove;
use crate::convert;
use crate::exit::{CommandError, Exit, Outcome};
use crate::key::ClusterJob;
use crate::session::Session;
use crate::transport::scheduler::Retry;
use aurora_base::format;
use aurora_thrift::api::{MoveData, ScheduleStatus, TemporaryJobResult};
use aurora_thrift::service::Request;

/// Moves the data of an instance to another host.
pub(crate) fn run(session: &mut Session<'_, '_>, args: &DataMove) -> Outcome {
    let (Selection { key, .. }, found) = Selection::resolve(session, &args.target, None)?;
    let (instance, old, new) = (found[0].instance, text(&found[0].host), &args.host);
    if found.iter().any(|it| it.instance != instance) {
        return Err(CommandError::parameter(format!(
            "Several instances of {key} have data. Specify one, such as {key}/{instance}"
        )));
    }
    let request = Request::MoveData(Box::new(MoveData {
        job: Some(convert::job_key(&key.job)),
        instance,
        host: Some(new.clone()),
        accept: args.accept.then_some(true),
        follows_task: Some(true),
    }));
    let heading = "Cannot move the data:";
    let result = session.call_ok(&key.cluster, &request, Retry::ById, heading)?;
    let task =
        result.and_then(|it| convert::model_key(&TemporaryJobResult::try_from(it).ok()?.job?));
    let has_task = task.is_some();
    if let Some(job) = task {
        let task = ClusterJob::new(&key.cluster, job);
        let size: Option<i64> = found.iter().map(|it| it.copy.as_ref()?.size_bytes).sum();
        let size =
            size.map(|it| format!(" (last measured: {})", format::bytes(it.cast_unsigned())));
        session.ctx.print(&format!(
            "Moving the data from {old} to {new}{}.",
            size.unwrap_or_default()
        ));
        session.ctx.print(&format!(
            "This continues without the client. To cancel it: aurora job killall {task}"
        ));
        if let Some(message) = crate::temporary::follow(session, &task, ScheduleStatus::Finished)? {
            let text =
                format!("The move did not finish: {message}\nThe instance stays pinned to {old}.");
            return Err(CommandError::api(text));
        }
    }
    let ctx = &mut *session.ctx;
    ctx.report("job", key.to_string());
    ctx.report("instance", instance);
    ctx.report("host", new.as_str());
    ctx.report("previous_host", old);
    ctx.print(&format!("{key}/{instance} is pinned to {new}."));
    if old != new {
        if !has_task && !args.accept {
            ctx.print(
                "Only the pin has moved: to copy or compare data, both hosts must be connected.",
            );
        }
        let verbs = if has_task {
            "deleted"
        } else {
            "copied or deleted"
        };
        ctx.print(&format!(
            "No files were {verbs}. Keep the copy on {old} until the job runs on {new} with its data."
        ));
    }
    Ok(Exit::Ok)
}
