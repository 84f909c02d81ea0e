//! Publishes readiness and sends route tables.

use super::publish::WorkTimer;
use super::{Loop, VIEW_SHARE};
use crate::port::LogPort;
use aurora_base::clock::{self, Instant};

use crate::timeouts;

impl<L: LogPort> Loop<L> {
    /// Passes a changed route table to the driver.
    pub(super) fn send_routes(&mut self) {
        if !self.engine.has_stale_routes() {
            return;
        }
        let began = clock::now();
        if began < self.routes_due {
            return;
        }
        let timer = WorkTimer::start();
        if let Some(table) = self.engine.poll_routes() {
            self.driver.set_routes(table);
        }
        let cost = timer.elapsed();
        if cost > timeouts::ROUTES_CHEAP_BUILD {
            self.routes_due = began + (cost * VIEW_SHARE).min(timeouts::ROUTES_DELAY_MAX);
        }
    }

    pub(super) fn routes_deadline(&self) -> Instant {
        if self.engine.has_stale_routes() {
            self.routes_due
        } else {
            Instant::NEVER
        }
    }

    /// Wakes the subscribers if readiness has changed.
    pub(super) fn publish_readiness(&mut self) {
        let subscribers = self.handle.subscribers();
        self.stale |= subscribers.set_readiness(self.engine.readiness());
    }
}
