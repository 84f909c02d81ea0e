//! An event and its JSON form.

use aurora_model::{ScheduleStatus, ScheduledTask};
use aurora_thrift::convert::{scheduled_task_to_wire, status_to_wire};
use aurora_thrift::protocol::plain_json;
use std::sync::Arc;

/// A state change of a task.
#[derive(Clone, Debug)]
pub(super) struct Event {
    pub(super) before: ScheduleStatus,
    pub(super) task: Arc<ScheduledTask>,
}

impl Event {
    /// Returns the event ID. It is derived from the task's history, so it is the same in every attempt and on every
    /// scheduler. The timestamp distinguishes an event from one that a restored backup has undone. It needs no escaping
    /// in headers or JSON.
    pub(super) fn id(&self) -> String {
        let task = &self.task;
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let name = task.id.as_str().replace(|c| !is_plain(c), "_");
        let at = task.last_event_at().unwrap_or_default().as_ms();
        format!("{name}:{}:{at}", task.events.len())
    }

    /// Returns upstream's payload, with `eventId` added.
    pub(super) fn body(&self) -> Vec<u8> {
        let start = format!("{{\"eventId\":\"{}\",\"task\":", self.id());
        let task = plain_json::to_java(&scheduled_task_to_wire(&self.task));
        let before = status_to_wire(self.before);
        let end = format!(",\"oldState\":{{\"value\":\"{before}\"}}}}");
        [start.as_bytes(), &task, end.as_bytes()].concat()
    }
}
