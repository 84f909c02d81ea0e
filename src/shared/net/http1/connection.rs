//! One server connection: reads requests and writes responses in order.

use super::budget::{Budget, FREE_BYTES, PIECE_BYTES, Reservation, SMALL_BODY_BYTES};
use super::disconnect::DisconnectWatcher;
use super::encode::{self, Delimit, EncodeError, Frame};
use super::head::{self, RequestHead, Scan};
use super::message::{Body, Handler, HandlerOutcome, Method, Request, Response, Version};
use super::peer::Peer;
use super::server::Shared;
use super::upload::{CONTINUE, UploadSource};
use super::wire::{Fill, Stop, Wire};
use crate::rt::Shutdown;
use aurora_base::clock::{self, Instant};
use aurora_base::http_body::{ChunkError, Decoder, Dialect, Framing};
use futures_lite::future::yield_now;
use futures_lite::{AsyncRead, AsyncReadExt, AsyncWrite, FutureExt};
use std::io;
use std::pin::pin;

/// Bodies up to this size are sent in the same write as their head.
const JOINED_BYTES_MAX: usize = 16 * 1024;
const STREAM_CHUNK_BYTES: usize = 16 * 1024;
/// A response without a reservation counts as at most this size, so that it cannot evict all other connections.
const HELD_BYTES_MAX: usize = 256 * 1024;

/// What to do after a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NextStep {
    Close,
    /// Close with a lingering read, so that the response arrives even if the peer is still sending.
    Linger,
    Next,
}

/// The reason why a head or body could not be read.
#[derive(Debug)]
enum ReadError {
    /// Close without a response: the peer has disconnected or is idle, or the server is shutting down.
    Close,
    Io(io::Error),
    /// Respond with this status and reason, then close.
    Reject(u16, String),
    /// Respond that the budget is exhausted, then close.
    OverBudget,
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

/// The head of a request.
struct ReceivedHead {
    head: RequestHead,
    /// Whether the peer sent only a request line. The rest may still arrive.
    bare: bool,
    /// The size in bytes.
    size: usize,
}

/// A body that is being read.
struct PartialBody {
    bytes: Vec<u8>,
    decoder: Decoder,
    /// Whether the peer still waits for `100 Continue`.
    expects_continue: bool,
    deadline: Instant,
    /// The size of the head, until the request has a reservation.
    unreserved_head: Option<usize>,
}

pub(super) struct Connection<'a, S, H> {
    wire: Wire<S>,
    peer: Peer,
    shared: &'a Shared<H>,
    stop: Stop,
    shutdown: Shutdown,
    out: Vec<u8>,
    /// Time when the last response was written.
    responded_at: Instant,
    disconnect: DisconnectWatcher,
    is_probe_only: bool,
}

impl<'a, S, H> Connection<'a, S, H>
where
    S: AsyncRead + AsyncWrite + Unpin + Send,
    H: Handler,
{
    pub(super) fn new(stream: S, peer: Peer, shared: &'a Shared<H>, shutdown: &Shutdown) -> Self {
        let listener = shutdown.clone();
        Self {
            wire: Wire::new(stream),
            peer,
            shared,
            stop: Box::pin(async move { listener.wait().await }),
            shutdown: shutdown.clone(),
            out: Vec::new(),
            responded_at: Instant::ZERO,
            disconnect: DisconnectWatcher::default(),
            is_probe_only: false,
        }
    }

    /// Restricts the connection to a single health probe; any other request gets 503.
    pub(super) fn probe_only(self, is_probe_only: bool) -> Self {
        Self {
            is_probe_only,
            ..self
        }
    }

    /// Serves requests until either side closes the connection.
    ///
    /// # Errors
    ///
    /// An I/O error, after which the connection is unusable.
    pub(super) async fn run(mut self) -> io::Result<()> {
        let mut idle_until = clock::now() + self.shared.limits.head_timeout;
        loop {
            let arrived = match self.read_head(idle_until).await {
                Ok(arrived) => arrived,
                Err(halt) => {
                    let after = self.halt(halt, clock::now()).await?;
                    return self.end(after).await;
                }
            };
            match self.exchange(arrived).await? {
                NextStep::Next => idle_until = self.responded_at + self.shared.limits.idle_timeout,
                after @ (NextStep::Close | NextStep::Linger) => return self.end(after).await,
            }
            // A peer that pipelines indefinitely must not monopolize the thread. Also, after yielding, a busy peer's
            // next request has often arrived and can be read without the reactor, which costs more system calls than
            // the rest of a small request.
            yield_now().await;
        }
    }

    async fn end(&mut self, after: NextStep) -> io::Result<()> {
        match after {
            NextStep::Close | NextStep::Next => {
                self.wire.close(self.shared.limits.write_timeout).await
            }
            NextStep::Linger => self.wire.linger(self.shared.limits.linger).await,
        }
    }

    async fn read_head(&mut self, mut idle_until: Instant) -> Result<ReceivedHead, ReadError> {
        let limits = &self.shared.limits;
        let mut scan = Scan::default();
        let mut head_until = None;
        let mut is_stopping = false;
        loop {
            if self.skip_empty_lines() {
                scan = Scan::default();
            }
            // Scan only up to the limit, so that the status for an oversized head does not depend
            // on how much has arrived.
            let end = self.wire.buf.len().min(limits.head_bytes_max);
            match scan.advance(&self.wire.buf[..end]) {
                Ok(Some(len)) => return self.take_head(len),
                Ok(None) if end < limits.head_bytes_max => {}
                Ok(_) => return Err(ReadError::Reject(431, "request head too large".to_owned())),
                Err(error) => return Err(head_rejection(error)),
            }
            let empty = self.wire.buf.is_empty();
            let bare = head::is_bare_http10_line(&self.wire.buf);
            let until = if empty {
                idle_until
            } else {
                *head_until.get_or_insert_with(|| clock::now() + limits.head_timeout)
            };
            let until = if bare && self.is_probe_only {
                // A probe needs no headers, and could be evicted while waiting for them.
                clock::now()
            } else if bare {
                until.min(clock::now() + limits.line_grace)
            } else {
                until
            };
            let stop = (empty && !is_stopping).then_some(&mut self.stop);
            let (held, filling) = (self.wire.buf.capacity(), self.wire.fill(until, stop));
            let filled = self.shared.budget.hold(held, pin!(filling)).await;
            match filled.ok_or(ReadError::OverBudget)?? {
                Fill::Bytes => {}
                Fill::Stopped if self.responded_at == Instant::ZERO => {
                    is_stopping = true;
                    idle_until = idle_until.min(clock::now() + limits.first_request_grace);
                }
                Fill::Eof | Fill::TimedOut if bare => {
                    self.wire.buf.extend_from_slice(b"\r\n");
                    let len = self.wire.buf.len();
                    return self
                        .take_head(len)
                        .map(|arrived| ReceivedHead { bare, ..arrived });
                }
                Fill::Eof | Fill::Stopped | Fill::TimedOut if empty => {
                    return Err(ReadError::Close);
                }
                Fill::Eof | Fill::Stopped => {
                    return Err(ReadError::Reject(400, "incomplete request head".to_owned()));
                }
                Fill::TimedOut => {
                    return Err(ReadError::Reject(
                        408,
                        "timed out reading the request head".to_owned(),
                    ));
                }
            }
        }
    }

    /// Skips empty lines before a request line, as RFC 9112 section 2.2 recommends. Returns whether there were any.
    fn skip_empty_lines(&mut self) -> bool {
        let mut start = 0;
        while self.wire.buf[start..].starts_with(b"\r\n") {
            start += 2;
        }
        if start > 0 {
            self.wire.consume(start);
        }
        start > 0
    }

    fn take_head(&mut self, size: usize) -> Result<ReceivedHead, ReadError> {
        let mut head = head::parse_request(&self.wire.buf[..size]).map_err(head_rejection)?;
        head.target = self.shared.handler.normalize(head.target);
        self.wire.consume(size);
        Ok(ReceivedHead {
            head,
            bare: false,
            size,
        })
    }

    /// Reads the body, calls the handler and writes the response.
    async fn exchange(&mut self, arrived: ReceivedHead) -> io::Result<NextStep> {
        let started = clock::now();
        let ReceivedHead { head, bare, size } = arrived;
        let path = || head.target.split('?').next().unwrap_or_default();
        if self.is_probe_only && !self.shared.handler.is_probe(path()) {
            let limit = self.shared.limits.connections_max;
            let text = format!("too many connections: the limit is {limit}; retry later");
            return self.halt(ReadError::Reject(503, text), started).await;
        }
        let is_upload = head.method == Method::Put && self.shared.handler.is_upload(path());
        let (version, is_head, keep_alive) =
            (head.version, head.method == Method::Head, head.keep_alive);
        let mut request = Request {
            method: head.method,
            target: head.target,
            version,
            headers: head.headers,
            body: Vec::new(),
            upload: None,
            peer: self.peer,
            disconnect: self.disconnect.signal.clone(),
        };
        let (mut source, mut reservation) = (None, Reservation::default());
        match head.framing {
            Framing::Length(length) if is_upload => {
                let upload = UploadSource::new(length, head.expects_continue);
                (request.upload, source) = Some(upload).unzip();
            }
            Framing::Length(0) | Framing::End => {}
            framing => {
                // Boxed, so that the fibers of other connections stay small.
                let reading = self.read_body(&request, size, framing, head.expects_continue);
                match Box::pin(reading).await {
                    Ok(read) => (request.body, reservation) = read,
                    Err(halt) => {
                        drop(request);
                        return self.halt(halt, started).await;
                    }
                }
            }
        }
        let held = size + request.body.len().min(SMALL_BODY_BYTES);
        let (wire, shared, disconnect) = (&mut self.wire, self.shared, &self.disconnect);
        let watching = async {
            match &mut source {
                // Boxed, so that the fibers of other connections stay small.
                Some(source) => Box::pin(source.serve(wire, &shared.limits)).await,
                None => {
                    // An authenticated request counts as 0 bytes, so that anonymous clients cannot evict it.
                    let held = |is_authenticated| if is_authenticated { 0 } else { held };
                    disconnect
                        .watch(|it| abandoned(wire, shared, held(it)))
                        .await
                }
            }
        };
        let response = match self.shared.handler.handle(request).or(watching).await {
            HandlerOutcome::Reply(response) => response,
            HandlerOutcome::Hangup => return Ok(NextStep::Close),
        };
        drop(reservation);
        let keep_alive =
            keep_alive && !response.close && !self.is_probe_only && !self.shutdown.is_fired();
        let has_unread = bare || source.is_some_and(|it| !it.is_consumed());
        let after = match (keep_alive, has_unread) {
            (_, true) => NextStep::Linger,
            (true, false) => NextStep::Next,
            (false, false) => NextStep::Close,
        };
        self.respond(response, version, is_head, after, started)
            .await
    }

    /// Reads the body of `request`. A large one waits for its part of the budget after its first piece.
    async fn read_body(
        &mut self,
        request: &Request,
        head_bytes: usize,
        framing: Framing,
        expects_continue: bool,
    ) -> Result<(Vec<u8>, Reservation), ReadError> {
        let (shared, limits) = (self.shared, &self.shared.limits);
        let max = shared.handler.body_bytes_max(request.path());
        let max = max.unwrap_or(limits.body_bytes_max);
        let length = match framing {
            Framing::Length(length) => Some(usize::try_from(length).unwrap_or(usize::MAX)),
            Framing::Chunked | Framing::End => None,
        };
        if length.is_some_and(|it| it > max) {
            let text = format!("body too large: the limit is {max} bytes");
            return Err(ReadError::Reject(413, text));
        }
        let mut body = PartialBody {
            bytes: Vec::new(),
            decoder: Decoder::new(framing, Dialect::Strict).with_chunked_limit(max),
            expects_continue,
            deadline: clock::now() + limits.body_timeout,
            unreserved_head: Some(head_bytes),
        };
        let mut is_complete = self.read_up_to(&mut body, PIECE_BYTES).await?;
        if is_complete && body.bytes.len() <= SMALL_BODY_BYTES {
            return Ok((body.bytes, Reservation::default()));
        }
        // A body is reserved as a whole, so that partial bodies never wait for each other.
        let size = if is_complete {
            body.bytes.len()
        } else {
            length.unwrap_or(max)
        };
        body.bytes.shrink_to_fit();
        let (budget, held) = (
            &shared.budget,
            head_bytes + body.bytes.len() + self.wire.buf.capacity(),
        );
        let is_authenticated = budget
            .hold(held, shared.handler.is_authenticated(request))
            .await;
        let is_authenticated = is_authenticated.ok_or(ReadError::OverBudget)?;
        // An authenticated request counts as 0 bytes, so that anonymous clients cannot evict it.
        let held = if is_authenticated { 0 } else { held };
        let reserved = budget
            .hold(held, budget.bodies(is_authenticated).reserve(size))
            .await;
        let mut reservation = reserved.flatten().ok_or(ReadError::OverBudget)?;
        (body.deadline, body.unreserved_head) = (clock::now() + limits.body_timeout, None);
        body.bytes.reserve_exact(size - body.bytes.len());
        while !is_complete {
            let end = body.bytes.len() + PIECE_BYTES;
            let read = reservation.transfer(self.read_up_to(&mut body, end)).await;
            is_complete = read.ok_or(ReadError::OverBudget)??;
        }
        body.bytes.shrink_to_fit();
        reservation.resize(head_bytes + body.bytes.len());
        Ok((body.bytes, reservation))
    }

    /// Reads until `body` is complete or exceeds `bytes_max`. Returns whether it is complete.
    async fn read_up_to(
        &mut self,
        body: &mut PartialBody,
        bytes_max: usize,
    ) -> Result<bool, ReadError> {
        let limits = &self.shared.limits;
        if std::mem::take(&mut body.expects_continue) && self.wire.buf.is_empty() {
            self.wire.write_all(CONTINUE, limits.write_timeout).await?;
        }
        let PartialBody { bytes, decoder, .. } = body;
        loop {
            let taken = decoder.decode(&self.wire.buf, bytes);
            self.wire.consume(taken.map_err(chunk_rejection)?);
            let done = decoder.is_done();
            if done || bytes.len() > bytes_max {
                return Ok(done);
            }
            let buffered = bytes.capacity() + self.wire.buf.capacity();
            let held = body.unreserved_head.map_or(0, |head| head + buffered);
            let filled = self
                .shared
                .budget
                .hold(held, self.wire.fill(body.deadline, None))
                .await;
            match filled.ok_or(ReadError::OverBudget)?? {
                Fill::Bytes => {}
                Fill::Eof | Fill::Stopped => return Err(ReadError::Close),
                Fill::TimedOut => {
                    return Err(ReadError::Reject(
                        408,
                        "timed out reading the request body".to_owned(),
                    ));
                }
            }
        }
    }

    async fn halt(&mut self, halt: ReadError, started: Instant) -> io::Result<NextStep> {
        let response = match halt {
            ReadError::Close => return Ok(NextStep::Close),
            ReadError::Io(error) => return Err(error),
            ReadError::Reject(status, text) => {
                log::debug!("{}: rejected with {status}: {text}", self.peer);
                Response::text(status, format!("{text}\n"))
            }
            ReadError::OverBudget => Budget::rejection(),
        };
        self.wire.consume(self.wire.buf.len());
        self.respond(response, Version::Http11, false, NextStep::Linger, started)
            .await
    }

    /// Writes a response. Returns `after`, or `Close` if the body is delimited by closing the connection.
    async fn respond(
        &mut self,
        response: Response,
        version: Version,
        is_head: bool,
        after: NextStep,
        started: Instant,
    ) -> io::Result<NextStep> {
        let mut response = response;
        let mut delimit = delimit(&response, version);
        let mut after = if delimit == Delimit::End && after == NextStep::Next && !is_head {
            NextStep::Close
        } else {
            after
        };
        self.out.clear();
        if let Err(error) = self.encode_head(&response, version, delimit, after) {
            log::error!("failed to encode the response to {}: {error}", self.peer);
            response = Response::text(500, "internal error\n");
            delimit = self::delimit(&response, version);
            after = if after == NextStep::Next {
                NextStep::Close
            } else {
                after
            };
            self.encode_head(&response, version, delimit, after)
                .expect("a plain text response has valid headers");
        }
        let status = response.status;
        let body = if is_head || delimit == Delimit::Nothing {
            Body::Bytes(Vec::new())
        } else {
            response.body
        };
        self.write(body, delimit, &response.reservation).await?;
        self.out.clear();
        self.out.shrink_to(FREE_BYTES);
        self.responded_at = clock::now();
        let took = self.responded_at.since(started);
        self.shared.handler.record_response(status, took);
        Ok(after)
    }

    fn encode_head(
        &mut self,
        response: &Response,
        version: Version,
        delimit: Delimit,
        after: NextStep,
    ) -> Result<(), EncodeError> {
        let frame = Frame {
            version,
            keep_alive: after == NextStep::Next,
            delimit,
            now: clock::wall(),
            date: &self.shared.date,
        };
        encode::response_head(response.status, &response.headers, &frame, &mut self.out)
    }

    /// Writes the content of `out`, then `body`.
    async fn write(
        &mut self,
        body: Body,
        delimit: Delimit,
        reservation: &Reservation,
    ) -> io::Result<()> {
        let (wire, shared) = (&mut self.wire, self.shared);
        match body {
            Body::Bytes(bytes) if bytes.len() <= JOINED_BYTES_MAX => {
                self.out.extend(bytes);
                send(wire, shared, reservation, &[&self.out]).await
            }
            Body::Bytes(bytes) => send(wire, shared, reservation, &[&self.out, &bytes]).await,
            Body::Stream(mut stream) => {
                send(wire, shared, reservation, &[&self.out]).await?;
                let mut piece = vec![0; STREAM_CHUNK_BYTES];
                loop {
                    let count = stream.read(&mut piece).await?;
                    self.out.clear();
                    if delimit == Delimit::Chunked {
                        encode::chunk_head(count, &mut self.out);
                        self.out.extend_from_slice(&piece[..count]);
                        self.out.extend_from_slice(b"\r\n");
                    } else {
                        self.out.extend_from_slice(&piece[..count]);
                    }
                    send(wire, shared, reservation, &[&self.out]).await?;
                    if count == 0 {
                        return Ok(());
                    }
                    // A fast reader of a large body must not delay other connections.
                    yield_now().await;
                }
            }
        }
    }
}

/// Writes `parts` of a response. Fails if the peer stalls while its memory is needed.
async fn send<S: AsyncRead + AsyncWrite + Unpin, H>(
    wire: &mut Wire<S>,
    shared: &Shared<H>,
    reservation: &Reservation,
    parts: &[&[u8]],
) -> io::Result<()> {
    let size: usize = parts.iter().map(|it| it.len()).sum();
    let held = if reservation.is_granted() {
        0
    } else {
        size.min(HELD_BYTES_MAX) + wire.buf.capacity()
    };
    for piece in parts.iter().flat_map(|it| it.chunks(PIECE_BYTES)) {
        let writing = pin!(wire.write_all(piece, shared.limits.write_timeout));
        let written = shared
            .budget
            .hold(held, pin!(reservation.transfer(writing)))
            .await;
        written.flatten().ok_or(io::ErrorKind::TimedOut)??;
    }
    Ok(())
}

/// Completes when a waiting handler should respond: its peer has disconnected, or the `held` bytes of its request are
/// needed.
async fn abandoned<S: AsyncRead + AsyncWrite + Unpin, H>(
    wire: &mut Wire<S>,
    shared: &Shared<H>,
    held: usize,
) {
    let (budget, max) = (&shared.budget, shared.limits.head_bytes_max);
    // If pipelined requests fill the first `FREE_BYTES`, keep waiting, but charge their buffer to the budget too.
    if budget
        .hold(held, wire.closed(FREE_BYTES.min(max)))
        .await
        .is_some()
    {
        budget.hold(held + 2 * max, wire.closed(max)).await;
    }
}

fn delimit(response: &Response, version: Version) -> Delimit {
    match &response.body {
        _ if matches!(response.status, 204 | 304) => Delimit::Nothing,
        Body::Bytes(bytes) => Delimit::Length(bytes.len()),
        Body::Stream(_) if version == Version::Http11 => Delimit::Chunked,
        Body::Stream(_) => Delimit::End,
    }
}

fn head_rejection(error: head::HeadError) -> ReadError {
    ReadError::Reject(error.fault.status(), error.to_string())
}

fn chunk_rejection(error: ChunkError) -> ReadError {
    let status = match error {
        ChunkError::Malformed { .. } => 400,
        ChunkError::TooLarge { .. } => 413,
    };
    ReadError::Reject(status, error.to_string())
}
