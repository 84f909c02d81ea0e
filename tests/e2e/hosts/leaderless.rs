//! Services that crash while there is no leader.

use crate::deploy::build_steps::{command, deploy, write};
use crate::deploy::plans::{assert_has, read, run, started};
use aurora_harness::job::tasks_with_retries;
use aurora_harness::program::Program;
use aurora_harness::world::{World, create_shared_dir, exchange, free_port, wait};
use aurora_testkit::require_root;
use serde_json::Value;
use std::fs;
use std::process::Stdio;

const SERVER: &str = "import http.server, os, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        with open(sys.argv[1], 'a') as file: file.write('.')
        self.send_response(200); self.send_header('Content-Length', '0'); self.end_headers()
    def do_POST(self): os._exit(1)
http.server.HTTPServer(('', int(os.environ['PORT'])), Handler).serve_forever()";

fn restarts(world: &World) -> Option<u64> {
    let output = world.client(&["status", "--json"]);
    let status: Value = serde_json::from_slice(&output.stdout).ok()?;
    status[0]["restarts"].as_u64()
}

#[test]
fn site_comes_back_and_the_next_leader_shows_the_crash() {
    if !require_root() {
        return;
    }
    let (mut world, port) = (started("leaderless-site"), free_port());
    write(&world, "server.py", SERVER);
    create_shared_dir(&world.path("out"));
    let fields =
        format!("instances=1, command='python3 server.py {{{{dir}}}}/out/requests', expose={port}");
    deploy(&world, &fields, &[], 0);
    let request = |method| exchange(port, format!("{method} / HTTP/1.0\r\n\r\n").as_bytes());
    let serves = || request("GET").is_ok_and(|it| it.0 == 200);
    wait("the site", serves);
    let tasks = tasks_with_retries(&world).len();

    world.kill_scheduler();
    let requests = || read(&world, "out/requests").len();
    let before = requests();
    drop(request("POST"));
    wait("the probe of the home page", || requests() > before);
    wait("the restart", serves);
    world.start_scheduler();
    wait("the crash in the status", || restarts(&world) == Some(1));
    assert_has(&run(&world, "status", 0), &["recovering"]);
    assert_eq!(tasks_with_retries(&world).len(), tasks);

    wait("the route", serves);
    drop(request("POST"));
    wait("a new task", || {
        tasks_with_retries(&world).len() == tasks + 1
    });
}

#[test]
fn crash_fails_the_deploy_that_watches_the_task() {
    if !require_root() {
        return;
    }
    let mut world = started("leaderless-deploy");
    create_shared_dir(&world.path("out"));
    deploy(&world, "instances=1", &[], 0);
    let fields = "instances=1, update_config=UpdateConfig(watch_secs=600),
                  command='cd {{dir}}/out; test -e crashed && echo >> runs && exec sleep 600; \
                  touch crashed; echo >> runs; until test -e crash; do sleep 0.05; done; exit 1'";
    let _deploy = Program::start(
        command(&world, fields)
            .stdout(Stdio::null())
            .stderr(Stdio::null()),
    );
    wait("the new version", || read(&world, "out/runs").len() == 1);

    world.kill_scheduler();
    fs::write(world.path("out/crash"), "").unwrap();
    wait("the restart", || read(&world, "out/runs").len() == 2);
    world.start_scheduler();
    world.wait_for_leader();
    wait("the rollback", || {
        run(&world, "update list local", 0).contains("ROLLING_BACK")
    });
}
