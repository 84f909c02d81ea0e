//! Request bodies that a handler reads as a stream.

use super::limits::Limits;
use super::wire::{Fill, Wire};
use async_channel::{Receiver, Sender, bounded};
use aurora_base::clock;
use futures_lite::{AsyncRead, AsyncWrite};
use std::future::pending;
use std::io;

pub(super) const CONTINUE: &[u8] = b"HTTP/1.1 100 Continue\r\n\r\n";
const CHUNK_BYTES: u64 = 64 << 10;

/// One pending [`Upload::read`], which returns what is sent here.
pub type UploadDemand = Sender<io::Result<Vec<u8>>>;

/// A request body that stays in the socket until the handler reads it; see [`super::Handler::is_upload`].
#[derive(Clone, Debug)]
pub struct Upload {
    length: u64,
    demands: Sender<UploadDemand>,
}

impl Upload {
    /// Creates an upload of `length` bytes, and the receiver of its reads.
    pub fn channel(length: u64) -> (Self, Receiver<UploadDemand>) {
        let (demands, receiver) = bounded(1);
        (Self { length, demands }, receiver)
    }

    /// Returns the Content-Length.
    pub fn length(&self) -> u64 {
        self.length
    }

    /// Reads the next chunk, which is empty at the end.
    ///
    /// # Errors
    ///
    /// The client disconnected, or sent nothing for [`Limits::body_timeout`].
    pub async fn read(&self) -> io::Result<Vec<u8>> {
        let (demand, chunk) = bounded(1);
        // On failure the demand is dropped, which wakes the receiver below.
        drop(self.demands.send(demand).await);
        let closed = |_| Err(io::ErrorKind::BrokenPipe.into());
        chunk.recv().await.unwrap_or_else(closed)
    }
}

/// The connection's side of an [`Upload`].
pub(super) struct UploadSource {
    demands: Receiver<UploadDemand>,
    remaining: u64,
    expects_continue: bool,
}

impl UploadSource {
    pub(super) fn new(length: u64, expects_continue: bool) -> (Upload, Self) {
        let (upload, demands) = Upload::channel(length);
        let source = Self {
            demands,
            remaining: length,
            expects_continue,
        };
        (upload, source)
    }

    /// Whether the whole body was read, so that another request may follow.
    pub(super) fn is_consumed(&self) -> bool {
        self.remaining == 0
    }

    /// Serves the handler's reads. Never returns.
    pub(super) async fn serve<S, T>(&mut self, wire: &mut Wire<S>, limits: &Limits) -> T
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        while let Ok(demand) = self.demands.recv().await {
            drop(demand.send(self.read(wire, limits).await).await);
        }
        pending().await
    }

    async fn read<S>(&mut self, wire: &mut Wire<S>, limits: &Limits) -> io::Result<Vec<u8>>
    where
        S: AsyncRead + AsyncWrite + Unpin,
    {
        if std::mem::take(&mut self.expects_continue) && wire.buf.is_empty() {
            wire.write_all(CONTINUE, limits.write_timeout).await?;
        }
        let wanted = self.remaining.min(CHUNK_BYTES) as usize;
        while wire.buf.len() < wanted {
            match wire.fill(clock::now() + limits.body_timeout, None).await? {
                Fill::Bytes => {}
                Fill::Eof | Fill::Stopped => return Err(io::ErrorKind::UnexpectedEof.into()),
                Fill::TimedOut => return Err(io::ErrorKind::TimedOut.into()),
            }
        }
        let chunk = wire.buf[..wanted].to_vec();
        wire.consume(wanted);
        self.remaining -= wanted as u64;
        Ok(chunk)
    }
}

#[cfg(test)]
mod tests {
    use crate::http1::{Handler, HandlerOutcome, Limits, Request, Response, serve};
    use crate::rt::{self, Shutdown};
    use std::io::{self, Write};
    use std::net::{TcpListener, TcpStream};
    use std::sync::Arc;
    use std::time::Duration;

    /// Counts the bytes of uploads, and rejects `/refuse` without reading the body.
    struct Counter;

    impl Handler for Counter {
        async fn handle(&self, request: Request) -> HandlerOutcome {
            if request.path() == "/refuse" {
                return Response::empty(403).into();
            }
            let (upload, mut count) = (request.upload.unwrap(), 0);
            loop {
                match upload.read().await {
                    Ok(chunk) if chunk.is_empty() => break,
                    Ok(chunk) => count += chunk.len(),
                    Err(error) => return Response::text(400, error.to_string()).into(),
                }
            }
            Response::text(201, format!("<{count}>")).into()
        }

        fn is_upload(&self, _: &str) -> bool {
            true
        }
    }

    /// Sends the parts 100 ms apart, and returns all responses.
    fn exchange(parts: &[&str]) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut stream = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let (_trigger, shutdown) = Shutdown::new();
        let limits = Limits {
            body_bytes_max: 1,
            body_timeout: Duration::from_secs(1),
            ..Limits::default()
        };
        let _server = rt::spawn(
            "server",
            serve(listener, Arc::new(Counter), limits, shutdown),
        );
        for part in parts {
            stream.write_all(part.as_bytes()).unwrap();
            std::thread::sleep(Duration::from_millis(100));
        }
        io::read_to_string(stream).unwrap()
    }

    fn head(path: &str, length: usize, more: &str) -> String {
        format!("PUT {path} HTTP/1.1\r\nHost: x\r\nContent-Length: {length}\r\n{more}\r\n")
    }

    #[test]
    fn upload_times_out_only_when_idle() {
        let (first, second) = (head("/", 15, ""), head("/", 2, ""));
        let responses = exchange(&[&[&*first][..], &["x"; 15], &[&second, "x"]].concat());
        assert!(responses.contains("<15>"), "{responses}");
        assert!(responses.ends_with("timed out"), "{responses}");
    }

    #[test]
    fn rejected_body_is_not_requested_or_parsed() {
        let inner = head("/", 0, "");
        let rejected = head("/refuse", inner.len(), "Expect: 100-continue\r\n");
        let responses = exchange(&[&rejected, &inner]);
        assert!(responses.starts_with("HTTP/1.1 403"), "{responses}");
        assert_eq!(responses.matches("HTTP/1.1").count(), 1, "{responses}");
    }
}
