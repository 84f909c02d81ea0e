//! A small cluster for tests of pages and routes, which are called without sockets.

use super::tide_adapter::TideAdapter;
use aurora_api::ApiReply;
use aurora_base::clock::{self, Instant, Timestamp};
use aurora_base::stats::Registry;
use aurora_engine::view::{AgentView, PendingGroup};
use aurora_engine::view::{Lifecycle, View};
use aurora_middleware::access::RouteGuard;
use aurora_middleware::api_service::{ApiCall, ApiService, BoxFuture};
use aurora_middleware::state::{App, HttpState, Source};
use aurora_model::{
    AgentId, AgentSession, Attribute, ExecutorConfig, JobKey, MaintenanceMode, MilliCpus,
    PortRange, Ports, Problem, ProblemKind, Resources, ScheduleStatus, Severity, Subject,
    TaskConfig, TaskEvent, TaskId,
};
use aurora_net::http1::{
    Body, Handler, HandlerOutcome, Headers, Method, Peer, Request, Response, Version,
};
use aurora_net::rt::{self, Shutdown};
use aurora_policy::placement::PendingReason;
use aurora_storage::{Op, Tables};
use aurora_testkit::tasks;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

/// A string that would execute as a script if a page did not escape it.
pub(super) const EVIL: &str = "<script>alert('x')</script>";

pub(super) struct Fixed {
    pub(super) tables: Arc<Tables>,
    pub(super) view: Arc<View>,
    pub(super) last_turn: Instant,
}

impl Source for Fixed {
    fn tables(&self) -> Arc<Tables> {
        Arc::clone(&self.tables)
    }

    fn view(&self) -> Arc<View> {
        Arc::clone(&self.view)
    }

    fn last_turn(&self) -> Instant {
        self.last_turn
    }
}

fn reply(text: String, close: bool) -> ApiReply {
    ApiReply {
        status: 200,
        content_type: "application/x-test",
        body: text.into_bytes(),
        rest: None,
        close,
        is_read: false,
    }
}

/// Echoes calls, and closes the connection if the body is `unknown`.
struct EchoApi;

impl ApiService for EchoApi {
    fn serve<'a>(&'a self, call: ApiCall<'a>) -> BoxFuture<'a, ApiReply> {
        let text = format!(
            "{:?} {:?} {:?}",
            call.content_type, call.accept, call.request_id
        );
        let close = call.body == b"unknown";
        Box::pin(async move { reply(text, close) })
    }

    fn serve_json<'a>(&'a self, method: &'a str, call: ApiCall<'a>) -> BoxFuture<'a, ApiReply> {
        let text = format!("{method} {}", String::from_utf8_lossy(call.body));
        Box::pin(async move { reply(text, false) })
    }
}

pub(super) fn web() -> JobKey {
    JobKey::new("www-data", "prod", "web").unwrap()
}

fn crash_loop() -> Problem {
    Problem {
        kind: ProblemKind::CrashLoop,
        subject: Subject::Job(web()),
        severity: Severity::Warning,
        summary: format!("{} is in a crash loop", web()),
        detail: Some(EVIL.to_owned()),
        remedy: format!("Run '{EVIL}'."),
        since: clock::wall(),
    }
}

fn config(key: JobKey) -> Arc<TaskConfig> {
    let data = format!(
        r#"{{"announce":{{}},"task":{{"processes":[{{"name":"serve","cmdline":"./serve {EVIL}"}}]}}}}"#
    );
    Arc::new(TaskConfig {
        owner: Some(EVIL.to_owned()),
        priority: 7,
        tier: Some("preemptible".to_owned()),
        resources: Resources {
            cpus: MilliCpus(250),
            ram_mb: 1536,
            disk_mb: 64,
            ports: 1,
            gpus: 0,
        },
        port_names: BTreeSet::from(["http".to_owned()]),
        executor: Some(ExecutorConfig {
            name: None,
            data: Some(data),
        }),
        ..tasks::minimal_config(key)
    })
}

fn event(status: ScheduleStatus, message: Option<&str>) -> TaskEvent {
    TaskEvent {
        message: message.map(Into::into),
        scheduler: Some("here".into()),
        ..tasks::event(status, Timestamp(clock::wall().as_ms() - 1_000))
    }
}

/// Returns a cluster with `www-data/prod/web`: instance 0 is running and has two failed predecessors, and instance 1
/// is pending.
pub(super) fn cluster() -> Fixed {
    let config = config(web());
    Fixed {
        tables: Arc::new(tables(&config)),
        view: Arc::new(view(&config)),
        last_turn: Instant::ZERO,
    }
}

fn tables(config: &Arc<TaskConfig>) -> Tables {
    let mut tables = Tables::default();
    let id = |text: &str| TaskId::new(text);
    let mut apply = |op: &Op| tables.apply(op).unwrap();
    apply(&Op::AddTasks {
        config: Arc::clone(config),
        tasks: vec![(0, id("first-0")), (1, id("web-1"))],
        event: event(ScheduleStatus::Pending, None),
    });
    let assign = |task: &str| Op::Assign {
        task: id(task),
        agent: AgentId::new("agent-1"),
        host: "host-1".into(),
        ports: BTreeMap::from([("http".to_owned(), 31_000)]),
        event: event(ScheduleStatus::Assigned, None),
    };
    let enter = |task: &str, status, message: Option<&str>, failed| Op::SetStatus {
        task: id(task),
        event: event(status, message),
        failed,
    };
    for (failed, next) in [("first-0", "old-0"), ("old-0", "web-0")] {
        apply(&assign(failed));
        apply(&enter(failed, ScheduleStatus::Running, None, false));
        apply(&enter(failed, ScheduleStatus::Failed, Some(EVIL), true));
        apply(&Op::ReplaceTask {
            ancestor: id(failed),
            task: id(next),
            event: event(ScheduleStatus::Pending, Some("Rescheduled")),
        });
    }
    apply(&assign("web-0"));
    apply(&enter("web-0", ScheduleStatus::Running, None, false));
    apply(&Op::SetQuota {
        role: "ops".to_owned(),
        quota: config.resources,
    });
    tables
}

fn view(config: &Arc<TaskConfig>) -> View {
    let total = Resources {
        cpus: MilliCpus(4000),
        ram_mb: 8192,
        disk_mb: 4096,
        ports: 9,
        gpus: 0,
    };
    View {
        lifecycle: Lifecycle::Active,
        replica: "VOTING",
        obstacle: None,
        leader: None,
        pending: vec![PendingGroup {
            config: Arc::clone(config),
            tasks: vec![TaskId::new("web-1")],
            penalty: Duration::from_secs(2),
            reasons: ["Insufficient: cpus", "Host <busy>"]
                .map(|it| PendingReason::Text(it.into()))
                .into(),
        }],
        agents: vec![AgentView {
            agent: AgentId::new("agent-1"),
            session: AgentSession(3),
            profile: Default::default(),
            host: "host-1".to_owned(),
            connected: true,
            attributes: vec![Attribute {
                name: "rack".to_owned(),
                values: BTreeSet::from(["b".to_owned(), "a".to_owned()]),
            }],
            mode: MaintenanceMode::None,
            total,
            ports: Ports(vec![PortRange {
                first: 30_999,
                last: 31_002,
            }]),
            free: total.minus(config.resources),
            revocable: Resources {
                cpus: MilliCpus(500),
                ..Resources::default()
            },
        }]
        .into(),
        counters: BTreeMap::from([("scheduler_resource_offers".to_owned(), 12)]),
        ..View::default()
    }
}

/// The routes for a source, callable without sockets.
pub(super) struct TestRoutes {
    pub(super) adapter: TideAdapter,
    pub(super) shutdown: Shutdown,
}

pub(super) fn site(source: Fixed) -> TestRoutes {
    site_with(source, |_| {})
}

/// Like [`site`], but modifies the state first.
pub(super) fn site_with(source: Fixed, change: impl FnOnce(&mut HttpState)) -> TestRoutes {
    let (trigger, shutdown) = Shutdown::new();
    let mut state = HttpState {
        stats: Box::leak(Box::new(Registry::default())),
        stuck_after: Duration::from_millis(100),
        ..HttpState::new(
            "test".to_owned(),
            "here:8081".to_owned(),
            Arc::new(source),
            Arc::new(EchoApi),
            Arc::new(trigger),
        )
    };
    state.live.renew(state.source.tables().tasks());
    state.health.publish(u64::MAX, vec![crash_loop()]);
    change(&mut state);
    TestRoutes {
        adapter: TideAdapter::new(App::new(state), &Default::default()),
        shutdown,
    }
}

/// Returns a request from a TCP client.
pub(super) fn request(
    method: Method,
    target: &str,
    headers: &[(&str, &str)],
    body: &[u8],
) -> Request {
    let mut text = String::new();
    let mut entries = Vec::new();
    for (name, value) in headers {
        let start = text.len();
        text.push_str(name);
        let middle = text.len();
        text.push_str(value);
        entries.push((start..middle, middle..text.len()));
    }
    Request {
        method,
        target: target.to_owned(),
        version: Version::Http11,
        headers: Headers::from_parts(text, entries),
        body: body.to_vec(),
        peer: Peer::from(SocketAddr::from(([127, 0, 0, 1], 1))),
        upload: None,
        disconnect: Default::default(),
    }
}

impl TestRoutes {
    pub(super) fn send(
        &self,
        method: Method,
        target: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> HandlerOutcome {
        rt::block_on(self.adapter.handle(request(method, target, headers, body)))
    }

    /// Returns the pattern, methods and guard of every route.
    pub(super) fn routes(&self) -> Vec<(&'static str, &'static str, RouteGuard)> {
        let rows = crate::routes::ROUTES.iter();
        rows.map(|it| (it.pattern, it.methods, it.guard)).collect()
    }

    /// Sends a GET and returns the status, headers and body.
    pub(super) fn get(&self, target: &str) -> (u16, String, String) {
        unpack(self.send(Method::Get, target, &[], b""))
    }
}

/// Splits a response into status, header lines and body.
pub(super) fn unpack(outcome: HandlerOutcome) -> (u16, String, String) {
    let HandlerOutcome::Reply(Response {
        status,
        headers,
        body,
        ..
    }) = outcome
    else {
        panic!("connection closed without a response");
    };
    let Body::Bytes(bytes) = body else {
        panic!("the body is streamed")
    };
    let lines = headers
        .iter()
        .map(|(name, value)| format!("{name}: {value}\n"))
        .collect();
    (status, lines, String::from_utf8(bytes).unwrap())
}
