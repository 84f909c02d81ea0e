//! The HTTP connection to the leading master.

use super::MesosError;
use super::events::Event;
use super::transport::{Endpoint, Transport};
use async_channel::Receiver;
use aurora_base::address::UrlParts;
use aurora_base::base64;
use aurora_base::clock::{self, Instant};
use aurora_base::record_io::RecordIo;
use aurora_net::http1::client::{Client, ClientError, ClientLimits, Incoming, Outgoing};
use aurora_net::http1::{Method, Socket};
use aurora_net::rt::{self, Fiber};
use serde_json::Value;
use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use crate::timeouts;

const PATH: &str = "/api/v1/scheduler";
/// Maximum number of redirects before the leader search restarts.
const REDIRECTS_MAX: usize = 5;
const MISSED_HEARTBEATS_MAX: u32 = 3;

/// Fragments of the master's errors that concern the subscription rather than the call.
const UNKNOWN_FRAMEWORK: &str = "Framework cannot be found";
const STREAM_ID: &str = "Mesos-Stream-Id";

type Headers = Vec<(Cow<'static, str>, Cow<'static, str>)>;

/// Credentials for a master that requires authentication.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The user name, which Mesos calls the principal.
    pub principal: String,
    /// The password.
    pub secret: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({})", self.principal)
    }
}

/// A subscription: the stream of events, and a second connection for calls.
pub(super) struct Connection {
    transport: Transport,
    master: Endpoint,
    headers: Headers,
    stream: Client<Socket>,
    records: RecordIo,
    calls: Option<Client<Socket>>,
    heartbeat_timeout: Duration,
    /// Time when data last arrived on the stream.
    received: Instant,
}

/// A connection to one address of a master that has just responded.
pub(super) struct Candidate {
    master: Endpoint,
    client: Client<Socket>,
}

/// The addresses of a master, probed concurrently so that a dead one delays no other.
pub(super) struct Candidates {
    results: Receiver<Result<Candidate, MesosError>>,
    _probes: Vec<Fiber<()>>,
}

impl Candidates {
    pub(super) async fn probe(
        transport: &Transport,
        master: &Endpoint,
    ) -> Result<Self, MesosError> {
        let addresses = master.resolve().await;
        let addresses =
            addresses.map_err(|error| MesosError::Address(format!("{master}: {error}")))?;
        let (sender, results) = async_channel::bounded(addresses.len().max(1));
        let start = |master: Endpoint| {
            let (transport, sender) = (transport.clone(), sender.clone());
            rt::spawn("mesos probe", async move {
                let result = match probe(&transport, &master).await {
                    Ok(client) => Ok(Candidate { master, client }),
                    Err(error) => Err(http_error(&transport, &master, &error)),
                };
                drop(sender.try_send(result));
            })
        };
        let probes = addresses.into_iter().map(start).collect();
        Ok(Self {
            results,
            _probes: probes,
        })
    }

    /// Returns the result of the next probe to finish, or `None` after the last.
    pub(super) async fn next(&self) -> Option<Result<Candidate, MesosError>> {
        self.results.recv().await.ok()
    }
}

/// Connects and waits for any response.
///
/// The kernel still accepts connections for a frozen master. Subscriptions queued there would be processed when it
/// resumes, and an abandoned one could replace the current one.
async fn probe(transport: &Transport, master: &Endpoint) -> Result<Client<Socket>, ClientError> {
    let mut client = transport.connect(master, &limits()).await?;
    let request = Outgoing {
        method: Method::Get,
        authority: &master.authority(),
        target: "/version",
        headers: &[],
        body: &[],
    };
    let (phase, limit) = ("response", timeouts::MASTER_PROBE);
    let response = rt::timeout(limit, client.call(&request)).await;
    response.map_err(|_| ClientError::TimedOut { phase, limit })??;
    if client.is_reusable() {
        return Ok(client);
    }
    transport.connect(master, &limits()).await
}

fn limits() -> ClientLimits {
    ClientLimits {
        head_timeout: timeouts::MASTER_CALL,
        body_timeout: timeouts::MASTER_SILENCE_MAX,
        ..ClientLimits::default()
    }
}

fn http_error(transport: &Transport, master: &Endpoint, error: &ClientError) -> MesosError {
    MesosError::Http(format!("{master}: {}", transport.explain(error)))
}

/// Returns the target of a redirect. Its scheme is ignored, so that a redirect cannot disable TLS.
fn leader(location: &str) -> Option<Endpoint> {
    Endpoint::parse(UrlParts::split(location).authority)
}

/// Returns the time without events after which a subscription is considered dead.
fn heartbeat_timeout(interval_seconds: f64) -> Duration {
    let interval = Duration::try_from_secs_f64(interval_seconds).ok();
    let interval = interval
        .filter(|it| !it.is_zero())
        .unwrap_or(timeouts::MASTER_HEARTBEAT_INTERVAL);
    interval
        .saturating_mul(MISSED_HEARTBEATS_MAX)
        .min(timeouts::MASTER_SILENCE_MAX)
}

impl Connection {
    /// Subscribes at `candidate`, or at the leader to which it redirects.
    pub(super) async fn subscribe(
        transport: &Transport,
        mut candidate: Candidate,
        credentials: Option<&Credentials>,
        subscribe: &Value,
    ) -> Result<Self, MesosError> {
        let json = || Cow::Borrowed("application/json");
        let mut headers: Headers = vec![
            (Cow::Borrowed("content-type"), json()),
            (Cow::Borrowed("accept"), json()),
        ];
        if let Some(Credentials { principal, secret }) = credentials {
            let value = base64::basic_auth(principal, secret);
            headers.push((Cow::Borrowed("authorization"), value.into()));
        }
        let body = subscribe.to_string();
        for _ in 0..REDIRECTS_MAX {
            let Candidate { master, mut client } = candidate;
            let request = Outgoing {
                method: Method::Post,
                authority: &master.authority(),
                target: PATH,
                headers: &headers,
                body: body.as_bytes(),
            };
            let head = client.begin(&request).await;
            let head = head.map_err(|error| http_error(transport, &master, &error))?;
            if head.status == 200 {
                let id = head.headers.first("mesos-stream-id").unwrap_or_default();
                headers.push((Cow::Borrowed("mesos-stream-id"), id.to_owned().into()));
                return Ok(Self {
                    transport: transport.clone(),
                    master,
                    headers,
                    stream: client,
                    records: RecordIo::default(),
                    calls: None,
                    heartbeat_timeout: timeouts::MASTER_HEARTBEAT_INTERVAL * MISSED_HEARTBEATS_MAX,
                    received: clock::now(),
                });
            }
            let location = head.headers.first("location").and_then(leader);
            let Some(next) = location.filter(|_| head.status == 307) else {
                return Err(rejection(&master, head.status, &mut client).await);
            };
            candidate = first_responsive(transport, &next).await?;
        }
        Err(MesosError::Rejected(format!(
            "{}: too many redirects",
            candidate.master
        )))
    }

    pub(super) fn master(&self) -> &Endpoint {
        &self.master
    }

    /// Returns the received events, waiting if there are none.
    ///
    /// # Cancellation
    ///
    /// Cancel-safe: no events are lost, and the heartbeat timeout does not restart.
    pub(super) async fn events(&mut self) -> Result<Vec<Event>, MesosError> {
        loop {
            let mut events: Vec<Event> = Vec::new();
            while let Some(record) = self
                .records
                .next_record()
                .map_err(|it| MesosError::Stream(it.as_str()))?
            {
                match serde_json::from_slice(record) {
                    Ok(event) => events.push(event),
                    Err(error) => {
                        log::warn!("failed to parse an event from the Mesos master: {error}")
                    }
                }
            }
            if let Some(event) = events.iter().find(|event| event.kind == "SUBSCRIBED") {
                self.heartbeat_timeout =
                    heartbeat_timeout(event.subscribed.heartbeat_interval_seconds);
            }
            if !events.is_empty() {
                return Ok(events);
            }
            let bytes = self.receive().await?;
            self.records.push(&bytes);
        }
    }

    async fn receive(&mut self) -> Result<Vec<u8>, MesosError> {
        let timeout = self.heartbeat_timeout;
        // Buffered bytes take precedence, so a busy scheduler does not blame the master.
        let remaining = (self.received + timeout).since(clock::now());
        match rt::timeout(remaining, self.stream.chunk()).await {
            Ok(Ok(Some(bytes))) => {
                self.received = clock::now();
                Ok(bytes)
            }
            Ok(Ok(None) | Err(ClientError::Truncated)) => {
                Err(MesosError::Stream("the master closed the connection"))
            }
            Ok(Err(error)) => Err(http_error(&self.transport, &self.master, &error)),
            Err(_) => Err(MesosError::Http(format!(
                "{}: no heartbeat for {timeout:?}",
                self.master
            ))),
        }
    }

    /// Sends calls, which the master processes in order. Succeeds once it has accepted all of them.
    pub(super) async fn call(&mut self, calls: &[Value]) -> Result<(), MesosError> {
        let bodies: Vec<String> = calls.iter().map(Value::to_string).collect();
        let failed = |error| http_error(&self.transport, &self.master, &error);
        let authority = self.master.authority();
        let mut client = match self.calls.take() {
            Some(client) => client,
            None => self
                .transport
                .connect(&self.master, &limits())
                .await
                .map_err(failed)?,
        };
        let requests = bodies.iter().map(|body| Outgoing {
            method: Method::Post,
            authority: &authority,
            target: PATH,
            headers: &self.headers,
            body: body.as_bytes(),
        });
        let requests: Vec<Outgoing<'_>> = requests.collect();
        let responses = client.call_all(&requests).await.map_err(failed)?;
        if client.is_reusable() {
            self.calls = Some(client);
        }
        let mut pairs = calls.iter().zip(&responses);
        pairs.try_for_each(|(call, response)| self.check_response(call, response))
    }

    /// Checks the response to a call, and fails if the error concerns the subscription.
    fn check_response(&self, call: &Value, response: &Incoming) -> Result<(), MesosError> {
        if response.status == 202 {
            return Ok(());
        }
        let body = String::from_utf8_lossy(&response.body);
        let kind = call.get("type").and_then(Value::as_str).unwrap_or_default();
        let reason = format!("{}: {kind}: {} {body}", self.master, response.status);
        if response.status == 400 && !body.contains(UNKNOWN_FRAMEWORK) && !body.contains(STREAM_ID)
        {
            // Only this call is invalid. Reconciliation will recover whatever it concerned.
            log::error!("the Mesos master rejected a call: {reason}");
            return Ok(());
        }
        Err(MesosError::Rejected(reason))
    }
}

async fn first_responsive(
    transport: &Transport,
    master: &Endpoint,
) -> Result<Candidate, MesosError> {
    let candidates = Candidates::probe(transport, master).await?;
    let mut error = MesosError::Address(format!("{master} did not resolve to any address"));
    while let Some(result) = candidates.next().await {
        match result {
            Ok(candidate) => return Ok(candidate),
            Err(failure) => error = failure,
        }
    }
    Err(error)
}

async fn rejection(master: &Endpoint, status: u16, stream: &mut Client<Socket>) -> MesosError {
    let body = rt::timeout(timeouts::MASTER_PROBE, stream.chunk()).await;
    let body = body.ok().and_then(Result::ok).flatten().unwrap_or_default();
    let body = String::from_utf8_lossy(&body);
    let advice = match status {
        401 => "; provide credentials with -framework_authentication_file",
        _ => "",
    };
    MesosError::Rejected(format!("{master}: {status} {body}{advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Read, Write};
    use std::net::TcpListener;

    /// Accepts a subscription with a heartbeat interval of 0.1 s, and then sends nothing.
    fn silent_master() -> Endpoint {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        std::thread::spawn(move || {
            let event = r#"{"type":"SUBSCRIBED","subscribed":{"heartbeat_interval_seconds":0.1}}"#;
            let (mut stream, _) = listener.accept().unwrap();
            for response in [
                "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n".to_owned(),
                format!("HTTP/1.1 200 OK\r\n\r\n{}\n{event}", event.len()),
            ] {
                assert!(stream.read(&mut [0; 1024]).unwrap() > 0);
                stream.write_all(response.as_bytes()).unwrap();
            }
            stream.read_to_end(&mut Vec::new()).ok();
        });
        Endpoint::parse(&address.to_string()).unwrap()
    }

    #[test]
    fn heartbeat_timeout_survives_cancellation() {
        rt::block_on(async {
            let transport = Transport::default();
            let candidate = first_responsive(&transport, &silent_master())
                .await
                .unwrap();
            let connection = Connection::subscribe(&transport, candidate, None, &Value::Null);
            let mut connection = connection.await.unwrap();
            connection.events().await.unwrap();
            for _ in 0..100 {
                let tick = Duration::from_millis(50);
                if let Ok(result) = rt::timeout(tick, connection.events()).await {
                    return assert!(result.unwrap_err().to_string().contains("no heartbeat"));
                }
            }
            panic!("the timeout restarted on every tick");
        });
    }

    #[test]
    fn heartbeat_timeout_follows_reported_interval() {
        let seconds = |interval| heartbeat_timeout(interval).as_secs();
        assert_eq!(
            [15.0, 1.0, 0.0, -1.0, 1e9].map(seconds),
            [45, 3, 45, 45, 600]
        );
    }

    #[test]
    fn redirect_location_is_parsed() {
        for (location, found) in [
            (
                "//localhost:5050/master/api/v1/scheduler",
                Some("localhost:5050"),
            ),
            (
                "http://10.0.0.2:5050/api/v1/scheduler",
                Some("10.0.0.2:5050"),
            ),
            ("https://m:5050/api/v1/scheduler", Some("m:5050")),
            ("masterhost2:5050", Some("masterhost2:5050")),
            ("/api/v1/scheduler", None),
            ("", None),
        ] {
            assert_eq!(
                leader(location).map(|it| it.authority()).as_deref(),
                found,
                "{location}"
            );
        }
    }
}
