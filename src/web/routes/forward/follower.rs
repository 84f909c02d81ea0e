//! The follower's side: finds the leader, relays the exchange, and decides what may be retried.

use super::is_read;
use super::link::{self, Frame, Message, RequestHead, ResponseHead};
use crate::metrics::{self, LeaderMetrics};
use crate::tide_adapter::TideAdapter;
use crate::timeouts;
use aurora_access::{Claim, Forwarded};
use aurora_base::clock::{self, Instant};
use aurora_base::share::{Permit, Pool, ROOT};
use aurora_base::sync::Mutex;
use aurora_engine::view::STOOD_DOWN;
use aurora_middleware::state::ForwardOptions;
use aurora_middleware::state::{Leadership, Shared};
use aurora_middleware::stream;
use aurora_net::frames::{self, Connection, FrameWriter};
use aurora_net::http1::{Body, HandlerOutcome, Method, Request, Response};
use aurora_net::{Protocol, rt};
use futures_lite::FutureExt;
use smol::net::TcpStream;
use std::future::pending;
use std::io;
use std::sync::Arc;

/// Maximum number of resends of a request that may already have run.
const RESENDS_MAX: u32 = 2;
const IDLE_LINKS_MAX: usize = 32;

/// Why an attempt returned no response.
enum Failure {
    /// The request did not run.
    NotSent(io::Error),
    /// The request may have run.
    Unknown,
}

struct IdleLink {
    leader: String,
    link: Connection,
    since: Instant,
}

/// Forwards requests to the leader.
pub(crate) struct Follower {
    app: Shared,
    options: ForwardOptions,
    idle: Mutex<Vec<IdleLink>>,
    /// Requests in flight, each of which holds a link. Network clients cannot exhaust those of the local socket.
    network_slots: Arc<Pool>,
    local_slots: Arc<Pool>,
}

impl Follower {
    pub(crate) fn new(app: Shared, options: ForwardOptions, connections_max: usize) -> Arc<Self> {
        Arc::new(Self {
            app,
            options,
            idle: Mutex::default(),
            network_slots: Pool::new(connections_max.div_ceil(4)),
            local_slots: Pool::new(connections_max.div_ceil(16)),
        })
    }

    /// Whether to call [`Follower::forward`] for `request`.
    pub(crate) fn accepts(&self, request: &Request) -> bool {
        if is_scrape(request) {
            return matches!(self.app.leadership(), Leadership::Other(_));
        }
        super::applies_to(&self.options, request) && self.app.leadership() != Leadership::Here
    }

    /// Forwards a request. It goes to `local` if this scheduler wins an election, or must redirect or reject it.
    pub(crate) async fn forward(
        self: &Arc<Self>,
        local: &TideAdapter,
        request: Request,
    ) -> HandlerOutcome {
        if !self.await_other_leader().await {
            return local.route(request, None).await;
        }
        let slots = match request.peer.address {
            Some(_) => &self.network_slots,
            None => &self.local_slots,
        };
        let user = match request.peer.uid {
            Some(0) => ROOT.to_owned(),
            Some(uid) => format!("user {uid}"),
            None => "the network".to_owned(),
        };
        let slot = match slots.take(&user) {
            Ok(slot) => Arc::new(slot),
            Err(_) if is_scrape(&request) => return local.route(request, None).await,
            Err(full) => return unavailable(&full.explain(&user, "forwarded requests")),
        };
        let access = &self.app.config.access;
        let claim = Claim {
            peer: request.peer,
            authorization: request.headers.first("authorization"),
            path: request.path(),
            ..Claim::default()
        };
        let (identity, final_token) = match access.identity_to_forward(claim).await {
            Ok(resolved) => resolved,
            Err(rejection) => return access.reject(&rejection).into(),
        };
        let member = self.app.config.advertised.as_str().into();
        let forwarded = Forwarded { member, identity };
        // Local routes get the identity too, because Kerberos accepts a token only once.
        let mut outcome = if is_scrape(&request) {
            let fetched = self.fetch_metrics(&request, forwarded.clone(), &slot).await;
            local.route_with(request, Some(forwarded), fetched).await
        } else {
            let head = RequestHead::new(&request, forwarded.clone());
            match self.deliver(&request, head, &slot).await {
                Some(outcome) => outcome,
                None => local.route(request, Some(forwarded)).await,
            }
        };
        if let (HandlerOutcome::Reply(response), Some(token)) = (&mut outcome, final_token) {
            let header = ("www-authenticate".into(), token.into());
            response.headers.push(header);
        }
        outcome
    }

    /// Requests the cluster's series from the leader, on behalf of the caller of `scrape`.
    async fn fetch_metrics(
        self: &Arc<Self>,
        scrape: &Request,
        forwarded: Forwarded,
        slot: &Arc<Permit>,
    ) -> Option<LeaderMetrics> {
        let headers = scrape.headers.iter();
        let request = Request {
            method: Method::Get,
            target: metrics::CLUSTER_PATH.to_owned(),
            headers: headers
                .filter(|it| !it.0.eq_ignore_ascii_case("accept-encoding"))
                .collect(),
            ..scrape.clone()
        };
        let head = RequestHead::new(&request, forwarded);
        let outcome =
            rt::timeout(timeouts::LEADER_SCRAPE, self.deliver(&request, head, slot)).await;
        match outcome.ok()?? {
            HandlerOutcome::Reply(Response {
                status: 200,
                body: Body::Bytes(bytes),
                ..
            }) => Some(LeaderMetrics(String::from_utf8(bytes).ok()?.into())),
            _ => None,
        }
    }

    /// Waits for an election to finish, and returns whether another scheduler is the leader.
    async fn await_other_leader(&self) -> bool {
        let deadline = clock::now() + timeouts::LEADER_WAIT;
        loop {
            match self.app.leadership() {
                Leadership::Other(_) => return true,
                Leadership::Nobody if clock::now() < deadline && self.expects_leader() => {
                    rt::sleep(timeouts::FORWARD_RETRY_INTERVAL).await;
                }
                Leadership::Here | Leadership::Nobody => return false,
            }
        }
    }

    fn expects_leader(&self) -> bool {
        !["EMPTY", STOOD_DOWN].contains(&self.app.config.source.view().replica)
    }

    /// Returns `None` if this scheduler must respond itself.
    async fn deliver(
        self: &Arc<Self>,
        request: &Request,
        head: RequestHead,
        slot: &Arc<Permit>,
    ) -> Option<HandlerOutcome> {
        let head = Message::Request(Box::new(head));
        let mut deadline = clock::now() + timeouts::LEADER_WAIT;
        let (mut resends, mut tried) = (0, None);
        let result = loop {
            let mut reason = None;
            match self.app.leadership() {
                Leadership::Here => return None,
                Leadership::Nobody => {}
                Leadership::Other(leader) => {
                    match self.attempt(&leader, request, &head, slot).await {
                        Ok(outcome) => return Some(outcome),
                        Err(Failure::NotSent(error)) => reason = Some(error),
                        Err(Failure::Unknown) if resends < RESENDS_MAX && can_resend(request) => {
                            resends += 1;
                            tried = None;
                        }
                        Err(Failure::Unknown) => return Some(HandlerOutcome::Hangup),
                    }
                    // The first failure with a given leader may mark the start of an election.
                    if tried.replace(leader.clone()).as_ref() != Some(&leader) {
                        deadline = clock::now() + timeouts::LEADER_WAIT;
                    }
                }
            }
            if clock::now() >= deadline {
                break reason.zip(tried).map(|(error, leader)| {
                    unavailable(&format!("cannot forward the request to {leader}: {error}"))
                });
            }
            rt::sleep(timeouts::FORWARD_RETRY_INTERVAL).await;
        };
        // Any of these results would claim that nothing was done.
        if resends > 0 && !is_read(request) {
            return Some(HandlerOutcome::Hangup);
        }
        result
    }

    async fn attempt(
        self: &Arc<Self>,
        leader: &str,
        request: &Request,
        head: &Message,
        slot: &Arc<Permit>,
    ) -> Result<HandlerOutcome, Failure> {
        let given_up = async { Err(Failure::NotSent(self.lost(leader).await)) };
        let opening = rt::timeout(timeouts::LINK_READY, self.open(leader, head).or(given_up)).await;
        let mut link = opening.map_err(|late| Failure::NotSent(io::Error::other(late)))??;
        let mut is_reusable = true;
        let given_up = async { Err(self.lost(leader).await) };
        let reply = run(&mut link, request, &mut is_reusable).or(given_up).await;
        let unknown = |error: io::Error| {
            log::info!("a request forwarded to {leader} was interrupted: {error}");
            Failure::Unknown
        };
        let head = match reply.map_err(unknown)? {
            Message::Response(head) => head,
            Message::Hangup => return Ok(HandlerOutcome::Hangup),
            Message::NotLeader => return Err(not_leader()),
            _ => return Err(unknown(link::unexpected())),
        };
        let body = ResponseBody {
            follower: Arc::clone(self),
            leader: leader.to_owned(),
            link,
            is_reusable,
            _slot: Arc::clone(slot),
        };
        Ok(body.into_response(head).await.map_err(unknown)?.into())
    }

    /// Returns a link on which the leader is ready to run the request.
    async fn open(&self, leader: &str, head: &Message) -> Result<Connection, Failure> {
        let mut link = match self.take_idle(leader) {
            Some(link) => link,
            None => self.dial().await?,
        };
        let reply = async {
            link::send(&mut link.writer, head).await?;
            link::receive(&mut link.reader).await
        };
        match reply.await {
            Ok(Frame::Message(Message::Ready)) => Ok(link),
            Ok(Frame::Message(Message::NotLeader)) => {
                self.put_idle(leader, link);
                Err(not_leader())
            }
            other => {
                // The other links are probably stale too.
                self.idle.lock().clear();
                Err(Failure::NotSent(
                    other.err().unwrap_or_else(link::unexpected),
                ))
            }
        }
    }

    async fn dial(&self) -> Result<Connection, Failure> {
        let address = (self.options.leader_address)();
        let unknown = || Failure::NotSent(io::Error::other("its peer address is unknown"));
        let address = address.ok_or_else(unknown)?;
        let failed = |error: &dyn std::fmt::Display| {
            Failure::NotSent(io::Error::other(format!("{address}: {error}")))
        };
        let stream = TcpStream::connect(&*address).await;
        let stream = stream.map_err(|error| failed(&error))?;
        let (key, limit) = (&self.options.key, link::FRAME_BYTES_MAX);
        let link = frames::dial(stream, Protocol::Forward, key, limit, timeouts::LINK_READY).await;
        link.map_err(|error| failed(&error))
    }

    fn take_idle(&self, leader: &str) -> Option<Connection> {
        let (mut idle, now) = (self.idle.lock(), clock::now());
        idle.retain(|it| it.leader == leader && now.since(it.since) < timeouts::LINK_IDLE / 2);
        idle.pop().map(|it| it.link)
    }

    fn put_idle(&self, leader: &str, link: Connection) {
        let mut idle = self.idle.lock();
        if idle.len() < IDLE_LINKS_MAX {
            idle.push(IdleLink {
                leader: leader.to_owned(),
                link,
                since: clock::now(),
            });
        }
    }

    /// Completes when `leader` should be considered lost. A frozen process keeps its connections open.
    async fn lost(&self, leader: &str) -> io::Error {
        let mut confirmed = clock::now();
        loop {
            rt::sleep(timeouts::LEADER_CHECK_INTERVAL).await;
            let timeout = match self.app.leadership() {
                Leadership::Other(current) if current == leader => {
                    confirmed = clock::now();
                    continue;
                }
                Leadership::Here | Leadership::Other(_) => timeouts::REPLACED_LEADER_GRACE,
                Leadership::Nobody => timeouts::LEADERLESS_GRACE,
            };
            if clock::now().since(confirmed) >= timeout {
                return io::Error::other("it stopped responding and is no longer the leader");
            }
        }
    }
}

/// A scrape is served locally, with the leader's series added.
fn is_scrape(request: &Request) -> bool {
    request.path().trim_end_matches('/') == metrics::PATH && is_read(request)
}

fn not_leader() -> Failure {
    Failure::NotSent(io::Error::other("it is no longer the leader"))
}

fn unavailable(reason: &str) -> HandlerOutcome {
    let response = Response::text(503, format!("{reason}\n"));
    response.with("retry-after", "1").into()
}

/// Whether running `request` twice has the effect of running it once.
fn can_resend(request: &Request) -> bool {
    let id = request.headers.first("x-aurora-request-id");
    is_read(request) || request.path().starts_with("/api") && id.is_some_and(|it| !it.is_empty())
}

/// Starts the request and returns the leader's reply. Clears `is_reusable` if the link may hold a partial frame.
async fn run(
    Connection { reader, writer, .. }: &mut Connection,
    request: &Request,
    is_reusable: &mut bool,
) -> io::Result<Message> {
    link::send_data(writer, &request.body).await?;
    let mut next = async || match link::receive(reader).await? {
        Frame::Message(message) => Ok(message),
        Frame::Data(_) => Err(link::unexpected()),
    };
    if request.upload.is_some() {
        match next().await? {
            Message::Continue => {}
            early => return Ok(early),
        }
    }
    let sending = async {
        send_rest(writer, request, is_reusable).await?;
        pending().await
    };
    next().or(sending).await
}

/// Relays the body of an upload, or the disconnect of any other request's client.
async fn send_rest(
    writer: &mut FrameWriter,
    request: &Request,
    is_reusable: &mut bool,
) -> io::Result<()> {
    let Some(upload) = &request.upload else {
        // Only the leader checks a forwarded request's credentials, so only local users count as authenticated here.
        request.disconnect.wait_as(request.peer.uid.is_some()).await;
        *is_reusable = false;
        return link::send(writer, &Message::Disconnected).await;
    };
    *is_reusable = false;
    loop {
        let chunk = upload.read().await?;
        if chunk.is_empty() {
            *is_reusable = true;
            return Ok(());
        }
        link::send_data(writer, &chunk).await?;
    }
}

/// The unread body of a response. Its link returns to the pool once the body has been read.
struct ResponseBody {
    follower: Arc<Follower>,
    leader: String,
    link: Connection,
    is_reusable: bool,
    _slot: Arc<Permit>,
}

impl ResponseBody {
    async fn into_response(mut self, head: ResponseHead) -> io::Result<Response> {
        let body = if head.is_streamed {
            let next = async |mut body: Self| match body.next().await? {
                Some(chunk) => Ok(Some((chunk, body))),
                None => {
                    body.finish();
                    Ok(None)
                }
            };
            stream::from_chunks(futures_lite::stream::try_unfold(self, next))
        } else {
            let bytes = self.next().await?.ok_or_else(link::unexpected)?;
            self.finish();
            Body::Bytes(bytes)
        };
        let headers = head.headers.into_iter();
        Ok(Response {
            headers: headers.map(|(k, v)| (k.into(), v.into())).collect(),
            body,
            ..Response::empty(head.status)
        })
    }

    async fn next(&mut self) -> io::Result<Option<Vec<u8>>> {
        let given_up = async { Err(self.follower.lost(&self.leader).await) };
        match link::receive(&mut self.link.reader).or(given_up).await? {
            Frame::Data(chunk) => Ok(Some(chunk)),
            Frame::Message(Message::End) => Ok(None),
            Frame::Message(_) => Err(link::unexpected()),
        }
    }

    fn finish(self) {
        if self.is_reusable {
            self.follower.put_idle(&self.leader, self.link);
        }
    }
}
