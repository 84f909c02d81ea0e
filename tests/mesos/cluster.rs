//! A real Mesos master and agent, with the scheduler registered as a framework.

use aurora_harness::world::{World, free_ports, wait};
use aurora_testkit::skip;
use serde_json::Value;
use std::io::Write;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output, Stdio};

const TOOLS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/mesos");

/// Returns the executor that Mesos copies to each task. `tests/run` selects the packaged static one.
pub(crate) fn executor() -> String {
    let built = |_| env!("CARGO_BIN_EXE_aurora-executor").to_owned();
    std::env::var("AURORA_TEST_EXECUTOR").unwrap_or_else(built)
}

/// A single-host Mesos cluster, with its files in the world's directory. It is stopped on drop.
pub(crate) struct Mesos {
    directory: String,
    /// The value of `-mesos_master_address`.
    pub address: String,
    pub master: u16,
    /// The port of the second master, if there is one.
    pub standby: u16,
    agent: u16,
    /// The observer port.
    observer: u16,
    /// Additional Mesos settings.
    settings: Vec<(&'static str, String)>,
}

impl Mesos {
    fn new(world: &World, zookeeper: Option<&str>) -> Self {
        let [master, standby, agent] = free_ports();
        let alone = || format!("127.0.0.1:{master}");
        Self {
            directory: world.path("mesos").display().to_string(),
            address: zookeeper.map_or_else(alone, str::to_owned),
            master,
            standby,
            agent,
            observer: world.observer_port,
            settings: Vec::new(),
        }
    }

    /// Starts the cluster, or skips the test.
    pub(crate) fn start(world: &World) -> Option<Self> {
        Self::start_with(world, Vec::new())
    }

    pub(crate) fn start_with(world: &World, settings: Vec<(&'static str, String)>) -> Option<Self> {
        let mut new = Self::new(world, None);
        new.settings = settings;
        new.begin(&[&new.master.to_string(), &new.agent.to_string()])?;
        Some(new)
    }

    /// Starts a master without any agent.
    pub(crate) fn start_master_alone(world: &World) -> Option<Self> {
        let new = Self::new(world, None);
        new.begin(&["master", &new.master.to_string()])?;
        Some(new)
    }

    /// Starts a cluster with two masters that use the ZooKeeper at `zk://...` for leader election.
    pub(crate) fn start_elected(world: &World, zookeeper: &str) -> Option<Self> {
        let new = Self::new(world, Some(zookeeper));
        new.begin(&["master", &new.master.to_string(), zookeeper])?;
        new.start_standby(zookeeper);
        new.start_agent();
        Some(new)
    }

    fn begin(&self, args: &[&str]) -> Option<()> {
        let built = Path::new(TOOLS).join("../../target/mesos/build");
        let is_built = built.exists() || std::env::var_os("MESOS_BUILD").is_some();
        let out = self.run("start", args);
        if !out.status.success() && !is_built {
            skip(format_args!(
                "Mesos cannot be built here: {}",
                aurora_harness::world::text(&out)
            ));
            return None;
        }
        assert!(
            out.status.success(),
            "{}",
            aurora_harness::world::text(&out)
        );
        Some(())
    }

    fn run(&self, tool: &str, args: &[&str]) -> Output {
        // The Linux launcher's agent mounts its work directory, which must not outlive the test.
        let mut command = Command::new("env");
        if self.settings.iter().any(|it| it.0 == "MESOS_LAUNCHER") {
            command.args(["unshare", "--mount"]);
        }
        command
            .arg(format!("{TOOLS}/{tool}"))
            .arg(&self.directory)
            .args(args)
            .env(
                "MESOS_RESOURCES",
                "cpus:8;mem:8192;disk:8192;ports:[31000-31100]",
            )
            .env(
                "MESOS_ATTRIBUTES",
                format!("rack:r1;observer_port:{}", self.observer),
            )
            .envs(self.settings.iter().cloned())
            .stdin(Stdio::null())
            .output()
            .unwrap()
    }

    fn run_checked(&self, tool: &str, args: &[&str]) {
        let out = self.run(tool, args);
        assert!(
            out.status.success(),
            "{tool} {args:?}: {}",
            aurora_harness::world::text(&out)
        );
    }

    pub(crate) fn kill_master(&self) {
        self.run_checked("stop", &["master"]);
    }

    pub(crate) fn start_master(&self) {
        let port = self.master.to_string();
        let mut args = vec!["master", &port];
        args.extend(self.address.starts_with("zk://").then_some(&*self.address));
        self.run_checked("start", &args);
    }

    pub(crate) fn kill_agent(&self) {
        self.run_checked("stop", &["agent"]);
    }

    pub(crate) fn start_agent(&self) {
        self.run_checked("start", &["agent", &self.agent.to_string(), &self.address]);
    }

    /// Starts a second master that finds the leader at the given address.
    pub(crate) fn start_standby(&self, place: &str) {
        self.run_checked("start", &["standby", &self.standby.to_string(), place]);
    }

    pub(crate) fn kill_standby(&self) {
        self.run_checked("stop", &["standby"]);
    }

    /// The agent's work directory.
    pub(crate) fn agent_dir(&self) -> String {
        format!("{}/agent", self.directory)
    }

    /// Returns the master's `/state`.
    pub(crate) fn state(&self) -> Value {
        self.state_at(self.master)
    }

    pub(crate) fn state_at(&self, master: u16) -> Value {
        let request = b"GET /state HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
        let response = aurora_harness::world::exchange(master, request);
        let body = response.map(|(_, _, body)| body).unwrap_or_default();
        serde_json::from_slice(&body).unwrap_or_default()
    }

    fn post(&self, path: &str, media: &str, body: &str) {
        let request = format!(
            "POST {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\
             Content-Type: {media}\r\nContent-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let (status, _, body) =
            aurora_harness::world::exchange(self.master, request.as_bytes()).unwrap();
        assert_eq!(status, 200, "{}", String::from_utf8_lossy(&body));
    }

    /// Tears down a framework and all its tasks, as an operator would.
    pub(crate) fn tear_down(&self, framework: &str) {
        let body = format!("frameworkId={framework}");
        self.post("/teardown", "application/x-www-form-urlencoded", &body);
    }

    /// Takes over a framework, as another scheduler would, until the connection is dropped.
    pub(crate) fn take_over(&self, framework: &str) -> TcpStream {
        let id = serde_json::json!({"value": framework});
        let info = serde_json::json!({"id": id, "user": "root", "name": "other"});
        let call = serde_json::json!({
            "type": "SUBSCRIBE", "framework_id": id, "subscribe": {"framework_info": info},
        });
        let call = call.to_string();
        let mut stream = TcpStream::connect(("127.0.0.1", self.master)).unwrap();
        let request = format!(
            "POST /api/v1/scheduler HTTP/1.1\r\nHost: x\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{call}",
            call.len()
        );
        stream.write_all(request.as_bytes()).unwrap();
        stream
    }

    /// Schedules maintenance of the host in `leaves_in` seconds, or clears the schedule if it is `None`.
    pub(crate) fn schedule_maintenance(&self, leaves_in: Option<i64>) {
        let now = aurora_base::clock::wall().as_ms();
        let window = |seconds: i64| {
            let start = (now + seconds * 1_000) * 1_000_000;
            serde_json::json!({
                "machine_ids": [{"hostname": "localhost", "ip": "127.0.0.1"}],
                "unavailability": {"start": {"nanoseconds": start}},
            })
        };
        let windows: Vec<Value> = leaves_in.map(window).into_iter().collect();
        let body = serde_json::json!({"windows": windows}).to_string();
        self.post("/maintenance/schedule", "application/json", &body);
    }
}

impl Drop for Mesos {
    fn drop(&mut self) {
        drop(self.run("stop", &[]));
    }
}

/// The scheduler's arguments for this cluster.
pub(crate) fn arguments(world: &World, mesos: &Mesos) -> Vec<String> {
    let mut args = world.scheduler_args();
    args.extend([
        format!("-mesos_master_address={}", mesos.address),
        format!("-thermos_executor_path={}", executor()),
        "-partition_aware=true".to_owned(),
    ]);
    args
}

/// Starts a scheduler and waits until it is registered.
pub(crate) fn start_scheduler(world: &mut World, mesos: &Mesos) {
    let args = arguments(world, mesos);
    world.start_scheduler_as(args);
    wait_until_registered(world);
}

pub(crate) fn wait_until_registered(world: &World) {
    wait("the registration", || {
        let vars = world.get("/vars");
        vars.is_some_and(|(_, text)| text.contains("framework_registered 1"))
    });
}
