//! Hints that accompany upstream's messages.

use crate::Fixture;
use crate::fake::Fault;
use aurora_thrift::api::{JobKey, JobKind, JobStatus, ResponseCode};

#[test]
fn descheduling_a_service_names_the_right_command() {
    let fixture = Fixture::new();
    fixture.fake.state().statuses.push(JobStatus {
        key: Some(JobKey {
            role: Some("www".to_owned()),
            environment: Some("prod".to_owned()),
            name: Some("hello".to_owned()),
        }),
        kind: Some(JobKind::Service),
        ..JobStatus::default()
    });
    let (line, success) = (
        "cron deschedule west/www/prod/hello",
        "Cron descheduling succeeded.\n",
    );
    fixture.run(line).expect(0, success, "");
    let response = Fault::Code(ResponseCode::Ok, "not scheduled".to_owned());
    fixture.fake.inject_fault("descheduleCronJob", response);
    let done = fixture.run(line);
    assert_eq!((done.status, done.out.as_str()), (0, success));
    assert!(
        done.err.contains("'aurora stop west/www/prod/hello'"),
        "{done:?}"
    );
}

#[test]
fn unknown_tier_lists_the_tiers() {
    let fixture = Fixture::new();
    let job = "jobs = [Service(name='hello', command='a', tier='gold')]";
    fixture.dir.file("hello.aurora", job);
    let done = fixture.run("job create west/www/prod/hello JOB");
    assert!(
        done.err.contains("one of: preferred, preemptible."),
        "{done:?}"
    );
}
