//! Judges a new version by the requests that the forwarders report.
//!
//! This is soft state. Each traffic report has all of a host's counts, and is repeated to a new leader.

use super::super::Engine;
use super::summary;
use super::view::UpdatedJob;
use aurora_base::clock::Now;
use aurora_model::{
    AgentId, JobKey, RequestExample, ScheduleStatus, ScheduledTask, TaskConfig, TaskTraffic,
    Traffic, UpdateFailure, UpdateFailureCause,
};
use aurora_policy::update::{
    Evidence, InjectedBug, JobView, RECONNECT_GRACE, TurnOutcome, Verdict,
};
use aurora_storage::UpdateRecord;
use std::time::Duration;

use crate::timeouts;

/// What the hosts have reported about an update.
#[derive(Default)]
struct TrafficReports<'a> {
    evidence: Evidence,
    /// All requests to the new version. `evidence` has only the latest requests.
    total: Traffic,
    examples: Vec<&'a RequestExample>,
    /// The new task with the most suspicious requests in one report, and their number.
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
        updates.traffic.insert(agent, (counts, now.mono));
    }

    /// Returns the requests and the probes of two tasks that run side by side.
    pub(crate) fn compare_tasks(&self, old: &ScheduledTask, new: &ScheduledTask) -> Evidence {
        let results = self.context.probe_results.get(old.job());
        let probe = |task: &ScheduledTask| results?.get(&task.id).copied();
        let reports = self.traffic_reports(
            Some(&new.config),
            |it| it.id == old.id,
            |it| it.id == new.id,
        );
        Evidence {
            old_probe: probe(old),
            new_probe: probe(new),
            ..reports.evidence
        }
    }

    /// Sums the requests to the old tasks and to the new ones, which have `config`. It leaves out the probes.
    fn traffic_reports(
        &self,
        config: Option<&TaskConfig>,
        is_old: impl Fn(&ScheduledTask) -> bool,
        is_new: impl Fn(&ScheduledTask) -> bool,
    ) -> TrafficReports<'_> {
        let mut found = TrafficReports::default();
        let site = config.and_then(|it| it.runtime.site());
        found.evidence.probes_home_page = site.is_some_and(|port| port.check.is_none());
        let reports = self.leader.updates.traffic.values();
        for count in reports.flat_map(|(counts, _)| counts) {
            let Some(task) = self.head.task(&count.task) else {
                continue;
            };
            if is_old(task) {
                found.evidence.old += count.traffic;
                found.evidence.has_old_responded |= count.has_responded;
            } else if is_new(task) {
                found.evidence.new += count.traffic;
                found.total += count.total;
                found.examples.extend(&count.examples);
                let outcomes = count.traffic.outcomes();
                let suspicious = outcomes.total().saturating_sub(outcomes.succeeded);
                if found.worst.is_none_or(|(most, _)| suspicious > most) {
                    found.worst = Some((suspicious, task));
                }
            }
        }
        found
    }

    /// Returns the hosts that may have requests of the job's last `age` to report or may have died with a new task,
    /// and for how long each host has not reported.
    pub(crate) fn silent_hosts(
        &self,
        now: Now,
        job: &JobKey,
        age: Duration,
        is_new: impl Fn(&ScheduledTask) -> bool,
    ) -> Vec<(AgentId, Duration)> {
        let is_of_job = |count: &TaskTraffic| {
            let task = self.head.task(&count.task);
            task.is_some_and(|task| task.job() == job)
        };
        // Agents report only while a port is watched.
        let has_new_task = |agent: &AgentId| {
            let tasks = self
                .head
                .active_tasks_of_job(job)
                .chain(self.head.secondary_tasks(job));
            let mut own = tasks.filter(|it| it.agent.as_ref() == Some(agent));
            own.any(|it| is_new(it) && !it.config.runtime.expose.is_empty())
        };
        let mut silent = Vec::new();
        for (agent, (counts, at)) in &self.leader.updates.traffic {
            let silence = now.mono.since(*at);
            // A host that stopped reporting earlier has no route to the new tasks.
            if silence > age {
                continue;
            }
            if silence >= timeouts::TRAFFIC_SILENCE_MIN
                && (counts.iter().any(is_of_job) || has_new_task(agent))
            {
                silent.push((agent.clone(), silence));
            }
        }
        let term_age = now.mono.since(self.leader.leading_since);
        if age > term_age {
            // A new leader does not know which hosts had requests,
            // so every host that has yet to connect counts as silent.
            let unseen = self
                .head
                .hosts()
                .filter(|host| self.leader.hosts.get(&host.agent).is_none());
            silent.extend(unseen.map(|host| (host.agent.clone(), term_age)));
        }
        silent
    }

    /// Whether failed requests of the last `age` may still be reported, given the `silent` hosts.
    pub(crate) fn expects_counts(
        &self,
        now: Now,
        silent: &[(AgentId, Duration)],
        age: Duration,
    ) -> bool {
        let term_age = now.mono.since(self.leader.leading_since);
        // A host that has only just stopped reporting may reconnect. Counts are not stored, so the agents must repeat
        // them after a failover.
        silent.iter().any(|(_, silence)| *silence < RECONNECT_GRACE)
            || term_age < age.min(timeouts::FIRST_TRAFFIC_DELAY)
    }

    /// Returns whether the view has gained failed requests since the last call. A client reads them as soon as it sees
    /// the rollback.
    pub fn take_has_new_failed_requests(&mut self) -> bool {
        std::mem::take(&mut self.leader.updates.has_new_failed_requests)
    }
}

/// Whether a task of the old version is running, or was running until this update stopped it.
pub(crate) fn is_working_old_task(record: &UpdateRecord, task: &ScheduledTask) -> bool {
    if record.update().initial_config(task.instance) != Some(&task.config) {
        return false;
    }
    if task.status == ScheduleStatus::Running {
        return true;
    }
    // Without overlap, as for a service with data, the old task stops before the new one gets a request.
    task.events.windows(2).any(|pair| {
        pair[0].status == ScheduleStatus::Running
            && pair[1].status == ScheduleStatus::Killing
            && pair[1].at >= record.created()
    })
}

impl UpdatedJob<'_> {
    fn reports(&self) -> TrafficReports<'_> {
        let update = self.record.update();
        let mut found = self.engine.traffic_reports(
            update.desired.as_ref().map(|it| &*it.config),
            |task| update.initial.iter().any(|it| it.config == task.config),
            |task| self.is_on_trial(task),
        );
        found.evidence.old_probe = self.old_probe();
        found.evidence.new_probe = self.new_probe();
        found
    }

    fn verdict(&self, evidence: &Evidence) -> Verdict {
        if !self.record.watches_traffic() || self.is_revert() || InjectedBug::IgnoreTraffic.is_on()
        {
            return Verdict::Passes;
        }
        let serving = self
            .active_tasks()
            .filter(|it| it.status == ScheduleStatus::Running && self.is_on_trial(it));
        // Measure from the last new task that became ready, because traffic switches only then.
        let since = serving.filter_map(|it| it.last_event_at()).max();
        let watched = since.map_or(Duration::ZERO, |at| self.age(at));
        evidence.verdict(watched)
    }

    /// Whether the update returns to an earlier version. Rolling such an update back would restore the version that the
    /// user has rejected.
    pub(super) fn is_revert(&self) -> bool {
        let key = self.record.key();
        let current = self
            .engine
            .head
            .stored_record(&key.job)
            .map(|it| it.current());
        current.is_some_and(|it| it.reverts_to != 0 && it.update.as_ref() == Some(&key.id))
    }

    /// Whether the requests to a task count toward the verdict on the new version.
    pub(super) fn is_on_trial(&self, task: &ScheduledTask) -> bool {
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

    fn silent_hosts(&self) -> &[(AgentId, Duration)] {
        if !self.record.watches_traffic() {
            return &[];
        }
        let (job, age) = (&self.record.key().job, self.age(self.record.created()));
        self.silent_hosts.get_or_init(|| {
            self.engine
                .silent_hosts(self.now, job, age, |it| self.is_on_trial(it))
        })
    }

    /// Whether the verdict must wait: it needs more requests, or failed requests may still be reported from a silent
    /// host, from a time without a leader, or from a pause.
    pub(super) fn waits_for_counts(&self) -> bool {
        if !self.record.watches_traffic() {
            return false;
        }
        let is_open = || {
            self.verdict(&self.reports().evidence) == Verdict::Undecided
                || self.judge_traffic().is_some()
        };
        if *self.has_open_verdict.get_or_init(is_open) {
            return true;
        }
        let age = self.age(self.record.created());
        if self
            .engine
            .expects_counts(self.now, self.silent_hosts(), age)
        {
            return true;
        }
        // Forwarders do not report during a pause, so they need time after a resume.
        let mut events = self.record.events().iter().rev();
        let (Some(last), Some(before)) = (events.next(), events.next()) else {
            return false;
        };
        !before.status.is_rolling() && self.age(last.at) < timeouts::FIRST_TRAFFIC_DELAY
    }

    /// Returns the failure of a new version whose requests are clearly worse than those of the old one.
    pub(super) fn judge_traffic(&self) -> Option<UpdateFailure> {
        if !self.record.watches_traffic() {
            return None;
        }
        let TrafficReports {
            evidence, worst, ..
        } = self.reports();
        if self.verdict(&evidence) != Verdict::Fails {
            return None;
        }
        // Do not roll back if nothing shows that the old version works.
        let mut tasks = self.engine.head.tasks_of_job(&self.record.key().job);
        if evidence.old_tally().requests == 0
            && !tasks.any(|task| is_working_old_task(self.record, task))
        {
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

    /// Returns a few of the failed requests, if `outcome` is that the update fails because of them.
    pub(super) fn failed_requests(&self, outcome: &TurnOutcome) -> Option<Vec<RequestExample>> {
        if !matches!(outcome, TurnOutcome::Failed(it) if it.cause == UpdateFailureCause::FailedRequests)
            || self.judge_probe().is_some()
        {
            return None;
        }
        let mut list = Vec::new();
        for example in self.reports().examples {
            example.clone().add_to(&mut list);
        }
        Some(list)
    }

    /// Summarizes what the watch period of a successful update has observed, and what it could not observe.
    pub(super) fn watch_summary(&self) -> Option<String> {
        let mut notices = Vec::new();
        for (agent, _) in self.silent_hosts() {
            let host = self.engine.head.hosts().find(|host| host.agent == *agent);
            let name = host.map_or(agent.as_str(), |host| &host.host);
            notices.push(format!(
                "host {name} stopped reporting during the watch, so its later requests were not checked"
            ));
        }
        let runtime = &self.record.update().desired.as_ref()?.config.runtime;
        let TrafficReports {
            evidence, total, ..
        } = self.reports();
        if self.record.watches_traffic() && runtime.domain_port().is_some() {
            notices.push(summary::describe_passed_watch(
                &Evidence {
                    new: total,
                    ..evidence
                },
                self.is_revert(),
            ));
        }
        notices.extend(summary::probe_warning(&evidence, runtime));
        (!notices.is_empty()).then(|| notices.join("; "))
    }

    /// Returns the results behind [`Self::judge_probe`], or else the request counts behind [`Self::judge_traffic`].
    pub(super) fn describe_traffic(&self) -> String {
        self.describe_lost_page()
            .unwrap_or_else(|| summary::describe_failed_watch(&self.reports().evidence, "version"))
    }
}
