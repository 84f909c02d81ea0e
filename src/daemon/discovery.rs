//! Forwards task changes to the endpoint registry and the webhook.

use crate::daemon::timeouts;
use aurora_discovery::endpoints::EndpointRegistry;
use aurora_discovery::webhook::Webhook;
use aurora_engine::{Readiness, TaskChange};
use aurora_model::ScheduledTask;
use aurora_net::rt::{self, Shutdown};
use aurora_scheduler::Handle;
use aurora_storage::Tables;
use futures_lite::FutureExt;
use std::sync::Arc;

/// Follows the tasks until `shutdown`.
pub(super) async fn follow(
    handle: Handle,
    live: Arc<EndpointRegistry>,
    webhook: Option<Webhook>,
    shutdown: Shutdown,
) {
    let following = async {
        loop {
            follow_until_lagged(&handle, &live, webhook.as_ref()).await;
            live.close();
        }
    };
    following.or(shutdown.wait()).await;
    live.stop();
}

/// Forwards changes until one is missed.
async fn follow_until_lagged(handle: &Handle, live: &EndpointRegistry, webhook: Option<&Webhook>) {
    let changes = handle.follow_tasks();
    let mut readiness = handle.readiness();
    loop {
        if !live.is_open()
            && let Ok(tables) = handle.read().await
        {
            readiness = handle.readiness();
            live.renew(tables.tasks().filter(|task| readiness.is_ready(task)));
        }
        let limit = if live.is_open() {
            timeouts::DISCOVERY_IDLE
        } else {
            timeouts::DISCOVERY_POLL_INTERVAL
        };
        match rt::timeout(limit, changes.recv()).await {
            Ok(Ok(batch)) => {
                // ORDER: readiness first, so that the tables are at least as new.
                let previous = std::mem::replace(&mut readiness, handle.readiness());
                let tables = handle.tables();
                publish(&batch, &tables, &readiness, live, webhook);
                if !Arc::ptr_eq(&previous, &readiness) {
                    for task in readiness.differences(&previous, &tables) {
                        update(live, &readiness, task);
                    }
                }
            }
            Ok(Err(_)) => return,
            Err(_) => {}
        }
    }
}

fn publish(
    batch: &[TaskChange],
    tables: &Tables,
    readiness: &Readiness,
    live: &EndpointRegistry,
    webhook: Option<&Webhook>,
) {
    let webhook = webhook.filter(|_| !tables.is_rehearsal());
    for change in batch {
        if let (Some(webhook), Some(task)) = (webhook, &change.after) {
            webhook.publish(change.before.as_ref().map(|task| task.status), task);
        }
        // The tables may be newer than the change.
        let task = change.after.as_ref().or(change.before.as_ref());
        match task.map(|task| (task, tables.task(&task.id))) {
            Some((_, Some(now))) => update(live, readiness, now),
            Some((gone, None)) => live.remove(gone),
            None => {}
        }
    }
}

fn update(live: &EndpointRegistry, readiness: &Readiness, task: &Arc<ScheduledTask>) {
    if readiness.is_ready(task) {
        live.set(task);
    } else {
        live.remove(task);
    }
}
