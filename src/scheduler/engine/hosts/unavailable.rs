//! Hosts whose unavailability was announced by the underlying cluster, as with Mesos maintenance schedules.
//!
//! Such a host is used only if no other fits. Draining starts `-unavailability_threshold` before the announced time,
//! and SLA policies apply until that time.

use super::maintenance;
use crate::Engine;
use crate::step::Step;
use crate::timers::Timer;
use aurora_base::clock::{Now, Timestamp};
use aurora_model::{MaintenanceMode, SlaPolicy};
use std::collections::BTreeSet;

/// A policy that protects nothing, so tasks without their own are drained immediately.
const NO_POLICY: SlaPolicy = SlaPolicy::Percentage {
    milli_percent: 0,
    duration_secs: 0,
};

impl Engine {
    pub(crate) fn handle_unavailable(&mut self, now: Now, host: String, from: Option<Timestamp>) {
        let hosts = BTreeSet::from([host.clone()]);
        let known = self.head.host(&host).map(|host| host.mode);
        let mut step = Step::new(now, &mut self.context, &self.head);
        match from {
            Some(from) => {
                if known == Some(MaintenanceMode::None) {
                    maintenance::start(&mut step, &hosts);
                }
                let wait = from
                    .since(now.wall)
                    .saturating_sub(step.context.options.unavailability_threshold);
                self.leader.unavailable.insert(host.clone(), from);
                self.leader
                    .timers
                    .set(now.mono + wait, Timer::Unavailable { host });
            }
            // Only maintenance that an announcement started is ended; an operator's drain stays in effect.
            None if self.leader.unavailable.remove(&host).is_some() => {
                maintenance::end(&mut step, &hosts)
            }
            None => {}
        }
        let done = step.done();
        self.apply_step(now, done);
    }

    /// Drains a host whose unavailability is imminent.
    pub(crate) fn drain_unavailable(&mut self, now: Now, host: &str) {
        let Some(from) = self.leader.unavailable.get(host) else {
            return;
        };
        let left = from.since(now.wall);
        if left > self.context.options.unavailability_threshold {
            // The unavailability was postponed and has a later timer.
            return;
        }
        let mode = self.head.host(host).map(|host| host.mode);
        if let Some(MaintenanceMode::Draining | MaintenanceMode::Drained) = mode {
            return;
        }
        let left = i64::try_from(left.as_secs()).unwrap_or(i64::MAX);
        let hosts = BTreeSet::from([host.to_owned()]);
        self.run_step(now, |step| {
            maintenance::drain(step, &hosts, &NO_POLICY, left);
        });
    }
}
