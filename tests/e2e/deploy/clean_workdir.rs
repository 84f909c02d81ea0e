//! The working directory, `HOME`, and uploads as shared layers.

use super::build_steps::{Mount, inside, shell, write};
use super::plans::{assert_has, key, run, started};
use crate::images::containers;
use crate::images::image_jobs::{exec, set_secret_in, succeed, write_jobs};
use aurora_harness::engine;
use aurora_harness::world::{World, exchange, role, text, wait};
use aurora_testkit::require_root;
use serde_json::{Value, json};
use std::fs;

/// Deploys the service `web` from the directory `app`, which also has the job file.
#[track_caller]
fn deploy(world: &World, fields: &str) -> String {
    let source = format!(
        "jobs = [Service(name='web', role='{}', files='.', command='exec sleep 600',
                update_config=UpdateConfig(watch_secs=1))({fields})]",
        role()
    );
    write(world, "app.aurora", &source);
    let path = world.path("app/app.aurora");
    run(world, &format!("deploy --yes {}", path.display()), 0)
}

/// Returns the observer's status and page for a path of the running task, which the scheduler must relay too.
fn observe(world: &World, route: &str, path: &str) -> (u16, String) {
    let status = world.client(&["job", "status", &key("web"), "--json"]);
    let jobs: Value = serde_json::from_slice(&status.stdout).unwrap();
    let task = jobs[0]["active"][0]["assignedTask"]["taskId"]
        .as_str()
        .unwrap();
    let request = format!(
        "GET /{route}/{task}/{path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
    );
    let (status, _, body) = exchange(world.observer_port, request.as_bytes()).unwrap();
    let body = String::from_utf8(body).unwrap();
    let relayed = world
        .get(&format!("/agents/127.0.0.1/{route}/{task}/{path}"))
        .unwrap();
    assert_eq!(relayed.0 == 200, status == 200, "{path}: {relayed:?}");
    assert!(
        route != "download" || status != 200 || relayed.1 == body,
        "{path}: {relayed:?}"
    );
    (status, body)
}

#[track_caller]
fn copied(world: &World, source: &str) -> String {
    let target = world.path("copy");
    run(world, &format!("task cp {source} {}", target.display()), 0);
    fs::read_to_string(target).unwrap()
}

fn layer_count(world: &World) -> usize {
    let builds = fs::read_dir(world.path("agent/builds"))
        .into_iter()
        .flatten()
        .flatten();
    builds.filter(|it| it.path().join("tree").exists()).count()
}

#[test]
fn working_directory_has_only_the_application() {
    if !require_root() {
        return;
    }
    let world = started("clean-workdir");
    write(&world, "page", "uploaded");
    write(&world, "old/page", "uploaded");
    write(&world, "conf", "{{mesos.instance}} {{secret[key]}}");
    set_secret_in(&world, &key("key"), "value");
    let command =
        "echo output; echo own > written; echo private > ~/note; rm -r old; exec sleep 600";
    let common = format!(
        "command='{command}', files=['.', Files('conf', to='etc/conf', render=True), Secret('key', file='key')],
         env={{'OWN': Secret('key', file='~/own')}},
         health_check_config=HealthCheckConfig(initial_interval_secs=0, interval_secs=1, health_checker=
           HealthCheckerConfig(shell=ShellHealthChecker(shell_command='test -f page')))"
    );
    for (fields, is_fixed) in [
        ("", true),
        ("isolate=False", false),
        ("isolate=False, build='true'", true),
    ] {
        deploy(&world, &format!("{common}, {fields}"));
        let seen = inside(&world, 0, "echo $(ls -A; ls -A ~; cat etc/conf key $OWN)");
        assert_eq!(
            seen, "conf etc key page written note own 0 valuevaluevalue\n",
            "{fields}"
        );
        let path = inside(&world, 0, "pwd -P");
        assert_eq!(path == "/aurora-task/app\n", is_fixed, "{path}");
        assert_eq!(
            run(&world, "run web -- cat page", 0).lines().last(),
            Some("uploaded")
        );
        assert_has(&run(&world, "logs web", 0), &["output"]);
        for (path, content) in [
            ("page", "uploaded"),
            ("~/note", "private\n"),
            (".logs/main/0/stdout", "output\n"),
        ] {
            assert_eq!(copied(&world, &format!("web/0:{path}")), content);
        }
        assert_eq!(
            observe(&world, "download", "page"),
            (200, "uploaded".to_owned())
        );
        assert_eq!(
            observe(&world, "download", "written"),
            (200, "own\n".to_owned())
        );
        assert_eq!(observe(&world, "download", ".logs/main/0/stdout").0, 200);
        for hidden in ["old/page", "key", "~/note", "../home/note"] {
            assert_ne!(observe(&world, "download", hidden).0, 200, "{hidden}");
        }
        let listing = observe(&world, "browse", "").1;
        assert_has(&listing, &[">page<", ">written<"]);
        assert!(!listing.contains(">old"), "{listing}");
        run(&world, "stop web", 0);
        assert_eq!(copied(&world, "--previous web/0:written"), "own\n");
        assert_eq!(copied(&world, "--previous web/0:~/note"), "private\n");
    }
}

#[test]
fn home_of_a_build_reaches_the_task_with_and_without_overlayfs() {
    if !require_root() {
        return;
    }
    for has_overlay in [true, false] {
        let mut world = World::new("clean-build");
        let _mount = (!has_overlay)
            .then(|| Mount::new(&world, "agent", "mount -t ramfs -o mode=755 none agent"));
        world.start_all();
        super::plans::await_agent(&world);
        write(&world, "deps", "1");
        write(&world, "code", "1");
        let build = "build=Build('cp deps ~/python; ln -s ~/python link; echo $RANDOM$RANDOM > id', inputs='deps',
                                 output='id')";
        deploy(&world, build);
        let seen = inside(&world, 0, "echo $(ls -A; cat link; pwd -P)");
        assert_eq!(seen, "code deps id link 1/aurora-task/app\n");
        let id = inside(&world, 0, "cat id");
        write(&world, "code", "2");
        deploy(&world, build);
        assert_eq!(inside(&world, 0, "cat id code"), format!("{id}2"));
        deploy(&world, "");
        assert_eq!(
            inside(&world, 0, "echo $(ls -A; pwd -P)"),
            "code deps /aurora-task/app\n"
        );
        deploy(&world, &format!("{build}, build_once=False"));
        assert_eq!(inside(&world, 0, "test -s id; ls -A"), "code\ndeps\nid\n");
        for build_once in ["True", "False"] {
            let step =
                "Build('mkdir -p ~/.local/bin; cp /bin/true ~/.local/bin/tool', output='.local')";
            deploy(&world, &format!("build={step}, build_once={build_once}"));
            inside(&world, 0, "tool; ~/.local/bin/tool");
        }
        run(&world, "stop web", 0);
        world.kill_agent();
    }
}

#[test]
fn search_reports_exactly_what_the_task_wrote() {
    if !require_root() {
        return;
    }
    let world = started("clean-search");
    write(&world, "reference.db", "SQLite format 3\0");
    write(&world, "conf", "instance {{mesos.instance}}");
    write(&world, "touched", "1");
    write(&world, "edited", "1");
    let fields = "files=['.', Files('conf', render=True)]";
    deploy(&world, fields);
    let script =
        "chmod 600 reference.db; : >> reference.db; touch touched; printf 2 > edited; mkdir ~/.app
        cp reference.db ~/.app/main.db; cp reference.db old.db; touch -d 2001-01-01 old.db";
    inside(&world, 0, script);
    let notes = text(&world.client(&["doctor"]));
    assert_has(
        &notes,
        &[
            "file edited",
            "database old.db",
            "database ~/.app/main.db",
            "add Data('site', '.') to",
        ],
    );
    for unchanged in ["reference.db", "file conf", "touched"] {
        assert!(!notes.contains(unchanged), "{notes}");
    }
    deploy(&world, &format!("{fields}, disposable=['old.db', '.app']"));
    inside(&world, 0, script);
    let notes = text(&world.client(&["doctor"]));
    // The problem of the replaced task may still be listed.
    assert!(!notes.contains("SQLite database"), "{notes}");
}

#[test]
fn edit_sends_and_unpacks_only_its_own_part() {
    if !require_root() {
        return;
    }
    let mut world = started("clean-parts");
    shell(
        &world,
        "for d in a b c d; do mkdir -p app/$d; head -c 5MB /dev/urandom | split -b 50kB - app/$d/; done",
    );
    write(&world, ".gitignore", "dist");
    write(&world, "dist/page", "1");
    let fields = "instances=2, files=['.', 'dist']";
    assert_has(&deploy(&world, fields), &["Uploaded . (19"]);
    assert_eq!(layer_count(&world), 33);
    let times = |world: &World| inside(world, 1, "find . -type f -printf '%p %Ts\n' | sort");
    let before = times(&world);
    assert_eq!(before.lines().count(), 402);

    write(&world, "c/bb", "edited");
    write(&world, "dist/page", "2");
    let output = deploy(&world, fields);
    assert_has(&output, &["B of 19"]);
    assert_eq!(output.matches("files[.]").count(), 1, "{output}");
    assert_eq!(layer_count(&world), 35);
    let after = times(&world);
    let changed = Vec::from_iter(after.lines().filter(|it| !before.contains(it)));
    assert!(
        changed.len() < 100 && changed.iter().any(|it| it.contains("c/bb")),
        "{changed:?}"
    );

    // A restarted agent must not collect the layers of the tasks that it adopts.
    world.kill_agent();
    shell(
        &world,
        "find agent/builds -maxdepth 3 ! -path '*/tree*' -exec touch -d 2001-01-01 {} +",
    );
    world.start_agent();
    super::plans::await_agent(&world);
    wait("the removal of the old layers", || {
        layer_count(&world) == 33
    });
    assert_eq!(times(&world), after);

    run(&world, "revert --yes web", 0);
    assert_eq!(inside(&world, 0, "wc -c < c/bb"), "50000\n");
    let path = world.path("app/app.aurora");
    let list = run(
        &world,
        &format!("deploy --dry-run --list-files {}", path.display()),
        0,
    );
    assert!(
        list.contains("changed  c/bb") && !list.contains("added") && !list.contains("removed"),
        "{list}"
    );
}

#[test]
fn two_uploads_cannot_have_one_path() {
    let world = started("clean-same-path");
    write(&world, "dist/page", "1");
    let source =
        "jobs = [Job(name='a', files=['app', Files('app/dist', to='app')], command='true')]";
    let output = world.client(&["deploy", "--dry-run", &write_jobs(&world, source)]);
    assert!(!output.status.success());
    assert_has(&text(&output), &["another Files has the path 'app'"]);
}

#[test]
fn every_kind_of_image_has_the_layout() {
    let Some(engine) = engine::start("clean-image") else {
        return;
    };
    engine.push_with_layers("latest", &[], &json!({"Env": ["PATH=/bin"]}));
    let (image, _) = &engine.image;
    let world = containers::world("clean-image", &engine, &[], &[]);
    write(&world, "page", "uploaded");
    let source = format!(
        "edition = 3
image = '{image}'
base = Service(cluster='local', role='nobody', environment='devel', update_config=UpdateConfig(watch_secs=0),
  files=[Files('app', to='.'), Files('app/page', to='/etc/page')], data=Data('store', 'store'))
task = Task(processes=[Process(name='main', cmdline='sleep 600')], resources=Resources(cpu=0.1, ram=64*MB, disk=64*MB))
jobs = [base(name='shell', image=image, command='sleep 600'),
        base(name='user', image=image, user='1234', command='sleep 600'),
        base(name='built', image=image, user='1234', command='sleep 600', build='echo built > ~/tool'),
        base(name='processes', container=Mesos(image=DockerImage(name=image, tag='latest')), task=task),
        base(name='engine', container=Docker(image=image), command='sleep 600', build='echo built > ~/tool'),
        base(name='copy', container=Docker(image=image), command='sleep 600')]"
    );
    succeed(&world, &["deploy", "--yes", &write_jobs(&world, &source)]);
    for job in ["shell", "user", "built", "processes", "engine", "copy"] {
        let script = "echo own >> page; touch store/row; echo $(ls -A; cat page /etc/page; pwd -P; ls ../home/store)";
        let seen = exec(&world, job, script);
        assert_eq!(
            seen, "page store uploadedown uploaded/mnt/mesos/sandbox row\n",
            "{job}"
        );
        let is_mounted = exec(&world, job, "grep -c 'mesos overlay' /proc/mounts || :") != "0\n";
        assert_eq!(is_mounted, !["engine", "copy"].contains(&job), "{job}");
        assert_eq!(
            copied(&world, &format!("nobody/devel/{job}/0:page")),
            "uploadedown\n"
        );
    }
    for job in ["built", "engine"] {
        assert_eq!(exec(&world, job, "cat ~/tool"), "built\n");
    }
}
