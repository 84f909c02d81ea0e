//! Human-readable and machine-readable output.

pub(crate) mod diff;
pub(crate) mod fields;
pub(crate) mod history;
pub(crate) mod inspect;
pub(crate) mod layout;
pub(crate) mod logs;
pub(crate) mod quota;
pub(crate) mod status;
pub(crate) mod update;

use aurora_thrift::Value as Thrift;
use aurora_thrift::protocol::plain_json;
use serde_json::Value;
use std::collections::BTreeSet;

/// Converts a Thrift value to JSON with the API's names.
pub(crate) fn to_json<T: Thrift>(value: &T) -> Value {
    serde_json::from_slice(&plain_json::to_bytes(value)).unwrap_or(Value::Null)
}

/// Formats a count with a regular noun: `1 run`, `2 runs`.
pub(crate) fn quantity(count: impl Into<u64>, noun: &str) -> String {
    match count.into() {
        1 => format!("1 {noun}"),
        count => format!("{count} {noun}s"),
    }
}

/// Names instances: `instance 0`, or `instances [0-2], [5]`.
pub(crate) fn name_instances(instances: &BTreeSet<u32>) -> String {
    match instances.first() {
        Some(only) if instances.len() == 1 => format!("instance {only}"),
        _ => format!("instances {}", diff::ranges(instances)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nouns_agree_with_their_number() {
        assert_eq!(
            [0_u32, 1, 2].map(|it| quantity(it, "run")),
            ["0 runs", "1 run", "2 runs"]
        );
        assert_eq!(name_instances(&[3].into()), "instance 3");
        assert_eq!(name_instances(&[3, 4].into()), "instances [3-4]");
    }
}
