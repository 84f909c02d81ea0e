//! What `aurora doctor` and plans find in running services.

use super::health::{Hook, succeed};
use crate::deploy::plans::{await_agent, started};
use crate::images::image_jobs::write_jobs;
use aurora_harness::world::{World, free_port, role, text, wait};
use aurora_testkit::require_root;
use serde_json::Value;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

fn deploy(world: &World, command: &str, instances: u32, flag: &str) -> String {
    let source = format!(
        "jobs = [Service(cluster='local', role='{}', environment='devel', name='shop', command={command:?},\n\
         instances={instances}, clean_workdir=False, update_config=UpdateConfig(watch_secs=0))]\n",
        role()
    );
    let path = world.path("shop.aurora");
    fs::write(&path, source).unwrap();
    let output = world.client(&["deploy", path.to_str().unwrap(), flag]);
    assert!(output.status.success(), "{}", text(&output));
    text(&output)
}

fn await_note(world: &World, kind: &str) -> String {
    let mut found = None;
    wait(kind, || {
        let report: Value =
            serde_json::from_slice(&world.client(&["doctor", "--json"]).stdout).unwrap();
        assert!(!report["problems"].to_string().contains(kind), "{report}");
        let notes = report["notes"].as_array().unwrap();
        found = notes
            .iter()
            .find(|it| it["kind"] == kind)
            .map(Value::to_string);
        found.is_some()
    });
    found.unwrap()
}

#[test]
fn database_in_the_sandbox_is_reported_before_it_is_lost() {
    let world = started("sandbox-database");
    let command = r"printf 'SQLite format 3\0' > shop.db; exec sleep 600";
    deploy(&world, command, 1, "--yes");
    let mut report = Value::Null;
    wait("the problem", || {
        report = serde_json::from_slice(&world.client(&["doctor", "--json"]).stdout).unwrap();
        report["problems"]
            .to_string()
            .contains("Data('shop', 'shop.db')")
    });
    assert!(!report["notes"].to_string().contains("shop.db"), "{report}");
    wait("the plan's warning", || {
        deploy(&world, "exec sleep 600", 1, "--dry-run").contains("database shop.db")
    });
    let growth = deploy(&world, command, 2, "--dry-run");
    assert!(!growth.contains("SQLite database"), "{growth}");
    deploy(&world, command, 2, "--yes");
    wait("the warning for the removed instance", || {
        deploy(&world, command, 1, "--dry-run").contains("instance 1 has written")
    });

    // A slow host gives no warning, and a task that has just started has no database yet.
    let job = format!("{}/devel/shop", role());
    wait("the warning of a restart", || {
        let pace = [
            "--watch-secs=0",
            "--batch-size=2",
            "--healthcheck-interval-seconds=1",
        ];
        let output = text(&world.client(&[&["restart", &job], &pace[..]].concat()));
        assert!(output.contains("--new-secrets"), "{output}");
        output.contains("database shop.db")
    });
    wait("the warning of scaling down", || {
        world.client(&["scale", &job, "2"]);
        text(&world.client(&["scale", &job, "1"])).contains("instance 1 has written")
    });
    let mut output = String::new();
    wait("the warning of a stop", || {
        world.client(&["start", &job]);
        output = text(&world.client(&["stop", &job]));
        output.contains("database shop.db")
    });
    let remedy = output.split("'aurora ").nth(1).unwrap();
    let mut copy = Vec::from_iter(remedy.split(" .'").next().unwrap().split(' '));
    let saved = world.path("saved.db");
    copy.push(saved.to_str().unwrap());
    let copied = text(&world.client(&copy));
    assert_eq!(fs::read(&saved).expect(&copied), b"SQLite format 3\0");
}

#[test]
fn database_is_a_problem_and_uploads_notify_without_an_inspection_on_request() {
    let mut world = World::new("unasked-database");
    let hook = Hook::start("200 OK");
    world.flags.push(format!("-notify_url={}", hook.url()));
    world.start_all();
    await_agent(&world);
    deploy(
        &world,
        "mkdir notes; echo a > notes/a; exec sleep 600",
        1,
        "--yes",
    );
    assert!(await_note(&world, "files_not_persistent").contains("files in notes"));
    let path = world.path("shop.aurora");
    let source = fs::read_to_string(&path).unwrap();
    for (name, create) in [
        ("blog", r"printf 'SQLite format 3\\0' > blog.db"),
        ("album", "echo a > photo; touch -d 1min photo"),
        ("wiki", "echo a > written-at-the-start"),
    ] {
        let source = source
            .replace("'shop'", &format!("'{name}', expose={}", free_port()))
            .replace("sleep 600", "python3 -m http.server $PORT")
            .replace("mkdir notes", &format!("{create}; mkdir notes"));
        fs::write(&path, source).unwrap();
        let job = format!("local/{}/devel/{name}", role());
        let output = world.client(&["job", "create", &job, path.to_str().unwrap()]);
        assert!(output.status.success(), "{}", text(&output));
    }
    let messages = |kind, name| hook.messages(kind, &format!("{}/devel/{name}", role()));
    wait("a notification for each of the two", || {
        // This makes the agent report, which it otherwise does once a minute.
        world.get("/metrics").unwrap();
        !messages("database_not_persistent", "blog").is_empty()
            && !messages("files_not_persistent", "album").is_empty()
    });
    assert_eq!(
        messages("files_not_persistent", "album")[0]["severity"],
        "note"
    );
    for name in ["blog", "wiki", "shop"] {
        assert!(messages("files_not_persistent", name).is_empty(), "{name}");
    }
    let (_, metrics) = world.get("/metrics").unwrap();
    let problems = Vec::from_iter(
        metrics
            .lines()
            .filter(|it| it.starts_with("aurora_problem{")),
    );
    assert!(
        problems.len() == 1 && problems[0].contains("/blog"),
        "{problems:?}"
    );

    succeed(
        &world,
        &format!("job killall --no-batching local/{}/devel/blog", role()),
    );
    wait("doctor to pass", || {
        world.client(&["doctor"]).status.success()
    });
    let report = succeed(&world, "doctor");
    assert!(report.contains("the file photo"), "{report}");
    assert_eq!(messages("files_not_persistent", "album").len(), 1);
}

#[test]
fn restart_is_advised_for_a_replaced_program_but_not_for_a_removed_one() {
    if !require_root() {
        return;
    }
    let installed = tempfile::tempdir_in("/usr/local").unwrap();
    fs::set_permissions(installed.path(), Permissions::from_mode(0o755)).unwrap();
    let program = installed.path().join("sh");
    fs::copy("/bin/sh", &program).unwrap();
    let world = started("replaced-program");
    let command = format!(
        "exec {} -c 'echo loaded; sleep 600; true'",
        program.display()
    );
    deploy(&world, &command, 1, "--yes");
    let job = format!("{}/devel/shop", role());
    wait("the program", || {
        text(&world.client(&["logs", &job])).contains("loaded")
    });
    fs::remove_file(&program).unwrap();
    let note = await_note(&world, "cannot_restart");
    assert!(note.contains(program.to_str().unwrap()), "{note}");
    let report = succeed(&world, "doctor");
    assert!(!report.contains("aurora restart"), "{report}");
    fs::copy("/bin/sh", &program).unwrap();
    let note = await_note(&world, "library_replaced");
    assert!(
        note.contains(&format!("Run 'aurora restart {job}'.")),
        "{note}"
    );
}

#[test]
fn removed_entry_of_paths_is_noted() {
    if !require_root() {
        return;
    }
    let world = started("removed-path");
    let shared = world.path("shared");
    fs::create_dir(&shared).unwrap();
    let source = format!(
        "jobs = [Service(role='{}', name='shop', paths={shared:?}, command='exec sleep 600')]",
        role()
    );
    succeed(&world, &format!("deploy {}", write_jobs(&world, &source)));
    assert!(!succeed(&world, "doctor").contains("cannot start again"));
    fs::remove_dir(&shared).unwrap();
    let note = await_note(&world, "cannot_restart");
    assert!(note.contains(shared.to_str().unwrap()), "{note}");
}

#[test]
fn removed_launcher_is_noted_although_no_process_uses_it() {
    if !require_root() {
        return;
    }
    let world = started("removed-launcher");
    let script = tempfile::NamedTempFile::new_in("/usr/local/bin")
        .unwrap()
        .into_temp_path();
    let launcher = script.to_path_buf();
    fs::write(&script, "#!/bin/sh\nexec sleep 600\n").unwrap();
    fs::set_permissions(&script, Permissions::from_mode(0o755)).unwrap();
    let name = launcher.file_name().unwrap().to_str().unwrap();
    let commands = [
        ("absolute", format!("{} --quiet 2>&1", launcher.display())),
        ("named", format!("exec {name} 'a b'")),
        ("optional", format!("{name}-other || exec sleep 600")),
        ("builtin", "eval sleep 600".to_owned()),
    ];
    let jobs = commands.map(|(name, command)| {
        format!(
            "Service(role='{}', name='{name}', command={command:?})",
            role()
        )
    });
    let source = format!("jobs = [{}]", jobs.join(", "));
    succeed(&world, &format!("deploy {}", write_jobs(&world, &source)));
    assert!(!succeed(&world, "doctor").contains("cannot start again"));
    script.close().unwrap();
    wait("both notes", || {
        let report = succeed(&world, "doctor");
        report.contains("/absolute cannot start again")
            && report.contains("/named cannot start again")
    });
    let report = succeed(&world, "doctor");
    assert_eq!(report.matches("cannot start again").count(), 2, "{report}");
}
