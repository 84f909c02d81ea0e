//! Rendering of task configurations and their differences.

use super::text;
use aurora_base::secret::hide;
use aurora_model::job_data::JobData;
use aurora_model::{
    Constraint, ConstraintKind, Container, Image, InstanceRange, ScheduledTask, TaskConfig,
};
use aurora_policy::update::group_by_config;
use maud::{Markup, html};
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Maximum number of characters shown for a value.
const CHARS: usize = 2_000;
/// Maximum number of distinct configurations shown for a job.
const GROUPS: usize = 10;

/// Fields of the executor data that duplicate scheduler fields or do not describe the task.
const REPEATED: [&str; 15] = [
    "cluster",
    "constraints",
    "contact",
    "environment",
    "instances",
    "max_task_failures",
    "metadata",
    "name",
    "partition_policy",
    "priority",
    "production",
    "role",
    "service",
    "tier",
    "update_config",
];

/// Returns all fields by name. Two configurations differ exactly where these fields differ.
fn fields(config: &TaskConfig) -> BTreeMap<String, String> {
    let format = config.notify_format.map(|it| it.name().to_owned());
    let need = &config.resources;
    let mut fields = BTreeMap::new();
    let mut put = |name: &str, value: String| drop(fields.insert(name.to_owned(), value));
    put("Cores", text::cores(need.cpus));
    put("Memory", text::size(need.ram_mb));
    put("Disk", text::size(need.disk_mb));
    put("Priority", config.priority.to_string());
    if need.gpus > 0 {
        put("GPUs", need.gpus.to_string());
    }
    if !config.port_names.is_empty() {
        let names: Vec<&str> = config.port_names.iter().map(String::as_str).collect();
        put("Ports", names.join(", "));
    }
    if !config.is_service {
        put("Max task failures", config.max_task_failures.to_string());
    }
    if config.production {
        put("Production", "yes".to_owned());
    }
    let optional = [
        ("Tier", config.tier.clone()),
        ("Contact", config.contact_email.clone()),
        ("Notify", config.notify.as_ref().map(ToString::to_string)),
        ("Notify format", format),
        ("Container", container(&config.container)),
        (
            "SLA policy",
            config.sla_policy.as_ref().map(|it| format!("{it:?}")),
        ),
        (
            "Partition policy",
            config.partition_policy.map(|it| format!("{it:?}")),
        ),
    ];
    for (name, value) in optional {
        if let Some(value) = value {
            put(name, value);
        }
    }
    for constraint in &config.constraints {
        put(
            &format!("Constraint {}", constraint.name),
            format_constraint(constraint),
        );
    }
    for pair in &config.metadata {
        put(&format!("Metadata {}", pair.key), pair.value.clone());
    }
    for uri in &config.fetcher_uris {
        put(&format!("File {}", hide(&uri.value)), "fetched".to_owned());
    }
    fields.extend(config.runtime.describe());
    let executor = config.executor.as_ref();
    let data = executor.and_then(|executor| executor.data.as_deref());
    if let Some(data) = data {
        match serde_json::from_str(data) {
            Ok(Value::Object(mut job)) => {
                job.retain(|name, _| !REPEATED.contains(&name.as_str()));
                if let Some(Value::Object(task)) = job.get_mut("task") {
                    task.retain(|name, _| name != "resources" && name != "name");
                }
                flatten("", &Value::Object(job), &mut fields);
            }
            _ => drop(fields.insert("Executor data".to_owned(), data.to_owned())),
        }
    }
    fields
}

/// Adds the leaves of a value, keyed by path. List items are identified by name if they have one.
fn flatten(at: &str, value: &Value, fields: &mut BTreeMap<String, String>) {
    let below = |name: &str| {
        let name = if at == "task.processes" {
            format!("process {name}")
        } else {
            format!("{at}.{name}")
        };
        name.trim_start_matches('.').to_owned()
    };
    match value {
        Value::Object(members) => {
            for (name, value) in members {
                flatten(&below(name), value, fields);
            }
        }
        Value::Array(items) => {
            for (index, item) in items.iter().enumerate() {
                let name = item.get("name").and_then(Value::as_str);
                let name = name.map_or_else(|| index.to_string(), str::to_owned);
                flatten(&below(&name), item, fields);
            }
        }
        Value::Null => {}
        Value::String(text) => drop(fields.insert(at.to_owned(), text.clone())),
        Value::Bool(_) | Value::Number(_) => {
            fields.insert(at.to_owned(), value.to_string());
        }
    }
}

fn format_constraint(constraint: &Constraint) -> String {
    match &constraint.kind {
        ConstraintKind::Limit(limit) => format!("limit:{limit}"),
        ConstraintKind::Value { negated, values } => {
            let values: Vec<&str> = values.iter().map(String::as_str).collect();
            let mark = if *negated { "!" } else { "" };
            format!("{mark}{}", values.join(","))
        }
    }
}

fn container(container: &Container) -> Option<String> {
    match container {
        Container::Docker { image, .. } => Some(format!("docker {image}")),
        Container::Mesos {
            image: Some(Image::Docker { name, tag }),
            ..
        } => Some(format!("docker image {name}:{tag}")),
        Container::Mesos {
            image: Some(Image::Appc { name, image_id }),
            ..
        } => Some(format!("appc image {name} {image_id}")),
        Container::Mesos { image: None, .. } => None,
    }
}

/// Renders the resources and processes of a configuration, with all other fields collapsed.
pub(super) fn facts(config: &TaskConfig) -> Markup {
    let need = &config.resources;
    let data = config.executor.as_ref().and_then(|it| it.data.as_deref());
    html! {
        dl.facts {
            dt { "Resources" }
            dd {
                (text::cores(need.cpus)) " cores, " (text::size(need.ram_mb)) " memory, "
                (text::size(need.disk_mb)) " disk"
                @if need.gpus > 0 { ", " (need.gpus) " GPUs" }
            }
            @if let Some(owner) = &config.owner { dt { "Owner" } dd { (text::truncate(owner, CHARS)) } }
            @if let Some(url) = &config.notify { dt { "Notify" } dd { (text::truncate(&url.to_string(), CHARS)) } }
            @if let Some(format) = config.notify_format { dt { "Notify format" } dd { (format.name()) } }
            @for (name, value) in config.runtime.describe() { dt { (name) } dd { (text::truncate(&value, CHARS)) } }
            @for process in JobData::parse(data.unwrap_or_default()).into_processes() {
                dt { "Process " (process.name) }
                dd { pre.mono { (text::truncate(&process.cmdline, CHARS)) } }
            }
        }
        details {
            summary { "All fields" }
            dl.facts {
                @for (name, value) in fields(config) { dt { (name) } dd { (text::truncate(&value, CHARS)) } }
            }
        }
    }
}

/// Renders the distinct configurations of the active tasks, or that of the next cron run.
pub(super) fn section(active: &[Arc<ScheduledTask>], next: Option<&Arc<TaskConfig>>) -> Markup {
    let groups = group_by_config(active.iter().map(|task| (task.instance, &task.config)));
    html! {
        @if !groups.is_empty() || next.is_some() { h2 #configuration { "Configuration" } }
        @for (config, instances) in groups.iter().take(GROUPS) {
            div.card {
                @if groups.len() > 1 { p.soft { "Instances " (text::truncate(&text::ranges(&InstanceRange::of(instances.iter().copied())), CHARS)) } }
                (facts(config))
            }
        }
        @if groups.len() > GROUPS {
            p.soft { "and " (groups.len() - GROUPS) " more; see the instance pages" }
        }
        @if groups.is_empty() { @if let Some(config) = next { div.card { (facts(config)) } } }
    }
}

fn differing(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> Vec<String> {
    let names: BTreeSet<&String> = before.keys().chain(after.keys()).collect();
    let differs = |name: &&String| before.get(*name) != after.get(*name);
    names.into_iter().filter(differs).cloned().collect()
}

/// Returns the names of the fields in which two configurations differ.
pub(super) fn changed_fields(before: &TaskConfig, after: &TaskConfig) -> Vec<String> {
    differing(&fields(before), &fields(after))
}

/// Renders the fields in which two configurations differ, with both values.
pub(super) fn changes(before: &TaskConfig, after: &TaskConfig) -> Markup {
    let (before, after) = (fields(before), fields(after));
    let changed = differing(&before, &after);
    let value = |fields: &BTreeMap<String, String>, name: &String| {
        fields.get(name).map(|value| text::truncate(value, CHARS))
    };
    html! {
        @if changed.is_empty() { p.soft { "No changes that affect tasks." } }
        @else {
            div.scroll { table.stack {
                thead { tr { th { "Field" } th { "Before" } th { "After" } } }
                tbody { @for name in &changed { tr {
                    th scope="row" { (name) }
                    td data-label="Before" {
                        @match value(&before, name) {
                            Some(value) => { del.mono { (value) } }, None => { span.soft { "not set" } }
                        }
                    }
                    td data-label="After" {
                        @match value(&after, name) {
                            Some(value) => { ins.mono { (value) } }, None => { span.soft { "not set" } }
                        }
                    }
                } } }
            } }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn web() -> TaskConfig {
        let key = aurora_model::JobKey::new("www-data", "prod", "web").unwrap();
        let mut config = aurora_testkit::tasks::minimal_config(key);
        let data = r#"{"task":{"processes":[{"name":"serve","cmdline":"./serve"}]}}"#;
        config.resources.ram_mb = 1536;
        config.executor = Some(aurora_model::ExecutorConfig {
            name: None,
            data: Some(data.to_owned()),
        });
        config
    }

    #[test]
    fn runtime_settings_are_shown_as_text() {
        let before = &web();
        let mut after = web();
        let secret = aurora_model::SecretRef {
            name: "db".into(),
            version: 3,
        };
        after.runtime.secrets.insert("KEY".into(), secret);
        after.runtime.env.insert("TAG".into(), "<b>".into());
        for page in [facts(&after), changes(before, &after)].map(Markup::into_string) {
            for text in ["env[KEY]", "secret db, version 3", "&lt;b&gt;"] {
                assert!(page.contains(text), "{text}: {page}");
            }
        }
    }

    #[test]
    fn diff_lists_only_changed_fields() {
        let before = &web();
        let mut after = web();
        after.resources.ram_mb = 2048;
        let data = after.executor.as_mut().and_then(|it| it.data.as_mut());
        *data.unwrap() = r#"{"name": "web",
            "task": {"processes": [{"name": "serve", "cmdline": "./serve <fast>"}]}}"#
            .to_owned();
        let shown = changes(before, &after).into_string();
        assert_eq!(shown.matches("scope=\"row\"").count(), 2, "{shown}");
        for text in [
            "1.5 GB",
            "2 GB",
            "process serve.cmdline",
            "./serve &lt;fast&gt;",
        ] {
            assert!(shown.contains(text), "{text}: {shown}");
        }
        assert!(changes(before, before).into_string().contains("No changes"));
    }
}
