//! Data at a path in the project's tree, and the warnings about files that are not kept.

use crate::deploy::plans::{assert_has, run, started};
use crate::images::image_jobs::write_jobs;
use aurora_harness::world::{World, client_program, free_port, role, text, wait};
use aurora_testkit::require_root;
use std::fs;
use std::process::Command;

/// Adds a row at each start, and leaves it in the write-ahead log.
const SERVER: &str = "import os, socket, sqlite3, time
db = sqlite3.connect('var/db.sqlite3', isolation_level=None)
db.executescript('pragma journal_mode=wal; create table if not exists starts(at); insert into starts values(1)')
print('starts:', db.execute('select count(*) from starts').fetchone()[0], flush=True)
listener = socket.create_server(('127.0.0.1', int(os.environ['PORT'])))
time.sleep(600)
";
const DATA: &str = "data=[Data('db', 'var/db.sqlite3'), Data('media', 'media')]";

fn project(name: &str) -> World {
    let world = started(name);
    for (name, content) in [
        ("server.py", SERVER),
        ("var/.keep", ""),
        ("media/.keep", ""),
    ] {
        let path = world.path("app").join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
    world
}

/// Deploys without a clean working directory, so that new data starts empty. `kept_workdir` tests the default.
#[track_caller]
fn deploy(world: &World, fields: &str, flag: &str) -> String {
    let source = format!(
        "jobs = [Service(role='{}', name='web', files=Files('app', to='.'), command='exec /usr/bin/python3 server.py',
                expose=Expose('tcp', {}, http=False), env={{'PORT': '{{{{thermos.ports[tcp]}}}}'}},
                clean_workdir=False, {fields})]",
        role(),
        free_port()
    );
    run(
        world,
        &format!("deploy {flag} {}", write_jobs(world, &source)),
        0,
    )
}

/// Runs a script in the world's directory, with the client as `aurora`.
#[track_caller]
fn shell(world: &World, script: &str) -> String {
    let script = format!(
        "aurora() {{ '{}' \"$@\"; }}\n{script}",
        client_program().display()
    );
    let mut command = Command::new("sh");
    command.args(["-ec", &script]).current_dir(&world.dir);
    let output = command
        .env("HOME", &world.dir)
        .env("AURORA_CONFIG_ROOT", &world.dir)
        .output()
        .unwrap();
    assert!(output.status.success(), "{script}: {}", text(&output));
    text(&output)
}

fn await_starts(world: &World, count: u32) {
    wait("the start", || {
        text(&world.client(&["logs", "web"])).contains(&format!("starts: {count}"))
    });
}

/// Returns the manual's steps for the task that a plan warns about.
fn rescue_steps(plan: &str) -> String {
    let task = plan
        .split("--task ")
        .nth(1)
        .unwrap()
        .split(' ')
        .next()
        .unwrap();
    let manual = include_str!("../../../packaging/manual/data.md");
    let steps = manual.split("data_links.rs -->\n```sh\n").nth(1).unwrap();
    steps.split("```").next().unwrap().replace("TASK", task)
}

#[test]
fn database_is_saved_without_a_start_on_empty_data() {
    if !require_root() {
        return;
    }
    let world = project("rescue-in-two-deploys");
    deploy(&world, "", "--yes");
    await_starts(&world, 1);
    let steps = rescue_steps(&deploy(&world, "data=Data('db')", "--yes"));
    let steps = steps.replace("aurora start web", "");
    shell(&world, &steps.replace("db.sqlite3", "var/db.sqlite3"));
    deploy(&world, DATA, "--yes");
    await_starts(&world, 2);
}

#[test]
fn rows_and_uploads_in_the_tree_survive_a_kill_and_a_deploy() {
    if !require_root() {
        return;
    }
    let world = project("data-links");
    fs::write(world.path("app/media/logo.png"), "local").unwrap();
    let output = deploy(&world, DATA, "--yes");
    assert_has(&output, &["data 'media' hides", ": media/logo.png."]);
    assert!(!output.contains("outside a data directory"), "{output}");
    await_starts(&world, 1);
    let listing = shell(
        &world,
        "aurora exec web -- sh -c 'echo photo > media/a.jpg; ls media var'",
    );
    assert_eq!(listing, "media:\na.jpg\n\nvar:\ndb.sqlite3\n");
    // The usual guard against path traversal.
    let guard = "aurora exec web -- sh -c 'test $(realpath media/a.jpg) = $(pwd -P)/media/a.jpg'";
    shell(&world, guard);
    world.client(&["exec", "web", "--", "pkill", "-KILL", "python3"]);
    await_starts(&world, 2);
    // With a build, the uploads are a read-only layer below the sandbox.
    let output = deploy(&world, &format!("{DATA}, build='touch built'"), "--yes");
    assert!(!output.contains("outside a data directory"), "{output}");
    await_starts(&world, 3);
    assert_eq!(
        shell(&world, "aurora run web -- cat media/a.jpg 2>/dev/null"),
        "photo\n"
    );
    assert_eq!(shell(&world, "aurora exec web -- ls media"), "a.jpg\n");
    shell(&world, guard);
    let by_own_path = shell(
        &world,
        "aurora exec web -- sh -c 'ls $AURORA_SANDBOX/media'",
    );
    assert_eq!(by_own_path, "a.jpg\n");
}

#[test]
fn link_to_a_single_file_cannot_be_replaced() {
    if !require_root() {
        return;
    }
    let world = project("protected-link");
    for fields in ["", "build='true'", "build='true', isolate=False"] {
        deploy(&world, &format!("{DATA}, {fields}"), "--yes");
        for command in ["exec", "run"] {
            for change in ["touch new; mv new var/db.sqlite3", "rm var/db.sqlite3"] {
                let script = format!("! aurora {command} web -- sh -c '{change}'");
                assert_has(&shell(&world, &script), &["Device or resource busy"]);
            }
        }
    }
    await_starts(&world, 3);
}

#[test]
fn batch_job_and_run_fail_if_they_have_replaced_a_link() {
    let world = started("replaced-link");
    let job = |command: &str, status| {
        let source = format!(
            "jobs = [Job(role='{}', name='migrate', data=Data('db', 'app.db'), isolate=False, command='{command}')]",
            role()
        );
        run(
            &world,
            &format!("deploy {}", write_jobs(&world, &source)),
            status,
        )
    };
    let replace = "echo new > next; mv next app.db";
    assert_has(&job(replace, 4), &["has replaced app.db"]);
    job("echo old > app.db", 0);
    let output = shell(
        &world,
        &format!("! aurora run migrate -- sh -c '{replace}'"),
    );
    assert_has(&output, &["has replaced app.db"]);
    assert_has(
        &shell(&world, "aurora run migrate -- cat app.db"),
        &["old\n"],
    );
}

#[test]
fn printed_steps_rename_a_single_file_before_or_after_the_deploy() {
    if !require_root() {
        return;
    }
    let world = project("renamed-file");
    deploy(&world, DATA, "--yes");
    await_starts(&world, 1);
    let mut previous = "db.sqlite3";
    for (name, flag, starts) in [("a b.db", "--dry-run", 2), ("prod.db", "--yes", 3)] {
        let server = SERVER.replace("db.sqlite3", name);
        fs::write(world.path("app/server.py"), server).unwrap();
        let data = DATA.replace("db.sqlite3", name);
        let plan = deploy(&world, &data, flag);
        let text = format!("starts empty as {name}, unless you rename its file {previous}");
        assert_has(&plan, &[&text]);
        let line = plan.lines().find(|it| it.contains(&text)).unwrap();
        let steps = Vec::from_iter(line.split('`').skip(1).step_by(2));
        shell(&world, &steps.join("\n"));
        deploy(&world, &data, "--yes");
        await_starts(&world, starts);
        previous = name;
    }
}

#[test]
fn job_does_not_start_empty_beside_its_renamed_database() {
    if !require_root() {
        return;
    }
    let world = project("renamed-database");
    let deploy = |file: &str, status: i32| {
        let source = format!(
            "job = Job(role='{}', name='migrate', data=Data('db', '{file}'))
script = 'import sqlite3, sys; sqlite3.connect(sys.argv[1]).execute(sys.argv[2])'
jobs = [job(command='python3 -c \"%s\" {file} VACUUM' % script)]",
            role()
        );
        run(
            &world,
            &format!("deploy --yes {}", write_jobs(&world, &source)),
            status,
        )
    };
    deploy("old.db", 0);
    assert_has(
        &deploy("new.db", 4),
        &[
            "has no file new.db, so the job fails",
            "has the database \"old.db\", but no \"new.db\"",
        ],
    );
    shell(
        &world,
        "aurora run migrate -- sh -c 'cd {{data[db]}}; mv old.db new.db'",
    );
    deploy("new.db", 0);
}

#[test]
fn search_sees_past_a_large_release_and_says_if_it_is_cut_short() {
    if !require_root() {
        return;
    }
    let world = project("large-release");
    for number in 0..6_000 {
        fs::write(world.path(&format!("app/{number}.php")), "code").unwrap();
    }
    deploy(&world, DATA, "--yes");
    let await_warning = |script: &str, warning: &str| {
        shell(&world, &format!("aurora exec web -- sh -c '{script}'"));
        wait(warning, || {
            deploy(&world, DATA, "--dry-run").contains(warning)
        });
    };
    await_warning(
        "mkdir uploads; echo photo > uploads/a.jpg",
        "files in uploads",
    );
    await_warning(
        "mkdir dist; cd dist; seq 6000 | xargs touch",
        "was cut short",
    );
    assert_has(&run(&world, "doctor", 0), &["[files_not_checked]"]);
}

#[test]
fn files_in_the_tree_are_reported_and_the_manual_saves_them() {
    if !require_root() {
        return;
    }
    let world = project("unkept-files");
    let output = deploy(&world, "build='touch built'", "--yes");
    await_starts(&world, 1);
    assert_has(
        &output,
        &["Warning: ", "the SQLite database var/db.sqlite3"],
    );
    let create =
        "for it in media/2027 thumbnails cache logs; do mkdir -p $it; echo photo > $it/a.jpg; done";
    shell(&world, &format!("aurora exec web -- sh -c '{create}'"));
    let fields = format!("{DATA}, disposable='thumbnails'");
    let mut plan = String::new();
    wait("the plan's warning", || {
        plan = deploy(&world, &fields, "--dry-run");
        plan.contains("var/db.sqlite3, files in media outside")
    });
    assert_has(&plan, &["The data does not take over these files"]);
    wait("the remedy", || {
        let output = deploy(&world, "disposable='thumbnails'", "--dry-run");
        output.contains("Data('db', 'var/db.sqlite3'), Data('media', 'media')")
    });
    let single = deploy(&world, "data=Data('db', 'db.json')", "--dry-run");
    assert_has(&single, &["is the single file db.json"]);
    deploy(&world, &fields, "--yes");

    let steps = rescue_steps(&plan);
    shell(&world, &steps.replace("db.sqlite3", "var/db.sqlite3"));
    await_starts(&world, 2);
    let of_media = steps.replace("db.sqlite3 ", "media/. ");
    shell(&world, &of_media.replace("[db]", "[media]"));
    assert_eq!(shell(&world, "aurora exec web -- ls media"), "2027\n");
    assert_eq!(
        shell(&world, "aurora exec web -- cat media/2027/a.jpg"),
        "photo\n"
    );
}

#[test]
fn ignored_database_is_named_unless_gitignore_omits_it() {
    let world = project("ignored-database");
    fs::write(world.path("app/.gitignore"), "local.db").unwrap();
    for name in ["app/local.db", "app/reference.db"] {
        fs::write(world.path(name), "SQLite format 3\0").unwrap();
    }
    let plan = |files: &str| {
        let job = format!(
            "Service(role='{}', name='web', files={files}, command='true')",
            role()
        );
        let file = write_jobs(&world, &format!("jobs = [{job}]"));
        run(&world, &format!("deploy --dry-run --list-files {file}"), 0)
    };
    assert_has(
        &plan("Files('app', gitignore=False)"),
        &["databases that Git ignores: app/local.db. "],
    );
    let output = plan("'app'");
    assert!(
        !output.contains("local.db") && output.contains("reference.db"),
        "{output}"
    );
}
