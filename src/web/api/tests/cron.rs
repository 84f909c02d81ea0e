//! Tests of cron methods, and of stored jobs with unsupported containers.

use super::*;

#[test]
fn cron_calls_become_commands() {
    let (api, seen) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    let cron = || {
        let mut job = description("web");
        job.cron_schedule = Some("* * * * *".into());
        job.task_config.as_mut().expect("set").is_service = false;
        Some(job)
    };
    for request in [
        Request::ScheduleCronJob(Box::new(ScheduleCronJob {
            deployment: None,
            description: cron(),
        })),
        Request::ReplaceCronTemplate(Box::new(ReplaceCronTemplate { config: cron() })),
        Request::DescheduleCronJob(Box::new(DescheduleCronJob {
            job: Some(key("web")),
        })),
        Request::StartCronJob(Box::new(StartCronJob {
            round: None,
            job: Some(key("web")),
        })),
    ] {
        assert_eq!(
            code_and_messages(&call(&api, request)),
            (ResponseCode::Ok, vec![])
        );
    }
    let seen = seen.lock().expect("the lock is not poisoned");
    let kinds: Vec<&str> = seen
        .iter()
        .map(|(_, command)| match command {
            Command::ScheduleCronJob { replace: true, .. } => "replace",
            Command::ScheduleCronJob { replace: false, .. } => "schedule",
            Command::DescheduleCronJob { .. } => "deschedule",
            Command::StartCronJob { .. } => "start",
            _ => "other",
        })
        .collect();
    assert_eq!(kinds, ["schedule", "replace", "deschedule", "start"]);
}

#[test]
fn invalid_schedule_is_rejected_with_the_reason() {
    let (api, seen) = services(Tables::default(), View::default(), Ok(Reply::ok()));
    for (text, said_of_it) in [
        (
            "@daily root",
            "Invalid cron schedule: @daily root (write only @daily, without a user or command)",
        ),
        (
            "60 * * * *",
            "Invalid cron schedule: 60 * * * * (minute: 60 is neither * nor within 0-59)",
        ),
    ] {
        let mut job = description("web");
        job.cron_schedule = Some(text.to_owned());
        let description = Some(job);
        let request = Request::ScheduleCronJob(Box::new(ScheduleCronJob {
            deployment: None,
            description,
        }));
        let expected = (ResponseCode::InvalidRequest, vec![said_of_it]);
        assert_eq!(code_and_messages(&call(&api, request)), expected);
    }
    assert!(seen.lock().expect("the lock is not poisoned").is_empty());
}

/// An old log may hold such jobs.
#[test]
fn stored_appc_jobs_cannot_be_scaled_or_started() {
    let with_image = || {
        let mut job = stored("web");
        Arc::make_mut(&mut job.task).container = aurora_model::Container::Mesos {
            image: Some(aurora_model::Image::Appc {
                name: "nginx".to_owned(),
                image_id: "1".to_owned(),
            }),
            volumes: Vec::new(),
        };
        job
    };
    let mut all = Tables::default();
    let add = Op::AddTasks {
        config: with_image().task,
        tasks: vec![(0, aurora_model::TaskId::new("t"))],
        event: event(State::Running, 1),
    };
    let cron = aurora_model::CronJob {
        job: Arc::new(with_image()),
        zone: "GMT".into(),
        version: 1,
        cursor: Timestamp(0),
        runs: Vec::new(),
    };
    for op in [add, Op::SetCronJob(Arc::new(cron))] {
        all.apply(&op).expect("it fits");
    }
    let (api, seen) = services(all, View::default(), Ok(Reply::ok()));
    let instance = InstanceKey {
        job_key: Some(key("web")),
        instance_id: 0,
    };
    for request in [
        Request::AddInstances(Box::new(AddInstances {
            key: Some(instance),
            count: 1,
        })),
        Request::StartCronJob(Box::new(StartCronJob {
            round: None,
            job: Some(key("web")),
        })),
    ] {
        let message = "AppC images are not supported by aurora. Use a Docker image.";
        let expected = (ResponseCode::InvalidRequest, vec![message]);
        assert_eq!(code_and_messages(&call(&api, request)), expected);
    }
    assert!(seen.lock().expect("the lock is not poisoned").is_empty());
}

#[test]
fn cron_job_reports_its_next_run() {
    let mut job = stored("web");
    job.cron_schedule = Some("0 0 1 1 *".into());
    let cron = aurora_model::CronJob {
        job: Arc::new(job),
        zone: "GMT".into(),
        version: 1,
        // January 1, 2100.
        cursor: Timestamp(4_102_444_800_000),
        runs: Vec::new(),
    };
    let mut tables = Tables::default();
    tables
        .apply(&Op::SetCronJob(Arc::new(cron)))
        .expect("it fits");
    let (api, _) = services(tables, View::default(), Ok(Reply::ok()));
    let request = Request::GetJobSummary(Box::new(GetJobSummary { role: None }));
    let Some(ResponseResult::JobSummaryResult(found)) = call(&api, request).result else {
        panic!("no summary");
    };
    assert_eq!(found.summaries.len(), 1);
    assert_eq!(found.summaries[0].next_cron_run_ms, Some(4_133_980_800_000));
}
