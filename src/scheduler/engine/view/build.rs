//! The engine's part of the published view.

use crate::Engine;
use crate::placement::fixed_ports;
use crate::placement::pending::Group;
use crate::timeouts;
use crate::updates;
use crate::view::AgentViews;
use crate::view::{AgentView, PendingGroup, View};
use aurora_base::clock::Now;
use aurora_base::format::shorten;
use aurora_base::terminal;
use aurora_model::{ScheduleStatus, TaskConfig};
use aurora_policy::placement::{AgentHost, NearestFit, PendingReason, missing_user_reason};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum number of hosts listed per kind of pending reason.
const LISTED_MAX: usize = 3;
/// Maximum number of listed hosts that lack a role's user. Higher, because each needs operator action.
const LISTED_WITHOUT_USER_MAX: usize = 10;
/// Maximum length of an agent's explanation.
const OBSTACLE_CHARS_MAX: usize = 500;

/// The reasons of the nearest fit. What agents report about a capability that they lack replaces its general text.
pub(super) fn nearest_reasons<'a>(
    nearest: &NearestFit,
    hosts: impl Iterator<Item = &'a AgentHost>,
    config: &TaskConfig,
) -> Vec<PendingReason> {
    let mut reasons = nearest.reasons();
    // Agents explain only why they cannot run images, build steps or isolated tasks.
    if !config.needs_namespaces() {
        return reasons;
    }
    let obstacles = hosts.filter(|it| it.connected).filter_map(|it| {
        let lacking = it.profile.capabilities.lacking(config)?;
        Some((
            &it.host,
            lacking,
            it.profile.obstacles.get(&(lacking as u32))?,
        ))
    });
    for (host, lacking, obstacle) in obstacles.take(LISTED_MAX) {
        let general = PendingReason::Text(lacking.missing_reason().to_owned());
        reasons.retain(|it| *it != general);
        let obstacle = obstacle.replace(terminal::is_control, " ");
        reasons.push(PendingReason::Text(format!(
            "Host {host}: {}",
            shorten(&obstacle, OBSTACLE_CHARS_MAX)
        )));
    }
    reasons
}

impl Engine {
    /// Builds the view of pending groups, hosts and counters. The event loop fills in the rest.
    pub fn view(&self) -> View {
        let pending = self.leader.pending.groups().map(|group| PendingGroup {
            config: group.config.clone(),
            tasks: group.tasks.values().cloned().collect(),
            penalty: group.penalty,
            reasons: self.reasons(group, self.seen_at),
        });
        let reconnect_timeout = self.context.options.agent_reconnect_timeout;
        View {
            reconnect_deadline: self.leader.leading_since
                + reconnect_timeout.unwrap_or(timeouts::OFFER_INTERVAL * 2),
            disconnects: self.leader.disconnects.clone(),
            pending: pending.collect(),
            agents: self.agent_views(),
            drain_holds: self.context.drain_holds.clone(),
            forecast: Some(self.forecast()),
            blocked_ports: self.leader.blocked_ports.clone(),
            closes_task_ports: self.context.options.closes_task_ports,
            contacts: Arc::clone(&self.leader.contacts),
            open_ports: self.leader.open_ports.clone(),
            data_surveys: self.leader.surveys.latest.clone(),
            is_outranked: self.outranked_since(self.seen_at).is_some(),
            unknown_tasks: self.context.unknown_tasks.clone(),
            readiness: Arc::clone(&self.leader.readiness),
            probe_results: self.context.probe_results.clone(),
            failed_requests: self.leader.updates.failed_requests.clone(),
            counters: self.counters(),
            job_restarts: Arc::clone(&self.context.job_counters.restarts),
            ..View::default()
        }
    }

    fn agent_views(&self) -> AgentViews {
        let (hosts, revocable) = (self.leader.hosts.snapshot(), self.leader.revocable.clone());
        let (tables, options) = (self.head.clone(), Arc::clone(&self.context.options));
        AgentViews::lazy(self.leader.hosts.connected(), move || {
            let removed = tables.removed_hosts();
            let current = hosts.values().filter(|it| !removed.is_retired(&it.agent));
            let views = current.map(|agent_host| {
                let left = revocable.left(&tables, agent_host, &options);
                AgentView {
                    agent: agent_host.agent.clone(),
                    session: agent_host.session,
                    host: agent_host.host.to_string(),
                    connected: agent_host.connected,
                    attributes: agent_host.attributes.clone(),
                    mode: agent_host.mode,
                    total: agent_host.total,
                    ports: agent_host.ports.clone(),
                    profile: agent_host.profile.clone(),
                    free: left.own,
                    revocable: left.revocable,
                }
            });
            views.collect()
        })
    }

    /// Returns the reasons why a group is pending.
    pub(crate) fn reasons(&self, group: &Group, now: Now) -> Vec<PendingReason> {
        if let Some(reasons) = self.unavailable_secrets(&group.config) {
            return reasons;
        }
        if let Some(found) = self.place_pinned(now, group) {
            return found.err().into_iter().collect();
        }
        if self.leader.hosts.connected() == 0 {
            return vec![PendingReason::Text("No host is connected".to_owned())];
        }
        if group.waits_for_hosts {
            let text = "Waiting briefly for more hosts to return, so that the instances are spread";
            return vec![PendingReason::Text(text.to_owned())];
        }
        let config = &*group.config;
        let mut reasons = nearest_reasons(&group.nearest, self.leader.hosts.iter(), config);
        reasons.extend(self.missing_user(config.job.role()));
        let skipped = self.skipped_hosts(config, now);
        reasons.extend(skipped.into_iter().map(PendingReason::Text));
        reasons
    }

    /// Describes a few hosts for each kind of obstacle. A search skips them, so they are not in its nearest fit.
    fn skipped_hosts(&self, config: &TaskConfig, now: Now) -> Vec<String> {
        let (leader, hosts) = (&self.leader, &self.leader.hosts);
        let mut texts = Vec::new();
        let paused = leader.failing.closed(config, now).take(LISTED_MAX);
        for AgentHost { host, .. } in paused.filter_map(|it| hosts.get(it)) {
            texts.push(format!(
                "Host {host} is paused: it lost the last task started on it"
            ));
        }
        let busy = leader.launches.busy.iter().take(LISTED_MAX);
        for AgentHost { host, .. } in busy.filter_map(|it| hosts.get(it)) {
            texts.push(format!("Host {host} is still starting other tasks"));
        }
        let blocked = leader.strays.blocked(&config.job);
        let blocked = blocked.filter_map(|it| hosts.get(it));
        for AgentHost { host, .. } in blocked.filter(|it| it.connected).take(LISTED_MAX) {
            texts.push(format!("Host {host} is still stopping a lost task"));
        }
        // Only a job with fixed ports pays for visiting all hosts.
        if config.runtime.fixed_ports().next().is_some() {
            let taken = hosts.iter().filter(|it| it.connected).filter_map(|it| {
                let conflict = fixed_ports::conflict(&self.head, &it.agent, config)?;
                Some(format!("Host {}: {conflict}", it.host))
            });
            texts.extend(taken.take(LISTED_MAX));
        }
        texts
    }

    /// Lists the hosts on which a role's user does not exist.
    fn missing_user(&self, role: &str) -> Option<PendingReason> {
        let mut hosts: Vec<&str> = self
            .leader
            .hosts
            .without_user(role)
            .map(|it| &*it.host)
            .collect();
        if hosts.is_empty() {
            return None;
        }
        hosts.sort_unstable();
        let others = hosts.len().saturating_sub(LISTED_WITHOUT_USER_MAX);
        hosts.truncate(LISTED_WITHOUT_USER_MAX);
        let mut named = hosts.join(", ");
        if others > 0 {
            named.push_str(&format!(" and {others} more hosts"));
        }
        Some(PendingReason::Text(missing_user_reason(role, &named)))
    }

    fn counters(&self) -> BTreeMap<String, i64> {
        let count = |n: usize| i64::try_from(n).unwrap_or(i64::MAX);
        let named = INITIAL_COUNTERS
            .iter()
            .copied()
            .chain(updates::initial_counters());
        let named = named.map(|name| (name.to_owned(), 0));
        let mut all: BTreeMap<String, i64> = named.collect();
        for (name, value) in &self.context.counters {
            all.insert(name.to_string(), *value);
        }
        for (name, value) in self.context.job_counters.named.values().flatten() {
            all.insert(name.clone(), *value);
        }
        for status in ScheduleStatus::ALL {
            let name = format!("task_store_{status}");
            all.insert(name, self.committed.count(status));
        }
        let reservations = &self.leader.reservations;
        let sizes = [
            ("outstanding_offers", self.leader.hosts.connected()),
            ("reservation_cache_size", reservations.count_for_groups()),
            (
                "update_affinity_cache_size",
                reservations.count_for_instances(),
            ),
            ("timeout_queue_size", self.leader.timers.len()),
        ];
        all.extend(sizes.map(|(name, size)| (name.to_owned(), count(size))));
        all.extend(self.maintenance_countdowns());
        let leads = i64::from(self.is_leading());
        all.insert("quartz_scheduler_running".into(), leads);
        all.insert("cron_jobs_loaded".into(), leads);
        let blocks = i64::try_from(self.leader.pending.blocks()).unwrap_or(i64::MAX);
        all.insert("schedule_attempts_blocks".into(), blocks);
        let hosts = self.head.loaded_agents().count();
        all.insert("task_store_index_host_items".into(), count(hosts));
        all
    }

    /// The value of a counter that does not belong to a job.
    pub fn counted(&self, name: &str) -> u64 {
        let count = self.context.counters.get(name).copied().unwrap_or(0);
        u64::try_from(count).unwrap_or(0)
    }
}

/// Counters that are exported from startup, so that monitoring always finds them.
const INITIAL_COUNTERS: &[&str] = &[
    "async_tasks_completed",
    "missing_maintenance_request",
    "offers_rescinded",
    "assigner_launch_failures",
    "preemptor_slot_search_attempts_for_non_prod",
    "preemptor_slot_search_attempts_for_prod",
    "preemptor_slot_search_failed_for_non_prod",
    "preemptor_slot_search_failed_for_prod",
    "preemptor_slot_search_successful_for_non_prod",
    "preemptor_slot_search_successful_for_prod",
    "preemptor_slot_validation_failed",
    "preemptor_slot_validation_successful",
    "preemptor_task_processor_runs",
    "preemptor_tasks_preempted_non_prod",
    "preemptor_tasks_preempted_prod",
    "preemptor_unmatched_tasks",
    "cron_job_collisions",
    "cron_job_concurrent_runs",
    "cron_job_launch_failures",
    "cron_job_misfires",
    "cron_job_parse_failures",
    "cron_job_triggers",
    "reconciliation_explicit_runs",
    "reconciliation_implicit_runs",
    "reservation_cache_expiration_removals",
    "reservation_cache_explicit_removals",
    "reservation_cache_removals",
    "schedule_attempts_failed",
    "schedule_attempts_fired",
    "schedule_attempts_no_match",
    "scheduler_illegal_task_state_transitions",
    "scheduler_log_snapshots",
    "scheduler_resource_offers",
    "scheduler_status_update",
    "scheduling_veto_constraint_mismatch",
    "scheduling_veto_dedicated_constraint_mismatch",
    "scheduling_veto_dynamic",
    "scheduling_veto_insufficient_resources",
    "scheduling_veto_limit_not_satisfied",
    "scheduling_veto_maintenance",
    "scheduling_veto_static",
    "sla_coordinator_attempts",
    "sla_coordinator_errors",
    "sla_coordinator_lock_starvation",
    "sla_coordinator_success",
    "sla_coordinator_user_errors",
    "slaves_lost",
    "task_lost_SOURCE_SLAVE",
    "task_kill_retries",
    "tasks_pruned",
    "timed_out_tasks",
    "update_affinity_cache_expiration_removals",
    "update_affinity_cache_explicit_removals",
    "update_affinity_cache_removals",
    "veto_evaluated_offers",
];
