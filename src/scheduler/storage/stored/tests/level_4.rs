//! Records with every operation, field and variant that feature level 4 added.

use super::*;
use crate::{Invitation, InvitationClaim, RemovedHost};

fn invitation_ops() -> Vec<Op> {
    let invitation = Invitation {
        id: 7,
        is_scheduler: true,
        expires: Timestamp(1_000),
        claim: Some(InvitationClaim {
            digest: "ab12".into(),
            host: "host".into(),
        }),
    };
    vec![
        Op::SetInvitation(invitation),
        Op::RemoveInvitation { id: 7 },
    ]
}

fn removed_host_ops() -> Vec<Op> {
    let record = RemovedHost {
        host: "host".into(),
        agents: [AgentId::new("agent")].into(),
    };
    let host = record.host.clone();
    vec![
        Op::SetRemovedHost(Arc::new(record)),
        Op::ReadmitHost { host },
    ]
}

fn placement_ops() -> Vec<Op> {
    let conflict = Op::SetStatus {
        task: TaskId::new("t-0"),
        event: TaskEvent {
            cause: Some(Cause::PortConflict),
            ..event(ScheduleStatus::Lost)
        },
        failed: false,
    };
    let unplaced = Op::NoteCronRun {
        job: JobKey::new("role", "prod", "job").unwrap(),
        run: CronRun {
            unplaced: 2,
            ..cron_run(1, CronOutcome::Waiting)
        },
        cursor: Timestamp(1_000),
    };
    vec![conflict, unplaced]
}

fn groups() -> Vec<Vec<Op>> {
    vec![invitation_ops(), removed_host_ops(), placement_ops()]
}

pub(super) fn records() -> Vec<Record> {
    groups().into_iter().map(batch).collect()
}

#[test]
fn every_operation_requires_level_4() {
    for op in groups().concat() {
        assert_eq!(required_level(std::slice::from_ref(&op)), 4, "{op:?}");
    }
}
