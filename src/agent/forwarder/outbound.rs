//! Maintains the name servers and the TCP keepalive of running images.

use crate::host::{ExposedTask, ExposedTasks};
use aurora_base::missing::MissingOk;
use aurora_executor::network::{Keepalive, RESOLVER_FILE, update_resolver};
use aurora_model::TaskId;
use aurora_net::rt;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs;
use std::time::Duration;

const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Default)]
struct Image {
    /// The host's file when the task's was last updated.
    resolver: Vec<u8>,
    keepalive: Option<Keepalive>,
}

impl Image {
    fn update(&mut self, id: &TaskId, task: &ExposedTask, resolver: &[u8]) {
        // The host's file is empty or missing while a program rewrites it.
        if !resolver.is_empty() && self.resolver != resolver {
            resolver.clone_into(&mut self.resolver);
            if let Err(error) = update_resolver(&task.directory, resolver).missing_ok() {
                log::warn!(
                    "task {id}: cannot update its {RESOLVER_FILE}: {error}; restart the task if it cannot resolve names"
                );
            }
        }
        if task.is_private && self.keepalive.is_none() {
            let open = |executor| Keepalive::open(&task.directory, executor).ok();
            self.keepalive = task.executor.and_then(open);
        }
        if let Some(keepalive) = &mut self.keepalive {
            keepalive.update();
        }
    }
}

/// Polls while an image is running.
pub(super) async fn maintain(tasks: ExposedTasks) -> Infallible {
    let mut images = BTreeMap::<TaskId, Image>::new();
    loop {
        let change = tasks.next_change();
        let (mut running, _) = tasks.snapshot();
        running.retain(|_, it| it.has_own_image && it.executor.is_some() && !it.is_terminal);
        images.retain(|id, _| running.contains_key(id));
        if running.is_empty() {
            change.await;
        } else {
            let updated = rt::unblock(move || {
                let resolver = fs::read(RESOLVER_FILE).unwrap_or_default();
                for (id, task) in &running {
                    let image = images.entry(id.clone()).or_default();
                    image.update(id, task, &resolver);
                }
                images
            });
            images = updated.await;
        }
        rt::tick(POLL_INTERVAL).await;
    }
}
