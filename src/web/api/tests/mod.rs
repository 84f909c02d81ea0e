//! Tests of mutating methods against fixed tables. Reads are tested in `read`, encodings in `entry`, and cron jobs in
//! `cron`.

mod cron;
mod entry;
mod network;
mod outdated_client;
mod read;

use super::*;
use aurora_base::clock::Timestamp;
use aurora_engine::command::Command;
use aurora_engine::command::SubmitError;
use aurora_engine::view::{PendingGroup, View};
use aurora_net::http1::Peer;
use aurora_net::rt::block_on;
use aurora_storage::{Op, Reply, Tables};
use aurora_testkit::tasks;
use aurora_thrift::api::*;
use aurora_thrift::message::{decode_reply, encode_call};
use aurora_thrift::protocol::plain_json;
use aurora_thrift::service::*;
use aurora_thrift::stream::Chunks;
use aurora_thrift::{Protocol, convert};
use std::sync::{Arc, Mutex};
use std::time::Duration;

pub(super) fn key(name: &str) -> JobKey {
    JobKey {
        role: Some("www".to_owned()),
        environment: Some("prod".to_owned()),
        name: Some(name.to_owned()),
    }
}

pub(super) fn description(name: &str) -> JobConfiguration {
    JobConfiguration {
        key: Some(key(name)),
        owner: Some(Identity {
            user: Some("jane".to_owned()),
        }),
        task_config: Some(TaskConfig {
            job: Some(key(name)),
            resources: vec![
                Resource::NumCpus(0.5),
                Resource::RamMb(64),
                Resource::DiskMb(32),
            ],
            executor_config: Some(ExecutorConfig {
                name: Some(AURORA_EXECUTOR_NAME.to_owned()),
                data: Some("{}".to_owned()),
            }),
            ..TaskConfig::default()
        }),
        instance_count: 3,
        ..JobConfiguration::default()
    }
}

pub(super) fn stored(name: &str) -> aurora_model::JobConfiguration {
    validate::job(&Rules::default(), &description(name)).expect("the task configuration is valid")
}

fn event(status: aurora_model::ScheduleStatus, at: i64) -> aurora_model::TaskEvent {
    tasks::event(status, Timestamp(at))
}

/// Creates tables with these instances of `www/prod/NAME` and their states.
pub(super) fn tables(jobs: &[(&str, &[(u32, aurora_model::ScheduleStatus)])]) -> Tables {
    let mut tables = Tables::default();
    for (name, instances) in jobs {
        let config = stored(name).task;
        for (instance, status) in *instances {
            let id = aurora_model::TaskId::new(&format!("{name}-{instance}-{status}"));
            let add = Op::AddTasks {
                config: Arc::clone(&config),
                tasks: vec![(*instance, id)],
                event: event(*status, 1000 + i64::from(*instance)),
            };
            tables.apply(&add).expect("the ID is unique");
        }
    }
    tables
}

pub(super) type RecordedCommands = Arc<Mutex<Vec<(Option<String>, Command)>>>;

/// Creates services over fixed tables. Commands are recorded and get `response` as their reply.
pub(super) fn services(
    tables: Tables,
    view: View,
    response: Result<Reply, SubmitError>,
) -> (Api, RecordedCommands) {
    let seen = RecordedCommands::default();
    let record = Arc::clone(&seen);
    let handle = Handle::scripted(tables, view, move |id, command| {
        record
            .lock()
            .expect("the lock is not poisoned")
            .push((id, command));
        response.clone()
    });
    let config = ApiConfig {
        cluster_name: "test".to_owned(),
        ..ApiConfig::default()
    };
    (Api::new(handle, config), seen)
}

pub(super) fn call(api: &Api, request: Request) -> Response {
    match block_on(api.call(&Caller::default(), None, request)) {
        Outcome::Response(response) => *response,
        Outcome::Listing(response, rows) => {
            let bytes: Vec<u8> = Chunks::plain_json(&response, rows).flatten().collect();
            plain_json::from_bytes(&bytes).expect("a response")
        }
        other => panic!("{other:?}"),
    }
}

/// Makes one call against `tables` and returns the response.
fn respond(tables: Tables, request: Request) -> Response {
    let (api, _) = services(tables, View::default(), Ok(Reply::ok()));
    call(&api, request)
}

pub(super) fn code_and_messages(response: &Response) -> (ResponseCode, Vec<&str>) {
    let details = response.details.iter();
    (
        response.response_code.expect("always set"),
        details.filter_map(|d| d.message.as_deref()).collect(),
    )
}

fn create(job: JobConfiguration) -> Request {
    Request::CreateJob(Box::new(CreateJob {
        deployment: None,
        description: Some(job),
    }))
}

fn query(change: impl FnOnce(&mut TaskQuery)) -> Option<TaskQuery> {
    let mut query = TaskQuery::default();
    change(&mut query);
    Some(query)
}

fn status_of(query: Option<TaskQuery>) -> Request {
    Request::GetTasksStatus(Box::new(GetTasksStatus { query }))
}

fn tasks_in(response: Response) -> Vec<ScheduledTask> {
    match response.result {
        Some(ResponseResult::ScheduleStatusResult(found)) => found.tasks,
        other => panic!("not tasks: {other:?}"),
    }
}

use aurora_model::ScheduleStatus as State;

#[test]
fn valid_job_becomes_one_command_and_response_names_the_cluster() {
    let (api, seen) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let outcome = block_on(api.call(&Caller::default(), Some("id-1"), create(description("web"))));
    let Outcome::Response(response) = outcome else {
        panic!("outcome unknown");
    };
    assert_eq!(code_and_messages(&response), (ResponseCode::Ok, vec![]));
    assert_eq!(response.result, None);
    let cluster = response.server_info.and_then(|info| info.cluster_name);
    assert_eq!(cluster.as_deref(), Some("test"));
    let seen = seen.lock().expect("the lock is not poisoned");
    let command = Command::CreateJob {
        job: stored("web"),
        user: "UNSECURE".to_owned(),
    };
    let content = encode_call(Protocol::Binary, 0, &create(description("web")));
    let request = request_of("id-1", &content);
    assert_eq!(*seen, [(Some(request), command)]);
    assert_eq!(stored("web").task.tier.as_deref(), Some("preemptible"));
}

#[test]
fn invalid_job_is_rejected_without_a_command() {
    let cases: [(fn(&mut JobConfiguration), &str); 8] = [
        (
            |job| job.task_config = None,
            "Job configuration must have taskConfig set.",
        ),
        (
            |job| job.instance_count = 0,
            "Instance count must be positive.",
        ),
        (
            |job| job.key = Some(key("a b")),
            "Job key www/prod/a b is invalid.",
        ),
        (|job| job.key = None, "Job key null is invalid."),
        (
            |job| job.owner = Some(Identity { user: None }),
            "Job user contains illegal characters: ",
        ),
        (
            |job| job.cron_schedule = Some(String::new()),
            "Cron jobs may only be created/updated by calling scheduleCronJob.",
        ),
        (
            |job| job.key = Some(key("other")),
            "Job key www/prod/other does not match the key of its task configuration, www/prod/web.",
        ),
        (
            |job| {
                let config = job.task_config.as_mut().expect("set");
                config.resources.push(Resource::RamMb(1));
            },
            "Multiple resource values are not supported for RAM",
        ),
    ];
    for (change, message) in cases {
        let (api, seen) = services(Tables::default(), View::default(), Ok(Reply::ok()));
        let mut job = description("web");
        change(&mut job);
        let response = call(&api, create(job));
        assert_eq!(
            code_and_messages(&response),
            (ResponseCode::InvalidRequest, vec![message])
        );
        assert!(seen.lock().expect("the lock is not poisoned").is_empty());
    }
}

#[test]
fn populate_validates_like_create_job_but_allows_cron() {
    let populate = |change: fn(&mut JobConfiguration)| {
        let mut job = description("web");
        change(&mut job);
        let args = PopulateJobConfig {
            description: Some(job),
            ..PopulateJobConfig::default()
        };
        respond(
            Tables::default(),
            Request::PopulateJobConfig(Box::new(args)),
        )
    };
    let response = populate(|job| job.cron_schedule = Some("* * * * *".to_owned()));
    let Some(ResponseResult::PopulateJobResult(result)) = response.result else {
        panic!("{response:?}");
    };
    let config = result.task_config.expect("populated");
    assert_eq!(config.tier.as_deref(), Some("preemptible"));

    let response = populate(|job| job.instance_count = -1);
    let message = "Invalid configuration: Instance count must be positive.";
    assert_eq!(
        code_and_messages(&response),
        (ResponseCode::InvalidRequest, vec![message])
    );
    let response = populate(|job| {
        job.cron_schedule = Some("* * * * *".to_owned());
        job.task_config.as_mut().expect("set").is_service = true;
    });
    assert!(
        code_and_messages(&response).1[0]
            .contains("A service task may not be run on a cron schedule")
    );
}

#[test]
fn commands_never_widen_the_requested_scope() {
    let (api, seen) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let job = aurora_model::JobKey::new("www", "prod", "web").expect("a key");
    let user = "UNSECURE".to_owned();
    call(
        &api,
        Request::KillTasks(Box::new(KillTasks {
            job: Some(key("web")),
            instances: vec![-1],
            message: Some(String::new()),
        })),
    );
    call(
        &api,
        Request::RestartShards(Box::new(RestartShards {
            job: Some(key("web")),
            shard_ids: vec![2, 2],
        })),
    );
    call(
        &api,
        Request::AddInstances(Box::new(AddInstances {
            key: Some(InstanceKey {
                job_key: Some(key("web")),
                instance_id: 1,
            }),
            count: 4,
        })),
    );
    let commands: Vec<Command> = {
        let seen = seen.lock().expect("the lock is not poisoned");
        seen.iter().map(|(_, command)| command.clone()).collect()
    };
    let expected = [
        Command::KillTasks {
            job: job.clone(),
            instances: [u32::MAX].into(),
            message: None,
            user: user.clone(),
        },
        Command::RestartShards {
            job: job.clone(),
            shards: [2].into(),
            user: user.clone(),
        },
        Command::AddInstances {
            job,
            instance: 1,
            count: 4,
            user,
        },
    ];
    assert_eq!(commands, expected);
}

#[test]
fn command_records_the_calling_user() {
    let (api, seen) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let sally = Caller::named("sally", Peer::default());
    block_on(api.call(&sally, None, create(description("web"))));
    let seen = seen.lock().expect("the lock is not poisoned");
    let expected = Command::CreateJob {
        job: stored("web"),
        user: "sally".to_owned(),
    };
    assert_eq!(*seen, [(None, expected)]);
}

#[test]
fn meaningless_changes_are_rejected() {
    let restart = RestartShards {
        job: Some(key("web")),
        shard_ids: vec![],
    };
    let response = respond(Tables::default(), Request::RestartShards(Box::new(restart)));
    assert_eq!(code_and_messages(&response).0, ResponseCode::Error);
    let add = AddInstances {
        key: Some(InstanceKey {
            job_key: Some(key("web")),
            instance_id: 0,
        }),
        count: 0,
    };
    let response = respond(Tables::default(), Request::AddInstances(Box::new(add)));
    let message = "Instance count must be positive.";
    assert_eq!(
        code_and_messages(&response),
        (ResponseCode::InvalidRequest, vec![message])
    );
    let response = respond(Tables::default(), Request::KillTasks(Box::default()));
    let message = "Job key null is invalid.";
    assert_eq!(
        code_and_messages(&response),
        (ResponseCode::Error, vec![message])
    );
}

#[test]
fn unexecuted_call_is_retryable_and_unknown_outcome_has_no_response() {
    for error in [SubmitError::NotReady, SubmitError::Busy] {
        let (api, _) = services(Tables::default(), View::default(), Err(error));
        let response = call(&api, create(description("web")));
        assert_eq!(code_and_messages(&response).0, ResponseCode::ErrorTransient);
    }
    let failed = Err(SubmitError::Unknown);
    let (api, _) = services(Tables::default(), View::default(), failed);
    let outcome = block_on(api.call(&Caller::default(), None, create(description("web"))));
    assert_eq!(outcome, Outcome::Unknown);

    let body = encode_call(Protocol::Binary, 1, &create(description("web")));
    let reply = block_on(api.serve(&Caller::default(), Some(BINARY), Some(BINARY), None, &body));
    assert!(reply.close && reply.body.is_empty());
    let reply = block_on(api.serve(
        &Caller::default(),
        Some(BINARY),
        Some(BINARY),
        Some(""),
        &body,
    ));
    assert!(reply.close && reply.body.is_empty());
    let reply = block_on(api.serve(
        &Caller::default(),
        Some(BINARY),
        Some(BINARY),
        Some("id"),
        &body,
    ));
    assert!(!reply.close);
    let reply = decode_reply(Protocol::Binary, &reply.body).expect("a reply");
    let code = reply.outcome.expect("a response").response_code;
    assert_eq!(code, Some(ResponseCode::ErrorTransient));
}

#[test]
fn reads_fail_until_storage_is_ready() {
    let api = Api::new(Handle::unready(), ApiConfig::default());
    for request in [
        status_of(query(|_| {})),
        Request::GetJobs(Box::default()),
        Request::GetJobSummary(Box::default()),
        Request::GetRoleSummary(Box::default()),
        Request::GetQuota(Box::new(GetQuota {
            owner_role: Some("www".to_owned()),
        })),
        create(description("web")),
    ] {
        let name = request.name();
        let response = call(&api, request);
        let expected = (ResponseCode::ErrorTransient, vec!["Storage is not READY"]);
        assert_eq!(code_and_messages(&response), expected, "{name}");
    }
}

/// Clients match on the middle part of the message and stop retrying.
#[test]
fn uninitialized_log_is_distinguished_from_a_recovering_one() {
    for (replica, begin) in [
        ("VOTING", "Storage is not READY"),
        (
            "EMPTY",
            "Storage is not READY: Replica in EMPTY status. The log was not",
        ),
    ] {
        let view = View {
            replica,
            ..View::default()
        };
        let (api, _) = services(Tables::default(), view, Err(SubmitError::NotReady));
        let response = call(&api, create(description("web")));
        let (code, details) = code_and_messages(&response);
        assert_eq!((code, details.len()), (ResponseCode::ErrorTransient, 1));
        assert!(details[0].starts_with(begin), "{details:?}");
        assert_eq!(details[0].len() > 30, replica == "EMPTY");
    }
}

#[test]
fn backup_fails_without_a_backup_directory() {
    let (api, seen) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let request = Request::PerformBackup(Box::default());
    let expected = "This scheduler keeps no backups: set -backup_dir.";
    let response = call(&api, request);
    assert_eq!(
        code_and_messages(&response),
        (ResponseCode::Error, vec![expected])
    );
    assert!(seen.lock().expect("the lock is not poisoned").is_empty());
}
