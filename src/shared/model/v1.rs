//! Recovers event details from the messages of release 0.1.0 and Apache Aurora, which have no fields for them.
//!
//! Only converters of version 1 data may call this. The texts are frozen copies: do not share them with the code
//! that writes messages.

use super::event::{Cause, Exit, TaskEvent};
use super::status::ScheduleStatus;

/// Parses the exit status of a task's process from the message of its FAILED event.
pub fn exit(message: &str) -> Option<Exit> {
    let detail = message.strip_prefix("Task failed.")?;
    let number_after = |words: &str| {
        let (_, rest) = detail.split_once(words)?;
        let digits = rest.split(|c: char| !c.is_ascii_digit()).next()?;
        digits.parse().ok()
    };
    let status = number_after("failed with status ").map(Exit::Status);
    status.or_else(|| number_after("was ended by signal ").map(Exit::Signal))
}

/// Fills in the cause, actor and exit of an event that only has a message.
pub fn with_details(mut event: TaskEvent) -> TaskEvent {
    use ScheduleStatus as S;
    let message = event.message.as_deref().unwrap_or_default();
    let by = |words: &str, cause| {
        let rest = message.strip_prefix(words)?;
        let user = rest.split_once(".\n").map_or(rest, |(user, _)| user);
        Some((cause, Some(user)))
    };
    let starts = |words: &str, cause| message.starts_with(words).then_some((cause, None));
    let found = by("Transition forced by ", Cause::Forced).or_else(|| match event.status {
        S::Pending | S::Throttled => by("Created by ", Cause::CreateJob)
            .or_else(|| by("Added by ", Cause::AddInstances))
            .or_else(|| by("Restarted by ", Cause::Restart))
            .or_else(|| starts("Rescheduled", Cause::Reschedule)),
        S::Restarting => by("Restarted by ", Cause::Restart),
        S::Killing if message == "Killed by cronScheduler" => Some((Cause::CronCollision, None)),
        S::Killing => {
            by("Killed by ", Cause::Kill).or_else(|| starts("Killed for job update", Cause::Update))
        }
        S::Draining => starts("Draining machine", Cause::Drain),
        S::Preempting => starts("Preempting in favor of", Cause::Preemption),
        S::Lost => starts("Task timed out", Cause::Timeout),
        _ => None,
    });
    if let Some((cause, actor)) = found {
        (event.cause, event.actor) = (Some(cause), actor.map(Into::into));
    }
    if event.status == S::Failed {
        event.exit = exit(message);
    }
    event
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_base::clock::Timestamp;

    fn recover(status: ScheduleStatus, message: &str) -> TaskEvent {
        with_details(TaskEvent {
            message: Some(message.into()),
            ..TaskEvent::new(Timestamp(1), status)
        })
    }

    #[test]
    fn cause_and_actor_are_recovered() {
        use ScheduleStatus::{Failed, Killing, Pending};
        for (status, message, cause, actor) in [
            (
                Pending,
                "Created by sally",
                Some(Cause::CreateJob),
                Some("sally"),
            ),
            (
                Killing,
                "Killed by a.b.\ntoo old",
                Some(Cause::Kill),
                Some("a.b"),
            ),
            (
                Killing,
                "Killed by cronScheduler",
                Some(Cause::CronCollision),
                None,
            ),
            (
                Killing,
                "Killed for job update 7",
                Some(Cause::Update),
                None,
            ),
            (Failed, "Killed by sally", None, None),
        ] {
            let event = recover(status, message);
            assert_eq!((event.cause, event.actor.as_deref()), (cause, actor));
        }
    }

    #[test]
    fn exit_is_recovered_from_process_failures_only() {
        let exit = |message| recover(ScheduleStatus::Failed, message).exit;
        let status = "Task failed. Process 'p' failed with status 127 (its shell did not find it).";
        assert_eq!(exit(status), Some(Exit::Status(127)));
        let signal = "Task failed. Process 'p' was ended by signal 6 (SIGABRT).";
        assert_eq!(exit(signal), Some(Exit::Signal(6)));
        assert_eq!(exit("Failed health check! It failed with status 1"), None);
    }
}
