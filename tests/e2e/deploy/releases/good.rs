//! A good release is deployed, or at worst rolled back with its evidence, and leaves no problem behind.

use super::{Site, UNWATCHED, request, run_cases};
use crate::deploy::plans::assert_has;
use std::io::Write;
use std::net::TcpStream;
use std::thread;
use std::time::Duration;

fn fails_as_before(site: &Site<'_>, every: u32) {
    let _visitors = site.start(&format!("flaky-{every}.1"), "", 200, "GET /page");
    site.deploy(&format!("flaky-{every}.2"), "", 0);
    site.assert_no_problem_follows();
}

/// Deploys a good version, and runs `disturb` during its watch. Returns the exit status.
fn deploy_disturbed(site: &Site<'_>, disturb: fn(&Site<'_>)) -> i32 {
    let _visitors = site.start("one", "", 500, "GET /page");
    let (status, output) = thread::scope(|scope| {
        let deploy = scope.spawn(|| site.deploy_with("two", "", "web"));
        site.await_version("two");
        disturb(site);
        deploy.join().unwrap()
    });
    if status != 0 {
        assert_has(&output, &["Failed request: GET /", "watch_traffic=False"]);
    }
    site.assert_no_problem_follows();
    status
}

fn burst(site: &Site<'_>, path: &str) {
    (0..15).for_each(|_| drop(site.get(path)));
}

#[test]
fn failures_that_are_not_the_fault_of_the_release_leave_no_problem() {
    run_cases(
        "releases-disturbed",
        &[
            ("rare", |site| fails_as_before(site, 100)),
            ("some", |site| fails_as_before(site, 20)),
            ("many", |site| fails_as_before(site, 5)),
            ("bug", |site| {
                assert_eq!(deploy_disturbed(site, |it| burst(it, "/bug")), 0);
            }),
            ("maintenance", |site| {
                assert_eq!(deploy_disturbed(site, |it| burst(it, "/maintenance")), 0);
            }),
            ("limited", |site| {
                assert_eq!(deploy_disturbed(site, |it| burst(it, "/limited")), 0)
            }),
            ("dependency", |site| {
                deploy_disturbed(site, |site| {
                    site.set_flag("outage", true);
                    thread::sleep(Duration::from_secs(6));
                    site.set_flag("outage", false);
                });
            }),
            ("polls", |site| {
                site.deploy("one", "", 0);
                site.get("/");
                let _visitors = site.visit(2_000, "GET /poll");
                thread::sleep(Duration::from_secs(15));
                site.deploy("two", "", 0);
                site.assert_no_problem_follows();
            }),
        ],
    );
}

/// Only scanners visit, and the home page is no 200 either.
fn root_answers_as_before(site: &Site<'_>, status: u16) {
    site.deploy(
        &format!("root-{status}.1"),
        "update_config=UpdateConfig(watch_secs=1)",
        0,
    );
    site.get("/page");
    let _visitors = site.visit(1_000, "GET /wp-login.php, GET /");
    let output = site.deploy(&format!("root-{status}.2"), "", 0);
    assert_has(&output, &["requests, none failed"]);
    assert!(!output.contains("probe"), "{output}");
}

#[test]
fn good_release_is_deployed() {
    run_cases(
        "releases-good",
        &[
            ("late", |site| {
                let visitors = site.start("one", "", 500, "GET /page");
                site.deploy("late", "", 0);
                visitors.assert_all_served();
            }),
            ("idle", |site| {
                site.deploy("one", "", 0);
                site.get("/bug");
                assert_has(
                    &site.deploy("two", "", 0),
                    &["no request was answered during the watch"],
                );
            }),
            ("throttled", |site| {
                site.deploy("one", "expose=Expose('http', {port}, check='/up')", 0);
                site.set_flag("limit", true);
                // Two failed probes would take the instance out.
                for _ in 0..5 {
                    thread::sleep(Duration::from_secs(1));
                    assert!(!site.run("status").contains("not ready"));
                }
            }),
            ("aborts", clients_abort),
            ("missing", |site| {
                [404, 400]
                    .into_iter()
                    .for_each(|it| root_answers_as_before(site, it))
            }),
            ("guarded", |site| root_answers_as_before(site, 401)),
            ("moved", |site| root_answers_as_before(site, 302)),
            ("fixed", |site| {
                let _visitors = site.start("one", "", 500, "GET /page");
                site.deploy("pages", UNWATCHED, 0);
                site.await_message("requests_failing", "firing");
                assert_has(&site.deploy("two", "", 0), &["none failed"]);
                site.await_message("requests_failing", "resolved");
                assert_eq!(site.status()["health"], "healthy");
            }),
            ("crowded", |site| {
                // The host has 64 GB.
                let fields = "instances=2, ram=20*GB";
                let visitors = site.start("one", fields, 500, "GET /page");
                site.deploy("two", fields, 0);
                visitors.assert_all_served();
            }),
            ("pool", |site| {
                let _visitors = site.start("pooled.1", "instances=1", 200, "GET /page");
                site.assert_rolled_back("pooled.2", "", &[]);
                site.deploy("pooled.2", "update_config=UpdateConfig(overlap=False)", 0);
                assert_eq!(site.get("/page"), (200, "pooled.2".to_owned()));
            }),
            ("shop", migration_and_worker),
        ],
    );
}

fn clients_abort(site: &Site<'_>) {
    let _visitors = site.start("one", "", 1_000, "GET /page");
    thread::scope(|scope| {
        let deploy = scope.spawn(|| site.deploy("two", "", 0));
        while !deploy.is_finished() {
            let mut client = TcpStream::connect(("127.0.0.1", site.port)).unwrap();
            client
                .write_all(request(site.name, "GET /report").as_bytes())
                .unwrap();
            thread::sleep(Duration::from_millis(300));
        }
    });
}

/// The worker loses its database while that is replaced later in the deploy, and recovers.
fn migration_and_worker(site: &Site<'_>) {
    let flag = site.directory.join("restarted");
    let jobs = |version: u32| {
        format!(
            "base(name='migrate', command='echo {version}'),
             base(name='mailer', service=True, command='until rm {0}; do sleep 0.5; done 2>/dev/null; exit {version}'),
             base(name='store', service=True, command='test {version} = 1 || touch {0}; exec sleep 600'), web",
            flag.display()
        )
    };
    for version in [1, 2] {
        let (status, output) = site.deploy_with(&format!("v{version}"), "", &jobs(version));
        assert_eq!(status, 0, "{output}");
    }
    assert_has(
        &super::run(site.world, "status mailer", 0),
        &["restarted after a failure"],
    );
}
