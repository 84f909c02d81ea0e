use super::*;
use aurora_base::clock::Timestamp;
use aurora_base::rng::Rng;
use aurora_model::{
    AgentState, Capabilities, Container, ExecutorSetup, FetcherUri, JobKey, MilliCpus,
    ObserverPort, PortRange, TaskState,
};
use std::collections::{BTreeMap, BTreeSet};

fn resources() -> Resources {
    Resources {
        cpus: MilliCpus(1500),
        ram_mb: 128,
        disk_mb: 64,
        ports: 2,
        gpus: 0,
    }
}

fn report() -> TaskReport {
    TaskReport {
        task: TaskId::new("www-prod-web-0-x"),
        sequence: 3,
        state: TaskState::Failed,
        message: Some("exit status 1".to_owned()),
        at: Timestamp(1_700_000_000_000),
        exit: None,
        failed_process: None,
        is_unready: false,
        has_data: false,
        has_port_conflict: false,
        generations: Default::default(),
        backups: Default::default(),
        probe_result: None,
    }
}

fn agent_messages() -> Vec<AgentMessage> {
    vec![
        AgentMessage::Hello(Box::new(Hello {
            agent: AgentId::new("a1"),
            session: AgentSession(7),
            location: "boot/1".to_owned(),
            host: "h1".to_owned(),
            total: resources(),
            ports: Ports(vec![PortRange {
                first: 31000,
                last: 31001,
            }]),
            attributes: vec![Attribute {
                name: "rack".to_owned(),
                values: BTreeSet::from(["a".to_owned()]),
            }],
            highest_term: 9,
            profile: AgentProfile::default(),
            waits_for_leader: false,
            accepts_membership: false,
            reports_usage: false,
            public_addresses: Vec::new(),
        })),
        AgentMessage::Tasks {
            last: true,
            reports: vec![report()],
        },
        AgentMessage::Report(report()),
        AgentMessage::Heartbeat,
    ]
}

fn scheduler_messages() -> Vec<SchedulerMessage> {
    let task = TaskId::new("t-1");
    let ordered = |order| SchedulerMessage::Order { term: 300, order };
    let launch = LaunchOrder {
        task: task.clone(),
        job: JobKey::new("www", "prod", "web").unwrap(),
        instance: 4,
        executor: "AuroraExecutor".to_owned(),
        data: "{}".to_owned(),
        resources: resources(),
        ports: BTreeMap::from([("http".to_owned(), 31000)]),
        metadata: vec![("k".to_owned(), "v".to_owned())],
        container: Container::default(),
        is_revocable: false,
        feature_level: 1,
        setup: ExecutorSetup {
            flags: "--nosetuid".to_owned(),
            path: Some("/opt/wrap".to_owned()),
            resources: vec!["/opt/executor".to_owned()],
            mounts: Vec::new(),
        },
        uris: vec![FetcherUri {
            value: "/f.tar".to_owned(),
            extract: Some(true),
            cache: None,
            output_file: Some("g".to_owned()),
        }],
        existing_data: Default::default(),
        seed_task: None,
        round: None,
        data_claims: Default::default(),
        is_secondary: false,
        runtime: Default::default(),
        secret_values: Default::default(),
        named_secret_values: Default::default(),
        is_on_trial: false,
        is_outage: false,
        restarts_without_leader: false,
    };
    vec![
        SchedulerMessage::Welcome {
            term: 300,
            read_policy: None,
            feature_level: 0,
        },
        SchedulerMessage::Reject {
            leader: Some("h:8083".to_owned()),
            reason: "not leading".to_owned(),
        },
        ordered(Order::Launch {
            order: Box::new(launch),
            session: AgentSession(7),
        }),
        ordered(Order::Kill { task: task.clone() }),
        ordered(Order::Acknowledge {
            sequence: 3,
            task: task.clone(),
        }),
        ordered(Order::Reconcile {
            tasks: vec![task.clone(), task],
        }),
        SchedulerMessage::Heartbeat,
    ]
}

fn hello() -> Hello {
    let AgentMessage::Hello(hello) = agent_messages().remove(0) else {
        panic!("the first message is a hello");
    };
    *hello
}

fn round_trip(message: &AgentMessage) -> Result<AgentMessage, ProtoError> {
    AgentMessage::decode(&message.encode().unwrap())
}

/// Encodes the agent's sample messages, followed by the scheduler's.
fn encoded() -> Vec<Vec<u8>> {
    let agent = agent_messages().into_iter().map(|it| it.encode());
    let scheduler = scheduler_messages().into_iter().map(|it| it.encode());
    agent.chain(scheduler).map(Option::unwrap).collect()
}

#[test]
fn encoding_is_frozen() {
    let golden = include_str!("../../../../tests/fixtures/agent_proto_v2.hex");
    let lines: Vec<String> = encoded().iter().map(hex::encode).collect();
    assert_eq!(lines, golden.lines().collect::<Vec<_>>());
}

#[test]
fn messages_round_trip() {
    for message in agent_messages() {
        assert_eq!(round_trip(&message), Ok(message));
    }
    for message in scheduler_messages() {
        let bytes = message.encode().unwrap();
        assert_eq!(SchedulerMessage::decode(&bytes), Ok(message));
    }
}

#[test]
fn profile_round_trips() {
    let full = AgentState::DiskPressure("full".to_owned());
    for (state, observer) in [
        (AgentState::Ready, ObserverPort::At(1400)),
        (AgentState::Draining, ObserverPort::Disabled),
        (full, ObserverPort::Default),
    ] {
        let mut hello = hello();
        hello.profile = AgentProfile {
            capabilities: Capabilities::CONTAINERS,
            state,
            revocable: resources(),
            observer,
            ..AgentProfile::default()
        };
        let message = AgentMessage::Hello(Box::new(hello));
        assert_eq!(round_trip(&message), Ok(message));
    }
}

#[test]
fn truncated_or_extended_message_is_rejected() {
    for message in agent_messages() {
        let mut bytes = message.encode().unwrap();
        for cut in 0..bytes.len() {
            assert!(AgentMessage::decode(&bytes[..cut]).is_err());
        }
        bytes.push(0);
        let trailing = DecodeError::Invalid("trailing bytes");
        assert_eq!(AgentMessage::decode(&bytes), Err(trailing.into()));
    }
}

#[test]
fn mutated_input_never_panics_and_reencodes() {
    let mut rng = Rng::from_seed(21);
    let seeds = encoded();
    for _ in 0..60_000 {
        let mut bytes = seeds[rng.index(seeds.len())].clone();
        for _ in 0..=rng.index(4) {
            let at = rng.index(bytes.len());
            match rng.below(4) {
                0 => bytes[at] = rng.next_u64() as u8,
                1 => bytes.truncate(at + 1),
                2 => bytes.insert(at, 0xff),
                _ => bytes[at] ^= 1 << rng.below(8),
            }
        }
        if let Ok(message) = AgentMessage::decode(&bytes) {
            assert_eq!(round_trip(&message), Ok(message));
        }
        if let Ok(message) = SchedulerMessage::decode(&bytes) {
            let again = message.encode().unwrap();
            assert_eq!(SchedulerMessage::decode(&again), Ok(message));
        }
    }
}

#[test]
fn huge_length_prefix_does_not_allocate() {
    // `Tasks` with its length and the mask of `reports`, which claims 2^60 elements.
    let mut bytes = vec![VERSION, 3, 10, 2];
    bytes.extend([0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10]);
    assert!(matches!(
        AgentMessage::decode(&bytes),
        Err(ProtoError::Malformed(_))
    ));
}

#[test]
fn invalid_values_are_rejected() {
    let hello = |change: &dyn Fn(&mut Hello)| {
        let mut hello = Box::new(hello());
        change(&mut hello);
        round_trip(&AgentMessage::Hello(hello))
    };
    assert!(hello(&|_| ()).is_ok());
    let range = |first, last| PortRange { first, last };
    let bad: [&dyn Fn(&mut Hello); 7] = [
        &|h| h.agent = AgentId::new(""),
        &|h| h.host = "a\nb".to_owned(),
        &|h| h.total.ram_mb = -1,
        &|h| h.ports = Ports(vec![range(10, 20), range(20, 30)]),
        &|h| h.ports = Ports(vec![range(20, 10)]),
        &|h| h.attributes[0].values.clear(),
        &|h| h.location = "x".repeat(2000),
    ];
    for (n, change) in bad.iter().enumerate() {
        assert!(
            matches!(hello(change), Err(ProtoError::Invalid { .. })),
            "{n}"
        );
    }
}

#[test]
fn long_strings_are_truncated_at_char_boundary() {
    let long = TaskReport {
        message: Some("\u{e4}".repeat(TEXT_BYTES_MAX)),
        ..report()
    };
    let bytes = AgentMessage::Report(long).encode().unwrap();
    let Ok(AgentMessage::Report(read)) = AgentMessage::decode(&bytes) else {
        panic!("a report");
    };
    assert_eq!(read.message.unwrap().len(), TEXT_BYTES_MAX);
}
