//! Hosts: the arguments and results of `listHosts` and `removeHost`.

use super::{JobKey, MaintenanceMode};
use crate::describe::{thrift_enum, thrift_struct};

thrift_enum! {
    /// The role of a member of the log.
    MemberRole {
        Leader "LEADER" = 1,
        Follower "FOLLOWER" = 2,
        Learner "LEARNER" = 3,
        Witness "WITNESS" = 4,
    }

    /// The connection of an agent to the leader. It is `UNKNOWN` without a leader, and shortly after a failover.
    AgentConnection {
        Connected "CONNECTED" = 1,
        Disconnected "DISCONNECTED" = 2,
        Unknown "UNKNOWN" = 3,
    }

    /// The condition that an instance on a draining or drained host is waiting for.
    DrainWait {
        // The task is still on the host.
        Sla "SLA" = 1,
        Turn "TURN" = 2,
        Stopping "STOPPING" = 3,
        Agent "AGENT" = 4,
        // The task has been stopped, and its replacement is not running yet.
        Starting "STARTING" = 5,
        Placement "PLACEMENT" = 6,
        Data "DATA" = 7,
        // The task stays on the host until others have its build.
        Build "BUILD" = 8,
        // The task stays on the host while others check whether they can start it, or because none can.
        Probe "PROBE" = 9,
        Blocked "BLOCKED" = 10,
    }
}

thrift_struct! {
    /// The scheduler or witness of a host. `lag` counts log entries.
    MemberSummary {
        1 address "address": opt String,
        2 role "role": opt MemberRole,
        3 version "version": opt String,
        4 is_reachable "isReachable": plain bool,
        5 lag "lag": opt i64,
        // The reason why a learner cannot vote.
        6 problem "problem": opt String,
        // The address of a renamed scheduler, and the reason why the cluster has not adopted it.
        7 new_address "newAddress": opt String,
        8 address_problem "addressProblem": opt String,
    }

    /// An amount of CPU, RAM and disk.
    HostResources {
        1 cpus "cpus": plain f64,
        2 ram_mb "ramMb": plain i64,
        3 disk_mb "diskMb": plain i64,
    }

    /// The agent of a host. `version` and `total` are known once it has connected to this leader.
    AgentSummary {
        1 id "id": opt String,
        2 version "version": opt String,
        3 connection "connection": opt AgentConnection,
        4 mode "mode": opt MaintenanceMode,
        // The reason why the agent itself accepts no tasks.
        5 problem "problem": opt String,
        6 used "used": opt HostResources,
        7 total "total": opt HostResources,
        8 tasks "tasks": plain i32,
        9 work_dir "workDir": opt String,
    }

    /// An instance that a drain has not finished moving.
    DrainingInstance {
        1 job "job": opt JobKey,
        2 instance "instance": plain i32,
        3 waits_for "waitsFor": opt DrainWait,
        4 pending_reason "pendingReason": opt String,
    }

    /// A host with a member of the log, an agent, or both.
    HostSummary {
        1 name "name": opt String,
        2 member "member": opt MemberSummary,
        3 agent "agent": opt AgentSummary,
        // Set only if the request names this host.
        4 draining "draining": list DrainingInstance,
    }

    /// The arguments of `listHosts`: an optional host name or member address.
    ListHosts {
        1 host "host": opt String,
    }

    /// Hosts, ordered by name. Without a leader, this is the responding scheduler's last known state.
    ListHostsResult {
        1 hosts "hosts": list HostSummary,
        2 has_leader "hasLeader": plain bool,
        3 quorum "quorum": plain i32,
    }

    /// The arguments of `removeHost`.
    RemoveHost {
        1 host "host": opt String,
        2 forget_data "forgetData": plain bool,
        // Instead of removing one host, forgets the hosts that did not return after a restore, and keeps the pins of
        // their data.
        3 is_after_restore "isAfterRestore": opt bool,
        4 lost_hosts "lostHosts": set String,
    }

    /// The arguments of `verifyKey`: the fingerprint of a copy of the replica key.
    VerifyKey {
        1 fingerprint "fingerprint": opt String,
    }
}

impl HostSummary {
    /// Whether none of the host's daemons is reachable.
    pub fn is_dead(&self) -> bool {
        let connection = self.agent.as_ref().and_then(|it| it.connection);
        !self.member.as_ref().is_some_and(|it| it.is_reachable)
            && connection.is_none_or(|it| it == AgentConnection::Disconnected)
    }
}
