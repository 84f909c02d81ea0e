//! Which version `aurora job revert` selects, and the fit check of `revert`, `scale` and `start`.

use super::plans::{active, assert_has, deploy, read, run, started};
use aurora_harness::world::{World, wait};
use std::fs;

#[test]
fn revert_to_a_version_that_does_not_fit_stops_nothing() {
    let world = started("revert-fit");
    deploy(&world, "service('web', cpu=200, watch=0)", &[], 0);
    let smaller = "service('web', watch=0), service('other', cpu=200, watch=0)";
    deploy(&world, smaller, &[], 0);
    let output = run(&world, "job revert web", 10);
    assert_has(&output, &["was not reverted", "does not fit on any host"]);
    assert_has(&run(&world, "job versions web", 0), &["2 (current)"]);
    assert_eq!(active(&world, "web"), ["RUNNING"]);
    run(&world, "job stop other", 0);
    run(&world, "job revert web", 0);
}

#[test]
fn scale_and_start_warn_about_tasks_that_stay_pending() {
    let world = started("scale-fit");
    deploy(&world, "service('web', cpu=200, watch=0)", &[], 0);
    let warning = "Warning: the job currently has room for only 1 of 2 instances";
    for line in ["job scale web 2", "job start web"] {
        let output = run(&world, line, 4);
        assert_has(&output, &[warning]);
        assert!(!output.contains("unchanged"), "{output}");
        wait("both tasks", || active(&world, "web").len() == 2);
        run(&world, "job stop web", 0);
    }
    run(&world, "job scale web 1", 0);
    assert!(!run(&world, "job start web", 0).contains("Warning"));
}

#[test]
fn dry_run_does_not_wait_for_stopping_tasks() {
    let world = started("still-stopping");
    let worker = "service('worker', 'trap \"\" TERM; touch {{dir}}/trapped; \
                  until test -e {{dir}}/done; do sleep 0.1; done; rm {{dir}}/done', watch=0, stop_timeout_secs=300)";
    deploy(&world, worker, &[], 0);
    wait("the trap", || world.path("trapped").exists());
    std::thread::scope(|scope| {
        scope.spawn(|| run(&world, "job stop worker", 0));
        wait("the kill", || active(&world, "worker") == ["KILLING"]);
        assert_has(
            &deploy(&world, worker, &["--dry-run"], 0),
            &["tasks that are still stopping"],
        );
        fs::write(world.path("done"), "").unwrap();
    });
}

#[test]
fn revert_skips_a_version_that_was_failing_when_it_was_replaced() {
    let mut world = World::new("revert-failing");
    world.flags = vec!["-initial_flapping_task_delay=1secs".to_owned()];
    world.start_all();
    let web = |cmd: &str| format!("service('web', '{cmd}', watch=0)");
    deploy(&world, &web("exec sleep 601"), &[], 0);
    let late = "until test -e {{dir}}/broken; do sleep 0.5; done; echo >> {{dir}}/exits; exit 1";
    deploy(&world, &web(late), &[], 0);
    fs::write(world.path("broken"), "").unwrap();
    wait("the crash loop", || read(&world, "exits").len() > 3);
    fs::remove_file(world.path("broken")).unwrap();
    let note = "failing when replaced";
    // After a rollback, the version is current and has not been replaced.
    deploy(&world, "service('web', 'exit 1', watch=10)", &[], 4);
    assert!(!run(&world, "job versions web", 0).contains(note));
    run(&world, "job stop web", 0);
    deploy(&world, &web("exec sleep 604"), &[], 0);
    assert_has(&run(&world, "job revert web", 0), &["to version 1."]);
    assert_eq!(run(&world, "job versions web", 0).matches(note).count(), 1);
    assert_has(&run(&world, "job revert web 2", 0), &["to version 2."]);
}

#[test]
fn revert_finishes_a_rollback_after_a_second_failed_deploy() {
    let world = started("revert-unfinished");
    let web = |cmd: &str| format!("service('web', '{cmd}', instances=2, watch=6)");
    deploy(
        &world,
        &web("test ! -e {{dir}}/broken && exec sleep 601"),
        &[],
        0,
    );
    // Instance 1 fails in both directions, which leaves instance 0 on version 2.
    fs::write(world.path("broken"), "").unwrap();
    let partial = web("test {{mesos.instance}} = 0 && exec sleep 602");
    assert_has(
        &deploy(&world, &partial, &[], 4),
        &["The rollback failed too"],
    );
    // The instance that is down is updated first.
    deploy(&world, &web("exit 1"), &[], 4);
    fs::remove_file(world.path("broken")).unwrap();
    assert_has(
        &run(&world, "status", 0),
        &["instance 0 does not run version 1"],
    );
    assert_has(&run(&world, "job revert web", 0), &["to version 1."]);
    assert!(!run(&world, "status", 0).contains("not run version"));
}
