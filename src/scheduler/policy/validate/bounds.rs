//! Size limits for task configurations. Upstream has none, so any input is stored indefinitely and served to all
//! clients.

use super::{Invalid, reject};
use aurora_model::{ConstraintKind, Container, ExecutorConfig, Metadata, TaskConfig};
use std::collections::BTreeSet;

/// Maximum number of ports, constraints, links, files, volumes, parameters or metadata entries of a task.
const ITEMS_MAX: usize = 1_000;
/// Maximum length of a name, in bytes.
const NAME_MAX: usize = 255;
/// Maximum length of any other string, in bytes.
const TEXT_MAX: usize = 16 << 10;
/// Maximum size of the executor data, in bytes.
const DATA_MAX: usize = ExecutorConfig::DATA_BYTES_MAX;
/// Maximum [`json_weight`] of the executor data, whose parsed form can otherwise take 150 times its size. A job that
/// fills [`DATA_MAX`] with minimal processes has about half of this.
const DATA_WEIGHT_MAX: usize = 200_000;
/// The parser allocates this many values for the smallest array or object.
const JSON_CONTAINER_WEIGHT: usize = 4;

/// Checks lengths, counts and the syntax of names.
///
/// # Errors
///
/// Names the field that exceeds a limit or is malformed.
pub(super) fn check(config: &TaskConfig) -> Result<(), Invalid> {
    count("ports", config.port_names.len())?;
    for port in &config.port_names {
        name("Port name", port)?;
    }
    count("constraints", config.constraints.len())?;
    for constraint in &config.constraints {
        name("Constraint name", &constraint.name)?;
        match &constraint.kind {
            ConstraintKind::Limit(limit) if *limit < 0 => {
                return reject(format!(
                    "Limit constraint {} must not be negative.",
                    constraint.name
                ));
            }
            ConstraintKind::Limit(_) => {}
            ConstraintKind::Value { values, .. } => {
                count("values per constraint", values.len())?;
                texts("Constraint value", values.iter())?;
            }
        }
    }
    check_metadata(&config.metadata)?;
    count("task links", config.task_links.len())?;
    for (label, link) in &config.task_links {
        texts("Task link", [label, link])?;
    }
    count("fetcher URIs", config.fetcher_uris.len())?;
    for uri in &config.fetcher_uris {
        texts(
            "Fetcher URI",
            std::iter::once(&uri.value).chain(&uri.output_file),
        )?;
    }
    texts("Contact email", &config.contact_email)?;
    texts("Owner", &config.owner)?;
    if let Some(policy) = config.partition_policy
        && policy.delay_secs < 0
    {
        return reject("Partition policy delaySecs must not be negative.");
    }
    if config.executor_data_len() > DATA_MAX {
        return reject(format!("Executor data must be at most {DATA_MAX} bytes."));
    }
    let data = config.executor.as_ref().and_then(|it| it.data.as_deref());
    if json_weight(data.unwrap_or_default()) > DATA_WEIGHT_MAX {
        return reject(format!(
            "Executor data must have at most {DATA_WEIGHT_MAX} JSON values, where an array or object counts as \
             {JSON_CONTAINER_WEIGHT}."
        ));
    }
    container(&config.container)
}

/// Estimates the size of the tree that parsing `data` would build, in values.
fn json_weight(data: &str) -> usize {
    if !data.trim_start().starts_with(['{', '[']) {
        return 0;
    }
    let (mut weight, mut is_in_string, mut bytes) = (0, false, data.bytes());
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => _ = bytes.next(),
            b',' if !is_in_string => weight += 1,
            b'{' | b'[' if !is_in_string => weight += JSON_CONTAINER_WEIGHT,
            _ => {}
        }
    }
    weight
}

fn check_metadata(metadata: &BTreeSet<Metadata>) -> Result<(), Invalid> {
    count("metadata entries", metadata.len())?;
    for metadata in metadata {
        texts("Metadata", [&metadata.key, &metadata.value])?;
    }
    Ok(())
}

fn container(container: &Container) -> Result<(), Invalid> {
    match container {
        Container::Docker { image, parameters } => {
            count("Docker parameters", parameters.len())?;
            for parameter in parameters {
                texts("Docker parameter", [&parameter.name, &parameter.value])?;
            }
            texts("Docker image", [image])
        }
        Container::Mesos { volumes, .. } => {
            count("volumes", volumes.len())?;
            for volume in volumes {
                texts("Volume path", [&volume.container_path, &volume.host_path])?;
            }
            Ok(())
        }
    }
}

fn count(what: &str, found: usize) -> Result<(), Invalid> {
    if found > ITEMS_MAX {
        reject(format!(
            "A task may have at most {ITEMS_MAX} {what}; found {found}."
        ))
    } else {
        Ok(())
    }
}

/// Checks that a name is non-empty, short and free of control characters. Non-ASCII characters are allowed.
fn name(what: &str, text: &str) -> Result<(), Invalid> {
    if text.is_empty() || text.len() > NAME_MAX || text.chars().any(char::is_control) {
        let shown: String = text.chars().take(40).collect();
        return reject(format!(
            "{what} {shown:?} must have 1 to {NAME_MAX} bytes and no control characters."
        ));
    }
    Ok(())
}

fn texts<'a>(what: &str, all: impl IntoIterator<Item = &'a String>) -> Result<(), Invalid> {
    if all.into_iter().any(|text| text.len() > TEXT_MAX) {
        reject(format!("{what} must be at most {TEXT_MAX} bytes."))
    } else {
        Ok(())
    }
}
