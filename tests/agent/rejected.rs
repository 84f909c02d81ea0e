//! Tasks that cannot run as configured, and the messages that their owners receive.

use crate::fixture::Directory;
use crate::host::{Agent, config, data, order, role};
use aurora_model::TaskState;
use aurora_net::rt;
use aurora_testkit::require_root;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

fn script(path: &Path, text: &str) {
    fs::write(path, text).unwrap();
    fs::set_permissions(path, Permissions::from_mode(0o755)).unwrap();
}

#[test]
fn job_metadata_cannot_request_a_container() {
    let root = Directory::new("metadata-container");
    let agent = Agent::open(config(&root.0));
    let mut order = order("t", &data("true"));
    let spec = r#"{"docker": ["127.0.0.1:1/none", []]}"#;
    order.metadata = vec![("org.apache.aurora.container".to_owned(), spec.to_owned())];
    rt::block_on(agent.host.launch(order)).unwrap();
    agent.wait("t", TaskState::Finished);
}

#[test]
fn unreachable_sandbox_is_reported_with_remedy() {
    if !require_root() {
        return;
    }
    let root = Directory::new("refused-closed");
    let home = root.0.join("home");
    fs::create_dir(&home).unwrap();
    fs::set_permissions(&home, Permissions::from_mode(0o700)).unwrap();
    let agent = Agent::open(config(&home));
    agent.launch("t", "true").unwrap();
    let reason = agent.wait("t", TaskState::Failed).message.unwrap();
    let remedy = format!("chmod o+x {}", home.display());
    assert!(
        reason.contains(&remedy) && reason.contains(role()),
        "{reason}"
    );
    fs::set_permissions(&home, Permissions::from_mode(0o711)).unwrap();
    agent.launch("u", "true").unwrap();
    agent.wait("u", TaskState::Finished);
}

#[test]
fn executor_start_failure_is_in_the_task_message() {
    let root = Directory::new("refused-executor");
    let executor = root.0.join("executor");
    let mut config = config(&root.0);
    config.executor_path = executor.clone();
    let agent = Agent::open(config);
    let reason = |task: &str| {
        agent.launch(task, "true").unwrap();
        agent.wait(task, TaskState::Lost).message.unwrap()
    };
    let why = reason("missing");
    assert!(why.contains(&executor.display().to_string()), "{why}");
    script(&executor, "#!/bin/sh\necho 'no luck today' >&2\nexit 3\n");
    let why = reason("unlucky");
    assert!(why.ends_with("exit status: 3: no luck today"), "{why}");
    script(&executor, "#!/bin/sh\nexit 3\n");
    let why = reason("silent");
    let journal = agent
        .directory("silent")
        .canonicalize()
        .unwrap()
        .join("executor.log");
    assert!(why.contains(&journal.display().to_string()), "{why}");
}
