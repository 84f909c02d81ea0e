//! Validation of job values.

use super::convert::integer;
use super::node::{Node, ValidationError};
use super::ports::PortTarget;
use serde_json::Value;
use std::collections::BTreeMap;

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
    ends: &BTreeMap<String, PortTarget>,
) -> Result<(), ValidationError> {
    let fixed = ends.values().any(|end| *end == PortTarget::Number);
    if fixed && job["constraints"].get("dedicated").is_none() {
        return Err(ValidationError::new(
            ".announce.portmap",
            "fixed port numbers require a 'dedicated' constraint",
        ));
    }
    Ok(())
}

/// Checks the rules for which upstream's client exits with status 1.
pub(super) fn check_rules(job: &Value) -> Result<(), ValidationError> {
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
    Ok(())
}
