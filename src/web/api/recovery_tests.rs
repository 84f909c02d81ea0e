//! Tests of the backup and restore methods.

use super::tests::{call, code_and_messages, services, tables};
use super::*;
use aurora_engine::command::AdminCommand;
use aurora_engine::command::Command;
use aurora_engine::view::View;
use aurora_model::ScheduleStatus as S;
use aurora_net::rt::block_on;
use aurora_scheduler::Handle;
use aurora_scheduler::backups::{BackupDirectory, BackupOptions, Backups};
use aurora_storage::{Reply, Tables};
use aurora_testkit::{TempDir, temp_dir};
use aurora_thrift::api::*;
use aurora_thrift::service::*;
use std::time::Duration;

fn start_backups(dir: &TempDir) -> Backups {
    Backups::start(BackupOptions {
        directory: BackupDirectory {
            dir: dir.path().join("backups"),
            keep: 3,
        },
        interval: Duration::from_secs(3_600),
        cluster: "test".into(),
    })
}

fn jobs() -> Tables {
    let web: &[(u32, S)] = &[(0, S::Running), (1, S::Pending), (2, S::Finished)];
    tables(&[("web", web), ("db", &[(0, S::Running)])])
}

fn plain(name: &str) -> Request {
    match name {
        "commit" => Request::CommitRecovery(Box::default()),
        "list" => Request::ListBackups(Box::default()),
        "perform" => Request::PerformBackup(Box::default()),
        _ => Request::UnloadRecovery(Box::default()),
    }
}

fn stage(id: &str) -> Request {
    let backup_id = Some(id.to_owned());
    Request::StageRecovery(Box::new(StageRecovery {
        backup_id,
        rehearsal_backup_id: None,
    }))
}

fn active() -> TaskQuery {
    TaskQuery {
        statuses: ACTIVE_STATES.to_vec(),
        ..TaskQuery::default()
    }
}

fn staged_ids(api: &Api, query: TaskQuery) -> Vec<String> {
    let query = Some(query);
    let response = call(
        api,
        Request::QueryRecovery(Box::new(QueryRecovery { query })),
    );
    let Some(ResponseResult::QueryRecoveryResult(found)) = response.result else {
        panic!("{response:?}");
    };
    let id = |task: &ScheduledTask| task.assigned_task.as_ref().unwrap().task_id.clone();
    let mut ids: Vec<String> = found.tasks.iter().filter_map(id).collect();
    ids.sort();
    ids
}

#[test]
fn backup_is_taken_listed_staged_edited_and_committed() {
    let dir = temp_dir("recovery");
    let (api, seen) = services(jobs(), View::default(), Ok(Reply::ok()));
    let api = api.with_backups(start_backups(&dir));
    let error = |message| (ResponseCode::Error, vec![message]);
    let code_of = |request| code_and_messages(&call(&api, request)).0;
    assert_eq!(code_of(plain("perform")), ResponseCode::Ok);
    let listed = call(&api, plain("list"));
    let Some(ResponseResult::ListBackupsResult(found)) = listed.result else {
        panic!("{listed:?}");
    };
    let [name] = found.backups.as_slice() else {
        panic!("{:?}", found.backups);
    };
    assert!(name.starts_with("scheduler-backup-"), "{name}");
    let staged = call(&api, stage(name));
    assert_eq!(code_and_messages(&staged), (ResponseCode::Ok, vec![]));
    let again = call(&api, stage(name));
    let taken = "Another backup is already loaded.";
    assert_eq!(code_and_messages(&again), error(taken));
    let all = ["db-0-RUNNING", "web-0-RUNNING", "web-1-PENDING"];
    assert_eq!(staged_ids(&api, active()), all);
    let delete = |id: &str| {
        let query = Some(TaskQuery {
            task_ids: vec![id.to_owned()],
            ..TaskQuery::default()
        });
        Request::DeleteRecoveryTasks(Box::new(DeleteRecoveryTasks { query }))
    };
    let nonsense = call(&api, delete("nonsense"));
    let reason = "The loaded backup has no task nonsense; nothing was deleted.";
    assert_eq!(code_and_messages(&nonsense), error(reason));
    let query = Some(TaskQuery {
        role: Some("nobody".to_owned()),
        ..TaskQuery::default()
    });
    let all = DeleteRecoveryTasks {
        query: Some(TaskQuery::default()),
    };
    let all = call(&api, Request::DeleteRecoveryTasks(Box::new(all)));
    assert!(
        code_and_messages(&all).1[0].contains("query is empty"),
        "{all:?}"
    );
    let none = Request::DeleteRecoveryTasks(Box::new(DeleteRecoveryTasks { query }));
    let reason = "The loaded backup has no such task.";
    assert_eq!(code_and_messages(&call(&api, none)), error(reason));
    assert_eq!(code_of(delete("web-0-RUNNING")), ResponseCode::Ok);
    assert_eq!(
        staged_ids(&api, active()),
        ["db-0-RUNNING", "web-1-PENDING"]
    );
    assert!(
        seen.lock().unwrap().is_empty(),
        "nothing must change before the commit"
    );
    assert_eq!(code_of(plain("commit")), ResponseCode::Ok);
    let commands = seen.lock().unwrap();
    let [(None, Command::Admin(AdminCommand::Restore(restored)))] = commands.as_slice() else {
        panic!("{commands:?}");
    };
    assert_eq!(restored.0.task_count(), 3);
    drop(commands);
    assert_eq!(
        code_and_messages(&call(&api, plain("unload"))),
        (ResponseCode::Ok, vec![])
    );
    let none = (ResponseCode::Ok, vec!["No backup loaded."]);
    assert_eq!(code_and_messages(&call(&api, plain("unload"))), none);
}

#[test]
fn recovery_methods_require_a_staged_backup() {
    let dir = temp_dir("recovery");
    let (api, seen) = services(jobs(), View::default(), Ok(Reply::ok()));
    let api = api.with_backups(start_backups(&dir));
    let query = || Some(TaskQuery::default());
    let delete = DeleteRecoveryTasks { query: query() };
    for request in [
        Request::QueryRecovery(Box::new(QueryRecovery { query: query() })),
        Request::DeleteRecoveryTasks(Box::new(delete)),
        plain("commit"),
    ] {
        let response = call(&api, request);
        let none = "No backup loaded.";
        assert_eq!(
            code_and_messages(&response),
            (ResponseCode::Error, vec![none])
        );
    }
    let response = call(&api, stage("scheduler-backup-none"));
    let path = dir.path().join("backups").join("scheduler-backup-none");
    let missing = format!("Backup {} does not exist.", path.display());
    assert_eq!(
        code_and_messages(&response),
        (ResponseCode::Error, vec![&*missing])
    );
    let response = call(&api, stage("../x"));
    assert_eq!(code_and_messages(&response).0, ResponseCode::Error);
    assert!(seen.lock().unwrap().is_empty());
}

#[test]
fn only_the_leader_takes_and_stages_backups() {
    let dir = temp_dir("recovery");
    let api = Api::new(Handle::unready(), ApiConfig::default()).with_backups(start_backups(&dir));
    for request in [plain("perform"), stage("scheduler-backup-x")] {
        let response = call(&api, request);
        let not_ready = (ResponseCode::ErrorTransient, vec!["Storage is not READY"]);
        assert_eq!(code_and_messages(&response), not_ready);
    }
    assert!(!dir.path().join("backups").exists());
}

#[test]
fn retried_commit_gets_the_reply_stored_by_the_restore() {
    let dir = temp_dir("recovery");
    let mut tables = jobs();
    let request = plain("commit");
    let content = message::encode_call(Protocol::Binary, 0, &request);
    let answer = aurora_storage::CachedReply {
        at: clock::Timestamp(0),
        reply: Reply::ok(),
    };
    let named = request_of("once", &content);
    let set = aurora_storage::Op::SetReply {
        request: named,
        response: answer,
    };
    tables.apply(&set).unwrap();
    let (api, seen) = services(tables, View::default(), Ok(Reply::ok()));
    let api = api.with_backups(start_backups(&dir));
    let ok = |id| match block_on(api.call(&Caller::default(), Some(id), plain("commit"))) {
        Outcome::Response(response) => response.response_code == Some(ResponseCode::Ok),
        Outcome::Listing(..) | Outcome::Rejected(_) | Outcome::Unknown => false,
    };
    assert!(ok("once"));
    assert!(!ok("twice"));
    assert!(seen.lock().unwrap().is_empty());
}
