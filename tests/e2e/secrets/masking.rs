//! Secret values are masked wherever a task's output or responses are quoted.

use super::delivery::files_with;
use crate::deploy::plans::{assert_has, deploy, key, run, started};
use crate::images::image_jobs::write_jobs;
use aurora_harness::world::{World, exchange, free_port, role, text, wait};
use std::fs;

/// Part of every secret value.
const MARK: &str = "xq7";

const SERVER: &str = "
import http.server, os, sys, urllib.parse
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(503 if '?' in self.path else 302)
        self.send_header('Location', '/?' + urllib.parse.urlencode({'pw': os.environ['PW']}))
        self.end_headers()
        self.wfile.write(('.' * 190 + os.environ['PW']).encode())
http.server.HTTPServer(('127.0.0.1', int(sys.argv[1])), Handler).serve_forever()";

fn set_secret(world: &World, value: &str) {
    let file = world.path("values");
    fs::write(&file, format!("db='{MARK}{value}'")).unwrap();
    let line = format!(
        "secret import --replace local/{}/prod {}",
        role(),
        file.display()
    );
    run(world, &line, 0);
    fs::remove_file(file).unwrap();
}

#[track_caller]
fn assert_masked(output: &str, quotes: &[&str]) {
    assert_has(output, quotes);
    assert!(!output.contains(MARK), "{output}");
}

#[test]
fn failed_deploys_quote_no_secret() {
    let world = started("quoted-deploy");
    set_secret(&world, &format!(" first/line\n{MARK} second"));
    fs::write(world.path("server.py"), SERVER).unwrap();
    let env = "env={'PW': Secret('db')}";
    let check = "health_check_config=HealthCheckConfig(interval_secs=0.1, timeout_secs=30";
    let shell = "ShellHealthChecker(shell_command='echo check $PW; false')";
    for (job, quote) in [
        (
            "job('tail', 'cat pw; echo; seq 14; false', files=[Secret('db', file='pw')])"
                .to_owned(),
            "main:\n | ***\n | 1\n",
        ),
        (
            format!(
                "job('built', 'true', build=Build('echo build $PW; false', output='out', {env}))"
            ),
            "| build *** ***",
        ),
        (
            format!(
                "service('shell', {env}, {check}, initial_interval_secs=0,
            health_checker=HealthCheckerConfig(shell={shell})))"
            ),
            "check *** ***",
        ),
    ] {
        assert_masked(&deploy(&world, &job, &[], 4), &[quote]);
    }
    let server = "exec python3 {{dir}}/server.py {{thermos.ports[health]}}";
    let job = format!("service('http', '{server}', {env}, {check}, initial_interval_secs=600))");
    let mut client = crate::deploy::plans::command(&world, &job, &[])
        .spawn()
        .unwrap();
    wait("the probe result", || {
        !files_with(&world.dir, "?pw=***%0A*** returned status 503").is_empty()
    });
    client.kill().unwrap();
    client.wait().unwrap();
    let logs = run(&world, &format!("task logs --history {}", key("tail")), 0);
    assert_has(&logs, &[&format!("{MARK} first/line")]);
    for path in files_with(&world.dir, &format!("{MARK} first")) {
        assert!(path.iter().any(|it| it == ".logs"), "{path:?}");
    }
}

#[test]
fn page_masks_a_replaced_secret_after_an_agent_restart() {
    let mut world = started("quoted-restart");
    set_secret(&world, "old");
    let job = "service('web', 'echo using $PW >&2; until test -e {{dir}}/fail; do sleep 0.1; done; false',
        watch=0, env={'PW': Secret('db')})";
    deploy(&world, job, &[], 0);
    set_secret(&world, "new");
    world.kill_agent();
    world.start_agent();
    let instance = format!("{}/0", key("web"));
    wait("the exact value in a command", || {
        text(&world.client(&["task", "exec", &instance, "--", "printenv", "PW"])).contains("xq7old")
    });
    fs::write(world.path("fail"), "").unwrap();
    wait("the excerpt", || {
        let page = world
            .get(&format!("/scheduler/{}/prod/web", role()))
            .unwrap()
            .1;
        assert!(!page.contains("xq7old"), "{page}");
        page.contains("using ***")
    });
}

#[test]
fn failed_request_is_quoted_without_the_secret_in_its_path() {
    let world = started("quoted-request");
    set_secret(&world, "-hook");
    let url = world.path("url");
    fs::write(
        &url,
        format!("url=https://example.com/bot/12345-{MARK}?a=b"),
    )
    .unwrap();
    let import = format!("secret import local/{}/prod {}", role(), url.display());
    run(&world, &import, 0);
    let server = "
import http.server, os, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200 if self.path == '/' else int(sys.argv[1]))
        self.end_headers()
http.server.ThreadingHTTPServer(('127.0.0.1', int(os.environ['PORT'])), Handler).serve_forever()";
    fs::write(world.path("server.py"), server).unwrap();
    let port = free_port();
    let release = |status: u16| {
        let source = format!(
            "jobs = [Service(role='{}', name='web', files='server.py', isolate=False, expose={port},
                env={{'HOOK': Secret('db'), 'URL': Secret('url')}},
                command='exec python3 server.py {status}', update_config=UpdateConfig(watch_secs=5))]",
            role()
        );
        text(&world.client(&["deploy", &write_jobs(&world, &source)]))
    };
    release(200);
    let requests = [format!("/hook/{MARK}-hook"), format!("/bot/12345-{MARK}")];
    let output = std::thread::scope(|scope| {
        let deploying = scope.spawn(|| release(500));
        wait("the deploy", || {
            for path in &requests {
                drop(exchange(
                    port,
                    format!("GET {path} HTTP/1.0\r\n\r\n").as_bytes(),
                ));
            }
            deploying.is_finished()
        });
        deploying.join().unwrap()
    });
    assert_masked(&output, &["rolled back", "GET /hook/***", "GET ***"]);
}
