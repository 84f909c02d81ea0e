//! The variants that feature level 8 added.

use super::*;
use aurora_model::{ProblemKind, Subject};

#[test]
fn problem_of_a_service_on_one_host_is_frozen() {
    let kind = ProblemKind::NotSpread;
    let subject = Subject::Cluster;
    let ops = vec![Op::RemoveAlert { kind, subject }];
    assert_eq!(required_level(&ops), 8);
    assert!(hex::encode(encode(&batch(ops), 8)).ends_with("3103034200"));
}

#[test]
fn data_links_and_disposable_paths_need_the_level() {
    let with_link = level_6::add_task(|it| {
        it.data = vec![aurora_model::DataDirectory::new(
            "db".into(),
            Some("a.db".into()),
            None,
        )];
    });
    let with_path = level_6::add_task(|it| it.disposable = vec!["a".into()]);
    for op in [with_link, with_path] {
        assert_eq!(required_level(&[op]), 8);
    }
}

#[test]
fn failed_maintenance_needs_the_level() {
    let record = aurora_model::BackupRecord {
        maintenance_fault: Some(aurora_model::BackupFault::Locked),
        ..Default::default()
    };
    let state = crate::ClusterBackup {
        record,
        ..Default::default()
    };
    assert_eq!(required_level(&[Op::SetClusterBackup(state.into())]), 8);
}

#[test]
fn former_application_needs_the_level() {
    let job = JobKey::new("role", "prod", "db").unwrap();
    let mut pin = crate::DataPin::new(job, 0, AgentId::new("agent"), "host".into());
    pin.former_application = Some("shop".to_owned());
    assert_eq!(required_level(&[Op::SetDataPin(pin.into())]), 8);
}

#[test]
fn record_of_a_deploy_is_frozen() {
    let job = JobKey::new("role", "prod", "job").unwrap();
    let earlier = crate::EarlierState {
        version: 1,
        count: 3,
        state: crate::JobState::ScaledToZero,
        instances: InstanceRange::of([4, 5]),
        was_updating: true,
        behind_since: Some(Timestamp(7)),
    };
    let application = Some(crate::Application {
        last_change: Some(crate::DeployedChange {
            deploy: None,
            at: Timestamp(1),
            version: 2,
            earlier: Some(earlier),
            update: Some("u".into()),
            is_superseded: true,
            missing_job: None,
            follows_batch: false,
            removed_since: Default::default(),
        }),
        pending: Some(crate::PendingChange {
            deploy: Some("d".to_owned()),
            is_open: true,
            planned_at: Timestamp(6),
        }),
        ..Default::default()
    });
    let ops = vec![Op::Version(crate::VersionOp::SetApplication {
        job,
        application: application.map(Box::new),
    })];
    assert_eq!(required_level(&ops), 8);
    let bytes = hex::encode(encode(&batch(ops), 8));
    assert!(
        bytes.ends_with("1f900201133e0202010a3f01030101040501010e010175010106070101640c01"),
        "{bytes}"
    );
}
