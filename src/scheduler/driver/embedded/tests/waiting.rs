//! Agents that wait for a new leader while the old one is unresponsive.

use super::hostile::{Raw, welcome};
use super::*;

/// Returns a configuration without effective timeouts, so that only messages cause state changes.
fn config_without_timeout(schedulers: &[SocketAddr]) -> SessionConfig {
    let mut config = config(schedulers, 1);
    config.timing.dead_after = TIMEOUT * 10;
    config
}

/// Acts as a leader that welcomes the agent and then stops responding.
async fn mute(listener: &TcpListener, term: u64) -> Raw {
    let mut leader = Raw::accept(listener).await;
    assert!(matches!(leader.receive().await, Ok(AgentMessage::Hello(_))));
    leader.send(welcome(term)).await;
    let tasks = leader.receive().await;
    assert!(matches!(tasks, Ok(AgentMessage::Tasks { last: true, .. })));
    leader
}

#[test]
fn new_leader_immediately_gets_agents_of_unresponsive_leader() {
    rt::block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let next = side(EmbeddedOptions::default()).await;
        let schedulers = [listener.local_addr().unwrap(), next.address];
        let disk = Arc::default();
        let agent = agent(&disk, config_without_timeout(&schedulers));
        let _silent = mute(&listener, 5).await;
        next.driver.lead(6);
        next.up().await;
        assert_eq!(disk.lock().unwrap().term, 6);
        until("the agent reports its leader", || {
            agent.status.scheduler() == Some(next.address.to_string())
        })
        .await;
    });
}

#[test]
fn agent_learns_each_leader_from_its_only_scheduler() {
    rt::block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (known, next) = (
            side(EmbeddedOptions::default()).await,
            side(EmbeddedOptions::default()).await,
        );
        let silent = listener.local_addr().unwrap().to_string();
        known.driver.set_leader(Some(silent));
        let _agent = agent(&Arc::default(), config_without_timeout(&[known.address]));
        let _silent = mute(&listener, 5).await;
        next.driver.lead(6);
        known.driver.set_leader(Some(next.address.to_string()));
        next.up().await;
        // The configured scheduler takes over.
        known.driver.lead(7);
        known.up().await;
    });
}

#[test]
fn leader_with_two_addresses_keeps_its_agent() {
    rt::block_on(async {
        let (side, other) = (
            side(EmbeddedOptions::default()).await,
            side(EmbeddedOptions::default()).await,
        );
        side.driver.lead(5);
        let disk = Arc::default();
        let _agent = agent(
            &disk,
            config_without_timeout(&[side.address, other.address]),
        );
        let (offer, _) = side.up().await;
        let alias = format!("localhost:{}", side.address.port());
        other.driver.set_leader(Some(alias));
        side.launch(&offer, offer.session, 0);
        // The agent is neither announced again nor lost.
        for state in [TaskState::Starting, TaskState::Running] {
            assert_eq!(side.status().await.state, state);
        }
    });
}

#[test]
fn agent_retries_schedulers_that_reject_and_disconnect() {
    rt::block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let _agent = agent(
            &Arc::default(),
            config_without_timeout(&[listener.local_addr().unwrap()]),
        );
        for _ in 0..3 {
            let mut old = Raw::accept(&listener).await;
            assert!(matches!(old.receive().await, Ok(AgentMessage::Hello(_))));
            let reason = "this scheduler is not the leader".to_owned();
            old.send(SchedulerMessage::Reject {
                leader: None,
                reason,
            })
            .await;
        }
        mute(&listener, 1).await;
    });
}

#[test]
fn agent_stays_connected_to_follower() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        side.driver.set_leader(Some("there:8083".to_owned()));
        let (fake, _reports) = Fake::new("a1", &Arc::default());
        let hello = session::hello(&fake, &config(&[side.address], 1), &Default::default());
        let receive = async |connection: &mut Connection| {
            let bytes = soon("an answer", connection.reader.receive()).await?;
            Ok::<_, ConnectionError>(SchedulerMessage::decode(&bytes).unwrap())
        };
        let stream = TcpStream::connect(side.address).await.unwrap();
        let dialed = frames::dial(stream, Protocol::Agent, &key(1), 1 << 20, TIMEOUT).await;
        let mut connection = dialed.unwrap();
        let hello = AgentMessage::Hello(Box::new(hello)).encode().unwrap();
        connection.writer.send(&hello).await.unwrap();
        let rejected = receive(&mut connection).await.unwrap();
        let SchedulerMessage::Reject { leader, .. } = rejected else {
            panic!("not refused: {rejected:?}");
        };
        assert_eq!(leader.as_deref(), Some("there:8083"));
        let beat = AgentMessage::Heartbeat.encode().unwrap();
        connection.writer.send(&beat).await.unwrap();
        let response = receive(&mut connection).await.unwrap();
        assert_eq!(response, SchedulerMessage::Heartbeat);
        side.driver.lead(3);
        let welcome = receive(&mut connection).await.unwrap();
        assert!(matches!(welcome, SchedulerMessage::Welcome { term: 3, .. }));
    });
}

#[test]
fn hundreds_of_agents_fail_over_together() {
    const AGENTS: usize = 400;
    rt::block_on(async {
        let options = EmbeddedOptions {
            // Far fewer than the number of simultaneous connections.
            events: 16,
            ..EmbeddedOptions::default()
        };
        let (old, new) = (side(options).await, side(options).await);
        old.driver.lead(5);
        let (_trigger, shutdown) = Shutdown::new();
        let agents: Vec<Fiber<()>> = (0..AGENTS)
            .map(|n| {
                let (fake, reports) = Fake::new(&format!("a{n}"), &Arc::default());
                let (config, status) = (
                    quiet_config(&[old.address, new.address]),
                    SessionStatus::default(),
                );
                let run = session::run(fake, reports, config, status, shutdown.clone());
                rt::spawn("agent", run)
            })
            .collect();
        let mut arrived = BTreeSet::new();
        while arrived.len() < AGENTS {
            arrived.insert(old.up().await.0.agent);
        }
        // The old leader is alive and unaware that it has been deposed.
        new.driver.lead(6);
        let mut arrived = BTreeSet::new();
        while arrived.len() < AGENTS {
            if let DriverEvent::AgentUp { offer, .. } = new.event().await {
                arrived.insert(offer.agent);
            }
        }
        drop(agents);
    });
}
