//! Enforces the limits of all tasks of one agent.

use super::commands::{CommandCgroup, CommandCgroups, CommandKind};
use super::confinement::Confinement;
use super::disk::{Footprint, disk_space};
use super::meter::TaskMeter;
use super::{log_advice, memory};
use crate::cgroup::{CgroupLimits, Cgroups, TaskCgroup};
use crate::settings::TaskPolicy;
use crate::wakeup::Wakeup;
use aurora_base::sync::{Live, Mutex};
use aurora_executor::memory::{MemoryCgroup, OomCounter};
use aurora_executor::os::proc;
use aurora_executor::paths;
use aurora_executor::supervise::limits::{Exceeded, MB, MemoryCounters, check_disk, check_memory};
use aurora_model::{Burst, TaskId};
use aurora_protocol::order::Order;
use aurora_protocol::usage::DiskSpace;
use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

/// Rounds of SIGKILL, which take about 90 seconds; a process that survives them is stuck in the kernel.
const KILL_ROUNDS: u32 = 1_000;
/// File in the task directory with [`LimitedTask::excused_kills`].
const EXCUSED_KILLS_FILE: &str = "machine-kills";

/// A task with its limits.
#[derive(Clone, Debug)]
pub(crate) struct LimitedTask {
    cpus_milli: i64,
    /// Whether the task runs on revocable resources.
    is_revocable: bool,
    /// Limit in bytes, including the executor's memory; zero means unlimited.
    memory: u64,
    disk_mb: i64,
    burst: Burst,
    sandbox: PathBuf,
    cgroup: Option<TaskCgroup>,
    /// OOM event counter, for a cgroup that has none. Counts only since this agent started.
    oom_counter: Option<Arc<OomCounter>>,
    /// Number of OOM kills that do not fail the task: its own limit did not cause them, or it has been down since.
    excused_kills: u64,
    /// Whether its cgroup has been read, so that only a new kill on the host can change the result.
    is_memory_checked: bool,
    /// PID and start time of the executor.
    executor: Option<(i32, u64)>,
    /// Result of the last disk check, which runs on a clone.
    footprint: Arc<Mutex<Footprint>>,
}

impl LimitedTask {
    fn counters(&self) -> Option<MemoryCounters> {
        let cgroup = MemoryCgroup::open(self.cgroup.as_ref()?.memory()?);
        let counters = cgroup.ok()?.read().ok()?;
        let own = || self.oom_counter.as_ref().map(|it| it.count());
        Some(MemoryCounters {
            oom_events: counters.oom_events.or_else(own),
            ..counters
        })
    }

    /// Returns the memory limit, if it caused an OOM kill.
    fn memory_exceeded(&self) -> Option<Exceeded> {
        let counters = self.counters()?;
        let is_new = counters.kills > self.excused_kills;
        counters.exceeded().filter(|_| is_new && !self.burst.ram)
    }

    fn excused_kills_file(&self) -> Option<PathBuf> {
        Some(self.sandbox.parent()?.join(EXCUSED_KILLS_FILE))
    }

    /// Restores the previous agent's kill count, and starts counting OOM events if the cgroup does not. Kills that
    /// happened while no agent was running are attributed by the cgroup's peak usage.
    fn resume(&mut self) {
        let known = self.excused_kills_file().map(fs::read_to_string);
        let known = known.and_then(|text| text.ok()?.trim().parse().ok());
        self.excused_kills = known.unwrap_or(0);
        let cgroup = self.cgroup.as_ref().and_then(TaskCgroup::memory);
        if let Some(counters) = self.counters()
            && counters.oom_events.is_none()
            && self.memory_exceeded().is_none()
        {
            self.oom_counter = cgroup
                .and_then(|it| OomCounter::listen(it).ok())
                .map(Arc::new);
            self.excused_kills = counters.kills;
        }
    }

    /// Records for the next agent that the kills so far do not fail the task.
    fn record_excused_kills(&self, kills: u64) {
        let written = self
            .excused_kills_file()
            .map(|it| fs::write(it, kills.to_string()));
        if let Some(Err(error)) = written {
            log::debug!("{}: {error}", self.sandbox.display());
        }
    }

    fn meter(&self) -> Option<TaskMeter> {
        Some(TaskMeter {
            cgroup: self.cgroup.clone(),
            executor: self.executor?,
            disk: *self.footprint.lock(),
        })
    }

    fn log_advice(&self, used: u64) -> Option<String> {
        let order = fs::read(self.sandbox.with_file_name(paths::ORDER)).ok()?;
        log_advice::advice(&self.sandbox, &Order::decode(&order).ok()?, used)
    }

    /// Measures the sandbox, and returns the failure message if the task exceeds its limit. Blocks.
    pub(crate) fn check_disk(&self) -> Option<String> {
        if self.disk_mb <= 0 {
            return None;
        }
        let log_error = |error: &io::Error| log::debug!("{}: {error}", self.sandbox.display());
        let mut footprint = Footprint::of(&self.sandbox).inspect_err(log_error).ok()?;
        let low_disk = disk_space(&self.sandbox).filter(DiskSpace::is_low);
        if let Some(disk) = &low_disk {
            let processes = self.meter().and_then(|it| it.processes());
            footprint.add_deleted(processes.iter().flatten().map(|it| it.pid), disk);
        }
        *self.footprint.lock() = footprint;
        let used = footprint.bytes;
        if let Some(exceeded) = check_disk(self.disk_mb, used).filter(|_| !self.burst.disk) {
            return Some(match self.log_advice(used) {
                Some(advice) => format!("{exceeded} {advice}"),
                None => exceeded.to_string(),
            });
        }
        let reserved = self.disk_mb.unsigned_abs().saturating_mul(MB);
        footprint.check_shortage(&low_disk?, reserved)
    }
}

/// Enforces the limits of tasks.
#[derive(Debug)]
pub(crate) struct Limiter {
    policy: Live<TaskPolicy>,
    cgroups: Option<Cgroups>,
    /// Why cgroups are unavailable, unless they are disabled.
    pub(crate) cgroup_error: Option<String>,
    commands: CommandCgroups,
    tasks: Mutex<BTreeMap<TaskId, LimitedTask>>,
    sampled_starts: Wakeup,
}

impl Limiter {
    /// Detects and logs whether cgroups are available.
    pub(crate) fn open(policy: Live<TaskPolicy>, agent: &str) -> Self {
        let config = &policy.get().limits;
        let cgroups = config
            .cgroup_root
            .as_deref()
            .map(|root| Cgroups::open(root, agent));
        let mut cgroup_error = None;
        let cgroups = match cgroups {
            Some(Ok(cgroups)) => {
                log::info!("using cgroups: {}", cgroups.describe());
                if let count @ 1.. = cgroups.count_outside_unit() {
                    log::warn!(
                        "tasks outside the limits of the agent's unit until they restart: {count}"
                    );
                }
                Some(cgroups)
            }
            Some(Err(reason)) => {
                log::warn!(
                    "cgroups are unavailable: {reason}. Memory usage is checked every {:?}; CPU time and process counts \
                     are not limited per task",
                    config.memory_interval
                );
                cgroup_error = Some(reason.to_string());
                None
            }
            None => {
                log::info!("cgroups are disabled");
                None
            }
        };
        Self {
            policy,
            cgroups,
            cgroup_error,
            commands: CommandCgroups::default(),
            tasks: Mutex::new(BTreeMap::new()),
            sampled_starts: Wakeup::default(),
        }
    }

    /// Returns the memory limit of a task in bytes; zero means unlimited.
    fn memory_limit(&self, order: &Order) -> u64 {
        match u64::try_from(order.ram_mb).unwrap_or(0) {
            // Only a build has `burst` without reserving memory. Its limit depends on the host's memory.
            0 if order.runtime.burst.ram => {
                let info = fs::read_to_string("/proc/meminfo");
                crate::resources::build_memory(&info.unwrap_or_default())
            }
            ram_mb if ram_mb == 0 || order.runtime.burst.ram => 0,
            ram_mb => ram_mb
                .saturating_mul(MB)
                .saturating_add(self.policy.get().limits.executor_memory),
        }
    }

    /// Adds a new task.
    pub(crate) fn begin(&self, task: &TaskId, order: &Order, sandbox: &Path) {
        let limited = LimitedTask {
            cpus_milli: order.cpus_milli,
            is_revocable: order.is_revocable,
            memory: self.memory_limit(order),
            disk_mb: order.disk_mb,
            burst: order.runtime.burst,
            sandbox: sandbox.to_owned(),
            cgroup: self.cgroups.as_ref().map(|it| it.task(task.as_str())),
            oom_counter: None,
            excused_kills: 0,
            is_memory_checked: false,
            executor: None,
            footprint: Arc::default(),
        };
        self.tasks.lock().insert(task.clone(), limited);
    }

    /// Adds a task that a previous agent started.
    pub(crate) fn resume(&self, task: &TaskId, order: &Order, sandbox: &Path) {
        self.begin(task, order, sandbox);
        if let Some(limited) = self.tasks.lock().get_mut(task) {
            limited.resume();
        }
    }

    /// Records the executor of a task.
    pub(crate) fn set_executor(&self, task: &TaskId, pid: i32, start_ticks: u64) {
        if let Some(limited) = self.tasks.lock().get_mut(task) {
            limited.executor = Some((pid, start_ticks));
        }
    }

    /// Records that a task has become RUNNING.
    pub(crate) fn note_running(&self, task: &TaskId) {
        let is_sampled = |it: &LimitedTask| {
            it.memory > 0 && it.cgroup.as_ref().and_then(TaskCgroup::memory).is_none()
        };
        if self.tasks.lock().get(task).is_some_and(is_sampled) {
            self.sampled_starts.signal();
        }
    }

    /// Signals each start of a task whose memory limit only [`Self::check_memory`] enforces.
    pub(crate) fn sampled_starts(&self) -> Wakeup {
        self.sampled_starts.clone()
    }

    /// Creates the cgroup of a task, and returns the confinement for its executor.
    ///
    /// # Errors
    ///
    /// The cgroup cannot be created with its limits.
    pub(crate) fn confine(&self, task: &TaskId) -> io::Result<Confinement> {
        let limited = self.tasks.lock().get(task).cloned();
        let mut confinement = Confinement {
            cgroup_files: Vec::new(),
            spawn_cgroup: None,
            memory: None,
            limits: self.policy.get().limits.process_limits(),
        };
        let Some(limited) = limited else {
            return Ok(confinement);
        };
        confinement.limits.is_preferred_oom_victim = limited.is_revocable;
        if let Some(cgroup) = &limited.cgroup {
            cgroup.create(&CgroupLimits {
                cpus_milli: limited.cpus_milli,
                is_revocable: limited.is_revocable,
                is_cpu_capped: self.policy.get().limits.is_cpu_capped && !limited.burst.cpu,
                memory: limited.memory,
                pids: self.policy.get().limits.pids,
            })?;
            self.listen(task, cgroup);
            confinement.cgroup_files = cgroup.cgroup_files();
            confinement.spawn_cgroup = cgroup.spawn_cgroup().map(Path::to_owned);
            confinement.memory = cgroup
                .memory()
                .filter(|_| limited.memory > 0 || limited.burst.ram)
                .map(Path::to_owned);
        }
        Ok(confinement)
    }

    /// Confines the executor or copy helper that `command` starts. Returns its cgroup, if cgroups are available.
    ///
    /// # Errors
    ///
    /// The cgroup cannot be created with its limits.
    pub(crate) fn confine_command(
        &self,
        order: &Order,
        kind: CommandKind,
        command: &mut Command,
    ) -> io::Result<Option<CommandCgroup>> {
        let limits = CgroupLimits {
            cpus_milli: order.cpus_milli,
            is_revocable: order.is_revocable,
            is_cpu_capped: self.policy.get().limits.is_cpu_capped && !order.runtime.burst.cpu,
            memory: self.memory_limit(order),
            pids: self.policy.get().limits.pids,
        };
        let create = |cgroups| self.commands.create(cgroups, &order.task, kind, &limits);
        let cgroup = self.cgroups.as_ref().map(create).transpose()?;
        let confinement = Confinement {
            cgroup_files: cgroup.iter().flat_map(CommandCgroup::files).collect(),
            spawn_cgroup: None,
            memory: None,
            limits: self.policy.get().limits.process_limits(),
        };
        confinement.apply_to_executor(command);
        Ok(cgroup)
    }

    /// Starts counting OOM events. Must be called before anything runs in the cgroup.
    fn listen(&self, task: &TaskId, cgroup: &TaskCgroup) {
        let oom_counter = cgroup.memory().and_then(|it| OomCounter::listen(it).ok());
        if let Some(limited) = self.tasks.lock().get_mut(task)
            && limited.oom_counter.is_none()
        {
            limited.oom_counter = oom_counter.map(Arc::new);
        }
    }

    fn counters(&self, task: &TaskId) -> Option<MemoryCounters> {
        let limited = self.tasks.lock().get(task).cloned()?;
        limited.counters()
    }

    /// Returns the memory limit, if it caused an OOM kill in the task.
    pub(crate) fn memory_exceeded(&self, task: &TaskId) -> Option<Exceeded> {
        let limited = self.tasks.lock().get(task).cloned()?;
        limited.memory_exceeded()
    }

    /// Returns the message for a task that lost a process to a host-wide OOM.
    pub(crate) fn host_oom_message(&self, task: &TaskId) -> Option<String> {
        Some(self.counters(task)?.host_oom()?.to_string())
    }

    /// Kills the task's `exec` commands, and returns its cgroup if that exists.
    fn ending_cgroup(&self, task: &TaskId) -> Option<TaskCgroup> {
        self.commands.kill(task.as_str());
        let cgroup = self.tasks.lock().get(task)?.cgroup.clone();
        cgroup.filter(TaskCgroup::exists)
    }

    /// Removes a task's cgroup unless it has processes, and returns whether it is gone. Attempting that is far cheaper
    /// than reading its process list. Blocks.
    pub(crate) fn remove_empty_cgroup(&self, task: &TaskId) -> bool {
        self.ending_cgroup(task)
            .is_none_or(|it| it.remove().is_ok())
    }

    /// Kills all processes in a task's cgroup and removes it. Blocks.
    pub(crate) fn kill_cgroup(&self, task: &TaskId) {
        let Some(cgroup) = self.ending_cgroup(task) else {
            return;
        };
        match cgroup.kill(KILL_ROUNDS) {
            Ok(0) => {}
            Ok(count) => log::warn!("task {task}: killed {count} leftover processes"),
            Err(error) => log::error!("task {task}: cannot remove its cgroup: {error}"),
        }
    }

    /// Removes a terminated task.
    pub(crate) fn end(&self, task: &TaskId) {
        self.tasks.lock().remove(task);
    }

    /// Returns all cgroups that belong to no task.
    pub(crate) fn strays(&self) -> Vec<TaskCgroup> {
        let Some(cgroups) = &self.cgroups else {
            return Vec::new();
        };
        let tasks = self.tasks.lock();
        let known = |cgroup: &TaskCgroup| {
            let mut all = tasks.values().filter_map(|it| it.cgroup.as_ref());
            all.any(|it| it.name() == cgroup.name())
        };
        let all = cgroups.leftovers().into_iter();
        all.filter(|cgroup| !known(cgroup)).collect()
    }

    /// Whether there are no tasks.
    pub(crate) fn is_empty(&self) -> bool {
        self.tasks.lock().is_empty()
    }

    /// All tasks with their limits.
    pub(crate) fn tasks(&self) -> BTreeMap<TaskId, LimitedTask> {
        self.tasks.lock().clone()
    }

    /// The meters of all tasks that have an executor.
    pub(crate) fn meters(&self) -> Vec<(TaskId, TaskMeter)> {
        let tasks = self.tasks.lock();
        let meters = tasks
            .iter()
            .filter_map(|(task, limited)| Some((task.clone(), limited.meter()?)));
        meters.collect()
    }

    /// Records that all kills so far were caused by a host-wide OOM.
    fn settle(&self, task: &TaskId, limited: &LimitedTask) {
        let counters = limited.counters().filter(|it| it.exceeded().is_none());
        self.excuse(task, limited, counters.map_or(0, |it| it.kills));
    }

    /// Records that no kill so far fails the task.
    pub(crate) fn excuse_oom_kills(&self, task: &TaskId) {
        let limited = self.tasks.lock().get(task).cloned();
        if let Some(limited) = limited {
            self.excuse(task, &limited, limited.counters().map_or(0, |it| it.kills));
        }
    }

    fn excuse(&self, task: &TaskId, limited: &LimitedTask, kills: u64) {
        if kills > limited.excused_kills {
            limited.record_excused_kills(kills);
            if let Some(limited) = self.tasks.lock().get_mut(task) {
                limited.excused_kills = kills;
            }
        }
    }

    /// Returns the tasks that exceed their memory limit. Reads one file for each new cgroup, and for all cgroups if the
    /// host `has_new_kills`. Without cgroups, it scans all processes. Blocks.
    pub(crate) fn check_memory(&self, has_new_kills: bool) -> Vec<(TaskId, Exceeded)> {
        let tasks: Vec<(TaskId, LimitedTask)> = {
            let all = self.tasks.lock();
            let due = all.iter();
            let due =
                due.filter(|(_, it)| it.memory > 0 && (has_new_kills || !it.is_memory_checked));
            due.map(|(task, it)| (task.clone(), it.clone())).collect()
        };
        let mut found = Vec::new();
        let mut uncounted = Vec::new();
        for (task, limited) in &tasks {
            let directory = limited.cgroup.as_ref().and_then(TaskCgroup::memory);
            let has_kills = directory.map(MemoryCgroup::has_kills);
            if let Some(entry) = self.tasks.lock().get_mut(task) {
                entry.is_memory_checked = matches!(has_kills, Some(Ok(_)));
            }
            match has_kills {
                Some(Ok(true)) => match limited.memory_exceeded() {
                    Some(exceeded) => found.push((task.clone(), exceeded)),
                    None => self.settle(task, limited),
                },
                Some(Ok(false)) => {}
                // An executor that a previous agent started may have no cgroup.
                Some(Err(_)) | None => {
                    uncounted.extend(limited.executor.map(|it| (it, task, limited.memory)));
                }
            }
        }
        if !uncounted.is_empty() {
            found.extend(sample(&uncounted));
        }
        found
    }
}

impl Drop for Limiter {
    fn drop(&mut self) {
        if let Some(cgroups) = &self.cgroups {
            cgroups.remove_if_empty();
        }
    }
}

/// Measures the memory of tasks without a cgroup. `tasks` holds the executor, ID and limit of each.
fn sample(tasks: &[((i32, u64), &TaskId, u64)]) -> Vec<(TaskId, Exceeded)> {
    let all = match proc::all() {
        Ok(all) => all,
        Err(error) => {
            log::warn!("cannot measure memory usage: {error}");
            return Vec::new();
        }
    };
    let roots: Vec<(i32, u64)> = tasks.iter().map(|it| it.0).collect();
    let pages = memory::pages_of(&all, &roots);
    let page = memory::page_bytes();
    let over = tasks.iter().filter_map(|((pid, _), task, limit)| {
        let used = pages.get(pid)?.saturating_mul(page);
        check_memory(*limit, used)?;
        // Shared memory was counted more than once. Compute the expensive exact value only now.
        let used = memory::exact_bytes(&all, *pid).unwrap_or(used);
        check_memory(*limit, used).map(|it| ((*task).clone(), it))
    });
    over.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_testkit::{skip, temp_dir};
    use std::process::Stdio;

    #[test]
    fn restarted_agent_does_not_blame_task_for_old_host_oom() {
        let temp = temp_dir("limiter");
        let root = temp.path();
        let cgroup = root.join("group");
        fs::create_dir_all(&cgroup).unwrap();
        let write = |name: &str, text: &str| fs::write(cgroup.join(name), text).unwrap();
        // The page cache has filled the cgroup, as usual.
        write("memory.failcnt", "9\n");
        write("memory.limit_in_bytes", "4096\n");
        write("memory.max_usage_in_bytes", "4096\n");
        let mut policy = TaskPolicy::default();
        policy.limits.cgroup_root = None;
        let limiter = Limiter::open(Live::new(policy), "test");
        let task = TaskId::new("t");
        let open = || LimitedTask {
            cpus_milli: 0,
            is_revocable: false,
            memory: 4_096,
            disk_mb: 0,
            burst: Burst::default(),
            sandbox: root.join("sandbox"),
            cgroup: Some(TaskCgroup::of_test(cgroup.clone())),
            oom_counter: None,
            excused_kills: 0,
            is_memory_checked: false,
            executor: None,
            footprint: Arc::default(),
        };
        let resume = || {
            let mut limited = open();
            limited.resume();
            limiter.tasks.lock().insert(task.clone(), limited);
            limiter.check_memory(true).len()
        };
        write("memory.oom_control", "oom_kill 0\n");
        assert_eq!(resume(), 0);
        write("memory.oom_control", "oom_kill 1\n");
        assert_eq!(limiter.check_memory(true).len(), 0);
        assert_eq!(resume(), 0);
        write("memory.oom_control", "oom_kill 2\n");
        assert_eq!(limiter.check_memory(true).len(), 0);
        // For a kill while no agent was running, only the peak usage is known.
        write("memory.oom_control", "oom_kill 3\n");
        assert_eq!(resume(), 1);
    }

    #[test]
    fn memory_hog_causes_oom_event_but_page_cache_does_not() {
        let id = aurora_base::rng::Rng::from_os().next_u64();
        let cgroups = match Cgroups::open("aurora-test", &format!("{id:x}")) {
            Ok(cgroups) => cgroups,
            Err(reason) => return skip(reason),
        };
        let cgroup = cgroups.task("hog");
        let limits = CgroupLimits {
            cpus_milli: 1_000,
            is_revocable: false,
            is_cpu_capped: false,
            memory: 24 * MB,
            pids: 0,
        };
        cgroup.create(&limits).unwrap();
        let memory = cgroup.memory().unwrap().to_owned();
        let Ok(oom_counter) = OomCounter::listen(&memory) else {
            // cgroup v2 needs no listener: it has a counter.
            assert!(memory.join("memory.events").exists());
            cgroup.remove().unwrap();
            return cgroups.remove_if_empty();
        };
        let temp = temp_dir("cache");
        let file = temp.path().join("file");
        let run = |script: &str| {
            let enter = format!("echo $$ > {}/cgroup.procs && {script}", memory.display());
            let mut command = Command::new("sh");
            command.args(["-c", &enter]).stderr(Stdio::null());
            command.status().unwrap()
        };
        let write = format!(
            "dd if=/dev/zero of={} bs=1M count=64 conv=fsync",
            file.display()
        );
        assert!(run(&write).success());
        fs::remove_file(&file).unwrap();
        let peak = fs::read_to_string(memory.join("memory.max_usage_in_bytes")).unwrap();
        assert!(peak.trim().parse::<u64>().unwrap() > 23 * MB, "{peak}");
        assert_eq!(oom_counter.count(), 0);
        // `tail` buffers its input until it finds a newline.
        assert!(!run("exec tail /dev/zero").success());
        assert!(oom_counter.count() > 0);
        cgroup.kill(100).unwrap();
        cgroups.remove_if_empty();
    }
}
