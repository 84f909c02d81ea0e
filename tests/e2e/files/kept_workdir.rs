//! `Data('site', '.')`, and new data that starts with the files at its path.

use super::data::Cluster;
use super::data_backups::{is_possible, with_repository};
use crate::deploy::build_steps::{Mount, inside, write};
use crate::deploy::plans::{assert_has, await_agent, key, run, started};
use crate::images::image_jobs::set_secret_in;
use aurora_harness::world::{World, role, text, wait};
use aurora_testkit::require_root;
use std::fs;
use std::path::PathBuf;

const KEPT: &str = "data=Data('site', '.')";

/// Deploys the directory `app`. In `jobs`, `web` is a service with its files.
#[track_caller]
fn deploy_jobs(world: &World, jobs: &str, status: i32) -> String {
    let source = format!(
        "application = 'site'
app = Job(role='{}', files='.', command='exec sleep 600', update_config=UpdateConfig(watch_secs=1))
web = app(name='web', service=True)
jobs = [{jobs}]",
        role()
    );
    write(world, "app.aurora", &source);
    let path = world.path("app/app.aurora");
    run(world, &format!("deploy --yes {}", path.display()), status)
}

#[track_caller]
fn deploy(world: &World, fields: &str) -> String {
    deploy_jobs(world, &format!("web({fields})"), 0)
}

/// Returns the words that a script prints in the service.
#[track_caller]
fn words(world: &World, script: &str) -> String {
    Vec::from_iter(inside(world, 0, script).split_whitespace()).join(" ")
}

fn data_path(world: &World) -> PathBuf {
    world.path(&format!("agent-data/{}/prod/web/0/site", role()))
}

fn doctor(world: &World) -> String {
    text(&world.client(&["doctor"]))
}

#[test]
fn files_of_the_program_outlive_deploys_crashes_and_reverts() {
    if !require_root() {
        return;
    }
    for fields in ["", "isolate=False", "isolate=False, build='true'"] {
        let world = started("kept");
        let fields = format!(
            "{KEPT}, disposable='cache', command='echo $$ > ~/pid; exec sleep 600', {fields}"
        );
        for name in ["code", "settings", "installer", "old", "cache/seed"] {
            write(&world, name, "1\n");
        }
        deploy(&world, &fields);
        let script = "echo own | tee page settings cache/seed cache/page ~/note .healthchecksnooze
            rm installer; chmod -R g+w .";
        inside(&world, 0, script);
        write(&world, "code", "2\n");
        fs::remove_file(world.path("app/old")).unwrap();
        let output = deploy(&world, &fields);
        assert!(
            !output.contains("Attention") && !output.contains("Warning"),
            "{output}"
        );
        let state = "cat code page settings ~/note cache/*; ls -A";
        let second = "2 own own own 1 cache code page settings";
        assert_eq!(words(&world, state), second, "{fields}");
        world.client(&[
            "exec",
            "web",
            "--",
            "sh",
            "-c",
            "touch cache/crashed; kill -KILL $(cat ~/pid)",
        ]);
        wait("the next task", || {
            world
                .client(&["exec", "web", "--", "test", "!", "-e", "cache/crashed"])
                .status
                .success()
        });
        assert_eq!(words(&world, state), second, "{fields}");
        run(&world, "revert web", 0);
        assert_eq!(
            words(&world, state),
            "1 own own own 1 cache code old page settings"
        );
    }
}

#[test]
fn conflict_is_named_until_it_is_resolved() {
    if !require_root() {
        return;
    }
    let world = started("kept-conflict");
    write(&world, "conf/a.ini", "1");
    deploy(&world, KEPT);
    inside(&world, 0, "echo own > conf/a.ini");
    write(&world, "conf/a.ini", "2");
    let line = "Attention: ";
    let output = deploy(&world, KEPT);
    assert!(
        output
            .lines()
            .any(|it| it.starts_with(line) && it.contains("changed conf/a.ini,")),
        "{output}"
    );
    assert_has(
        &run(&world, "doctor", 0),
        &["[release_conflict]", "conf/a.ini"],
    );
    let failed = deploy_jobs(&world, &format!("web({KEPT}, command='exit 1')"), 4);
    assert_has(
        &failed,
        &["the program's version of these files, which a release has changed too: conf/a.ini"],
    );
    assert_eq!(words(&world, "cat conf/a.ini"), "own");
    let local = world.path("app/conf/a.ini");
    run(
        &world,
        &format!("task cp {} web/0:conf/a.ini", local.display()),
        0,
    );
    assert!(!doctor(&world).contains("release_conflict"));
    write(&world, "conf/a.ini", "3");
    assert!(!deploy(&world, KEPT).contains(line));
    assert_eq!(words(&world, "cat conf/a.ini"), "3");
}

#[test]
fn disposable_build_directories_templates_and_secrets_are_not_stored() {
    if !require_root() {
        return;
    }
    for has_overlay in [true, false] {
        let mut world = World::new("kept-build");
        let _mount = (!has_overlay)
            .then(|| Mount::new(&world, "agent", "mount -t ramfs -o mode=755 none agent"));
        world.start_all();
        await_agent(&world);
        write(&world, "lib/code", "1\n");
        write(&world, "conf/plain", "{{mesos.instance}}\n");
        write(&world, "conf/private", "{{secret[key]}}\n");
        write(&world, ".auroraignore", "/conf");
        set_secret_in(&world, &key("key"), "hush");
        let common = "files=['.', Files('conf', render=True), Secret('key', file='keys/key')], disposable='modules',
            env={'OWN': Secret('key', file='~/own')},
            build='mkdir -p modules empty/inner; cp lib/code modules; cp lib/code lib/built; cp lib/code ~/tool'";
        let jobs = format!(
            "web({KEPT}, {common}),
             app(name='tick', cron_schedule='0 3 29 2 *', data=Data('site', '.', of='web'), {common},
                 command='cat modules/code conf/private empty/page > seen')"
        );
        deploy_jobs(&world, &jobs, 0);
        inside(&world, 0, "echo own | tee empty/page modules/lost.json");
        write(&world, "lib/code", "2\n");
        deploy_jobs(&world, &jobs, 0);
        let state = "cat modules/* lib/built ~/tool empty/page conf/* keys/key; echo; realpath modules conf/private";
        let expected =
            "2 2 2 own 0 hush hush /aurora-task/app/modules /aurora-task/app/conf/private";
        assert_eq!(words(&world, state), expected);
        assert_eq!(words(&world, "cat $OWN ~/own"), "hushhush");
        assert_eq!(fs::read(data_path(&world).join("home/own")).unwrap(), b"");
        run(&world, "cron start tick", 0);
        let app = data_path(&world).join("app");
        wait("the run", || {
            fs::read_to_string(app.join("seen")).is_ok_and(|it| it == "2\nhush\nown\n")
        });
        assert_has(&run(&world, "run web -- cat modules/code", 0), &["2\n"]);
        assert_eq!(fs::read_dir(app.join("modules")).unwrap().count(), 0);
        for name in ["conf/plain", "conf/private", "keys/key"] {
            assert_eq!(fs::read(app.join(name)).unwrap(), b"", "{name}");
        }
        deploy(
            &world,
            &format!("{KEPT}, files=['.', Files('conf', render=True)]"),
        );
        assert_eq!(
            words(&world, "cat conf/private $AURORA_SANDBOX/app/lib/code"),
            "hush 2"
        );
    }
}

#[test]
fn secret_that_would_miss_home_is_rejected() {
    let world = started("kept-home");
    write(&world, "conf", "{{secret[key]}}");
    set_secret_in(&world, &key("key"), "hush");
    for (fields, expected) in [
        (
            "files=[Files('conf', to='~/conf', render=True)]",
            "cannot be put into HOME",
        ),
        (
            "image='localhost:1/a', files=[Secret('key', file='~/key')]",
            "has its own HOME",
        ),
        (
            "data=Data('d', 'etc'), files=[Secret('key', file='~/etc/key')]",
            "overlaps",
        ),
    ] {
        assert_has(
            &deploy_jobs(&world, &format!("web({fields})"), 10),
            &[expected],
        );
    }
}

#[test]
fn plan_names_the_excluded_files_that_a_deploy_deletes() {
    if !require_root() {
        return;
    }
    let world = started("kept-excluded");
    for name in ["code", "old", "media/photo"] {
        write(&world, name, "1\n");
    }
    deploy(&world, KEPT);
    fs::remove_file(world.path("app/old")).unwrap();
    write(&world, ".auroraignore", "media");
    let plan = deploy(&world, KEPT);
    assert_has(
        &plan,
        &["no longer uploaded: media/photo. The deploy deletes"],
    );
    assert_eq!(words(&world, "ls"), "code");
    write(&world, "code", "2\n");
    assert!(!deploy(&world, KEPT).contains("no longer uploaded"));
}

#[test]
fn files_in_a_directory_of_the_build_are_kept_and_taken_over() {
    if !require_root() {
        return;
    }
    let world = started("kept-built");
    let build = "build='mkdir bin; cp code bin; cp code bin/seed'";
    write(&world, "code", "1\n");
    deploy(&world, build);
    inside(&world, 0, "echo before > bin/first");
    let fields = format!("{KEPT}, {build}");
    deploy(&world, &fields);
    inside(&world, 0, "echo rows | tee bin/second bin/seed");
    write(&world, "code", "2\n");
    deploy(&world, &fields);
    assert_eq!(words(&world, "cat bin/*"), "2 before rows rows");
    assert!(data_path(&world).join("app/bin/second").exists());

    // Only the list changes, and the release is the same.
    deploy(&world, &format!("{fields}, disposable='bin'"));
    assert_eq!(words(&world, "cat bin/*"), "2 2");
    deploy(&world, &fields);
    inside(&world, 0, "echo rows > bin/third");
    assert_eq!(words(&world, "cat bin/*"), "2 2 rows");
    assert!(data_path(&world).join("app/bin/third").exists());
}

#[test]
fn plan_and_scale_reject_what_cannot_keep_its_directory() {
    if !require_root() {
        return;
    }
    let world = started("kept-rejected");
    let sharer = "data=Data('site', '.', of='web')";
    let dump = "Backup(to=Secret('b'), dump='a', restore='b')";
    for (jobs, reason) in [
        (format!("web({KEPT}, clean_workdir=False)"), "clean_workdir"),
        (format!("web({KEPT}, instances=2)"), "is for one instance"),
        (
            format!("web({KEPT}, instances='per-host')"),
            "is for one instance",
        ),
        (format!("app(name='once', {KEPT})"), "is for a service"),
        (
            format!("web({KEPT}), web(name='worker', {sharer})"),
            "Only a cron job",
        ),
        (
            format!("web({KEPT}), app(name='migrate', {sharer})"),
            "Only a cron job",
        ),
        (
            "web(data=[Data('site', './'), Data('db', 'db')])".to_owned(),
            "no other Data",
        ),
        (
            format!("web({KEPT}, files=Files('.', render=True))"),
            "never stores templates",
        ),
    ] {
        assert_has(&deploy_jobs(&world, &jobs, 10), &[reason]);
    }
    let with_dump = format!("web(data=Data('site', '.', backup={dump}))");
    assert_has(&deploy_jobs(&world, &with_dump, 3), &["cannot have `dump`"]);
    deploy(&world, KEPT);
    for command in [
        "scale web 2".to_owned(),
        format!("job add {}/0 1", key("web")),
    ] {
        let output = world.client(&Vec::from_iter(command.split(' ')));
        assert!(!output.status.success());
        assert_has(&text(&output), &["is for one instance"]);
    }
    deploy(&world, "instances=2");
    assert_has(
        &text(&world.client(&["revert", "web"])),
        &["is for one instance"],
    );
}

#[test]
fn declaring_the_working_directory_takes_over_its_files() {
    if !require_root() {
        return;
    }
    // The uploads are a layer, a copy, and a copy beside the logs.
    for old in [
        "build='mkdir modules; touch modules/a'",
        "isolate=False",
        "clean_workdir=False",
    ] {
        let world = started("kept-takeover");
        for name in ["code", "settings", "installer", "touched"] {
            write(&world, name, "1\n");
        }
        set_secret_in(&world, &key("key"), "hush");
        deploy_jobs(
            &world,
            &format!("web(files=['.', Secret('key', file='key')], {old})"),
            0,
        );
        let script = "mkdir pages ~/.state; echo own | tee pages/a settings ~/.state/b; rm installer; chmod +x touched";
        inside(&world, 0, script);
        if old != "clean_workdir=False" {
            wait("the note", || doctor(&world).contains("files in pages"));
            // With a secret file, it needs isolation.
            let is_suggested = doctor(&world).contains("add Data('site', '.') to");
            assert_eq!(is_suggested, old != "isolate=False");
        }
        write(&world, "code", "2\n");
        write(&world, "touched", "2\n");
        let output = deploy(&world, &format!("{KEPT}, isolate=True"));
        assert_has(
            &output,
            &[
                "takes over what the service has written: ",
                "files in pages",
            ],
        );
        assert!(
            !output.contains("outside a data directory") && !output.contains("program's version"),
            "{output}"
        );
        let state = "cat code touched pages/a settings ~/.state/b; ls";
        assert_eq!(
            words(&world, state),
            "2 2 own own own code pages settings touched",
            "{old}"
        );
        assert_eq!(
            words(&world, "ls -A | grep -c -e logs -e aurora || true"),
            "0"
        );
    }
}

#[test]
fn new_data_starts_with_the_files_of_the_old_task_or_else_of_the_release() {
    if !require_root() {
        return;
    }
    let world = started("seeded-data");
    write(&world, "static/uploads/avatars/.gitkeep", "");
    write(&world, "static/site.css", "1\n");
    deploy(&world, "");
    let script = "printf 'SQLite format 3\\0' > a.db; echo own | tee a.db-wal static/uploads/x static/uploads/y";
    inside(&world, 0, script);
    write(&world, "themes/dark/.gitkeep", "");
    let data =
        "data=[Data('db', 'a.db'), Data('uploads', 'static/uploads'), Data('themes', 'themes')]";
    let failed = deploy_jobs(&world, &format!("web({data}, command='exit 1')"), 4);
    assert_has(
        &failed,
        &[
            "after a rollback it lacks the SQLite database a.db, files in static/uploads, from task ",
        ],
    );
    assert!(!failed.contains("outside a data directory"), "{failed}");
    // The directories exist now, so nothing replaces their files.
    inside(&world, 0, "echo later > static/uploads/x");
    assert_has(
        &deploy(&world, data),
        &["The data does not take over these files"],
    );
    let state =
        "cat $(realpath a.db)-wal static/uploads/[xy]; ls -A static/uploads/avatars themes/dark";
    assert_eq!(
        words(&world, state),
        "own own own static/uploads/avatars: .gitkeep themes/dark: .gitkeep"
    );
    let batch = "app(name='once', command='test -e themes/dark', data=Data('themes', 'themes'))";
    deploy_jobs(&world, batch, 0);
    // Without a clean working directory, new data starts empty.
    deploy_jobs(
        &world,
        &batch
            .replace("'once'", "'old', clean_workdir=False")
            .replace("-e", "! -e"),
        0,
    );
}

#[test]
fn plan_names_files_that_stay_behind_or_are_deleted() {
    if !require_root() {
        return;
    }
    let world = started("kept-plan");
    write(&world, "code", "1\n");
    deploy(&world, "");
    inside(&world, 0, "echo own > page");
    run(&world, "stop web", 0);
    let output = deploy(&world, "data=Data('media', 'media')");
    assert_has(
        &output,
        &["is not running, so its new data takes over no files"],
    );
    let command = output
        .split("copy that with 'aurora ")
        .nth(1)
        .unwrap()
        .split(":PATH")
        .next()
        .unwrap();
    run(
        &world,
        &format!("{command}:page {}", world.path("saved").display()),
        0,
    );
    assert_eq!(fs::read(world.path("saved")).unwrap(), b"own\n");

    assert_has(
        &deploy(&world, KEPT),
        &["'media' of web stays behind", "kept-directory.md"],
    );
    let fields = format!("{KEPT}, disposable='cache'");
    let line = "Attention: this and every later start deletes cache from data 'site'";
    assert_has(&deploy(&world, &fields), &[line]);
    write(&world, "code", "2\n");
    assert!(!deploy(&world, &fields).contains("Attention"));

    let output = deploy_jobs(&world, "web(data=Data('site', 'uploads'))", 3);
    assert_has(&output, &["cannot get another path"]);
    let output = deploy(&world, "data=Data('uploads', 'uploads')");
    assert_has(
        &output,
        &["stays behind. To copy its files, first read kept-directory.md"],
    );
}

#[test]
fn files_are_taken_over_on_their_host_and_move_with_their_record() {
    if !require_root() {
        return;
    }
    let cluster = Cluster::start("kept-hosts");
    let world = &cluster.world;
    let _one = cluster.agent("one");
    write(world, "code", "1\n");
    deploy(world, "");
    inside(world, 0, "echo own > page");
    let _two = cluster.agent("two");
    // An update reserves the old host only for a task that needs no more than the old one.
    deploy(world, &format!("{KEPT}, ram=200*MB"));
    assert_eq!(words(world, "cat page"), "own");
    cluster.run("stop web");
    cluster.run("data move web two");
    write(world, "code", "2\n");
    assert!(!deploy(world, KEPT).contains("Attention"));
    assert_eq!(words(world, "cat code page"), "2 own");

    let other = |host: &str, data: &str| {
        format!("web(name='other', constraints={{'host': '{host}'}}, {data})")
    };
    deploy_jobs(world, &other("one", ""), 0);
    cluster.run("exec other -- cp code page");
    assert_has(
        &deploy_jobs(world, &other("two", KEPT), 0),
        &["The data does not take over these files"],
    );
}

#[test]
fn deployed_release_is_applied_after_a_restore_and_never_without_a_record() {
    if !is_possible() {
        return;
    }
    let world = with_repository(started("kept-restore"));
    let backup = format!(
        "Backup(to=Secret('backups'), paths={:?}, schedule='0 3 29 2 *')",
        world.path("store")
    );
    let fields =
        format!("role='nobody', environment='devel', data=Data('site', '.', backup={backup})");
    write(&world, "code", "1\n");
    write(&world, "old", "1\n");
    deploy(&world, &fields);
    inside(&world, 0, "echo saved | tee page ~/note");
    run(&world, "cron start web-backup-site", 0);
    wait("the backup", || {
        text(&world.client(&["logs", "web-backup-site"])).contains("Saved")
    });
    write(&world, "code", "2\n");
    fs::remove_file(world.path("app/old")).unwrap();
    deploy(&world, &fields);
    inside(&world, 0, "echo later | tee page ~/note");
    run(&world, "data restore web --yes", 0);
    assert_eq!(
        words(&world, "cat code page ~/note; ls"),
        "2 saved saved code page"
    );

    run(&world, "stop web", 0);
    run(&world, "run web -- rm {{data[site]}}/.release", 0);
    let output = text(&world.client(&["start", "web"]));
    assert_has(&output, &["the record of its last release"]);
    let remedy = output.split("program's: aurora ").nth(1).unwrap();
    run(
        &world,
        &Vec::from_iter(remedy.split_whitespace().take(7)).join(" "),
        0,
    );
    wait("the start", || {
        world
            .client(&["exec", "web", "--", "true"])
            .status
            .success()
    });
}

#[test]
fn full_disk_changes_no_file() {
    if !require_root() {
        return;
    }
    let mut world = World::new("kept-full");
    let _mount = Mount::new(
        &world,
        "agent-data",
        "mount -t tmpfs -o mode=755,size=1m none agent-data",
    );
    world.start_all();
    await_agent(&world);
    write(&world, "a", "1\n");
    deploy(&world, KEPT);
    write(&world, "a", "2\n");
    write(&world, "large", &"x".repeat(2 << 20));
    assert_has(
        &deploy_jobs(&world, &format!("web({KEPT})"), 4),
        &["No space left on device"],
    );
    assert_eq!(words(&world, "cat a; ls"), "1 a");
    assert!(!data_path(&world).join(".staging").exists());
}
