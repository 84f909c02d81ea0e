//! Keeps the users of this host's tasks lingering: see [`linger`].

use super::shared::Shared;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_executor::linger;
use aurora_model::TaskId;
use aurora_net::rt;
use aurora_protocol::order::Order;
use nix::unistd::User;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

/// In the work directory. Has an empty file for each user that the agent made linger, so that a purge can undo that.
const DIRECTORY: &str = "lingering";
/// Shorter than the 10 seconds that logind waits after a logout.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// Interval between requests to logind for a user that does not linger.
const RETRY_INTERVAL: Duration = Duration::from_secs(300);

#[derive(Debug)]
enum State {
    /// The user with this name lingered at the last check.
    Enabled(String),
    /// Lingering is unnecessary, has failed, or is unchecked. The next attempt is at this time.
    Due(Instant),
}

/// The tasks whose user must linger.
#[derive(Debug, Default)]
pub(super) struct Lingering {
    tasks: Mutex<BTreeMap<TaskId, u32>>,
    /// By UID. Locked during a request, which all new tasks of the user wait for.
    users: Mutex<BTreeMap<u32, Arc<smol::lock::Mutex<State>>>>,
}

impl Lingering {
    /// Adds a task if its user must linger, and returns whether it must.
    pub(super) fn add(&self, task: &TaskId, order: &Order) -> bool {
        let is_needed = linger::applies_to(&order.identity) && linger::shares_host_ipc(order);
        if is_needed {
            self.tasks.lock().insert(task.clone(), order.identity.uid);
        }
        is_needed
    }

    pub(super) fn remove(&self, task: &TaskId) {
        self.tasks.lock().remove(task);
    }

    /// Makes a user linger. A failure is logged and retried, and does not prevent a launch.
    pub(super) async fn ensure(&self, uid: u32, work_dir: &Path) {
        let unchecked = || Arc::new(State::Due(Instant::ZERO).into());
        let user = Arc::clone(self.users.lock().entry(uid).or_insert_with(unchecked));
        let mut state = user.lock().await;
        match &*state {
            State::Due(at) if clock::now() < *at => return,
            State::Due(_) => {}
            State::Enabled(name) if linger::is_enabled(name) => return,
            State::Enabled(name) => log::warn!(
                "lingering was disabled for user {name}, so logind may have deleted the shared memory of its running \
                 tasks; restart the jobs that use shared memory, such as PostgreSQL"
            ),
        }
        let directory = work_dir.join(DIRECTORY);
        let name = rt::unblock(move || enable(uid, &directory)).await;
        *state = name.map_or(State::Due(clock::now() + RETRY_INTERVAL), State::Enabled);
    }
}

/// Returns the user's name if it lingers now. Blocks.
fn enable(uid: u32, directory: &Path) -> Option<String> {
    let user = User::from_uid(uid.into()).inspect_err(|error| {
        log::error!("cannot enable lingering for uid {uid}: cannot look up the user: {error}")
    });
    // The user of a container may have no account, and then cannot log in.
    let name = user.ok()??.name;
    match linger::enable(&name) {
        Ok(false) => {}
        Ok(true) => {
            log::info!(
                "enabled lingering for user {name}, so that its tasks keep their shared memory"
            );
            let created = fs::create_dir_all(directory);
            if let Err(error) = created.and_then(|()| File::create(directory.join(&name))) {
                log::warn!("cannot write to {}: {error}", directory.display());
            }
        }
        Err(message) => log::error!("{message}"),
    }
    linger::is_enabled(&name).then_some(name)
}

/// Checks the users of all tasks, beginning with the adopted ones, until the host is closed.
pub(super) async fn run(shared: Weak<Shared>) {
    while let Some(host) = shared.upgrade() {
        let uids: BTreeSet<u32> = host.lingering.tasks.lock().values().copied().collect();
        for uid in uids {
            host.lingering.ensure(uid, &host.config.work_dir).await;
        }
        drop(host);
        rt::tick(CHECK_INTERVAL).await;
    }
}
