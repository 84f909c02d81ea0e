//! Tests of invalid job keys in every call that takes one.

use super::tests::{call, code_and_messages, description, key, services};
use aurora_engine::view::View;
use aurora_storage::{Reply, Tables};
use aurora_thrift::Request;
use aurora_thrift::api::*;
use aurora_thrift::service::*;

fn bad_key() -> Option<JobKey> {
    Some(key("a b"))
}

fn bad_update() -> Option<JobUpdateKey> {
    let (job, id) = (bad_key(), Some("x".to_owned()));
    Some(JobUpdateKey { job, id })
}

fn calls_with_a_key() -> Vec<Request> {
    let job = bad_key();
    let (shard_ids, message) = (vec![0], None);
    let kill = KillTasks {
        job: bad_key(),
        ..KillTasks::default()
    };
    let add = AddInstances {
        key: Some(InstanceKey {
            job_key: bad_key(),
            instance_id: 0,
        }),
        count: 1,
    };
    vec![
        Request::DescheduleCronJob(Box::new(DescheduleCronJob { job: job.clone() })),
        Request::StartCronJob(Box::new(StartCronJob {
            job: job.clone(),
            ..Default::default()
        })),
        Request::GetConfigSummary(Box::new(GetConfigSummary { job: job.clone() })),
        Request::RestartShards(Box::new(RestartShards { job, shard_ids })),
        Request::KillTasks(Box::new(kill)),
        Request::KillTasks(Box::default()),
        Request::AddInstances(Box::new(add)),
        Request::PauseJobUpdate(Box::new(PauseJobUpdate {
            key: bad_update(),
            message: message.clone(),
        })),
        Request::RollbackJobUpdate(Box::new(RollbackJobUpdate {
            key: bad_update(),
            message,
        })),
        Request::PulseJobUpdate(Box::new(PulseJobUpdate { key: bad_update() })),
    ]
}

fn bad_description() -> Option<JobConfiguration> {
    Some(JobConfiguration {
        key: bad_key(),
        ..description("web")
    })
}

#[test]
fn invalid_key_is_an_error_except_in_a_job_configuration() {
    let (api, seen) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let rejected = |request: Request, code| {
        let name = request.name();
        let response = call(&api, request);
        let (found, texts) = code_and_messages(&response);
        assert_eq!(found, code, "{name}: {texts:?}");
        assert!(texts[0].contains("is invalid."), "{name}: {texts:?}");
    };
    let (config, description) = (bad_description(), bad_description);
    for request in [
        Request::ScheduleCronJob(Box::new(ScheduleCronJob {
            deployment: None,
            description: description(),
        })),
        Request::ReplaceCronTemplate(Box::new(ReplaceCronTemplate { config })),
    ]
    .into_iter()
    .chain(calls_with_a_key())
    {
        rejected(request, ResponseCode::Error);
    }
    for request in [
        Request::CreateJob(Box::new(CreateJob {
            deployment: None,
            description: description(),
        })),
        Request::PopulateJobConfig(Box::new(PopulateJobConfig {
            description: description(),
            ..PopulateJobConfig::default()
        })),
    ] {
        rejected(request, ResponseCode::InvalidRequest);
    }
    assert!(seen.lock().expect("the lock is not poisoned").is_empty());
}
