//! Authenticated peers and operators that send arbitrary data must not crash or stall a replica.

use super::ensemble::{Node, addresses, append, formed, key, stop, until_all_have};
use crate::wire::{CONTROL_BYTES_MAX, FRAME_BYTES_MAX, Frame, Hello, Keepalive};
use aurora_base::rng::Rng;
use aurora_net::Protocol;
use aurora_net::frames;
use aurora_net::rt;
use aurora_paxos::{Ballot, Body, Member, Message, Position, ReplicaId, Run, Value};
use smol::net::TcpStream;
use std::sync::Arc;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);

fn member(id: u64) -> Member {
    Member {
        id: ReplicaId(id),
        ..Member::default()
    }
}

fn hello(cluster: u128, from: Member, rng: &mut Rng) -> Hello {
    Hello {
        cluster,
        is_formed: true,
        member: from,
        address: "127.0.0.1:1".into(),
        boot: rng.next_u64(),
        uptime_ms: rng.next_u64(),
        peers: (0..9).map(|n| Arc::from(format!("nowhere{n}:1"))).collect(),
        quorum: u32::MAX,
        feature_level: u32::MAX,
        slots: Vec::new(),
        pulse: Keepalive {
            sequence: u64::MAX,
            promised: Ballot {
                round: u64::MAX,
                replica: from.id,
            },
            status: aurora_paxos::Status::Voting,
            is_leading: true,
            first: Position(u64::MAX),
            learned: Position(0),
            end: Position(7),
        },
    }
}

/// Returns invalid messages from a non-member.
fn messages(from: Member) -> Vec<Frame> {
    let run = |first: u64| Run {
        ballot: Ballot {
            round: u64::MAX,
            replica: from.id,
        },
        first: Position(first),
        values: [Value::Truncate {
            to: Position(u64::MAX),
        }]
        .into(),
    };
    let bodies = [
        Body::Heartbeat {
            learned: Position(u64::MAX),
            round: u64::MAX,
        },
        Body::Learn {
            first_kept: Position(u64::MAX),
            configured: None,
            runs: vec![run(u64::MAX - 2)],
        },
        Body::Accepted {
            first: Position(0),
            last: Position(u64::MAX),
            learned: Position(u64::MAX),
        },
        Body::CatchUp {
            from: Position(u64::MAX),
        },
        Body::Promise {
            learned: Position(u64::MAX),
            accepted: vec![run(1)],
        },
    ];
    let frames = bodies.into_iter().map(|body| {
        Frame::Message(Message {
            from,
            ballot: Ballot::ZERO,
            body,
        })
    });
    frames.collect()
}

/// Sends the frames on one connection, reads any response, and disconnects.
async fn send_frames(address: &str, protocol: Protocol, limit: usize, payloads: &[Vec<u8>]) {
    let stream = TcpStream::connect(address).await.unwrap();
    let connection = frames::dial(stream, protocol, &key(1), limit, TIMEOUT).await;
    let mut connection = connection.unwrap();
    for bytes in payloads {
        // The replica closes the connection on a frame that it cannot decode.
        if connection.writer.send(bytes).await.is_err() {
            return;
        }
    }
    let reply = rt::timeout(Duration::from_millis(20), connection.reader.receive()).await;
    drop(reply);
}

#[test]
fn replica_survives_arbitrary_peer_and_control_messages() {
    let mut rng = Rng::from_seed(12);
    rt::block_on(async {
        let mut nodes: Vec<Node> = formed(3).await;
        append(&mut nodes, "before").await;
        let targets = addresses(&nodes);
        let report = nodes[0].log().ensemble();
        let cluster = report.cluster;
        for round in 0..30_u64 {
            let target = &targets[rng.index(targets.len())];
            let unknown = member(1_000 + round);
            let greeting = Frame::Hello(hello(cluster, unknown, &mut rng)).encode();
            let noise: Vec<u8> = (0..rng.below(400)).map(|_| rng.next_u64() as u8).collect();
            let mut payloads = vec![greeting.clone()];
            payloads.extend(messages(unknown).iter().map(Frame::encode));
            payloads.push(noise.clone());
            send_frames(target, Protocol::Replica, FRAME_BYTES_MAX, &payloads).await;
            let mut bent = greeting;
            let at = rng.index(bent.len());
            bent[at] ^= 1 << rng.index(8);
            send_frames(
                target,
                Protocol::Replica,
                FRAME_BYTES_MAX,
                &[bent, noise.clone()],
            )
            .await;
            let control = [noise, vec![0; 9]];
            send_frames(target, Protocol::Control, CONTROL_BYTES_MAX, &control).await;
        }
        append(&mut nodes, "after").await;
        until_all_have(&mut nodes, "after").await;
        assert!(nodes.iter().all(|node| node.ended.is_none()));
        stop(&mut nodes).await;
    });
}
