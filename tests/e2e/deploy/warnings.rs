//! When a deploy prints the warnings about a job.

use super::plans::{assert_has, deploy, key, run, started};
use aurora_harness::world::{free_port, role};

const PERSONAL: &str = "can act as its user";
const LOST: &str = "is the single file";

#[test]
fn warning_appears_when_the_job_is_created_or_its_field_changes() {
    let world = started("warnings-once");
    let job = |more: &str| {
        format!(
            "job('report', 'true', cron_schedule='0 3 1 1 *', task_links={{'a': 'b'}}, isolate=True, {more})"
        )
    };
    let ignored = "`task_links` has no effect";
    let first = job("paths='/home/a', data=Data('d', 'd.json')");
    assert_has(&deploy(&world, &first, &[], 0), &[ignored, PERSONAL, LOST]);

    let unrelated = job("paths='/home/a', data=Data('d', 'd.json'), timeout_secs=9");
    for jobs in [&first, &unrelated] {
        let output = deploy(&world, jobs, &[], 0);
        assert!(
            !output.contains(ignored) && !output.contains(PERSONAL),
            "{output}"
        );
        assert_has(&output, &[LOST]);
    }

    let changed = job("paths='/home/b'");
    let output = deploy(&world, &changed, &[], 0);
    assert!(
        output.contains(PERSONAL) && !output.contains(ignored),
        "{output}"
    );

    // This command has no deployed job to compare with.
    let file = world.path("app.aurora");
    let inspect = format!(
        "job inspect --bind who={} {} {}",
        role(),
        key("report"),
        file.display()
    );
    assert_has(&run(&world, &inspect, 0), &[ignored, PERSONAL]);

    run(&world, &format!("job remove {}", key("report")), 0);
    assert_has(
        &deploy(&world, &changed, &["--dry-run"], 0),
        &[ignored, PERSONAL],
    );
}

#[test]
fn rejected_job_gets_its_warnings() {
    let world = started("warnings-rejected");
    let output = deploy(&world, "service('web', env={'A=1': 'B=2'})", &[], 10);
    assert_has(&output, &["has '=' in a variable's name"]);
}

#[test]
fn batch_job_that_has_failed_gets_its_warnings_again() {
    let world = started("warnings-failed");
    let job = "job('migrate', 'false', task_links={'a': 'b'})";
    for _ in 0..2 {
        assert_has(
            &deploy(&world, job, &[], 4),
            &["`task_links` has no effect"],
        );
    }
}

#[test]
fn public_port_that_is_not_http_is_noted_once() {
    let world = started("warnings-port");
    let port = free_port();
    let job = |expose: &str, more: &str| {
        let server = "exec python3 -m http.server {{thermos.ports[db]}}";
        format!("service('db', '{server}', expose=Expose('db', {port}, {expose}), {more})")
    };
    let note = format!("can connect to port {port}");
    for expose in ["", "http=True, public=True"] {
        assert!(!deploy(&world, &job(expose, ""), &["--dry-run"], 0).contains(&note));
    }
    let output = deploy(&world, &job("public=True", ""), &[], 0);
    assert_has(
        &output,
        &[&format!("every machine that reaches a host, {note}")],
    );
    assert_eq!(output.matches(&note).count(), 1, "{output}");

    for more in ["", "env={'A': 'b'}"] {
        let output = deploy(
            &world,
            &job("public=True", more),
            &["--dry-run", "--json"],
            0,
        );
        assert!(!output.contains(&note), "{output}");
    }
}
