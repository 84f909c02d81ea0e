//! Test jobs and Thrift calls over a real connection.

use crate::world::{World, role, wait};
use aurora_thrift::api::*;
use aurora_thrift::service::{CreateJob, GetTasksStatus, KillTasks, Request};
use aurora_thrift::{Protocol, message};

/// The outcome of a call.
pub enum Outcome {
    /// The scheduler responded.
    Responded(Box<Response>),
    /// The connection closed without a response, so the outcome is unknown.
    Unknown,
}

const BINARY: &str = "application/vnd.apache.thrift.binary";

/// Makes one call, with an optional request ID.
pub fn call(world: &World, request: &Request, id: Option<&str>) -> Outcome {
    let body = message::encode_call(Protocol::Binary, 7, request);
    let mut headers = vec![("Content-Type", BINARY), ("Accept", BINARY)];
    if let Some(id) = id {
        headers.push(("X-Aurora-Request-Id", id));
    }
    let Ok((status, body)) = world.post("/api", &headers, &body) else {
        return Outcome::Unknown;
    };
    if status == 503 {
        // The scheduler is still replaying its log, so the request had no effect and can be retried.
        let text = String::from_utf8_lossy(&body);
        assert!(text.contains("Storage is not READY"), "{text}");
        return Outcome::Unknown;
    }
    assert_eq!(status, 200, "{}", String::from_utf8_lossy(&body));
    let reply = message::decode_reply(Protocol::Binary, &body).unwrap();
    Outcome::Responded(Box::new(reply.outcome.unwrap()))
}

pub fn is_ok(response: &Response) -> bool {
    response.response_code == Some(ResponseCode::Ok)
}

pub fn is_transient(response: &Response) -> bool {
    response.response_code == Some(ResponseCode::ErrorTransient)
}

pub fn key(name: &str) -> JobKey {
    JobKey {
        role: Some(role()),
        environment: Some("devel".into()),
        name: Some(name.into()),
    }
}

/// Returns the request that creates a single-process job.
pub fn create(name: &str, instances: i32, service: bool, cmdline: &str) -> Request {
    let key = key(name);
    let role = key.role.clone().unwrap();
    let data = serde_json::json!({
        "cluster": "local", "role": role, "environment": "devel", "name": name, "service": service,
        "max_task_failures": 1, "priority": 0, "production": false,
        "task": {
            "name": name, "finalization_wait": 5, "max_concurrency": 0, "max_failures": 1,
            "constraints": [],
            "processes": [{
                "name": "main", "cmdline": cmdline, "daemon": false, "ephemeral": false,
                "final": false, "max_failures": 1, "min_duration": 1,
            }],
            "resources": {"cpu": 0.05, "ram": 8 << 20, "disk": 8 << 20, "gpu": 0},
        },
    });
    let task = TaskConfig {
        job: Some(key.clone()),
        is_service: service,
        max_task_failures: 1,
        resources: vec![
            Resource::NumCpus(0.05),
            Resource::RamMb(8),
            Resource::DiskMb(8),
        ],
        executor_config: Some(ExecutorConfig {
            name: Some("AuroraExecutor".into()),
            data: Some(data.to_string()),
        }),
        ..TaskConfig::default()
    };
    let description = JobConfiguration {
        key: Some(key),
        owner: Some(Identity {
            user: Some("tester".into()),
        }),
        task_config: Some(task),
        instance_count: instances,
        ..JobConfiguration::default()
    };
    Request::CreateJob(Box::new(CreateJob {
        deployment: None,
        description: Some(description),
    }))
}

pub fn kill(name: &str) -> Request {
    let call = KillTasks {
        job: Some(key(name)),
        ..KillTasks::default()
    };
    Request::KillTasks(Box::new(call))
}

/// All tasks that the scheduler stores.
pub fn tasks(world: &World) -> Option<Vec<ScheduledTask>> {
    let query = GetTasksStatus {
        query: Some(TaskQuery::default()),
    };
    let Outcome::Responded(response) = call(world, &Request::GetTasksStatus(Box::new(query)), None)
    else {
        return None;
    };
    match response.result {
        Some(ResponseResult::ScheduleStatusResult(result)) => Some(result.tasks),
        Some(_) | None => None,
    }
}

/// Returns all tasks. Retries until there is a response, because a newly started scheduler has no leader yet.
pub fn tasks_with_retries(world: &World) -> Vec<ScheduledTask> {
    let mut found = None;
    wait("an answer", || {
        found = tasks(world);
        found.is_some()
    });
    found.unwrap_or_default()
}

pub fn id_of(task: &ScheduledTask) -> String {
    task.assigned_task
        .as_ref()
        .unwrap()
        .task_id
        .clone()
        .unwrap()
}

pub fn job_of(task: &ScheduledTask) -> String {
    let config = task.assigned_task.as_ref().unwrap().task.as_ref().unwrap();
    config.job.as_ref().unwrap().name.clone().unwrap()
}

pub fn status_of(task: &ScheduledTask) -> ScheduleStatus {
    task.status.unwrap()
}
