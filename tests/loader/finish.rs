//! Loads jobs for the loader's tests, as the client does with the loader's response.
//!
//! Each line of standard input is `{"request": REQUEST, "answer": ANSWER | null, "list": BOOL}`. If `answer` is null,
//! the job file itself is read. The reply is a line with the jobs, their keys, or an error.

use aurora_client::jobfile::{self, LoadError, LoadRequest, LoadedJob, Loader};
use aurora_thrift::protocol::plain_json;
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::{self, Write};

#[derive(Deserialize)]
struct Line {
    request: LoadRequest,
    answer: Option<Value>,
    list: bool,
}

fn finish(line: Line) -> Result<Value, LoadError> {
    let request = line.request;
    let file = match line.answer {
        Some(response) => jobfile::from_response(&request, response)?,
        None => jobfile::read(&request, &mut Loader::default())?,
    };
    if line.list {
        let keys = file.keys();
        let keys: Vec<_> = keys.iter().map(|key| json!({ "key": key })).collect();
        return Ok(json!({ "jobs": keys }));
    }
    let loaded = file.load(request.select.as_ref(), &request.user)?;
    let jobs: Vec<_> = loaded.jobs.iter().map(describe).collect();
    Ok(json!({ "jobs": jobs, "warnings": loaded.warnings() }))
}

/// Describes a job in the format of the golden files, which is close to the API's plain JSON.
fn describe(job: &LoadedJob) -> Value {
    let mut config = to_json(&job.config);
    let task = &config["taskConfig"];
    assert_eq!(
        (&task["job"], &task["owner"]),
        (&config["key"], &config["owner"])
    );
    let key =
        json!({"role": job.key.role, "environment": job.key.environment, "name": job.key.name});
    assert_eq!(config["key"], key);
    config["owner"] = config["owner"]["user"].take();
    reshape(&mut config, &["key"], &["cronSchedule"]);
    let task = &mut config["taskConfig"];
    reshape(
        task,
        &["job", "owner", "mesosFetcherUris", "taskLinks"],
        &["tier", "contactEmail", "partitionPolicy", "slaPolicy"],
    );
    if let Some(mesos) = task.pointer_mut("/container/mesos") {
        reshape(mesos, &[], &["image"]);
    }
    if let Some(Value::Array(parameters)) = task.pointer_mut("/container/docker/parameters") {
        for it in parameters {
            *it = json!({"key": it["name"], "value": it["value"]});
        }
    }
    let update = job
        .update
        .as_ref()
        .map_err(ToString::to_string)
        .map(|settings| {
            let mut settings = to_json(settings);
            if settings["blockIfNoPulsesAfterMs"] == 0 {
                settings["blockIfNoPulsesAfterMs"] = Value::Null;
            }
            reshape(&mut settings, &["updateOnlyTheseInstances"], &[]);
            settings
        });
    json!({"key": job.key, "job": job.job, "config": config, "update": update, "hooks": job.hooks})
}

fn to_json(value: &impl aurora_thrift::Value) -> Value {
    serde_json::from_slice(&plain_json::to_bytes(value)).expect("the encoder produces valid JSON")
}

/// Removes the `omitted` members of an object and adds the unset `nullable` ones as null.
fn reshape(object: &mut Value, omitted: &[&str], nullable: &[&str]) {
    let members = object.as_object_mut().expect("a struct is an object");
    members.retain(|name, _| !omitted.contains(&name.as_str()));
    for name in nullable {
        members.entry(*name).or_insert(Value::Null);
    }
}

fn main() -> io::Result<()> {
    for line in io::stdin().lines() {
        let response = match finish(serde_json::from_str(&line?)?) {
            Ok(response) => response,
            Err(LoadError::File(error)) => json!({ "error": error }),
            Err(error) => return Err(io::Error::other(error)),
        };
        writeln!(io::stdout(), "{response}")?;
    }
    Ok(())
}
