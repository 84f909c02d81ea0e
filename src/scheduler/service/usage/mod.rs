//! The leader's in-memory buffer of measured resource usage: the latest report of each agent, and the last hour of
//! each job and host. It also has the requests that the hosts have forwarded.
//!
//! It is not replicated: after a failover, the latest values return within seconds and the history starts empty.
//! Mesos agents do not report.

mod history;
mod requests;
mod store;
#[cfg(test)]
mod tests;

pub use history::{HISTORY_RESOLUTION, HISTORY_SPAN, History, Point, Requests};
pub use requests::JobRequests;
pub use store::{Amounts, HISTORIES_MAX, HostUsage, JobUsage, TaskUsage, Totals, UsageStore};

use crate::{Handle, timeouts};
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_engine::Readiness;
use aurora_model::{AgentId, ScheduleStatus, ScheduledTask};
use aurora_net::rt::{self, Notified, Notify};
use aurora_protocol::driver::Driver;
use aurora_protocol::housekeeping::Housekeeping;
use aurora_protocol::usage::{FailingVersions, UsageReport, UsageSink};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::{Arc, OnceLock};

/// The buffer. Cheap to clone; all clones share one state.
#[derive(Clone, Default)]
pub struct Usage(Arc<Shared>);

#[derive(Default)]
struct Shared {
    store: Mutex<UsageStore>,
    driver: OnceLock<Arc<dyn Driver>>,
    refreshed_at: Mutex<Option<Instant>>,
    change: Notify,
}

impl fmt::Debug for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Usage").finish_non_exhaustive()
    }
}

impl From<UsageStore> for Usage {
    fn from(store: UsageStore) -> Self {
        let usage = Self::default();
        *usage.0.store.lock() = store;
        usage
    }
}

impl Usage {
    /// Reads the buffer. This blocks incoming reports, so `read` must be quick.
    pub fn read<T>(&self, read: impl FnOnce(&UsageStore) -> T) -> T {
        read(&self.0.store.lock())
    }

    /// Returns the latest sample of a task.
    pub fn of_task(&self, task: &ScheduledTask) -> Option<TaskUsage> {
        let agent = task.agent.as_ref()?;
        self.read(|it| it.host(agent)?.task(&task.id).cloned())
    }

    /// Returns why the last probe of a task failed, unless the task has become ready or stopped since the sample.
    pub fn last_probe(&self, task: &ScheduledTask, readiness: &Readiness) -> Option<String> {
        let is_probed = matches!(
            task.status,
            ScheduleStatus::Starting | ScheduleStatus::Running
        );
        let unready = (is_probed && !readiness.is_ready(task)).then_some(task)?;
        Some(self.of_task(unready)?.last_probe?.into())
    }

    /// Completes at the next report or lost agent.
    pub fn change(&self) -> Notified {
        self.0.change.listen()
    }

    /// Discards the results of user checks for all other roles, which agents no longer repeat.
    pub fn retain_roles(&self, roles: &BTreeSet<String>) {
        let mut store = self.0.store.lock();
        store.rejections.retain(|role, _| roles.contains(role));
    }

    /// Sends agents the inputs of their periodic work, on which their reports depend.
    pub fn set_housekeeping(&self, inputs: Housekeeping) {
        if let Some(driver) = self.0.driver.get() {
            driver.set_housekeeping(Arc::new(inputs));
        }
    }

    /// Requests a report from all agents, unless that was done recently. Returns whether it did.
    pub fn refresh(&self) -> bool {
        let agents = u32::try_from(self.read(|it| it.hosts().count())).unwrap_or(u32::MAX);
        let interval =
            timeouts::USAGE_REFRESH_INTERVAL_MIN.max(timeouts::USAGE_REFRESH_PER_AGENT * agents);
        let now = clock::now();
        {
            let mut last = self.0.refreshed_at.lock();
            if last.is_some_and(|at| now.since(at) < interval) {
                return false;
            }
            *last = Some(now);
        }
        let driver = self.0.driver.get();
        driver.inspect(|it| it.request_usage(None)).is_some()
    }

    /// Like [`Usage::refresh`], but also waits briefly for the reports.
    pub async fn refreshed(&self) {
        let start = clock::now();
        if !self.refresh() {
            return;
        }
        let all_reported = async {
            loop {
                let change = self.change();
                if self.read(|it| it.hosts().all(|(_, host)| host.received >= start)) {
                    return;
                }
                change.await;
            }
        };
        let waited = rt::timeout(timeouts::USAGE_REFRESH, all_reported).await;
        waited.unwrap_or_default();
    }
}

/// Fills the buffer of `handle` with the reports of the driver's agents.
pub fn collect(handle: &Handle, driver: Arc<dyn Driver>) {
    let driver = handle.usage().0.driver.get_or_init(|| driver);
    driver.collect_usage(Arc::new(handle.clone()));
}

impl UsageSink for Handle {
    fn handle_report(&self, agent: &AgentId, host: &str, report: UsageReport) -> FailingVersions {
        let (shared, tables) = (&self.usage().0, self.tables());
        let mut store = shared.store.lock();
        let failing = store.handle_report(clock::both(), &tables, agent, host, report);
        let is_unconfirmed = store.host(agent).is_some_and(|it| it.has_clock_jumped);
        drop(store);
        shared.change.notify_all();
        if is_unconfirmed && let Some(driver) = shared.driver.get() {
            driver.request_usage(Some(agent));
        }
        failing
    }

    fn handle_lost(&self, agent: &AgentId) {
        let shared = &self.usage().0;
        shared.store.lock().remove(agent);
        shared.change.notify_all();
    }
}
