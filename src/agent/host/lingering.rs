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
use std::time::{Duration, SystemTime};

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
    /// The user with this name could not be made to linger. The next attempt is at this time.
    Failed(String, Instant),
    /// logind has `RemoveIPC=no`. The next attempt is at this time, or when [`logind_state`] changes.
    Unnecessary(Option<SystemTime>, Instant),
    /// The user is unchecked or has no account. The next attempt is at this time.
    Due(Instant),
}

#[derive(Debug)]
struct Task {
    uid: u32,
    /// Its user has not lingered at some time. Nothing shows whether logind deleted anything then, so this stays set.
    is_at_risk: bool,
}

/// The tasks whose user must linger.
#[derive(Debug, Default)]
pub(super) struct Lingering {
    tasks: Mutex<BTreeMap<TaskId, Task>>,
    /// By UID. Locked during a request, which all new tasks of the user wait for.
    users: Mutex<BTreeMap<u32, Arc<smol::lock::Mutex<State>>>>,
}

impl Lingering {
    /// Adds a task if its user must linger, and returns whether it must.
    pub(super) fn add(&self, task: &TaskId, order: &Order) -> bool {
        let is_needed = linger::applies_to(&order.identity) && linger::shares_host_ipc(order);
        if is_needed {
            let (uid, is_at_risk) = (order.identity.uid, false);
            self.tasks
                .lock()
                .insert(task.clone(), Task { uid, is_at_risk });
        }
        is_needed
    }

    pub(super) fn remove(&self, task: &TaskId) {
        self.tasks.lock().remove(task);
    }

    pub(super) fn is_at_risk(&self, task: &TaskId) -> bool {
        self.tasks.lock().get(task).is_some_and(|it| it.is_at_risk)
    }

    /// Marks all tasks of a user. Returns whether one was not marked yet.
    fn mark_at_risk(&self, uid: u32) -> bool {
        let mut has_changed = false;
        for task in self.tasks.lock().values_mut().filter(|it| it.uid == uid) {
            has_changed |= !std::mem::replace(&mut task.is_at_risk, true);
        }
        has_changed
    }
}

/// Makes a user linger. A failure is reported and retried, and does not prevent a launch.
pub(super) async fn ensure(host: &Shared, uid: u32) {
    let unchecked = || Arc::new(State::Due(Instant::ZERO).into());
    let user = Arc::clone(
        host.lingering
            .users
            .lock()
            .entry(uid)
            .or_insert_with(unchecked),
    );
    let mut state = user.lock().await;
    let was_safe = matches!(*state, State::Enabled(_) | State::Unnecessary(..));
    let is_due = match &*state {
        State::Enabled(name) if linger::is_enabled(name) => return,
        State::Failed(name, at) => clock::now() >= *at || linger::is_enabled(name),
        State::Unnecessary(seen, at) if clock::now() < *at && *seen == logind_state() => return,
        State::Enabled(_) | State::Unnecessary(..) => true,
        State::Due(at) => clock::now() >= *at,
    };
    if is_due {
        let directory = host.config.work_dir.join(DIRECTORY);
        *state = rt::unblock(move || enable(uid, &directory)).await;
    }
    let name = match &*state {
        State::Failed(name, _) => name,
        State::Enabled(name) if was_safe => name,
        State::Enabled(_) | State::Unnecessary(..) | State::Due(_) => return,
    };
    if host.lingering.mark_at_risk(uid) {
        log::warn!(
            "user {name} was not lingering, so logind may have deleted the shared memory of its running tasks; \
             restart the jobs that use shared memory, such as PostgreSQL"
        );
        host.usage.signal_change();
    }
}

/// Returns a value that changes when logind restarts, because it then rewrites the files of its seats.
fn logind_state() -> Option<SystemTime> {
    fs::metadata("/run/systemd/seats").ok()?.modified().ok()
}

/// Blocks.
fn enable(uid: u32, directory: &Path) -> State {
    let (retry, logind) = (clock::now() + RETRY_INTERVAL, logind_state());
    let user = User::from_uid(uid.into()).inspect_err(|error| {
        log::error!("cannot enable lingering for uid {uid}: cannot look up the user: {error}")
    });
    // The user of a container may have no account, and then cannot log in.
    let Ok(Some(User { name, .. })) = user else {
        return State::Due(retry);
    };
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
        Err(message) => {
            log::error!("{message}");
            return State::Failed(name, retry);
        }
    }
    if linger::is_enabled(&name) {
        State::Enabled(name)
    } else {
        State::Unnecessary(logind, retry)
    }
}

/// Checks the users of all tasks, beginning with the adopted ones, until the host is closed.
pub(super) async fn run(shared: Weak<Shared>) {
    while let Some(host) = shared.upgrade() {
        let uids: BTreeSet<u32> = host
            .lingering
            .tasks
            .lock()
            .values()
            .map(|it| it.uid)
            .collect();
        for uid in uids {
            ensure(&host, uid).await;
        }
        drop(host);
        rt::tick(CHECK_INTERVAL).await;
    }
}
