//! Fibers that measure the resource usage of tasks, and fail those that exceed their limits.

use super::disk_space::DiskSpaceMonitor;
use super::shared::Shared;
use crate::limits::OomKills;
use crate::timeouts;
use crate::wakeup::Wakeup;
use aurora_base::clock;
use aurora_model::TaskId;
use aurora_net::rt;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Minimum delay after a measurement, as a multiple of its duration.
const IDLE_FACTOR: u32 = 20;
/// Rounds of SIGKILL for an orphaned cgroup.
const STRAY_ROUNDS: u32 = 1_000;

/// Marks a task as failed. Its watcher fiber then terminates it.
fn fail(shared: &Shared, task: &TaskId, message: String) {
    let wake = shared.with(task, |entry| {
        let is_new = entry.failed.is_none() && !entry.report.state.is_terminal();
        is_new.then(|| {
            log::warn!("task {task}: {message}");
            entry.failed = Some((clock::now(), message));
            entry.wake.clone()
        })
    });
    if let Some(Some(wake)) = wake {
        // If the channel is full, a wakeup is pending; if it is closed, the task has terminated.
        wake.try_send(()).unwrap_or_default();
    }
}

/// Checks the memory of tasks until the host is closed. Checks are more frequent after each of the `starts`, because a
/// deploy may watch a new task for less than `interval`.
pub(super) async fn watch_memory(shared: Weak<Shared>, starts: Wakeup, interval: Duration) {
    let mut kills = OomKills::default();
    let mut last_start = None;
    loop {
        let age = last_start.map_or(Duration::MAX, |it| clock::now().since(it));
        let mut delay = memory_delay(age, interval);
        let wait = if delay < interval {
            delay
        } else {
            rt::next_tick(interval).since(clock::now())
        };
        if rt::timeout(wait, starts.wait()).await.is_ok() {
            last_start = Some(clock::now());
            delay = memory_delay(Duration::ZERO, interval);
            // Further starts must not postpone the check.
            rt::sleep(delay).await;
        }
        let Some(host) = shared.upgrade() else {
            return;
        };
        if host.limiter.is_empty() {
            continue;
        }
        let began = clock::now();
        let has_new_kills = kills.poll();
        let checker = host.clone();
        let check = move || checker.limiter.check_memory(has_new_kills);
        for (task, exceeded) in rt::unblock(check).await {
            fail(&host, &task, exceeded.to_string());
        }
        drop(host);
        if let Some(rest) = (clock::now().since(began) * IDLE_FACTOR).checked_sub(delay) {
            rt::sleep(rest).await;
        }
    }
}

/// Returns the delay before the next memory check, given the `age` of the youngest sampled task.
fn memory_delay(age: Duration, interval: Duration) -> Duration {
    (age / 2).max(timeouts::EARLY_MEMORY_INTERVAL).min(interval)
}

/// Checks free disk space until the host is closed, and signals `full` while there is none.
pub(super) async fn watch_disk_space(shared: Weak<Shared>, full: Wakeup) {
    let mut interval = timeouts::DISK_SPACE_INTERVAL;
    loop {
        rt::tick(interval).await;
        let Some(host) = shared.upgrade() else {
            return;
        };
        let checker = host.clone();
        let check = move || {
            let work_dir = &checker.config.work_dir;
            let has_space = checker.disk_space.check(work_dir);
            (has_space, has_space && DiskSpaceMonitor::is_ample(work_dir))
        };
        let (has_space, is_ample) = rt::unblock(check).await;
        interval = if is_ample {
            timeouts::AMPLE_DISK_SPACE_INTERVAL
        } else {
            timeouts::DISK_SPACE_INTERVAL
        };
        if !has_space {
            host.request_cleanup();
            full.signal();
        }
    }
}

/// Checks the size of each sandbox in turn, until the host is closed. A `full` disk shortens the interval.
pub(super) async fn watch_disk(shared: Weak<Shared>, full: Wakeup, interval: Duration) {
    if interval.is_zero() {
        return;
    }
    loop {
        let shortest = interval.min(timeouts::FULL_DISK_SCAN_INTERVAL);
        rt::sleep(shortest).await;
        let rest = interval.saturating_sub(shortest);
        rt::timeout(rest, full.wait()).await.unwrap_or_default();
        let Some(tasks) = shared.upgrade().map(|host| host.limiter.tasks()) else {
            return;
        };
        let shared = shared.clone();
        rt::unblock(move || {
            for (task, limited) in tasks {
                let exceeded = limited.check_disk();
                let Some(host) = shared.upgrade() else {
                    return;
                };
                if let Some(exceeded) = exceeded {
                    host.with(&task, |entry| entry.exceeds_disk = true);
                    fail(&host, &task, exceeded);
                }
            }
        })
        .await;
    }
}

/// Kills the processes in orphaned cgroups, whose task terminated while no agent was running.
pub(super) async fn remove_strays(shared: Arc<Shared>) {
    let strays = shared.limiter.strays();
    if strays.is_empty() {
        return;
    }
    log::info!("removing {} cgroups of terminated tasks", strays.len());
    for stray in strays {
        let name = stray.name().unwrap_or_default().to_owned();
        if let Err(error) = rt::unblock(move || stray.kill(STRAY_ROUNDS)).await {
            log::error!("cannot remove cgroup {name}: {error}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_checks_slow_down_to_the_interval() {
        let delay =
            |secs| memory_delay(Duration::from_secs(secs), Duration::from_secs(5)).as_millis();
        assert_eq!([0, 1, 10, u64::MAX].map(delay), [250, 500, 5_000, 5_000]);
    }
}
