//! Builders for tasks. Tests set further fields with struct update syntax.

use aurora_base::clock::Timestamp;
use aurora_model::{
    JobKey, MilliCpus, Resources, ScheduleStatus, ScheduledTask, TaskConfig, TaskEvent, TaskId,
    TaskReport, TaskState,
};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A service without tier, resources or executor. Every other test configuration derives from it.
pub fn minimal_config(job: JobKey) -> TaskConfig {
    TaskConfig {
        is_service: true,
        max_task_failures: 1,
        ..TaskConfig::empty(job)
    }
}

/// A preemptible service `r/e/NAME` with one CPU and 100 MB of RAM, modified by `change`.
pub fn config(name: &str, change: impl FnOnce(&mut TaskConfig)) -> TaskConfig {
    let mut config = TaskConfig {
        tier: Some("preemptible".into()),
        resources: Resources {
            cpus: MilliCpus(1_000),
            ram_mb: 100,
            ..Resources::default()
        },
        ..minimal_config(JobKey::new("r", "e", name).unwrap())
    };
    change(&mut config);
    config
}

/// An event without a message.
pub fn event(status: ScheduleStatus, at: Timestamp) -> TaskEvent {
    TaskEvent::new(at, status)
}

/// A status report without a message.
pub fn report(task: TaskId, sequence: u64, state: TaskState, at: Timestamp) -> TaskReport {
    TaskReport {
        task,
        sequence,
        state,
        message: None,
        at,
        exit: None,
        failed_process: None,
        is_unready: false,
        has_data: false,
        has_port_conflict: false,
        generations: Default::default(),
        backups: Default::default(),
        probe_result: None,
    }
}

/// An instance of job `r/e/j` with one event: it entered `status` at `at` milliseconds.
pub fn task(
    instance: usize,
    status: ScheduleStatus,
    at: i64,
    change: impl FnOnce(&mut TaskConfig),
) -> Arc<ScheduledTask> {
    Arc::new(ScheduledTask {
        id: TaskId::new(&format!("t{instance}")),
        config: Arc::new(config("j", change)),
        instance: u32::try_from(instance).unwrap(),
        status,
        failure_count: 0,
        times_partitioned: 0,
        is_secondary: false,
        ancestor: None,
        agent: None,
        host: None,
        ports: BTreeMap::new(),
        events: vec![event(status, Timestamp(at))],
    })
}
