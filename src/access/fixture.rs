//! Rules for tests of those who ask.
#![expect(clippy::unwrap_used, reason = "test code")]

use super::{Access, AccessOptions, Mechanism, RealmSource};
use aurora_base::base64;
use aurora_model::ReadPolicy;
use std::fs;
use std::sync::Arc;

/// Sally may do everything, Becky all to the jobs of `webapp`, and Steve nothing.
const USERS: &str = "\
[users]
sally = apple, admin
becky = letmein, webapp
steve = password
[roles]
admin = *
webapp = thrift.AuroraSchedulerManager:*:webapp
";

/// Logins by name and password, with the three users above.
pub fn basic(protects_reads: bool) -> Arc<Access> {
    basic_under(if protects_reads {
        ReadPolicy::Authenticated
    } else {
        ReadPolicy::Public
    })
}

/// Like [`basic`], with any read policy.
pub fn basic_under(read_policy: ReadPolicy) -> Arc<Access> {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, USERS).unwrap();
    let access = Access::open(&AccessOptions {
        mechanism: Mechanism::Basic,
        realms: vec![RealmSource::File(file.path().to_owned())],
        read_policy,
        ..AccessOptions::default()
    });
    Arc::new(access.unwrap())
}

/// The value of `Authorization` for `name:password`.
pub fn login(text: &str) -> String {
    format!("Basic {}", base64::encode(text.as_bytes()))
}
