//! Validation of job values.

use super::convert::integer;
use super::node::{Node, ValidationError};
use super::ports::PortTarget;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};

pub(super) const LIST_COMMAND: &str = "as a list applies only to a job with an image and no processes; write one \
    string, such as 'python3 app.py', or task=Task(processes=[Process(name='a', cmdline='...'), ...]) for several \
    processes";

/// Checks the fields that all other checks depend on.
pub(super) fn check_basics(job: &Node) -> Result<(), ValidationError> {
    let Node::Struct(_, members) = job else {
        return Ok(());
    };
    let processes = match members.get("task") {
        Some(Node::Struct(_, task)) => task.get("processes"),
        _ => None,
    };
    let has_image = members.contains_key("image")
        || matches!(members.get("container"),
        Some(Node::Struct(_, it)) if it.contains_key("image") || it.contains_key("docker"));
    let command = members.get("command");
    let message = match processes {
        None if command.is_some() => return Err(ValidationError::new(".command", LIST_COMMAND)),
        None if !members.contains_key("task") => {
            let message = "is required and not set; a job needs a `command`, an `image` or a `task`: write \
                           command='./serve'";
            return Err(ValidationError::new(".task", message));
        }
        None => "is required and not set",
        Some(_) if has_image || matches!(command, Some(Node::Leaf(..))) => return Ok(()),
        Some(Node::List(processes)) if processes.is_empty() => "a task needs at least one process",
        Some(_) => return Ok(()),
    };
    Err(ValidationError::new(".task.processes", message))
}

/// Checks the characters in the job key.
pub(super) fn check_identifiers(job: &Value) -> Result<(), ValidationError> {
    for name in ["role", "environment", "name"] {
        let value = job[name].as_str().unwrap_or_default();
        let legal = |c: char| c.is_alphanumeric() || "_-.".contains(c);
        if value.is_empty() || !value.chars().all(legal) {
            return Err(ValidationError::new(
                format!(".{name}"),
                format!("'{value}' may contain only letters, digits, and . _ -"),
            ));
        }
    }
    Ok(())
}

/// Checks the ports of `announce`.
pub(super) fn check_announce(
    job: &Value,
    referenced: &BTreeSet<String>,
    ends: &BTreeMap<String, PortTarget>,
    warnings: &mut Vec<String>,
) -> Result<(), ValidationError> {
    let Some(announce) = job.get("announce") else {
        return Ok(());
    };
    let primary = announce["primary_port"].as_str().unwrap_or_default();
    if !referenced.contains(primary) && !ends.contains_key(primary) {
        warnings.push(format!(
            "announced port {primary} is neither used by a process nor in the portmap"
        ));
    }
    let fixed = ends.values().any(|end| *end == PortTarget::Number);
    if fixed && job["constraints"].get("dedicated").is_none() {
        return Err(ValidationError::new(
            ".announce.portmap",
            "fixed port numbers require a 'dedicated' constraint",
        ));
    }
    Ok(())
}

/// Checks the rules for which upstream's client exits with status 1, and adds warnings.
pub(super) fn check_rules(job: &Value, warnings: &mut Vec<String>) -> Result<(), ValidationError> {
    let allowed = integer(&job["update_config"]["max_total_failures"]);
    let instances = integer(&job["instances"]);
    let field = ".update_config.max_total_failures";
    if job["instances"].is_number() && allowed >= instances {
        let message =
            format!("must be less than the number of instances ({instances}), got {allowed}");
        return Err(ValidationError::new(field, message));
    }
    let least = instances / 50;
    if job["constraints"].get("dedicated").is_some() && allowed < least {
        let message = format!(
            "must be at least 2 % of the instances ({least}) on dedicated hosts, got {allowed}"
        );
        return Err(ValidationError::new(field, message));
    }
    for (part, name) in [
        ("update_config", "watch_secs"),
        ("health_check_config", "max_consecutive_failures"),
        ("health_check_config", "min_consecutive_successes"),
        ("health_check_config", "initial_interval_secs"),
        ("health_check_config", "interval_secs"),
    ] {
        let value = &job[part][name];
        if value.as_f64().is_some_and(|number| number < 0.0) {
            return Err(ValidationError::new(
                format!(".{part}.{name}"),
                format!("must not be negative, got {value}"),
            ));
        }
    }
    let key = ["cluster", "role", "environment", "name"];
    let key = key.map(|name| job[name].as_str().unwrap_or_default());
    let key = key.join("/");
    if job["production"] == true && job.get("tier").is_none() {
        warnings.push(format!(
            "{key}: `production` is deprecated; set `tier` instead, for example tier = 'preferred'"
        ));
    }
    let mut found = super::isolation::warnings(job);
    found.extend(super::backup::warnings(job));
    found.extend(super::runtime::overwrite_warnings(job));
    found.extend(super::runtime::single_file_warnings(job));
    found.extend(unused_field_warnings(job).into_iter().map(str::to_owned));
    warnings.extend(found.iter().map(|text| format!("{key}: {text}")));
    Ok(())
}

/// Returns warnings for fields that have no effect.
fn unused_field_warnings(job: &Value) -> Vec<&'static str> {
    let task = &job["task"];
    let processes = task["processes"].as_array();
    let config = &job["executor_config"];
    let all = [
        (
            job["task_links"]
                .as_object()
                .is_some_and(|links| !links.is_empty()),
            "`task_links` has no effect",
        ),
        (
            task.get("user").is_some(),
            "`user` of the task has no effect: it runs as the job's role",
        ),
        (
            processes.is_some_and(|all| all.iter().any(|one| one.get("resources").is_some())),
            "`resources` of a process have no effect: only the task's resources apply",
        ),
        (
            config["name"] == crate::jobfile::AURORA_EXECUTOR && config["data"] != "",
            "`data` of executor_config has no effect: AuroraExecutor receives the job instead",
        ),
    ];
    let applicable = all.into_iter().filter(|(is_so, _)| *is_so);
    applicable.map(|(_, text)| text).collect()
}
