//! Keeps the users of this host's tasks lingering: see [`linger`].

use super::config::HostConfig;
use crate::timeouts;
use crate::wakeup::Wakeup;
use aurora_base::clock::{self, Instant};
use aurora_base::sync::Mutex;
use aurora_executor::linger;
use aurora_model::TaskId;
use aurora_net::rt;
use aurora_protocol::order::Order;
use nix::unistd::User;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

/// In the work directory. Has an empty file for each user that the agent made linger, so that a purge can undo that.
const DIRECTORY: &str = "lingering";
/// In a task's directory, so that the risk is still reported after a restart of the agent.
const AT_RISK_FILE: &str = "shared-memory-at-risk";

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
    marker: PathBuf,
}

/// The tasks whose user must linger.
#[derive(Debug)]
pub(super) struct Lingering {
    directory: PathBuf,
    /// Quickstart ends with its user's session, and must not change the host's settings.
    is_quickstart: bool,
    /// Signals that the usage report is outdated.
    changes: Wakeup,
    tasks: Mutex<BTreeMap<TaskId, Task>>,
    /// By UID. Locked during a request, which all new tasks of the user wait for.
    users: Mutex<BTreeMap<u32, Arc<smol::lock::Mutex<State>>>>,
}

impl Lingering {
    pub(super) fn new(config: &HostConfig, changes: Wakeup) -> Self {
        Self {
            directory: config.work_dir.join(DIRECTORY),
            is_quickstart: config.quickstart_dir.is_some(),
            changes,
            tasks: Mutex::default(),
            users: Mutex::default(),
        }
    }

    /// Watches a task if its user must linger.
    pub(super) fn add(&self, task: &TaskId, order: &Order, directory: &Path) {
        // Skip temporary tasks: the remedy for interrupted lingering is a restart, which they do not support.
        if self.is_needed(order) && order.runtime.temporary.is_none() {
            let (uid, marker) = (order.identity.uid, directory.join(AT_RISK_FILE));
            let is_at_risk = marker.exists();
            self.tasks.lock().insert(
                task.clone(),
                Task {
                    uid,
                    is_at_risk,
                    marker,
                },
            );
        }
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
            if !std::mem::replace(&mut task.is_at_risk, true) {
                has_changed = true;
                if let Err(error) = File::create(&task.marker) {
                    log::warn!("cannot write to {}: {error}", task.marker.display());
                }
            }
        }
        has_changed
    }

    fn is_needed(&self, order: &Order) -> bool {
        !self.is_quickstart && linger::applies_to(&order.identity) && linger::shares_host_ipc(order)
    }
}

/// Makes the user of a new task linger if that is needed. A failure does not prevent the launch.
pub(super) async fn prepare(host: &Lingering, task: &TaskId, order: &Order, directory: &Path) {
    if host.is_needed(order) {
        // ORDER: add the task last. If lingering was off, `ensure` marks the user's tasks as at
        // risk, and this one is not.
        ensure(host, order.identity.uid).await;
        host.add(task, order, directory);
    }
}

/// Checks the users of all tasks.
pub(super) async fn check(host: &Lingering) {
    let uids: BTreeSet<u32> = host.tasks.lock().values().map(|it| it.uid).collect();
    for uid in uids {
        ensure(host, uid).await;
    }
}

/// Makes a user linger, and marks its tasks if it did not. A failure is retried.
async fn ensure(host: &Lingering, uid: u32) {
    let unchecked = || Arc::new(State::Due(Instant::ZERO).into());
    let user = Arc::clone(host.users.lock().entry(uid).or_insert_with(unchecked));
    let mut state = user.lock().await;
    let mut was_safe = matches!(*state, State::Enabled(_) | State::Unnecessary(..));
    let is_due = match &*state {
        State::Enabled(name) if linger::is_enabled(name) => return,
        State::Failed(name, at) => clock::now() >= *at || linger::is_enabled(name),
        State::Unnecessary(seen, at) if clock::now() < *at && *seen == logind_state() => return,
        State::Unnecessary(..) => {
            let unchanged = State::Unnecessary(
                logind_state(),
                clock::now() + timeouts::LINGER_RETRY_INTERVAL,
            );
            match rt::unblock(linger::removes_objects).await {
                Ok(true) => true,
                Ok(false) => {
                    *state = unchanged;
                    return;
                }
                // A slow logind must not be mistaken for a changed setting. The next check requests it again.
                Err(_) => return,
            }
        }
        State::Enabled(_) => true,
        State::Due(at) => clock::now() >= *at,
    };
    if is_due {
        let directory = host.directory.clone();
        let is_restored;
        (*state, is_restored) = rt::unblock(move || enable(uid, &directory)).await;
        was_safe |= is_restored;
    }
    let name = match &*state {
        State::Failed(name, _) => name,
        State::Enabled(name) if was_safe => name,
        State::Enabled(_) | State::Unnecessary(..) | State::Due(_) => return,
    };
    if host.mark_at_risk(uid) {
        log::warn!(
            "user {name} was not lingering, so logind may have deleted the shared memory of its running tasks; \
             restart the jobs that use shared memory, such as PostgreSQL"
        );
        host.changes.signal();
    }
}

/// Returns a value that changes when logind restarts, because it then rewrites the files of its seats.
fn logind_state() -> Option<SystemTime> {
    fs::metadata("/run/systemd/seats").ok()?.modified().ok()
}

/// Also returns whether it restored the setting of an earlier agent. Blocks.
fn enable(uid: u32, directory: &Path) -> (State, bool) {
    let (retry, logind) = (
        clock::now() + timeouts::LINGER_RETRY_INTERVAL,
        logind_state(),
    );
    let user = User::from_uid(uid.into()).inspect_err(|error| {
        log::error!("cannot enable lingering for uid {uid}: cannot look up the user: {error}")
    });
    // The user of a container may have no account, and then cannot log in.
    let Ok(Some(User { name, .. })) = user else {
        return (State::Due(retry), false);
    };
    let mut is_restored = false;
    match linger::enable(&name) {
        Ok(false) => {}
        Ok(true) => {
            log::info!(
                "enabled lingering for user {name}, so that its tasks keep their shared memory"
            );
            is_restored = directory.join(&name).exists();
            let created = fs::create_dir_all(directory);
            if let Err(error) = created.and_then(|()| File::create(directory.join(&name))) {
                log::warn!("cannot write to {}: {error}", directory.display());
            }
        }
        Err(message) => {
            log::error!("{message}");
            return (State::Failed(name, retry), false);
        }
    }
    if linger::is_enabled(&name) {
        (State::Enabled(name), is_restored)
    } else {
        (State::Unnecessary(logind, retry), false)
    }
}
