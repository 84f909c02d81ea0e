//! Which version `aurora job revert` selects, and the fit check of `revert`, `scale` and `start`.

use crate::deploy::{active, assert_has, deploy, run, started};
use crate::world::wait;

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
