//! The records of feature level 9.

use super::{batch, encode, required_level};
use crate::{Alert, JobVersion, Op, VersionOp};
use aurora_model::{Backup, DatabaseServer, ProblemKind};

#[test]
fn new_kinds_of_alerts_need_the_level() {
    for kind in [
        ProblemKind::FilesNotPersistent,
        ProblemKind::NoAgent,
        ProblemKind::RequestsRejected,
    ] {
        assert_eq!(Alert::level_of(kind), 9, "{kind:?}");
    }
}

#[test]
fn clean_working_directory_needs_the_level() {
    let op = super::level_6::add_task(|it| it.has_clean_workdir = true);
    assert_eq!(required_level(&[op]), 9);
}

#[test]
fn built_in_dump_needs_the_level() {
    let op = super::level_6::add_task(|it| {
        it.backup = Some(Box::new(Backup {
            database: Some(DatabaseServer::MariaDb),
            ..Backup::default()
        }));
    });
    assert_eq!(required_level(&[op]), 9);
}

#[test]
fn mark_of_a_failing_version_is_frozen() {
    let Op::Version(VersionOp::Put(version)) = &super::level_3::version_ops()[0] else {
        panic!("expected a version");
    };
    let marked = JobVersion {
        has_failed_requests: true,
        ..JobVersion::clone(version)
    };
    let ops = vec![Op::Version(VersionOp::Put(marked.into()))];
    assert_eq!(required_level(&ops), 9);
    let bytes = hex::encode(encode(&batch(ops), 9));
    // The mark is one bit in the bitmap of present fields, which precedes the version's number.
    assert!(bytes.contains("bc03ff1704"), "{bytes}");
}
