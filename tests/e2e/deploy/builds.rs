//! `Build` with the real binaries.

use super::plans::{active, assert_has, command, deploy, key, read, run, started};
use crate::hosts::commands as hosts;
use crate::images::containers;
use crate::images::image_jobs::{exec, set_secret, succeed, write_jobs};
use aurora_harness::engine;
use aurora_harness::world::{World, text, wait};
use std::fs;
use std::process::Stdio;

/// Counts its runs, and writes a script that works only in the directory in which it was built.
const INSTALL: &str = "echo run >> $1/runs; echo installing $(ls) \"[$OWN$JOB]\"
test \"$(cat deps)\" != broken || { echo no such package >&2; exit 7; }
mkdir -p out/bin; while test -e $1/hold; do sleep 0.1; done
cp deps out; printf '#!/bin/sh\\ncat %s\\n' $PWD/out/deps > out/bin/tool; chmod +x out/bin/tool";

/// Returns a migration without a build, followed by two services that share one.
fn project(world: &World, deps: &str, version: u32) -> String {
    fs::write(world.path("install"), INSTALL).unwrap();
    fs::write(world.path("deps"), deps).unwrap();
    let fields = format!(
        "watch=0, env={{'JOB': {version}}},
         build=Build('sh install {{{{dir}}}}', inputs=['deps', 'install'], output='out', env={{'OWN': 'own'}})"
    );
    format!(
        "job('migrate', 'echo {version} > {{{{dir}}}}/migrated'),
         service('web', instances=2, {fields}), service('worker', {fields})"
    )
}

fn runs(world: &World) -> usize {
    read(world, "runs").lines().count()
}

fn installed(world: &World) -> String {
    run(world, "task exec web/1 -- tool", 0)
}

#[test]
fn build_runs_once_per_input_and_before_any_change() {
    let world = started("build-once");
    let first = deploy(&world, &project(&world, "one", 1), &[], 0);
    assert_has(&first, &["Building.", "| installing deps install [own]"]);
    let edited = deploy(&world, &project(&world, "one", 2), &[], 0);
    assert!(
        !edited.contains("Building") && !edited.contains("installing"),
        "{edited}"
    );
    assert_eq!((runs(&world), &*installed(&world)), (1, "one"));
    assert_has(
        &run(&world, "task logs --process=build web/0", 0),
        &["installing"],
    );

    assert_has(
        &run(&world, "run web -- rm out/deps", 1),
        &["Permission denied"],
    );

    let status = || {
        run(&world, &format!("job history {}", key("web")), 0)
            .lines()
            .take_while(|it| !it.starts_with("Builds and runs"))
            .count()
    };
    let before = status();
    let failed = deploy(&world, &project(&world, "broken", 3), &[], 4);
    assert_has(
        &failed,
        &["| no such package", "status 7", "Nothing was changed."],
    );
    assert_eq!((status(), &*read(&world, "migrated")), (before, "2\n"));
    let cron =
        "job('nightly', 'true', cron_schedule='0 3 * * *', build=Build('true', output='venv'))";
    assert_has(&deploy(&world, cron, &[], 4), &["did not create 'venv'"]);

    deploy(&world, &project(&world, "two", 4), &[], 0);
    assert_eq!((runs(&world), &*installed(&world)), (3, "two"));
    let mut caches = fs::read_dir(world.path("agent/fetched")).unwrap();
    let cached = fs::read_dir(caches.next().unwrap().unwrap().path()).unwrap();
    assert_eq!(cached.count(), 2, "only the last deps and install");
    run(&world, "job revert web", 0);
    assert_eq!((runs(&world), &*installed(&world)), (3, "one"));

    // As on a host that joined after the deploy.
    run(&world, "job stop web", 0);
    aurora_executor::confined::remove_tree(&world.path("agent/builds")).unwrap();
    run(&world, "job start web", 0);
    assert_eq!((runs(&world), &*installed(&world)), (4, "one"));
    assert_has(&run(&world, "job revert web 3", 0), &["| installing"]);
    aurora_executor::confined::remove_tree(&world.path("agent/builds")).unwrap();
    let again = deploy(&world, &project(&world, "two", 4), &[], 0);
    assert_has(
        &again,
        &["unchanged web", "unchanged worker", "| installing"],
    );
}

#[test]
fn build_starts_over_after_an_agent_crash() {
    let mut world = started("build-crash");
    fs::write(world.path("hold"), "").unwrap();
    let mut client = command(&world, &project(&world, "one", 1), &[]);
    let client = client.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    wait("the build", || runs(&world) == 1);
    world.kill_agent();
    world.start_agent();
    wait("the second attempt", || runs(&world) == 2);
    assert_eq!(read(&world, "migrated"), "");
    fs::remove_file(world.path("hold")).unwrap();
    let output = client.unwrap().wait_with_output().unwrap();
    assert!(output.status.success(), "{output:?}");
    assert_eq!(active(&world, "web"), ["RUNNING"; 2]);
    assert_eq!((runs(&world), &*installed(&world)), (2, "one"));
}

#[test]
fn build_runs_in_the_image_with_only_its_own_secret() {
    let Some(engine) = engine::start("build-image") else {
        return;
    };
    let Some(registry) = engine.push_real_images(&["redis"]) else {
        return;
    };
    let world = containers::world("build-image", &engine, &[], &[]);
    set_secret(&world, "index", "pear");
    set_secret(&world, "db", "plum");
    let source = format!(
        "image = '{registry}/redis'
base = Service(cluster='local', role='nobody', environment='devel', env={{'DB': Secret('db')}},
  update_config=UpdateConfig(watch_secs=0),
  build=Build('command -v redis-server && echo $TOKEN$DB > out', output='out', env={{'TOKEN': Secret('index')}}))
jobs = [base(name='shell', image=image, command='sleep 600'),
        base(name='list', image=image, command=['sleep', '600']),
        base(name='engine', container=Docker(image=image), command='sleep 600')]"
    );
    succeed(&world, &["deploy", "--yes", &write_jobs(&world, &source)]);
    for job in ["shell", "list", "engine"] {
        let seen = exec(&world, job, "cat $MESOS_SANDBOX/out; echo $TOKEN$DB");
        assert_eq!(seen, "pear\nplum\n", "{job}");
    }
}

#[test]
fn new_host_that_cannot_build_is_reported_and_takes_no_task() {
    let world = started("build-join");
    let job = "service('web', watch=0, build=Build('test ! -e {{dir}}/broken && touch out', output='out'))";
    deploy(&world, job, &[], 0);
    fs::write(world.path("broken"), "").unwrap();
    let _new = hosts::agent(&world, "new", world.peer_port);
    let is_reported = || text(&world.client(&["doctor"])).contains("on new: Build failed");
    wait("the problem", is_reported);
    run(&world, "restart web --watch-secs=0", 0);
    let drain = text(&world.client(&["host", "drain", "127.0.0.1", "--timeout=1s"]));
    assert_has(&drain, &["Timed out", "waiting for its build"]);
    assert_eq!(active(&world, "web"), ["RUNNING"]);

    fs::remove_file(world.path("broken")).unwrap();
    run(&world, "host drain 127.0.0.1", 0);
    hosts::wait_for(&world, "new", "/agent/tasks", &1.into());
    wait("the problem to clear", || !is_reported());
}
