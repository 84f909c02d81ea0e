//! A job file as an application: `--prune`, `--rerun`, `job remove`, and the warnings about data.

use super::plans::{active, assert_has, await_status, command, deploy, key, read, run, started};
use crate::images::image_jobs::write_jobs;
use aurora_harness::world::{AURORA, World, role, text, wait};
use serde_json::{Value, json};
use std::fs;
use std::process::Stdio;

/// Returns the text for [`deploy`] that defines these cron jobs and sets `application` to a Python expression.
fn file(application: &str, jobs: &[&str]) -> String {
    let job = |it: &&str| {
        let (environment, name) = it.split_once('/').unwrap();
        format!("job('{name}', 'true', environment='{environment}', cron_schedule='0 3 1 1 *')")
    };
    let jobs = Vec::from_iter(jobs.iter().map(job)).join(", ");
    format!("{jobs}]\napplication = {application}\n_ = [")
}

/// Returns the jobs that `status` lists, as `ENV/NAME`.
fn listed(world: &World) -> String {
    let output = text(&world.client(&["status"]));
    let prefix = format!("{}/", role());
    let jobs = output
        .lines()
        .filter_map(|it| it.strip_prefix(&prefix)?.split(' ').next());
    Vec::from_iter(jobs).join(" ")
}

fn entry(name: &str, action: &str) -> Value {
    json!({"job": key(name), "action": action, "removed": action == "remove"})
}

#[test]
fn prune_removes_only_jobs_that_left_an_explicit_application() {
    let mut world = World::new("application-prune");
    world.start_scheduler();
    world.wait_for_leader();
    // Files that use the variable for something else are named after the file, `app`.
    let ignored = "application is ignored";
    let object = file("object()", &["prod/a", "prod/implicit"]);
    assert_has(&deploy(&world, &object, &[], 0), &[ignored]);
    let other_use = file("'My shop'", &["prod/a"]);
    assert_has(
        &deploy(&world, &other_use, &[], 0),
        &["keep implicit", "job remove", ignored],
    );
    assert_has(
        &deploy(&world, &other_use, &["--prune"], 3),
        &["--prune needs application"],
    );

    deploy(
        &world,
        &file("'blog'", &["prod/blog", "prod/moved"]),
        &[],
        0,
    );
    let all = [
        "prod/a",
        "prod/b",
        "prod/moved",
        "prod/old",
        "test/a",
        "test/old",
    ];
    let output = deploy(&world, &file("'app'", &all), &[], 0);
    assert_has(
        &output,
        &["unchanged a", "moves from application 'blog' to 'app'"],
    );
    let fewer = file("'app'", &["prod/b", "prod/moved", "test/a"]);
    assert_has(
        &deploy(&world, &fewer, &[], 0),
        &["keep old", "--prune removes it"],
    );
    assert_has(
        &deploy(&world, &fewer, &["--prune", "--dry-run"], 0),
        &["remove old"],
    );
    deploy(
        &world,
        &file("'app'", &["prod/b", "prod/{{unbound}}"]),
        &["--prune", "b"],
        3,
    );
    let partial = deploy(&world, &fewer, &["--prune", "b"], 6);
    assert_has(&partial, &["moved is not selected"]);
    assert_eq!(listed(&world).split(' ').count(), 8);

    let prod = format!("{}/prod", role());
    let output = command(&world, &fewer, &["--prune", &prod, "--json"]).output();
    let report: Value = serde_json::from_slice(&output.unwrap().stdout).unwrap();
    let expected = [
        entry("a", "remove"),
        entry("implicit", "keep"),
        entry("old", "remove"),
    ];
    assert_eq!(report["leftovers"], json!(expected), "{report}");
    assert_eq!(
        listed(&world),
        "prod/b prod/blog prod/implicit prod/moved test/a test/old"
    );
    let output = deploy(&world, &fewer, &["--prune", &format!("{}/test", role())], 0);
    assert!(!output.contains("unchanged b"), "{output}");
    assert!(listed(&world).ends_with("prod/moved test/a"));
}

#[test]
fn copy_for_staging_is_rejected_if_a_job_is_left_in_production() {
    let mut world = World::new("application-staging");
    world.start_scheduler();
    world.wait_for_leader();
    let jobs = |db: &str, web: &str| {
        let base = "Job(role='{{who}}', command='true', cron_schedule='0 3 1 1 *')";
        format!("{base}(name='db', {db}), {base}(name='web', {web})")
    };
    let staging = "environment='staging'";
    deploy(&world, &jobs("", ""), &[], 0);
    let output = deploy(&world, &jobs("env={'A': '1'}", staging), &[], 3);
    assert_has(&output, &["would also deploy", "/prod/db,"]);
    assert_eq!(listed(&world), "prod/db prod/web");
    deploy(&world, &jobs(staging, staging), &[], 0);
    // A job that names production is there on purpose.
    deploy(&world, &jobs("environment='prod'", staging), &[], 0);
}

#[test]
fn copy_for_staging_may_name_a_production_job_that_it_does_not_change() {
    let mut world = World::new("application-shared");
    world.start_scheduler();
    world.wait_for_leader();
    let jobs = |more: &str| {
        format!("base(name='relay'), {more}]\napplication = 'shop'\n_ = [").replace(
            "base",
            "Job(role='{{who}}', command='true', cron_schedule='0 3 1 1 *')",
        )
    };
    deploy(&world, &jobs("base(name='web'), base(name='mail')"), &[], 0);
    let staging = jobs("base(name='web', environment='staging')");
    for options in [&["--dry-run"][..], &[], &["--prune"]] {
        let output = deploy(&world, &staging, options, 0);
        assert!(!output.contains("--prune removes"), "{output}");
    }
    assert_eq!(listed(&world), "prod/mail prod/relay prod/web staging/web");
    let doctor = run(&world, "doctor", 0);
    assert!(!doctor.contains("mixed versions"), "{doctor}");
}

#[test]
fn prune_removes_nothing_while_a_service_is_failing() {
    let world = started("application-failing");
    let app = |job: &str| format!("{job}]\napplication = 'shop'\n_ = [");
    deploy(&world, &app("service('old', watch=0)"), &[], 0);
    let failed = deploy(&world, &app("job('once', 'false')"), &["--prune"], 4);
    assert_has(&failed, &["Not removed: old"]);
    // The process fails only after the update, and too seldom for a crash loop.
    let new = "service('new', 'until test -e {{dir}}/crash; do sleep 0.1; done; exit 1', watch=0,
                       process=dict(max_failures=0, min_duration=30))";
    deploy(&world, &app(new), &[], 0);
    fs::write(world.path("crash"), "").unwrap();
    await_status(&world, "process main failed");
    let output = deploy(&world, &app(new), &["--prune"], 4);
    assert_has(&output, &["new is in state recovering", "Not removed: old"]);
    assert_eq!(active(&world, "old"), ["RUNNING"]);
    deploy(&world, &app("service('new', watch=0)"), &["--prune"], 0);
    assert!(active(&world, "old").is_empty());
}

#[test]
fn prune_removes_nothing_after_a_service_was_stopped() {
    let world = started("application-stopped");
    let app = |jobs: &str| format!("{jobs}]\napplication = 'shop'\n_ = [");
    deploy(&world, &app("service('old', watch=0)"), &[], 0);
    let jobs =
        "service('new', watch=0), job('slow', 'until test -e {{dir}}/go; do sleep 0.1; done')";
    std::thread::scope(|scope| {
        let output = scope.spawn(|| deploy(&world, &app(jobs), &["--prune"], 4));
        wait("the batch job", || active(&world, "slow") == ["RUNNING"]);
        run(&world, "job stop new", 0);
        fs::write(world.path("go"), "").unwrap();
        assert_has(
            &output.join().unwrap(),
            &["new is in state stopped", "Not removed: old"],
        );
    });
    assert_eq!(active(&world, "old"), ["RUNNING"]);
}

#[test]
fn plan_warns_about_a_batch_job_whose_rerun_failed() {
    let world = started("application-rerun");
    let job = "job('migrate', 'test ! -e {{dir}}/broken')";
    deploy(&world, job, &[], 0);
    fs::write(world.path("broken"), "").unwrap();
    deploy(&world, job, &["--rerun", "migrate"], 4);
    assert_has(
        &deploy(&world, job, &["--dry-run"], 0),
        &["its latest run did not succeed"],
    );
}

/// Starts a scheduler on which the client has only these permissions.
pub(super) fn with_permissions<const N: usize>(name: &str, grants: [&str; N]) -> World {
    let mut world = World::new(name);
    let grants = grants.map(|it| format!("thrift.AuroraSchedulerManager:{it}"));
    let ini = format!(
        "[users]\ndev = pw, dev\n[roles]\ndev = {}\n",
        grants.join(", ")
    );
    fs::write(world.path("security.ini"), ini).unwrap();
    fs::write(
        world.path(".netrc"),
        "machine 127.0.0.1 login dev password pw\n",
    )
    .unwrap();
    world.flags = vec![
        "-http_authentication_mechanism=BASIC".into(),
        "-shiro_realm_modules=INI_AUTHNZ".into(),
        format!("-shiro_ini_path={}", world.path("security.ini").display()),
    ];
    world.start_scheduler();
    world.wait_for_leader();
    world
}

#[test]
fn plan_checks_the_permission_to_prune() {
    let world = with_permissions(
        "application-permission",
        ["scheduleCronJob:*:prod:*", "removeJob:*:prod:b"],
    );
    deploy(&world, &file("'shop'", &["prod/a", "prod/b"]), &[], 0);
    let output = deploy(
        &world,
        &file("'shop'", &["prod/b", "prod/c"]),
        &["--prune"],
        10,
    );
    assert_has(&output, &["removeJob for a", "Nothing was changed"]);
    assert_eq!(listed(&world), "prod/a prod/b");
    deploy(&world, &file("'shop'", &["prod/a"]), &["--prune"], 0);
    assert_eq!(listed(&world), "prod/a");
}

#[test]
fn name_of_a_failed_job_does_not_remove_its_namesake() {
    let world = started("application-ambiguous");
    deploy(&world, "service('web', watch=0)", &[], 0);
    deploy(
        &world,
        "service('web', 'exit 1', environment='test', watch=60)",
        &[],
        4,
    );
    assert_has(&run(&world, "job remove web", 6), &["prod/web", "test/web"]);
    assert_eq!(active(&world, "web"), ["RUNNING"]);
}

#[test]
fn job_that_is_created_again_without_a_deploy_is_not_pruned() {
    let mut world = World::new("application-again");
    world.start_scheduler();
    world.wait_for_leader();
    deploy(&world, &file("'app'", &["prod/b", "prod/moved"]), &[], 0);
    run(&world, &format!("cron deschedule {}", key("b")), 0);
    let path = world.path("app.aurora");
    let (job, path) = (key("b"), path.display());
    let schedule = format!("cron schedule --bind=who={} {job} {path}", role());
    run(&world, &schedule, 0);
    deploy(&world, &file("'app'", &["prod/moved"]), &["--prune"], 0);
    assert!(listed(&world).starts_with("prod/b "));
}

#[test]
fn older_plan_neither_overwrites_nor_prunes_a_newer_deploy() {
    let world = started("application-stale");
    let gate = "job('gate', 'until test -e {{dir}}/goN; do sleep 0.1; done'), ";
    let race = |older: &str, newer: &str, round: &str| {
        let older = format!("{}{older}", gate.replace('N', round));
        let mut command = command(&world, &older, &["--prune"]);
        let older = command
            .stdout(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        wait("the gate", || active(&world, "gate") == ["RUNNING"]);
        deploy(&world, newer, &[], 0);
        fs::write(world.path(&format!("go{round}")), "").unwrap();
        let output = older.wait_with_output().unwrap();
        assert!(!output.status.success(), "{}", text(&output));
        assert_has(&text(&output), &["was changed after the plan"]);
    };
    let tidy = file("'shop'", &["prod/tidy"]);
    race(&tidy, &tidy.replace("0 3", "0 4"), "1");
    assert_has(
        &run(&world, &format!("cron show {}", key("tidy")), 0),
        &["0 4 1 1 *"],
    );
    race(
        &file("'shop'", &[]),
        &file("'blog'", &["prod/tidy"]).replace("0 3", "0 4"),
        "2",
    );
    // The newer deploy changes nothing.
    let kept = file("'blog'", &["prod/tidy"]).replace("0 3", "0 4");
    race(&kept.replace("0 4", "0 5"), &kept, "3");
    run(&world, "job remove tidy typo", 6);
    deploy(&world, &tidy, &["nobody/prod"], 6);
    assert_eq!(listed(&world), "prod/gate prod/tidy");
}

#[test]
fn change_after_the_last_check_of_the_client_is_not_overwritten() {
    let world = started("application-atomic");
    deploy(&world, "service('web', watch=0)", &[], 0);
    let jobs = format!(
        "service('web', 'exec sleep 601', watch=0, enable_hooks=True)]
import subprocess
class Stop(object):
  def pre_start_job_update(self, *args, **named):
    return subprocess.call(['{AURORA}', 'job', 'stop', 'web']) == 0
hooks = [Stop()"
    );
    assert_has(
        &deploy(&world, &jobs, &[], 4),
        &["web was changed after the plan"],
    );
    assert!(active(&world, "web").is_empty());
}

#[test]
fn plan_warns_before_full_keys_replace_the_job_of_another_file() {
    let mut world = World::new("application-takeover");
    world.start_scheduler();
    world.wait_for_leader();
    deploy(
        &world,
        "job('a', 'true', environment='prod', cron_schedule='0 3 1 1 *')",
        &[],
        0,
    );
    let same = file("'blog'", &["prod/a"]);
    let plan = deploy(&world, &same, &["--dry-run"], 0);
    assert!(!plan.contains("moves from"), "{plan}");
    let other = same.replace("'true'", "'false'");
    assert_has(
        &deploy(&world, &other, &["--dry-run"], 0),
        &["from application 'app' to 'blog'", "replaces its job"],
    );
}

#[test]
fn plan_warns_about_empty_data_and_the_migration_that_it_skips() {
    let world = started("application-data");
    let app = |job: &str, data: &str| {
        format!(
            "job('migrate', 'echo run >> {{{{dir}}}}/runs'), service('{job}', watch=0, data=[Data('{data}')])"
        )
    };
    let is_quiet = |jobs: &str, more: &[&str]| !deploy(&world, jobs, more, 0).contains("Warning");
    let skipped = "replacement of the data of db";
    let first = app("db", "pg");
    assert!(is_quiet(&first, &[]) && is_quiet(&first, &["--dry-run"]));
    let dropped = deploy(&world, "service('db', watch=0)", &["--dry-run"], 0);
    assert_has(&dropped, &["data 'pg' stays behind"]);
    for renamed in [
        app("db", "pgdata"),
        app("postgres", "pg"),
        app("postgres", "pgdata"),
    ] {
        let plan = deploy(&world, &renamed, &["--dry-run"], 0);
        assert_has(
            &plan,
            &["starts empty, while 'pg' of db stays behind", "--rerun"],
        );
    }

    // The warning outlasts the command that replaced the data.
    for line in ["job stop db", "data remove db --yes", "job start db"] {
        run(&world, line, 0);
    }
    assert_has(&deploy(&world, &first, &[], 0), &[skipped]);
    deploy(&world, &first, &["--rerun", "db"], 6);
    assert_eq!(read(&world, "runs"), "run\n");
    assert!(is_quiet(&first, &["--rerun", "migrate"]) && is_quiet(&first, &["--dry-run"]));
    let second = app("db", "pgdata");
    deploy(&world, &second, &["db"], 0);
    assert_has(&deploy(&world, &second, &["--dry-run"], 0), &[skipped]);
    assert!(is_quiet(&second, &["--rerun", "migrate"]));
    assert_eq!(read(&world, "runs"), "run\nrun\nrun\n");
    run(&world, "data remove db pg --yes", 0);
    assert!(is_quiet(&second, &["--dry-run"]));

    assert_has(
        &run(&world, "job remove db migrate", 0),
        &["Its data stays"],
    );
    assert_eq!(listed(&world), "");
    assert_has(&run(&world, "data list", 0), &["pgdata"]);
    let plan = deploy(&world, &app("postgres", "pgdata"), &["--dry-run"], 0);
    assert_has(&plan, &["run migrate", "'pgdata' of db stays behind"]);
}

#[test]
fn second_copy_of_an_application_needs_a_stated_role() {
    let mut world = World::new("second-copy");
    let ini = "[users]\nann = pw, ann\nbob = pw, bob\n[roles]\n\
               ann = thrift.AuroraSchedulerManager:*:ann\nbob = thrift.AuroraSchedulerManager:*:bob\n";
    fs::write(world.path("security.ini"), ini).unwrap();
    world.flags = vec![
        "-http_authentication_mechanism=BASIC".into(),
        format!("-shiro_ini_path={}", world.path("security.ini").display()),
        // Neither user may read the other's configuration.
        "-public_reads=false".into(),
    ];
    world.start_scheduler();
    world.wait_for_leader();
    let deploy_as = |user: &str, application: &str, fields: &str, flags: &[&str], status| {
        let netrc = format!("machine 127.0.0.1 login {user} password pw\n");
        fs::write(world.path(".netrc"), netrc).unwrap();
        let source = format!(
            "application = '{application}'
jobs = [Job(name=it, cron_schedule='0 3 1 1 *', command='true')({fields}) for it in ['invoices', 'mail']]"
        );
        let file = write_jobs(&world, &source);
        let output = world.client(&[&["deploy", &file], flags].concat());
        assert_eq!(output.status.code(), Some(status), "{}", text(&output));
        text(&output)
    };
    deploy_as("ann", "billing", "", &[], 0);
    for flags in [
        &[][..],
        &["--dry-run"],
        &["--json"],
        &["--adopt"],
        &["mail"],
    ] {
        let rejection = deploy_as("bob", "billing", "", flags, 10);
        assert_has(
            &rejection,
            &["role='ann'", "role='bob'", "Nothing was changed"],
        );
    }
    assert!(!run(&world, "status", 0).contains("bob"));
    // A checkout under another name has the same command, and another project does not.
    deploy_as("bob", "billing-main", "", &["--dry-run"], 10);
    deploy_as("bob", "other", "command='false'", &["--dry-run"], 0);
    deploy_as("bob", "billing", "environment='staging'", &["--dry-run"], 0);
    // A copy of one job does not allow a copy of the others.
    deploy_as("bob", "billing", "role='bob'", &["mail"], 0);
    deploy_as("bob", "billing", "", &[], 10);
    deploy_as("bob", "billing", "role='bob'", &[], 0);
    // Once both copies exist, a deploy starts no further one.
    for user in ["ann", "bob"] {
        deploy_as(user, "billing", "timeout_secs=60", &[], 0);
    }
    run(&world, "job remove bob/prod/mail", 0);
    deploy_as("bob", "billing", "", &[], 10);
}
