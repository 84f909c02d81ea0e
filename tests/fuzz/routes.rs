//! Everything that a scheduler parses for a client without valid credentials: paths, queries, forms, proxy and
//! authentication headers, task calls, and the arguments of read-only methods.

use crate::input::{Stream, find, whole};
use crate::{memory, thrift};
use aurora_access::{Access, AccessOptions, Mechanism, fixture};
use aurora_api::{Api, ApiConfig};
use aurora_base::clock;
use aurora_engine::view::{Lifecycle, View};
use aurora_model::{AgentId, JobKey, ScheduleStatus, TaskId};
use aurora_net::http1::{self, Limits};
use aurora_net::network::IpNetwork;
use aurora_net::rt;
use aurora_protocol::task_calls::{LogQuery, TaskCall, TaskPosition};
use aurora_routes::{HttpState, Operator, TrustedProxies};
use aurora_scheduler::Handle;
use aurora_storage::{Op, Tables};
use aurora_testkit::tasks;
use aurora_thrift::Protocol;
use std::net::{Ipv6Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock};

/// A name that only the stored state contains.
const HOST: &str = "private-host";
const MEMORY_BYTES_MAX: usize = 16 << 20;

/// Serves one connection, and returns its responses.
type Server = Box<dyn Fn(&[u8]) -> Vec<u8> + Send + Sync>;

/// The default access rules, behind a proxy.
static PUBLIC_READS: LazyLock<Server> = LazyLock::new(|| {
    let options = AccessOptions {
        mechanism: Mechanism::Local,
        ..AccessOptions::default()
    };
    let proxies = TrustedProxies(vec![IpNetwork::parse("2001:db8::/32").unwrap()]);
    server(Arc::new(Access::open(&options).unwrap()), proxies)
});
static PRIVATE_READS: LazyLock<Server> =
    LazyLock::new(|| server(fixture::basic(true), TrustedProxies::default()));

struct Forbidden;

impl Operator for Forbidden {
    fn quit(&self) {
        panic!("an anonymous client stops the scheduler");
    }

    fn abort(&self) {
        self.quit();
    }
}

/// Returns tables with one running task, `test`, of the job `test/test/test`.
fn tables() -> Tables {
    let job = JobKey::new("test", "test", "test").unwrap();
    let (task, event) = (TaskId::new("test"), |status| {
        tasks::event(status, clock::wall())
    });
    let mut tables = Tables::default();
    for op in [
        Op::AddTasks {
            config: Arc::new(tasks::minimal_config(job)),
            tasks: vec![(0, task.clone())],
            event: event(ScheduleStatus::Pending),
        },
        Op::Assign {
            task: task.clone(),
            agent: AgentId::new("test"),
            host: HOST.into(),
            ports: [("http".to_owned(), 31_000)].into(),
            event: event(ScheduleStatus::Assigned),
        },
        Op::SetStatus {
            task,
            event: event(ScheduleStatus::Running),
            failed: false,
        },
    ] {
        tables.apply(&op).unwrap();
    }
    tables
}

fn server(access: Arc<Access>, trusted_proxies: TrustedProxies) -> Server {
    let view = View {
        lifecycle: Lifecycle::Active,
        replica: "VOTING",
        ..View::default()
    };
    let changes = Arc::new(AtomicU64::new(0));
    let submitted = Arc::clone(&changes);
    let scheduler = Handle::scripted(tables(), view, move |_, command| {
        // A panic in a detached fiber does not fail a unit test.
        submitted.fetch_add(1, Ordering::SeqCst);
        panic!("an anonymous client submits {command:?}")
    });
    let api = Api::new(scheduler.clone(), ApiConfig::default()).with_access(Arc::clone(&access));
    let state = HttpState {
        access,
        trusted_proxies,
        ..HttpState::new(
            "test".into(),
            "a:1".into(),
            Arc::new(scheduler),
            Arc::new(api),
            Arc::new(Forbidden),
        )
    };
    state.live.renew(state.source.tables().tasks());
    let handler = Arc::new(aurora_routes::handler(state, &Limits::default()));
    let connections = AtomicU64::new(0);
    Box::new(move |input| {
        // Failed logins are delayed, so each connection has a new address and ends after a few responses.
        let number = u128::from(connections.fetch_add(1, Ordering::Relaxed));
        let peer = SocketAddr::from((Ipv6Addr::from_bits((0x2001_0db8 << 96) | number), 1));
        let mut stream = Stream {
            writes_left: 4,
            ..Stream::new(whole(input))
        };
        let serving = http1::serve_stream(
            &mut stream,
            peer.into(),
            Arc::clone(&handler),
            Limits::default(),
        );
        let result = memory::within(MEMORY_BYTES_MAX, || rt::block_on(serving));
        assert!(result.is_ok() || stream.writes_left == 0, "{result:?}");
        assert_eq!(changes.load(Ordering::SeqCst), 0);
        stream.written
    })
}

/// Adds the Content-Length, which a mutation of the body would otherwise invalidate.
fn with_length(input: &[u8]) -> Vec<u8> {
    let (head, rest) = input.split_at(find(input, b"\r\n\r\n").unwrap_or(input.len()));
    let body = rest.get(4..).unwrap_or_default();
    let length = format!("\r\nContent-Length: {}\r\n\r\n", body.len());
    [head, length.as_bytes(), body].concat()
}

pub(crate) fn check(input: &[u8]) {
    let request = with_length(input);
    let response = PUBLIC_READS(&request);
    let response = String::from_utf8_lossy(&response);
    let (head, body) = response.split_once("\r\n\r\n").unwrap_or_default();
    assert!(head.starts_with("HTTP/1."), "no response");
    assert_ne!(body, "internal error\n");
    assert!(
        !head.contains("\nlocation: //"),
        "a redirect leaves the site: {head}"
    );
    assert!(
        !(head.contains("\ncontent-type: text/html") && body.contains("<x>")),
        "a page does not escape its input"
    );

    let response = PRIVATE_READS(&request);
    let response = String::from_utf8_lossy(&response);
    assert!(
        !response.contains(HOST) || find(input, HOST.as_bytes()).is_some(),
        "state is disclosed: {response}"
    );
}

const TARGETS: &str = "\
    / /health /readyz?verbose /whoami /vars.json?pretty=true /metrics /state /quotas?role=test /pendingtasks /backup \
    /graphdata?metrics=time,jvm_uptime_secs&since=1 \
    /graphview?query=rate(5,abs(-1e3))/(2%2B1),jvm_uptime_secs /graphview?query=1*1~~\x02\x7f \
    /cron?job=test/test/test /endpoints/test/test/test?wait=1&version=a /http_sd/test?port=http /search?q=<x> \
    /search?q=test/test/test /jobs?q=<x>&sort=name&state=a&kind=a&from=1 /updates?from=1&until=1&show=all \
    /scheduler?refresh=5&login /scheduler/<x> /scheduler/test/test /scheduler/test/test/test/0 \
    /scheduler/test/test/test?instances=0-1,3&machine=<x>&ended=1&from=1 /scheduler/test/test/test/update/<x> \
    /scheduler/test/test/test?do=restart&instance=0&count=1&version=1 /agents?sort=name /agents/private-host?do=drain \
    /agents/private-host/file/test/a%20b?offset=1 /mname/test/test/test/0/a?b /utilization/a/test \
    /structdump/task/test /bundles/test/test/test/00/entries /api/%2e./a\\..\\tiers /apiclient/a";

pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let mut seeds = Vec::new();
    let mut add = |line: &str, headers: &str, body: &[u8]| {
        seeds.push([format!("{line} HTTP/1.0\r\n{headers}\r\n").as_bytes(), body].concat());
    };
    for target in TARGETS.split(' ') {
        add(&format!("GET {target}"), "", b"");
    }
    let login = fixture::basic_header("sally:not the password");
    for headers in [
        &format!("Authorization: {login}\r\n"),
        "X-Aurora-Act-For: sally\r\nAccept-Encoding: br, gzip;q=0.5\r\n",
        "X-Forwarded-For: 192.0.2.1, [2001:db8::1]:1\r\nX-Forwarded-Proto: https\r\n",
        "X-Forwarded-Host: b:2\r\nX-Forwarded-Prefix: /a/\r\n",
        "Host: a:1\r\nOrigin: http://a:1\r\nCookie: a=b; c=d\r\n",
        "Sec-Fetch-Site: cross-site\r\n",
    ] {
        add("GET /", headers, b"");
        add(
            "POST /scheduler/test/test/test",
            headers,
            b"do=kill&instance=0&secret=a",
        );
    }
    for line in [
        "POST /quitquitquit",
        "POST /logconfig",
        "PUT /backup/a",
        "PUT /bundles/test/test/test/00",
    ] {
        add(line, "", b"logger=a&level=INFO");
    }
    add("POST /tasks", "", &log_call());
    for (method, body) in thrift::calls() {
        add(&format!("POST /apibeta/{method}"), "", body.as_bytes());
    }
    add("POST /apibeta/populateJobConfig", "", JOB.as_bytes());
    for protocol in Protocol::ALL {
        let media = format!("application/vnd.apache.thrift.{protocol:?}");
        add(
            "POST /api",
            &format!("Content-Type: {media}\r\nAccept: {media}\r\n"),
            &thrift::seeds(protocol)[1],
        );
    }
    seeds
}

/// Unlike the generated jobs, this one is valid, so that mutations reach all checks.
const JOB: &str = r#"{"description":{"key":{"role":"a","environment":"test","name":"a"},"owner":{"user":"a"},
"instanceCount":1,"cronSchedule":"*/5 1-2 * JAN MON","taskConfig":{"job":{"role":"a","environment":"test","name":"a"},
"resources":[{"numCpus":1},{"ramMb":64},{"diskMb":64}],"executorConfig":{"name":"AuroraExecutor","data":"{}"}}}}"#;

fn log_call() -> Vec<u8> {
    let task = TaskPosition {
        task: "test".to_owned(),
        positions: Vec::new(),
        begin: Default::default(),
    };
    let query = LogQuery {
        tasks: vec![task],
        process: Some("a".to_owned()),
        output: None,
        one_by_one: false,
        wait_ms: 0,
        bytes_max: 100,
        options: Default::default(),
    };
    TaskCall::Logs(query).encode()
}

#[test]
fn seeds_reach_the_state_and_the_job_checks() {
    let _exclusive = crate::tests::EXCLUSIVE.lock();
    let job = format!("POST /apibeta/populateJobConfig HTTP/1.0\r\n\r\n{JOB}");
    for (request, expected) in [
        ("GET /scheduler/test/test/test HTTP/1.0", HOST),
        ("GET /graphview?query=jvm_uptime_secs*2 HTTP/1.0", "<svg"),
        ("GET /graphdata HTTP/1.0", "jvm_uptime_secs"),
        (&job, "populateJobResult"),
    ] {
        let response = String::from_utf8(PUBLIC_READS(&with_length(request.as_bytes()))).unwrap();
        assert!(response.contains(expected), "{response}");
    }
}
