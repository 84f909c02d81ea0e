//! Garbage collection of the directories of terminated tasks: by age, by count, by the size of their logs, and when the
//! disk is too full. Successes are removed first. The logs of recent ones may not have been read yet, so those make
//! room only on a disk that is almost full. Directories of running tasks, and of tasks whose terminal state the
//! scheduler has not acknowledged, are never touched. The others lose their unmodified uploads at once.

use super::directory::{History, TaskDirectory};
use super::disk_space::DiskSpaceMonitor;
use super::shared::{RetainedSandboxes, Shared};
use crate::limits::{disk_space, disk_usage};
use crate::timeouts;
use async_channel::Receiver;
use aurora_base::clock::{self, Timestamp};
use aurora_executor::checkpoint::TaskStateRecord;
use aurora_executor::paths::LOGS;
use aurora_model::TaskId;
use aurora_model::history::{Outcome, TASKS_PER_JOB, eviction_order};
use aurora_net::rt;
use aurora_protocol::housekeeping::Housekeeping;
use aurora_protocol::usage::DISK_LOW_BYTES;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::time::Duration;

/// Each removal waits for a sync, so one at a time falls behind tasks that start concurrently.
const CONCURRENT_REMOVALS: usize = 16;

/// The termination time of a task, and its directory.
type Sandbox = (Timestamp, PathBuf);
type Sandboxes = BTreeMap<Sandbox, Contents>;

#[derive(Clone, Copy)]
struct Contents {
    outcome: Outcome,
    log_bytes: u64,
}

/// Extracts the job and the instance from a task directory's name, which ends with the five parts of a UUID.
fn instance_of(directory: &Path) -> (&str, &str) {
    let name = directory.file_name().and_then(|it| it.to_str());
    let prefix = name.and_then(|it| it.rsplitn(6, '-').nth(5));
    prefix
        .and_then(|it| it.rsplit_once('-'))
        .unwrap_or_default()
}

pub(super) fn is_service(directory: &TaskDirectory) -> bool {
    let Ok(Some(order)) = directory.read_order() else {
        return false;
    };
    serde_json::from_str::<serde_json::Value>(&order.data).is_ok_and(|job| job["service"] == true)
}

/// A task whose end is unknown counts as failed, and so does a service that exits, unless the service uses the short
/// form and may thus be a queue worker. Blocks.
fn read_outcome(directory: &TaskDirectory) -> Outcome {
    let verdict = directory.read_verdict().ok().flatten();
    let end = verdict.or_else(|| directory.read_history(&mut History::default()).ok()?.pop());
    let may_exit = || {
        let order = directory.read_order().ok().flatten();
        order.is_some_and(|it| it.runtime.is_short_form()) || !is_service(directory)
    };
    match end.map(|it| it.state) {
        Some(TaskStateRecord::Finished) if may_exit() => Outcome::Succeeded,
        Some(TaskStateRecord::Killed) => Outcome::Killed,
        _ => Outcome::Failed,
    }
}

/// Returns the sandboxes with their priorities, in the order in which to remove them.
fn removal_order(kept: &Sandboxes) -> Vec<(u8, Sandbox)> {
    let mut failures = BTreeMap::<&str, usize>::new();
    let mut tasks = Vec::new();
    for (sandbox, Contents { outcome, .. }) in kept.iter().rev() {
        let instance = instance_of(&sandbox.1);
        let newer_failures = failures.entry(instance.0).or_default();
        // In a long crash loop, the scheduler has pruned the earliest failures. Rank their sandboxes like successes, so
        // that they do not displace those of tasks that it still lists.
        let effective = if *newer_failures < TASKS_PER_JOB {
            *outcome
        } else {
            Outcome::Succeeded
        };
        *newer_failures += usize::from(*outcome == Outcome::Failed);
        tasks.push((sandbox.clone(), instance, effective));
    }
    tasks.reverse();
    eviction_order(tasks)
}

/// Roles can contain hyphens, so the name does not tell.
fn role_of(path: &Path) -> Option<String> {
    Some(TaskDirectory::at(path.to_owned()).read_order().ok()??.role)
}

/// Takes from `kept` the sandboxes that exceed the maximum count, and those that are too old and not exempt.
fn take_due(
    kept: &mut Sandboxes,
    now: Timestamp,
    age_max: Duration,
    is_exempt: impl Fn(&Path) -> bool,
    count_max: usize,
    roles: &mut BTreeMap<String, String>,
) -> Vec<PathBuf> {
    let mut due = Vec::new();
    kept.retain(|(at, path), _| {
        let is_expired = now.since(*at) >= age_max && !is_exempt(path);
        due.extend(is_expired.then(|| path.clone()));
        !is_expired
    });
    if kept.len() > count_max {
        due.extend(take_excess(kept, |_, _| 1, count_max as u64, roles));
    }
    due
}

/// Takes the directories whose logs exceed the limit. The last task of an instance does not count, or a large output
/// would be removed before anyone could read it.
fn take_oversized(
    kept: &mut Sandboxes,
    bytes_max: u64,
    roles: &mut BTreeMap<String, String>,
) -> Vec<PathBuf> {
    if kept.values().map(|it| it.log_bytes).sum::<u64>() <= bytes_max {
        return Vec::new();
    }
    let mut instances = BTreeSet::new();
    let mut last = BTreeSet::new();
    for sandbox in kept.keys().rev() {
        if instances.insert(instance_of(&sandbox.1)) {
            last.insert(sandbox.clone());
        }
    }
    let cost = |sandbox: &Sandbox, contents: Contents| {
        if last.contains(sandbox) {
            0
        } else {
            contents.log_bytes
        }
    };
    take_excess(kept, cost, bytes_max, roles)
}

/// The sandboxes of one job that count toward a limit.
#[derive(Default)]
struct JobShare {
    cost: u64,
    /// In the order of removal, with their priorities.
    queue: VecDeque<(u8, Sandbox)>,
}

/// Takes directories until the others cost at most `limit`, each from the costliest job of the costliest role.
///
/// `roles` caches the role of each job. This order keeps a job that runs every minute from evicting a nightly job's
/// failure.
fn take_excess(
    kept: &mut Sandboxes,
    cost_of: impl Fn(&Sandbox, Contents) -> u64,
    limit: u64,
    roles: &mut BTreeMap<String, String>,
) -> Vec<PathBuf> {
    let mut jobs = BTreeMap::<String, JobShare>::new();
    let mut role_costs = BTreeMap::<String, u64>::new();
    for (priority, sandbox) in removal_order(kept) {
        let cost = cost_of(&sandbox, kept[&sandbox]);
        let job = instance_of(&sandbox.1).0.to_owned();
        let role = roles
            .entry(job.clone())
            .or_insert_with(|| role_of(&sandbox.1).unwrap_or_default());
        *role_costs.entry(role.clone()).or_default() += cost;
        let share = jobs.entry(job).or_default();
        if cost > 0 {
            share.cost += cost;
            share.queue.push_back((priority, sandbox));
        }
    }
    roles.retain(|job, _| jobs.contains_key(job));
    let mut due = Vec::new();
    while role_costs.values().sum::<u64>() > limit {
        let largest = jobs.iter_mut().max_by_key(|(job, share)| {
            let next = share
                .queue
                .front()
                .map(|(priority, (at, _))| (*priority, *at));
            (role_costs[&roles[*job]], share.cost, Reverse(next))
        });
        let Some((job, share)) = largest else { break };
        let Some((_, sandbox)) = share.queue.pop_front() else {
            break;
        };
        let cost = cost_of(&sandbox, kept[&sandbox]);
        share.cost -= cost;
        role_costs
            .entry(roles[job].clone())
            .and_modify(|it| *it -= cost);
        kept.remove(&sandbox);
        due.push(sandbox.1);
    }
    due
}

/// Returns the free percentage of the disk's space or inodes, whichever is lower, or 100 if it is unknown.
fn free_percent(directory: &Path) -> f64 {
    let disk = disk_space(directory).unwrap_or_default();
    let free = disk.effective_free_bytes() as f64;
    let all = disk.total_bytes as f64;
    if all > 0.0 { free / all * 100.0 } else { 100.0 }
}

/// Whether builds must make room. A rollback needs them, so a large disk keeps them below its headroom.
fn is_space_low(directory: &Path, headroom: f64) -> bool {
    let free_bytes = disk_space(directory).map(|it| it.effective_free_bytes());
    free_percent(directory) < headroom && free_bytes.is_some_and(|it| it < DISK_LOW_BYTES)
}

/// Returns the minimum age of directories to remove for space, or `None` if enough is free.
fn min_removal_age(free: f64, headroom: f64, is_space_short: bool) -> Option<Duration> {
    // Recent directories are removed only below this share of the headroom: 1% of the disk for a headroom of 10%.
    let last = headroom * headroom / 100.0;
    if is_space_short || free < last {
        Some(Duration::ZERO)
    } else {
        (free < headroom).then_some(timeouts::SANDBOX_RECENT_AGE)
    }
}

async fn remove(shared: Weak<Shared>, path: PathBuf) {
    let directory = TaskDirectory::at(path.clone());
    let removed: io::Result<()> = rt::unblock(move || directory.remove()).await;
    if let Some(host) = shared.upgrade() {
        host.layout.remove(&path);
    }
    if let Err(error) = removed {
        log::warn!("cannot remove an old sandbox: {error}");
    }
}

/// Removes the uploads of tasks that have terminated, reads their outcomes and measures their logs. Blocks.
fn admit(ended: RetainedSandboxes) -> Sandboxes {
    let mut sandboxes = Sandboxes::new();
    for (at, path) in ended {
        let directory = TaskDirectory::at(path.clone());
        if let Err(error) = directory.remove_uploads() {
            log::warn!("cannot remove the uploads in {}: {error}", path.display());
        }
        let contents = Contents {
            outcome: read_outcome(&directory),
            log_bytes: disk_usage(&directory.sandbox().join(LOGS)).unwrap_or(0),
        };
        sandboxes.insert((at, path), contents);
    }
    sandboxes
}

/// Removes sandboxes until enough of the disk is free.
async fn make_room(shared: &Weak<Shared>, kept: &mut Sandboxes, tasks_dir: &Path, headroom: f64) {
    let min_age = || {
        min_removal_age(
            free_percent(tasks_dir),
            headroom,
            DiskSpaceMonitor::is_short(tasks_dir),
        )
    };
    let Some(mut age) = min_age() else {
        return;
    };
    for (_, sandbox) in removal_order(kept) {
        if clock::wall().since(sandbox.0) < age {
            continue;
        }
        let free = free_percent(tasks_dir);
        log::info!(
            "{free:.1} percent of the disk is free; removing {}",
            sandbox.1.display()
        );
        kept.remove(&sandbox);
        remove(shared.clone(), sandbox.1).await;
        match min_age() {
            Some(next) => age = next,
            None => return,
        }
    }
}

/// Nothing expires until a leader has sent its period, which may be longer than the default.
fn age_max(host: &Shared) -> Duration {
    let inputs = host.housekeeping.lock().clone();
    let of_leader = inputs.map_or(Duration::MAX, |it| Duration::from_secs(it.retention_secs));
    host.config.sandbox_age_max.unwrap_or(of_leader)
}

/// Whether a sandbox may belong to a job's last run. Only the leader can rule that out.
fn may_be_last_run(inputs: Option<&Housekeeping>, path: &Path) -> bool {
    let Some(inputs) = inputs else {
        return !is_service(&TaskDirectory::at(path.to_owned()));
    };
    let task = TaskId::new(&path.file_name().unwrap_or_default().to_string_lossy());
    inputs.last_runs.values().any(|it| it.contains(&task))
}

/// Collects garbage periodically and whenever a task is forgotten.
pub(super) async fn run(shared: Weak<Shared>, woken: Receiver<()>, mut new: RetainedSandboxes) {
    let (mut kept, mut roles) = (Sandboxes::new(), BTreeMap::new());
    loop {
        let Some(host) = shared.upgrade() else {
            return;
        };
        let collecting = host.ended_sandboxes.write_arc().await;
        new.append(&mut host.forgotten.lock());
        let ended = std::mem::take(&mut new);
        let (age, count) = (age_max(&host), host.config.sandbox_count_max);
        let log_bytes = host.config.sandbox_log_bytes_max;
        let headroom = f64::from(host.config.disk_headroom_percent);
        let tasks_dir = host.tasks_dir.clone();
        let cache = host.cache.clone();
        let masks = host.masks.clone();
        let inputs = host.housekeeping.lock().clone();
        let admitted = rt::unblock(move || {
            masks.prune();
            admit(ended)
        });
        kept.extend(admitted.await);
        let is_low = is_space_low(&tasks_dir, headroom);
        super::builds::collect(host, is_low, super::watch::watcher).await;
        let is_exempt = |path: &Path| may_be_last_run(inputs.as_deref(), path);
        let mut due = take_due(&mut kept, clock::wall(), age, is_exempt, count, &mut roles);
        due.extend(take_oversized(&mut kept, log_bytes, &mut roles));
        for paths in due.chunks(CONCURRENT_REMOVALS) {
            let start =
                |path: &PathBuf| rt::spawn("sandbox removal", remove(shared.clone(), path.clone()));
            for removal in Vec::from_iter(paths.iter().map(start)) {
                removal.join().await;
            }
        }
        if let Some(cache) = cache
            && free_percent(&tasks_dir) < headroom
        {
            // Remove cached files first, since they can be fetched again.
            let bytes = rt::unblock(move || cache.remove_unused()).await;
            if bytes > 0 {
                log::info!(
                    "less than {headroom} percent of the disk is free; removed {bytes} bytes from the fetch cache"
                );
            }
        }
        make_room(&shared, &mut kept, &tasks_dir, headroom).await;
        drop(collecting);
        if let Ok(Err(_closed)) = rt::timeout(timeouts::SANDBOX_GC_INTERVAL, woken.recv()).await {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn take_due(
        kept: &mut RetainedSandboxes,
        now: Timestamp,
        age: Duration,
        count: usize,
    ) -> Vec<PathBuf> {
        let mut roles = [("other".to_owned(), "other".to_owned())].into();
        let mut all = kept
            .iter()
            .map(|it| (it.clone(), without_logs(Outcome::Succeeded)))
            .collect();
        let due = super::take_due(&mut all, now, age, |_| false, count, &mut roles);
        *kept = all.into_keys().collect();
        due
    }

    fn without_logs(outcome: Outcome) -> Contents {
        Contents {
            outcome,
            log_bytes: 0,
        }
    }

    /// Returns the indices of one instance's tasks, in the order of their removal.
    fn order_of(outcomes: &[Outcome]) -> Vec<i64> {
        let sandboxes =
            (0..).map(|at| (Timestamp(at), PathBuf::from(format!("job-0-a-b-c-d-{at}"))));
        let order = removal_order(
            &sandboxes
                .zip(outcomes.iter().copied().map(without_logs))
                .collect(),
        );
        order.iter().map(|(_, (at, _))| at.0).collect()
    }

    #[test]
    fn successes_are_removed_first_except_the_last() {
        use Outcome::{Failed, Killed, Succeeded};
        assert_eq!(
            order_of(&[Failed, Killed, Succeeded, Succeeded]),
            [2, 1, 0, 3]
        );
    }

    #[test]
    fn size_limit_evicts_from_the_largest_job_but_spares_last_tasks() {
        let mut kept = Sandboxes::new();
        for (at, job, outcome, log_bytes) in [
            (0, "quiet", Outcome::Succeeded, 1),
            (1, "quiet", Outcome::Succeeded, 1),
            (2, "verbose", Outcome::Failed, 10),
            (3, "verbose", Outcome::Succeeded, 10),
            (4, "verbose", Outcome::Succeeded, 500),
        ] {
            let path = PathBuf::from(format!("{job}-0-a-b-c-d-{at}"));
            kept.insert((Timestamp(at), path), Contents { outcome, log_bytes });
        }
        let mut left_within = |bytes_max| {
            take_oversized(&mut kept, bytes_max, &mut BTreeMap::new());
            Vec::from_iter(kept.keys().map(|(at, _)| at.0))
        };
        assert_eq!(left_within(21), [0, 1, 2, 3, 4]);
        assert_eq!(left_within(20), [0, 1, 2, 4]);
        assert_eq!(left_within(10), [0, 1, 4]);
        assert_eq!(left_within(0), [1, 4]);
    }

    #[test]
    fn long_crash_loop_leaves_room_for_later_tasks() {
        let mut outcomes = vec![Outcome::Failed; 102];
        outcomes.extend([Outcome::Succeeded; 2]);
        assert_eq!(order_of(&outcomes)[..4], [0, 1, 102, 2]);
    }

    #[test]
    fn many_jobs_of_one_role_evict_nothing_of_another() {
        let entry = |at, job: &str| {
            (
                Timestamp(at),
                PathBuf::from(format!("{job}-{at}-a-b-c-d-e")),
            )
        };
        let mut kept = RetainedSandboxes::from([entry(0, "other"), entry(1, "other")]);
        kept.extend((2..7).map(|at| entry(at, &format!("job{at}"))));
        let due = take_due(&mut kept, Timestamp(9), timeouts::SANDBOX_RECENT_AGE, 5);
        assert_eq!(due, [entry(2, "job2").1, entry(3, "job3").1]);
    }

    #[test]
    fn oldest_are_removed_by_age_and_count() {
        let entry = |at: i64| (Timestamp(at * 1_000), PathBuf::from(at.to_string()));
        let mut kept: RetainedSandboxes = (0..10).map(entry).collect();
        let age = Duration::from_secs(7);
        let due = take_due(&mut kept, Timestamp(9_000), age, 100);
        assert_eq!(due, ["0", "1", "2"].map(PathBuf::from));
        let due = take_due(&mut kept, Timestamp(9_000), age, 5);
        assert_eq!(due, ["3", "4"].map(PathBuf::from));
        assert_eq!(kept.len(), 5);
    }

    #[test]
    fn frequent_job_does_not_evict_other_jobs() {
        let id = "0-66fc27c2-6e8f-44c1-83ee-f44b3c91204f";
        let entry =
            |at: i64, job: &str| (Timestamp(at), PathBuf::from(format!("/t/r-e-{job}-{id}")));
        let nightly = entry(0, "nightly");
        let mut kept = RetainedSandboxes::from([nightly.clone(), entry(1, "a-b")]);
        kept.extend((2..9).map(|at| entry(at, "minutely")));
        let due = take_due(&mut kept, Timestamp(9), Duration::MAX, 4);
        assert_eq!(due.len(), 5);
        assert!(kept.contains(&nightly) && kept.contains(&entry(8, "minutely")));
        // On a tie, the oldest is removed.
        let due = take_due(&mut kept, Timestamp(9), Duration::MAX, 1);
        assert_eq!(due[1..], [nightly.1, entry(1, "a-b").1]);
    }

    #[test]
    fn recent_sandboxes_are_kept_until_disk_is_almost_full() {
        let (all, old) = (Some(Duration::ZERO), Some(timeouts::SANDBOX_RECENT_AGE));
        for (free, headroom, age) in [
            (10.0, 10.0, None),
            (9.9, 10.0, old),
            (1.0, 10.0, old),
            (0.9, 10.0, all),
            (3.9, 20.0, all),
            (99.9, 100.0, all),
            (0.0, 0.0, None),
        ] {
            assert_eq!(
                min_removal_age(free, headroom, false),
                age,
                "{free} of {headroom}"
            );
        }
        // If no task can be stored, the percentage is irrelevant.
        assert_eq!(min_removal_age(50.0, 10.0, true), all);
    }
}
