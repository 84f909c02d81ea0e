//! The job fields that become a [`RuntimeConfig`]. The scheduler checks their limits.

use super::convert::{items, text};
use super::node::ValidationError;
use super::ports::PortTarget;
use super::render::UnboundRef;
use super::secrets;
use crate::jobfile::build_steps;
use aurora_model::{Build, DataDirectory, ExposedPort, Network, RuntimeConfig};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Long enough to notice a program that fails at startup. An update also waits for an exposed port to become ready.
pub(super) const SHORT_WATCH_SECS: u32 = 2;

/// Fields in which the executor resolves no references.
const STATIC_FIELDS: [&str; 13] = [
    ".disposable[",
    ".domain[",
    ".paths[",
    ".network",
    ".notify",
    ".files[",
    ".data[",
    ".expose[",
    ".cron_timezone",
    ".image",
    ".user",
    ".workdir",
    ".stop_signal",
];

/// Defaults an exposed job to a short `watch_secs` and no HTTP lifecycle.
pub(super) fn apply_exposed_defaults(job: &mut Value) {
    let is_exposed = items(&job["expose"]).next().is_some();
    let Some(job) = job.as_object_mut().filter(|_| is_exposed) else {
        return;
    };
    job.entry("lifecycle").or_insert(json!({}));
    if let Value::Object(update) = job.entry("update_config").or_insert(json!({})) {
        update
            .entry("watch_secs")
            .or_insert(SHORT_WATCH_SECS.into());
    }
}

/// Rejects `{{data[NAME]}}` without a matching `Data`, and run-time references in fields where the executor does not
/// resolve them.
pub(super) fn check_references(job: &Value, open: &[UnboundRef]) -> Result<(), ValidationError> {
    for UnboundRef {
        reference, field, ..
    } in open
    {
        let is_static = STATIC_FIELDS.iter().any(|it| field.starts_with(it))
            && !super::backup::is_command(field);
        let is_declared = |name: &&str| items(&job["data"]).any(|it| it["name"] == *name);
        let problem = if let Some(name) = reference.data().filter(|name| !is_declared(name)) {
            format!("has no value; add Data('{name}') to the job's `data`, or bind it")
        } else if reference.secret().is_some() {
            if secrets::is_allowed_in(field) {
                continue;
            }
            secrets::MISPLACED.to_owned()
        } else if field.starts_with(".build") && reference.is_runtime() {
            "cannot be used in a build, whose output many tasks share; use it in the job's `env`"
                .to_owned()
        } else if is_static && reference.is_runtime() {
            "cannot be used here: it has a value only when the task starts".to_owned()
        } else {
            continue;
        };
        return Err(ValidationError::new(
            field,
            format!("{{{{{reference}}}}} {problem}"),
        ));
    }
    Ok(())
}

/// Normalizes signal names, such as `sigint` to `INT`.
pub(super) fn normalize_stop_signals(job: &mut Value) -> Result<(), ValidationError> {
    let processes = job["task"]["processes"].as_array_mut();
    for (at, process) in processes.into_iter().flatten().enumerate() {
        let Some(Value::String(given)) = process.get_mut("stop_signal") else {
            continue;
        };
        *given = normalize_signal(given)
            .map_err(|error| error.inside(&format!(".task.processes[{at}].stop_signal")))?;
    }
    Ok(())
}

pub(super) fn normalize_signal(given: &str) -> Result<String, ValidationError> {
    let upper = given.to_ascii_uppercase();
    let name = upper.strip_prefix("SIG").unwrap_or(&upper);
    if RuntimeConfig::STOP_SIGNALS.contains(&name) {
        return Ok(name.to_owned());
    }
    let known = RuntimeConfig::STOP_SIGNALS.join(", ");
    Err(ValidationError::new(
        "",
        format!("expected one of {known}, got '{given}'"),
    ))
}

/// Converts a rendered job, except for its `files`, which have yet to be packed. `aliases` is its resolved port map.
pub(super) fn config(
    job: &Value,
    open: &[UnboundRef],
    aliases: &BTreeMap<String, PortTarget>,
) -> Result<RuntimeConfig, ValidationError> {
    let mut config = RuntimeConfig {
        burst: super::short::burst(job)?,
        has_no_new_privileges: job["setuid"] == false,
        has_clean_workdir: job["clean_workdir"] == true,
        isolation: super::isolation::convert(job)?,
        blocked: super::isolation::blocked_traffic(job)?,
        ..RuntimeConfig::default()
    };
    convert_build(job, &mut config)?;
    secrets::convert(job, open, &mut config)?;
    let directory = |it: &Value| DataDirectory::new(name(it), text(&it["path"]), text(&it["of"]));
    let data = items(&job["data"]).map(directory);
    config.data = data.collect();
    config.disposable = normalized_paths(&job["disposable"]);
    for (at, given) in items(&job["expose"]).enumerate() {
        let port = exposed_port(given, aliases);
        config
            .expose
            .push(port.map_err(|error| error.inside(&format!(".expose[{at}]")))?);
    }
    for name in items(&job["domain"]).filter_map(text) {
        config
            .domains
            .insert(name.strip_suffix('.').unwrap_or(&name).to_ascii_lowercase());
    }
    if job.get("timeout_secs").is_some() {
        config.timeout_secs = number(job, "timeout_secs", 0, i32::MAX.cast_unsigned())?;
    }
    if job.get("stop_timeout_secs").is_some() {
        config.stop_timeout_secs = number(
            job,
            "stop_timeout_secs",
            1,
            RuntimeConfig::STOP_TIMEOUT_SECS_MAX,
        )?;
    }
    let mut processes = items(&job["task"]["processes"]);
    config.has_stop_signal = processes.any(|it| it.get("stop_signal").is_some());
    if let Some(name) = text(&job["network"]) {
        let message = format!("expected 'host' or 'private', got '{name}'");
        let network =
            Network::parse(&name).ok_or_else(|| ValidationError::new(".network", message));
        config.network = Some(network?);
    }
    config.is_per_host = job["instances"] == RuntimeConfig::PER_HOST;
    config.image_process = super::image::process(job)?;
    super::backup::convert(job, &mut config)?;
    Ok(config)
}

fn convert_build(job: &Value, config: &mut RuntimeConfig) -> Result<(), ValidationError> {
    const REMEDY: &str = "unless the job has build_once=True";
    match build_steps(job) {
        [] => {}
        steps if job["build_once"] == true => {
            let step = |given: &Value| Build {
                sees_upload: given["inputs"].is_null(),
                ..build(given)
            };
            config.build_steps = steps.iter().map(step).collect();
        }
        [one] if one["output"].is_null() => {
            return Err(ValidationError::new(
                ".build.output",
                format!("is required, {REMEDY}"),
            ));
        }
        [one] => config.build = Some(build(one)),
        _ => {
            return Err(ValidationError::new(
                ".build",
                format!("cannot have several steps, {REMEDY}"),
            ));
        }
    }
    Ok(())
}

/// Converts a `Build`, except for its `env` and its `inputs`.
fn build(given: &Value) -> Build {
    Build {
        command: text(&given["command"]).unwrap_or_default(),
        outputs: normalized_paths(&given["output"]),
        ..Build::default()
    }
}

fn normalized_paths(list: &Value) -> Vec<String> {
    let normalize = |path: &str| {
        path.trim_start_matches("./")
            .trim_end_matches('/')
            .to_owned()
    };
    items(list)
        .filter_map(Value::as_str)
        .map(normalize)
        .collect()
}

fn exposed_port(
    given: &Value,
    aliases: &BTreeMap<String, PortTarget>,
) -> Result<ExposedPort, ValidationError> {
    let name = match aliases.get(&name(given)) {
        None => name(given),
        Some(PortTarget::Name(target)) => target.clone(),
        Some(PortTarget::Number) => {
            let message = "is a fixed port in announce.portmap; only assigned ports can be exposed";
            return Err(ValidationError::new(".name", message));
        }
    };
    Ok(ExposedPort {
        name,
        port: number(given, "port", 1, u16::MAX)?,
        is_public: given["public"] == true,
        check: text(&given["check"]),
        is_http: given["http"] == true,
        users: items(&given["users"]).filter_map(text).collect(),
        uses_proxy_protocol: given["proxy_protocol"] == true,
        drain_secs: number(given, "drain_secs", 0, i32::MAX.cast_unsigned())?,
        target: given
            .get("target")
            .map(|_| number(given, "target", 1, u16::MAX))
            .transpose()?,
    })
}

fn name(value: &Value) -> String {
    text(&value["name"]).unwrap_or_default()
}

pub(super) fn number<T>(parent: &Value, field: &str, min: T, max: T) -> Result<T, ValidationError>
where
    T: TryFrom<i64> + PartialOrd + std::fmt::Display,
{
    let given = &parent[field];
    let number = given.as_i64().and_then(|it| T::try_from(it).ok());
    number
        .filter(|it| (&min..=&max).contains(&it))
        .ok_or_else(|| {
            let message = format!("{given} is out of range: expected {min} to {max}");
            ValidationError::new(format!(".{field}"), message)
        })
}
