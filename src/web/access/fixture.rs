//! Access rules for tests of other crates.
#![expect(clippy::unwrap_used, reason = "test code")]

use super::{Access, AccessOptions, Mechanism, RealmSource};
use aurora_base::base64;
use aurora_model::ReadPolicy;
use std::fs;
use std::sync::Arc;

/// Sally has all permissions, Becky has all permissions on the jobs of `webapp`, and Steve has none.
const USERS: &str = "\
[users]
sally = apple, admin
becky = letmein, webapp
steve = password
[roles]
admin = *
webapp = thrift.AuroraSchedulerManager:*:webapp
";

/// Returns rules with Basic authentication for the three test users.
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
        has_public_output: read_policy == ReadPolicy::Public,
        ..AccessOptions::default()
    });
    Arc::new(access.unwrap())
}

/// Returns the `Authorization` header value for `name:password`.
pub fn basic_header(text: &str) -> String {
    format!("Basic {}", base64::encode(text.as_bytes()))
}
