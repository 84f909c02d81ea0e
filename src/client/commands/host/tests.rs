use super::*;
use aurora_thrift::api::{
    AgentConnection, AgentSummary, HostResources, MaintenanceMode, MemberSummary,
};

fn member(name: &str, role: MemberRole, is_reachable: bool) -> HostSummary {
    HostSummary {
        name: Some(name.to_owned()),
        member: Some(MemberSummary {
            address: Some(format!("{name}:8083")),
            role: Some(role),
            version: is_reachable.then(|| "0.4.0".to_owned()),
            is_reachable,
            lag: is_reachable.then_some(0),
            problem: None,
            ..MemberSummary::default()
        }),
        ..HostSummary::default()
    }
}

fn with_agent(host: HostSummary, version: Option<&str>, mode: MaintenanceMode) -> HostSummary {
    let resources = |cpus, ram_mb, disk_mb| HostResources {
        cpus,
        ram_mb,
        disk_mb,
    };
    let agent = AgentSummary {
        version: version.map(str::to_owned),
        connection: Some(version.map_or(AgentConnection::Disconnected, |_| {
            AgentConnection::Connected
        })),
        mode: Some(mode),
        used: Some(resources(0.5, 256, 64)),
        total: version.map(|_| resources(4.0, 8_192, 10_240)),
        tasks: 1,
        ..AgentSummary::default()
    };
    HostSummary {
        agent: Some(agent),
        ..host
    }
}

#[test]
fn table_merges_scheduler_and_agent() {
    use MaintenanceMode as Mode;
    use MemberRole::{Follower, Leader, Learner, Witness};
    let worker = HostSummary {
        name: Some("f".to_owned()),
        ..HostSummary::default()
    };
    let hosts = [
        with_agent(member("a", Leader, true), Some("0.4.0"), Mode::None),
        with_agent(member("b", Follower, false), None, Mode::Draining),
        with_agent(member("c", Follower, false), Some("0.4.0"), Mode::None),
        with_agent(member("d", Learner, true), Some("0.4.1"), Mode::Drained),
        member("e", Witness, true),
        with_agent(worker, None, Mode::None),
    ];
    let table = list::table(&hosts).join("\n");
    let words = |line: &str| line.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(
        table.lines().skip(1).map(words).collect::<Vec<_>>(),
        [
            "a leader 0.4.0 healthy 0 0.5/4 256MB/8GB 64MB/10GB 1",
            "b follower - dead, draining - 0.5/- 256MB/- 64MB/- 1",
            "c follower 0.4.0 scheduler down - 0.5/4 256MB/8GB 64MB/10GB 1",
            "d learner 0.4.0 (agent 0.4.1) drained 0 0.5/4 256MB/8GB 64MB/10GB 1",
            "e witness 0.4.0 healthy 0 - - - -",
            "f worker - dead - 0.5/- 256MB/- 64MB/- 1",
        ]
    );
}

#[test]
fn quorum_error_lists_unreachable_voters() {
    let found = ListHostsResult {
        hosts: vec![
            member("a", MemberRole::Follower, true),
            member("b", MemberRole::Follower, false),
            member("c", MemberRole::Witness, false),
            member("d", MemberRole::Learner, true),
        ],
        has_leader: false,
        quorum: 2,
    };
    let message = no_leader(&found).message;
    assert!(message.contains("1 of 3 voting members"), "{message}");
    assert!(message.contains("of b:8083, c:8083,"), "{message}");
}
