//! Tests that a scheduler with the wrong agent key does not lead.

use super::*;
use aurora_model::TaskId;
use aurora_storage::{Leader, Tables};
use aurora_testkit::tasks;
use std::sync::atomic::AtomicUsize;

const HOUR: Duration = Duration::from_secs(3_600);

fn key(fingerprint: &str, replaces: Option<&str>) -> AgentsKey {
    AgentsKey {
        fingerprint: fingerprint.to_owned(),
        file: "/keys/agent.key".into(),
        save: None,
        replaces: replaces.map(str::to_owned),
    }
}

/// A log entry with this agent key and one task.
fn begun_with(fingerprint: &str) -> LogEvent {
    let key = Op::SetAgentKey(fingerprint.to_owned());
    written(vec![key, a_task()])
}

fn a_task() -> Op {
    let Command::CreateJob { job, .. } = job("j") else {
        unreachable!("expected a CreateJob command");
    };
    Op::AddTasks {
        config: job.task,
        tasks: vec![(0, TaskId::new("t"))],
        event: tasks::event(ScheduleStatus::Pending, clock::wall()),
    }
}

fn written(mut ops: Vec<Op>) -> LogEvent {
    let leader = Leader {
        term: 5,
        http: "one:8081".to_owned(),
        agents: "one:8083".to_owned(),
    };
    ops.push(Op::SetLeader(leader));
    let record = Record::Ops {
        term: 5,
        version: 1,
        ops,
    };
    LogEvent::Learned {
        // The log of the harness appends at position 1.
        position: Position(0),
        ballot: Ballot::ZERO,
        ticket: None,
        payload: encode(&record, version::FEATURE_LEVEL_FLOOR).into(),
    }
}

/// A scheduler with this key that has replayed its log.
async fn replayed(key: AgentsKey, log: Vec<LogEvent>) -> Harness {
    let bench = bench_with(HOUR, Some(key));
    let recovering = LogEvent::Status(ReplicaStatus::Recovering);
    bench.log.send(recovering).await.unwrap();
    for event in log {
        bench.log.send(event).await.unwrap();
    }
    let voting = LogEvent::Status(ReplicaStatus::Voting);
    bench.log.send(voting).await.unwrap();
    bench
}

async fn elect(bench: &Harness) {
    let ballot = bench.ballot;
    bench.log.send(LogEvent::Leading { ballot }).await.unwrap();
}

#[test]
fn scheduler_with_wrong_key_abstains_and_reports_the_remedy() {
    rt::block_on(async {
        let bench = replayed(key("b", None), vec![begun_with("a")]).await;
        until(&bench.handle, |view| view.obstacle.is_some()).await;
        assert!(bench.stands_aside.load(Ordering::Relaxed));
        let view = bench.handle.view();
        let obstacle = view.obstacle.as_deref().unwrap();
        for part in ["/keys/agent.key", "-agent_key_replaces=a"] {
            assert!(obstacle.contains(part), "{obstacle}");
        }
        assert!(view.replica.starts_with("VOTING, but"));
        // If its replica wins the election first, the term is handed over and nothing is written in it.
        *bench.others.lock().unwrap() = Some(Others::default());
        elect(&bench).await;
        soon(async {
            while bench.handovers.load(Ordering::Relaxed) == 0 {
                rt::sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
        assert!(bench.terms.is_empty() && bench.appended.is_empty());
        assert_eq!(bench.handle.view().lifecycle, Lifecycle::StoragePrepared);
    });
}

#[test]
fn remedy_names_a_host_only_while_it_leads() {
    let missing = AgentsKey {
        save: Some(SaveKey(Arc::new(|| Ok(())))),
        ..key("b", None)
    };
    for key in [key("b", None), missing] {
        rt::block_on(async {
            let bench = replayed(key, vec![begun_with("a")]).await;
            // The last leader had term 5, and may have restarted with another key. The winner of term 6 has declined.
            for (leader, is_named) in [(None, false), (Some(5), true), (Some(6), false)] {
                let others = Others {
                    leader,
                    ..Others::default()
                };
                *bench.others.lock().unwrap() = Some(others);
                let voting = LogEvent::Status(ReplicaStatus::Voting);
                bench.log.send(voting).await.unwrap();
                until(&bench.handle, |view| {
                    view.obstacle.as_deref().is_some_and(|it| {
                        it.contains("one:8081") == is_named
                            && it.contains("agent_key_fingerprint a") != is_named
                    })
                })
                .await;
            }
        });
    }
}

#[test]
fn matching_or_replacing_key_may_lead() {
    let without_jobs = || written(vec![Op::SetAgentKey("a".to_owned())]);
    for (key, log, kept) in [
        (key("a", None), begun_with("a"), "a"),
        (key("b", Some("a")), begun_with("a"), "b"),
        (key("b", None), without_jobs(), "b"),
        (key("b", None), written(vec![a_task()]), "b"),
    ] {
        rt::block_on(async {
            let bench = replayed(key, vec![log]).await;
            elect(&bench).await;
            assert_eq!(soon(bench.terms.recv()).await, Ok(Some(7)));
            let has_it = |tables: &Tables| tables.agent_key() == Some(kept);
            soon(async {
                while !has_it(&bench.handle.tables()) {
                    rt::sleep(Duration::from_millis(5)).await;
                }
            })
            .await;
            assert!(!bench.stands_aside.load(Ordering::Relaxed));
        });
    }
    rt::block_on(async {
        // The fingerprint that it may replace is no longer the stored one.
        let bench = replayed(key("b", Some("older")), vec![begun_with("a")]).await;
        until(&bench.handle, |view| view.obstacle.is_some()).await;
    });
}

#[test]
fn key_is_generated_only_for_a_log_without_history() {
    let saved = Arc::new(AtomicUsize::new(0));
    let missing = |replaces| {
        let saved = Arc::clone(&saved);
        let save = move || {
            saved.fetch_add(1, Ordering::Relaxed);
            Ok(())
        };
        AgentsKey {
            save: Some(SaveKey(Arc::new(save))),
            ..key("new", replaces)
        }
    };
    rt::block_on(async {
        let bench = replayed(missing(None), vec![begun_with("a")]).await;
        until(&bench.handle, |view| view.obstacle.is_some()).await;
        elect(&bench).await;
        // An older log without a fingerprint.
        let old = replayed(missing(None), vec![announcement(5, 1)]).await;
        until(&old.handle, |view| view.obstacle.is_some()).await;
        let obstacle = old.handle.view().obstacle.clone().unwrap();
        assert!(obstacle.contains("-agent_key_replaces=none"), "{obstacle}");
        assert_eq!(saved.load(Ordering::Relaxed), 0);
        assert!(bench.terms.is_empty());

        for (replaces, log) in [(None, Vec::new()), (Some("a"), vec![begun_with("a")])] {
            let before = saved.load(Ordering::Relaxed);
            let bench = replayed(missing(replaces), log).await;
            elect(&bench).await;
            assert_eq!(soon(bench.terms.recv()).await, Ok(Some(7)));
            assert_eq!(saved.load(Ordering::Relaxed), before + 1);
        }
    });
}

#[test]
fn restored_backup_gets_the_restoring_leaders_key() {
    rt::block_on(async {
        let bench = replayed(key("b", None), Vec::new()).await;
        elect(&bench).await;
        until(&bench.handle, |view| view.lifecycle == Lifecycle::Active).await;
        let mut tables = Tables::default();
        tables.apply(&Op::SetAgentKey("a".to_owned())).unwrap();
        let restored = aurora_engine::command::Restored(Arc::new(tables));
        let command = Command::Admin(aurora_engine::command::AdminCommand::Restore(restored));
        // The scheduler exits after the restore, with or without a reply.
        drop(soon(bench.handle.submit(None, command)).await);
        let ended = soon(bench.fiber.join()).await;
        assert!(matches!(ended, Err(RunError::Restored)), "{ended:?}");
        assert_eq!(bench.handle.tables().agent_key(), Some("b"));
    });
}
