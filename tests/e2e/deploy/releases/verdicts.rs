//! What follows from a verdict: for a revert, for the other jobs of a deploy, and for an update that stops first.

use super::{Site, UNWATCHED, run_cases};
use crate::deploy::plans::{assert_has, key, run};
use aurora_harness::world::role;

#[test]
fn no_version_that_is_known_to_fail_is_chosen_or_kept() {
    run_cases(
        "releases-verdicts",
        &[
            ("marked", revert_stops_at_a_failing_version),
            ("reverted", revert_is_not_rolled_back),
            ("outage", status_500_ends_an_update_that_stops_first),
            ("limited", rate_limit_does_not_pass_a_failing_check),
            ("rejected", worker_does_not_get_a_rejected_release),
        ],
    );
}

fn revert_stops_at_a_failing_version(site: &Site<'_>) {
    let _visitors = site.start("one", "", 500, "GET /cart/<b>");
    site.deploy("route", UNWATCHED, 0);
    site.await_message("requests_failing", "firing");
    assert_has(
        &site.run("status"),
        &["fail most", "GET /cart/<b> (status 500)"],
    );
    let (_, page) = site
        .world
        .get(&format!("/scheduler/{}/prod/{}", role(), site.name))
        .unwrap();
    assert_has(&page, &["GET /cart/&lt;b&gt;", "Deploy of version 2"]);

    site.deploy("three", "update_config=UpdateConfig(watch_secs=1)", 0);
    assert_has(&site.run("job versions"), &["failed its requests"]);
    let revert = format!("revert {}", key(site.name));
    let commands = [1, 2].map(|number| format!("aurora {revert} {number}"));
    let file = site.directory.join("app.aurora");
    for command in [revert.clone(), format!("revert {}", file.display())] {
        assert_has(
            &run(site.world, &command, 10),
            &[&commands[0], &commands[1]],
        );
    }
    assert_eq!(site.get("/").1, "three");
}

fn status_500_ends_an_update_that_stops_first(site: &Site<'_>) {
    site.deploy("one", "data='d'", 0);
    let output = site.deploy("root-500", "data='d'", 4);
    assert_has(&output, &["status 500 for 10s", "rolled back"]);
    site.await_version("one");
}

fn rate_limit_does_not_pass_a_failing_check(site: &Site<'_>) {
    for expose in ["{port}", "Expose('http', {port}, check='/up')"] {
        let fields = format!(
            "expose={expose}, update_config=UpdateConfig(watch_secs=1),
             health_check_config=HealthCheckConfig(ready_timeout_secs=12)"
        );
        site.deploy("one", &fields, 0);
        assert_has(
            &site.deploy("limited", &fields, 4),
            &["returned status 503"],
        );
    }
}

fn worker_does_not_get_a_rejected_release(site: &Site<'_>) {
    let jobs = |number: u32| {
        format!(
            "base(name='migrate', command='echo {number}'), web,
             base(name='mailer', service=True, command='exec sleep 60{number}')"
        )
    };
    let brief = "update_config=UpdateConfig(watch_secs=1)";
    assert_eq!(site.deploy_with("one", brief, &jobs(1)).0, 0);
    site.get("/page");
    let _visitors = site.visit(500, "GET /page");
    let (status, output) = site.deploy_with("pages", "", &jobs(2));
    assert_eq!(status, 4, "{output}");
    assert_has(
        &output,
        &[
            "Not deployed: mailer",
            "What migrate has done is not undone",
        ],
    );
}

fn revert_is_not_rolled_back(site: &Site<'_>) {
    site.deploy("pages", "", 0);
    let _visitors = site.start("two", "", 200, "GET /page");
    assert_has(&site.run("revert"), &["A revert is not rolled back"]);
    assert_eq!(site.get("/").1, "pages");
}
