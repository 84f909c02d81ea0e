//! Field-by-field comparison of two task configurations.

use super::layout::{Color, Line};
use super::to_json;
use aurora_thrift::api::{NotifyUrl, TaskConfig};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// API fields that only duplicate the executor data.
const REPEATED: &[&str] = &[
    "constraints",
    "contactEmail",
    "container",
    "executorConfig",
    "isService",
    "job",
    "maxTaskFailures",
    "metadata",
    "owner",
    "partitionPolicy",
    "priority",
    "production",
    "resources",
    "slaPolicy",
    "tier",
];

/// Maximum combined length of two values shown on one line.
const SHORT: usize = 60;

/// A field that differs. `None` means that it is not set.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Difference {
    /// Field path, such as `task.processes[web].cmdline`.
    pub field: String,
    /// The current value.
    pub old: Option<Value>,
    /// The desired value.
    pub new: Option<Value>,
}

/// Returns the differences between the current and desired configurations, sorted by field.
pub(crate) fn differences(old: &TaskConfig, new: &TaskConfig) -> Vec<Difference> {
    let (mut old_api, mut new_api) = (api_fields(old), api_fields(new));
    rename_build(&mut old_api, &mut new_api);
    rename_build(&mut new_api, &mut old_api);
    let (old_job, new_job) = (job_data(&old_api), job_data(&new_api));
    if let (Some(old_job), Some(new_job)) = (old_job, new_job) {
        let found = compare(&old_job, &new_job);
        if !found.is_empty() {
            for api in [&mut old_api, &mut new_api] {
                if let Value::Object(fields) = api {
                    fields.retain(|name, _| !REPEATED.contains(&name.as_str()));
                }
            }
            return [found, compare(&old_api, &new_api)].concat();
        }
    }
    compare(&old_api, &new_api)
}

/// Renames `build.*` to `build[0].*` if the other configuration has build steps, so that a change of `build_once` shows
/// as a single difference.
fn rename_build(plain: &mut Value, other: &mut Value) {
    if let Value::Object(fields) = plain
        && fields.contains_key("build.command")
        && other.get("build[0].command").is_some()
    {
        for (name, value) in std::mem::take(fields) {
            let renamed = name
                .strip_prefix("build.")
                .map(|it| format!("build[0].{it}"));
            fields.insert(renamed.unwrap_or(name), value);
        }
        other["build_once"] = "true".into();
    }
}

/// Returns a configuration as JSON, with a one-line string for each runtime setting.
fn api_fields(config: &TaskConfig) -> Value {
    let mut json = to_json(config);
    if let Value::Object(fields) = &mut json {
        fields.remove("runtime");
        fields.remove("notify");
        fields.remove("notifyFormat");
        fields.extend(
            runtime_fields(config)
                .into_iter()
                .map(|(name, text)| (name, text.into())),
        );
    }
    json
}

/// Describes the runtime configuration of a task.
pub(crate) fn runtime_fields(config: &TaskConfig) -> Vec<(String, String)> {
    let runtime = aurora_thrift::convert::runtime_config(config.runtime.as_ref());
    let mut fields = runtime.unwrap_or_default().describe();
    let notify = config.notify.as_ref().map(|it| match it {
        NotifyUrl::Url(url) => url.clone(),
        NotifyUrl::Secret(name) => format!("secret {name}"),
    });
    fields.extend(notify.map(|text| ("notify".to_owned(), text)));
    let format = config.notify_format.clone();
    fields.extend(format.map(|name| ("notify.format".to_owned(), name)));
    fields
}

/// Returns the job as defined in its file, which our executor receives as JSON.
fn job_data(config: &Value) -> Option<Value> {
    let text = config.pointer("/executorConfig/data")?.as_str()?;
    let data: Value = serde_json::from_str(text).ok()?;
    data.is_object().then_some(data)
}

/// Returns the differences between two JSON objects, sorted by field.
pub(crate) fn compare(old: &Value, new: &Value) -> Vec<Difference> {
    let (mut before, mut after) = (BTreeMap::new(), BTreeMap::new());
    flatten(old, String::new(), &mut before);
    flatten(new, String::new(), &mut after);
    let fields: BTreeSet<String> = before.keys().chain(after.keys()).cloned().collect();
    let differs = |field: String| {
        let (old, new) = (before.remove(&field), after.remove(&field));
        (old != new).then_some(Difference { field, old, new })
    };
    fields.into_iter().filter_map(differs).collect()
}

/// Collects all values by their paths.
fn flatten(value: &Value, path: String, fields: &mut BTreeMap<String, Value>) {
    match value {
        Value::Object(members) if !members.is_empty() => {
            for (name, member) in members {
                let dot = if path.is_empty() { "" } else { "." };
                flatten(member, format!("{path}{dot}{name}"), fields);
            }
        }
        Value::Array(items) if items.iter().any(Value::is_object) => {
            for (at, item) in items.iter().enumerate() {
                flatten(item, format!("{path}{}", step(item, at)), fields);
            }
        }
        _ => {
            fields.insert(path, value.clone());
        }
    }
}

/// Returns the path component of a list item, preferring its name.
fn step(item: &Value, at: usize) -> String {
    for name in ["name", "key"] {
        if let Some(name) = item[name].as_str() {
            return format!("[{name}]");
        }
    }
    // A union is identified by its only member, as in the API's resources.
    let only = item.as_object().filter(|members| members.len() == 1);
    match only.and_then(|members| members.values().next()) {
        Some(Value::Number(_)) => String::new(),
        Some(Value::String(text)) => format!("[{text}]"),
        _ => format!("[{at}]"),
    }
}

/// Formats differences one per line. Long values are shown as a line diff.
pub(crate) fn text(differences: &[Difference]) -> Vec<String> {
    if differences.is_empty() {
        return vec!["only the order of lists".to_owned()];
    }
    let mut lines = Vec::new();
    for one in differences {
        let (old, new) = (shown(one, &one.old), shown(one, &one.new));
        if old.contains('\n') || new.contains('\n') || old.len() + new.len() > SHORT {
            lines.push(format!("{}:", one.field));
            lines.extend(changed_lines(&old, &new));
        } else {
            lines.push(format!("{}: {old} -> {new}", one.field));
        }
    }
    lines
}

/// Formats differences as indented lines, with the colors of a diff.
pub(crate) fn lines(differences: &[Difference], indent: usize) -> Vec<Line> {
    let line = |text: String| {
        let color = match text.get(..3) {
            Some("  -") => Color::Red,
            Some("  +") => Color::Green,
            _ => Color::Plain,
        };
        (color, format!("{:indent$}{text}", ""))
    };
    text(differences).into_iter().map(line).collect()
}

/// Formats differences as JSON.
pub(crate) fn json(differences: &[Difference]) -> Value {
    let one = |it: &Difference| json!({"field": it.field, "from": it.old, "to": it.new});
    differences.iter().map(one).collect()
}

fn shown(difference: &Difference, value: &Option<Value>) -> String {
    const MIB: u64 = 1024 * 1024;
    let mut sizes = ["resources.ram", "resources.disk"].into_iter();
    let is_size = sizes.any(|end| difference.field.ends_with(end));
    match value {
        None => "(not set)".to_owned(),
        Some(Value::String(text)) => text.clone(),
        Some(Value::Number(size)) if is_size => match size.as_u64() {
            Some(size) if size % MIB == 0 => format!("{} MB", size / MIB),
            _ => size.to_string(),
        },
        Some(other) => other.to_string(),
    }
}

/// Returns the lines from the first to the last difference.
fn changed_lines(old: &str, new: &str) -> Vec<String> {
    let (old, new): (Vec<&str>, Vec<&str>) = (old.lines().collect(), new.lines().collect());
    let same = old.iter().zip(&new).take_while(|(old, new)| old == new);
    let first = same.count();
    let (old, new) = (&old[first..], &new[first..]);
    let ends = old.iter().rev().zip(new.iter().rev());
    let last = ends.take_while(|(old, new)| old == new).count();
    let side = |sign: &'static str, lines: &[&str]| {
        let kept = lines[..lines.len() - last].iter();
        kept.map(|line| format!("  {sign} {line}"))
            .collect::<Vec<_>>()
    };
    [side("-", old), side("+", new)].concat()
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_thrift::api::{Bundle, ExecutorConfig, Resource, RuntimeConfig, SecretVariable};

    fn config(data: &Value, ram: i64) -> TaskConfig {
        TaskConfig {
            resources: vec![Resource::NumCpus(1.0), Resource::RamMb(ram)],
            executor_config: Some(ExecutorConfig {
                name: Some("AuroraExecutor".to_owned()),
                data: Some(data.to_string()),
            }),
            ..TaskConfig::default()
        }
    }

    fn job(ram: u64, cmdline: &str) -> Value {
        json!({"task": {
            "processes": [{"name": "web", "cmdline": cmdline}, {"name": "log", "cmdline": "x"}],
            "resources": {"ram": ram},
        }})
    }

    #[test]
    fn job_file_fields_are_listed_once() {
        let old = config(&job(134_217_728, "a\nb\nc"), 128);
        let new = config(&job(268_435_456, "a\nB\nB2\nc"), 256);
        let found = differences(&old, &new);
        let expected = [
            "task.processes[web].cmdline:",
            "  - b",
            "  + B",
            "  + B2",
            "task.resources.ram: 128 MB -> 256 MB",
        ];
        assert_eq!(text(&found), expected);
        assert_eq!(differences(&old, &old), []);
    }

    #[test]
    fn runtime_settings_are_one_line_each() {
        let with = |version, digit: &str| TaskConfig {
            runtime: Some(RuntimeConfig {
                secrets: vec![SecretVariable {
                    variable: Some("KEY".into()),
                    name: Some("db".into()),
                    version,
                }],
                files: vec![Bundle {
                    path: Some("app".into()),
                    digest: Some(digit.repeat(64)),
                    size: 2048,
                    ..Bundle::default()
                }],
                ..RuntimeConfig::default()
            }),
            ..config(&job(1, "a"), 1)
        };
        let expected = [
            "env[KEY]: secret db, version 1 -> secret db, version 2",
            "files[app]: aaaaaaaaaaaa (2.0 KB) -> bbbbbbbbbbbb (2.0 KB)",
        ];
        assert_eq!(text(&differences(&with(1, "a"), &with(2, "b"))), expected);
    }

    #[test]
    fn custom_executor_data_is_one_field() {
        let plain = |data: &str, ram| TaskConfig {
            executor_config: Some(ExecutorConfig {
                name: None,
                data: Some(data.to_owned()),
            }),
            ..config(&Value::Null, ram)
        };
        let found = text(&differences(&plain("a", 1), &plain("b", 2)));
        assert_eq!(
            found,
            ["executorConfig.data: a -> b", "resources.ramMb: 1 -> 2"]
        );
    }
}
