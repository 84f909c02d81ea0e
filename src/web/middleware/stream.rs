//! Response bodies that are produced only as fast as the client reads them.

use super::path;
use super::state::Shared;
use async_channel::bounded;
use aurora_base::sync::Mutex;
use aurora_net::http1::{Body, Pool, Reservation};
use aurora_net::rt::Worker;
use aurora_thrift::stream::CHUNK_BYTES;
use futures_lite::future::yield_now;
use futures_lite::{AsyncRead, Stream, StreamExt, stream};
use serde_json::Value;
use std::io::{self, Cursor, Read};
use std::iter;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tide::{Request, Response};

/// A response extension that holds the complete body, which tide would copy, or the part before a [`LazyBody`].
pub struct WholeBody(pub Vec<u8>);

/// A response extension that continues the body.
pub struct LazyBody(pub Box<dyn Iterator<Item = Vec<u8>> + Send + Sync>);

impl LazyBody {
    /// Produces the chunks on `worker`, so that encoding does not delay the thread that serves probes. `first` is the
    /// reservation for the first chunk; the others are charged to `pool`.
    pub fn spawn(self, worker: &Worker, pool: Pool, first: Reservation) -> Body {
        let (sender, chunks) = bounded(1);
        let producer = worker.spawn("http stream", async move {
            let mut reservation = first;
            for chunk in self.0 {
                // Reserve at least a full chunk: a compressed one is small, but its encoder also holds memory.
                reservation.resize(chunk.len().max(CHUNK_BYTES));
                if sender.send((chunk, reservation)).await.is_err() {
                    return;
                }
                yield_now().await;
                // The next chunk's size is unknown. Reserving 0 bytes waits until the pool is no longer overdrawn.
                reservation = loop {
                    if let Some(granted) = pool.reserve(0).await {
                        break granted;
                    }
                };
            }
        });
        // The producer is cancelled when the connection drops the body.
        let state = (Box::pin(chunks), producer, Reservation::default());
        from_chunks(stream::unfold(
            state,
            async |(mut chunks, producer, written)| {
                drop(written);
                let (chunk, reservation) = chunks.next().await?;
                Some((Ok(chunk), (chunks, producer, reservation)))
            },
        ))
    }
}

/// A response extension that replaces the body with an asynchronous stream. tide requires `Sync`, hence the mutex.
pub struct StreamedBody(Mutex<Body>);

impl StreamedBody {
    pub fn new(chunks: impl Stream<Item = io::Result<Vec<u8>>> + Send + 'static) -> Self {
        Self(Mutex::new(from_chunks(chunks)))
    }

    pub fn into_body(self) -> Body {
        std::mem::replace(&mut self.0.lock(), Body::Bytes(Vec::new()))
    }
}

/// Creates a streamed body. An error closes the connection.
pub fn from_chunks(chunks: impl Stream<Item = io::Result<Vec<u8>>> + Send + 'static) -> Body {
    Body::Stream(Box::pin(ChunkReader {
        chunks: Box::pin(chunks),
        current: Cursor::default(),
    }))
}

/// Sets the body to `first`, followed by `rest`. If `rest` is `None`, the body is sent with a `Content-Length`.
pub fn set_body(
    response: &mut Response,
    first: Vec<u8>,
    rest: Option<impl Iterator<Item = Vec<u8>> + Send + Sync + 'static>,
) {
    response.insert_ext(WholeBody(first));
    if let Some(rest) = rest {
        response.insert_ext(LazyBody(Box::new(rest)));
    }
}

/// Responds with a JSON array, streamed if it is large.
pub fn json_array(
    request: &Request<Shared>,
    items: impl Iterator<Item = Value> + Send + Sync + 'static,
) -> Response {
    let is_pretty = path::query(request, "pretty").as_deref() == Some("true");
    let mut items = items.enumerate().peekable();
    let end = match items.peek() {
        None => "[]",
        Some(_) if is_pretty => "\n]",
        Some(_) => "]",
    };
    let parts = items.map(move |(index, item)| {
        let separator = if index == 0 { '[' } else { ',' };
        if is_pretty {
            format!("{separator}\n{item:#}").replace('\n', "\n  ")
        } else {
            format!("{separator}{item}")
        }
    });
    let mut parts = parts.chain([end.to_owned()]);
    let mut chunks = iter::from_fn(move || {
        let mut chunk = parts.next()?;
        while chunk.len() < CHUNK_BYTES
            && let Some(part) = parts.next()
        {
            chunk.push_str(&part);
        }
        Some(chunk.into_bytes())
    });
    let first = chunks.next().unwrap_or_default();
    let rest = (first.len() >= CHUNK_BYTES).then_some(chunks);
    let mut response = Response::new(200);
    set_body(&mut response, first, rest);
    response.insert_header("content-type", "application/json");
    response.insert_header("cache-control", "no-store");
    response
}

struct ChunkReader {
    chunks: Pin<Box<dyn Stream<Item = io::Result<Vec<u8>>> + Send>>,
    current: Cursor<Vec<u8>>,
}

impl AsyncRead for ChunkReader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        while self.current.position() == self.current.get_ref().len() as u64 {
            // Free the finished chunk first, because requesting the next one releases its memory reservation.
            self.current = Cursor::default();
            match ready!(self.chunks.as_mut().poll_next(cx)) {
                Some(chunk) => self.current = Cursor::new(chunk?),
                None => break,
            }
        }
        Poll::Ready(self.current.read(buf))
    }
}
