//! Peers that misbehave, hang or disconnect.

use super::*;

pub(super) fn welcome(term: u64) -> SchedulerMessage {
    SchedulerMessage::Welcome {
        term,
        read_policy: None,
        feature_level: aurora_base::version::feature_level(),
    }
}

/// A scheduler controlled by the test.
pub(super) struct Raw(pub(super) FrameReader, FrameWriter);

impl Raw {
    pub(super) async fn accept(listener: &TcpListener) -> Self {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut preamble = [0; 16];
        stream.read_exact(&mut preamble).await.unwrap();
        let limit = MESSAGE_BYTES_MAX;
        let accepted = frames::accept(
            stream,
            Protocol::Agent,
            false,
            &[key(1)],
            limit,
            TIMEOUT,
            || (),
        )
        .await;
        let Connection { reader, writer, .. } = accepted.unwrap();
        Self(reader, writer)
    }

    /// Receives the next message other than a heartbeat.
    pub(super) async fn receive(&mut self) -> Result<AgentMessage, ConnectionError> {
        loop {
            let bytes = soon("a message", self.0.receive()).await?;
            let message = AgentMessage::decode(&bytes).unwrap();
            if message != AgentMessage::Heartbeat {
                return Ok(message);
            }
        }
    }

    pub(super) async fn send(&mut self, message: SchedulerMessage) {
        self.1.send(&message.encode().unwrap()).await.unwrap();
    }
}

#[test]
fn order_with_lower_term_is_ignored_and_closes_connection() {
    rt::block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let disk = Arc::default();
        let agent = agent(&disk, config(&[listener.local_addr().unwrap()], 1));
        let mut scheduler = Raw::accept(&listener).await;
        assert!(
            matches!(scheduler.receive().await, Ok(AgentMessage::Hello(h)) if h.highest_term == 0)
        );
        scheduler.send(welcome(5)).await;
        assert!(matches!(
            scheduler.receive().await,
            Ok(AgentMessage::Tasks { last: true, .. })
        ));
        let launch = |term, n| SchedulerMessage::Order {
            term,
            order: Order::Launch {
                order: order(n),
                session: AgentSession(1),
            },
        };
        scheduler.send(launch(6, 0)).await;
        until("a higher term is stored and obeyed", || {
            disk.lock().unwrap().starts.len() == 1
        })
        .await;
        assert_eq!(disk.lock().unwrap().term, 6);
        // An order for a previous session is ignored, because a new one follows for this session.
        let mut late = launch(6, 2);
        if let SchedulerMessage::Order {
            order: Order::Launch { session, .. },
            ..
        } = &mut late
        {
            *session = AgentSession(0);
        }
        scheduler.send(late).await;
        scheduler.send(launch(5, 1)).await;
        while let Ok(message) = scheduler.receive().await {
            let is_late = matches!(&message, AgentMessage::Report(it) if it.task == task(2));
            assert!(!is_late, "{message:?}");
        }
        assert_eq!(disk.lock().unwrap().starts.len(), 1);
        // The agent reconnects with its highest term, and rejects a welcome from the deposed leader.
        let mut scheduler = Raw::accept(&listener).await;
        assert!(
            matches!(scheduler.receive().await, Ok(AgentMessage::Hello(h)) if h.highest_term == 6)
        );
        scheduler.send(welcome(5)).await;
        assert!(scheduler.receive().await.is_err());
        assert!(!agent.fake.disk().starts.contains_key(&task(1)));
    });
}

#[test]
fn wrong_key_is_rejected_and_correct_key_still_works() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        side.driver.lead(1);
        let stream = TcpStream::connect(side.address).await.unwrap();
        let dialed = frames::dial(stream, Protocol::Agent, &key(2), 100, TIMEOUT).await;
        assert!(matches!(
            dialed,
            Err(ConnectionError::Handshake(HandshakeError::WrongKey(
                KeyKind::Agent
            )))
        ));
        let _agent = agent(&Arc::default(), config(&[side.address], 1));
        side.up().await;
    });
}

#[test]
fn copy_of_connected_agent_is_rejected() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        side.driver.lead(1);
        let disk = Arc::default();
        let first = agent(&disk, config(&[side.address], 1));
        side.up().await;
        let mut copied = config(&[side.address], 2);
        copied.work_dir_identity = "elsewhere".to_owned();
        let _copy = agent(&Arc::default(), copied);
        assert!(
            rt::timeout(Duration::from_millis(200), side.events.recv())
                .await
                .is_err()
        );
        // The same work directory with a new session is a restart of the same agent.
        let _restarted = agent(&disk, config(&[side.address], 3));
        assert_eq!(side.up().await.0.session, AgentSession(3));
        drop(first);
    });
}

#[test]
fn agent_that_waits_for_queue_capacity_is_not_silent() {
    rt::block_on(async {
        let agent_timeout = Duration::from_millis(1_500);
        let side = side(EmbeddedOptions {
            agent_timeout,
            events: 1,
            ..EmbeddedOptions::default()
        })
        .await;
        side.driver.lead(1);
        let _first = agent(&Arc::default(), config(&[side.address], 1));
        let (offer, _) = side.up().await;
        side.launch(&offer, offer.session, 0);
        rt::sleep(agent_timeout).await;
        let mut copied = config(&[side.address], 2);
        copied.work_dir_identity = "elsewhere".to_owned();
        let copy = agent(&Arc::default(), copied);
        rt::sleep(agent_timeout / 2).await;
        assert_eq!(copy.status.scheduler(), None);
        assert_eq!(side.status().await.state, TaskState::Starting);
        assert_eq!(side.status().await.state, TaskState::Running);
    });
}

#[test]
fn agent_is_reported_down_unless_it_reconnects_in_time() {
    rt::block_on(async {
        let side = side(EmbeddedOptions {
            agent_timeout: Duration::from_millis(1_500),
            ..EmbeddedOptions::default()
        })
        .await;
        side.driver.lead(1);
        let disk = Arc::default();
        let first = agent(&disk, config(&[side.address], 1));
        side.up().await;
        drop(first);
        let second = agent(&disk, config(&[side.address], 2));
        assert_eq!(side.up().await.0.session, AgentSession(2));
        drop(second);
        let closed = soon("the disconnection", side.events.recv()).await;
        assert_eq!(
            closed,
            Ok(DriverEvent::AgentDisconnected(AgentId::new("a1")))
        );
        let down = DriverEvent::AgentDown {
            agent: AgentId::new("a1"),
            session: AgentSession(2),
        };
        assert_eq!(side.event().await, down);
        // An unresponsive agent with an open connection is also detected.
        let stream = TcpStream::connect(side.address).await.unwrap();
        let limit = MESSAGE_BYTES_MAX;
        let dialed = frames::dial(stream, Protocol::Agent, &key(1), limit, TIMEOUT).await;
        let mut mute = dialed.unwrap();
        let (fake, _reports) = Fake::new("a1", &disk);
        let hello = session::hello(&fake, &config(&[side.address], 3), &Default::default());
        let last = AgentMessage::Tasks {
            last: true,
            reports: Vec::new(),
        };
        for message in [AgentMessage::Hello(Box::new(hello)), last] {
            mute.writer.send(&message.encode().unwrap()).await.unwrap();
        }
        side.up().await;
        assert!(
            matches!(side.event().await, DriverEvent::AgentDown { session, .. } if session.0 == 3)
        );
    });
}

#[test]
fn burst_of_orders_is_delivered_on_one_connection() {
    rt::block_on(async {
        let side = side(EmbeddedOptions {
            orders: 8,
            ..EmbeddedOptions::default()
        })
        .await;
        side.driver.lead(1);
        let _agent = agent(&Arc::default(), quiet_config(&[side.address]));
        let (offer, _) = side.up().await;
        // Exceed the limit without giving the connection a chance to send.
        for n in 0..2_000 {
            side.launch(&offer, offer.session, n);
        }
        let mut started = BTreeSet::new();
        while started.len() < 2_000 {
            started.insert(side.status().await.task);
        }
    });
}

#[test]
fn agent_leaves_unresponsive_scheduler_after_timeout() {
    rt::block_on(async {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut impatient = config(&[listener.local_addr().unwrap()], 1);
        impatient.timing.dead_after = Duration::from_millis(150);
        let agent = agent(&Arc::default(), impatient);
        let mut mute = Raw::accept(&listener).await;
        mute.receive().await.unwrap();
        mute.send(welcome(1)).await;
        let mut next = soon("another attempt", Raw::accept(&listener)).await;
        assert!(matches!(next.receive().await, Ok(AgentMessage::Hello(_))));
        assert_eq!(agent.status.scheduler(), None);
    });
}

#[test]
fn malformed_messages_do_not_affect_other_agents() {
    rt::block_on(async {
        let side = side(EmbeddedOptions::default()).await;
        side.driver.lead(1);
        let _good = agent(&Arc::default(), config(&[side.address], 1));
        let (offer, _) = side.up().await;
        let (fake, _reports) = Fake::new("a2", &Arc::default());
        let hello = AgentMessage::Hello(Box::new(session::hello(
            &fake,
            &config(&[side.address], 2),
            &Default::default(),
        )));
        let last = AgentMessage::Tasks {
            last: true,
            reports: Vec::new(),
        };
        let words = [hello.encode().unwrap(), last.encode().unwrap()];
        let mut rng = Rng::from_seed(31);
        for _ in 0..150 {
            let stream = TcpStream::connect(side.address).await.unwrap();
            let limit = MESSAGE_BYTES_MAX;
            let dialed = frames::dial(stream, Protocol::Agent, &key(1), limit, TIMEOUT).await;
            let mut bad = dialed.unwrap();
            for word in &words {
                let mut word = word.clone();
                for _ in 0..rng.index(3) {
                    let at = rng.index(word.len());
                    word[at] = rng.next_u64() as u8;
                }
                // The driver may already have closed the connection.
                bad.writer.send(&word).await.ok();
            }
        }
        side.launch(&offer, offer.session, 0);
        loop {
            if let DriverEvent::Status { agent, report } = side.event().await {
                assert_eq!((agent, report.task), (offer.agent, task(0)));
                break;
            }
        }
    });
}
