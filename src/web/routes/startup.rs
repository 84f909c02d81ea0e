//! The HTTP server that runs while the scheduler opens its log: live, but not ready.

use crate::timeouts;
use aurora_net::http1::{self, Handler, HandlerOutcome, Limits, Listeners, Response};
use aurora_net::rt::Shutdown;
use std::io;
use std::sync::Arc;
use std::time::Duration;

/// Serves health checks until `opened` fires, and responds to all other requests with a retryable error.
///
/// # Errors
///
/// If the listener cannot be registered with the reactor.
pub async fn serve_opening(
    listeners: impl Into<Listeners>,
    reason: &'static str,
    opened: Shutdown,
) -> io::Result<()> {
    let limits = Limits {
        drain_timeout: timeouts::STARTUP_DRAIN,
        ..Limits::default()
    };
    http1::serve(
        listeners,
        Arc::new(StartupHandler { reason }),
        limits,
        opened,
    )
    .await?;
    Ok(())
}

struct StartupHandler {
    /// Why storage is not ready.
    reason: &'static str,
}

impl Handler for StartupHandler {
    async fn handle(&self, request: http1::Request) -> HandlerOutcome {
        match request.path().trim_end_matches('/') {
            "/health" | "/livez" => Response::text(200, "OK\n"),
            "/leaderhealth" => Response::text(
                502,
                "There is no leading scheduler or the leader is unknown.\n",
            ),
            "/readyz" => Response::text(503, "NOT READY\n"),
            _ => Response::text(503, format!("Storage is not READY: {}\n", self.reason))
                .with("retry-after", "1"),
        }
        .into()
    }

    fn is_public(&self, _: &http1::Request) -> bool {
        true
    }

    fn is_probe(&self, path: &str) -> bool {
        super::routes::is_probe(path)
    }

    /// Otherwise a large upload would be rejected for its size, and not be retried.
    fn is_upload(&self, path: &str) -> bool {
        super::routes::body(path) == super::routes::Body::Upload
    }

    fn record_response(&self, _: u16, _: Duration) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use aurora_net::rt;
    use std::io::{Read, Write};
    use std::net::{TcpListener, TcpStream};

    #[test]
    fn scheduler_opening_its_log_is_live_but_not_ready() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (trigger, opened) = Shutdown::new();
        let serving = rt::spawn(
            "opening",
            serve_opening(
                listener.try_clone().unwrap(),
                "the scheduler reads its log",
                opened,
            ),
        );
        let send = |head: &str| {
            let mut stream = TcpStream::connect(address).unwrap();
            write!(stream, "{head}\r\n\r\n").unwrap();
            let mut text = String::new();
            stream.read_to_string(&mut text).unwrap();
            text
        };
        // The form of request that monit sends.
        let request = |path: &str| send(&format!("GET {path} HTTP/1.0"));
        for path in ["/health", "/livez"] {
            let text = request(path);
            assert!(
                text.contains(" 200 ") && text.ends_with("\r\n\r\nOK\n"),
                "{text}"
            );
        }
        assert!(request("/readyz").contains(" 503 "));
        assert!(request("/leaderhealth").contains(" 502 "));
        assert!(request("/scheduler").contains("Storage is not READY"));
        let upload = send("PUT /backup/a HTTP/1.0\r\nContent-Length: 100000000");
        assert!(upload.contains(" 503 "), "{upload}");
        trigger.fire();
        rt::block_on(serving.join()).unwrap();
        // New connections wait until the listener is served again.
        assert!(TcpStream::connect(address).is_ok());
    }
}
