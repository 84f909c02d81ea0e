//! Read access to a job's configuration, output and files, on every route of the scheduler and the observer.

use super::access::{client, curl, with_authentication_and};
use aurora_harness::job::key;
use aurora_harness::world::{World, free_port, role, text, wait};
use std::fs;
use std::process::Child;

/// Appears in the command line, the environment, the output, a file, and the message of a failed health check.
const MARKER: &str = "c0nf1dent1al";

const JOBS: &str = r#"
def job(name, **more):
    run = Process(name='run', cmdline='umask 077; echo MARKER | tee private; sleep 600')
    task = Task(processes=[run], resources=Resources(cpu=0.1, ram=16*MB, disk=16*MB))
    return Job(cluster='local', role='ROLE', environment='devel', name=name, task=task, env={'A': 'MARKER'}, **more)

check = HealthCheckConfig(
    health_checker=HealthCheckerConfig(shell=ShellHealthChecker(shell_command='echo MARKER; false')),
    initial_interval_secs=0, interval_secs=1, timeout_secs=60)
jobs = [
    job('web', service=True, update_config=UpdateConfig(watch_secs=1)),
    job('nightly', cron_schedule='0 0 1 1 *'),
    job('sick', health_check_config=check),
]
"#;

const OWNER: &str = "becky:letmein";
const OTHER: &str = "steve:password";

struct Cluster {
    world: World,
    scheduler: Child,
    task: String,
}

impl Drop for Cluster {
    fn drop(&mut self) {
        drop(self.scheduler.kill());
        drop(self.scheduler.wait());
    }
}

/// Fetches a URL, or posts a body to it.
fn fetch(user: Option<&str>, url: &str, body: Option<&str>) -> (u16, String) {
    let mut args = vec!["-L", url];
    args.extend(user.into_iter().flat_map(|user| ["-u", user]));
    args.extend(body.into_iter().flat_map(|body| ["-d", body]));
    curl(&args)
}

impl Cluster {
    /// The agent is started without authentication flags.
    fn start(name: &str, flag: &str) -> Self {
        let mut world = World::new(name);
        let scheduler = with_authentication_and(&world, &[flag]);
        world.start_agent();
        let mut cluster = Self {
            world,
            scheduler,
            task: String::new(),
        };
        let file = cluster.world.path("jobs.aurora");
        let jobs = JOBS.replace("ROLE", &role()).replace("MARKER", MARKER);
        fs::write(&file, jobs).unwrap();
        let file = file.to_str().unwrap();
        let path = |name| format!("local/{}/devel/{name}", role());
        for args in [
            ["job", "create", &path("sick"), file].as_slice(),
            &["cron", "schedule", &path("nightly"), file],
            &[
                "update",
                "start",
                "--wait",
                "-m",
                MARKER,
                &path("web"),
                file,
            ],
        ] {
            let output = client(&cluster.world, OWNER.split_once(':'), args);
            assert!(output.status.success(), "{}", text(&output));
        }
        wait("the health check to fail", || {
            let tasks = cluster.api(Some(OWNER), "getTasksWithoutConfigs", r#"{"query":{}}"#);
            tasks.1.contains("FAILED")
        });
        let query = r#"{"query":{"jobName":"web"}}"#;
        cluster.task = cluster.field(
            "getTasksStatus",
            query,
            "/scheduleStatusResult/tasks/0/assignedTask/taskId",
        );
        cluster
    }

    fn get(&self, user: Option<&str>, path: &str) -> (u16, String) {
        fetch(
            user,
            &format!("http://127.0.0.1:{}{path}", self.world.http_port),
            None,
        )
    }

    fn observe(&self, path: &str) -> (u16, String) {
        fetch(
            None,
            &format!("http://127.0.0.1:{}{path}", self.world.observer_port),
            None,
        )
    }

    fn api(&self, user: Option<&str>, method: &str, body: &str) -> (u16, String) {
        let url = format!("http://127.0.0.1:{}/apibeta/{method}", self.world.http_port);
        fetch(user, &url, Some(body))
    }

    fn field(&self, method: &str, body: &str, pointer: &str) -> String {
        let response = self.api(Some(OWNER), method, body).1;
        let json: serde_json::Value = serde_json::from_str(&response).unwrap();
        let value = json["result"].pointer(pointer).and_then(|it| it.as_str());
        value.unwrap_or_else(|| panic!("{response}")).to_owned()
    }

    /// Asserts that the owner finds the marker on each route that can show it, and that `user` finds it nowhere.
    fn assert_hidden_from(&self, user: Option<&str>) {
        let jobs = format!("/scheduler/{}/devel", role());
        let pointer = "/getJobUpdateSummariesResult/updateSummaries/0/key/id";
        let update = self.field("getJobUpdateSummaries", r#"{"jobUpdateQuery":{}}"#, pointer);
        for path in [
            "/state".to_owned(),
            format!("/structdump/task/{}", self.task),
            format!("/structdump/cron/{}/devel/nightly", role()),
            format!("{jobs}/web"),
            format!("{jobs}/web/0"),
            format!("{jobs}/web/update/{update}"),
            format!("{jobs}/nightly"),
            format!("{jobs}/sick"),
            format!("{jobs}/sick/0"),
        ] {
            assert!(self.get(Some(OWNER), &path).1.contains(MARKER), "{path}");
            assert!(!self.get(user, &path).1.contains(MARKER), "{path}");
        }
        let hidden = self.get(user, &format!("{jobs}/sick/0")).1;
        let hint = "(private: log in, or run \u{201c}aurora ui\u{201d})";
        assert!(
            hidden.contains(user.map_or(hint, |_| "(private)")),
            "{hidden}"
        );
        let host = self.field(
            "getTasksStatus",
            r#"{"query":{}}"#,
            "/scheduleStatusResult/tasks/0/assignedTask/slaveHost",
        );
        for path in [
            "/scheduler",
            "/jobs",
            "/updates",
            "/cron",
            "/vars",
            &format!("/agents/{host}"),
        ] {
            assert!(!self.get(user, path).1.contains(MARKER), "{path}");
        }
        let job = serde_json::json!({"job": {"role": key("web").role, "environment": "devel", "name": "web"}});
        for (method, body) in [
            ("getTasksStatus", r#"{"query":{}}"#),
            ("getTasksWithoutConfigs", r#"{"query":{}}"#),
            ("getJobs", "{}"),
            ("getJobSummary", "{}"),
            ("getJobStatuses", "{}"),
            ("getJobUpdateDetails", r#"{"query":{}}"#),
            ("getConfigSummary", &job.to_string()),
            ("getJobVersions", &job.to_string()),
        ] {
            assert!(
                self.api(Some(OWNER), method, body).1.contains(MARKER),
                "{method}"
            );
            assert!(!self.api(user, method, body).1.contains(MARKER), "{method}");
        }
        let plan = |user| self.api(user, "planRevert", &job.to_string()).1;
        assert!(plan(Some(OWNER)).contains("version") && !plan(user).contains("version"));
        let logs = ["task", "logs", &format!("local/{}/devel/web/0", role())];
        let read =
            |user: Option<&str>| client(&self.world, user.and_then(|it| it.split_once(':')), &logs);
        assert!(text(&read(Some(OWNER))).contains(MARKER));
        let denied = read(user);
        assert!(
            !denied.status.success() && !text(&denied).contains(MARKER),
            "{}",
            text(&denied)
        );
    }

    /// The revision of a job contains a checksum of its configuration.
    fn assert_application_is_hidden_from(&self, user: Option<&str>) {
        let job = serde_json::json!({"role": role(), "environment": "devel", "name": "web"});
        let record =
            serde_json::json!({"job": job, "deployment": {"application": {"name": "web"}}});
        self.api(Some(OWNER), "setJobApplication", &record.to_string());
        let list = |user| self.api(user, "getApplication", &job.to_string()).1;
        assert!(list(Some(OWNER)).contains("revision"));
        assert!(!list(user).contains("revision"));
    }

    fn assert_observer_is_private(&self) {
        let task = &self.task;
        for path in [
            format!("/download/{task}/private"),
            format!("/logs/{task}/run/0/stdout"),
            format!("/rawtask/{task}"),
            format!("/j/task/{task}"),
            format!("/j/task?task_id={task}"),
            "/threads".to_owned(),
        ] {
            let (status, body) = self.observe(&path);
            assert!(
                status == 403 && body.contains("aurora task logs"),
                "{path}: {status} {body}"
            );
        }
        for path in ["/health", "/vars"] {
            assert_eq!(self.observe(path).0, 200, "{path}");
        }
    }
}

#[test]
fn private_cluster_shows_only_states_to_anonymous_readers() {
    let mut cluster = Cluster::start("private-reads", "-public_reads=false");
    cluster.assert_hidden_from(None);
    cluster.assert_application_is_hidden_from(None);
    cluster.assert_application_is_hidden_from(Some(OTHER));
    cluster.assert_hidden_from(Some(OTHER));
    let page = format!("/scheduler/{}/devel/web", role());
    assert!(cluster.get(None, &page).1.contains("RUNNING"));
    assert_eq!(cluster.get(None, &format!("{page}?login=true")).0, 401);
    let states = cluster.api(None, "getTasksWithoutConfigs", r#"{"query":{}}"#);
    assert!(states.1.contains("RUNNING"), "{states:?}");
    for path in ["/health", "/metrics", "/endpoints"] {
        assert_eq!(cluster.get(None, path).0, 200, "{path}");
    }
    assert!(!cluster.get(None, "/vars").1.contains("flag_"));
    assert!(cluster.get(Some(OTHER), "/vars").1.contains("flag_"));
    cluster.assert_observer_is_private();
    assert_eq!(cluster.observe("/j/task_ids").0, 200);

    // The agent remembers the policy while no scheduler is reachable.
    cluster.scheduler.kill().unwrap();
    cluster.scheduler.wait().unwrap();
    cluster.world.kill_agent();
    cluster.world.start_agent();
    wait("the observer", || cluster.observe("/health").0 == 200);
    cluster.assert_observer_is_private();

    cluster.scheduler = with_authentication_and(&cluster.world, &["-public_reads=true"]);
    let file = format!("/download/{}/private", cluster.task);
    wait("public reads", || cluster.observe(&file).1.contains(MARKER));
    assert!(cluster.get(None, "/state").1.contains(MARKER));
}

#[test]
fn authentication_alone_hides_output_and_files() {
    let cluster = Cluster::start("default-reads", "-shiro_realm_modules=INI_AUTHNZ");
    let pointer = "/scheduleStatusResult/tasks/0/assignedTask/slaveHost";
    let host = cluster.field("getTasksStatus", r#"{"query":{}}"#, pointer);
    let task = &cluster.task;
    for route in [
        format!("download/{task}/private"),
        format!("logs/{task}/run/0/stdout"),
    ] {
        let path = format!("/agents/{host}/{route}");
        let statuses = [None, Some(OTHER), Some(OWNER)].map(|user| cluster.get(user, &path).0);
        assert_eq!(statuses, [401, 403, 200], "{path}");
    }
    let logs = ["task", "logs", &format!("local/{}/devel/web/0", role())];
    for (user, is_shown) in [(None, false), (Some(OTHER), false), (Some(OWNER), true)] {
        let output = client(
            &cluster.world,
            user.and_then(|it| it.split_once(':')),
            &logs,
        );
        assert_eq!(
            text(&output).contains(MARKER),
            is_shown,
            "{}",
            text(&output)
        );
    }
    let page = cluster
        .get(None, &format!("/scheduler/{}/devel/web", role()))
        .1;
    assert!(
        page.contains("Logs (private") && page.contains("?login=true"),
        "{page}"
    );
    let login = format!("/scheduler/{}/devel/web?login=true", role());
    assert_eq!(
        [None, Some(OWNER)].map(|user| cluster.get(user, &login).0),
        [401, 200]
    );
    let key = format!(
        r#"{{"role":"{}","environment":"devel","name":"web"}}"#,
        role()
    );
    let plan = format!(r#"{{"description":{{"key":{key}}},"dryRun":true,"inspectFrom":0}}"#);
    assert_eq!(cluster.api(None, "populateJobConfig", &plan).0, 401);
    cluster.assert_observer_is_private();
    for (method, body) in [("getTasksStatus", r#"{"query":{}}"#), ("getJobs", "{}")] {
        assert!(
            cluster.api(None, method, body).1.contains(MARKER),
            "{method}"
        );
    }
}

#[test]
fn required_authentication_hides_job_from_other_roles() {
    let cluster = Cluster::start("authenticated-reads", "-require_login_to_read=true");
    cluster.assert_hidden_from(Some(OTHER));
    cluster.assert_observer_is_private();
    assert_eq!(cluster.observe("/j/task_ids").0, 403);
    assert_eq!(cluster.get(None, "/scheduler").0, 401);
}

#[test]
fn failed_requests_are_shown_only_to_readers_of_the_logs() {
    const SITE: &str = r#"
server = """import http.server as h, os
class Handler(h.BaseHTTPRequestHandler):
    def do_GET(self): self.send_error(404 if self.path == '/' else 500)
h.HTTPServer(('127.0.0.1', int(os.environ['PORT'])), Handler).serve_forever()"""
jobs = [Service(role='ROLE', environment='devel', name='site', expose=EXPOSED, command='python3 -c "%s"' % server,
                update_config=UpdateConfig(watch_secs=0))]
"#;
    let cluster = Cluster::start("private-requests", "-public_reads=false");
    let port = free_port();
    let file = cluster.world.path("site.aurora");
    fs::write(
        &file,
        SITE.replace("ROLE", &role())
            .replace("EXPOSED", &port.to_string()),
    )
    .unwrap();
    let output = client(
        &cluster.world,
        OWNER.split_once(':'),
        &["deploy", file.to_str().unwrap()],
    );
    assert!(output.status.success(), "{}", text(&output));
    assert_eq!(
        fetch(None, &format!("http://127.0.0.1:{port}/{MARKER}"), None).0,
        500
    );

    let page = format!("/scheduler/{}/devel/site", role());
    let shows_path = |user| {
        let answers = [
            cluster.api(user, "getJobStatuses", "{}"),
            cluster.get(user, &page),
        ];
        answers.map(|(_, body)| body.contains(&format!("GET /{MARKER}")))
    };
    wait("the failed request", || {
        shows_path(Some(OWNER)) == [true; 2]
    });
    assert_eq!(shows_path(Some(OTHER)), [false; 2]);
    assert_eq!(shows_path(None), [false; 2]);
}
