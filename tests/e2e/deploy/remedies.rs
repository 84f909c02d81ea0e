//! The advice that a failed deploy gives.

use super::plans::{assert_has, run, started};
use crate::images::image_jobs::write_jobs;
use aurora_harness::world::{World, role};
use aurora_testkit::require_root;

fn failure(world: &World, fields: &str) -> String {
    let source = format!("jobs = [Job(role='{}', name='a', {fields})]", role());
    run(
        world,
        &format!("deploy --yes {}", write_jobs(world, &source)),
        4,
    )
}

#[test]
fn missing_variable_is_taken_from_the_secret_of_that_name() {
    let world = started("remedy-secret");
    let file = world.path("values");
    std::fs::write(&file, "API_KEY='the value'").unwrap();
    let import = format!("secret import local/{}/prod {}", role(), file.display());
    run(&world, &import, 0);
    let remedy = "env={'API_KEY': Secret('API_KEY')}";
    for fields in [
        "command='set -u; echo $API_KEY'",
        "command='true', build='set -u; echo $API_KEY'",
    ] {
        let output = failure(&world, fields);
        assert!(
            output.contains(remedy) && !output.contains("'value'"),
            "{output}"
        );
    }
    assert_has(
        &failure(&world, "command='set -u; echo $OTHER'"),
        &["env={'NAME': 'value'}"],
    );
}

#[test]
fn sendmail_needs_setuid_rather_than_paths() {
    if !require_root() {
        return;
    }
    let queue = std::path::Path::new("/var/spool/postfix");
    let is_created = std::fs::create_dir(queue).is_ok();
    let world = started("remedy-mail");
    let output = failure(&world, "command='cd /var/spool/postfix'");
    if is_created {
        std::fs::remove_dir(queue).unwrap();
    }
    assert!(
        output.contains("isolate=False, setuid=True") && !output.contains("paths="),
        "{output}"
    );
    let error = "echo postdrop: warning: mail_queue_enter: Permission denied; sleep 600";
    let output = failure(
        &world,
        &format!("isolate=False, timeout_secs=2, command='{error}'"),
    );
    assert_has(&output, &["isolate=False, setuid=True"]);
}
