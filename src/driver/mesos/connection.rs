//! HTTP to the master that leads.

use super::MesosError;
use super::events::Event;
use aurora_base::address::{HostPort, UrlParts};
use aurora_base::base64;
use aurora_base::record_io::RecordIo;
use aurora_net::http1::client::{Client, ClientError, ClientLimits, Incoming, Outgoing, connect};
use aurora_net::http1::{Method, Socket};
use aurora_net::rt;
use serde_json::Value;
use std::borrow::Cow;
use std::fmt;
use std::net::{SocketAddr, ToSocketAddrs};
use std::time::Duration;

const PATH: &str = "/api/v1/scheduler";
/// The most redirects that are followed before the search begins again.
const REDIRECTS_MAX: usize = 5;
/// Without a heartbeat for so long, five of the master's, the connection counts as dead.
const SILENCE: Duration = Duration::from_secs(75);
/// How long the master may take for a call.
const CALL: Duration = Duration::from_secs(30);

/// What a master says in a refusal that concerns the subscription and not the call.
const UNKNOWN_FRAMEWORK: &str = "Framework cannot be found";
const STREAM_ID: &str = "Mesos-Stream-Id";

type Headers = Vec<(Cow<'static, str>, Cow<'static, str>)>;

/// Name and password for a master that asks for them.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// The name, in Mesos' words the principal.
    pub principal: String,
    /// The password.
    pub secret: String,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Login({})", self.principal)
    }
}

/// A subscription: the stream of events, and a second connection for calls.
pub(super) struct Connection {
    authority: String,
    address: SocketAddr,
    headers: Headers,
    stream: Client<Socket>,
    records: RecordIo,
    calls: Option<Client<Socket>>,
}

fn limits(silence: Duration) -> ClientLimits {
    ClientLimits {
        head_timeout: CALL,
        body_timeout: silence,
        ..ClientLimits::default()
    }
}

/// Finds the address of `HOST:PORT`.
async fn resolve(authority: &str) -> Result<SocketAddr, MesosError> {
    let name = authority.to_owned();
    let found = rt::unblock(move || {
        let mut found = name
            .to_socket_addrs()
            .map_err(|error| format!("{name}: {error}"))?;
        found.next().ok_or_else(|| format!("{name} has no address"))
    });
    found.await.map_err(MesosError::Address)
}

/// The `HOST:PORT` in the answer of a master that does not lead. It comes without a scheme, and in some versions
/// without a path.
fn leader(location: &str) -> Option<String> {
    let url = UrlParts::split(location);
    let address = HostPort::parse_with_port(url.authority)?;
    matches!(url.scheme, None | Some("http")).then(|| address.to_string())
}

impl Connection {
    /// Checks that there is somebody at this address.
    pub(super) async fn reach(authority: &str) -> Result<(), MesosError> {
        let address = resolve(authority).await?;
        let reached = connect(address, limits(CALL)).await;
        reached.map(drop).map_err(|source| MesosError::Http {
            address: authority.to_owned(),
            source,
        })
    }

    /// Subscribes at the leading master, beginning the search at `master`.
    pub(super) async fn subscribe(
        master: &str,
        login: Option<&Credentials>,
        subscribe: &Value,
    ) -> Result<Self, MesosError> {
        let json = || Cow::Borrowed("application/json");
        let mut headers: Headers = vec![
            (Cow::Borrowed("content-type"), json()),
            (Cow::Borrowed("accept"), json()),
        ];
        if let Some(Credentials { principal, secret }) = login {
            let value = base64::basic_auth(principal, secret);
            headers.push((Cow::Borrowed("authorization"), value.into()));
        }
        let body = subscribe.to_string();
        let mut authority = master.to_owned();
        for _ in 0..REDIRECTS_MAX {
            let address = resolve(&authority).await?;
            let failed = |source| MesosError::Http {
                address: authority.clone(),
                source,
            };
            let mut stream = connect(address, limits(SILENCE)).await.map_err(failed)?;
            let request = Outgoing {
                method: Method::Post,
                authority: &authority,
                target: PATH,
                headers: &headers,
                body: body.as_bytes(),
            };
            let head = stream.begin(&request).await.map_err(failed)?;
            if head.status == 200 {
                let id = head.headers.first("mesos-stream-id").unwrap_or_default();
                headers.push((Cow::Borrowed("mesos-stream-id"), id.to_owned().into()));
                return Ok(Self {
                    authority,
                    address,
                    headers,
                    stream,
                    records: RecordIo::default(),
                    calls: None,
                });
            }
            let location = head.headers.first("location").and_then(leader);
            match location.filter(|_| head.status == 307) {
                Some(next) => authority = next,
                None => return Err(refused(&authority, head.status, &mut stream).await),
            }
        }
        Err(MesosError::Refused(format!(
            "{master}: no master says that it leads"
        )))
    }

    pub(super) fn authority(&self) -> &str {
        &self.authority
    }

    /// Takes the events that have come, and waits for the first if there is none.
    ///
    /// # Cancellation
    ///
    /// Nothing is lost if it is dropped.
    pub(super) async fn events(&mut self) -> Result<Vec<Event>, MesosError> {
        loop {
            let mut events = Vec::new();
            while let Some(record) = self.records.next_record().map_err(MesosError::Stream)? {
                match serde_json::from_slice(record) {
                    Ok(event) => events.push(event),
                    Err(error) => {
                        log::warn!("an event of the Mesos master is not understood: {error}")
                    }
                }
            }
            if !events.is_empty() {
                return Ok(events);
            }
            match self.stream.piece().await {
                Ok(Some(bytes)) => self.records.push(&bytes),
                Ok(None) => return Err(MesosError::Stream("it has ended")),
                Err(source) => {
                    let address = self.authority.clone();
                    return Err(MesosError::Http { address, source });
                }
            }
        }
    }

    /// Makes calls, which the master takes in this order. They count as made when it has taken all of them.
    pub(super) async fn call(&mut self, calls: &[Value]) -> Result<(), MesosError> {
        let bodies: Vec<String> = calls.iter().map(Value::to_string).collect();
        let failed = |source| MesosError::Http {
            address: self.authority.clone(),
            source,
        };
        let mut client = match self.calls.take() {
            Some(client) => client,
            None => connect(self.address, limits(CALL)).await.map_err(failed)?,
        };
        let requests = bodies.iter().map(|body| Outgoing {
            method: Method::Post,
            authority: &self.authority,
            target: PATH,
            headers: &self.headers,
            body: body.as_bytes(),
        });
        let requests: Vec<Outgoing<'_>> = requests.collect();
        let answers = client.call_all(&requests).await.map_err(failed)?;
        if client.is_reusable() {
            self.calls = Some(client);
        }
        let mut answered = calls.iter().zip(&answers);
        answered.try_for_each(|(call, answer)| self.judge(call, answer))
    }

    /// Fails if the master's answer to a call concerns the subscription.
    fn judge(&self, call: &Value, answer: &Incoming) -> Result<(), MesosError> {
        if answer.status == 202 {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&answer.body);
        let kind = call.get("type").and_then(Value::as_str).unwrap_or_default();
        let why = format!("{}: {kind}: {} {said}", self.authority, answer.status);
        if answer.status == 400 && !said.contains(UNKNOWN_FRAMEWORK) && !said.contains(STREAM_ID) {
            // This call alone is wrong. What it was about comes up again when tasks are reconciled.
            log::error!("the Mesos master refuses a call: {why}");
            return Ok(());
        }
        Err(MesosError::Refused(why))
    }
}

async fn refused(authority: &str, status: u16, stream: &mut Client<Socket>) -> MesosError {
    let said: Result<Option<Vec<u8>>, ClientError> = stream.piece().await;
    let said = said.ok().flatten().unwrap_or_default();
    let said = String::from_utf8_lossy(&said);
    let advice = match status {
        401 => "; give the login by -framework_authentication_file",
        _ => "",
    };
    MesosError::Refused(format!("{authority}: {status} {said}{advice}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_master_that_does_not_lead_names_the_one_that_does() {
        for (location, found) in [
            (
                "//localhost:5050/master/api/v1/scheduler",
                Some("localhost:5050"),
            ),
            (
                "http://10.0.0.2:5050/api/v1/scheduler",
                Some("10.0.0.2:5050"),
            ),
            ("masterhost2:5050", Some("masterhost2:5050")),
            ("/api/v1/scheduler", None),
            ("", None),
        ] {
            assert_eq!(leader(location).as_deref(), found, "{location}");
        }
    }
}
