//! The stored form of cluster settings.

use super::*;
use crate::secrets::{SecretId, StoredSecret};
use crate::settings::{Setting, SettingValue};

fn ops() -> Vec<Op> {
    let set = |name: &str, value| {
        Op::SetSetting(Arc::new(Setting {
            name: name.into(),
            value,
            at: Timestamp(3),
            user: "root".into(),
        }))
    };
    let secret = StoredSecret {
        id: SecretId::new("", "setting", "notify_url"),
        version: 1,
        sealed: vec![4],
        at: Timestamp(2),
        user: String::new(),
    };
    vec![
        set("require_isolation", SettingValue::Plain("*".into())),
        set("allow_paths", SettingValue::Plain(String::new())),
        set("notify_url", SettingValue::Sealed(Arc::new(secret))),
        Op::RemoveSetting {
            name: "allow_paths".into(),
        },
    ]
}

#[test]
fn bytes_are_frozen_at_level_7() {
    let golden = include_str!("../../../../../tests/fixtures/stored_settings.hex").trim();
    assert_eq!(hex::encode(encode(&batch(ops()), 7)), golden);
    assert_eq!(decode(&hex::decode(golden).unwrap()), Ok(batch(ops())));
    for op in ops() {
        assert_eq!(required_level(&[op]), 7);
    }
}
