//! Job and host metrics, computed periodically outside the event loop.

use super::handle::Handle;
use aurora_base::{clock, stats};
use aurora_net::rt;
use aurora_policy::age::Ages;
use aurora_policy::sla::{MetricSelection, Window, compute_metrics};
use aurora_policy::usage::{FreeResources, consumption, empty_slots};
use std::sync::Arc;
use std::time::Duration;

use crate::timeouts;

/// Publishes the `sla_*` metrics every `interval` while this scheduler leads.
///
/// They are computed from a snapshot of the tables on another thread, so neither the event loop nor the reactor blocks.
pub async fn publish_sla(handle: Handle, wanted: MetricSelection, interval: Duration) {
    if wanted.is_empty() {
        return;
    }
    let wanted = Arc::new(wanted);
    let mut ages = Ages::default();
    loop {
        rt::sleep(interval).await;
        let Ok(tables) = handle.read().await else {
            ages = Ages::default();
            // A former leader would otherwise export the metrics of pruned jobs forever.
            stats::global().sheet("sla", Default::default());
            continue;
        };
        let now = clock::both();
        ages.observe(now);
        let ages = ages.clone();
        let wanted = Arc::clone(&wanted);
        let start = clock::now();
        let computed = rt::unblock(move || {
            let window = Window::before(now, &ages, interval);
            let jobs = tables.jobs();
            compute_metrics(
                jobs.map(|job| (job, tables.tasks_of_job(job))),
                &wanted,
                window,
            )
        });
        stats::global().sheet("sla", computed.await);
        timed("sla_stats_computation", start);
    }
}

/// Publishes resource usage as `resources_*` and `quota_per_role_*` every `interval` while this scheduler leads.
pub async fn publish_usage(handle: Handle, interval: Duration) {
    rt::sleep(interval.min(timeouts::FIRST_METRICS_DELAY)).await;
    loop {
        if let Ok(tables) = handle.read().await {
            let start = clock::now();
            let computed = rt::unblock(move || {
                let active = tables.tasks().filter(|task| task.status.is_active());
                let quotas = tables.quotas().map(|(role, quota)| (role.as_str(), *quota));
                consumption(active.map(|task| &*task.config), quotas)
            });
            stats::global().sheet("consumption", computed.await);
            timed("task_stat_calculator_run", start);
            rt::sleep(interval).await;
        } else {
            rt::sleep(interval.min(timeouts::FIRST_METRICS_DELAY)).await;
        }
    }
}

/// Publishes the number of free task slots as `empty_slots_*` every `interval`.
pub async fn publish_slots(handle: Handle, interval: Duration) {
    rt::sleep(interval.min(timeouts::FIRST_METRICS_DELAY)).await;
    loop {
        let view = handle.view();
        let start = clock::now();
        let computed = rt::unblock(move || {
            let agents = view.agents.iter().filter(|agent| agent.connected);
            let hosts = agents.map(|agent| FreeResources {
                attributes: &agent.attributes,
                free: agent.free,
                revocable: agent.revocable,
            });
            empty_slots(hosts)
        });
        stats::global().sheet("slots", computed.await);
        timed("slot_size_counter_run", start);
        rt::sleep(interval).await;
    }
}

pub(crate) fn timed(name: &str, start: clock::Instant) {
    let took = clock::now().since(start);
    stats::global().sliding(name, "nanos").record_nanos(took);
}
