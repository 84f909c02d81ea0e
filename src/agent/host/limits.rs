//! Fibers that measure what tasks use, and fail those above their limits.

use super::shared::Shared;
use aurora_base::clock;
use aurora_model::TaskId;
use aurora_net::rt;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// Shortest pause after a measurement, as a multiple of its duration.
const REST_FACTOR: u32 = 20;
/// Interval between checks of the disk as a whole.
const ROOM_INTERVAL: Duration = Duration::from_secs(2);
/// Rounds of SIGKILL in a control group without a task.
const STRAY_ROUNDS: u32 = 1_000;

/// Marks a task as failed. The fiber that watches it ends it.
fn fail(shared: &Shared, task: &TaskId, message: String) {
    let wake = shared.with(task, |entry| {
        let is_news = entry.failed.is_none() && !entry.report.state.is_terminal();
        is_news.then(|| {
            log::warn!("task {task}: {message}");
            entry.failed = Some((clock::now(), message));
            entry.wake.clone()
        })
    });
    if let Some(Some(wake)) = wake {
        // A full channel wakes too; a closed one belongs to a task that has ended.
        wake.try_send(()).unwrap_or_default();
    }
}

/// Checks the memory of tasks until the host is closed.
pub(super) async fn watch_memory(shared: Weak<Shared>, interval: Duration) {
    loop {
        rt::sleep(interval).await;
        let Some(host) = shared.upgrade() else {
            return;
        };
        let began = clock::now();
        let looking = host.clone();
        for (task, exceeded) in rt::unblock(move || looking.limiter.check_memory()).await {
            fail(&host, &task, exceeded.to_string());
        }
        drop(host);
        rt::sleep((clock::now().since(began) * REST_FACTOR).saturating_sub(interval)).await;
    }
}

/// Checks the free space of the disk until the host is closed.
pub(super) async fn watch_room(shared: Weak<Shared>) {
    loop {
        rt::sleep(ROOM_INTERVAL).await;
        let Some(host) = shared.upgrade() else {
            return;
        };
        let looking = host.clone();
        if !rt::unblock(move || looking.room.look(&looking.config.work_dir)).await {
            host.make_room();
        }
    }
}

/// Checks the size of sandboxes, one after the other, until the host is closed.
pub(super) async fn watch_disk(shared: Weak<Shared>, interval: Duration) {
    if interval.is_zero() {
        return;
    }
    loop {
        rt::sleep(interval).await;
        let Some(tasks) = shared.upgrade().map(|host| host.limiter.tasks()) else {
            return;
        };
        for (task, limited) in tasks {
            let exceeded = rt::unblock(move || limited.check_disk()).await;
            let Some(host) = shared.upgrade() else {
                return;
            };
            if let Some(exceeded) = exceeded {
                fail(&host, &task, exceeded);
            }
        }
    }
}

/// Kills the processes in control groups without a task: the task ended while no agent ran.
pub(super) async fn remove_strays(shared: Arc<Shared>) {
    let strays = shared.limiter.strays();
    if strays.is_empty() {
        return;
    }
    log::info!("{} control groups of ended tasks are removed", strays.len());
    for stray in strays {
        let name = stray.name().unwrap_or_default().to_owned();
        if let Err(error) = rt::unblock(move || stray.kill(STRAY_ROUNDS)).await {
            log::error!("control group {name} cannot be removed: {error}");
        }
    }
}
