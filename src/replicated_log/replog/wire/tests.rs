use super::*;
use aurora_base::rng::Rng;
use aurora_paxos::{
    Ballot, Body, Configuration, Configured, Incarnation, Join, Member, Message, Position,
    ReplicaId, Run, Status, Value,
};
use std::sync::Arc;

const GOLDEN: &str = include_str!("../../../../tests/fixtures/replica_wire_v1.hex");

fn member(id: u64) -> Member {
    Member {
        id: ReplicaId(id),
        incarnation: Incarnation(3),
    }
}

fn ballot(round: u64) -> Ballot {
    Ballot {
        round,
        replica: ReplicaId(0x1234),
    }
}

fn configuration() -> Configuration {
    let slots = [(1, "a:1"), (2, "b:2"), (3, "")].map(|(id, address)| {
        let slot = aurora_paxos::MemberSlot {
            incarnation: Incarnation(id as u32),
            address: address.into(),
        };
        (ReplicaId(id), slot)
    });
    Configuration::majority(0xabcd, slots)
}

fn run(first: u64) -> Run {
    Run {
        ballot: ballot(7),
        first: Position(first),
        values: [
            Value::Nop,
            Value::Append(Arc::from(*b"bytes")),
            Value::Truncate { to: Position(4) },
            Value::Configure(Arc::new(configuration())),
        ]
        .into(),
    }
}

fn pulse() -> Keepalive {
    Keepalive {
        sequence: 300,
        promised: ballot(9),
        status: Status::Recovering,
        is_leading: true,
        first: Position(1),
        learned: Position(20),
        end: Position(21),
    }
}

fn bodies() -> Vec<Body> {
    let configuration = Arc::new(configuration());
    vec![
        Body::Accepted {
            first: Position(1),
            last: Position(2),
            learned: Position(300),
        },
        Body::CatchUp { from: Position(5) },
        Body::Form {
            configuration: Arc::clone(&configuration),
        },
        Body::Heartbeat {
            learned: Position(6),
            round: 7,
        },
        Body::Ignored {
            status: Status::Starting,
        },
        Body::Join(Join {
            address: "c:3".into(),
            feature_level: 1,
            learned: Position(8),
            needs_incarnation: true,
            nonce: u64::MAX,
            status: Status::Empty,
        }),
        Body::Learn {
            first_kept: Position(1),
            configured: Some(Configured {
                position: Position(2),
                configuration,
            }),
            runs: vec![run(1), run(9)],
        },
        Body::Prepare,
        Body::PreVote,
        Body::PreVoteReply {
            is_granted: true,
            promised: ballot(1),
        },
        Body::Progress {
            feature_level: 2,
            learned: Position(3),
            round: 4,
            status: Status::Voting,
        },
        Body::Promise {
            learned: Position(4),
            accepted: vec![run(5)],
        },
        Body::Reject {
            promised: ballot(2),
        },
        Body::TimeoutNow,
        Body::Welcome {
            incarnation: Incarnation(9),
            nonce: 10,
        },
        Body::Write {
            run: run(11),
            learned: Position(10),
        },
    ]
}

fn frames() -> Vec<Frame> {
    let hello = Hello {
        cluster: 0xabcd,
        is_formed: true,
        member: member(1),
        address: "a:1".into(),
        boot: 77,
        uptime_ms: 1000,
        peers: ["a:1".into(), "b:2".into()].into(),
        quorum: 2,
        feature_level: 1,
        slots: vec![MemberSlot {
            member: member(2),
            address: "b:2".into(),
        }],
        pulse: pulse(),
    };
    let mut frames = vec![
        Frame::Hello(hello),
        Frame::Pulse(pulse()),
        Frame::Rejected(Rejection::Duplicate),
        Frame::Rejected(Rejection::Foreign("foreign".to_owned())),
        Frame::Rejected(Rejection::RolledBack("old".to_owned())),
        Frame::Rejected(Rejection::Twice("twice".to_owned())),
        Frame::Rejected(Rejection::Yourself),
    ];
    frames.extend(bodies().into_iter().map(|body| {
        Frame::Message(Message {
            from: member(1),
            ballot: ballot(7),
            body,
        })
    }));
    frames
}

fn requests() -> Vec<Request> {
    vec![
        Request::Status,
        Request::Change(Change::Add {
            address: "d:4".to_owned(),
        }),
        Request::Change(Change::Remove {
            member: "d:4".to_owned(),
        }),
        Request::Change(Change::Replace {
            member: "c:3".to_owned(),
            address: "d:4".to_owned(),
        }),
        Request::Change(Change::Quorum { size: 3 }),
    ]
}

fn responses() -> Vec<Response> {
    let text = || "text".to_owned();
    vec![
        Response::Done { text: text() },
        Response::Failed { text: text() },
        Response::Later { text: text() },
        Response::Redirect {
            address: "a:1".to_owned(),
        },
        Response::Status(Box::new(StatusReport {
            cluster: 5,
            is_formed: true,
            quorum: 2,
            feature_level: 1,
            reporter: member(1),
            members: vec![MemberStatus {
                member: member(2),
                address: "b:2".to_owned(),
                role: Role::Learner,
                status: Some(Status::Voting),
                promised: ballot(1),
                first: Position(1),
                learned: Position(2),
                end: Position(3),
                silent_ms: 4,
                is_connected: false,
            }],
        })),
    ]
}

fn all_bytes() -> Vec<Vec<u8>> {
    let mut all: Vec<Vec<u8>> = frames().iter().map(Frame::encode).collect();
    all.extend(requests().iter().map(Request::encode));
    all.extend(responses().iter().map(Response::encode));
    all
}

#[test]
fn frames_round_trip() {
    for frame in frames() {
        assert_eq!(Frame::decode(&frame.encode()), Ok(frame));
    }
    for request in requests() {
        assert_eq!(Request::decode(&request.encode()), Ok(request));
    }
    for reply in responses() {
        assert_eq!(Response::decode(&reply.encode()), Ok(reply));
    }
}

/// Must never change; add a new version instead.
#[test]
fn version_1_encoding_is_stable() {
    let hex = |bytes: &[u8]| -> String { bytes.iter().map(|b| format!("{b:02x}")).collect() };
    let lines: Vec<String> = all_bytes().iter().map(|bytes| hex(bytes)).collect();
    let golden: Vec<&str> = GOLDEN.lines().filter(|l| !l.starts_with('#')).collect();
    assert!(lines == golden, "now:\n{}", lines.join("\n"));
}

#[test]
fn frames_of_feature_level_4_are_frozen() {
    let profile = Frame::Profile(Profile {
        cluster: 7,
        version: "0.4".into(),
        is_witness: true,
        removals: [(member(2).id, Position(9))].into_iter().collect(),
    });
    let id = u8::try_from(member(2).id.0).unwrap();
    assert_eq!(
        profile.encode(),
        [0, 4, 7, 3, b'0', b'.', b'4', 1, 1, id, 9]
    );
    let Frame::Hello(hello) = frames().remove(0) else {
        panic!("the first frame is a greeting");
    };
    let greeting = Frame::Hello(hello.clone()).encode();
    let claim = Frame::Claim(Claim {
        hello,
        has_jobs: Some(false),
        is_joiner: true,
    });
    assert_eq!(
        claim.encode(),
        [&[0, 5], &greeting[2..], &[1, 0, 1]].concat()
    );
    for frame in [profile, claim] {
        assert_eq!(Frame::decode(&frame.encode()), Ok(frame));
    }
}

#[test]
fn settings_frame_is_frozen() {
    let frame = Frame::Settings(Arc::new(SchedulerSettings {
        own_flags: Default::default(),
        url: "u".into(),
        flags: [("f".into(), "v".into())].into(),
    }));
    assert_eq!(frame.encode(), [0, 7, 1, b'u', 1, 1, b'f', 1, b'v']);
    assert_eq!(Frame::decode(&frame.encode()), Ok(frame));
}

#[test]
fn settings_frame_with_own_flags_is_frozen() {
    let frame = Frame::Settings(Arc::new(SchedulerSettings {
        url: "u".into(),
        flags: Default::default(),
        own_flags: [("f".into(), "v".into())].into(),
    }));
    assert_eq!(frame.encode(), [0, 8, 1, b'u', 0, 1, 1, b'f', 1, b'v']);
    assert_eq!(Frame::decode(&frame.encode()), Ok(frame));
}

#[test]
fn invalid_frames_are_rejected() {
    let mut newer = Frame::Pulse(pulse()).encode();
    newer[0] = 1;
    assert_eq!(Frame::decode(&newer), Err(WireError::Newer { version: 2 }));
    let mut long = Frame::Pulse(pulse()).encode();
    long.push(0);
    let error = Frame::decode(&long).unwrap_err().to_string();
    assert!(error.contains("trailing data at byte"), "{error}");
    let write = |run: Run| {
        let body = Body::Write {
            run,
            learned: Position(1),
        };
        Frame::Message(Message {
            from: member(1),
            ballot: ballot(7),
            body,
        })
        .encode()
    };
    let mut many = run(1);
    many.values = vec![Value::Nop; Run::VALUES_MAX + 1].into();
    assert!(Frame::decode(&write(many.clone())).is_err());
    many.values = vec![Value::Nop; Run::VALUES_MAX].into();
    assert!(Frame::decode(&write(many)).is_ok());
    let mut none = run(1);
    none.values = Vec::new().into();
    assert!(Frame::decode(&write(none)).is_err());
    assert!(Frame::decode(&write(run(0))).is_err());
    assert!(Frame::decode(&write(run(u64::MAX - 1))).is_err());
    let mut unsound = configuration();
    unsound.quorum = 1;
    let mut with = run(1);
    with.values = [Value::Configure(Arc::new(unsound))].into();
    assert!(Frame::decode(&write(with)).is_err());
}

/// The number of runs that are small on the wire but large in memory is bounded.
#[test]
fn frame_memory_is_proportional_to_its_size() {
    let nops = Run {
        ballot: Ballot::ZERO,
        first: Position(1),
        values: vec![Value::Nop; Run::VALUES_MAX].into(),
    };
    let promise = |count: usize| {
        Frame::Message(Message {
            from: member(1),
            ballot: ballot(7),
            body: Body::Promise {
                learned: Position(0),
                accepted: vec![nops.clone(); count],
            },
        })
        .encode()
    };
    assert!(Frame::decode(&promise(64)).is_ok());
    assert!(Frame::decode(&promise(1000)).is_err());
}

fn decode_all(bytes: &[u8]) {
    // Anything that decodes must round-trip.
    if let Ok(frame) = Frame::decode(bytes) {
        assert_eq!(Frame::decode(&frame.encode()), Ok(frame));
    }
    if let Ok(request) = Request::decode(bytes) {
        assert_eq!(Request::decode(&request.encode()), Ok(request));
    }
    if let Ok(reply) = Response::decode(bytes) {
        assert_eq!(Response::decode(&reply.encode()), Ok(reply));
    }
}

#[test]
fn no_truncated_or_mutated_frame_panics() {
    let mut rng = Rng::from_seed(11);
    for bytes in all_bytes() {
        for cut in 0..bytes.len() {
            decode_all(&bytes[..cut]);
        }
        for at in 0..bytes.len() {
            for bit in 0..8 {
                let mut bad = bytes.clone();
                bad[at] ^= 1 << bit;
                decode_all(&bad);
            }
        }
        for _ in 0..300 {
            let mut bad = bytes.clone();
            for _ in 0..=rng.below(4) {
                let at = rng.index(bad.len());
                match rng.below(4) {
                    0 => bad[at] = rng.next_u64() as u8,
                    1 => bad[at] = 0xff,
                    2 => bad.insert(at, rng.next_u64() as u8),
                    _ if bad.len() > 1 => drop(bad.remove(at)),
                    _ => {}
                }
            }
            decode_all(&bad);
        }
    }
    for _ in 0..2000 {
        let noise: Vec<u8> = (0..rng.below(64)).map(|_| rng.next_u64() as u8).collect();
        decode_all(&noise);
    }
}

#[test]
fn unchanged_is_encoded_as_in_version_1() {
    let unchanged = Response::Unchanged {
        text: "a".to_owned(),
    };
    let old = Response::Done {
        text: "nothing to change: a".to_owned(),
    };
    assert_eq!(unchanged.encode(), old.encode());
    assert_eq!(Response::decode(&old.encode()), Ok(unchanged));
}
