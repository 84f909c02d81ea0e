//! Formats job diffs.

use super::to_json;
use aurora_base::{format, terminal};
use aurora_model::InstanceRange;
use aurora_thrift::api::TaskConfig;
use serde_json::Value;
use std::collections::BTreeSet;

/// Formats instances as ranges: `[0-2], [5]`.
pub(crate) fn ranges(instances: &BTreeSet<u32>) -> String {
    let show = |it: InstanceRange| format!("[{}]", format::range_list([(it.first, it.last)]));
    Vec::from_iter(
        InstanceRange::of(instances.iter().copied())
            .into_iter()
            .map(show),
    )
    .join(", ")
}

/// Formats a task configuration. Equal configurations produce identical text.
pub(crate) fn dump(config: &TaskConfig) -> String {
    let mut config = config.clone();
    for bundle in config.runtime.iter_mut().flat_map(|it| &mut it.files) {
        bundle.modified_secs = None;
    }
    let mut value = to_json(&config);
    if let Some(fields) = value.as_object_mut() {
        for set in ["constraints", "metadata", "resources", "mesosFetcherUris"] {
            if let Some(Value::Array(items)) = fields.get_mut(set) {
                items.sort_by_key(Value::to_string);
            }
        }
        let data = fields
            .get_mut("executorConfig")
            .and_then(|e| e.get_mut("data"));
        if let Some(data) = data
            && let Some(parsed) = data
                .as_str()
                .and_then(|text| serde_json::from_str(text).ok())
        {
            *data = parsed;
        }
    }
    value.sort_all_objects();
    let json = serde_json::to_string_pretty(&value).unwrap_or_default();
    format!("{}\n", terminal::escape_json(&json))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_thrift::api::{ExecutorConfig, Resource};

    #[test]
    fn adjacent_instances_form_ranges() {
        assert_eq!(
            ranges(&BTreeSet::from([0, 1, 2, 5, 7, 8])),
            "[0-2], [5], [7-8]"
        );
        assert_eq!(ranges(&BTreeSet::from([u32::MAX])), "[4294967295]");
    }

    #[test]
    fn set_and_key_order_is_ignored() {
        let config = |resources, data: &str| TaskConfig {
            resources,
            executor_config: Some(ExecutorConfig {
                name: None,
                data: Some(data.to_owned()),
            }),
            ..TaskConfig::default()
        };
        let (cpu, ram) = (Resource::NumCpus(1.0), Resource::RamMb(2));
        let one = config(
            vec![cpu.clone(), ram.clone()],
            r#"{"b": 1, "a": [{"d": 1, "c": 2}]}"#,
        );
        let two = config(vec![ram, cpu], r#"{"a":[{"c":2,"d":1}],"b":1}"#);
        assert_eq!(dump(&one), dump(&two));
        let three = config(Vec::new(), r#"{"a":[{"c":2,"d":2}],"b":1}"#);
        assert_ne!(dump(&one), dump(&three));
    }
}
