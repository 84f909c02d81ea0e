//! The sandbox on a Mesos agent: fetched files, logs and copies.

use crate::cluster::{Mesos, start_scheduler};
use crate::job_file::{create, key, logs, try_create, wait_for};
use crate::lifecycle::submit;
use aurora_harness::job;
use aurora_harness::world::{World, text, wait};
use aurora_testkit::require_root;
use aurora_thrift::api::{MesosFetcherUri, ScheduleStatus as S};
use aurora_thrift::service::Request;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

/// The directory that Mesos has created for the task of a job.
fn run_directory(world: &World, mesos: &Mesos, name: &str) -> PathBuf {
    let tasks = job::tasks_with_retries(world);
    let task = tasks.iter().find(|it| job::job_of(it) == name).unwrap();
    let framework = mesos.state()["frameworks"][0]["id"].clone();
    let agent = task.assigned_task.as_ref().unwrap().slave_id.clone();
    PathBuf::from(format!(
        "{}/slaves/{}/frameworks/{}/executors/thermos-{}/runs/latest",
        mesos.agent_dir(),
        agent.unwrap(),
        framework.as_str().unwrap(),
        job::id_of(task)
    ))
}

#[test]
fn fetched_files_stay_in_place_and_console_output_reaches_mesos() {
    let mut world = World::new("mesos-fetch");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    world.flags.extend([
        "-enable_mesos_fetcher=true".to_owned(),
        "-thermos_executor_flags=--runner-logger-destination=both".to_owned(),
    ]);
    start_scheduler(&mut world, &mesos);
    fs::write(world.path("input"), "fetched\n").unwrap();
    for (name, cmdline) in [
        ("upstream", "cp ../in* . && cat input && echo error >&2"),
        ("own", "cat input && echo error >&2"),
    ] {
        let mut request = job::create(name, 1, false, cmdline);
        if let Request::CreateJob(job) = &mut request {
            let task = job.description.as_mut().unwrap().task_config.as_mut();
            task.unwrap().mesos_fetcher_uris.push(MesosFetcherUri {
                value: Some(world.path("input").display().to_string()),
                ..MesosFetcherUri::default()
            });
        }
        submit(&world, &request);
        wait_for(&world, name, S::Finished);
        let read =
            |file| fs::read_to_string(run_directory(&world, &mesos, name).join(file)).unwrap();
        assert_eq!(read("input"), "fetched\n");
        assert!(read("stdout").contains("fetched\n") && read("stderr").contains("error\n"));
        assert_eq!(logs(&world, name, &["--stdout"]), "fetched\n");
    }
}

#[test]
fn logs_are_followed_through_rotation_and_restarts() {
    let mut world = World::new("mesos-logs");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    start_scheduler(&mut world, &mesos);
    // Identical lines, so that no file can be recognized by its content.
    let rotating = "Process(name='main', max_failures=2, min_duration=0, \
        logger=Logger(mode='rotate', rotate=RotatePolicy(log_size=4*KB, backups=50)), \
        cmdline='for i in 1 2 3 4 5 6; do yes line | head -n 600; sleep 0.4; done; \
        echo end; test -e again || { touch again; exit 1; }')";
    assert!(
        try_create(&world, "rotating", rotating, "")
            .status
            .success()
    );
    let expected = ("line\n".repeat(3600) + "end\n").repeat(2);
    for options in [&["-f", "--tail=all"][..], &[]] {
        let output = logs(&world, "rotating", options);
        let runs: Vec<usize> = output.split("end\n").map(str::len).collect();
        assert!(output == expected, "{options:?}: bytes per run: {runs:?}");
    }
    assert_eq!(logs(&world, "rotating", &["--tail=2"]), "line\nend\n");
    let timed = logs(&world, "rotating", &["--tail=1", "--timestamps"]);
    assert!(timed.starts_with("20"), "{timed}");

    // Upstream's executor writes the same files, but neither an order nor an index.
    create(&world, "upstream", "echo one; exec sleep 1000", "");
    wait_for(&world, "upstream", S::Running);
    wait("the output", || logs(&world, "upstream", &[]) == "one\n");
    let run = run_directory(&world, &mesos, "upstream");
    let directory = run.join("sandbox/.logs/other/0");
    fs::remove_file(run.join("order")).unwrap();
    fs::create_dir_all(&directory).unwrap();
    fs::write(directory.join("stdout"), "first\n").unwrap();
    let output = world.path("followed");
    let script = format!(
        "AURORA_CONFIG_ROOT={} exec {} task logs -f --no-names --process=other {} > {}",
        world.dir.display(),
        aurora_harness::world::AURORA,
        key("upstream"),
        output.display()
    );
    let _follower = aurora_harness::program::Program::start(
        std::process::Command::new("sh").args(["-c", &script]),
    );
    let has = |text: &str| fs::read_to_string(&output).is_ok_and(|it| it == text);
    wait("the first line", || has("first\n"));
    fs::write(directory.join("stdout.1"), "first\nsecond\n").unwrap();
    fs::write(directory.join("new"), "the third line\n").unwrap();
    fs::rename(directory.join("new"), directory.join("stdout")).unwrap();
    wait("the rotated lines", || {
        has("first\nsecond\nthe third line\n")
    });

    mesos.kill_agent();
    let failed = world.client(&["task", "logs", &key("upstream")]);
    mesos.start_agent();
    assert_eq!(failed.status.code(), Some(4));
    assert!(
        text(&failed).contains("cannot reach its Mesos agent"),
        "{}",
        text(&failed)
    );
}

#[test]
fn copies_contain_task_files_but_no_executor_files() {
    if !require_root() {
        return;
    }
    let mut world = World::new("mesos-copy");
    let Some(mesos) = Mesos::start(&world) else {
        return;
    };
    start_scheduler(&mut world, &mesos);
    let script = "mkdir -p tree/a/a && head -c 700000 /dev/urandom > 'tree/a/a/b +c%' && touch tree/empty && \
                  chmod 750 tree/empty && ln -s .. tree/a/up && mkfifo tree/pipe && \
                  ln -s ../order order && ln -s /etc/passwd outside";
    create(&world, "files", script, "");
    wait_for(&world, "files", S::Finished);
    let copy = |path: &str| {
        let source = format!("{}/0:{path}", key("files"));
        world.client(&["task", "cp", &source, world.path("copy").to_str().unwrap()])
    };
    let copied = copy("tree");
    assert!(copied.status.success(), "{}", text(&copied));
    assert!(
        text(&copied).contains("tree/a/up: skipped"),
        "{}",
        text(&copied)
    );
    let original = run_directory(&world, &mesos, "files").join("sandbox/tree/a/a/b +c%");
    assert!(fs::read(world.path("copy/a/a/b +c%")).unwrap() == fs::read(original).unwrap());
    let mode = fs::metadata(world.path("copy/empty"))
        .unwrap()
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o750);
    assert!(copy("tree/a/a/.").status.success() && world.path("copy/b +c%").exists());
    for (path, reason) in [
        ("order", "Permission denied"),
        ("../checkpoint", "Permission denied"),
        ("outside", "symlinks out of the sandbox"),
        ("/etc/passwd", "aurora task scp"),
        ("../../other", "aurora task scp"),
        ("missing/file", "missing/file does not exist"),
    ] {
        let rejected = copy(path);
        assert!(!rejected.status.success(), "{path}");
        assert!(
            text(&rejected).contains(reason),
            "{path}: {}",
            text(&rejected)
        );
    }
}
