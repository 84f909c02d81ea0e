//! Messages and timeouts for a scheduler that is unreachable or not ready.

use crate::fake::{Fake, Fault};
use crate::{CommandResult, Fixture, TestDir, run, run_over};
use aurora_client::context::Settings;
use aurora_client::transport::scheduler::{Reply, Transport, TransportError};
use aurora_thrift::api::ResponseCode;
use aurora_thrift::service::Request;
use std::time::Duration;

pub(crate) fn at(uri: &str) -> TestDir {
    let dir = TestDir::new();
    let clusters = format!(r#"[{{"name": "west", "scheduler_uri": "{uri}"}}]"#);
    dir.file("clusters.json", &clusters);
    dir
}

#[test]
fn refused_connection_is_reported_and_times_out_early() {
    let dir = at("http://127.0.0.1:1");
    let done = run(&dir.0, "job status west/www/prod/hello");
    assert_eq!(done.status, 9);
    let lines: Vec<&str> = done.err.lines().collect();
    let [first, last] = lines.as_slice() else {
        panic!("{}", done.err);
    };
    let what = "Cannot reach the scheduler at http://127.0.0.1:1/: connection refused";
    assert!(first.starts_with(&format!(
        " WARN] {what}; check that it is running and that scheduler_uri"
    )));
    assert_eq!(*last, format!("{what}; timed out after 2 minutes"));
    assert!(done.took < Duration::from_secs(130), "{:?}", done.took);
}

/// Fails each call the same way.
struct Failing(TransportError);

impl Transport for Failing {
    fn exchange(&mut self, _: &Request, _: Option<&str>) -> Result<Reply, TransportError> {
        Err(self.0.clone())
    }
}

fn failing(uri: &str, error: &TransportError) -> CommandResult {
    let connect =
        |_: &str, _: &Settings| -> Box<dyn Transport> { Box::new(Failing(error.clone())) };
    run_over(&at(uri).0, "job killall west/www/prod/hello", &connect)
}

#[test]
fn unknown_host_fails_immediately() {
    const LOOKUP: &str = "failed to lookup address information: ";
    let unknown = TransportError::UnknownHost(format!("{LOOKUP}Name or service not known"));
    let done = failing("http://nowhere:8081", &unknown);
    assert_eq!((done.status, done.took), (7, Duration::ZERO), "{done:?}");
    let start = "Unknown host in http://nowhere:8081/ (failed to lookup";
    assert!(done.err.starts_with(start), "{}", done.err);
    // Another address may work, and a resolver may recover.
    let several = failing("http://nowhere:8081,http://other:8081", &unknown);
    assert_eq!(several.status, 9, "{several:?}");
    let passing = format!("host not found: {LOOKUP}Temporary failure in name resolution");
    let passing = TransportError::NotSent(passing);
    assert_eq!(failing("http://somewhere", &passing).status, 9);
}

#[test]
fn header_decides_whether_the_log_is_initialized() {
    for (is_initialized, text, status) in [
        (false, "reworded", 10),
        (true, "Replica in EMPTY status", 0),
    ] {
        let fixture = Fixture::new();
        fixture.fake.state().is_initialized = Some(is_initialized);
        let fault = Fault::Code(ResponseCode::ErrorTransient, text.to_owned());
        fixture.fake.inject_fault("getJobs", fault);
        let done = fixture.run("job list west");
        assert_eq!(done.status, status, "{done:?}");
    }
}

#[test]
fn other_http_server_is_distinguished_from_scheduler() {
    let fixture = Fixture::new();
    let at = fixture.fake.address;
    // Python's web server, for example, responds to any POST with 501.
    for message in ["404 Not Found", "501 Not Implemented"] {
        fixture
            .fake
            .inject_fault("getJobs", Fault::Http(message.to_owned()));
        let err = format!(
            "No scheduler found at http://{at}/: HTTP status {message}; check scheduler_uri in clusters.json\n"
        );
        fixture.run("job list west").expect(20, "", &err);
    }
}

#[test]
fn previously_reachable_scheduler_gets_longer_timeout() {
    let fake = Fake::start();
    fake.put("www", "hello", 1);
    let dir = at(&format!("http://{}", fake.address));
    for _ in 0..60 {
        let busy = Fault::Http("503 Busy".to_owned());
        fake.inject_fault("killTasks", busy);
    }
    let done = run(&dir.0, "job killall west/www/prod/hello");
    assert_eq!(done.status, 0, "{done:?}");
    assert!(done.took > Duration::from_secs(240), "{:?}", done.took);
}
