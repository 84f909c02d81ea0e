//! What a failed deploy undoes, and the plans of reverts.

use super::plans::{assert_has, key, read, run, started};
use crate::images::image_jobs::set_secret_in;
use aurora_harness::world::{World, client_program, free_ports, role, text, wait};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

/// A service that fails any update.
const BROKEN: &str = "service('last', 'exit 1', watch=15)";

/// Writes the job file, and returns its path. `worker(NAME, VERSION)` writes its version to the file NAME, and exits
/// while NAME-VERSION-fails exists.
fn write(world: &World, jobs: &str) -> String {
    let (directory, file) = (world.dir.display(), world.path("app.aurora"));
    let source = format!(
        "application = 'shop'
base = Job(cluster='local', role='{}', paths='{directory}')
def service(name, command, watch=0, **more):
  return base(name=name, service=True, command=command, update_config=UpdateConfig(watch_secs=watch), **more)
def worker(name, version, **more):
  return service(name, 'cd {directory}; echo %s $KEY > %s; until [ -e %s-%s-fails ]; do sleep 0.2; done; exit 1'
                 % (version, name, name, version), **more)
def site(name, port, **more):
  return service(name, 'exec python3 -m http.server $PORT', expose=port, **more)
def cron(name, hour):
  return base(name=name, command='true', cron_schedule='0 %d 29 2 *' % hour)
jobs = [{jobs}]",
        role()
    );
    fs::write(&file, source).unwrap();
    file.display().to_string()
}

#[track_caller]
fn deploy(world: &World, jobs: &str, options: &str, status: i32) -> String {
    let line = format!("deploy {} {options}", write(world, jobs));
    run(world, line.trim_end(), status)
}

fn client(world: &World, program: &Path, args: [&str; 2]) -> Command {
    let mut command = Command::new(program);
    command.args(args).env("AURORA_CONFIG_ROOT", &world.dir);
    command.env("HOME", &world.dir).stdin(Stdio::null());
    command
}

fn await_version(world: &World, name: &str, version: &str) {
    wait(version, || read(world, name).trim() == version);
}

fn doctor(world: &World) -> String {
    let output = text(&world.client(&["doctor"]));
    assert!(
        output.contains("no problems") || output.contains("Remedy"),
        "{output}"
    );
    output
}

#[test]
fn failed_deploy_restores_versions_counts_states_and_secret_values() {
    let world = started("undo-states");
    let jobs = |version| {
        format!(
            "worker('api', {version}, instances={version}, env={{'KEY': Secret('key')}}), worker('idle', {version}), \
             worker('paused', {version}), cron('report', {version})"
        )
    };
    set_secret_in(&world, &key("key"), "old");
    deploy(&world, &jobs(1), "", 0);
    run(&world, "scale idle 0", 0);
    run(&world, "stop paused", 0);
    set_secret_in(&world, &key("key"), "new");
    let failing = format!(
        "{}, worker('added', 2), worker('last', 2, watch=300)",
        jobs(2)
    );
    let output = std::thread::scope(|scope| {
        let deploy = scope.spawn(|| deploy(&world, &failing, "", 4));
        await_version(&world, "last", "2");
        // This deletes the values that nothing needs any more.
        set_secret_in(&world, &key("other"), "value");
        fs::write(world.path("last-2-fails"), "").unwrap();
        deploy.join().unwrap()
    });
    assert_has(
        &output,
        &["Also rolled back: api, idle, paused, report, added"],
    );
    await_version(&world, "api", "1 old");
    assert!(!doctor(&world).contains("mixed versions"));
    assert!(super::plans::active(&world, "added").is_empty());

    let plan: Value =
        serde_json::from_str(&deploy(&world, &jobs(1), "--dry-run --json", 0)).unwrap();
    let actions = [0, 1, 2, 3].map(|at| plan["jobs"][at]["action"].as_str().unwrap());
    assert_eq!(
        actions,
        ["update", "create", "start", "unchanged"],
        "{plan}"
    );
    assert_eq!(plan["jobs"][0]["instances"]["from"], 1, "{plan}");
    for (name, line) in [("idle", "scale idle 1"), ("paused", "start paused")] {
        run(&world, line, 0);
        await_version(&world, name, "1");
    }
}

#[test]
fn failing_job_that_the_deploy_did_not_change_undoes_nothing() {
    let world = started("undo-unchanged");
    deploy(&world, "worker('web', 1), worker('mailer', 1)", "", 0);
    fs::write(world.path("mailer-1-fails"), "").unwrap();
    wait("the crash", || {
        run(&world, "job status mailer", 0).contains("FAILED")
    });
    let output = deploy(&world, "worker('web', 2), worker('mailer', 1)", "", 4);
    assert_has(&output, &["did not change the job that failed: web"]);
    assert_has(&run(&world, "job versions web", 0), &["2 (current)"]);
}

#[test]
fn interrupted_deploy_is_a_note_and_continues_with_its_migration() {
    let world = started("undo-interrupted");
    deploy(&world, "worker('api', 1), worker('last', 1)", "", 0);
    let directory = world.dir.display();
    let migrate = format!(
        "base(name='migrate', command='cd {directory}; touch begun; until [ -e go ]; do sleep 0.1; done')"
    );
    let jobs = format!("{migrate}, worker('api', 2), {BROKEN}");
    let file = write(&world, &jobs);
    let mut interrupted = client(&world, &client_program(), ["deploy", &file])
        .spawn()
        .unwrap();
    wait("the migration", || world.path("begun").exists());
    interrupted.kill().unwrap();
    interrupted.wait().unwrap();
    fs::write(world.path("go"), "").unwrap();
    wait("the note", || {
        doctor(&world).contains("has changed migrate, but not api")
    });
    assert_has(
        &run(&world, &format!("revert {file}"), 4),
        &["nothing to revert"],
    );

    assert_has(
        &deploy(&world, &jobs, "", 4),
        &["because a batch job has run: api"],
    );
    assert_has(
        &doctor(&world),
        &["'shop' has mixed versions", "but not last"],
    );
    let plan = run(&world, &format!("revert {file} --dry-run"), 0);
    assert_has(&plan, &["back to version 1", "migrate: left as it is"]);
    assert_has(&run(&world, "job versions api", 0), &["2 (current)"]);
    run(&world, &format!("revert {file}"), 0);
    await_version(&world, "api", "1");
    assert!(!doctor(&world).contains("mixed versions"));
}

#[test]
fn revert_of_a_fix_names_the_jobs_that_the_failed_deploy_has_changed() {
    let world = started("undo-fix");
    deploy(&world, "worker('api', 1), worker('last', 1)", "", 0);
    let first = "base(name='migrate', command='true'), worker('api', 2)";
    deploy(&world, &format!("{first}, {BROKEN}"), "", 4);
    let fixed = format!("{first}, worker('last', 2)");
    deploy(&world, &fixed, "", 0);
    let output = run(&world, &format!("revert {}", write(&world, &fixed)), 0);
    assert_has(
        &output,
        &[
            "last: reverted",
            "api: left as it is, because an earlier deploy",
        ],
    );
}

#[test]
fn failed_new_job_does_not_make_later_versions_mixed() {
    let world = started("undo-new-job");
    deploy(&world, &format!("worker('api', 1), {BROKEN}"), "", 4);
    deploy(&world, "worker('api', 2)", "", 0);
    assert!(!doctor(&world).contains("mixed versions"));
}

#[test]
fn deploy_that_waits_for_one_job_continues_all_of_the_last_one() {
    let (world, [port]) = (started("undo-selection"), free_ports());
    deploy(
        &world,
        &format!("worker('api', 1), site('web', {port})"),
        "",
        0,
    );
    let jobs = format!("worker('api', 2), site('web', {port}, watch=300, env={{'A': 'b'}})");
    deploy(&world, &jobs, "--no-watch", 0);
    deploy(&world, &jobs, "--no-watch web", 0);
    let output = run(&world, &format!("revert {}", write(&world, &jobs)), 0);
    assert_has(&output, &["api: reverted", "web: reverted"]);
}

#[test]
fn revert_of_a_file_keeps_counts_secret_values_and_new_jobs() {
    let world = started("undo-revert");
    let api = |version| {
        format!("worker('api', {version}, instances={version}, env={{'KEY': Secret('key')}})")
    };
    set_secret_in(&world, &key("key"), "old");
    deploy(
        &world,
        &format!("{}, cron('report', 1)", api(1)),
        "-m first",
        0,
    );
    set_secret_in(&world, &key("key"), "new");
    let jobs = format!("{}, cron('report', 2), worker('added', 2)", api(2));
    // A deploy that changes nothing does not count.
    for _ in 0..2 {
        deploy(&world, &jobs, "-m second\u{1b}[2J", 0);
    }
    for name in ["api", "report"] {
        let versions = run(&world, &format!("job versions {name}"), 0);
        assert_has(&versions, &["first", "second"]);
        assert!(!versions.contains('\u{1b}'), "{versions}");
    }
    set_secret_in(&world, &key("key"), "applied");
    run(&world, "restart --new-secrets api", 0);
    set_secret_in(&world, &key("key"), "undeployed");
    let ambiguous = world.client(&["revert", &write(&world, &jobs)]);
    let output = text(&ambiguous);
    assert!(
        !ambiguous.status.success() && output.contains("either change"),
        "{output}"
    );
    run(&world, "revert api", 0);
    let output = run(&world, &format!("revert {}", write(&world, &jobs)), 0);
    assert_has(
        &output,
        &[
            "back to version 1 (first)",
            "added: left as it is",
            "report: reverted",
        ],
    );
    await_version(&world, "api", "1 new");
    assert_eq!(super::plans::active(&world, "api").len(), 2);
    assert_eq!(super::plans::active(&world, "added").len(), 1);
}

#[test]
fn undone_releases_displace_no_good_version() {
    let world = started("undo-history");
    for version in 1..3 {
        deploy(
            &world,
            &format!("worker('api', {version})"),
            &format!("-m good{version}"),
            0,
        );
    }
    for version in 3..10 {
        deploy(
            &world,
            &format!("worker('api', {version}), {BROKEN}"),
            "",
            4,
        );
    }
    assert_has(&run(&world, "job versions api", 0), &["good1", "good2"]);
    assert_has(
        &run(&world, "revert api 15 --dry-run", 0),
        &["did not pass its deploy"],
    );
}

#[test]
fn revert_names_a_pruned_job_and_the_result_of_each_other_one() {
    let world = started("undo-partial");
    let jobs = |version| {
        format!(
            "worker('api', {version}), worker('web', {version}, watch=15 if {version} == 1 else 0)"
        )
    };
    deploy(&world, &format!("{}, cron('report', 1)", jobs(1)), "", 0);
    deploy(&world, &jobs(2), "--prune", 0);
    fs::write(world.path("web-1-fails"), "").unwrap();
    let output = run(&world, &format!("revert {}", write(&world, &jobs(2))), 4);
    assert_has(
        &output,
        &[
            "report: left as it is, because it was removed",
            "api: reverted",
            "web: not reverted",
        ],
    );
}

#[test]
fn undo_needs_the_permissions_of_what_it_does_to_each_job() {
    let grants = [
        "scheduleCronJob",
        "startJobUpdate",
        "revertJob:*:prod:a",
        "revertJob:*:prod:c",
    ];
    let mut world = super::application::with_permissions("undo-permissions", grants);
    world.start_agent();
    deploy(&world, "cron('a', 1), cron('b', 1)", "", 0);
    let output = deploy(
        &world,
        &format!("cron('a', 2), cron('b', 2), cron('c', 2), {BROKEN}"),
        "",
        4,
    );
    let [revert, remove] = [("revertJob", "b"), ("removeJob", "c")]
        .map(|(method, name)| format!("{method}:{}:prod:{name}", role()));
    assert_has(&output, &["Also rolled back: a\n", &revert, &remove]);
}

#[test]
fn plans_point_out_domains_public_ports_data_and_isolation() {
    let (world, [port]) = (started("undo-plans"), free_ports());
    let open = format!("site('web', Expose('http', {port}, public=True), isolate=False, paths=[])");
    assert_has(
        &deploy(&world, &open, "", 0),
        &[&format!("Attention: port {port} becomes public")],
    );
    let closed =
        format!("site('web', {port}, domain='shop.example.com', data='uploads', isolate=True)");
    let forward = [
        "Attention: the job becomes isolated",
        "is no longer public",
        "gets data 'uploads'",
    ];
    assert_has(&deploy(&world, &closed, "", 0), &forward);

    let back = [
        "no longer serves https://shop.example.com",
        "becomes public, on all addresses",
        "stays behind",
        "no longer isolated",
        "interrupts the service",
    ];
    assert_has(&run(&world, "revert web --dry-run", 0), &back);
    assert_has(
        &run(&world, "revert web 9 --dry-run", 10),
        &["has no version 9"],
    );
    let page = format!("/scheduler/{}/prod/web?do=revert&version=1", role());
    assert_has(&world.get(&page).unwrap().1, &back);
    assert_has(&run(&world, "job versions web", 0), &["2 (current)"]);
    assert_has(&run(&world, "revert web", 0), &back);

    let pruning = deploy(&world, "cron('report', 1)", "--prune --dry-run", 0);
    assert_has(
        &pruning,
        &[&format!("Attention: port {port} is no longer public")],
    );

    let staging = deploy(&world, &open, "--environment=staging", 10);
    assert!(
        staging.contains("choose another port") && !staging.contains("stop"),
        "{staging}"
    );
}

#[test]
fn build_once_does_not_list_a_build_as_changed() {
    let world = started("undo-build-once");
    let job =
        "cron('report', 1)(build=Build('mkdir out', output='out', inputs=[], env={'A': 'b'}))";
    deploy(&world, &format!("{job}(build_once=False)"), "", 0);
    let plan = deploy(&world, job, "--dry-run", 0);
    assert!(
        plan.contains("build_once") && !plan.contains("mkdir out"),
        "{plan}"
    );
}

#[test]
fn notes_on_data_concern_only_the_directories_of_the_file() {
    let world = started("undo-data-notes");
    let batch = |name, data| format!("base(name='{name}', command='true', data={data})");
    let (one, two) = (batch("one", "'db'"), batch("two", "'db'"));
    assert_has(
        &deploy(&world, &format!("{one}, {two}"), "", 0),
        &["each job has its own"],
    );
    let shared = format!(
        "{one}(command='echo'), {}",
        batch("two", "Data('db', of='one')")
    );
    let plan = deploy(&world, &shared, "--dry-run", 0);
    assert!(!plan.contains("each job has its own"), "{plan}");

    run(&world, "remove one --yes", 0);
    let renamed = format!("{}, {two}", batch("other", "'db'"));
    assert_has(
        &deploy(&world, &renamed, "--dry-run", 0),
        &["'db' of one stays behind"],
    );
    let file = write(&world, &batch("other", "'db'"));
    fs::write(
        &file,
        read(&world, "app.aurora").replace("'shop'", "'blog'"),
    )
    .unwrap();
    let plan = run(&world, &format!("deploy {file} --dry-run"), 0);
    assert!(!plan.contains("data 'db'"), "{plan}");
}

#[test]
fn plan_warns_about_a_database_server_without_data() {
    let world = started("undo-server");
    for (fields, is_warned) in [
        ("6379", true),
        ("Expose('db', 6379)", true),
        ("6379, data=[]", false),
        ("6379, data='db'", false),
    ] {
        let plan = deploy(
            &world,
            &format!("site('redis', {fields}, paths=[])"),
            "--dry-run",
            0,
        );
        assert_eq!(plan.contains("suggests a database"), is_warned, "{plan}");
    }
}

#[test]
fn domain_moves_only_within_one_deploy() {
    let (world, [old, new]) = (started("undo-domain"), free_ports());
    let domain = "domain='shop.example.com'";
    let first = format!("site('old', {old}, {domain})");
    deploy(&world, &first, "", 0);
    let moved = format!("site('old', {old}), site('new', {new}, {domain})");
    assert_has(&deploy(&world, &moved, "new", 10), &["is already used by"]);
    let output = deploy(&world, &format!("{moved}, {BROKEN}"), "", 4);
    assert_has(
        &output,
        &[
            "keeps its domain until new",
            "Also rolled back: old",
            "serves it again: new",
        ],
    );
    assert_has(&deploy(&world, &first, "--dry-run", 0), &["unchanged"]);
    wait("the problem", || {
        doctor(&world).contains("old has taken it over")
    });
    for line in ["stop old", "start old"] {
        run(&world, line, 0);
    }
}

#[test]
fn plan_and_doctor_name_the_job_that_an_unfinished_move_has_left_a_domain_with() {
    let (world, [old, new]) = (started("undo-domain-half"), free_ports());
    let domain = "domain='shop.example.com'";
    let first = format!("site('old', {old}, {domain})");
    deploy(&world, &first, "", 0);
    let file = write(
        &world,
        &format!("site('old', {old}), site('new', {new}, {domain}, watch=300)"),
    );
    // Without this, the deploy has no ID.
    fs::write(
        &file,
        read(&world, "app.aurora").replace("=watch)", "=watch, rollback_together=False)"),
    )
    .unwrap();
    let mut interrupted = client(&world, &client_program(), ["deploy", &file])
        .spawn()
        .unwrap();
    wait("the new job", || {
        text(&world.client(&["job", "status", "new"])).contains("RUNNING")
    });
    assert!(!text(&world.client(&["status", "old"])).contains("taken it over"));
    interrupted.kill().unwrap();
    interrupted.wait().unwrap();
    assert_has(&deploy(&world, &first, "", 0), &["new has taken it over"]);
    run(&world, &format!("update abort {}", key("new")), 0);
    wait("the problem", || {
        doctor(&world).contains("new has taken it over")
    });
    deploy(&world, &first, "--prune", 0);
    wait("its end", || !doctor(&world).contains("taken it over"));
}

#[test]
fn failure_in_another_cluster_is_undone_too() {
    let (world, other) = (started("undo-west"), started("undo-east"));
    let clusters = [("local", &world), ("east", &other)].map(|(name, it)| {
        json!({"name": name, "scheduler_uri": format!("http://127.0.0.1:{}", it.http_port)})
    });
    fs::write(world.path("clusters.json"), json!(clusters).to_string()).unwrap();
    deploy(&world, "worker('api', 1)", "", 0);
    let output = deploy(
        &world,
        &format!("worker('api', 2), {BROKEN}(cluster='east')"),
        "",
        4,
    );
    assert_has(&output, &["Also rolled back: api"]);
    await_version(&world, "api", "1");
}

#[test]
fn plan_of_a_revert_names_data_that_is_gone() {
    let world = started("undo-gone");
    for data in ["'old'", "'new'"] {
        deploy(&world, &format!("worker('api', 1, data={data})"), "", 0);
    }
    let warning = "data 'old' no longer exists";
    assert!(!run(&world, "revert api --dry-run", 0).contains(warning));
    run(&world, "data remove api old --yes", 0);
    wait("the warning", || {
        run(&world, "revert api --dry-run", 0).contains(warning)
    });
}

#[test]
fn domain_stays_with_its_new_job_if_the_old_one_cannot_go_back() {
    let (world, [old, new]) = (started("undo-domain-data"), free_ports());
    let jobs = |of_old, of_new| {
        format!(
            "site('old', {old}, data='d', domain={of_old}), site('new', {new}, domain={of_new})"
        )
    };
    deploy(&world, &jobs("'shop.example.com'", "[]"), "", 0);
    let moved = format!("{}, {BROKEN}", jobs("[]", "'shop.example.com'"));
    assert_has(&deploy(&world, &moved, "", 4), &["serves it again: new"]);
    let revert = format!("revert {}", write(&world, &moved));
    assert_has(
        &run(&world, &revert, 4),
        &["new: left as it is, because the domain needs"],
    );
}

#[test]
fn revert_of_a_file_skips_a_version_that_was_rolled_back() {
    let world = started("undo-regret");
    let jobs = |version| format!("worker('api', {version}), cron('report', {version})");
    deploy(&world, &jobs(1), "", 0);
    let broken = "service('api', 'exit 1', watch=15), cron('report', 1)";
    deploy(&world, broken, "", 4);
    deploy(&world, &jobs(3), "", 0);
    let revert = format!("revert {}", write(&world, &jobs(3)));
    assert_has(
        &run(&world, &revert, 0),
        &["api: reverted", "report: reverted"],
    );
    await_version(&world, "api", "1");
}
