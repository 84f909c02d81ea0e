//! Accepts orders: selects the user of a task and stores the order in its directory.

use super::access_check;
use super::config::HostConfig;
use super::data_store;
use super::directory::TaskDirectory;
use super::shared::Shared;
use crate::containers;
use crate::os::{identity_of, is_missing};
use aurora_base::clock;
use aurora_executor::checkpoint::TaskRecord;
use aurora_executor::flags::ExecutorFlags;
use aurora_model::{FetcherUri, LaunchOrder, TaskState};
use aurora_net::rt;
use aurora_protocol::order::{Identity, Order, Uri};
use std::io;
use std::time::Duration;

/// Sequence numbers reserved for the agent's progress reports about pulling an image or downloading `Files`.
const PROGRESS_REPORTS_MAX: u64 = 999;

/// Stores the order, or a verdict with the reason the task cannot run on this host. Blocks.
///
/// # Errors
///
/// Storing failed; nothing is left on disk.
pub(super) fn store(
    shared: &Shared,
    directory: &TaskDirectory,
    order: &LaunchOrder,
) -> io::Result<Option<TaskRecord>> {
    if directory.has_order() {
        return Err(io::Error::from(io::ErrorKind::AlreadyExists));
    }
    directory.remove()?;
    let task = &order.task;
    let stored = match permitted(shared, order) {
        Ok(identity) => {
            let mut order = to_stored(order, identity, &shared.config);
            if super::ports::is_edge(&order) {
                crate::edge::add_mounts(&shared.config.work_dir, &mut order)?;
            }
            data_store::add_paths(&mut order, &shared.config.data_dir);
            super::build_store::order::assign(&mut order, &shared.builds);
            let created = directory.create(Some(&order.identity));
            let created = created
                .and_then(|()| super::backups::create_files(&shared.config, directory, &mut order));
            let created = created.and_then(|()| directory.store_order(&order));
            created.map(|()| {
                let sandbox = directory.sandbox();
                shared.limiter.begin(task, &order, &sandbox);
                shared.layout.add(directory);
                if shared.checked_roles.accept(&order.role) {
                    shared.usage.signal_change();
                }
                None
            })
        }
        Err(message) => {
            let created = directory.create(None);
            created
                .and_then(|()| directory.store_verdict(None, TaskState::Failed, &message))
                .map(Some)
        }
    };
    if stored.is_err() {
        directory.remove()?;
    }
    stored
}

/// Returns the user of the task's processes, or the reason the task cannot run on this host.
fn permitted(shared: &Shared, order: &LaunchOrder) -> Result<Identity, String> {
    let identity = identity(shared, order.job.role(), &order.setup.flags)?;
    let mut identity = containers::user_of(&order.container, identity);
    if order.runtime.is_isolated() && nix::unistd::Uid::effective().is_root() {
        identity.groups.push(aurora_net::os::ISOLATED_GID);
        identity.is_switched = true;
    }
    match access_check::sandbox_access_error(&shared.tasks_dir, &identity) {
        Some(reason) => Err(reason),
        None => Ok(identity),
    }
}

/// Returns the user of a role's processes, which the executor's `flags` may override, or why it may not run any.
pub(super) fn identity(shared: &Shared, role: &str, flags: &str) -> Result<Identity, String> {
    let flags = ExecutorFlags::of_text(flags).map_err(|error| error.to_string())?;
    let of = |user: &str| {
        let identity = identity_of(user, shared.policy.get().allow_root_tasks);
        identity.map_err(|error| error.to_string())
    };
    let identity = match (flags.execute_as_user, flags.nosetuid) {
        (Some(user), _) => of(&user),
        // If the agent is root, this means root, which the agent's flags must allow.
        (None, true) => of("root").map(|identity| Identity {
            is_switched: false,
            ..identity
        }),
        (None, false) => of(role),
    }?;
    access_check::check_keys(&shared.policy.get().protected_keys, &identity)?;
    Ok(identity)
}

/// Whether the task would run as its role's user, and that user does not exist.
pub(super) async fn lacks_user(order: &LaunchOrder) -> bool {
    let flags = ExecutorFlags::of_text(&order.setup.flags);
    let runs_as_role = flags.is_ok_and(|it| it.execute_as_user.is_none() && !it.nosetuid);
    if !runs_as_role {
        return false;
    }
    let role = order.job.role().to_owned();
    rt::unblock(move || is_missing(&role)).await
}

/// Returns the timeout for killing the task, if the executor's flags set one.
pub(super) fn stop_timeout(flags: &str) -> Option<Duration> {
    ExecutorFlags::of_text(flags).ok()?.stop_timeout
}

/// Converts an order to the form that executors read.
pub(super) fn to_stored(order: &LaunchOrder, identity: Identity, config: &HostConfig) -> Order {
    let kill_wait = config.kill_wait;
    let kill_wait = stop_timeout(&order.setup.flags).map_or(kill_wait, |it| it.min(kill_wait));
    Order {
        task: order.task.as_str().to_owned(),
        role: order.job.role().to_owned(),
        environment: order.job.environment().to_owned(),
        job: order.job.name().to_owned(),
        instance: order.instance,
        executor: order.executor.clone(),
        data: order.data.clone(),
        cpus_milli: order.resources.cpus.0,
        ram_mb: order.resources.ram_mb,
        disk_mb: order.resources.disk_mb,
        gpus: order.resources.gpus,
        ports: task_ports(order),
        metadata: order.metadata.clone(),
        hostname: config.hostname.clone(),
        identity,
        kill_wait_ms: u64::try_from(kill_wait.as_millis()).unwrap_or(u64::MAX),
        taken_at_ms: clock::wall().as_ms(),
        flags: order.setup.flags.clone(),
        wrapper: order.setup.path.clone(),
        wrapper_files: order.setup.resources.clone(),
        uris: order.uris.iter().map(to_stored_uri).collect(),
        container: order.container.clone(),
        mounts: if order.container.has_image() {
            order.setup.mounts.clone()
        } else {
            Vec::new()
        },
        is_revocable: order.is_revocable,
        reserved_sequence: if order.container.is_plain()
            && order.runtime.files.is_empty()
            && order.runtime.data.is_empty()
            && !order.runtime.has_build()
        {
            0
        } else {
            PROGRESS_REPORTS_MAX
        },
        feature_level: order.feature_level,
        runtime: order.runtime.clone(),
        data_paths: Vec::new(),
        existing_data: order.existing_data.iter().cloned().collect(),
        is_secondary: order.is_secondary,
        is_on_trial: order.is_on_trial,
        is_outage: order.is_outage,
        data_claims: order.data_claims.clone(),
        build_key: String::new(),
        is_build_step: false,
        seed_task: order.seed_task.as_ref().map(ToString::to_string),
        round: order.round,
        restarts_without_leader: order.restarts_without_leader,
    }
}

/// The ports that the task listens on. For a private network, the scheduler has assigned a port to each target too.
fn task_ports(order: &LaunchOrder) -> Vec<(String, u16)> {
    let mut ports = order.ports.clone();
    for exposed in &order.runtime.expose {
        ports.extend(exposed.target.map(|it| (exposed.name.clone(), it)));
    }
    ports.into_iter().collect()
}

fn to_stored_uri(uri: &FetcherUri) -> Uri {
    Uri {
        value: uri.value.clone(),
        // Mesos' default.
        extract: uri.extract.unwrap_or(true),
        output_file: uri.output_file.clone(),
        is_cached: uri.cache.unwrap_or(false),
    }
}
