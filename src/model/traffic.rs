//! The outcomes of HTTP requests, by which an update judges a new version.

use super::task::TaskId;
use aurora_base::tagged_struct;
use std::ops::AddAssign;
use std::time::Duration;

/// How a number of requests ended. Requests that are still open, or that their clients gave up, are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// All responses, whatever their status.
    pub responses: u64,
    /// The responses with a status of 500 or more.
    pub errors: u64,
    /// Requests after which the task closed the connection without a response.
    pub unanswered: u64,
}

impl Traffic {
    pub fn requests(self) -> u64 {
        self.responses.saturating_add(self.unanswered)
    }

    pub fn failures(self) -> u64 {
        self.errors.saturating_add(self.unanswered)
    }
}

impl AddAssign for Traffic {
    fn add_assign(&mut self, other: Self) {
        self.responses = self.responses.saturating_add(other.responses);
        self.errors = self.errors.saturating_add(other.errors);
        self.unanswered = self.unanswered.saturating_add(other.unanswered);
    }
}

/// The latest requests that one host has forwarded to a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TaskTraffic {
    pub task: TaskId,
    /// The exposed port.
    pub port: u16,
    pub traffic: Traffic,
}

impl TaskTraffic {
    /// An agent repeats unchanged counts at this interval, so that a host that is cut off differs from an idle one.
    pub const REPEAT_INTERVAL: Duration = Duration::from_secs(1);
}

tagged_struct! {
    Traffic { 0 responses, 1 errors, 2 unanswered }
    TaskTraffic { 0 task, 1 port, 2 traffic }
}
