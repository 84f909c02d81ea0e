//! The states of a scheduled task.

use aurora_base::tagged_enum;
use std::fmt;

/// The state of a task, with the numbers of the Thrift enum `ScheduleStatus`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum ScheduleStatus {
    /// Waiting to be assigned to a host.
    Pending = 0,
    /// Being prepared on its host.
    Starting = 1,
    /// Running and healthy.
    Running = 2,
    /// Completed successfully. Terminal.
    Finished = 3,
    /// Failed. Terminal.
    Failed = 4,
    /// Killed. Terminal.
    Killed = 5,
    /// Being killed.
    Killing = 6,
    /// Gone, with an unknown outcome. Terminal.
    Lost = 7,
    /// Assigned to a host.
    Assigned = 9,
    /// Newly created; never stored in an event.
    Init = 11,
    /// Being killed for a restart.
    Restarting = 12,
    /// Being killed to free resources for another task.
    Preempting = 13,
    /// Waiting for a flapping penalty to expire before it becomes pending.
    Throttled = 16,
    /// Being killed because its host is draining.
    Draining = 17,
    /// On an unreachable host.
    Partitioned = 18,
}

impl ScheduleStatus {
    /// All states, in numeric order.
    pub const ALL: [Self; 15] = [
        Self::Pending,
        Self::Starting,
        Self::Running,
        Self::Finished,
        Self::Failed,
        Self::Killed,
        Self::Killing,
        Self::Lost,
        Self::Assigned,
        Self::Init,
        Self::Restarting,
        Self::Preempting,
        Self::Throttled,
        Self::Draining,
        Self::Partitioned,
    ];

    /// The state with this Thrift number.
    pub fn from_number(number: i32) -> Option<Self> {
        Self::ALL.into_iter().find(|s| s.number() == number)
    }

    /// The Thrift number.
    pub fn number(self) -> i32 {
        i32::from(self as u8)
    }

    /// Returns the uppercase name used in the API.
    pub fn name(self) -> &'static str {
        match self {
            Self::Pending => "PENDING",
            Self::Starting => "STARTING",
            Self::Running => "RUNNING",
            Self::Finished => "FINISHED",
            Self::Failed => "FAILED",
            Self::Killed => "KILLED",
            Self::Killing => "KILLING",
            Self::Lost => "LOST",
            Self::Assigned => "ASSIGNED",
            Self::Init => "INIT",
            Self::Restarting => "RESTARTING",
            Self::Preempting => "PREEMPTING",
            Self::Throttled => "THROTTLED",
            Self::Draining => "DRAINING",
            Self::Partitioned => "PARTITIONED",
        }
    }

    /// Parses an uppercase name.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|s| s.name() == name)
    }

    /// Whether the state is FINISHED, FAILED, KILLED or LOST.
    pub fn is_terminal(self) -> bool {
        matches!(
            self,
            Self::Finished | Self::Failed | Self::Killed | Self::Lost
        )
    }

    /// Whether the state is neither terminal nor INIT.
    pub fn is_active(self) -> bool {
        !self.is_terminal() && self != Self::Init
    }

    /// Whether the task holds resources on a host: Mesos' "slave assigned" states.
    pub fn is_assigned(self) -> bool {
        self.is_active() && !matches!(self, Self::Pending | Self::Throttled)
    }

    /// Returns true if the scheduler has ordered the task to stop, and it has not terminated yet.
    pub fn is_stopping(self) -> bool {
        matches!(
            self,
            Self::Draining | Self::Killing | Self::Preempting | Self::Restarting
        )
    }
}

impl fmt::Display for ScheduleStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

tagged_enum! {
    ScheduleStatus {
        0 Pending, 1 Starting, 2 Running, 3 Finished, 4 Failed, 5 Killed, 6 Killing, 7 Lost, 9 Assigned,
        11 Init, 12 Restarting, 13 Preempting, 16 Throttled, 17 Draining, 18 Partitioned,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_and_names_round_trip() {
        for status in ScheduleStatus::ALL {
            assert_eq!(ScheduleStatus::from_number(status.number()), Some(status));
            assert_eq!(ScheduleStatus::from_name(status.name()), Some(status));
        }
        assert_eq!(ScheduleStatus::from_number(8), None);
        let active = ScheduleStatus::ALL.iter().filter(|s| s.is_active()).count();
        let assigned = ScheduleStatus::ALL
            .iter()
            .filter(|s| s.is_assigned())
            .count();
        assert_eq!((active, assigned), (10, 8));
    }
}
