//! Tests of the event loop with an in-memory log and a recording driver.

mod agents_key;

use super::*;
use crate::handle::Submission;
use aurora_base::version;
use aurora_engine::command::Command;
use aurora_engine::view::OUTDATED;
use aurora_model::{AgentId, JobConfiguration, JobKey, ScheduleStatus, TaskState};
use aurora_protocol::driver::DriverCommand;
use aurora_replog::ReplicaStatus;
use aurora_storage::Op;
use aurora_storage::ReplyCode;
use aurora_storage::stored::{Record, encode};
use aurora_testkit::{agents, tasks};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

/// A log that immediately learns entries appended under its ballot.
struct MemoryLog {
    events: Sender<LogEvent>,
    position: Mutex<u64>,
    ballot: Ballot,
    /// Notified of each append attempt.
    appended: Sender<()>,
    /// The rest of the ensemble, if there is one.
    others: Arc<Mutex<Option<Others>>>,
    /// Notified of each requested read round.
    rounds: Sender<(Ballot, u64)>,
    /// Number of handover requests.
    handovers: Arc<AtomicU32>,
    level: Arc<AtomicU32>,
    stands_aside: Arc<AtomicBool>,
}

#[derive(Clone, Copy, Default)]
struct Others {
    /// The ballot round of the leader that the log presumes alive.
    leader: Option<u64>,
    /// Whether another member is ready to lead.
    take_over: bool,
}

/// The round of a term whose log has closed.
const CLOSED: u64 = 9;

impl LogPort for MemoryLog {
    async fn append(
        &self,
        ballot: Ballot,
        ticket: u64,
        payload: Vec<u8>,
    ) -> Result<(), AppendError> {
        self.appended.send(()).await.unwrap();
        // A term's first entry, which announces the leader, always succeeds.
        if ballot != self.ballot && *self.position.lock().unwrap() > 0 {
            return match ballot.round {
                CLOSED => Err(AppendError::Closed),
                _ => Err(AppendError::NotCoordinator),
            };
        }
        let position = {
            let mut position = self.position.lock().unwrap();
            *position += 1;
            Position(*position)
        };
        let event = LogEvent::Learned {
            position,
            ballot,
            ticket: Some(ticket),
            payload: payload.into(),
        };
        self.events
            .send(event)
            .await
            .map_err(|_| AppendError::Closed)
    }

    async fn truncate(&self, _: Ballot, _: Position) -> Result<(), AppendError> {
        Ok(())
    }

    async fn read(&self, ballot: Ballot, token: u64) -> Result<(), AppendError> {
        self.rounds.send((ballot, token)).await.unwrap();
        Ok(())
    }

    fn feature_level(&self) -> u32 {
        self.level.load(Ordering::Relaxed)
    }

    fn is_alone(&self) -> bool {
        self.others.lock().unwrap().is_none()
    }

    fn leader(&self) -> Option<u64> {
        self.others
            .lock()
            .unwrap()
            .as_ref()
            .and_then(|it| it.leader)
    }

    fn stand_aside(&self, stands_aside: bool) {
        self.stands_aside.store(stands_aside, Ordering::Relaxed);
    }

    async fn hand_over(&self) -> bool {
        self.handovers.fetch_add(1, Ordering::Relaxed);
        let others = self.others.lock().unwrap();
        others.as_ref().is_some_and(|it| it.take_over)
    }
}

struct FakeDriver {
    commands: Sender<DriverCommand>,
    terms: Sender<Option<u64>>,
    leader: Arc<Mutex<Option<String>>>,
}

impl Driver for FakeDriver {
    fn command(&self, command: DriverCommand) {
        self.commands.try_send(command).unwrap();
    }

    fn lead(&self, term: u64) {
        self.terms.try_send(Some(term)).unwrap();
    }

    fn set_leader(&self, leader: Option<String>) {
        *self.leader.lock().unwrap() = leader;
    }

    fn step_down(&self) {
        self.terms.try_send(None).unwrap();
    }
}

struct Harness {
    handle: Handle,
    fiber: Fiber<Result<(), RunError>>,
    log: Sender<LogEvent>,
    driver: Sender<DriverEvent>,
    orders: Receiver<DriverCommand>,
    terms: Receiver<Option<u64>>,
    stop: rt::ShutdownTrigger,
    ballot: Ballot,
    appended: Receiver<()>,
    others: Arc<Mutex<Option<Others>>>,
    rounds: Receiver<(Ballot, u64)>,
    leader: Arc<Mutex<Option<String>>>,
    handovers: Arc<AtomicU32>,
    level: Arc<AtomicU32>,
    stands_aside: Arc<AtomicBool>,
}

fn bench() -> Harness {
    bench_for(Duration::from_secs(3_600))
}

fn bench_for(max_leading: Duration) -> Harness {
    bench_with(max_leading, None)
}

fn bench_with(max_leading: Duration, agents_key: Option<AgentsKey>) -> Harness {
    let (rounds_in, rounds) = bounded(100);
    let others = Arc::default();
    let handovers = Arc::default();
    let stands_aside = Arc::default();
    let level = Arc::new(AtomicU32::new(version::FEATURE_LEVEL_FLOOR));
    let leader = Arc::default();
    let (log, log_events) = bounded(1_000);
    let (driver, driver_events) = bounded(1_000);
    let (commands, orders) = bounded(1_000);
    let (terms_in, terms) = bounded(10);
    let (stop, shutdown) = Shutdown::new();
    let (tell, appended) = bounded(1_000);
    let ballot = Ballot {
        round: 7,
        ..Ballot::ZERO
    };
    let port = MemoryLog {
        events: log.clone(),
        position: Mutex::new(0),
        ballot,
        appended: tell,
        others: Arc::clone(&others),
        rounds: rounds_in,
        handovers: Arc::clone(&handovers),
        level: Arc::clone(&level),
        stands_aside: Arc::clone(&stands_aside),
    };
    let fake = Arc::new(FakeDriver {
        commands,
        terms: terms_in,
        leader: Arc::clone(&leader),
    });
    let options = Options {
        engine: EngineOptions::default(),
        queue: 16,
        address: "here:8081".into(),
        agents_address: "here:8083".into(),
        agents_key,
        keys: None,
        max_leading,
        awaits_master: None,
        coordinators: None,
        settings: None,
    };
    let (handle, fiber) = start_on(
        options,
        port,
        log_events,
        fake,
        driver_events.into(),
        shutdown,
    );
    Harness {
        handle,
        fiber,
        log,
        driver,
        orders,
        terms,
        stop,
        ballot,
        appended,
        others,
        rounds,
        leader,
        handovers,
        level,
        stands_aside,
    }
}

async fn soon<T>(future: impl Future<Output = T>) -> T {
    rt::timeout(Duration::from_secs(10), future)
        .await
        .expect("the condition holds before the timeout")
}

/// Waits until the view satisfies `what`.
async fn until(handle: &Handle, what: impl Fn(&aurora_engine::view::View) -> bool) {
    soon(async {
        while !what(&handle.view()) {
            rt::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}

fn job(name: &str) -> Command {
    let key = JobKey::new("role", "prod", name).unwrap();
    let config = tasks::minimal_config(key.clone());
    Command::CreateJob {
        job: JobConfiguration {
            key,
            owner: None,
            cron_schedule: None,
            cron_collision_policy: Default::default(),
            task: Arc::new(config),
            instance_count: 1,
            cron_timezone: None,
        },
        user: "u".into(),
    }
}

#[test]
fn leadership_is_published_before_the_first_reply() {
    rt::block_on(async {
        let bench = bench();
        let handle = &bench.handle;
        let ballot = bench.ballot;
        // The view was just published, and is normally rebuilt only periodically.
        bench.log.send(LogEvent::Leading { ballot }).await.unwrap();
        assert_eq!(soon(bench.terms.recv()).await, Ok(Some(7)));
        let reply = loop {
            match soon(handle.submit(None, job("j"))).await {
                Err(SubmitError::NotReady) => rt::sleep(Duration::from_millis(1)).await,
                responded => break responded.unwrap(),
            }
        };
        assert_eq!(reply.code, ReplyCode::Ok);
        assert_eq!(handle.view().lifecycle, Lifecycle::Active);
        assert_eq!(handle.view().leader.as_deref(), Some("here:8081"));

        bench
            .log
            .send(LogEvent::Discarded { ballot })
            .await
            .unwrap();
        assert_eq!(soon(bench.terms.recv()).await, Ok(None));
        until(handle, |v| v.lifecycle == Lifecycle::StoragePrepared).await;
    });
}

#[test]
fn command_requires_leadership_and_launches_through_the_driver() {
    rt::block_on(async {
        let bench = bench();
        let handle = &bench.handle;
        bench
            .log
            .send(LogEvent::Status(ReplicaStatus::Empty))
            .await
            .unwrap();
        until(handle, |v| {
            v.lifecycle == Lifecycle::StoragePrepared && v.replica == "EMPTY"
        })
        .await;
        assert_eq!(
            handle.submit(None, job("j")).await,
            Err(SubmitError::NotReady)
        );
        assert_eq!(handle.read().await.err(), Some(NotReady));

        let ballot = bench.ballot;
        bench.log.send(LogEvent::Leading { ballot }).await.unwrap();
        until(handle, |v| v.lifecycle == Lifecycle::Active).await;
        assert_eq!(soon(bench.terms.recv()).await, Ok(Some(7)));
        assert_eq!(handle.view().leader.as_deref(), Some("here:8081"));

        let reply = soon(handle.submit(None, job("j"))).await.unwrap();
        assert_eq!(reply.code, ReplyCode::Ok);
        let tables = handle.read().await.unwrap();
        let task = tables.tasks().next().unwrap().id.clone();
        let offer = agents::offer(AgentId::new("a"), "h");
        let up = DriverEvent::AgentUp {
            offer,
            tasks: Vec::new(),
        };
        bench.driver.send(up).await.unwrap();
        let order = soon(bench.orders.recv()).await.unwrap();
        assert!(matches!(order, DriverCommand::Launch { ref order, .. } if order.task == task));
        let report = tasks::report(task.clone(), 1, TaskState::Running, clock::wall());
        let agent = AgentId::new("a");
        bench
            .driver
            .send(DriverEvent::Status { agent, report })
            .await
            .unwrap();
        let order = soon(bench.orders.recv()).await.unwrap();
        assert!(
            matches!(&order, DriverCommand::Acknowledge { reports, .. } if reports[0].1 == 1),
            "{order:?}"
        );
        assert_eq!(handle.tables().count(ScheduleStatus::Running), 1);

        bench.stop.fire();
        soon(bench.fiber.join()).await.unwrap();
        assert_eq!(bench.handle.view().lifecycle, Lifecycle::Dead);
        assert_eq!(
            bench.handle.submit(None, job("k")).await,
            Err(SubmitError::NotReady)
        );
        assert_eq!(soon(bench.terms.recv()).await, Ok(None));
    });
}

#[test]
fn rejected_entry_ends_the_term_with_unknown_outcome() {
    rt::block_on(async {
        let bench = bench();
        let ballot = Ballot {
            round: 8,
            ..Ballot::ZERO
        };
        bench.log.send(LogEvent::Leading { ballot }).await.unwrap();
        until(&bench.handle, |v| v.lifecycle == Lifecycle::Active).await;
        let reply = soon(bench.handle.submit(None, job("j"))).await;
        assert_eq!(reply, Err(SubmitError::Unknown));
        until(&bench.handle, |v| v.lifecycle == Lifecycle::StoragePrepared).await;
        assert_eq!(bench.handle.tables().task_count(), 0);
    });
}

#[test]
fn log_failure_stops_the_scheduler() {
    rt::block_on(async {
        let bench = bench();
        let reason = "no space".to_owned();
        bench.log.send(LogEvent::Poisoned { reason }).await.unwrap();
        let ended = soon(bench.fiber.join()).await;
        assert!(matches!(ended, Err(RunError::Poisoned(_))), "{ended:?}");
    });
}

#[test]
fn idle_loop_keeps_running() {
    rt::block_on(async {
        let bench = bench();
        let first = bench.handle.last_turn();
        soon(async {
            while bench.handle.last_turn() <= first {
                rt::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    });
}

#[test]
fn disk_failure_is_reported_instead_of_the_closed_log() {
    rt::block_on(async {
        let (bench, closed) = (
            bench(),
            Ballot {
                round: CLOSED,
                ..Ballot::ZERO
            },
        );
        bench
            .log
            .send(LogEvent::Leading { ballot: closed })
            .await
            .unwrap();
        until(&bench.handle, |v| v.lifecycle == Lifecycle::Active).await;
        let handle = bench.handle.clone();
        let handovers = rt::spawn(
            "command",
            async move { handle.submit(None, job("j")).await },
        );
        soon(bench.appended.recv()).await.unwrap();
        soon(bench.appended.recv()).await.unwrap();
        let reason = "no space".to_owned();
        bench.log.send(LogEvent::Poisoned { reason }).await.unwrap();
        let ended = soon(bench.fiber.join()).await;
        assert!(matches!(ended, Err(RunError::Poisoned(_))), "{ended:?}");
        assert_eq!(soon(handovers.join()).await, Err(SubmitError::Unknown));
    });
}

#[test]
fn queued_requests_are_rejected_on_shutdown() {
    rt::block_on(async {
        for _ in 0..50 {
            let bench = bench();
            // Simulate a submission just before shutdown. It usually arrives while the loop is exiting.
            let (reply, response) = bounded(1);
            let submission = Submission {
                request: None,
                command: job("late"),
                at: clock::now(),
                reply,
            };
            bench.stop.fire();
            let (reader, tables) = bounded(1);
            let taken = bench.handle.force(submission);
            let read = bench.handle.force_read(reader);
            soon(bench.fiber.join()).await.unwrap();
            if taken {
                assert_eq!(soon(response.recv()).await, Ok(Err(SubmitError::NotReady)));
            }
            if read {
                assert_eq!(soon(tables.recv()).await.unwrap().err(), Some(NotReady));
            }
        }
    });
}

/// An entry in which another scheduler announces its leadership.
fn announcement(term: u64, version: u64) -> LogEvent {
    let leader = Leader {
        term,
        http: format!("there{term}:8081"),
        agents: format!("there{term}:8083"),
    };
    let record = Record::Ops {
        term,
        version,
        ops: vec![Op::SetLeader(leader)],
    };
    LogEvent::Learned {
        position: Position(version),
        ballot: Ballot::ZERO,
        ticket: None,
        payload: encode(&record, version::FEATURE_LEVEL_FLOOR).into(),
    }
}

#[test]
fn follower_reports_leader_while_it_is_presumed_alive() {
    rt::block_on(async {
        let bench = bench();
        let set = |leader| {
            *bench.others.lock().unwrap() = Some(Others {
                leader,
                ..Others::default()
            });
        };
        set(Some(4));
        bench.log.send(announcement(3, 1)).await.unwrap();
        bench.log.send(announcement(4, 2)).await.unwrap();
        let handle = &bench.handle;
        until(handle, |v| v.leader.as_deref() == Some("there4:8081")).await;
        assert_eq!(bench.leader.lock().unwrap().as_deref(), Some("there4:8083"));
        // The replayed tables are also published, but less often.
        until(handle, |_| {
            handle.tables().leader().is_some_and(|it| it.term == 4)
        })
        .await;
        assert_eq!(handle.read().await.err(), Some(NotReady));
        // First a term whose leader has not announced its address, then no leader.
        for believed in [Some(5), None] {
            set(Some(4));
            until(handle, |v| v.leader.is_some()).await;
            set(believed);
            until(handle, |v| v.leader.is_none()).await;
        }
        assert_eq!(*bench.leader.lock().unwrap(), None);
    });
}

#[test]
fn ensemble_read_waits_for_its_round() {
    rt::block_on(async {
        let bench = bench();
        *bench.others.lock().unwrap() = Some(Others::default());
        let ballot = bench.ballot;
        bench.log.send(LogEvent::Leading { ballot }).await.unwrap();
        until(&bench.handle, |v| v.lifecycle == Lifecycle::Active).await;
        let read = |name| {
            let handle = bench.handle.clone();
            rt::spawn(name, async move { handle.read().await })
        };
        let first = read("first read");
        let (handovers, token) = soon(bench.rounds.recv()).await.unwrap();
        assert_eq!(handovers, ballot);
        let reply = soon(bench.handle.submit(None, job("j"))).await.unwrap();
        assert_eq!(reply.code, ReplyCode::Ok);
        bench.log.send(LogEvent::ReadReady { token }).await.unwrap();
        let tables = soon(first.join()).await.unwrap();
        assert_eq!(
            tables.task_count(),
            1,
            "the read must see previously learned entries"
        );

        let second = read("second read");
        let (_, token) = soon(bench.rounds.recv()).await.unwrap();
        bench
            .log
            .send(LogEvent::ReadFailed { token })
            .await
            .unwrap();
        assert_eq!(soon(second.join()).await.err(), Some(NotReady));

        let third = read("third read");
        soon(bench.rounds.recv()).await.unwrap();
        bench
            .log
            .send(LogEvent::Discarded { ballot })
            .await
            .unwrap();
        assert_eq!(soon(third.join()).await.err(), Some(NotReady));
    });
}

#[test]
fn expired_term_is_handed_over() {
    rt::block_on(async {
        let bench = bench_for(Duration::from_millis(50));
        *bench.others.lock().unwrap() = Some(Others {
            take_over: true,
            ..Others::default()
        });
        let ballot = bench.ballot;
        bench.log.send(LogEvent::Leading { ballot }).await.unwrap();
        soon(async {
            while bench.handovers.load(Ordering::Relaxed) == 0 {
                rt::sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
        let rejected = soon(bench.handle.submit(None, job("j"))).await;
        assert_eq!(rejected, Err(SubmitError::NotReady));
        bench
            .log
            .send(LogEvent::Discarded { ballot })
            .await
            .unwrap();
        until(&bench.handle, |v| v.lifecycle == Lifecycle::StoragePrepared).await;
    });
}

#[test]
fn leader_continues_if_handover_fails() {
    rt::block_on(async {
        for others in [None, Some(Others::default())] {
            let bench = bench_for(Duration::from_millis(30));
            *bench.others.lock().unwrap() = others;
            let ballot = bench.ballot;
            bench.log.send(LogEvent::Leading { ballot }).await.unwrap();
            until(&bench.handle, |v| v.lifecycle == Lifecycle::Active).await;
            rt::sleep(Duration::from_millis(100)).await;
            soon(async {
                while bench.handle.submit(None, job("j")).await.is_err() {
                    rt::sleep(Duration::from_millis(5)).await;
                }
            })
            .await;
        }
    });
}

#[test]
fn newer_entries_are_skipped_without_stopping() {
    rt::block_on(async {
        let bench = bench();
        *bench.others.lock().unwrap() = Some(Others {
            leader: Some(4),
            ..Others::default()
        });
        bench.log.send(announcement(4, 1)).await.unwrap();
        let handle = &bench.handle;
        until(handle, |v| v.leader.as_deref() == Some("there4:8081")).await;
        let newer = Record::Ops {
            term: 4,
            version: 2,
            ops: Vec::new(),
        };
        let learned = |position, payload: Vec<u8>| LogEvent::Learned {
            position: Position(position),
            ballot: Ballot::ZERO,
            ticket: None,
            payload: payload.into(),
        };
        let above = version::feature_level() + 1;
        let newer = learned(2, encode(&newer, above));
        bench.log.send(newer).await.unwrap();
        until(handle, |v| v.replica == OUTDATED).await;
        // This entry is readable but depends on the unreadable one.
        bench.log.send(announcement(5, 3)).await.unwrap();
        let voting = LogEvent::Status(ReplicaStatus::Voting);
        bench.log.send(voting).await.unwrap();
        until(handle, |v| v.lifecycle == Lifecycle::StoragePrepared).await;
        assert_eq!(handle.view().replica, OUTDATED);
        assert_eq!(
            handle.tables().version(),
            1,
            "later entries must not be applied"
        );
        // The log would never elect this replica, but if it did, it must not decide anything from stale tables.
        let ballot = bench.ballot;
        bench.log.send(LogEvent::Leading { ballot }).await.unwrap();
        let ended = soon(bench.fiber.join()).await;
        assert!(matches!(ended, Err(RunError::Outdated(it)) if it == above));
    });
}

#[test]
fn entries_use_the_logs_level_and_newer_log_is_not_led() {
    rt::block_on(async {
        let bench = bench();
        let above = version::feature_level() + 1;
        bench.level.store(above, Ordering::Relaxed);
        let voting = LogEvent::Status(ReplicaStatus::Voting);
        bench.log.send(voting).await.unwrap();
        until(&bench.handle, |v| v.replica == OUTDATED).await;
        assert!(bench.appended.try_recv().is_err());
    });
}

#[test]
fn raised_level_applies_to_the_published_tables() {
    rt::block_on(async {
        let bench = bench();
        let (handle, ballot) = (&bench.handle, bench.ballot);
        bench.log.send(LogEvent::Leading { ballot }).await.unwrap();
        until(handle, |_| handle.is_ready()).await;
        assert_eq!(handle.tables().level(), version::FEATURE_LEVEL_FLOOR);
        let level = version::feature_level();
        bench.level.store(level, Ordering::Relaxed);
        let voting = LogEvent::Status(ReplicaStatus::Voting);
        bench.log.send(voting).await.unwrap();
        until(handle, |_| handle.tables().level() == level).await;
    });
}

#[test]
fn read_of_an_idle_lone_scheduler_sees_a_raised_level() {
    rt::block_on(async {
        let bench = bench();
        let (handle, ballot) = (&bench.handle, bench.ballot);
        bench.log.send(LogEvent::Leading { ballot }).await.unwrap();
        until(handle, |_| handle.is_ready()).await;
        let (rounds, log) = (bench.rounds.clone(), bench.log.clone());
        let _confirming = rt::spawn("read rounds", async move {
            while let Ok((_, token)) = rounds.recv().await {
                log.send(LogEvent::ReadReady { token }).await.unwrap();
            }
        });
        for level in version::FEATURE_LEVEL_FLOOR..=version::feature_level() {
            bench.level.store(level, Ordering::Relaxed);
            assert_eq!(soon(handle.read()).await.unwrap().level(), level);
        }
    });
}
