//! Maintains the name servers and the TCP keepalive of running images.

use crate::host::{ExposedTask, ExposedTasks};
use crate::timeouts;
use aurora_base::missing::MissingOk;
use aurora_executor::network::{Keepalive, NetworkMembers, RESOLVER_FILE, update_resolver};
use aurora_model::TaskId;
use aurora_net::rt;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fs;

#[derive(Default)]
struct Image {
    /// The host's file when the task's was last updated.
    resolver: Vec<u8>,
    has_failed: bool,
    keepalive: Option<Keepalive>,
}

impl Image {
    fn update(
        &mut self,
        id: &TaskId,
        task: &ExposedTask,
        resolver: &[u8],
        members: &NetworkMembers,
    ) {
        // The host's file is empty or missing while a program rewrites it.
        if !resolver.is_empty() && self.resolver != resolver {
            let updated = update_resolver(&task.directory, resolver).missing_ok();
            if let Err(error) = &updated
                && !self.has_failed
            {
                log::warn!(
                    "task {id}: cannot update its {RESOLVER_FILE}: {error}; restart the task if it cannot resolve names"
                );
            }
            self.has_failed = updated.is_err();
            if !self.has_failed {
                resolver.clone_into(&mut self.resolver);
            }
        }
        if task.is_private && self.keepalive.is_none() {
            let open = |executor| Keepalive::open(&task.directory, executor).ok();
            self.keepalive = task.executor.and_then(open);
        }
        if let Some(keepalive) = &mut self.keepalive {
            keepalive.update(members);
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
                let members = NetworkMembers::default();
                for (id, task) in &running {
                    let image = images.entry(id.clone()).or_default();
                    image.update(id, task, &resolver, &members);
                }
                images
            });
            images = updated.await;
        }
        rt::tick(timeouts::IMAGE_NETWORK_POLL_INTERVAL).await;
    }
}
