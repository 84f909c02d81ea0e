//! Tracks heartbeat intervals, to which the election timeout adapts.

use aurora_base::clock::Instant;
use std::time::Duration;

/// The intervals between messages from the leader.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct HeartbeatIntervals {
    /// Time of the last message from the leader; `None` if the leader is known to be gone.
    last_contact: Option<Instant>,
    /// The longest recent interval. Decays by an eighth with each heartbeat.
    gap: Duration,
}

impl HeartbeatIntervals {
    /// The election timeout as a multiple of the longest recent interval.
    const GAPS: u32 = 3;
    /// Maximum timeout as a multiple of the minimum.
    const GROWTH_MAX: u32 = 4;

    /// Records contact from the leader.
    pub(super) fn beat(&mut self, now: Instant) {
        if let Some(last_contact) = self.last_contact {
            self.gap = now.since(last_contact).max(self.gap * 7 / 8);
        }
        self.last_contact = Some(now);
    }

    /// Records that there is no leader.
    pub(super) fn stop(&mut self) {
        self.last_contact = None;
    }

    /// Whether the leader has been in contact within `timeout`.
    pub(super) fn is_alive(&self, now: Instant, timeout: Duration) -> bool {
        self.last_contact
            .is_some_and(|last_contact| now.since(last_contact) < timeout)
    }

    /// Returns the election timeout: `least`, or longer if a busy leader or network delays heartbeats.
    pub(super) fn timeout(&self, least: Duration) -> Duration {
        (self.gap * Self::GAPS).clamp(least, least * Self::GROWTH_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_adapts_to_heartbeat_delays() {
        let least = Duration::from_millis(250);
        let mut heartbeats = HeartbeatIntervals::default();
        let mut now = Instant::from_nanos(1);
        let mut beat = |heartbeats: &mut HeartbeatIntervals, ms: u64| {
            now = now + Duration::from_millis(ms);
            heartbeats.beat(now);
        };
        beat(&mut heartbeats, 50);
        beat(&mut heartbeats, 50);
        assert_eq!(heartbeats.timeout(least), least);
        beat(&mut heartbeats, 200);
        assert_eq!(heartbeats.timeout(least), Duration::from_millis(600));
        beat(&mut heartbeats, 60_000);
        assert_eq!(
            heartbeats.timeout(least),
            least * 4,
            "the timeout must be capped"
        );
        for _ in 0..60 {
            beat(&mut heartbeats, 50);
        }
        assert_eq!(heartbeats.timeout(least), least);
    }
}
