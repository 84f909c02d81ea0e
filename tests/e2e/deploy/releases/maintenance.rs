//! A deploy is not blamed for what the previous version did too.

use super::{DOMAIN, Site, UNWATCHED, run_cases};
use crate::deploy::plans::assert_has;

const CHECK: &str = "expose=Expose('http', {port}, check='/up')";

/// Runs the usual script: maintenance on, deploy, maintenance off.
fn deploy_during_maintenance(site: &Site<'_>, flag: &str, fields: &str, interval_ms: u64) {
    let _visitors = site.start("one", fields, interval_ms, "GET /page");
    site.set_flag(flag, true);
    let output = site.deploy("two", fields, 0);
    // By default, the requests of a service with data are not watched.
    if !fields.contains("data=") {
        assert_has(&output, &["may be in maintenance"]);
    }
    // The failures become a problem of this version, and the next one inherits it.
    site.await_message("requests_failing", "firing");
    site.deploy("three", fields, 0);
    site.set_flag(flag, false);
    site.await_version("three");
}

fn watched_update_stops_first(site: &Site<'_>) {
    let fields = format!("{CHECK}, data='d'");
    let _visitors = site.start("one", &fields, 200, "GET /page");
    site.set_flag("down", true);
    let watched = format!("{fields}, update_config=UpdateConfig(switch=True, watch_secs=5)");
    assert_has(&site.deploy("two", &watched, 0), &["may be in maintenance"]);
}

fn failures_continue(site: &Site<'_>) {
    let _visitors = site.start("one", "", 500, "GET /page");
    site.deploy("pages.1", UNWATCHED, 0);
    site.await_message("requests_failing", "firing");
    assert_has(&site.deploy("pages.2", "", 0), &["Warning", "requests"]);
}

#[test]
fn deploy_succeeds_while_the_site_fails_as_before() {
    run_cases(
        "releases-maintenance",
        &[
            ("beside", |site| {
                deploy_during_maintenance(site, "down", CHECK, 200)
            }),
            ("data", |site| {
                deploy_during_maintenance(site, "down", &format!("{CHECK}, data='d'"), 200);
            }),
            ("quiet", |site| {
                deploy_during_maintenance(site, "down", &format!("{CHECK}, data='d'"), 2_500);
            }),
            ("domain", |site| {
                deploy_during_maintenance(site, "domain-down", DOMAIN, 200)
            }),
            ("domain-data", |site| {
                deploy_during_maintenance(site, "domain-down", &format!("{DOMAIN}, data='d'"), 200);
            }),
            ("watched", watched_update_stops_first),
            ("inherited", failures_continue),
            ("broken-quiet", |site| {
                let _visitors = site.start("one", "", 2_000, "GET /page");
                site.assert_rolled_back("busy", "", &["GET /page"]);
            }),
            ("broken", |site| {
                let _visitors = site.start("one", CHECK, 50, "GET /page");
                site.assert_rolled_back("unavailable", CHECK, &["GET /page"]);
            }),
        ],
    );
}
