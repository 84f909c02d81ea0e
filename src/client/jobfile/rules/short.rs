//! The short form of a job: single values for lists, a string `command`, and resources as job fields.
//!
//! It only adds defaults. The result is a job in the long form, which loads again to the same request.

use super::convert::{items, text};
use super::image::{has_image, runs_as_built};
use super::kind::JobKind;
use super::node::ValidationError;
use super::runtime::{SHORT_WATCH_SECS, normalize_signal};
use super::schema::{self, Kind, Schema};
use crate::jobfile::build_steps;
use aurora_base::units::parse_size;
use aurora_model::{Burst, ImageProcess, RuntimeConfig};
use serde_json::{Value, json};

const RESOURCES: [&str; 3] = ["cpu", "ram", "disk"];
/// Ten tasks and their executors fit into what a host with one core and 1 GB offers.
const RESERVED: (f64, u64, u64) = (0.05, 32 << 20, 64 << 20);
/// Long enough for a quiet service to get requests. The new version serves meanwhile.
const SWITCH_WATCH_SECS: u32 = 10;

fn is_scalar(value: &Value) -> bool {
    !(value.is_null() || value.is_array() || value.is_object())
}

fn has_command(job: &Value) -> bool {
    is_scalar(&job["command"])
}

fn has_processes(job: &Value) -> bool {
    items(&job["task"]["processes"]).next().is_some()
}

/// Whether a job gets the defaults of a string `command`, which a second process should not take away.
fn has_command_defaults(job: &Value, kind: JobKind) -> bool {
    kind == JobKind::Aurora && (has_command(job) || has_processes(job))
}

/// Sets an unset member. A parent of the wrong type is left for the schema to report.
fn set_default(parent: &mut Value, name: &str, value: impl Into<Value>) {
    if (parent.is_object() || parent.is_null()) && parent[name].is_null() {
        parent[name] = value.into();
    }
}

fn take(job: &mut Value, name: &str) -> Option<Value> {
    job.as_object_mut()?.remove(name)
}

/// Applies the defaults that do not depend on references, before the job is matched against the schema.
pub(super) fn apply_defaults(job: &mut Value, kind: JobKind) -> Result<(), ValidationError> {
    if !job.is_object() {
        return Ok(());
    }
    wrap_single_values(job, schema::job());
    super::equivalents::check_notation(job)?;
    expand_items(job, kind);
    apply_upload_defaults(job)?;
    if kind == JobKind::Aurora {
        apply_task_defaults(job);
    }
    if has_command_defaults(job, kind) {
        apply_command_defaults(job)?;
    }
    apply_update_defaults(job, kind);
    if items(&job["domain"]).next().is_some() {
        apply_domain_defaults(job);
    }
    // The short form lifts the limits of omitted resources.
    if has_command_defaults(job, kind)
        || kind == JobKind::Aurora && runs_as_built(job)
        || RESOURCES.iter().any(|it| !job[it].is_null())
    {
        reserve(job, kind)?;
    }
    Ok(())
}

fn apply_task_defaults(job: &mut Value) {
    set_default(job, "clean_workdir", true);
    if !job["build"].is_null() {
        set_default(job, "build_once", true);
    }
    if !has_image(job) {
        set_default(job, "isolate", true);
    } else if job["network"] != "host" {
        set_default(job, "network_allow", json!([]));
    }
}

fn wrap_single_values(parent: &mut Value, schema: &Schema) {
    // Do not wrap a string `entrypoint` in a list: it would look like a shell command, but name one program.
    for field in schema
        .fields
        .iter()
        .filter(|it| it.is_extension && it.name != "entrypoint")
    {
        match (field.kind, parent.get_mut(&field.name)) {
            (Kind::OneOrList(Kind::Struct(inner)), Some(value)) => {
                let all = match value {
                    Value::Array(all) => all.as_mut_slice(),
                    one => std::slice::from_mut(one),
                };
                for item in all {
                    if is_scalar(item) {
                        *item = json!({&inner.fields[0].name: item});
                    }
                    wrap_single_values(item, inner);
                }
            }
            (_, Some(Value::Null | Value::Array(_))) => {}
            (Kind::List(_), Some(value)) => *value = json!([value.take()]),
            (Kind::Struct(inner), Some(value)) => wrap_single_values(value, inner),
            _ => {}
        }
    }
}

fn scalars<'j>(job: &'j mut Value, list: &str) -> impl Iterator<Item = &'j mut Value> {
    let list = job.get_mut(list).and_then(Value::as_array_mut);
    list.into_iter().flatten().filter(|it| is_scalar(it))
}

fn struct_items<'j>(job: &'j mut Value, list: &str) -> impl Iterator<Item = &'j mut Value> {
    let list = job.get_mut(list).and_then(Value::as_array_mut);
    list.into_iter().flatten().filter(|it| it.is_object())
}

/// Turns paths, names and port numbers into structs.
fn expand_items(job: &mut Value, kind: JobKind) {
    scalars(job, "files").for_each(|it| *it = json!({"path": it}));
    scalars(job, "data").for_each(|it| *it = json!({"name": it}));
    for data in struct_items(job, "data") {
        if let Some(path) = data.pointer_mut("/backup/paths").filter(|it| is_scalar(it)) {
            *path = json!([path]);
        }
    }
    // An image's own command cannot learn an assigned port, so the exposed port is also its target.
    let is_fixed = runs_as_built(job) && !has_command(job);
    let speaks_http = kind == JobKind::Aurora && !has_image(job);
    let mut is_http = !is_fixed && items(&job["expose"]).all(|it| it["name"] != "http");
    for port in scalars(job, "expose") {
        let name = if std::mem::take(&mut is_http) {
            "http".to_owned()
        } else {
            format!("port{}", super::pyjson::text(port))
        };
        *port = json!({"name": name, "port": port});
        apply_port_defaults(port, is_fixed, speaks_http);
    }
    if kind == JobKind::Aurora {
        let source = job.to_string();
        for port in struct_items(job, "expose") {
            let name = text(&port["name"]).unwrap_or_default();
            let is_passed = source.contains(&format!("thermos.ports[{name}]"));
            apply_port_defaults(port, is_fixed && !is_passed, speaks_http && name == "http");
        }
    }
}

fn apply_port_defaults(port: &mut Value, is_fixed: bool, speaks_http: bool) {
    if is_fixed {
        let number = port["port"].clone();
        set_default(port, "target", number);
    }
    if speaks_http {
        set_default(port, "http", true);
    }
}

fn apply_upload_defaults(job: &mut Value) -> Result<(), ValidationError> {
    if job["clean_upload"] == false {
        let message = "cannot be False. Remove it, and add a line such as !app.aurora to .auroraignore to upload the \
                       job file. Files(..., gitignore=False) uploads what Git ignores";
        return Err(ValidationError::new(".clean_upload", message));
    }
    // The items of `files` without a `path` are secrets.
    for upload in struct_items(job, "files").filter(|it| !it["path"].is_null()) {
        set_default(upload, "gitignore", true);
    }
    Ok(())
}

fn apply_command_defaults(job: &mut Value) -> Result<(), ValidationError> {
    if has_command(job) && has_processes(job) {
        let message = "cannot be combined with the processes of a task; remove one of them";
        return Err(ValidationError::new(".command", message));
    }
    set_default(job, "setuid", false);
    set_default(job, "rerun", true);
    let Some(port) = text(&job["expose"][0]["name"]) else {
        return Ok(());
    };
    set_default(
        &mut job["env"],
        "PORT",
        format!("{{{{thermos.ports[{port}]}}}}"),
    );
    Ok(())
}

fn apply_domain_defaults(job: &mut Value) {
    if let Some([only]) = job
        .get_mut("expose")
        .and_then(Value::as_array_mut)
        .map(Vec::as_mut_slice)
        && only["check"].is_null()
    {
        set_default(only, "http", true);
    }
    // By default, Gunicorn and Uvicorn trust forwarded headers only from their own host, but the edge may be on
    // another. Trust all hosts, unless a port is public: its clients could forge the headers.
    if items(&job["expose"]).all(|it| it["public"].is_null() || it["public"] == false) {
        set_default(&mut job["env"], "FORWARDED_ALLOW_IPS", "*");
    }
}

fn apply_update_defaults(job: &mut Value, kind: JobKind) {
    let is_exposed = text(&job["expose"][0]["name"]).is_some();
    // Do not default to `overlap` for a job that cannot use it, or every plan of an update would warn.
    let can_overlap = !is_assumed_exclusive(job);
    if has_command_defaults(job, kind) && is_exposed && can_overlap && !has_writable_volume(job) {
        set_default(&mut job["update_config"], "overlap", true);
    }
    let update = &job["update_config"];
    if kind == JobKind::Aurora
        && can_overlap
        && update["overlap"] == true
        && update["guarded"] != false
    {
        set_default(&mut job["update_config"], "switch", true);
    }
    if job["update_config"]["switch"] == true {
        let instances = job.get("instances").cloned().unwrap_or_default();
        let update = &mut job["update_config"];
        set_default(update, "watch_secs", SWITCH_WATCH_SECS);
        if can_overlap && update["update_strategy"].is_null() && !instances.is_null() {
            set_default(update, "batch_size", instances);
        }
    }
    if has_command_defaults(job, kind) {
        set_default(&mut job["update_config"], "watch_secs", SHORT_WATCH_SECS);
    }
    if kind == JobKind::Aurora {
        set_default(&mut job["update_config"], "rollback_together", true);
    }
}

/// Whether the defaults assume that the job's old and new tasks cannot run at the same time. The scheduler
/// decides whether they really can.
///
/// The check runs before the job's references and network are resolved, and ignores the private network of a job with
/// processes.
fn is_assumed_exclusive(job: &Value) -> bool {
    let is_on_host = !runs_as_built(job) || job["network"] == "host";
    items(&job["data"]).next().is_some()
        || job["instances"] == RuntimeConfig::PER_HOST
        || is_on_host && items(&job["expose"]).any(|it| !it["target"].is_null())
}

/// Whether two tasks on one host would write to the same directory.
fn has_writable_volume(job: &Value) -> bool {
    let container = job["container"].get("docker").unwrap_or(&job["container"]);
    let is_writable_mount = |parameter: &Value| {
        let mut options = parameter["value"]
            .as_str()
            .unwrap_or_default()
            .split([':', ',']);
        matches!(parameter["name"].as_str(), Some("mount" | "v" | "volume"))
            && !options.any(|option| matches!(option, "readonly" | "ro"))
    };
    items(&container["volumes"]).any(|volume| volume["mode"] == "RW")
        || items(&container["parameters"]).any(is_writable_mount)
}

/// Reserves little of each resource, and removes the limit of those that the job omits.
fn reserve(job: &mut Value, kind: JobKind) -> Result<(), ValidationError> {
    let (mut unlimited, given): (Vec<_>, Vec<_>) =
        RESOURCES.into_iter().partition(|it| job[it].is_null());
    if !job["task"]["resources"].is_null() {
        let message = "cannot be combined with the resources of a task; remove one of them";
        let conflict = given
            .first()
            .map(|it| ValidationError::new(format!(".{it}"), message));
        return conflict.map_or(Ok(()), Err);
    }
    if job["cpu"].as_f64() == Some(0.0) {
        unlimited.insert(0, "cpu");
    }
    let (cpu, ram, disk) = RESERVED;
    let cpu = if kind == JobKind::Apache { cpu } else { 0.0 };
    set_default(
        &mut job["task"],
        "resources",
        json!({"cpu": cpu, "ram": ram, "disk": disk}),
    );
    let listed = items(&job["burst"]).cloned();
    job["burst"] = listed
        .chain(unlimited.into_iter().map(Value::from))
        .collect();
    Ok(())
}

/// Whether a job needs no processes in its task.
pub(super) fn has_implicit_process(job: &Value) -> bool {
    has_command(job) || runs_as_built(job)
}

/// Moves the resources and the string `command` of a rendered job to their places in the long form.
pub(super) fn expand(job: &mut Value) -> Result<(), ValidationError> {
    for name in RESOURCES {
        if let Some(given) = take(job, name) {
            let invalid = |message| ValidationError::new(format!(".{name}"), message);
            job["task"]["resources"][name] = amount(given).map_err(invalid)?;
        }
    }
    if let Some(command) = text(&job["command"]) {
        if command.trim().is_empty() {
            return Err(ValidationError::new(".command", "must not be empty"));
        }
        super::sizes::check_command(".command", &job["command"])?;
        if runs_as_built(job) {
            run_in_image(job, &command)?;
        } else {
            run_on_host(job, &command)?;
        }
    }
    job.sort_all_objects();
    Ok(())
}

/// Converts a number of cores, or a size, which the schema has as a string.
fn amount(given: Value) -> Result<Value, String> {
    let Some(size) = given.as_str() else {
        let problem = format!("must not be negative, got {given}");
        return (given.as_f64() >= Some(0.0))
            .then_some(given)
            .ok_or(problem);
    };
    let (number, unit) = size.split_at(size.find(char::is_alphabetic).unwrap_or(size.len()));
    let unit = parse_size(&format!("1{}", if unit.is_empty() { "B" } else { unit }));
    let bytes = number.trim().parse::<f64>().ok().zip(unit.ok());
    match bytes.map(|(number, unit)| (number * unit as f64) as i64) {
        Some(bytes) if (1 << 20..i64::MAX).contains(&bytes) => Ok(bytes.into()),
        _ => Err(format!(
            "expected a size of at least 1MB, such as '512MB' or '1.5GB', got '{size}'"
        )),
    }
}

fn run_in_image(job: &mut Value, command: &str) -> Result<(), ValidationError> {
    if items(&job["entrypoint"]).next().is_some() {
        let message =
            "cannot be combined with a string command; make `command` a list of arguments";
        return Err(ValidationError::new(".entrypoint", message));
    }
    job["entrypoint"] = json!(["/bin/sh", "-c"]);
    job["command"] = json!([command]);
    // Relative paths must mean the same as without an image.
    let is_in_sandbox = |it: &Value| {
        it["path"].is_string() && text(&it["to"]).is_none_or(|to| !to.starts_with('/'))
    };
    if !build_steps(job).is_empty() || items(&job["files"]).any(is_in_sandbox) {
        set_default(job, "workdir", ImageProcess::SANDBOX);
    }
    Ok(())
}

fn run_on_host(job: &mut Value, command: &str) -> Result<(), ValidationError> {
    take(job, "command");
    let mut process = json!({"name": ImageProcess::NAME, "cmdline": command});
    for field in &schema::process().fields {
        if let Some(default) = &field.default {
            process[&field.name] = default.clone();
        }
    }
    if let Some(Value::String(signal)) = take(job, "stop_signal") {
        let signal = normalize_signal(&signal).map_err(|it| it.inside(".stop_signal"))?;
        process["stop_signal"] = signal.into();
    }
    job["task"]["processes"] = json!([process]);
    Ok(())
}

/// Converts `burst` of a rendered job.
pub(super) fn burst(job: &Value) -> Result<Burst, ValidationError> {
    let names = || items(&job["burst"]).filter_map(Value::as_str);
    if let Some(name) = names().find(|it| !RESOURCES.contains(it)) {
        let message = format!("expected 'cpu', 'ram' or 'disk', got '{name}'");
        return Err(ValidationError::new(".burst", message));
    }
    let [cpu, ram, disk] = RESOURCES.map(|name| names().any(|it| it == name));
    Ok(Burst { cpu, ram, disk })
}
