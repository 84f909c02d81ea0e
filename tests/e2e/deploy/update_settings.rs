//! Edits of `update_config` that create no new version.

use super::plans::{assert_has, command, deploy, started};
use aurora_harness::world::World;
use serde_json::Value;

fn web(settings: &str, more: &str) -> String {
    format!("service('web', update_config=UpdateConfig(watch_secs=0, {settings}), {more})")
}

#[track_caller]
fn assert_no_edit(world: &World, jobs: &str) {
    let output = deploy(world, jobs, &[], 0);
    assert!(!output.contains("update_config"), "{output}");
}

#[test]
fn edit_is_reported_and_stored_with_or_without_scaling() {
    let world = started("settings-edit");
    deploy(&world, &web("", "instances=2"), &[], 0);
    let jobs = web("max_per_shard_failures=2", "instances=2");
    let output = command(&world, &jobs, &["--json"]).output().unwrap();
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    let notes = report["jobs"][0]["notes"].to_string();
    assert_has(&notes, &["(max_per_shard_failures: 0 -> 2)"]);
    assert_no_edit(&world, &jobs);

    // An update that only removes instances stores no settings of its own.
    let jobs = web("max_per_shard_failures=3", "");
    let output = deploy(&world, &jobs, &[], 0);
    assert_has(&output, &["scale web", "(max_per_shard_failures: 2 -> 3)"]);
    assert_no_edit(&world, &jobs);
}

#[test]
fn deadline_from_a_timeout_is_no_edit_and_a_long_one_stays() {
    let world = started("settings-deadline");
    for (timeout, kept) in [("--timeout=200s", "(not set)"), ("--timeout=900s", "900")] {
        let version = format!("cmd='exec sleep 600 # {timeout}'");
        deploy(&world, &web("", &version), &[timeout], 0);
        assert_no_edit(&world, &web("", &version));
        let output = deploy(&world, &web("batch_size=2", &version), &[], 0);
        assert_has(&output, &["(batch_size: 1 -> 2)"]);
        let jobs = web("batch_size=2, progress_deadline_secs=60", &version);
        let change = format!("(progress_deadline_secs: {kept} -> 60)");
        assert_has(&deploy(&world, &jobs, &[], 0), &[&change]);
    }
}

#[test]
fn failure_limit_that_the_scheduler_has_lowered_is_no_edit() {
    let world = started("settings-per-host");
    let jobs = web("max_total_failures=5", "instances='per-host'");
    deploy(&world, &jobs, &[], 0);
    assert_no_edit(&world, &jobs);
}

#[test]
fn job_with_hooks_keeps_its_settings_until_an_update() {
    let world = started("settings-hooks");
    let with_hook = |settings| {
        web(settings, "enable_hooks=True")
            + "]
class Allow(object):
  def pre_start_job_update(self, *args, **named):
    return True
hooks = [Allow()"
    };
    deploy(&world, &with_hook(""), &[], 0);
    assert_no_edit(&world, &with_hook("batch_size=2"));
}

#[test]
fn invalid_edit_fails_the_deploy() {
    let world = started("settings-invalid");
    deploy(&world, &web("", ""), &[], 0);
    let output = deploy(&world, &web("sla_aware=True", ""), &["--dry-run"], 3);
    assert_has(&output, &["update_config of web", "no task slaPolicy"]);
    let output = deploy(&world, &web("max_per_shard_failures=999999", ""), &[], 10);
    assert_has(&output, &["was not stored", "too many failures"]);
    assert_no_edit(&world, &web("", ""));
}
