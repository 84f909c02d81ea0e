//! What a deploy reports about uploads, and the times of their files.

use aurora_harness::world::{World, create_shared_dir, role, wait};
use std::fs;

/// Writes a job file with one job for each name. Each instance records the times of its files.
fn describe(world: &World, names: &[&str], fields: &str) {
    let (role, out) = (role(), world.path("out").display().to_string());
    let text = format!(
        "record = 'stat -c %Y app app/a | sort -u >times; cp times {out}/{{{{mesos.instance}}}}; exec sleep 600'
jobs = [Job(cluster='local', role='{role}', environment='devel', name=name, files=[Files('app')], {fields},
  task=Task(processes=[Process(name='main', cmdline=record)], resources=Resources(cpu=0.05, ram=32*MB, disk=1*MB)))
  for name in {names:?}]"
    );
    fs::write(world.path("app.aurora"), text).unwrap();
}

fn write(world: &World, name: &str, content: &str) {
    fs::create_dir_all(world.path("app")).unwrap();
    fs::write(world.path("app").join(name), content).unwrap();
}

#[track_caller]
fn run(world: &World, command: &str, status: i32) -> String {
    let file = world.path("app.aurora").display().to_string();
    let args = command
        .split(' ')
        .map(|it| if it == "FILE" { &file } else { it });
    let output = world.client(&Vec::from_iter(args));
    let all = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert_eq!(output.status.code(), Some(status), "{command}: {all}");
    all
}

#[test]
fn plan_warns_once_lists_changes_and_rejects_too_many_files() {
    let mut world = World::new("uploads-plan");
    world.start_scheduler();
    world.wait_for_leader();
    describe(&world, &["one", "two"], "cron_schedule='0 3 1 1 *'");
    for name in ["a", "b", "run.sh"] {
        write(&world, name, "true\r\n");
    }
    assert_eq!(run(&world, "deploy FILE", 0).matches("CRLF").count(), 1);
    assert!(run(&world, "deploy FILE --list-files", 0).contains("No files have changed"));

    write(&world, "a", "TRUE\r\n");
    fs::rename(world.path("app/b"), world.path("app/c")).unwrap();
    let plan = run(&world, "deploy FILE --dry-run --list-files", 0);
    assert!(
        plan.contains("/two:\n  added    app/c\n  changed  app/a\n  removed  app/b\n"),
        "{plan}"
    );
    assert_eq!(plan.matches("Files of").count(), 1);

    let mut stored = fs::read_dir(world.path("db/files/roles").join(role())).unwrap();
    let digest = stored.next().unwrap().unwrap().file_name();
    for (job, status) in [("one", 200), ("other", 404)] {
        let path = format!(
            "/bundles/{}/devel/{job}/{}/entries",
            role(),
            digest.display()
        );
        assert_eq!(world.get(&path).unwrap().0, status);
    }

    (0..300).for_each(|it| write(&world, &it.to_string(), "x"));
    let key = format!("local/{}/devel/one", role());
    for command in [
        "deploy".to_owned(),
        format!("job plan {key}"),
        format!("cron schedule {key}"),
    ] {
        let error = run(&world, &format!("{command} FILE"), 4);
        assert!(
            error.contains("need 1.2 MB of disk") && !error.contains("Uploaded"),
            "{error}"
        );
    }
}

#[test]
fn files_have_one_time_that_increases_with_each_content() {
    let mut world = World::new("uploads-times");
    world.start_all();
    create_shared_dir(&world.path("out"));
    let deploy = |content, fields| {
        write(&world, "a", content);
        let update = "update_config=UpdateConfig(watch_secs=1, batch_size=2)";
        describe(
            &world,
            &["web"],
            &format!("service=True, {update}, {fields}"),
        );
        run(&world, "deploy FILE", 0)
    };
    let take_time = |instance: u32| -> u64 {
        let path = world.path(&format!("out/{instance}"));
        let read = || fs::read_to_string(&path).unwrap_or_default();
        wait("the recorded time", || !read().is_empty());
        let time = read().trim().parse().unwrap();
        fs::remove_file(&path).unwrap();
        time
    };
    deploy("A", "instances=1");
    let first = take_time(0);
    assert!(deploy("A", "instances=1").contains("unchanged"));
    assert!(deploy("A", "instances=2").contains("scale"));
    assert_eq!(take_time(1), first);
    deploy("A", "env={'X': 'y'}");
    assert_eq!(take_time(0), first);
    deploy("B", "instances=1");
    let second = take_time(0);
    run(&world, "job revert web", 0);
    assert!(first < second && second < take_time(0));
}

#[test]
fn terminated_tasks_keep_only_what_they_wrote() {
    let mut world = World::new("uploads-terminal");
    world.start_all();
    let script = "echo B 1<>app/edited; cp -p app/same app/replaced; mv app/old app/moved; echo own >app/dir/own; \
                  ln -s /etc app/link; chmod 700 app/out; cat app/same; exec sleep 600";
    let text = format!(
        "jobs = [Service(cluster='local', role='{}', name='web', files='app', command='{script}',
                         isolate=False, clean_workdir=False, update_config=UpdateConfig(watch_secs=1))]",
        role()
    );
    fs::write(world.path("app.aurora"), text).unwrap();
    for directory in ["dir", "deep/er", "out"] {
        fs::create_dir_all(world.path("app").join(directory)).unwrap();
    }
    for name in ["same", "edited", "replaced", "old", "dir/a", "deep/er/a"] {
        write(&world, name, "A\n");
    }
    let find = |expression: &str| {
        let script = format!("find . {expression} | LC_ALL=C sort | xargs");
        let mut shell = std::process::Command::new("sh");
        shell.args(["-c", &script]).current_dir(world.path("agent"));
        String::from_utf8(shell.output().unwrap().stdout).unwrap()
    };
    let files = || find("-path '*/sandbox/app/*' -printf '%f\\n'");
    run(&world, "deploy FILE", 0);
    let running = "a a deep dir edited er link moved out own replaced same\n";
    wait("the task's changes", || files() == running);
    write(&world, "same", "C\n");
    run(&world, "deploy FILE", 0);
    wait("the second task", || {
        run(&world, "task logs web", 0).contains('C')
    });
    assert_eq!(find("-path './fetched/*' -type f -printf 'x\\n'"), "x\n");
    run(&world, "job stop web", 0);
    let twice = "dir dir edited edited link link moved moved out out own own replaced replaced\n";
    wait("the removal of unmodified files", || files() == twice);
    assert!(run(&world, "task logs web", 0).contains('C'));
}
