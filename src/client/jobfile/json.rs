//! Reads JSON job files, which do not require Python.

use super::rules::{Binding, JobFile, RawJob};
use super::source_map::SourceMap;
use super::{FileErrorKind, LoadError, LoadRequest};
use aurora_base::config_file::{self, Json};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::Arc;

/// Reads the jobs of a JSON job file. A single task is wrapped in a job with the fields of `exports`.
pub(super) fn read(request: &LoadRequest, exports: &Value) -> Result<JobFile, LoadError> {
    let file = request.file.display().to_string();
    let error = |kind, message, line| LoadError::in_file(kind, message, &file, line);
    let text = config_file::read(&request.file).map_err(|reason| match reason.kind() {
        ErrorKind::NotFound => {
            let message = "no such file".to_owned();
            error(FileErrorKind::NotFound, message, None)
        }
        ErrorKind::InvalidData => error(FileErrorKind::Syntax, reason.to_string(), None),
        _ => error(
            FileErrorKind::NotFound,
            format!("cannot be read: {reason}"),
            None,
        ),
    })?;
    let text = Arc::new(Json::new(&text));
    let mut data: Value = serde_json::from_str(text.as_str()).map_err(|reason| {
        let line = u32::try_from(reason.line()).ok();
        error(
            FileErrorKind::Syntax,
            format!("invalid JSON: {reason}"),
            line,
        )
    })?;
    let warnings = super::duplicates::warnings(&file, &text);
    if exports.is_object() && data.get("processes").is_some() {
        let mut file = from_task(request, data, exports)?;
        file.warnings = warnings;
        return Ok(file);
    }
    let invalid = |message| error(FileErrorKind::Type, message, None);
    let bindings = bindings(&request.bindings).map_err(invalid)?;
    let application = data["application"].as_str().map(str::to_owned);
    let edition = data.as_object_mut().and_then(|it| it.remove("edition"));
    let given = entries(data).map_err(invalid)?;
    let given = given.into_iter().map(|(root, value)| RawJob {
        source_map: SourceMap::Text {
            file: file.clone(),
            text: Arc::clone(&text),
            root: root.clone(),
        },
        root,
        value,
        problem: None,
        omits_key: false,
        edition: edition.clone().unwrap_or_default(),
    });
    let mut file = JobFile::shape(&file, given, bindings)?;
    file.application = application;
    file.warnings.extend(warnings);
    Ok(file)
}

/// Builds a job file from a task. A task without resources gets defaults, because jobs require them.
pub(super) fn from_task(
    request: &LoadRequest,
    mut task: Value,
    exports: &Value,
) -> Result<JobFile, LoadError> {
    let file = request.file.display().to_string();
    let bindings = bindings(&request.bindings)
        .map_err(|message| LoadError::in_file(FileErrorKind::Type, message, &file, None))?;
    if task["resources"].is_null() {
        task["resources"] = json!({"cpu": 1.0, "ram": 256 << 20, "disk": 256 << 20});
    }
    let mut job = exports.clone();
    job["task"] = task;
    let given = RawJob {
        root: "Job".to_owned(),
        value: job,
        source_map: SourceMap::Fields(BTreeMap::new()),
        problem: None,
        omits_key: false,
        edition: Value::Null,
    };
    JobFile::shape(&file, [given], bindings)
}

/// Returns the entries of the document's `jobs` list, or else the document itself.
fn entries(data: Value) -> Result<Vec<(String, Value)>, String> {
    let Value::Object(mut members) = data else {
        return Err("expected a job, or an object with the key \"jobs\"".to_owned());
    };
    let Some(jobs) = members.remove("jobs") else {
        return Ok(vec![("Job".to_owned(), Value::Object(members))]);
    };
    if members
        .remove("application")
        .is_some_and(|it| !it.is_string())
    {
        return Err("application: expected a string".to_owned());
    }
    if let Some(extra) = members.keys().next() {
        return Err(format!("unexpected key '{extra}' next to \"jobs\""));
    }
    let Value::Array(jobs) = jobs else {
        return Err("jobs: expected a list".to_owned());
    };
    let named = jobs.into_iter().enumerate();
    Ok(named
        .map(|(at, job)| (format!("jobs[{at}]"), job))
        .collect())
}

/// Sorts bindings by precedence: later ones first, built-in ones last.
fn bindings(given: &[(String, String)]) -> Result<Vec<Binding>, String> {
    let standard = [
        ("mesos.role", "{{role}}"),
        ("mesos.cluster", "{{cluster}}"),
        ("thermos.user", "{{role}}"),
    ];
    let given = given.iter().rev();
    let given = given.map(|(name, value)| (name.as_str(), value.as_str()));
    given
        .chain(standard)
        .map(|(name, value)| {
            Binding::new(name, value).map_err(|reason| format!("--bind {name}={value}: {reason}"))
        })
        .collect()
}
