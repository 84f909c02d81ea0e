//! The remedies that the operator of a packaged scheduler is given.

use crate::hosts::join::{Host, Network};
use aurora_harness::world::{text, wait};

fn scheduler_host(network: &Network) -> Host {
    let host = network.host("one", 1, "deb");
    host.ok("aurora log initialize && systemctl start aurora-scheduler");
    host
}

#[test]
fn backup_that_root_has_copied_is_staged_after_the_remedy() {
    let Some(network) = Network::new() else {
        return;
    };
    let host = scheduler_host(&network);
    let path = "/var/lib/aurora/scheduler/backups/scheduler-backup-copied";
    host.ok(&format!(
        "aurora backup save /run/saved && install -m 0600 /run/saved {path}"
    ));
    let stage = "aurora admin scheduler_stage_recovery local scheduler-backup-copied";
    let error = text(&host.run(stage));
    let remedy = error.lines().find_map(|it| it.split_once("Run as root: "));
    // Upstream's format puts the scheduler's message in parentheses.
    host.ok(remedy.expect(&error).1.trim_end_matches(')'));
    host.ok(stage);
}

#[test]
fn client_waits_for_the_scheduler_of_its_host() {
    let Some(network) = Network::new() else {
        return;
    };
    let host = scheduler_host(&network);
    host.ok("systemctl stop aurora-scheduler");
    let client = "aurora admin scheduler_snapshot local; echo status $?";
    host.ok(&format!("({client}) > /run/output 2>&1 &"));
    let output = || host.ok("cat /run/output; true");
    wait("the warning", || output().contains("Cannot reach"));
    assert!(
        output().contains("is restarting, as during"),
        "{}",
        output()
    );
    assert!(!output().contains("install"), "{}", output());
    host.ok("systemctl start aurora-scheduler");
    wait("the client", || output().contains("status "));
    assert!(output().contains("status 0"), "{}", output());
}
