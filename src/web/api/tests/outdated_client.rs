//! Callers that send no version.

use super::*;

fn short(name: &str, has_clean_workdir: bool) -> JobConfiguration {
    let mut job = description(name);
    job.task_config.as_mut().unwrap().runtime = Some(RuntimeConfig {
        has_no_new_privileges: Some(true),
        has_clean_workdir: Some(has_clean_workdir),
        ..RuntimeConfig::default()
    });
    job
}

/// Returns the requests that plan or submit a job.
fn requests(job: &JobConfiguration) -> [Request; 5] {
    let description = || Some(job.clone());
    [
        Request::PopulateJobConfig(Box::new(PopulateJobConfig {
            description: description(),
            dry_run: Some(true),
            ..PopulateJobConfig::default()
        })),
        Request::CreateJob(Box::new(CreateJob {
            description: description(),
            ..CreateJob::default()
        })),
        Request::ScheduleCronJob(Box::new(ScheduleCronJob {
            description: description(),
            ..ScheduleCronJob::default()
        })),
        Request::ReplaceCronTemplate(Box::new(ReplaceCronTemplate {
            config: description(),
        })),
        Request::StartJobUpdate(Box::new(StartJobUpdate {
            request: Some(JobUpdateRequest {
                task_config: job.task_config.clone(),
                instance_count: job.instance_count,
                ..JobUpdateRequest::default()
            }),
            ..StartJobUpdate::default()
        })),
    ]
}

#[test]
fn only_a_change_that_lacks_or_drops_the_defaults_is_rejected() {
    const OLD: &str = "Aurora V2";
    let mut changed = short("stored", false);
    changed.task_config.as_mut().unwrap().max_task_failures = 7;
    let mut edge = short("edge", false);
    edge.task_config.as_mut().unwrap().job = Some(JobKey {
        role: Some(aurora_model::edge::ROLE.to_owned()),
        environment: Some(aurora_model::edge::ENVIRONMENT.to_owned()),
        name: Some(aurora_model::edge::NAME.to_owned()),
    });
    for (job, agent, level, is_mesos, is_rejected) in [
        (short("new", false), OLD, 10, false, true),
        (changed, OLD, 10, false, true),
        (short("stored", false), OLD, 10, false, false),
        (short("new", true), OLD, 10, false, false),
        (edge, OLD, 10, false, false),
        (description("new"), OLD, 10, false, false),
        (short("new", false), OLD, 9, false, false),
        (short("moved", false), OLD, 9, false, true),
        (description("moved"), OLD, 9, false, true),
        (description("isolated"), OLD, 9, false, true),
        (short("moved", true), OLD, 9, false, false),
        (description("moved"), "aurora/0.10.0", 9, false, false),
        (short("new", false), OLD, 10, true, false),
        (short("new", false), "aurora/0.10.0", 10, false, false),
        (short("new", false), "gorealis v1.24.1", 10, false, false),
    ] {
        let mut tables = Tables::default();
        tables.set_level(level);
        let mut isolated = short("isolated", false);
        let task = isolated.task_config.as_mut().unwrap();
        task.runtime.as_mut().unwrap().isolation = Some(Default::default());
        for stored in [short("stored", false), short("moved", true), isolated] {
            let config = validate::job(&Rules::default(), &stored).unwrap().task;
            let add = Op::AddTasks {
                tasks: vec![(0, aurora_model::TaskId::new(config.job.name()))],
                config,
                event: event(aurora_model::ScheduleStatus::Pending, 1),
            };
            tables.apply(&add).unwrap();
        }
        let mut config = ApiConfig::default();
        config.rules.is_mesos = is_mesos;
        let scheduler = Handle::scripted(tables, View::default(), |_, _| unreachable!());
        let api = Api::new(scheduler, config);
        let mut caller = Caller::default();
        caller.user_agent = Some(agent.to_owned());
        for request in requests(&job) {
            let result = block_on(api.check_client(&caller, &request));
            assert_eq!(result.is_err(), is_rejected, "{agent} {level} {request:?}");
        }
    }
}
