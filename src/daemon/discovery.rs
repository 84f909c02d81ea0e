//! Hands the changes of tasks on to those who are to know: the list of endpoints, and the webhook.

use aurora_discovery::endpoints::EndpointRegistry;
use aurora_discovery::webhook::Webhook;
use aurora_engine::TaskChange;
use aurora_net::rt::{self, Shutdown};
use aurora_scheduler::Handle;
use aurora_storage::Tables;
use futures_lite::FutureExt;
use std::sync::Arc;
use std::time::Duration;

/// How often a scheduler without a list looks whether it leads.
const LOOK: Duration = Duration::from_secs(1);

/// Changes wake it.
const FOR_EVER: Duration = Duration::from_secs(86_400);

/// Follows the tasks until `shutdown`.
pub(super) async fn follow(
    handle: Handle,
    live: Arc<EndpointRegistry>,
    webhook: Option<Webhook>,
    shutdown: Shutdown,
) {
    let following = async {
        loop {
            follow_on(&handle, &live, webhook.as_ref()).await;
            live.close();
        }
    };
    following.or(shutdown.wait()).await;
    live.stop();
}

/// Follows until something was missed.
async fn follow_on(handle: &Handle, live: &EndpointRegistry, webhook: Option<&Webhook>) {
    let changes = handle.follow_tasks();
    loop {
        if !live.is_open()
            && let Ok(tables) = handle.read().await
        {
            live.renew(tables.tasks());
        }
        let limit = if live.is_open() { FOR_EVER } else { LOOK };
        match rt::timeout(limit, changes.recv()).await {
            Ok(Ok(batch)) => hand_on(&batch, &handle.tables(), live, webhook),
            Ok(Err(_)) => return,
            Err(_) => {}
        }
    }
}

fn hand_on(
    batch: &[TaskChange],
    tables: &Tables,
    live: &EndpointRegistry,
    webhook: Option<&Webhook>,
) {
    for change in batch {
        if let (Some(webhook), Some(task)) = (webhook, &change.after) {
            webhook.tell(change.before.as_ref().map(|task| task.status), task);
        }
        // The tables may know more than the change does.
        let task = change.after.as_ref().or(change.before.as_ref());
        match task.map(|task| (task, tables.task(&task.id))) {
            Some((_, Some(now))) => live.set(now),
            Some((gone, None)) => live.remove(gone),
            None => {}
        }
    }
}
