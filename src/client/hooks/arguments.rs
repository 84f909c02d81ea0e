//! Expands a short job name for command hooks, whose policies depend on the role and environment of a full key.

use crate::exit::Outcome;
use crate::names;
use crate::names::{InstanceName, InstancesName, JobName};
use crate::session::{JobSource, Session};
use serde_json::{Map, Value};

/// The arguments that hooks receive as key objects; see `loader/plugins.py`.
const JOB_ARGUMENTS: [&str; 3] = ["jobspec", "instance_spec", "task_instance"];

/// Replaces the job's name with its full key in the named arguments `given` and in the command line `args`.
pub(crate) fn expand_job(
    session: &mut Session<'_, '_>,
    path: &[String],
    given: &mut Map<String, Value>,
    args: &mut [String],
) -> Outcome<()> {
    let text = |name: &str| given.get(name).and_then(Value::as_str);
    let Some((argument, typed)) = JOB_ARGUMENTS
        .into_iter()
        .find_map(|it| Some((it, text(it)?)))
    else {
        return Ok(());
    };
    let command = path.join(" ");
    let name = match argument {
        "task_instance" => typed.parse().map(|it: InstanceName| it.job),
        "jobspec" if command != "update start" => typed.parse(),
        _ => typed.parse().map(|it: InstancesName| it.parts(session).0),
    };
    let Ok(name @ (JobName::Name(_) | JobName::Key(_))) = name else {
        return Ok(());
    };
    let key = match command.as_str() {
        "job list" | "job status" => names::job_of_prefix(session, typed)?,
        "cron schedule" | "job create" | "job diff" | "job inspect" | "update start" => {
            let bind = given
                .get("bind")
                .and_then(Value::as_array)
                .into_iter()
                .flatten();
            let bind = Vec::from_iter(bind.filter_map(|it| it.as_str()?.parse().ok()));
            let is_json = text("read_json") == Some("true");
            let source = text("config_file").map(|it| JobSource::new(it.as_ref(), &bind, is_json));
            source.map(|it| name.resolve_in(session, &it)).transpose()?
        }
        _ => Some(name.resolve(session)?),
    };
    if let Some(key) = key {
        let full = typed.replacen(&name.to_string(), &key.to_string(), 1);
        if let Some(word) = args.iter_mut().skip(path.len()).find(|it| *it == typed) {
            word.clone_from(&full);
        }
        given.insert(argument.to_owned(), full.into());
    }
    Ok(())
}
