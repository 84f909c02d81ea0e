//! Requests as upstream's clients send them: the Python client, and the Go library gorealis in both of its encodings.
//! Every request that upstream accepts must be accepted.

use super::wire::{Wire, binary_call, fields, json_call, numbers, structs, text, texts};
use aurora_harness::job;
use aurora_harness::world::{World, wait};
use aurora_thrift::api::{
    JobUpdateKey, Response, ResponseCode, ResponseResult, ScheduleStatus, ScheduledTask,
};
use aurora_thrift::{Protocol, message};
use flate2::read::GzDecoder;
use std::io::Read;

const BINARY: &str = "application/vnd.apache.thrift.binary";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Client {
    GoBinary,
    GoJson,
    Python,
}

/// A client with its own job.
struct ClientFixture<'w> {
    world: &'w World,
    client: Client,
    role: String,
    name: &'static str,
}

impl ClientFixture<'_> {
    fn is_go(&self) -> bool {
        self.client != Client::Python
    }

    /// Makes a call and returns the response.
    fn call(&self, method: &str, arguments: Wire) -> Response {
        let gzip = ("Accept-Encoding", "gzip");
        let (protocol, path, headers, body) = match self.client {
            Client::GoBinary => {
                let agent = ("User-Agent", "gorealis v1.24.1");
                let types = [("Accept", BINARY), ("Content-Type", BINARY)];
                let headers = vec![types[0], types[1], agent, gzip];
                (
                    Protocol::Binary,
                    "/api",
                    headers,
                    binary_call(method, &arguments),
                )
            }
            // It sends no Accept header.
            Client::GoJson => {
                let kind = ("Content-Type", "application/x-thrift");
                let headers = vec![kind, ("User-Agent", "gorealis v1.24.1"), gzip];
                (
                    Protocol::Json,
                    "/api",
                    headers,
                    json_call(method, &arguments),
                )
            }
            // If the scheduler URL in clusters.json has a trailing slash, so does this path.
            Client::Python => {
                let types = [("Accept", BINARY), ("Content-Type", BINARY)];
                let agent = ("User-Agent", "Aurora Client;0.22.0");
                let gzip = ("Accept-Encoding", "gzip, deflate");
                let headers = vec![gzip, types[0], types[1], agent];
                (
                    Protocol::Binary,
                    "/api/",
                    headers,
                    binary_call(method, &arguments),
                )
            }
        };
        let (status, mut body) = self.world.post(path, &headers, &body).unwrap();
        if body.starts_with(&[0x1f, 0x8b]) {
            let mut whole = Vec::new();
            GzDecoder::new(&*body).read_to_end(&mut whole).unwrap();
            body = whole;
        }
        let shown = String::from_utf8_lossy(&body);
        assert_eq!(status, 200, "{:?} {method}: {shown}", self.client);
        let reply = message::decode_reply(protocol, &body).unwrap();
        assert_eq!((reply.method.as_str(), reply.seqid), (method, 3));
        reply.outcome.unwrap()
    }

    /// Makes a call that upstream accepts.
    fn ok(&self, method: &str, arguments: Wire) -> Response {
        let response = self.call(method, arguments);
        let client = self.client;
        let code = response.response_code;
        assert_eq!(
            code,
            Some(ResponseCode::Ok),
            "{client:?} {method}: {response:?}"
        );
        response
    }

    fn key(&self, name: &str) -> Wire {
        fields([(1, text(&self.role)), (2, text("devel")), (3, text(name))])
    }

    /// Returns the executor data. The clients order its JSON keys differently.
    fn data(&self, name: &str, seconds: u32) -> String {
        let (role, line) = (&self.role, format!("exec sleep {seconds}"));
        let process = if self.is_go() {
            format!(r#"{{"name":"main","cmdline":"{line}"}}"#)
        } else {
            format!(r#"{{"cmdline": "{line}", "name": "main"}}"#)
        };
        let resources = r#""resources": {"cpu": 0.05, "disk": 8388608, "ram": 8388608}"#;
        let task =
            format!(r#""task": {{"name": "{name}", "processes": [{process}], {resources}}}"#);
        let key = format!(r#""environment": "devel", "name": "{name}", "role": "{role}""#);
        if self.is_go() {
            format!("{{{task}, {key}}}")
        } else {
            format!("{{{key}, {task}}}")
        }
    }

    fn task(&self, name: &str, is_service: bool, seconds: u32) -> Wire {
        let resource = |id, value| fields([(id, value)]);
        let resources = structs(vec![
            resource(1, Wire::Double(0.05)),
            resource(2, Wire::I64(8)),
            resource(3, Wire::I64(8)),
            resource(4, text("http")),
        ]);
        let executor = fields([
            (1, text("AuroraExecutor")),
            (2, text(self.data(name, seconds))),
        ]);
        let container = fields([(1, fields([]))]);
        let mut all = vec![
            (7, Wire::Bool(is_service)),
            (11, Wire::I32(0)),
            (13, Wire::I32(1)),
            (20, structs(vec![])),
            (25, executor),
            (28, self.key(name)),
            (29, container),
            (32, resources),
        ];
        if self.is_go() {
            all.push((17, fields([])))
        } else {
            all.extend([
                (17, fields([(2, text("jane"))])),
                (18, Wire::Bool(false)),
                (22, Wire::Map(vec![])),
                (
                    27,
                    structs(vec![fields([(1, text("team")), (2, text("a"))])]),
                ),
                (30, text("preemptible")),
            ])
        }
        Wire::Struct(all)
    }

    /// Returns a job configuration, which is a cron job if it has a schedule.
    fn description(&self, name: &str, schedule: Option<&str>) -> Wire {
        let mut all = vec![
            (5, Wire::I32(0)),
            (6, self.task(name, schedule.is_none(), 1_000)),
            (7, fields([(2, text(&self.role))])),
            (8, Wire::I32(2)),
            (9, self.key(name)),
        ];
        all.extend(schedule.map(|schedule| (4, text(schedule))));
        Wire::Struct(all)
    }

    fn update(&self, seconds: u32, pulse_ms: Option<i32>) -> Wire {
        let mut settings = vec![
            (1, Wire::I32(1)),
            (2, Wire::I32(0)),
            (3, Wire::I32(0)),
            (5, Wire::I32(45_000)),
            (6, Wire::Bool(true)),
            (8, Wire::Bool(false)),
        ];
        settings.extend(pulse_ms.map(|ms| (9, Wire::I32(ms))));
        if self.is_go() {
            settings.push((7, structs(vec![])))
        } else {
            settings.extend([
                (10, Wire::Bool(false)),
                (11, fields([(1, fields([(1, Wire::I32(1))]))])),
            ])
        }
        fields([
            (1, self.task(self.name, true, seconds)),
            (2, Wire::I32(2)),
            (3, Wire::Struct(settings)),
        ])
    }

    /// The Go library never omits an argument: it sends an unset string as an empty one.
    fn with_message(&self, key: (i16, Wire), id: i16) -> Wire {
        let mut all = vec![key];
        if self.is_go() {
            all.push((id, text("")));
        }
        Wire::Struct(all)
    }

    fn of_job(&self) -> Wire {
        let live = numbers([0, 1, 2, 6, 9, 12, 13, 16, 17, 18]);
        fields([(5, live), (11, structs(vec![self.key(self.name)]))])
    }

    fn tasks(&self) -> Vec<ScheduledTask> {
        let response = self.ok("getTasksWithoutConfigs", fields([(1, self.of_job())]));
        match response.result {
            Some(ResponseResult::ScheduleStatusResult(found)) => found.tasks,
            other => panic!("not tasks: {other:?}"),
        }
    }

    fn wait_for(&self, count: usize) {
        let is_up = |task: &ScheduledTask| job::status_of(task) == ScheduleStatus::Running;
        wait("the tasks to run", || {
            let tasks = self.tasks();
            tasks.len() == count && tasks.iter().all(is_up)
        });
    }

    fn jobs(&self) {
        let description = self.description(self.name, None);
        self.ok("populateJobConfig", fields([(1, description.clone())]));
        self.ok("createJob", fields([(1, description)]));
        self.wait_for(2);
        self.ok("getTasksStatus", fields([(1, self.of_job())]));
        let job = fields([(11, structs(vec![self.key(self.name)]))]);
        self.ok("getPendingReason", fields([(1, job)]));
        self.ok("getConfigSummary", fields([(1, self.key(self.name))]));
        self.ok("getJobSummary", fields([(1, text(&self.role))]));
        self.ok("getRoleSummary", fields([]));
        self.ok(
            "getJobs",
            fields([(1, text(if self.is_go() { "" } else { &self.role }))]),
        );
        let instance = fields([(1, self.key(self.name)), (2, Wire::I32(0))]);
        self.ok("addInstances", fields([(3, instance), (4, Wire::I32(1))]));
        self.wait_for(3);
        let restart = fields([(3, numbers([0, 2])), (5, self.key(self.name))]);
        self.ok("restartShards", restart);
        let kill = vec![(4, self.key(self.name)), (5, numbers([2]))];
        let message = self.is_go().then(|| (6, text("")));
        self.ok(
            "killTasks",
            Wire::Struct(kill.into_iter().chain(message).collect()),
        );
        self.wait_for(2);
    }

    fn started(&self, arguments: Wire) -> JobUpdateKey {
        match self.ok("startJobUpdate", arguments).result {
            Some(ResponseResult::StartJobUpdateResult(started)) => started.key.unwrap(),
            other => panic!("no update: {other:?}"),
        }
    }

    fn updates(&self) {
        self.ok("getJobUpdateDiff", fields([(1, self.update(2_000, None))]));
        let update = self.update(2_000, Some(60_000));
        let update = self.started(self.with_message((1, update), 3));
        let id = fields([(1, self.key(self.name)), (2, text(update.id.unwrap()))]);
        let mut by_job = vec![(3, self.key(self.name)), (5, numbers([0, 1, 2, 3, 9, 10]))];
        if self.is_go() {
            by_job.extend([(6, Wire::I32(0)), (7, Wire::I32(0))]);
        }
        self.ok("getJobUpdateSummaries", fields([(1, Wire::Struct(by_job))]));
        let query = fields([(8, id.clone())]);
        if self.is_go() {
            self.ok("getJobUpdateDetails", fields([(2, query)]))
        } else {
            self.ok("getJobUpdateDetails", fields([(1, id.clone()), (2, query)]))
        };
        self.ok("pulseJobUpdate", fields([(1, id.clone())]));
        for method in ["pauseJobUpdate", "resumeJobUpdate", "abortJobUpdate"] {
            self.ok(method, self.with_message((1, id.clone()), 3));
        }
        // The library also creates jobs through updates, and can roll one back.
        let update = self.started(self.with_message((1, self.update(3_000, None)), 3));
        let id = fields([(1, self.key(self.name)), (2, text(update.id.unwrap()))]);
        self.ok("rollbackJobUpdate", self.with_message((1, id.clone()), 2));
        self.ok("abortJobUpdate", self.with_message((1, id), 3));
    }

    fn cron(&self) {
        let name = format!("{}-cron", self.name);
        let description = || fields([(1, self.description(&name, Some("0 3 1 1 *")))]);
        self.ok("scheduleCronJob", description());
        self.ok("replaceCronTemplate", description());
        let job = || fields([(4, self.key(&name))]);
        self.ok("startCronJob", job());
        self.ok("killTasks", job());
        self.ok("descheduleCronJob", job());
    }

    fn operators(&self) {
        let cpus = fields([(1, Wire::Double(1.0))]);
        let resources = vec![
            cpus,
            fields([(2, Wire::I64(64))]),
            fields([(3, Wire::I64(64))]),
        ];
        let quota = fields([(4, structs(resources))]);
        self.ok("setQuota", fields([(1, text(&self.role)), (2, quota)]));
        self.ok("getQuota", fields([(1, text(&self.role))]));
        self.ok("getTierConfigs", fields([]));
        self.ok("snapshot", fields([]));
        self.ok("performBackup", fields([]));
        let Some(ResponseResult::ListBackupsResult(found)) =
            self.ok("listBackups", fields([])).result
        else {
            panic!("no backups");
        };
        let newest = found.backups.iter().max().unwrap();
        self.ok("stageRecovery", fields([(1, text(newest))]));
        let id = job::id_of(&self.tasks()[0]);
        let of_task = || fields([(1, fields([(4, texts(&[&id]))]))]);
        self.ok("queryRecovery", of_task());
        self.ok("deleteRecoveryTasks", of_task());
        self.ok("unloadRecovery", fields([]));
        self.ok(
            "forceTaskState",
            fields([(1, text(&id)), (2, Wire::I32(12))]),
        );
        self.ok("triggerImplicitTaskReconciliation", fields([]));
        self.ok(
            "triggerExplicitTaskReconciliation",
            fields([(1, fields([]))]),
        );
        self.ok(
            "pruneTasks",
            fields([(1, fields([(5, numbers([3, 4, 5]))]))]),
        );
        let hosts = || fields([(1, texts(&["127.0.0.1"]))]);
        for method in ["startMaintenance", "maintenanceStatus", "drainHosts"] {
            self.ok(method, fields([(1, hosts())]));
        }
        let percentage = fields([(1, Wire::Double(66.0)), (2, Wire::I64(300))]);
        let policy = fields([(1, percentage)]);
        let drain = fields([(1, hosts()), (2, policy), (3, Wire::I64(900))]);
        self.ok("slaDrainHosts", drain);
        self.ok("endMaintenance", fields([(1, hosts())]));
    }
}

#[test]
fn requests_of_upstream_clients_are_accepted() {
    let mut world = World::new("upstream");
    world.start_all();
    let role = job::key("").role.unwrap();
    let fixture = |client, name| ClientFixture {
        world: &world,
        client,
        role: role.clone(),
        name,
    };
    for fixture in [
        fixture(Client::Python, "python"),
        fixture(Client::GoJson, "go-json"),
        fixture(Client::GoBinary, "go-binary"),
    ] {
        fixture.jobs();
        fixture.updates();
        fixture.cron();
        fixture.operators();
        let all = Wire::Struct(vec![(4, fixture.key(fixture.name))]);
        fixture.ok("killTasks", all);
        wait("the job to terminate", || fixture.tasks().is_empty());
    }
}

/// The clients order the keys of the executor data differently, and only one sets the owner.
#[test]
fn switching_clients_restarts_nothing() {
    let mut world = World::new("changeover");
    world.start_all();
    let role = job::key("").role.unwrap();
    let fixture = |client| ClientFixture {
        world: &world,
        client,
        role: role.clone(),
        name: "same",
    };
    let (python, go) = (fixture(Client::Python), fixture(Client::GoJson));
    python.ok("createJob", fields([(1, python.description("same", None))]));
    python.wait_for(2);
    let ids = || python.tasks().iter().map(job::id_of).collect::<Vec<_>>();
    let before = ids();
    let Wire::Struct(mut request) = go.update(1_000, None) else {
        panic!("an update is a struct");
    };
    // The rest of the job is unchanged.
    if let Some((_, Wire::Struct(task))) = request.first_mut() {
        task.extend([(
            27,
            structs(vec![fields([(1, text("team")), (2, text("a"))])]),
        )]);
    }
    let response = go.ok("startJobUpdate", fields([(1, Wire::Struct(request))]));
    let output = response
        .details
        .first()
        .and_then(|it| it.message.as_deref());
    assert_eq!(output, Some("Job is unchanged by proposed update."));
    assert_eq!(ids(), before);
}
