//! The records of feature level 9.

use crate::Alert;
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
    assert_eq!(super::required_level(&[op]), 9);
}

#[test]
fn built_in_dump_needs_the_level() {
    let op = super::level_6::add_task(|it| {
        it.backup = Some(Box::new(Backup {
            database: Some(DatabaseServer::MariaDb),
            ..Backup::default()
        }));
    });
    assert_eq!(super::required_level(&[op]), 9);
}
