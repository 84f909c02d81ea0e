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

/// Converts a Thrift value to JSON with the API's names.
pub(crate) fn to_json<T: Thrift>(value: &T) -> Value {
    serde_json::from_slice(&plain_json::to_bytes(value)).unwrap_or(Value::Null)
}
