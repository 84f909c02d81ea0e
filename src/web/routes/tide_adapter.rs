//! The adapter between the HTTP codec and tide. All conversion of requests and responses happens here.

use super::forward::{self, Follower};
use super::metrics::LeaderMetrics;
use super::routes::{self, Place};
use super::{gzip, probe, server_errors, vars};
use crate::timeouts;
use aurora_access::{Caller, Claim, Forwarded};
use aurora_base::address::HostPort;
use aurora_base::clock::{self, Instant};
use aurora_base::stats::{Registry, Sliding};
use aurora_middleware::extensions::{CloseConnection, Incoming, Repeatable};
use aurora_middleware::state::{App, HttpState, Leadership, Shared};
use aurora_middleware::stream::{LazyBody, StreamedBody, WholeBody};
use aurora_middleware::{proxy, series};
use aurora_net::http1::{
    self, Body, Budget, Drained, Handler, HandlerOutcome, Limits, Listeners, Method, PIECE_BYTES,
    Reservation,
};
use aurora_net::network::is_public;
use aurora_net::rt::{self, Shutdown, Worker};
use aurora_protocol::observer::CHUNK_BYTES_MAX;
use futures_lite::FutureExt;
use nix::sys::resource::{Resource, getrlimit};
use std::borrow::Cow;
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{io, iter, mem};

/// Security headers for every page: only same-origin scripts and styles, and no framing.
const PAGE_HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self'; connect-src 'self'; style-src 'self'; img-src 'self'; \
         form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("cache-control", "no-store"),
    ("x-frame-options", "DENY"),
    // An agent's pages use the referrer to link back to the scheduler.
    ("referrer-policy", "origin"),
];

/// Serves the scheduler's port until `shutdown` fires, then drains. The connection limit in `limits` is lowered if the
/// open file limit is too low for it.
///
/// # Errors
///
/// If the listener cannot be registered with the reactor.
///
/// # Cancellation
///
/// Dropping the future closes every connection.
pub async fn serve(
    listeners: impl Into<Listeners>,
    state: HttpState,
    limits: Limits,
    shutdown: Shutdown,
) -> io::Result<Drained> {
    let limits = apply_open_file_limit(limits);
    let app = App::new(state);
    let adapter = Arc::new(TideAdapter::new(Arc::clone(&app), &limits));
    let (sampled, requests) = (Arc::clone(&app), Arc::clone(&adapter.requests));
    let sampling = rt::spawn("stats sampler", async move {
        let mut graphed = Instant::ZERO;
        loop {
            let request = requests.listen();
            let now = clock::now();
            sampled.config.stats.sample(now);
            sampled.process.sample(now);
            if now >= graphed {
                sampled
                    .series
                    .record(clock::wall(), &vars::collect(&sampled));
                graphed = rt::next_tick(series::INTERVAL);
            }
            // Rates are only read through requests, so an idle server samples just for the graphs.
            let requested = async {
                request.await;
                rt::tick(timeouts::METRICS_SAMPLE_INTERVAL).await;
            };
            requested.or(rt::sleep_until(graphed)).await;
        }
    });
    let followers = app.config.forwarding.clone().map(|options| {
        let (adapter, shutdown) = (Arc::clone(&adapter), shutdown.clone());
        let serving = forward::serve(options, adapter, limits.drain_timeout, shutdown);
        rt::spawn("forwarded requests", serving)
    });
    let drained = http1::serve(listeners, adapter, limits, shutdown).await;
    if let (Ok(_), Some(followers)) = (&drained, followers) {
        followers.join().await;
    }
    sampling.cancel().await;
    drained
}

/// Returns the handler that [`serve`] runs, for use without sockets. Its graphs have one sample.
pub fn handler(state: HttpState, limits: &Limits) -> impl Handler + use<> {
    let app = App::new(state);
    app.series.record(clock::wall(), &vars::collect(&app));
    TideAdapter::new(app, limits)
}

/// Limits connections, including reserved ones, to half of the open file limit, so that the log never runs out of file
/// descriptors.
fn apply_open_file_limit(mut limits: Limits) -> Limits {
    if let Ok((soft, _)) = getrlimit(Resource::RLIMIT_NOFILE) {
        let half = usize::try_from(soft / 2).unwrap_or(usize::MAX).max(1);
        limits.connections_reserved = limits.connections_reserved.min(half / 8);
        let general = half - 2 * limits.connections_reserved;
        if general < limits.connections_max {
            log::info!(
                "limiting HTTP connections to {general} because the open file limit is {soft}"
            );
            limits.connections_max = general;
        }
    }
    limits
}

/// The codec's handler, which routes requests with tide.
pub(super) struct TideAdapter {
    pub(super) app: Shared,
    follower: Option<Arc<Follower>>,
    routes: Arc<tide::Server<Shared>>,
    /// Shared by direct and forwarded requests.
    pub(super) budget: Budget,
    statuses: Statuses,
    /// The thread for potentially slow requests.
    worker: Worker,
    /// Notified at each request.
    requests: Arc<rt::Notify>,
}

impl TideAdapter {
    pub(super) fn new(app: Shared, limits: &Limits) -> Self {
        let follower = |options| Follower::new(Arc::clone(&app), options, limits.connections_max);
        let statuses = Statuses::new(app.config.stats);
        Self {
            follower: app.config.forwarding.clone().map(follower),
            routes: Arc::new(routes::router(Arc::clone(&app))),
            app,
            budget: Budget::new(limits),
            statuses,
            worker: Worker::start("http responses"),
            requests: Arc::default(),
        }
    }

    /// Whether a request on the Unix socket is meant for another scheduler on this host. The client discovers the
    /// socket automatically, and knows only the configured port.
    fn is_misdirected(&self, request: &http1::Request) -> bool {
        let port = |host: &str| HostPort::parse_with_port(host)?.port;
        let meant = request.headers.first("host").and_then(port);
        request.peer.address.is_none()
            && meant.is_some_and(|it| Some(it) != port(&self.app.config.advertised))
    }

    /// Whether `request` has valid credentials. Its route authenticates it again, and reports any failure.
    pub(super) async fn preauthenticate(
        &self,
        request: &http1::Request,
        forwarded: Option<&Forwarded>,
    ) -> bool {
        let access = &self.app.config.access;
        access.preauthenticate(claim(request, forwarded)).await
    }

    /// Rejects an anonymous caller from the internet, for every path but the health checks.
    async fn reject_anonymous_public_caller(
        &self,
        request: &http1::Request,
        forwarded: Option<&Forwarded>,
    ) -> Result<(), http1::Response> {
        let is_public = request.peer.address.is_some_and(|it| is_public(it.ip()));
        if !is_public || routes::is_probe(request.path()) {
            return Ok(());
        }
        let config = &self.app.config;
        let networks = (config.public_networks)();
        // Boxed, so that the fibers of other connections stay small.
        let admitted = Box::pin(config.access.admit(claim(request, forwarded), &networks)).await;
        admitted.map_err(|rejection| config.access.reject(&rejection))
    }

    /// Responds to requests that must not reach a route.
    fn intercept(&self, request: &http1::Request) -> Option<http1::Response> {
        // The codec has checked this, unless a follower forwarded the request.
        if let Some(max) = self
            .body_bytes_max(request.path())
            .filter(|it| request.body.len() > *it)
        {
            let reason = format!("body too large: the limit is {max} bytes\n");
            return Some(http1::Response::text(413, reason));
        }
        if request.headers.first("bypass-leader-redirect").is_none()
            && routes::is_leader_only(request.path())
        {
            match self.app.leadership() {
                Leadership::Other(leader) => {
                    let scheme = self.app.config.scheme;
                    let location = format!("{scheme}://{leader}{}", request.target);
                    // This header marks the redirect as a scheduler's, so the client sends its
                    // credentials to the leader.
                    let response = http1::Response::empty(307).with("x-aurora-follower", "true");
                    return Some(response.with("location", location));
                }
                Leadership::Nobody if routes::place(request.path()) == Place::Table => {
                    let reason = "There is no leading scheduler or the leader is unknown.\n";
                    return Some(http1::Response::text(503, reason).with("retry-after", "1"));
                }
                Leadership::Here | Leadership::Nobody => {}
            }
        }
        None
    }

    /// Runs a request on this scheduler, without forwarding it.
    pub(super) async fn route(
        &self,
        request: http1::Request,
        forwarded: Option<Forwarded>,
    ) -> HandlerOutcome {
        self.route_with(request, forwarded, None).await
    }

    /// Like [`TideAdapter::route`], with the leader's part of a scrape.
    pub(super) async fn route_with(
        &self,
        request: http1::Request,
        forwarded: Option<Forwarded>,
        metrics: Option<LeaderMetrics>,
    ) -> HandlerOutcome {
        self.requests.notify_all();
        if let Err(response) = self
            .reject_anonymous_public_caller(&request, forwarded.as_ref())
            .await
        {
            return response.into();
        }
        if let Some(response) = self.intercept(&request) {
            return response.into();
        }
        // Monitors time out after two seconds, so probes must not queue behind other requests.
        let is_probe = routes::is_probe(request.path());
        let exchange = Exchange {
            routes: Arc::clone(&self.routes),
            worker: self.worker.clone(),
            budget: self.budget.clone(),
            request: Arc::new(request),
            forwarded,
            metrics,
        };
        let responding = exchange.respond();
        if is_probe {
            return Box::pin(responding).await;
        }
        self.worker.spawn("http response", responding).join().await
    }
}

fn claim<'a>(request: &'a http1::Request, forwarded: Option<&'a Forwarded>) -> Claim<'a> {
    Claim {
        peer: request.peer,
        authorization: request.headers.first("authorization"),
        acts_for: None,
        path: request.path(),
        forwarded,
    }
}

impl Handler for TideAdapter {
    async fn handle(&self, mut request: http1::Request) -> HandlerOutcome {
        if let Some(response) = probe::health_fast_path(&self.app, &request) {
            return response.into();
        }
        if self.is_misdirected(&request) {
            let reason = "the request is addressed to a different port than this scheduler's\n";
            return http1::Response::text(421, reason).into();
        }
        // ORDER: before forwarding, so that the leader sees the client and not the proxy.
        self.app.config.trusted_proxies.resolve(&mut request);
        let subject = server_errors::Subject::of(&request);
        let outcome = match self.follower.as_ref().filter(|it| it.accepts(&request)) {
            // Boxed, so that the fibers of other connections stay small.
            Some(follower) => Box::pin(follower.forward(self, request)).await,
            None => self.route(request, None).await,
        };
        subject.log_if_failed(&outcome);
        outcome
    }

    fn normalize(&self, target: String) -> String {
        routes::normalize(target)
    }

    fn is_probe(&self, path: &str) -> bool {
        routes::is_probe(path)
    }

    fn is_upload(&self, path: &str) -> bool {
        routes::body(path) == routes::Body::Upload
    }

    fn body_bytes_max(&self, path: &str) -> Option<usize> {
        (routes::body(path) == routes::Body::Small).then_some(http1::SMALL_BODY_BYTES)
    }

    async fn is_authenticated(&self, request: &http1::Request) -> bool {
        let mut request = request.clone();
        self.app.config.trusted_proxies.resolve(&mut request);
        self.preauthenticate(&request, None).await
    }

    fn budget(&self) -> Option<Budget> {
        Some(self.budget.clone())
    }

    fn record_response(&self, status: u16, took: Duration) {
        self.statuses.record(status, took);
    }
}

/// A request on its way through the routes.
struct Exchange {
    routes: Arc<tide::Server<Shared>>,
    worker: Worker,
    budget: Budget,
    request: Incoming,
    forwarded: Option<Forwarded>,
    metrics: Option<LeaderMetrics>,
}

/// The result of a route.
struct Routed {
    response: http1::Response,
    rest: Option<LazyBody>,
    caller: Option<Caller>,
    is_repeatable: bool,
}

impl Exchange {
    /// Returns the response, with a reservation if it is large.
    ///
    /// Only the response shows how much memory a request needs. If that is not available, a read discards its response,
    /// waits and runs again. A change overdraws the pool instead, because it has been executed.
    async fn respond(self) -> HandlerOutcome {
        let (mut caller, mut reservation) = (None, Reservation::default());
        loop {
            let mut running = pin!(self.run(caller));
            let routed = match reservation.transfer(running.as_mut()).await {
                Some(routed) => routed,
                None => {
                    // The repeated request is slow, as a long poll is, and others are waiting for its reserved memory.
                    reservation = Reservation::default();
                    running.await
                }
            };
            let routed = match routed {
                Ok(routed) => routed,
                Err(outcome) => return outcome,
            };
            let size = match &routed.response.body {
                Body::Bytes(bytes) => bytes.len(),
                Body::Stream(_) => CHUNK_BYTES_MAX as usize,
            };
            let is_authenticated = routed.caller.as_ref().is_some_and(Caller::is_authenticated);
            let pool = self.budget.responses(is_authenticated);
            let granted = if size <= PIECE_BYTES && routed.rest.is_none() {
                Some(Reservation::default())
            } else if reservation.is_granted() {
                reservation.resize(size);
                Some(mem::take(&mut reservation))
            } else if !routed.is_repeatable {
                Some(pool.charge(size))
            } else {
                pool.try_reserve(size)
            };
            drop(reservation);
            if let Some(granted) = granted {
                return self.finish(routed, pool, granted).await.into();
            }
            caller = routed.caller.clone();
            drop(routed);
            let abandoned = async {
                self.request.disconnect.wait_as(is_authenticated).await;
                None
            };
            // A large request body holds memory during this wait, so wait no longer than others would for that memory.
            let limit = if self.request.body.len() > http1::SMALL_BODY_BYTES {
                self.budget.bodies(is_authenticated).wait_timeout()
            } else {
                pool.wait_timeout()
            };
            let reserved = rt::timeout(limit, pool.reserve(size).or(abandoned)).await;
            reservation = match reserved.ok().flatten() {
                Some(reservation) => reservation,
                None => return Budget::rejection().into(),
            };
        }
    }

    /// Runs the route. `caller` is the one that an earlier run has identified.
    async fn run(&self, caller: Option<Caller>) -> Result<Routed, HandlerOutcome> {
        let Some(mut inner) = inner_request(&self.request) else {
            return Err(http1::Response::text(400, "malformed target\n").into());
        };
        if let Some(forwarded) = self.forwarded.clone() {
            inner.ext_mut().insert(forwarded);
        }
        if let Some(metrics) = self.metrics.clone() {
            inner.ext_mut().insert(metrics);
        }
        if let Some(caller) = caller {
            inner.ext_mut().insert(caller);
        }
        let routed = self.routes.respond::<_, http_types::Response>(inner);
        let mut routed = routed.await.map_err(|error| {
            log::error!("route failed: {error}");
            http1::Response::text(500, "internal error\n")
        })?;
        let extensions = routed.ext_mut();
        let (rest, caller) = (extensions.remove(), extensions.remove());
        let streamed = extensions.remove::<StreamedBody>();
        let is_repeatable = match extensions.remove() {
            Some(Repeatable(is_repeatable)) => is_repeatable,
            None => forward::is_read(&self.request),
        };
        let HandlerOutcome::Reply(mut response) = outer_response(routed).await else {
            return Err(HandlerOutcome::Hangup);
        };
        proxy::apply_prefix(&self.request, &mut response);
        if let Some(body) = streamed {
            response.body = body.into_body();
        }
        Ok(Routed {
            response,
            rest,
            caller,
            is_repeatable,
        })
    }

    /// Compresses the response, and starts its stream.
    async fn finish(
        &self,
        routed: Routed,
        pool: &http1::Pool,
        mut reservation: Reservation,
    ) -> http1::Response {
        let (request, mut response) = (&self.request, routed.response);
        // Upstream also compresses only these methods.
        let accepts_gzip = matches!(request.method, Method::Get | Method::Post)
            && gzip::is_accepted(request.headers.first("accept-encoding"));
        if let (Some(LazyBody(rest)), Body::Bytes(first)) = (routed.rest, &mut response.body) {
            let mut body = LazyBody(Box::new(iter::once(mem::take(first)).chain(rest)));
            if accepts_gzip {
                body = gzip::compress_lazy(&mut response, body);
            }
            response.body = body.spawn(&self.worker, pool.clone(), reservation);
            // The chunks have their own reservations. This empty one lets the pool evict a client that reads slowly.
            reservation = pool.charge(0);
        } else if response.status == 405 {
            response = response.with("allow", routes::allowed(request.path()));
        } else if accepts_gzip {
            response = gzip::compress_response(response).await;
            if let Body::Bytes(bytes) = &response.body {
                reservation.resize(bytes.capacity());
            }
        }
        response.reservation = reservation;
        response
    }
}

fn inner_request(request: &Incoming) -> Option<http_types::Request> {
    let method = match request.method {
        Method::Delete => http_types::Method::Delete,
        Method::Get => http_types::Method::Get,
        Method::Head => http_types::Method::Head,
        Method::Options => http_types::Method::Options,
        Method::Patch => http_types::Method::Patch,
        Method::Post => http_types::Method::Post,
        Method::Put => http_types::Method::Put,
    };
    // A trailing slash is ignored.
    let mut url = routes::url_of(request.path().trim_end_matches('/'))?;
    url.set_query(request.query());
    let mut inner = http_types::Request::new(method, url);
    inner.ext_mut().insert::<Incoming>(Arc::clone(request));
    Some(inner)
}

async fn outer_response(mut inner: http_types::Response) -> HandlerOutcome {
    if inner.ext().get::<CloseConnection>().is_some() {
        return HandlerOutcome::Hangup;
    }
    let status = u16::from(inner.status());
    let mut outer = http1::Response::empty(status);
    for (name, values) in inner.iter() {
        for value in values {
            outer.headers.push((
                Cow::Owned(name.as_str().to_owned()),
                Cow::Owned(value.as_str().to_owned()),
            ));
        }
    }
    outer = outer.with("x-content-type-options", "nosniff");
    if inner
        .content_type()
        .is_some_and(|mime| mime.essence() == "text/html")
    {
        for (name, value) in PAGE_HEADERS {
            outer = outer.with(name, value);
        }
    }
    let body = inner.take_body();
    outer.body = match (inner.ext_mut().remove(), body.len()) {
        (Some(WholeBody(bytes)), _) => Body::Bytes(bytes),
        (None, Some(_)) => match body.into_bytes().await {
            Ok(bytes) => Body::Bytes(bytes),
            Err(error) => {
                log::error!("failed to read the response body: {error}");
                return http1::Response::text(500, "internal error\n").into();
            }
        },
        (None, None) => Body::Stream(Box::pin(body)),
    };
    if let Body::Bytes(bytes) = &outer.body
        && bytes.is_empty()
        && status >= 400
    {
        let reason = http1::reason(status);
        outer.headers.retain(|(name, _)| name != "content-type");
        outer = outer.with("content-type", "text/plain; charset=utf-8");
        outer.body = Body::Bytes(format!("{status} {reason}\n").into_bytes());
    }
    outer.into()
}

/// The `http_STATUS_responses` metric of each status, looked up once.
struct Statuses {
    registry: &'static Registry,
    known: Vec<OnceLock<Sliding>>,
}

impl Statuses {
    const FIRST: u16 = 200;
    const COUNT: usize = 400;

    fn new(registry: &'static Registry) -> Self {
        let statuses = Self {
            registry,
            known: (0..Self::COUNT).map(|_| OnceLock::new()).collect(),
        };
        // Alerts need these to exist before the first such response.
        for status in [200, 500, 503] {
            statuses.sliding(status);
        }
        statuses
    }

    fn sliding(&self, status: u16) -> Option<&Sliding> {
        let cell = self
            .known
            .get(usize::from(status.checked_sub(Self::FIRST)?))?;
        Some(cell.get_or_init(|| {
            self.registry
                .sliding(&format!("http_{status}_responses"), "nanos")
        }))
    }

    fn record(&self, status: u16, took: Duration) {
        if let Some(sliding) = self.sliding(status) {
            sliding.record_nanos(took);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access_tests::command;
    use crate::fixture::{cluster, request, site, site_with, unpack};
    use aurora_api::ApiReply;
    use aurora_middleware::api_service::{ApiCall, ApiService, BoxFuture};
    use aurora_middleware::state::TaskPeers;
    use aurora_model::AgentId;
    use aurora_protocol::task_calls::{LogQuery, TaskCall, TaskPosition, TaskResponse, Work};
    use std::pin::Pin;
    use std::sync::atomic::{AtomicUsize, Ordering};

    /// Counts its calls, and returns a large response to each.
    #[derive(Default)]
    struct LargeApi(AtomicUsize);

    impl ApiService for LargeApi {
        fn serve<'a>(&'a self, call: ApiCall<'a>) -> BoxFuture<'a, ApiReply> {
            self.serve_json("", call)
        }

        fn serve_json<'a>(&'a self, method: &'a str, _: ApiCall<'a>) -> BoxFuture<'a, ApiReply> {
            self.0.fetch_add(1, Ordering::SeqCst);
            Box::pin(std::future::ready(ApiReply {
                status: if method == "busy" { 503 } else { 200 },
                content_type: "text/plain",
                body: vec![b'x'; 2 * PIECE_BYTES],
                rest: None,
                close: false,
                is_read: method == "read",
            }))
        }
    }

    #[test]
    fn exhausted_response_budget_repeats_a_read_but_not_a_change() {
        let api = Arc::new(LargeApi::default());
        let site = site_with(cluster(), |state| state.api = api.clone());
        let post = |path| unpack(site.send(Method::Post, path, &[], b"{}"));
        let calls = || api.0.swap(0, Ordering::SeqCst);
        let stalled = site.adapter.budget.responses(false).charge(100 << 20);
        assert_eq!((post("/apibeta/change").0, calls()), (200, 1));
        let _evicted = rt::spawn("stalled reader", async move {
            stalled.transfer(std::future::pending::<()>()).await
        });
        assert_eq!((post("/apibeta/read").0, calls()), (200, 2));
        assert!(post("/apibeta/busy").1.contains("retry-after: 1\n"));
    }

    #[test]
    fn compressed_response_reserves_only_its_size() {
        let mut site = site_with(cluster(), |state| state.api = Arc::new(LargeApi::default()));
        site.adapter.budget = Budget::new(&Limits {
            responses_bytes_max: 4 * PIECE_BYTES,
            ..Limits::default()
        });
        let gzip = [("accept-encoding", "gzip")];
        let _unsent = site.send(Method::Post, "/apibeta/read", &gzip, b"{}");
        let pool = site.adapter.budget.responses(false);
        assert!(pool.try_reserve(2 * PIECE_BYTES).is_some());
    }

    #[test]
    fn read_with_a_large_body_waits_only_as_long_as_a_body() {
        let mut site = site_with(cluster(), |state| state.api = Arc::new(LargeApi::default()));
        site.adapter.budget = Budget::new(&Limits {
            budget_timeout: Duration::ZERO,
            transfer_grace: Duration::ZERO,
            ..Limits::default()
        });
        let stalled = site.adapter.budget.responses(false).charge(100 << 20);
        // The stalled reader frees the pool at the third eviction attempt, which only a request
        // that keeps waiting makes.
        let _evicted = rt::spawn("stalled reader", async move {
            stalled.transfer(std::future::pending::<()>()).await;
            stalled.transfer(std::future::pending::<()>()).await;
            stalled.transfer(std::future::pending::<()>()).await
        });
        let post =
            |size| unpack(site.send(Method::Post, "/apibeta/read", &[], &vec![b' '; size])).0;
        assert_eq!((post(PIECE_BYTES), post(2)), (503, 200));
    }

    fn logs(wait_ms: u32) -> Vec<u8> {
        let task = TaskPosition {
            task: "web-0".to_owned(),
            positions: Vec::new(),
            begin: Default::default(),
        };
        let query = LogQuery {
            tasks: vec![task],
            process: None,
            output: None,
            one_by_one: false,
            wait_ms,
            bytes_max: 100,
            options: Default::default(),
        };
        TaskCall::Logs(query).encode()
    }

    #[test]
    fn commands_and_operator_routes_are_never_repeated() {
        let adapter = site(cluster()).adapter;
        let is_repeatable = |method, path, body: &[u8]| {
            let exchange = Exchange {
                routes: Arc::clone(&adapter.routes),
                worker: adapter.worker.clone(),
                budget: adapter.budget.clone(),
                request: Arc::new(request(method, path, &[], body)),
                forwarded: None,
                metrics: None,
            };
            rt::block_on(exchange.run(None)).ok().unwrap().is_repeatable
        };
        assert!(is_repeatable(Method::Get, "/vars", b""));
        assert!(!is_repeatable(Method::Get, "/backup", b""));
        assert!(is_repeatable(Method::Post, "/tasks", &logs(0)));
        for work in [Work::Run(Vec::new()), Work::Continue] {
            assert!(!is_repeatable(
                Method::Post,
                "/tasks",
                &command(work).encode()
            ));
        }
    }

    /// Agents that never respond.
    struct SilentPeers;

    impl TaskPeers for SilentPeers {
        fn call(
            &self,
            _: AgentId,
            _: Vec<u8>,
            _: Duration,
        ) -> Pin<Box<dyn Future<Output = io::Result<Vec<u8>>> + Send>> {
            Box::pin(std::future::pending())
        }
    }

    #[test]
    fn evicted_log_poll_returns_an_empty_result() {
        let site = site_with(cluster(), |state| state.tasks = Arc::new(SilentPeers));
        let watcher = http1::DisconnectWatcher::default();
        let mut poll = request(Method::Post, "/tasks", &[], &logs(5_000));
        poll.disconnect = watcher.signal.clone();
        let evicted = watcher.watch(|_| async {});
        let (status, _, body) = unpack(rt::block_on(site.adapter.handle(poll).or(evicted)));
        assert_eq!(status, 200);
        assert_eq!(body.as_bytes(), TaskResponse::Logs(Vec::new()).encode());
    }
}
