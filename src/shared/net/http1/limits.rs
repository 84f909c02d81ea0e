//! All limits of the HTTP server.

use std::time::Duration;

/// Size limits and timeouts that bound the resources used by each peer, and by all peers together.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum number of open connections. Further ones receive 503 and are closed, unless they qualify for a reserve.
    pub connections_max: usize,
    /// Size of each of two reserves beyond `connections_max`: one for the Unix socket, one for health probes.
    pub connections_reserved: usize,
    /// Maximum size of the request line and headers. Larger heads receive 431.
    pub head_bytes_max: usize,
    /// Maximum size of a request body. Larger bodies receive 413.
    pub body_bytes_max: usize,
    /// Maximum total size of the large bodies being read or handled, for anonymous and for authenticated clients each.
    /// Handling a body can take several times its size.
    pub bodies_bytes_max: usize,
    /// How long a request waits for its part of `bodies_bytes_max` before it receives 503.
    pub budget_timeout: Duration,
    /// Maximum total size of the large responses being written, for anonymous and for authenticated clients each.
    pub responses_bytes_max: usize,
    /// How long a read waits for its part of `responses_bytes_max` before it receives 503.
    pub response_timeout: Duration,
    /// Maximum total size of the heads, small bodies and small responses of connections that wait for their peers.
    pub buffers_bytes_max: usize,
    /// How long a peer may take for each piece of a large body or response while other requests wait.
    pub transfer_grace: Duration,
    /// Timeout from a request's first byte to the end of its head, which results in 408. Also the idle timeout of a new
    /// connection.
    pub head_timeout: Duration,
    /// Timeout from the end of the head to the end of the body, which results in 408. For an upload, the timeout
    /// between reads.
    pub body_timeout: Duration,
    /// Idle time between requests after which the connection is closed.
    pub idle_timeout: Duration,
    /// Timeout for a write that makes no progress, after which the connection is dropped.
    pub write_timeout: Duration,
    /// How long to wait for headers after a bare HTTP/1.0 request line before responding without them.
    pub line_grace: Duration,
    /// How long the rest of a request is read and discarded after an early response, so that a TCP reset does not
    /// discard the response.
    pub linger: Duration,
    /// At shutdown, how long requests in flight may take to finish.
    pub drain_timeout: Duration,
    /// At shutdown, how long a new connection may take to send its first request. Clients retry when a reused
    /// connection is closed, but not a new one.
    pub first_request_grace: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            connections_max: 4096,
            connections_reserved: 64,
            head_bytes_max: 32 * 1024,
            body_bytes_max: 8 * 1024 * 1024,
            bodies_bytes_max: 16 * 1024 * 1024,
            budget_timeout: Duration::from_secs(10),
            responses_bytes_max: 32 * 1024 * 1024,
            response_timeout: Duration::from_secs(60),
            buffers_bytes_max: 32 * 1024 * 1024,
            transfer_grace: Duration::from_secs(2),
            head_timeout: Duration::from_secs(10),
            body_timeout: Duration::from_secs(60),
            idle_timeout: Duration::from_secs(75),
            write_timeout: Duration::from_secs(30),
            line_grace: Duration::from_millis(200),
            linger: Duration::from_secs(1),
            drain_timeout: Duration::from_secs(10),
            first_request_grace: Duration::from_millis(250),
        }
    }
}
