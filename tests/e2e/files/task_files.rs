//! Secrets in values and files, templates, and `Files` in an image.

use crate::images::containers;
use crate::images::image_jobs::{exec, key, set_secret, succeed, write_jobs};
use crate::secrets::delivery::files_with;
use aurora_harness::engine;
use aurora_harness::job::{id_of, tasks_with_retries};
use aurora_harness::world::{World, exchange, processes_below, text, wait};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::fs;
use std::path::{Path, PathBuf};

const VALUE: &str = "xq7value{{mesos.instance}}{{&a}}";
const PRELUDE: &str = "
job = Job(cluster='local', role='nobody', environment='devel')
task = Task(processes=[Process(name='main', cmdline='exec sleep 1000')],
            resources=Resources(cpu=0.1, ram=32*MB, disk=16*MB))
";

/// Returns the job file.
fn prepare(world: &World, jobs: &str) -> PathBuf {
    set_secret(world, "db", VALUE);
    set_secret(world, "ini", VALUE);
    fs::create_dir_all(world.path("conf/sub")).unwrap();
    fs::write(world.path("conf/app.ini"), "key={{secret[ini]}}\n").unwrap();
    fs::write(
        world.path("conf/sub/page"),
        "{{ .Go }} {{mesos.instance}}\n",
    )
    .unwrap();
    fs::write(world.path("conf/port"), "{{thermos.ports[x]}}").unwrap();
    write_jobs(world, &format!("{PRELUDE}{jobs}")).into()
}

#[test]
fn secret_files_are_private_and_end_with_the_task() {
    if !aurora_testkit::require_root() {
        return;
    }
    let mut world = World::new("task-files");
    world.start_all();
    let jobs = "
env = {'URL': 'a:{{secret[db]}}@b', 'TEXT': '{{&secret[db]}}{{&secret[ini]}}', 'KEY': Secret('db', file='ssh/id')}
jobs = [job(name='web', task=task, env=env, files=[Files('conf', render=True)])]";
    containers::sleeping(&world, &prepare(&world, jobs), "web");
    world.kill_agent();
    world.start_agent();
    let instance = format!("{}/0", key("web"));
    wait("the agent", || {
        world
            .client(&["task", "exec", &instance, "--", "true"])
            .status
            .success()
    });
    let script = "echo $URL $TEXT; env | grep -c xq7; cat conf/app.ini conf/sub/page; cut -c1 conf/port; \
        stat -Lc '%a %U' $KEY conf/app.ini; stat -fc %T $KEY; echo more >> conf/app.ini; cd /; cat $KEY";
    let expected = "a:V@b {{secret[db]}}{{secret[ini]}}\n1\nkey=V\n{{ .Go }} 0\n3\n600 nobody\n600 nobody\ntmpfs\nV";
    assert_eq!(exec(&world, "web", script), expected.replace('V', VALUE));
    assert_eq!(files_with(&world.dir, VALUE), [] as [PathBuf; 0]);
    assert!(text(&world.client(&["secret", "remove", &key("ini")])).contains("devel/web"));
    let task = id_of(&tasks_with_retries(&world)[0]);
    for (path, is_served) in [
        ("conf/port", true),
        ("conf/app.ini", false),
        ("ssh/id", false),
    ] {
        let request = format!(
            "GET /download/{task}/{path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n"
        );
        let status = exchange(world.observer_port, request.as_bytes()).unwrap().0;
        assert_eq!(status == 200, is_served, "{path}: {status}");
    }

    // This replaces the link with a file on disk.
    exec(&world, "web", "sed -i s/more/less/ conf/app.ini");
    assert_eq!(files_with(&world.dir, VALUE).len(), 1);
    let directory = world.path("agent/tasks").join(task).canonicalize().unwrap();
    for pid in processes_below(&directory) {
        if fs::read_link(format!("/proc/{pid}/cwd")).is_ok_and(|it| it == directory) {
            kill(Pid::from_raw(pid.cast_signed()), Signal::SIGKILL).unwrap();
        }
    }
    wait("the removal", || files_with(&world.dir, VALUE).is_empty());
}

#[test]
fn agent_that_cannot_mount_keeps_secret_files_in_shared_memory() {
    if !aurora_testkit::require_root() {
        return;
    }
    let mut world = World::new("task-files-shared");
    let executor = env!("CARGO_BIN_EXE_aurora-executor");
    let script = format!(
        "#!/bin/sh\nexec setpriv --bounding-set=-sys_admin --inh-caps=-all {executor} \"$@\"\n"
    );
    fs::write(world.path("wrapper"), script).unwrap();
    world.flags = vec![format!(
        "-thermos_executor_path={}",
        world.path("wrapper").display()
    )];
    world.start_all();
    let jobs = "jobs = [job(name='web', task=task, files=[Secret('db', file='id')])]";
    containers::sleeping(&world, &prepare(&world, jobs), "web");
    let path = exec(&world, "web", "readlink -n id");
    assert_eq!(fs::read_to_string(&path).unwrap(), VALUE);
    succeed(&world, &["job", "killall", "--no-batching", &key("web")]);
    wait("the removal", || !Path::new(&path).exists());
}

#[test]
fn files_are_merged_into_images() {
    let Some(engine) = engine::start("task-files") else {
        return;
    };
    let world = containers::world(
        "task-files-images",
        &engine,
        &[],
        &["-docker_image_user=entrypoint"],
    );
    let (name, tag) = &engine.image;
    let jobs = format!(
        "
job = job(env={{'KEY': Secret('db', file='/run/keys/id'), 'D': Secret('db', file='/data/a/id')}},
          data=[Data('d', '/data')], files=[Files('conf', to='/bin', render=True)])
jobs = []
for kind, it in [('image', job(image='{name}:{tag}')), ('docker', job(container=Docker(image='{name}:{tag}')))]:
  built = it(entrypoint=['sleep', '1000'])
  jobs += [it(name=kind + '-role', task=task), built(name=kind + '-user', user='7:7'), built(name=kind + '-root')]"
    );
    let file = prepare(&world, &jobs);
    let script = "cat /bin/app.ini /bin/sub/page $KEY /data/a/id; echo >> /bin/app.ini; \
        ls -lL /bin/app.ini $KEY | grep -o '^[-rw]*'";
    for kind in ["image", "docker"] {
        for (user, others) in [("role", "------"), ("user", "------"), ("root", "r--r--")] {
            let name = format!("{kind}-{user}");
            containers::sleeping(&world, &file, &name);
            let expected =
                format!("key={VALUE}\n{{{{ .Go }}}} 0\n{VALUE}{VALUE}-rw-{others}\n-rw-{others}\n");
            assert_eq!(exec(&world, &name, script), expected, "{name}");
        }
    }
    for directory in [&world.dir, &engine.dir] {
        assert_eq!(files_with(directory, VALUE), [] as [PathBuf; 0]);
    }
}

#[test]
fn plan_reports_files_that_may_not_suit_the_user_of_an_image() {
    if !aurora_testkit::require_root() {
        return;
    }
    let mut world = World::new("task-files-users");
    world.start_all();
    for (owner, sharer, warns) in [
        ("", "", false),
        ("", "image='localhost/b'", true),
        ("user='7'", "user='8'", true),
        ("user='app'", "image='localhost/b', user='app'", true),
        ("user='7'", "image='localhost/b', user='7:7'", false),
        ("user='7'", "user='root'", false),
    ] {
        let jobs = format!(
            "job = job(image='localhost/a', network='host')
jobs = [job(name='db', data=[Data('d', '/d')], files=[Secret('db', file='id')])({owner}),
        job(name='copy', data=[Data('d', '/d', of='db')])({sharer})]"
        );
        let file = prepare(&world, &jobs);
        let plan = succeed(
            &world,
            &["deploy", "--dry-run", "--no-pin", file.to_str().unwrap()],
        );
        assert_eq!(
            plan.contains("belongs to the user of db"),
            warns,
            "{jobs}{plan}"
        );
        assert_eq!(plan.contains("chmod 600"), owner.is_empty(), "{jobs}{plan}");
    }
}
