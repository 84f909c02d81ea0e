//! Judges a new version by the requests that the forwarders report.
//!
//! This is soft state. Each report has all of a host's counts, and is repeated to a new leader.

use super::super::Engine;
use super::view::UpdatedJob;
use aurora_base::clock::Now;
use aurora_domain::update::{InjectedBug, JobView, RECONNECT_GRACE, is_clearly_worse};
use aurora_model::{
    AgentId, ExposedPort, ScheduleStatus, ScheduledTask, TaskTraffic, Traffic, UpdateFailure,
    UpdateFailureCause,
};
use std::time::Duration;

use crate::timeouts;

/// The requests of both versions of an update.
#[derive(Default)]
struct Evidence<'a> {
    new: Traffic,
    old: Traffic,
    /// The new task with the most failures in one report, and their number.
    worst: Option<(u64, &'a ScheduledTask)>,
}

impl Engine {
    /// Replaces the counts of a host.
    pub(crate) fn record_traffic(&mut self, now: Now, agent: AgentId, counts: Vec<TaskTraffic>) {
        let updates = &mut self.leader.updates;
        for count in &counts {
            if let Some(task) = self.head.task(&count.task)
                && updates.rolling.contains_key(task.job())
            {
                updates.mark(task.job().clone(), None);
            }
        }
        if counts.is_empty() {
            updates.traffic.remove(&agent);
        } else {
            updates.traffic.insert(agent, (counts, now.mono));
        }
    }
}

impl UpdatedJob<'_> {
    fn evidence(&self) -> Evidence<'_> {
        let (update, mut evidence) = (self.record.update(), Evidence::default());
        let reports = self.engine.leader.updates.traffic.values();
        for count in reports.flat_map(|(counts, _)| counts) {
            let Some(task) = self.engine.head.task(&count.task) else {
                continue;
            };
            if *task.job() != update.key.job {
                continue;
            }
            if update
                .initial
                .iter()
                .any(|group| group.config == task.config)
            {
                evidence.old += count.traffic;
            } else if self.is_on_trial(task) {
                evidence.new += count.traffic;
                let failures = count.traffic.failures();
                if evidence.worst.is_none_or(|(most, _)| failures > most) {
                    evidence.worst = Some((failures, task));
                }
            }
        }
        evidence
    }

    /// Whether the requests of a task say something about the new version.
    fn is_on_trial(&self, task: &ScheduledTask) -> bool {
        if self.record.update().desired_config(task.instance) != Some(&task.config) {
            return false;
        }
        match task.status {
            // Requests to a task on an unreachable host fail through no fault of the new version.
            ScheduleStatus::Running => self.is_reachable_task(task),
            // A task from before this update failed in an earlier deploy, for a reason that may have been fixed.
            ScheduleStatus::Failed | ScheduleStatus::Finished => {
                task.events.first().map(|event| event.at) >= Some(self.record.created())
            }
            _ => false,
        }
    }

    /// Returns the hosts that may have requests of this update to report, and for how long each has been silent.
    fn silent_hosts(&self) -> &[(AgentId, Duration)] {
        self.silent_hosts.get_or_init(|| self.find_silent_hosts())
    }

    fn find_silent_hosts(&self) -> Vec<(AgentId, Duration)> {
        if !self.record.watches_traffic() {
            return Vec::new();
        }
        let is_of_job = |count: &TaskTraffic| {
            let task = self.engine.head.task(&count.task);
            task.is_some_and(|task| *task.job() == self.record.key().job)
        };
        let mut silent = Vec::new();
        for (agent, (counts, at)) in &self.engine.leader.updates.traffic {
            let silence = self.now().since(*at);
            // A host that fell silent before the update began has no route to the new version.
            if silence > self.age(self.record.created()) {
                continue;
            }
            if silence >= timeouts::TRAFFIC_SILENCE_MIN && counts.iter().any(is_of_job) {
                silent.push((agent.clone(), silence));
            }
        }
        if self.has_new_leader() {
            // A new leader does not know which hosts had requests,
            // so every host that has yet to connect counts as silent.
            let unseen = self
                .engine
                .head
                .hosts()
                .filter(|host| self.engine.leader.hosts.get(&host.agent).is_none());
            silent.extend(unseen.map(|host| (host.agent.clone(), self.term_age())));
        }
        silent
    }

    fn has_new_leader(&self) -> bool {
        self.age(self.record.created()) > self.term_age()
    }

    /// Whether requests that failed on a silent host, without a leader or during a pause may still be reported.
    pub(super) fn waits_for_counts(&self) -> bool {
        if !self.record.watches_traffic() {
            return false;
        }
        // A host that has only just fallen silent may reconnect with failed requests.
        let mut silent = self.silent_hosts().iter();
        if silent.any(|(_, silence)| *silence < RECONNECT_GRACE) {
            return true;
        }
        // Counts are not stored, so the agents must repeat them after a failover.
        if self.has_new_leader() && self.term_age() < timeouts::FIRST_TRAFFIC_DELAY {
            return true;
        }
        // Forwarders do not report during a pause, so they need time after a resume.
        let mut events = self.record.events().iter().rev();
        let (Some(last), Some(before)) = (events.next(), events.next()) else {
            return false;
        };
        !before.status.is_rolling() && self.age(last.at) < timeouts::FIRST_TRAFFIC_DELAY
    }

    /// Whether a task of the old version is running, or was running until this update stopped it.
    fn is_working_old_task(&self, task: &ScheduledTask) -> bool {
        if self.record.update().initial_config(task.instance) != Some(&task.config) {
            return false;
        }
        if task.status == ScheduleStatus::Running {
            return true;
        }
        // Without overlap, as for a service with data, the old task stops before the new one gets a request.
        task.events.windows(2).any(|pair| {
            pair[0].status == ScheduleStatus::Running
                && pair[1].status == ScheduleStatus::Killing
                && pair[1].at >= self.record.created()
        })
    }

    /// Returns the failure of a new version whose requests are clearly worse than those of the old one.
    pub(super) fn judge_traffic(&self) -> Option<UpdateFailure> {
        if !self.record.watches_traffic() || InjectedBug::IgnoreTraffic.is_on() {
            return None;
        }
        let Evidence { new, old, worst } = self.evidence();
        if !is_clearly_worse(new, old) {
            return None;
        }
        // Do not roll back if nothing shows that the old version works.
        let mut tasks = self.engine.head.tasks_of_job(&self.record.key().job);
        if old.requests() == 0 && !tasks.any(|task| self.is_working_old_task(task)) {
            return None;
        }
        debug_assert!(worst.is_some(), "failed requests belong to a new task");
        let (_, task) = worst?;
        Some(UpdateFailure {
            cause: UpdateFailureCause::FailedRequests,
            instance: task.instance,
            task: Some(task.id.clone()),
        })
    }

    /// Returns a notice if a watch that counts requests has seen none, not those of every host, or failed ones.
    pub(super) fn unchecked_traffic_notice(&self) -> Option<String> {
        let mut notices = Vec::new();
        for (agent, _) in self.silent_hosts() {
            let host = self.engine.head.hosts().find(|host| host.agent == *agent);
            let name = host.map_or(agent.as_str(), |host| &host.host);
            notices.push(format!(
                "host {name} stopped reporting during the watch, so its later requests were not checked"
            ));
        }
        let config = &self.record.update().desired.as_ref()?.config;
        let mut ports = config.runtime.expose.iter();
        let Evidence { new, old, .. } = self.evidence();
        // `judge_traffic` keeps a failing version if nothing shows that the old one worked.
        if self.record.watches_traffic() && is_clearly_worse(new, old) {
            notices.push(format!(
                "{}, so there was no rollback",
                self.describe_traffic()
            ));
        }
        let is_untested = self.record.watches_traffic()
            && ports.any(ExposedPort::speaks_http)
            && new.requests() == 0;
        let notice = "no request was answered during the watch, so it only checked that the tasks keep running";
        if is_untested {
            notices.push(notice.to_owned());
        }
        if notices.is_empty() {
            return None;
        }
        Some(notices.join("; "))
    }

    /// Returns the figures behind [`Self::judge_traffic`].
    pub(super) fn describe_traffic(&self) -> String {
        let Evidence { new, old, .. } = self.evidence();
        let before = match old.requests() {
            0 => "the previous version had no recent request".to_owned(),
            count => format!("the previous version failed {} of {count}", old.failures()),
        };
        format!(
            "the new version failed {} of {} requests ({} with a 5xx status, {} closed unanswered); {before}",
            new.failures(),
            new.requests(),
            new.errors,
            new.unanswered
        )
    }
}
