//! HTTP transport for binary Thrift calls and all other requests to schedulers.

mod error;
mod failover;

use super::auth::Authentication;
use super::local;
use super::scheduler::{BundleStatus, Download, Reply, Transport, TransportError, Upload};
use super::tunnel::{self, Tunnel};
use crate::context::Settings;
use crate::timeouts;
use aurora_base::address::UrlParts;
use aurora_base::clock::Instant;
use aurora_net::web::Web;
use aurora_thrift::api::{Response, ResponseCode};
use aurora_thrift::message::{self, Protocol};
use aurora_thrift::service::Request;
use error::classify;
use std::io::{Read, Seek, Write};
use std::time::Duration;
use ureq::config::ConfigBuilder;
use ureq::http::{self, HeaderValue, StatusCode, header};
use ureq::typestate::{AgentScope, HttpCrateScope};

/// The media type of the binary protocol.
const BINARY: &str = "application/vnd.apache.thrift.binary";
/// The media type of JSON endpoints.
const JSON: &str = "application/json";
/// The media type of task calls and bundles.
const OCTETS: &str = "application/octet-stream";
/// The header that identifies a mutation. The scheduler applies a mutation only once, no matter how often its ID is
/// received.
pub(crate) const REQUEST_ID: &str = "X-Aurora-Request-Id";
/// The response header that is `false` until the scheduler's log is initialized.
const LOG_INITIALIZED: &str = "X-Aurora-Log-Initialized";
/// The response header with the size limit of a bundle, in bytes.
const BUNDLE_LIMIT: &str = "X-Aurora-Bundle-Limit";
/// The response header with the number of bundles missing from a backup.
const MISSING_FILES: &str = "X-Aurora-Missing-Files";
/// Maximum response size, enough for a million tasks.
const MAX_REPLY: u64 = 1 << 31;
/// Maximum number of bytes shown from an error response.
const MAX_REASON: u64 = 500;
const MAX_REDIRECTS: usize = 5;

/// A connection to the schedulers of one cluster. It follows redirects to the leader.
pub struct HttpTransport {
    agent: ureq::Agent,
    /// Agent with persistent connections, for idempotent requests.
    pooled: Option<ureq::Agent>,
    /// Agent for the socket of this host's scheduler.
    local: ureq::Agent,
    /// The address that the socket has served. Its port is not used afterwards.
    socket_address: Option<String>,
    /// Whether the last attempt to connect to the socket failed.
    is_socket_down: bool,
    /// Whether the last request to the socket timed out.
    is_socket_hung: bool,
    /// The time of the last [`Self::return_home`], unless the socket has worked since.
    returned_at: Option<Instant>,
    /// For an `ssh://` address: the counterparts of `agent` and `pooled`.
    tunnel: Option<[ureq::Agent; 2]>,
    /// Scheduler URIs, each with a trailing slash.
    endpoints: Vec<String>,
    /// Index of the most recently used endpoint.
    current: usize,
    /// Number of other endpoints that the first request has not tried.
    untried: usize,
    /// Whether an endpoint has exceeded [`timeouts::FAILOVER`].
    has_skipped: bool,
    /// Index of the endpoint on this host, which the socket serves.
    home: Option<usize>,
    settings: Settings,
    sequence: i32,
    /// The reason why network requests are impossible, if they are.
    unusable: Option<String>,
    default_credentials: DefaultCredentials,
    last_url: Option<String>,
    response_timeout: Duration,
}

/// Use of the `default` entry of `.netrc`, or another scheduler's, on the local socket. It is meant for other servers,
/// so it is only a fallback for requests that the Unix user is not authorized to make.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DefaultCredentials {
    Unused,
    Withheld,
    Sent,
}

impl HttpTransport {
    /// Creates a transport for `uri`, which may be a comma-separated list of schedulers. Does not connect yet.
    pub fn new(uri: &str, settings: &Settings) -> Self {
        let (web, unusable) = web(settings);
        let tunnel = Tunnel::of(uri).map(|tunnel| {
            let web = || Web::through(tunnel.clone());
            [web().agent(config()), web().pooled_agent(config())]
        });
        let uri = if tunnel.is_some() { tunnel::URL } else { uri };
        let socket = &settings.scheduler_socket;
        let endpoints: Vec<String> = uri.split(',').map(str::to_owned).collect();
        let home = Some(socket).filter(|it| endpoints.len() > 1 && local::is_configured(it));
        let home = home.and_then(|_| endpoints.iter().position(|it| local::is_local(it)));
        Self {
            // Each call opens a new connection: if the scheduler had closed an idle one, we could not determine whether
            // it received the call.
            agent: web.agent(config()),
            pooled: None,
            local: Web::over(socket).agent(config()),
            socket_address: None,
            is_socket_down: false,
            is_socket_hung: false,
            returned_at: None,
            tunnel,
            untried: endpoints.len() - 1,
            has_skipped: false,
            endpoints,
            current: home.unwrap_or(0),
            home,
            settings: settings.clone(),
            sequence: 0,
            unusable,
            default_credentials: DefaultCredentials::Unused,
            last_url: None,
            response_timeout: timeouts::RESPONSE,
        }
    }

    fn post(
        &mut self,
        url: &str,
        auth: &Authentication,
        message: &HttpRequest<'_>,
    ) -> Result<http::Response<ureq::Body>, TransportError> {
        self.last_url = Some(url.to_owned());
        if let Some([agent, pooled]) = self.tunnel_to(url) {
            let agent = if message.is_repeatable { pooled } else { agent };
            let result = self.post_by(agent, url, auth, message);
            return result.map_err(|error| classify(&error, None));
        }
        let has_socket =
            self.socket_address.is_some() || local::is_configured(&self.settings.scheduler_socket);
        // A redirect out of a tunnel is not meant for this host's socket.
        if self.tunnel.is_some() && local::is_local(url) {
            local::check_port(url, &self.settings.scheduler_socket)
                .map_err(TransportError::NotSent)?;
        } else if has_socket
            && local::is_local(url)
            && let Some(response) = self.post_locally(url, auth, message)?
        {
            return Ok(response);
        }
        if let Some(reason) = &self.unusable {
            return Err(TransportError::Certificate(reason.clone()));
        }
        let pooled = self.pooled.as_ref().filter(|_| message.is_repeatable);
        let result = self.post_by(pooled.unwrap_or(&self.agent), url, auth, message);
        self.has_skipped |=
            self.untried > 0 && matches!(result, Err(ureq::Error::Timeout(ureq::Timeout::Connect)));
        result.map_err(|error| classify(&error, self.settings.ca_bundle.as_deref()))
    }

    /// Sends a request for a port on this host to the socket. Returns `None` if it may go to the port instead.
    fn post_locally(
        &mut self,
        url: &str,
        auth: &Authentication,
        message: &HttpRequest<'_>,
    ) -> Result<Option<http::Response<ureq::Body>>, TransportError> {
        let withholds = matches!(
            auth,
            Authentication::Default(_) | Authentication::Shared { .. }
        ) && self.default_credentials != DefaultCredentials::Sent;
        let auth = if withholds {
            &Authentication::Anonymous
        } else {
            auth
        };
        let result = self.post_by(&self.local, url, auth, message);
        let (socket, address) = (
            &self.settings.scheduler_socket,
            UrlParts::split(url).authority,
        );
        self.is_socket_hung = matches!(result, Err(ureq::Error::Timeout(_)));
        self.is_socket_down = matches!(result, Err(ureq::Error::ConnectionFailed));
        if self.is_socket_down {
            if self.socket_address.as_deref() == Some(address) {
                return Err(TransportError::NotSent(local::not_listening(socket)));
            }
            local::check_port(url, socket).map_err(TransportError::NotSent)?;
            return Ok(None);
        }
        let response = result.map_err(|error| classify(&error, None))?;
        // The socket belongs to a scheduler with a different port.
        if response.status() == StatusCode::MISDIRECTED_REQUEST {
            local::check_port(url, socket).map_err(TransportError::NotSent)?;
            return Ok(None);
        }
        // Remember that the socket serves this address. A health check or a starting scheduler does not prove that,
        // because those respond regardless of the requested port.
        if response.status().is_success() && message.path != "health" {
            self.socket_address = Some(address.to_owned());
            self.returned_at = None;
        }
        if withholds && !response.status().is_redirection() {
            self.default_credentials = DefaultCredentials::Withheld;
        }
        Ok(Some(response))
    }

    /// Returns the tunnel's agents if `url` goes through it. A redirect may lead to a URL outside the tunnel.
    fn tunnel_to(&self, url: &str) -> Option<&[ureq::Agent; 2]> {
        self.tunnel
            .as_ref()
            .filter(|_| url.starts_with(tunnel::URL))
    }

    fn configure<B: ureq::AsSendBody>(
        &self,
        agent: &ureq::Agent,
        request: http::Request<B>,
    ) -> ConfigBuilder<HttpCrateScope<B>> {
        let timeout = match self.untried {
            0 => timeouts::CONNECT,
            _ => timeouts::FAILOVER,
        };
        agent
            .configure_request(request)
            .timeout_connect(Some(timeout))
    }

    fn post_by(
        &self,
        agent: &ureq::Agent,
        url: &str,
        auth: &Authentication,
        message: &HttpRequest<'_>,
    ) -> Result<http::Response<ureq::Body>, ureq::Error> {
        let mut request = http::Request::builder()
            .uri(url)
            .header(header::ACCEPT, message.media);
        if let Some(id) = message.id {
            request = request.header(REQUEST_ID, id);
        }
        if self.settings.bypass_leader_redirect {
            request = request.header("Bypass-Leader-Redirect", "true");
        }
        if let Some(auth) = auth.header() {
            request = request.header(header::AUTHORIZATION, auth);
        }
        match message.method {
            Method::Get => agent.run(self.configure(agent, request.body(())?).build()),
            Method::Download(_) => {
                let request = self.configure(agent, request.body(())?);
                agent.run(request.timeout_per_read(Some(timeouts::RESPONSE)).build())
            }
            Method::Head => {
                let request = request.method(http::Method::HEAD).body(())?;
                agent.run(self.configure(agent, request).build())
            }
            Method::Post(body) => {
                let request = request.method(http::Method::POST);
                let request = request.header(header::CONTENT_TYPE, message.media);
                let request = self.configure(agent, request.body(body)?);
                agent.run(
                    request
                        .timeout_recv_response(Some(self.response_timeout))
                        .build(),
                )
            }
            Method::Put(upload) => {
                let mut file = upload.file;
                file.seek(std::io::SeekFrom::Start(upload.offset))?;
                upload.progress.reset();
                let mut body = upload.progress.wrap_read(file.take(upload.size));
                let request = request
                    .method(http::Method::PUT)
                    .header(header::CONTENT_TYPE, message.media)
                    .header(header::CONTENT_LENGTH, upload.size)
                    // Otherwise a redirect or an error would arrive as a connection reset.
                    .header(header::EXPECT, "100-continue")
                    .body(ureq::SendBody::from_reader(&mut body))?;
                let request = self.configure(agent, request);
                let request = request.timeout_await_100(Some(timeouts::CONNECT));
                agent.run(request.timeout_send_body(Some(timeouts::UPLOAD)).build())
            }
        }
    }

    /// Converts an error status into a user-facing error.
    fn check(
        &self,
        response: &mut http::Response<ureq::Body>,
        auth: &Authentication,
        host: &str,
    ) -> Result<(), TransportError> {
        let status = response.status();
        if status.is_success() {
            return Ok(());
        }
        let mut message = format!("HTTP status {status}");
        if let Some(reason) = reason(response) {
            message = format!("{message}: {reason}");
        }
        Err(match status.as_u16() {
            401 => {
                let challenge = response.headers().get(header::WWW_AUTHENTICATE);
                let challenge = challenge
                    .and_then(|it| it.to_str().ok())
                    .unwrap_or_default();
                let advice = auth.hint(&self.settings, host, challenge);
                TransportError::Denied(format!("{message}; {advice}"))
            }
            403 => TransportError::Denied(message),
            // The request was not executed: there is no leader, or it is overloaded.
            503 => TransportError::Unavailable(message),
            404 => TransportError::NotFound(message),
            400..=499 | 501 | 507 => TransportError::Refused(message),
            _ => TransportError::Broken(message),
        })
    }
}

/// Returns the first line of an error response, unless it only repeats the status.
fn reason(response: &mut http::Response<ureq::Body>) -> Option<String> {
    let kind = response
        .headers()
        .get(header::CONTENT_TYPE)?
        .to_str()
        .ok()?;
    if !kind.starts_with("text/plain") {
        return None;
    }
    let status = response.status();
    let mut text = Vec::new();
    let mut body = response.body_mut().as_reader().take(MAX_REASON);
    body.read_to_end(&mut text).ok()?;
    let text = String::from_utf8_lossy(&text);
    let line = text.lines().next()?.trim();
    let is_new = !line.is_empty() && !line.starts_with(status.as_str());
    let shown = |c: char| if c.is_control() { '?' } else { c };
    is_new.then(|| line.chars().map(shown).collect())
}

impl Transport for HttpTransport {
    fn exchange(&mut self, request: &Request, id: Option<&str>) -> Result<Reply, TransportError> {
        self.sequence = self.sequence.wrapping_add(1);
        let body = message::encode_call(Protocol::Binary, self.sequence, request);
        let result = self.send(&HttpRequest {
            path: "api",
            media: BINARY,
            id,
            method: Method::Post(&body),
            is_repeatable: false,
        })?;
        Ok(Reply {
            response: decode(&result.body, request, self.sequence)?,
            keeps_ids: keeps_ids(&result.headers),
            is_initialized: result.headers.get(LOG_INITIALIZED).map(|it| it != "false"),
        })
    }

    fn call_tasks(&mut self, call: &[u8]) -> Result<Vec<u8>, TransportError> {
        let message = HttpRequest::repeatable("tasks", OCTETS, Method::Post(call));
        if self.pooled.is_none() {
            self.pooled = Some(web(&self.settings).0.pooled_agent(config()));
        }
        let mut result = self.send(&message);
        if matches!(result, Err(TransportError::Broken(_))) {
            // Most likely the connection was idle for too long.
            result = self.send(&message);
        }
        match result {
            Err(TransportError::NotFound(reason)) => {
                let reason =
                    format!("{reason}: this scheduler version does not support task calls");
                Err(TransportError::Refused(reason))
            }
            result => Ok(result?.body),
        }
    }

    fn set_response_timeout(&mut self, timeout: Duration) {
        self.response_timeout = timeout;
    }

    fn last_url(&self) -> Option<&str> {
        self.last_url.as_deref()
    }

    fn has_packaged_scheduler(&self) -> bool {
        let socket = &self.settings.scheduler_socket;
        self.tunnel.is_none()
            && self
                .endpoints
                .iter()
                .any(|it| local::is_packaged(it, socket))
    }

    fn read_page(&mut self, path: &str) -> Result<Vec<u8>, TransportError> {
        let message = HttpRequest::repeatable(path, JSON, Method::Get);
        Ok(self.send(&message)?.body)
    }

    fn bundle_status(&mut self, path: &str) -> Result<BundleStatus, TransportError> {
        let response = self.send(&HttpRequest::repeatable(path, OCTETS, Method::Head))?;
        Ok(BundleStatus {
            is_stored: response.status.is_success(),
            limit: response.number(BUNDLE_LIMIT),
        })
    }

    fn download_backup(&mut self, download: &Download<'_>) -> Result<u64, TransportError> {
        let response = self.send(&HttpRequest::repeatable(
            "backup?wrap=false",
            OCTETS,
            Method::Download(download),
        ))?;
        Ok(response.number(MISSING_FILES).unwrap_or(0))
    }

    fn put_bundle(&mut self, path: &str, upload: &Upload<'_>) -> Result<(), TransportError> {
        match self.send(&HttpRequest::repeatable(path, OCTETS, Method::Put(upload))) {
            // Over TLS, nginx's early 413 surfaces as a closed connection.
            Err(TransportError::Broken(reason)) => Err(TransportError::Broken(format!(
                "{reason} (if it is behind a reverse proxy, check the proxy's upload size limit)"
            ))),
            result => result.map(drop),
        }
    }
}

/// A request to a scheduler.
struct HttpRequest<'a> {
    /// Path relative to the scheduler URI.
    path: &'a str,
    media: &'static str,
    id: Option<&'a str>,
    method: Method<'a>,
    /// Whether the request is safe to retry.
    is_repeatable: bool,
}

impl<'a> HttpRequest<'a> {
    fn repeatable(path: &'a str, media: &'static str, method: Method<'a>) -> Self {
        Self {
            path,
            media,
            id: None,
            method,
            is_repeatable: true,
        }
    }
}

/// An HTTP method with its body.
#[derive(Clone, Copy)]
enum Method<'a> {
    Get,
    /// A GET whose response is streamed to a file.
    Download(&'a Download<'a>),
    /// Status 404 is a result, not an error.
    Head,
    Post(&'a [u8]),
    Put(&'a Upload<'a>),
}

/// Builds the HTTP client. Also returns the reason if it is unusable.
fn web(settings: &Settings) -> (Web, Option<String>) {
    let mut web = Web::from_env();
    web.bypass_proxy_for_loopback();
    let bundle = settings.ca_bundle.as_ref();
    let unusable = bundle
        .and_then(|bundle| web.trust_only(bundle).err())
        .map(|it| it.to_string());
    (web, unusable)
}

pub(crate) fn config() -> ConfigBuilder<AgentScope> {
    ureq::Agent::config_builder()
        .http_status_as_error(false)
        .max_redirects(0)
        .max_redirects_will_error(false)
        .timeout_connect(Some(timeouts::CONNECT))
        .timeout_recv_response(Some(timeouts::RESPONSE))
        .user_agent(format!("aurora/{}", aurora_base::version::version()))
}

/// A response from a scheduler.
struct HttpResponse {
    status: StatusCode,
    body: Vec<u8>,
    headers: http::HeaderMap,
}

impl HttpResponse {
    fn number(&self, header: &str) -> Option<u64> {
        self.headers.get(header)?.to_str().ok()?.parse().ok()
    }
}

/// Returns whether the scheduler denied the request for lack of permission.
fn is_denied(message: &HttpRequest<'_>, result: &Result<HttpResponse, TransportError>) -> bool {
    /// A denial is short; large replies are not decoded twice.
    const DENIAL_MAX: usize = 8 << 10;
    match result {
        Ok(answer) if message.media == BINARY && answer.body.len() < DENIAL_MAX => {
            let reply = message::decode_reply(Protocol::Binary, &answer.body).ok();
            reply.and_then(|it| it.outcome.ok()?.response_code) == Some(ResponseCode::AuthFailed)
        }
        other => matches!(other, Err(TransportError::Denied(_))),
    }
}

impl HttpTransport {
    /// Sends a request, and retries it with the [`DefaultCredentials`] if it was denied without them.
    fn send(&mut self, message: &HttpRequest<'_>) -> Result<HttpResponse, TransportError> {
        let first = self.send_as_local_user(message);
        if self.default_credentials != DefaultCredentials::Withheld || !is_denied(message, &first) {
            return first;
        }
        self.default_credentials = DefaultCredentials::Sent;
        let second = self.send_to_any(message);
        if is_denied(message, &second) {
            self.default_credentials = DefaultCredentials::Unused;
            return first;
        }
        second
    }

    /// COMPAT: the redirects of upstream do not identify their sender.
    fn is_upstream_follower(&mut self, base: &str) -> bool {
        let probe = HttpRequest::repeatable("leaderhealth", "*/*", Method::Get);
        let response = self.post(
            &format!("{base}{}", probe.path),
            &Authentication::Anonymous,
            &probe,
        );
        let text = response.ok().and_then(|mut it| reason(&mut it));
        text.is_some_and(|it| it.contains("Another instance is the leading scheduler"))
    }

    /// Calls the current scheduler and follows its redirects.
    fn follow(&mut self, message: &HttpRequest<'_>) -> Result<HttpResponse, TransportError> {
        let mut url = format!("{}{}", self.endpoints[self.current], message.path);
        let mut auth = match self.tunnel {
            Some(_) => Authentication::Anonymous,
            None => Authentication::for_scheduler(&self.settings, &url, &self.endpoints),
        };
        let mut is_in_cluster = true;
        for _ in 0..=MAX_REDIRECTS {
            let host = host_of(&url).unwrap_or_default();
            let mut response = self.post(&url, &auth, message)?;
            let status = response.status();
            if status.is_redirection() {
                let target = redirect(&url, response.headers().get(header::LOCATION))?;
                let from = std::mem::replace(&mut url, target);
                // Credentials must stay in the cluster: a scheduler redirects only to its leader, but a proxy anywhere.
                let is_listed = self.endpoints.iter().any(|it| host_of(it) == host_of(&url));
                is_in_cluster &= is_listed
                    || status == StatusCode::TEMPORARY_REDIRECT
                        && (response.headers().contains_key("x-aurora-follower")
                            || auth.header().is_some()
                                && self.is_upstream_follower(from.trim_end_matches(message.path)));
                auth = auth.redirected(&self.settings, host, &url, is_in_cluster);
                continue;
            }
            if !matches!(
                (message.method, status),
                (Method::Head, StatusCode::NOT_FOUND)
            ) {
                self.check(&mut response, &auth, &host)?;
            }
            let headers = std::mem::take(response.headers_mut());
            let body = response.body_mut();
            let body = match message.method {
                Method::Download(download) => save(body, download).map(|()| Vec::new()),
                _ => body.with_config().limit(MAX_REPLY).read_to_vec(),
            };
            let body = body.map_err(|error| TransportError::Broken(error.to_string()))?;
            return Ok(HttpResponse {
                status,
                body,
                headers,
            });
        }
        Err(TransportError::Unavailable(format!(
            "more than {MAX_REDIRECTS} redirects; a leader election may be in progress"
        )))
    }
}

/// Streams a body into a file. Returns only connection errors.
fn save(body: &mut ureq::Body, download: &Download<'_>) -> Result<(), ureq::Error> {
    let (mut file, mut buffer) = (download.file, vec![0; 64 << 10]);
    download.progress.reset();
    let mut body = download.progress.wrap_read(body.as_reader());
    let mut written = file.set_len(0).and_then(|()| file.rewind());
    while written.is_ok() {
        match body.read(&mut buffer)? {
            0 => break,
            count => written = file.write_all(&buffer[..count]),
        }
    }
    download.write_error.set(written.err());
    Ok(())
}

fn decode(bytes: &[u8], request: &Request, sequence: i32) -> Result<Response, TransportError> {
    let rejected = |reason: String| TransportError::Refused(reason);
    let reply = message::decode_reply(Protocol::Binary, bytes)
        .map_err(|error| rejected(error.to_string()))?;
    if reply.method != request.name() || reply.seqid != sequence {
        let (method, number) = (reply.method, reply.seqid);
        return Err(rejected(format!(
            "response does not match the request: method {method}, sequence number {number}"
        )));
    }
    reply.outcome.map_err(|exception| {
        if exception == message::ApplicationException::unknown_method(request.name()) {
            return TransportError::UnknownMethod;
        }
        rejected(exception.to_string())
    })
}

/// Returns whether the scheduler deduplicates request IDs. Ours either identifies itself or echoes the ID.
fn keeps_ids(headers: &http::HeaderMap) -> bool {
    let server = headers.get(header::SERVER).and_then(|v| v.to_str().ok());
    headers.contains_key(REQUEST_ID) || server.is_some_and(|s| s.starts_with("aurora"))
}

fn redirect(from: &str, location: Option<&HeaderValue>) -> Result<String, TransportError> {
    let bad = || TransportError::Refused("redirect without a valid location".to_owned());
    let location = location.and_then(|v| v.to_str().ok()).ok_or_else(bad)?;
    let (from, to) = (UrlParts::split(from), UrlParts::split(location));
    match (from.scheme.ok_or_else(bad)?, to.scheme) {
        // Never downgrade from HTTPS to plain HTTP.
        (_, Some("https")) | ("http", Some("http")) => Ok(location.to_owned()),
        (scheme, None) if location.starts_with("//") => Ok(format!("{scheme}:{location}")),
        (scheme, None) if location.starts_with('/') => {
            Ok(format!("{scheme}://{}{location}", from.authority))
        }
        _ => Err(bad()),
    }
}

pub(crate) fn host_of(url: &str) -> Option<String> {
    let uri: http::Uri = url.parse().ok()?;
    uri.host().map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_scheduler_is_tried_again_if_no_other_is_reachable() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let uri = format!(
            "https://{}/,https://127.0.0.1:1/",
            listener.local_addr().unwrap()
        );
        std::thread::spawn(move || {
            let _ignored = listener.accept().unwrap();
            let (mut second, _) = listener.accept().unwrap();
            second.write_all(b"not a handshake").unwrap();
            drop(second.read_to_end(&mut Vec::new()));
        });
        let settings = Settings {
            ca_bundle: Some(aurora_testkit::repository().join("tests/fixtures/tls/authority.pem")),
            scheduler_socket: "/nonexistent/scheduler.sock".into(),
            ..Settings::from_env()
        };
        let error = HttpTransport::new(&uri, &settings)
            .read_page("health")
            .unwrap_err();
        assert!(matches!(error, TransportError::Refused(_)), "{error:?}");
    }

    #[test]
    fn redirects_resolve_to_other_hosts_and_paths() {
        let to = |location: &str| {
            redirect(
                "http://a:1/api",
                Some(&HeaderValue::from_str(location).unwrap()),
            )
        };
        assert_eq!(to("https://b/api").unwrap(), "https://b/api");
        assert_eq!(to("//b:2/api").unwrap(), "http://b:2/api");
        assert_eq!(to("/other").unwrap(), "http://a:1/other");
        assert!(to("other").is_err() && redirect("http://a", None).is_err());
        let describe_error = HeaderValue::from_static("http://b/api");
        assert!(redirect("https://a/api", Some(&describe_error)).is_err());
    }
}
