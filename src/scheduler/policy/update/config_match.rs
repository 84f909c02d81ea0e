//! Semantic comparison and grouping of task configurations, without pairwise comparisons.
//!
//! Upstream compares bytes, so switching clients restarts all tasks: clients order the executor's JSON fields
//! differently, and each records its own user.

use aurora_model::{InstanceId, PartitionPolicy, TaskConfig};
use serde_json::Value;
use std::collections::HashMap;
use std::sync::Arc;

/// Returns the canonical form of a configuration: without owner, restart ID, file times and the closing of other ports,
/// and with normalized JSON.
fn canonical(config: &TaskConfig) -> TaskConfig {
    let mut config = config.clone();
    config.owner = None;
    config.restart_id = 0;
    config.runtime.closes_other_ports = false;
    for bundle in &mut config.runtime.files {
        bundle.modified_secs = 0;
    }
    // Requesting zero GPUs is the same as requesting none.
    config.names_gpus = config.resources.gpus != 0;
    // A task without a partition policy is rescheduled at once, like one with this policy.
    config.partition_policy.get_or_insert(PartitionPolicy {
        reschedule: true,
        delay_secs: 0,
    });
    let data = config
        .executor
        .as_mut()
        .and_then(|executor| executor.data.as_mut());
    if let Some(data) = data
        && let Ok(mut value) = serde_json::from_str(data)
    {
        normalize(&mut value);
        *data = value.to_string();
    }
    config
}

/// Sorts object keys and converts integral floats such as `1.0` to integers.
fn normalize(value: &mut Value) {
    /// All integers up to this value are exactly representable as `f64`.
    const EXACT: f64 = 9_007_199_254_740_992.0;
    match value {
        Value::Number(number) if number.is_f64() => {
            let whole = |float: &f64| float.fract() == 0.0 && float.abs() <= EXACT;
            if let Some(float) = number.as_f64().filter(whole) {
                *value = (float as i64).into();
            }
        }
        Value::Array(items) => items.iter_mut().for_each(normalize),
        Value::Object(members) => {
            members.sort_keys();
            members.values_mut().for_each(normalize);
        }
        Value::Bool(_) | Value::Null | Value::Number(_) | Value::String(_) => {}
    }
}

/// Whether an update from one configuration to the other would change nothing.
pub fn is_same_config(a: &Arc<TaskConfig>, b: &Arc<TaskConfig>) -> bool {
    ConfigMatcher::new(a).matches(b)
}

/// Compares configurations semantically with a reference configuration.
#[derive(Debug)]
pub(super) struct ConfigMatcher<'a> {
    reference: &'a Arc<TaskConfig>,
    canonical: Option<TaskConfig>,
}

impl<'a> ConfigMatcher<'a> {
    pub(super) fn new(reference: &'a Arc<TaskConfig>) -> Self {
        let canonical = None;
        Self {
            reference,
            canonical,
        }
    }

    pub(super) fn matches(&mut self, other: &Arc<TaskConfig>) -> bool {
        if Arc::ptr_eq(self.reference, other) || self.reference == other {
            return true;
        }
        let reference = self
            .canonical
            .get_or_insert_with(|| canonical(self.reference));
        *reference == canonical(other)
    }
}

/// Assigns consecutive ids to configurations, starting at zero. Those with the same canonical form share an id.
///
/// A job may have thousands of per-instance configurations that differ only near the end, and comparing them pairwise
/// takes seconds. Tasks with the same configuration usually share one allocation, which is recognized by address
/// without reading it.
#[derive(Debug)]
struct ConfigInterner {
    form: fn(&TaskConfig) -> TaskConfig,
    /// Keyed by address. Holding the `Arc` prevents the address from being reused.
    shared: HashMap<usize, (Arc<TaskConfig>, usize)>,
    equal: HashMap<Arc<TaskConfig>, usize>,
    alike: HashMap<TaskConfig, usize>,
}

impl ConfigInterner {
    fn new(form: fn(&TaskConfig) -> TaskConfig) -> Self {
        Self {
            form,
            shared: HashMap::new(),
            equal: HashMap::new(),
            alike: HashMap::new(),
        }
    }

    /// Returns the id of a configuration. A new id equals the previous number of ids.
    fn id_of(&mut self, config: &Arc<TaskConfig>) -> usize {
        let address = Arc::as_ptr(config).addr();
        if let Some((_, number)) = self.shared.get(&address) {
            return *number;
        }
        let number = match self.equal.get(config) {
            Some(number) => *number,
            None => {
                let next = self.alike.len();
                let number = *self.alike.entry((self.form)(config)).or_insert(next);
                self.equal.insert(Arc::clone(config), number);
                number
            }
        };
        self.shared.insert(address, (Arc::clone(config), number));
        number
    }
}

/// Instance groups, ordered by first instance, each with the configuration of that instance.
type Groups = Vec<(Arc<TaskConfig>, Vec<InstanceId>)>;

/// Groups instances whose configurations are equivalent.
pub fn group_by_config<'a>(
    instances: impl Iterator<Item = (InstanceId, &'a Arc<TaskConfig>)>,
) -> Groups {
    grouped(instances, canonical)
}

/// Groups instances whose configurations are byte-identical. An update stores its rollback state this way, so that
/// untouched instances stay unchanged.
pub(super) fn group_by_identical_config<'a>(
    instances: impl Iterator<Item = (InstanceId, &'a Arc<TaskConfig>)>,
) -> Groups {
    grouped(instances, Clone::clone)
}

fn grouped<'a>(
    instances: impl Iterator<Item = (InstanceId, &'a Arc<TaskConfig>)>,
    form: fn(&TaskConfig) -> TaskConfig,
) -> Groups {
    let mut interner = ConfigInterner::new(form);
    let mut groups = Groups::new();
    for (instance, config) in instances {
        match groups.get_mut(interner.id_of(config)) {
            Some((_, instances)) => instances.push(instance),
            None => groups.push((Arc::clone(config), vec![instance])),
        }
    }
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_model::ExecutorConfig;
    use aurora_testkit::tasks;

    fn made(change: impl FnOnce(&mut TaskConfig)) -> Arc<TaskConfig> {
        Arc::new(tasks::config("j", change))
    }

    fn with_data(data: &str) -> Arc<TaskConfig> {
        made(|config| {
            config.executor = Some(ExecutorConfig {
                name: Some("AuroraExecutor".to_owned()),
                data: Some(data.to_owned()),
            });
        })
    }

    #[test]
    fn equivalent_configs_share_an_id_regardless_of_address() {
        let made = |priority| made(|config| config.priority = priority);
        let first = made(0);
        let mut interner = ConfigInterner::new(canonical);
        assert_eq!(interner.id_of(&first), 0);
        assert_eq!(interner.id_of(&made(1)), 1);
        assert_eq!(
            interner.id_of(&made(0)),
            0,
            "equal configs that are not shared"
        );
        assert_eq!(interner.id_of(&first), 0);
        // A new configuration may reuse the address of a dropped one.
        for priority in 2..200 {
            assert_eq!(interner.id_of(&made(priority)), priority as usize);
            assert_eq!(interner.id_of(&made(priority)), priority as usize);
        }
    }

    #[test]
    fn json_is_compared_semantically() {
        let first = with_data(r#"{"a": 1, "b": [{"c": "ä", "d": null}, 0.5]}"#);
        let is_alike = |data: &str| {
            let other = with_data(data);
            let alike = ConfigMatcher::new(&first).matches(&other);
            let both = || [(0, &first), (1, &other)].into_iter();
            assert_eq!(group_by_config(both()).len() == 1, alike);
            assert_eq!(group_by_identical_config(both()).len(), 2);
            alike
        };
        for same in [
            r#"{"b":[{"d":null,"c":"\u00e4"},0.5],"a":1}"#,
            r#"{"b": [{"d": null, "c": "ä"}, 5e-1], "a": 1.0}"#,
        ] {
            assert!(is_alike(same), "{same}");
        }
        for other in [
            r#"{"a": 1, "b": [0.5, {"c": "ä", "d": null}]}"#,
            r#"{"a": "1", "b": [{"c": "ä", "d": null}, 0.5]}"#,
            r#"{"a": 1, "b": [{"c": "ä"}, 0.5]}"#,
            r#"{"a": 1"#,
            "",
        ] {
            assert!(!is_alike(other), "{other}");
        }
        // Invalid JSON is compared as a string.
        let both = [with_data("b a"), with_data("a b"), with_data("b a")];
        let groups = group_by_config((0..).zip(&both));
        assert_eq!(groups.len(), 2);
    }

    #[test]
    fn config_owner_is_ignored() {
        let are_alike = |one, other| ConfigMatcher::new(one).matches(other);
        let (one, other) = (
            made(|config| config.owner = Some("jane".to_owned())),
            made(|config| config.owner = Some(String::new())),
        );
        assert!(are_alike(&one, &other));
        let none = made(|config| config.partition_policy = None);
        let plain = made(|config| {
            config.partition_policy = Some(PartitionPolicy {
                reschedule: true,
                delay_secs: 0,
            });
        });
        assert!(are_alike(&none, &plain));
        let another = made(|config| config.contact_email = Some("a@b".to_owned()));
        assert!(!are_alike(&none, &another));
    }
}
