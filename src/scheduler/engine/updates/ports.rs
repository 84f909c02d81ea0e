//! Rolls back an update that exposes a port on which no host can listen.
//!
//! Agents keep trying to open every port that has a route. If the route stayed, they would take the port from the
//! program that holds it as soon as that program restarts.

use super::super::Engine;
use super::set_status_after;
use super::view::UpdatedJob;
use aurora_base::clock::Now;
use aurora_model::{
    Capability, ExposedPort, ScheduledTask, UpdateFailure, UpdateFailureCause, UpdateStatus,
};
use aurora_policy::placement::AgentHost;
use aurora_policy::update::JobView;
use aurora_storage::UpdateRecord;
use std::time::Duration;

use crate::timeouts;

fn may_listen_on(task: &ScheduledTask, port: u16) -> bool {
    let config = &task.config;
    let data = config
        .executor
        .as_ref()
        .and_then(|executor| executor.data.as_deref());
    config.runtime.may_listen_on(
        port,
        !config.port_names.is_empty(),
        data.unwrap_or_default(),
    )
}

impl UpdatedJob<'_> {
    /// Returns the ports that the update opens, or opens to more addresses. Only an update with a deadline checks them.
    fn new_ports(&self) -> Vec<u16> {
        let update = self.record.update();
        if self.record.status() != UpdateStatus::RollingForward
            || update.settings.progress_deadline().is_none()
        {
            return Vec::new();
        }
        let Some(desired) = &update.desired else {
            return Vec::new();
        };
        let exposed = desired.config.runtime.expose.iter();
        exposed
            .filter(|new| !self.was_exposed(new))
            .map(|new| new.port)
            .collect()
    }

    /// Whether the job exposed a port before the update, to at least the same addresses.
    fn was_exposed(&self, new: &ExposedPort) -> bool {
        let update = self.record.update();
        let unchanged = self
            .active_tasks()
            .filter(|task| !update.affects(task.instance));
        let initial = update.initial.iter().map(|group| &group.config);
        let configs = initial.chain(unchanged.map(|task| &task.config));
        let mut exposed = configs.flat_map(|config| &config.runtime.expose);
        exposed.any(|old| old.port == new.port && (old.is_public || !new.is_public))
    }

    /// Describes a new port on which no host can listen, unless the job's own tasks may be the reason.
    fn blocked_port(&self) -> Option<String> {
        let (leader, job) = (&self.engine.leader, &self.record.key().job);
        let hosts = || {
            let hosts = leader.hosts.iter();
            hosts.filter(|host| host.connected && host.supports(Capability::Runtime))
        };
        self.new_ports().into_iter().find_map(|port| {
            let report = |host: &AgentHost| {
                let reports = leader.blocked_ports.get(&host.agent)?;
                reports.iter().find(|blocked| blocked.port == port)
            };
            // One host that can listen is enough to reach the job.
            if hosts().any(|host| report(host).is_none()) {
                return None;
            }
            // Where an old task of the job holds the port, the update itself will free it.
            let host = hosts().find(|host| {
                let mut tasks = self.engine.head.tasks_on_agent(&host.agent);
                !tasks.any(|task| task.job() == job && may_listen_on(task, port))
            })?;
            let (name, reason) = (&host.host, &report(host)?.reason);
            Some(format!(
                "port {port}, on which no host can listen ({name}: {reason})"
            ))
        })
    }

    /// Whether a new port is blocked, or has had a route for less than `delay`.
    fn has_unconfirmed_port(&self, delay: Duration) -> bool {
        let (age, term) = (self.age(self.record.created()), self.term_age());
        // After a failover, the agents may get their first route table only after a delay.
        let routed_for = if age > term {
            term.saturating_sub(timeouts::FIRST_ROUTES_DELAY_MAX)
        } else {
            age
        };
        // The agents may not have tried to open the port yet.
        if routed_for < delay && !self.new_ports().is_empty() {
            return true;
        }
        self.blocked_port().is_some()
    }

    /// Whether `old` must keep running because of a new port.
    pub(super) fn keeps_for_ports(&self, old: &ScheduledTask) -> bool {
        // If the old task itself listens on the port, that becomes free only when it stops.
        if self
            .new_ports()
            .into_iter()
            .any(|port| may_listen_on(old, port))
        {
            return false;
        }
        self.has_unconfirmed_port(timeouts::PORT_REPORT_DELAY)
    }

    /// Whether no instance may be done because of a new port.
    pub(super) fn waits_for_ports(&self) -> bool {
        self.has_unconfirmed_port(timeouts::PORT_REPORT_DELAY_MIN)
    }
}

impl Engine {
    /// Starts the rollback of an update whose new port stays blocked, whatever failures its settings tolerate. Returns
    /// whether it did.
    pub(super) fn roll_back_for_port(&mut self, now: Now, record: &UpdateRecord) -> bool {
        let (key, update) = (record.key(), record.update());
        let blocked = UpdatedJob::new(self, record, now).blocked_port();
        let Some(rolling) = self.leader.updates.rolling.get_mut(&key.job) else {
            return false;
        };
        let Some(port) = blocked else {
            rolling.port_blocked_since = None;
            return false;
        };
        let since = *rolling.port_blocked_since.get_or_insert(now.mono);
        if now.mono.since(since) < timeouts::PORT_REPORT_DELAY {
            return false;
        }
        debug_assert_eq!(
            record.status(),
            UpdateStatus::RollingForward,
            "a rollback has no new ports"
        );
        let message = format!(
            "the new version exposes {port}. Free the port or expose another one, then deploy again. If the \
             running version listens there, stop the job first."
        );
        let mut instances = update.desired.iter().flat_map(|group| group.instances());
        let failure = UpdateFailure {
            cause: UpdateFailureCause::Unplaceable,
            instance: instances.next().unwrap_or_default(),
            task: None,
        };
        let status = UpdateStatus::RollingBack;
        self.run_step(now, |step| {
            set_status_after(step, key, status, None, Some(&message), Some(failure));
        });
        true
    }
}
