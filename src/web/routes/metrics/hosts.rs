//! Series for each host with an agent.

use super::exposition::{Exposition, metrics};
use super::{CERTIFICATE, cores, flag, limit, seconds};
use aurora_base::clock;
use aurora_engine::view::{AgentView, View};
use aurora_scheduler::usage::{Amounts, HostUsage, Usage};
use aurora_storage::{AgentLoad, Tables};

metrics! {
    AGENTS "agents" "The number of agents that are up and down.",
    UP "agent_up" "Whether the agent of a host is connected.",
    INFO "agent_info" "The version and maintenance mode of an agent.",
    TASKS "agent_tasks" "Active tasks on a host.",
    CPU_CAPACITY "agent_cpu_capacity_cores" "CPU that a host offers to tasks.",
    CPU_RESERVED "agent_cpu_reserved_cores" "CPU that the tasks on a host reserve.",
    CPU_USED "agent_cpu_used_cores" "CPU that the tasks on a host use.",
    MEMORY_CAPACITY "agent_memory_capacity_bytes" "Memory that a host offers to tasks.",
    MEMORY_RESERVED "agent_memory_reserved_bytes" "Memory that the tasks on a host reserve.",
    MEMORY_USED "agent_memory_used_bytes" "Memory that the tasks on a host use, without inactive page cache.",
    DISK_FREE "agent_disk_free_bytes" "Free space on the file system of the work or data directory.",
    DISK_SIZE "agent_disk_size_bytes" "Size of the file system of the work or data directory.",
    CLOCK_OFFSET "agent_clock_offset_seconds" "How far the clock of a host is ahead of the leader's.",
}

pub(super) fn add(tables: &Tables, view: &View, usage: &Usage, out: &mut Exposition) {
    // An agent that is still reconnecting after a failover is neither up nor down.
    let is_settled = clock::now() >= view.reconnect_deadline;
    let hosts = tables.hosts().map(|it| (it, view.agents.by_id(&it.agent)));
    let mut hosts: Vec<_> = hosts.filter(|it| is_settled || it.1.is_some()).collect();
    let is_up = |agent: Option<&AgentView>| agent.is_some_and(|it| it.connected);
    let up = hosts.iter().filter(|it| is_up(it.1)).count();
    out.add(AGENTS, &[("state", "up")], up as f64);
    out.add(AGENTS, &[("state", "down")], (hosts.len() - up) as f64);
    hosts.sort_by_key(|it| is_up(it.1));
    limit(&mut hosts, "host", out);
    for (record, agent) in hosts {
        let host = ("host", record.host.as_str());
        let load = tables.load(&record.agent);
        let reserved = Amounts::from(load.map(AgentLoad::used).unwrap_or_default());
        out.add(UP, &[host], flag(is_up(agent)));
        out.add(TASKS, &[host], load.map_or(0, AgentLoad::task_count) as f64);
        out.add(CPU_RESERVED, &[host], cores(reserved.cpu_milli));
        out.add(MEMORY_RESERVED, &[host], reserved.memory_bytes as f64);
        let version = agent.map_or("", |it| &it.profile.version);
        let mode = format!("{:?}", record.mode).to_lowercase();
        out.add(
            INFO,
            &[host, ("version", version), ("maintenance", &mode)],
            1.0,
        );
        let Some(agent) = agent.filter(|it| it.connected) else {
            continue;
        };
        let capacity = Amounts::from(agent.total);
        out.add(CPU_CAPACITY, &[host], cores(capacity.cpu_milli));
        out.add(MEMORY_CAPACITY, &[host], capacity.memory_bytes as f64);
        usage.read(|it| {
            it.host(&agent.agent)
                .map(|report| add_report(host, report, out))
        });
    }
}

fn add_report(host: (&str, &str), report: &HostUsage, out: &mut Exposition) {
    out.add(CPU_USED, &[host], cores(report.totals.used.cpu_milli));
    out.add(MEMORY_USED, &[host], report.totals.used.memory_bytes as f64);
    out.add(
        CLOCK_OFFSET,
        &[host],
        report.clock_offset_ms as f64 / 1000.0,
    );
    // Not by path, which anonymous callers must not read.
    for (disk, directory) in report.disks.iter().zip(["work", "data"]) {
        let labels = [host, ("directory", directory)];
        out.add(DISK_FREE, &labels, disk.free_bytes as f64);
        out.add(DISK_SIZE, &labels, disk.total_bytes as f64);
    }
    if let Some(expiry) = report.certificate_expiry {
        out.add(CERTIFICATE, &[("daemon", "agent"), host], seconds(expiry));
    }
}
