//! The HTTP client: one connection, sequential requests, and a timeout for each phase.
//!
//! There is no pooling, and redirects and retries are left to the caller, because only it knows when they are safe.

use super::encode::{self, EncodeError};
use super::head::{self, ResponseHead, Scan};
use super::message::{Headers, Method};
use super::socket::Socket;
use super::wire::{Fill, Wire};
use crate::rt;
use crate::tls::ClientTls;
use aurora_base::clock::{self, Instant};
use aurora_base::http_body::{Decoder, Dialect, Framing};
use futures_lite::{AsyncRead, AsyncWrite};
use smol::Async;
use std::borrow::Cow;
use std::io::{self, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Size limits and timeouts for one exchange.
#[derive(Clone, Debug)]
pub struct ClientLimits {
    /// Timeout for establishing the connection.
    pub connect_timeout: Duration,
    /// Timeout for a write that makes no progress.
    pub write_timeout: Duration,
    /// Timeout from the end of the request to the end of the response head.
    pub head_timeout: Duration,
    /// Timeout from the end of the head to the end of the body, or between two chunks of a streamed body.
    pub body_timeout: Duration,
    /// Maximum size of the status line and headers.
    pub head_bytes_max: usize,
    /// Maximum size of a buffered body.
    pub body_bytes_max: usize,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(5),
            write_timeout: Duration::from_secs(10),
            head_timeout: Duration::from_secs(30),
            body_timeout: Duration::from_secs(30),
            head_bytes_max: 32 * 1024,
            body_bytes_max: 64 * 1024 * 1024,
        }
    }
}

/// The reason why an exchange failed. The connection is unusable afterwards.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The response head or body exceeds the limit.
    #[error("response larger than {max} bytes")]
    TooLarge {
        /// The limit.
        max: usize,
    },
    /// The request could not be encoded.
    #[error("malformed request")]
    Request(#[source] EncodeError),
    /// An I/O error occurred.
    #[error("connection to the server")]
    Io(#[from] io::Error),
    /// The response is not valid HTTP/1.
    #[error("malformed response: {0}")]
    Malformed(String),
    /// A phase timed out.
    #[error("no {phase} within {limit:?}")]
    TimedOut {
        /// The phase that timed out.
        phase: &'static str,
        /// The timeout.
        limit: Duration,
    },
    /// The TLS handshake failed.
    #[error("TLS handshake failed")]
    Tls(#[source] io::Error),
    /// The peer closed the connection before the response was complete.
    #[error("connection closed before the response was complete")]
    Truncated,
}

/// A request to send. The Host, Content-Length and Connection headers are managed by the client.
#[derive(Clone, Debug)]
pub struct Outgoing<'a> {
    pub method: Method,
    /// The server's host and port as the user specified them, for the Host header.
    pub authority: &'a str,
    /// Path and query, percent-encoded.
    pub target: &'a str,
    /// Additional headers.
    pub headers: &'a [(Cow<'static, str>, Cow<'static, str>)],
    /// The body, sent with a Content-Length.
    pub body: &'a [u8],
}

/// A complete response.
#[derive(Clone, Debug)]
pub struct Incoming {
    /// The status code, from 200 to 999.
    pub status: u16,
    /// The headers as received.
    pub headers: Headers,
    /// The body, without transfer coding.
    pub body: Vec<u8>,
}

/// A connection to a server.
pub struct Client<S> {
    wire: Wire<S>,
    limits: ClientLimits,
    reading: Decoder,
    keep_alive: bool,
}

/// Connects over TCP.
///
/// # Errors
///
/// If the connection fails or exceeds `limits.connect_timeout`.
pub async fn connect(
    address: SocketAddr,
    limits: ClientLimits,
) -> Result<Client<Socket>, ClientError> {
    let socket = open(address, limits.connect_timeout).await?;
    Ok(Client::new(socket, limits))
}

/// Connects over TLS. The server's certificate must be valid for `host` or for the IP address.
///
/// # Errors
///
/// As [`connect`], or the handshake fails or takes longer than `limits.connect_timeout`.
pub async fn connect_tls(
    address: SocketAddr,
    host: &str,
    tls: &ClientTls,
    limits: ClientLimits,
) -> Result<Client<Socket>, ClientError> {
    let limit = limits.connect_timeout;
    let socket = open(address, limit).await?;
    // Boxed, because the TLS state would enlarge the future of every caller.
    let handshake = Box::pin(tls.connect(socket, host, address.ip()));
    let stream = rt::timeout(limit, handshake).await;
    let phase = "TLS handshake";
    let stream = stream.map_err(|_| ClientError::TimedOut { phase, limit })?;
    let socket = Socket::tls(stream.map_err(ClientError::Tls)?);
    Ok(Client::new(socket, limits))
}

async fn open(address: SocketAddr, limit: Duration) -> Result<Socket, ClientError> {
    let stream = rt::timeout(limit, Async::<TcpStream>::connect(address))
        .await
        .map_err(|_| ClientError::TimedOut {
            phase: "connection",
            limit,
        })??;
    Ok(Socket::tcp(stream)?)
}

/// Sends one GET on a new connection and returns the complete response.
///
/// # Errors
///
/// [`ClientError`]. A status of 400 or above is not an error.
pub async fn get(
    address: SocketAddr,
    target: &str,
    limits: ClientLimits,
) -> Result<Incoming, ClientError> {
    let authority = address.to_string();
    let request = Outgoing {
        method: Method::Get,
        authority: &authority,
        target,
        headers: &[],
        body: &[],
    };
    connect(address, limits).await?.call(&request).await
}

impl<S: AsyncRead + AsyncWrite + Unpin> Client<S> {
    /// Creates a client from a connected stream.
    pub fn new(stream: S, limits: ClientLimits) -> Self {
        Self {
            wire: Wire::new(stream),
            limits,
            reading: Decoder::new(Framing::EMPTY, Dialect::Strict),
            keep_alive: true,
        }
    }

    /// Returns whether another request may be sent: the last response was read completely, and the server keeps the
    /// connection open.
    pub fn is_reusable(&self) -> bool {
        self.keep_alive && self.reading.is_done()
    }

    /// Sends a request and returns the complete response.
    ///
    /// # Errors
    ///
    /// [`ClientError`]. If it occurs after the request was sent, the outcome is unknown.
    ///
    /// # Panics
    ///
    /// If the connection is not reusable.
    pub async fn call(&mut self, request: &Outgoing<'_>) -> Result<Incoming, ClientError> {
        let head = self.begin(request).await?;
        self.read_body(head).await
    }

    /// Pipelines the requests, and returns the responses in the same order.
    ///
    /// The requests must be small or few, because nothing is read until all are written.
    ///
    /// # Errors
    ///
    /// [`ClientError`]. The outcome of every request is then unknown.
    ///
    /// # Panics
    ///
    /// If the connection is not reusable.
    pub async fn call_all(
        &mut self,
        requests: &[Outgoing<'_>],
    ) -> Result<Vec<Incoming>, ClientError> {
        self.send(requests).await?;
        let mut responses = Vec::with_capacity(requests.len());
        for request in requests {
            let head = self.response(request.method).await?;
            responses.push(self.read_body(head).await?);
        }
        Ok(responses)
    }

    /// Reads the body that follows `head`.
    async fn read_body(&mut self, head: ResponseHead) -> Result<Incoming, ClientError> {
        let limit = self.limits.body_timeout;
        let until = clock::now() + limit;
        let mut body = Vec::new();
        while self.read_chunk(until, &mut body).await? {
            if body.len() > self.limits.body_bytes_max {
                return Err(ClientError::TooLarge {
                    max: self.limits.body_bytes_max,
                });
            }
        }
        Ok(Incoming {
            status: head.status,
            headers: head.headers,
            body,
        })
    }

    /// Sends a request and returns the response head. Read the body with [`Client::chunk`].
    ///
    /// # Errors
    ///
    /// As [`Client::call`].
    ///
    /// # Panics
    ///
    /// If the connection is not reusable.
    pub async fn begin(&mut self, request: &Outgoing<'_>) -> Result<ResponseHead, ClientError> {
        self.send(std::slice::from_ref(request)).await?;
        self.response(request.method).await
    }

    async fn send(&mut self, requests: &[Outgoing<'_>]) -> Result<(), ClientError> {
        assert!(
            self.is_reusable(),
            "the previous response was not read completely"
        );
        let mut out = Vec::new();
        for request in requests {
            encode_request(request, &mut out)?;
        }
        self.keep_alive = false;
        Ok(self.wire.write_all(&out, self.limits.write_timeout).await?)
    }

    async fn response(&mut self, method: Method) -> Result<ResponseHead, ClientError> {
        let until = clock::now() + self.limits.head_timeout;
        loop {
            let head = self.read_head(until).await?;
            // Skip interim (1xx) responses.
            if head.status < 200 {
                continue;
            }
            self.keep_alive = head.keep_alive;
            let framing = match method {
                Method::Head => Framing::EMPTY,
                _ => head.framing,
            };
            self.reading = Decoder::new(framing, Dialect::Strict);
            return Ok(head);
        }
    }

    /// Returns the next bytes of a streamed body, or `None` at its end.
    ///
    /// # Errors
    ///
    /// [`ClientError`]; [`ClientError::TimedOut`] if no data arrives within the body timeout.
    pub async fn chunk(&mut self) -> Result<Option<Vec<u8>>, ClientError> {
        let until = clock::now() + self.limits.body_timeout;
        let mut chunk = Vec::new();
        loop {
            let more = self.read_chunk(until, &mut chunk).await?;
            if !chunk.is_empty() {
                return Ok(Some(chunk));
            }
            if !more {
                return Ok(None);
            }
        }
    }

    async fn read_head(&mut self, until: Instant) -> Result<ResponseHead, ClientError> {
        let mut scan = Scan::default();
        loop {
            let malformed = |error: head::HeadError| ClientError::Malformed(error.to_string());
            if let Some(len) = scan.advance(&self.wire.buf).map_err(malformed)? {
                let head = head::parse_response(&self.wire.buf[..len]).map_err(malformed)?;
                self.wire.consume(len);
                return Ok(head);
            }
            if self.wire.buf.len() > self.limits.head_bytes_max {
                return Err(ClientError::TooLarge {
                    max: self.limits.head_bytes_max,
                });
            }
            let filled = self.wire.fill(until, None).await?;
            expect_bytes(filled, "response", self.limits.head_timeout)?;
        }
    }

    /// Appends the next part of the body to `out`, waiting if necessary. Returns false at the end of the body.
    async fn read_chunk(&mut self, until: Instant, out: &mut Vec<u8>) -> Result<bool, ClientError> {
        if self.reading.is_done() {
            return Ok(false);
        }
        if self.wire.buf.is_empty() {
            let filled = self.wire.fill(until, None).await?;
            if matches!(filled, Fill::Eof) {
                self.reading.handle_close();
            }
            if self.reading.is_done() {
                return Ok(false);
            }
            expect_bytes(filled, "body", self.limits.body_timeout)?;
        }
        let taken = self.reading.decode(&self.wire.buf, out);
        let taken = taken.map_err(|error| ClientError::Malformed(error.to_string()))?;
        self.wire.consume(taken);
        Ok(!self.reading.is_done())
    }
}

fn expect_bytes(filled: Fill, phase: &'static str, limit: Duration) -> Result<(), ClientError> {
    match filled {
        Fill::Bytes => Ok(()),
        Fill::Eof | Fill::Stopped => Err(ClientError::Truncated),
        Fill::TimedOut => Err(ClientError::TimedOut { phase, limit }),
    }
}

fn encode_request(request: &Outgoing<'_>, out: &mut Vec<u8>) -> Result<(), ClientError> {
    encode::check(request.headers).map_err(ClientError::Request)?;
    for (name, text) in [("target", request.target), ("host", request.authority)] {
        if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(ClientError::Request(EncodeError::Value(name.to_owned())));
        }
    }
    write!(
        out,
        "{} {} HTTP/1.1\r\nhost: {}\r\n",
        request.method.as_str(),
        request.target,
        request.authority
    )?;
    encode::append(request.headers, out);
    let sends_body = matches!(request.method, Method::Patch | Method::Post | Method::Put);
    if sends_body || !request.body.is_empty() {
        write!(out, "content-length: {}\r\n", request.body.len())?;
    }
    out.extend_from_slice(b"\r\n");
    out.extend_from_slice(request.body);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::http1::pipe;
    use futures_lite::{AsyncReadExt, AsyncWriteExt};

    fn limits() -> ClientLimits {
        ClientLimits {
            body_bytes_max: 1000,
            head_bytes_max: 1000,
            ..ClientLimits::default()
        }
    }

    fn request(method: Method) -> Outgoing<'static> {
        Outgoing {
            method,
            authority: "h:1",
            target: "/x",
            headers: &[],
            body: b"",
        }
    }

    /// Returns the result of a request that receives `response`, and whether the connection is reusable.
    fn call_with_response(method: Method, response: &str) -> (Result<Incoming, ClientError>, bool) {
        rt::block_on(async {
            let (near, mut far) = pipe::pair(3);
            far.write_all(response.as_bytes()).await.unwrap();
            far.close().await.unwrap();
            let mut client = Client::new(near, limits());
            let got = client.call(&request(method)).await;
            let reusable = client.is_reusable();
            drop(client);
            let mut sent = String::new();
            far.read_to_string(&mut sent).await.unwrap();
            assert!(sent.starts_with(&format!("{} /x HTTP/1.1\r\nhost: h:1\r\n", method.as_str())));
            (got, reusable)
        })
    }

    #[test]
    fn all_body_framings_are_decoded() {
        for (response, body, reusable) in [
            (
                "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhello",
                "hello",
                true,
            ),
            (
                "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nhi\r\n0\r\n\r\n",
                "hi",
                true,
            ),
            ("HTTP/1.1 200 OK\r\n\r\nto the end", "to the end", false),
            ("HTTP/1.0 200 OK\r\nContent-Length: 1\r\n\r\nx", "x", false),
            (
                "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 No Content\r\n\r\n",
                "",
                true,
            ),
        ] {
            let (got, again) = call_with_response(Method::Get, response);
            assert_eq!(
                (got.unwrap().body, again),
                (body.as_bytes().to_vec(), reusable),
                "{response}"
            );
        }
        let (got, again) =
            call_with_response(Method::Head, "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\n");
        assert!(got.unwrap().body.is_empty() && again);
    }

    #[test]
    fn pipelined_requests_get_responses_in_order() {
        rt::block_on(async {
            let (near, mut far) = pipe::pair(1_000);
            let responses = "HTTP/1.1 202 Accepted\r\nContent-Length: 0\r\n\r\n\
                           HTTP/1.1 400 Bad Request\r\nContent-Length: 2\r\n\r\nno";
            far.write_all(responses.as_bytes()).await.unwrap();
            let mut client = Client::new(near, limits());
            let requests = [request(Method::Post), request(Method::Post)];
            let got = client.call_all(&requests).await.unwrap();
            let got: Vec<_> = got
                .iter()
                .map(|it| (it.status, it.body.as_slice()))
                .collect();
            assert_eq!(got, [(202, &b""[..]), (400, b"no")]);
            assert!(client.is_reusable());
        });
    }

    #[test]
    fn invalid_responses_are_errors() {
        let long = format!("HTTP/1.1 200 OK\r\nX: {}\r\n\r\n", "x".repeat(2000));
        let big = format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(2000));
        assert!(matches!(
            call_with_response(Method::Get, "").0,
            Err(ClientError::Truncated)
        ));
        let short = "HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nhel";
        assert!(matches!(
            call_with_response(Method::Get, short).0,
            Err(ClientError::Truncated)
        ));
        assert!(matches!(
            call_with_response(Method::Post, "SMTP\r\n\r\n").0,
            Err(ClientError::Malformed(_))
        ));
        assert!(matches!(
            call_with_response(Method::Get, &long).0,
            Err(ClientError::TooLarge { max: 1000 })
        ));
        assert!(matches!(
            call_with_response(Method::Get, &big).0,
            Err(ClientError::TooLarge { max: 1000 })
        ));
    }

    #[test]
    fn request_splitting_is_rejected() {
        let mut out = Vec::new();
        let bad = Outgoing {
            target: "/x HTTP/1.1\r\nA: b",
            ..request(Method::Get)
        };
        assert!(matches!(
            encode_request(&bad, &mut out),
            Err(ClientError::Request(_))
        ));
    }
}
