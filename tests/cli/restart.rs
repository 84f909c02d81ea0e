//! Restarts that are interrupted or rejected.

use crate::Fixture;
use crate::fake::Fault;
use aurora_thrift::api::{ExposedPort, JobVersion, ResponseCode};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::io::{BufRead, BufReader};
use std::os::unix::process::ExitStatusExt;

/// Returns a fixture with a job whose deploys switch, and whose restart gets this response.
fn switching(response: Fault) -> Fixture {
    let fixture = Fixture::new();
    fixture.fake.put("www", "hello", 1);
    let mut state = fixture.fake.state();
    let assigned = state.tasks[0].assigned_task.as_mut().unwrap();
    let config = assigned.task.as_mut().unwrap();
    config.runtime.get_or_insert_default().expose = vec![ExposedPort::default()];
    let mut version = JobVersion::default();
    version.settings.get_or_insert_default().switch = Some(true);
    state.versions.versions.push(version);
    // An empty response, so that the versions are not mixed.
    state.faults.push_back((
        "getTasksStatus",
        Fault::Code(ResponseCode::Ok, String::new()),
    ));
    // Enough for every retry of a transient error.
    let fault = ("restartJob", response);
    state.faults.extend(vec![fault; 1_000]);
    drop(state);
    fixture
}

/// Terminates a command once it has logged `cue`, and returns its last line.
fn interrupt(fixture: &Fixture, args: &[&str], cue: &str) -> String {
    let mut child = fixture.program(args).spawn().unwrap();
    let mut lines = BufReader::new(child.stderr.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().contains(cue)));
    kill(
        Pid::from_raw(child.id().try_into().unwrap()),
        Signal::SIGTERM,
    )
    .unwrap();
    let last = lines.last().unwrap().unwrap();
    assert_eq!(child.wait().unwrap().signal(), Some(Signal::SIGTERM as i32));
    last
}

#[test]
fn interrupted_paced_restart_names_the_remaining_instances() {
    let fixture = Fixture::new();
    fixture.fake.put("www", "hello", 5);
    let args = ["restart", "west/www/prod/hello/0-2,4", "--watch-secs=9999"];
    assert_eq!(
        interrupt(&fixture, &args, "Waiting for instance 0"),
        "Not restarted: instances [1-2], [4]. To continue, repeat the command for west/www/prod/hello/1-2,4"
    );
}

#[test]
fn interrupted_switch_reports_that_it_continues() {
    let fixture = switching(Fault::Http("503 Service Unavailable".to_owned()));
    let last = interrupt(&fixture, &["restart", "west/www/prod/hello"], "WARN]");
    assert!(last.contains("has started continues"), "{last}");
}

#[test]
fn only_a_missing_permission_suggests_restarting_one_instance() {
    let misfit = "Job www/prod/hello was not restarted, because it does not fit on any host";
    for (response, message, is_suggested) in [
        (
            Fault::Code(ResponseCode::InvalidRequest, misfit.to_owned()),
            misfit,
            false,
        ),
        (
            Fault::Code(ResponseCode::AuthFailed, "not permitted".to_owned()),
            "not permitted",
            true,
        ),
        (
            Fault::Http("403 Forbidden".to_owned()),
            "rejected restartJob",
            true,
        ),
    ] {
        let done = switching(response).run("restart west/www/prod/hello");
        assert!(done.err.contains(message), "{}", done.err);
        assert_eq!(done.err.contains("hello/0"), is_suggested, "{}", done.err);
    }
}
