//! Jobs that run an image: the `image` shorthand, and the defaults and overrides of a job without processes.

use super::convert::{items, text};
use super::node::ValidationError;
use super::runtime::normalize_signal;
use aurora_model::ImageProcess;
use serde_json::{Value, json};

/// The job fields that override an image's configuration.
const OVERRIDES: [&str; 6] = [
    "entrypoint",
    "command",
    "user",
    "workdir",
    "stop_signal",
    "init",
];
/// The schema's default task name, which requires a process.
const FIRST_PROCESS: &str = "{{processes[0].name}}";

/// Returns whether a job, before or after rendering, has an image and no processes.
pub(super) fn runs_as_built(job: &Value) -> bool {
    let processes = &job["task"]["processes"];
    has_image(job) && (processes.is_null() || processes.as_array().is_some_and(Vec::is_empty))
}

pub(crate) fn has_image(job: &Value) -> bool {
    let container = &job["container"];
    let images = [&job["image"], &container["image"], &container["docker"]];
    images.iter().any(|it| !it.is_null())
}

/// Completes a job without processes, which needs no `task` and gets no HTTP shutdown requests.
pub(super) fn apply_defaults(job: &mut Value) -> Result<(), ValidationError> {
    if !super::short::has_implicit_process(job)
        || !(job["task"].is_null() || job["task"].is_object())
    {
        return Ok(());
    }
    let is_unnamed =
        |name: &Value| name.is_null() || name == FIRST_PROCESS || name == "{{task.name}}";
    if is_unnamed(&job["task"]["name"]) {
        if is_unnamed(&job["name"]) {
            let message = "is required for a job without processes";
            return Err(ValidationError::new(".name", message));
        }
        job["task"]["name"] = ImageProcess::NAME.into();
    }
    job["task"]["processes"] = json!([]);
    if job.get("lifecycle").is_none() {
        job["lifecycle"] = json!({});
    }
    Ok(())
}

/// Expands the `image` shorthand of a rendered job into a container.
pub(super) fn expand_shorthand(job: &mut Value) -> Result<(), ValidationError> {
    let Some(image) = text(&job["image"]) else {
        return Ok(());
    };
    let container = &job["container"];
    if !container["image"].is_null() || !container["docker"].is_null() {
        let message =
            "cannot be combined with a container that specifies an image; remove one of them";
        return Err(ValidationError::new(".image", message));
    }
    aurora_registry::Reference::parse(&image)
        .map_err(|error| ValidationError::new(".image", error.to_string()))?;
    let (name, tag) = split(&image);
    let volumes: Vec<_> = items(&container["volumes"]).cloned().collect();
    job["container"] = json!({"image": {"name": name, "tag": tag}, "volumes": volumes});
    if let Some(job) = job.as_object_mut() {
        // The result is also written as JSON, and a job with both forms would not load again.
        job.remove("image");
        job.sort_keys();
    }
    Ok(())
}

/// Splits a reference into its name and the rest: a tag, a digest, or both.
pub(crate) fn split(image: &str) -> (&str, &str) {
    // An earlier colon precedes the registry's port.
    let start = image.rfind('/').unwrap_or(0);
    let mut separators = image.match_indices([':', '@']).map(|(at, _)| at);
    match separators.find(|at| *at >= start) {
        Some(at) => (&image[..at], &image[at + 1..]),
        None => (image, "latest"),
    }
}

/// Converts the overrides of a rendered job. Returns `None` for a job with processes, which must not have overrides.
pub(super) fn process(job: &Value) -> Result<Option<ImageProcess>, ValidationError> {
    if !runs_as_built(job) {
        return match OVERRIDES.iter().find(|name| job.get(name).is_some()) {
            None => Ok(None),
            Some(&"command") => Err(ValidationError::new(
                ".command",
                super::checks::LIST_COMMAND,
            )),
            Some(name) => {
                let remedy = match *name {
                    "user" => "a task runs as the user that `role` names, so write role='USER'",
                    "workdir" => "remove it, and start the command with 'cd DIRECTORY && '",
                    "stop_signal" => "set it in each Process",
                    _ => "remove it",
                };
                let message =
                    format!("applies only to a job with an image and no processes; {remedy}");
                Err(ValidationError::new(format!(".{name}"), message))
            }
        };
    }
    let words = |list: &Value| items(list).filter_map(text).collect();
    let signal = text(&job["stop_signal"]).map(|it| normalize_signal(&it));
    Ok(Some(ImageProcess {
        entrypoint: job.get("entrypoint").map(words),
        command: words(&job["command"]),
        user: text(&job["user"]),
        workdir: text(&job["workdir"]),
        stop_signal: signal.transpose().map_err(|it| it.inside(".stop_signal"))?,
        init: job["init"].as_bool(),
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reference_splits_after_repository() {
        for (image, name, tag) in [
            ("nginx", "nginx", "latest"),
            ("nginx:1.27", "nginx", "1.27"),
            ("host:5000/a/b", "host:5000/a/b", "latest"),
            ("host:5000/b@sha256:0", "host:5000/b", "sha256:0"),
            ("b:1@sha256:0", "b", "1@sha256:0"),
        ] {
            assert_eq!(split(image), (name, tag));
        }
    }
}
