//! Relays the browser's requests to the scheduler.

use super::guard::{self, Guard};
use super::owner;
use aurora_net::http1::{Body, Handler, HandlerOutcome, Request, Response};
use aurora_net::rt;
use aurora_net::web::{self, Web};
use ureq::http;

/// The request headers that are relayed. Credentials and proxy headers would change the caller's identity, and the
/// origin is checked here.
const RELAYED: [&str; 8] = [
    "accept",
    "accept-encoding",
    "content-type",
    "if-none-match",
    "if-range",
    "range",
    "user-agent",
    "x-aurora-request-id",
];
/// The response headers that the server's codec writes itself.
const HOP_BY_HOP: [&str; 4] = ["connection", "content-length", "date", "transfer-encoding"];
/// The scheduler's only cookie. The others belong to other programs on 127.0.0.1.
const FORM_COOKIE: &str = "aurora-form=";
/// Larger responses, and those of unknown length, are streamed.
const BUFFER_BYTES: usize = 256 << 10;

pub(super) struct Proxy {
    guard: Guard,
    agent: ureq::Agent,
    /// The scheduler's URL without a trailing slash.
    upstream: String,
}

impl Proxy {
    pub(super) fn new(guard: Guard, web: Web, upstream: &str) -> Self {
        let config = crate::transport::http::config().timeout_recv_response(None);
        Self {
            guard,
            agent: web.agent(config),
            upstream: upstream.trim_end_matches('/').to_owned(),
        }
    }
}

impl Handler for Proxy {
    async fn handle(&self, request: Request) -> HandlerOutcome {
        let (peer, port) = (request.peer.address, self.guard.port);
        if !rt::unblock(move || owner::is_trusted(peer, port)).await {
            return guard::forbidden("this port belongs to another user").into();
        }
        if let Some(response) = self.guard.intercept(&request) {
            return response.into();
        }
        let (agent, url) = (
            self.agent.clone(),
            format!("{}{}", self.upstream, request.target),
        );
        let relayed = rt::unblock(move || relay(&agent, &url, &request)).await;
        let response = relayed.unwrap_or_else(|error| {
            let reason = web::explain(&error, None);
            Response::text(502, format!("no response from the scheduler: {reason}\n"))
        });
        response.into()
    }
}

fn relay(agent: &ureq::Agent, url: &str, request: &Request) -> Result<Response, ureq::Error> {
    let mut outgoing = http::Request::builder()
        .method(request.method.as_str())
        .uri(url);
    for (name, value) in request.headers.iter() {
        if RELAYED.iter().any(|it| name.eq_ignore_ascii_case(it)) {
            outgoing = outgoing.header(name, value);
        }
    }
    if let Some(cookie) = guard::cookies(request).find(|it| it.starts_with(FORM_COOKIE)) {
        outgoing = outgoing.header("cookie", cookie);
    }
    let response = if request.body.is_empty() {
        agent.run(outgoing.body(())?)?
    } else {
        agent.run(outgoing.body(&request.body)?)?
    };
    let (head, mut body) = response.into_parts();
    let mut response = Response::empty(head.status.as_u16());
    for (name, value) in &head.headers {
        if !HOP_BY_HOP.contains(&name.as_str()) {
            let value = String::from_utf8_lossy(value.as_bytes()).into_owned();
            response = response.with(name.to_string(), value);
        }
    }
    response.body = if body
        .content_length()
        .is_some_and(|it| it <= BUFFER_BYTES as u64)
    {
        Body::Bytes(body.read_to_vec()?)
    } else {
        Body::Stream(Box::pin(smol::Unblock::with_capacity(
            BUFFER_BYTES,
            body.into_reader(),
        )))
    };
    Ok(response)
}
