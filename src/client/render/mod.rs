//! Formats output for people and scripts.

pub mod diff;
pub mod fields;
pub mod history;
pub mod inspect;
pub mod logs;
pub mod quota;
pub mod status;
pub mod update;

use aurora_thrift::Value as Thrift;
use aurora_thrift::protocol::plain_json;
use serde_json::Value;

/// Converts a Thrift value to JSON with the API's names.
pub fn to_json<T: Thrift>(value: &T) -> Value {
    serde_json::from_slice(&plain_json::to_bytes(value)).unwrap_or(Value::Null)
}
