//! The leader's side: runs forwarded requests through the routes.

use super::is_read;
use super::link::{self, Frame, Message, RequestHead, ResponseHead};
use crate::tide_adapter::TideAdapter;
use crate::timeouts;
use async_channel::Receiver;
use aurora_middleware::state::ForwardOptions;
use aurora_middleware::state::Leadership;
use aurora_net::frames::{Connection, FrameReader, FrameWriter};
use aurora_net::http1::{
    Body, Budget, DisconnectWatcher, HandlerOutcome, Request, Reservation, Response,
    SMALL_BODY_BYTES, Upload, UploadDemand,
};
use aurora_net::rt::{self, Shutdown};
use futures_lite::future::yield_now;
use futures_lite::io::Cursor;
use futures_lite::{AsyncRead, AsyncReadExt, FutureExt};
use std::future::pending;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

/// Larger responses are streamed, so that the follower does not hold them.
const BUFFERED_BYTES_MAX: usize = 256 << 10;
const CHUNK_BYTES: usize = 32 << 10;

/// Serves followers until `shutdown`, then waits up to `drain_timeout` for requests in flight.
pub(crate) async fn serve(
    options: ForwardOptions,
    adapter: Arc<TideAdapter>,
    drain_timeout: Duration,
    shutdown: Shutdown,
) {
    let (alive, ended) = async_channel::bounded::<()>(1);
    let accepting = async {
        while let Ok(incoming) = options.incoming.recv().await {
            let (key, alive) = (options.key.clone(), alive.clone());
            let (adapter, shutdown) = (Arc::clone(&adapter), shutdown.clone());
            rt::spawn("forwarded connection", async move {
                let peer = incoming.peer();
                let served = match incoming.handshake(&key, link::FRAME_BYTES_MAX).await {
                    Ok((link, _slot)) => serve_link(link, &adapter, &shutdown).await,
                    Err(error) => Err(io::Error::other(error)),
                };
                if let Err(error) = served {
                    log::debug!("forwarding link from {peer} closed: {error}");
                }
                drop(alive);
            })
            .detach();
        }
    };
    accepting.or(shutdown.wait()).await;
    drop(alive);
    if rt::timeout(drain_timeout, ended.recv()).await.is_err() {
        log::warn!("forwarded requests were still running after {drain_timeout:?}");
    }
}

async fn serve_link(
    mut link: Connection,
    adapter: &TideAdapter,
    shutdown: &Shutdown,
) -> io::Result<()> {
    loop {
        let stopped = async {
            shutdown.wait().await;
            Err(io::Error::other("shutting down"))
        };
        let next = stopped.or(receive_within(&mut link.reader, timeouts::LINK_IDLE));
        match next.await? {
            Frame::Message(Message::Request(head)) => {
                exchange(&mut link, &head, adapter, shutdown).await?;
            }
            // These raced with the last response. Closing with unread data could discard that response.
            Frame::Message(Message::Disconnected) | Frame::Data(_) => {}
            Frame::Message(_) => return Err(link::unexpected()),
        }
    }
}

async fn receive_within(reader: &mut FrameReader, limit: Duration) -> io::Result<Frame> {
    let frame = rt::timeout(limit, link::receive(reader)).await;
    frame.map_err(io::Error::other)?
}

async fn receive_data(reader: &mut FrameReader) -> io::Result<Vec<u8>> {
    match receive_within(reader, timeouts::UPLOAD_CHUNK).await? {
        Frame::Data(data) => Ok(data),
        Frame::Message(_) => Err(link::unexpected()),
    }
}

async fn exchange(
    Connection { reader, writer, .. }: &mut Connection,
    head: &RequestHead,
    adapter: &TideAdapter,
    shutdown: &Shutdown,
) -> io::Result<()> {
    if adapter.app.leadership() != Leadership::Here {
        return link::send(writer, &Message::NotLeader).await;
    }
    link::send(writer, &Message::Ready).await?;
    let body = receive_data(reader).await?;
    let watcher = DisconnectWatcher::default();
    let mut request = head.request(body, watcher.signal.clone())?;
    let Some(reservation) = reserve(adapter, head, &request).await else {
        return respond(writer, Budget::rejection()).await;
    };
    if adapter.app.leadership() != Leadership::Here {
        return link::send(writer, &Message::NotLeader).await;
    }
    let (upload, demands) = head.upload_bytes.map(Upload::channel).unzip();
    request.upload = upload;
    let watching = async {
        if let Some((demands, length)) = demands.zip(head.upload_bytes) {
            feed_upload(reader, writer, &demands, length).await;
            return pending().await;
        }
        // Only `Disconnected` or the end of the link can arrive here.
        let disconnected = async { drop(link::receive(reader).await) };
        watcher.watch(|_| disconnected.or(shutdown.wait())).await
    };
    let is_read = is_read(&request);
    let routed = adapter.route(request, Some(head.forwarded.clone()));
    let response = match routed.or(watching).await {
        HandlerOutcome::Reply(response) => response,
        HandlerOutcome::Hangup => return link::send(writer, &Message::Hangup).await,
    };
    drop(reservation);
    // The next leader can serve a long poll that the end of this term has interrupted.
    let has_resigned = || shutdown.is_fired() || adapter.app.leadership() != Leadership::Here;
    if is_read && response.status == 503 && has_resigned() {
        return link::send(writer, &Message::NotLeader).await;
    }
    let closed = async {
        loop {
            link::receive(reader).await?;
        }
    };
    // ORDER: the response is polled first, so the follower's next request is never discarded.
    respond(writer, response).or(closed).await
}

/// Charges a large body to the leader's budget. Until then, the follower's budget bounds it.
async fn reserve(
    adapter: &TideAdapter,
    head: &RequestHead,
    request: &Request,
) -> Option<Reservation> {
    let size = request.body.len();
    if size <= SMALL_BODY_BYTES {
        return Some(Reservation::default());
    }
    let is_authenticated = adapter.preauthenticate(request, Some(&head.forwarded));
    adapter
        .budget
        .bodies(is_authenticated.await)
        .reserve(size)
        .await
}

/// Serves the reads of an upload. The follower sends the body only after the first one, as with `100 Continue`.
async fn feed_upload(
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    demands: &Receiver<UploadDemand>,
    length: u64,
) {
    let mut received = 0;
    while let Ok(demand) = demands.recv().await {
        let chunk = async {
            if received >= length {
                return Ok(Vec::new());
            }
            if received == 0 {
                link::send(writer, &Message::Continue).await?;
            }
            let chunk = receive_data(reader).await?;
            received += chunk.len() as u64;
            Ok(chunk)
        };
        drop(demand.send(chunk.await).await);
    }
}

async fn respond(writer: &mut FrameWriter, response: Response) -> io::Result<()> {
    let headers = response.headers.into_iter();
    let mut head = ResponseHead {
        status: response.status,
        headers: headers.map(|(k, v)| (k.into(), v.into())).collect(),
        is_streamed: false,
    };
    let reservation = response.reservation;
    let send = async |writer: &mut FrameWriter, data: &[u8]| {
        let sent = reservation.transfer(link::send_data(writer, data)).await;
        sent.ok_or(io::ErrorKind::TimedOut)?
    };
    let mut stream: Pin<Box<dyn AsyncRead + Send>> = match response.body {
        Body::Bytes(bytes) if bytes.len() <= BUFFERED_BYTES_MAX => {
            link::feed(writer, &Message::Response(head));
            return send(writer, &bytes).await;
        }
        Body::Bytes(bytes) => Box::pin(Cursor::new(bytes)),
        Body::Stream(stream) => stream,
    };
    head.is_streamed = true;
    link::send(writer, &Message::Response(head)).await?;
    let mut chunk = vec![0; CHUNK_BYTES];
    loop {
        match stream.read(&mut chunk).await? {
            0 => return link::send(writer, &Message::End).await,
            count => send(writer, &chunk[..count]).await?,
        }
        yield_now().await;
    }
}
