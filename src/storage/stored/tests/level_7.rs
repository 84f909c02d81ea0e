//! Records with every operation, field and variant that feature level 7 added.

use super::*;
use aurora_model::Temporary;

fn temporary_targets() -> Op {
    let mut config = TaskConfig::empty(JobKey::new("role", "prod", "job").unwrap());
    config.runtime.temporary = Some(Temporary {
        of: "web".into(),
        is_build: false,
        targets: vec![8000],
    });
    Op::AddTasks {
        config: Arc::new(config),
        tasks: vec![(0, TaskId::new("t-0"))],
        event: event(ScheduleStatus::Pending),
    }
}

pub(super) fn records() -> Vec<Record> {
    vec![batch(vec![temporary_targets()])]
}

#[test]
fn every_operation_requires_level_7() {
    assert_eq!(required_level(&[temporary_targets()]), 7);
}
