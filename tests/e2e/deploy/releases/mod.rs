//! Good and broken releases under the requests of visitors. They take real time, so each test runs several at once.

mod broken;
mod connections;
mod good;
mod maintenance;
mod verdicts;

use super::plans::{assert_has, await_agent, key, run};
use crate::monitoring::health::Hook;
use aurora_harness::world::{World, create_shared_dir, exchange, free_port, now, role};
use serde_json::Value;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// Within this time, a broken release must be reported.
const REPORTED: Duration = Duration::from_secs(180);
/// Longer than it takes for failures to become a problem.
const QUIET: Duration = Duration::from_secs(55);
const DOMAIN: &str = "domain='{name}.example.com'";
const UNWATCHED: &str = "update_config=UpdateConfig(watch_traffic=False, watch_secs=1)";

type Case = (&'static str, fn(&Site<'_>));

/// Runs each case with a service of that name, all in one cluster.
fn run_cases(name: &str, cases: &[Case]) {
    let (mut world, hook) = (World::new(name), Hook::start("200 OK"));
    world.flags.push(format!("-notify_url={}", hook.url()));
    world.start_all();
    await_agent(&world);
    fs::write(world.path("server.py"), include_str!("server.py")).unwrap();
    thread::scope(|scope| {
        for (name, case) in cases {
            let site = Site::new(&world, &hook, name);
            let builder = thread::Builder::new().name((*name).to_owned());
            builder.spawn_scoped(scope, move || case(&site)).unwrap();
            // Starting all at once would only test this host's patience.
            thread::sleep(Duration::from_secs(2));
        }
    });
}

/// One service.
struct Site<'a> {
    world: &'a World,
    hook: &'a Hook,
    name: &'a str,
    port: u16,
    /// Files in it change the server's behavior.
    directory: PathBuf,
}

impl<'a> Site<'a> {
    fn new(world: &'a World, hook: &'a Hook, name: &'a str) -> Self {
        let directory = world.path(&format!("site-{name}"));
        create_shared_dir(&directory);
        Self {
            world,
            hook,
            name,
            port: free_port(),
            directory,
        }
    }

    /// Deploys a version of `server.py`. `fields` are those of the service, and `jobs` the list around it.
    fn deploy_with(&self, version: &str, fields: &str, jobs: &str) -> (i32, String) {
        let (name, port, directory) = (self.name, self.port, self.directory.display());
        let source = format!(
            "application = '{name}'
base = Job(cluster='local', role='{}', environment='prod', isolate=False)
web = base(name='{name}', service=True, expose={port},
           env={{'INSTANCE': '{{{{mesos.instance}}}}', 'PASSWORD': 'right'}},
           command='exec python3 {} {directory} {version}')({})
jobs = [{jobs}]",
            role(),
            self.world.path("server.py").display(),
            fields
                .replace("{name}", name)
                .replace("{port}", &port.to_string()),
        );
        let file = self.directory.join("app.aurora");
        fs::write(&file, source).unwrap();
        let output = self.world.client(&["deploy", file.to_str().unwrap()]);
        (
            output.status.code().unwrap(),
            aurora_harness::world::text(&output),
        )
    }

    #[track_caller]
    fn deploy(&self, version: &str, fields: &str, status: i32) -> String {
        let (found, output) = self.deploy_with(version, fields, "web");
        assert_eq!(found, status, "{output}");
        output
    }

    /// Deploys the first version, and lets visitors use it for a while.
    fn start(
        &self,
        version: &str,
        fields: &str,
        interval_ms: u64,
        requests: &'static str,
    ) -> Visitors {
        self.deploy(
            version,
            &format!("update_config=UpdateConfig(watch_secs=1), {fields}"),
            0,
        );
        let visitors = self.visit(interval_ms, requests);
        thread::sleep(Duration::from_secs(6));
        visitors
    }

    /// Sends the comma-separated `requests` in turn, each on its own connection, until the result is dropped.
    fn visit(&self, interval_ms: u64, requests: &'static str) -> Visitors {
        self.visit_with(interval_ms, requests, |port, request| {
            exchange(port, request).map_or(0, |it| it.0)
        })
    }

    /// Like [`Self::visit`], but each visitor leaves after three seconds.
    fn visit_impatiently(&self, interval_ms: u64, requests: &'static str) -> Visitors {
        self.visit_with(interval_ms, requests, |port, request| {
            let mut stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
            stream
                .set_read_timeout(Some(Duration::from_secs(3)))
                .unwrap();
            stream.write_all(request).unwrap();
            stream.read_to_end(&mut Vec::new()).map_or(0, |_| 200)
        })
    }

    fn visit_with(
        &self,
        interval_ms: u64,
        requests: &'static str,
        send: fn(u16, &[u8]) -> u16,
    ) -> Visitors {
        let visitors = Visitors::default();
        let (is_done, statuses) = (
            Arc::clone(&visitors.is_done),
            Arc::clone(&visitors.statuses),
        );
        let (port, name) = (self.port, self.name.to_owned());
        thread::spawn(move || {
            for line in requests
                .split(", ")
                .cycle()
                .take_while(|_| !is_done.load(Ordering::Relaxed))
            {
                let (statuses, request) = (Arc::clone(&statuses), request(&name, line));
                thread::spawn(move || {
                    let status = send(port, request.as_bytes());
                    statuses.lock().unwrap().push(status);
                });
                thread::sleep(Duration::from_millis(interval_ms));
            }
        });
        visitors
    }

    fn get(&self, path: &str) -> (u16, String) {
        let request = request(self.name, &format!("GET {path}"));
        let (status, _, body) = exchange(self.port, request.as_bytes()).unwrap();
        (status, String::from_utf8(body).unwrap())
    }

    #[track_caller]
    fn await_version(&self, version: &str) {
        aurora_harness::world::wait(version, || self.get("/").1 == version);
    }

    fn set_flag(&self, name: &str, is_set: bool) {
        let path = self.directory.join(name);
        if is_set {
            fs::write(path, "")
        } else {
            fs::remove_file(path)
        }
        .unwrap();
    }

    fn status(&self) -> Value {
        let output = self.world.client(&["status", &key(self.name), "--json"]);
        serde_json::from_slice::<Value>(&output.stdout).unwrap()[0].take()
    }

    /// Returns the notifications about this kind of problem.
    fn messages(&self, kind: &str) -> Vec<Value> {
        self.hook
            .messages(kind, &format!("{}/prod/{}", role(), self.name))
    }

    #[track_caller]
    fn await_message(&self, kind: &str, status: &str) -> Value {
        let started = now();
        loop {
            if let Some(message) = self
                .messages(kind)
                .into_iter()
                .find(|it| it["status"] == status)
            {
                return message;
            }
            assert!(
                now() - started < REPORTED,
                "no message about {kind}: {}",
                self.status()
            );
            thread::sleep(Duration::from_millis(500));
        }
    }

    #[track_caller]
    fn assert_no_problem_follows(&self) {
        thread::sleep(QUIET);
        assert_eq!(self.messages("requests_failing"), [] as [Value; 0]);
        assert_eq!(self.status()["health"], "healthy", "{}", self.status());
    }

    /// Deploys a broken version, and checks that the previous one serves again. Returns the output.
    #[track_caller]
    fn assert_rolled_back(&self, version: &str, fields: &str, parts: &[&str]) -> String {
        let previous = self.get("/").1;
        let output = self.deploy(version, fields, 4);
        assert_has(
            &output,
            &[
                "the new version failed",
                "rolled back",
                "watch_traffic=False",
            ],
        );
        assert_has(&output, parts);
        self.await_version(&previous);
        output
    }

    /// Returns the value of one of the job's series that has this text in its line.
    fn metric(&self, name: &str, label: &str) -> f64 {
        let (_, text) = self.world.get("/metrics").unwrap();
        let job = format!("aurora_job=\"{}\"", self.name);
        let mut lines = text
            .lines()
            .filter(|it| it.starts_with(&format!("aurora_{name}{{")));
        let line = lines
            .find(|it| it.contains(&job) && it.contains(label))
            .unwrap();
        line.rsplit(' ').next().unwrap().parse().unwrap()
    }

    fn run(&self, command: &str) -> String {
        run(self.world, &format!("{command} {}", key(self.name)), 0)
    }
}

/// Returns a request as the edge passes it on.
fn request(name: &str, line: &str) -> String {
    format!(
        "{line} HTTP/1.1\r\nHost: {name}.example.com\r\nX-Forwarded-Proto: https\r\nContent-Length: 0\r\n\
         Connection: close\r\n\r\n"
    )
}

#[derive(Default)]
struct Visitors {
    is_done: Arc<AtomicBool>,
    /// Zero for a request without a response.
    statuses: Arc<Mutex<Vec<u16>>>,
}

impl Visitors {
    #[track_caller]
    fn assert_all_served(&self) {
        let statuses = self.statuses.lock().unwrap().clone();
        assert!(
            !statuses.is_empty() && statuses.iter().all(|it| *it == 200),
            "{statuses:?}"
        );
    }
}

impl Drop for Visitors {
    fn drop(&mut self) {
        self.is_done.store(true, Ordering::Relaxed);
    }
}
