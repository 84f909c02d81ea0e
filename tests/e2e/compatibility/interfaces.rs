//! The commands, options, routes, JSON fields and metrics of every release still exist; see `interfaces.py`.

use aurora_harness::world::{AURORA, text};
use std::process::Command;

#[test]
fn interfaces_of_all_releases_remain() {
    let mut command = Command::new("python3");
    command.arg(aurora_testkit::repository().join("tests/e2e/interfaces.py"));
    let output = command.args(["check", AURORA]).output().unwrap();
    assert!(output.status.success(), "{}", text(&output));
}
