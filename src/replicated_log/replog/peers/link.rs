//! A peer connection: forwards received messages to the core, sends queued ones, and closes on inactivity.

use super::network::{Inner, PeerEvent};
use super::pace::Pacer;
use super::queue::Queue;
use crate::timeouts;
use crate::wire::{Frame, Hello, Rejection};
use async_channel::Sender;
use aurora_base::clock;
use aurora_net::frames::{Connection, FrameReader, FrameWriter, Hangup};
use aurora_net::rt;
use aurora_paxos::Body;
use futures_lite::FutureExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

/// Number of keepalive intervals without received data before a connection is closed.
const SILENT_INTERVALS: u32 = 10;

/// A connection that both sides have admitted.
#[derive(Debug)]
pub(super) struct Established {
    /// Distinguishes successive connections to the same replica.
    pub(super) number: u64,
    /// The peer's `Hello`.
    pub(super) hello: Arc<Hello>,
    pub(super) queue: Arc<Queue>,
    /// Dropped when the connection closes.
    pub(super) _ended: Sender<()>,
}

/// The counters used to detect an inactive connection.
struct ActivityCounters {
    /// Bytes received.
    bytes: Arc<AtomicU64>,
    /// Whether the reader is blocked on the core and therefore not reading.
    is_waiting: Arc<AtomicBool>,
    seen: u64,
    silent: u32,
}

/// Runs a connection until it closes, and returns the reason.
pub(super) async fn run(
    inner: &Arc<Inner>,
    connection: Connection,
    established: &Established,
) -> String {
    inner.update_peer(established, |it| it.ip = connection.peer_ip());
    let Connection {
        reader,
        writer,
        hangup,
    } = connection;
    let mut reader = reader.map_stream(|stream| inner.worker.watch(stream));
    let activity = ActivityCounters {
        bytes: reader.received(),
        is_waiting: Arc::default(),
        seen: 0,
        silent: 0,
    };
    let is_waiting = Arc::clone(&activity.is_waiting);
    let sender = LinkWriter {
        inner: Arc::clone(inner),
        queue: Arc::clone(&established.queue),
        version: None,
        activity,
    };
    let sending = sender.run(writer, hangup.clone());
    let sending = inner.worker.spawn("replica sender", sending);
    let reason = receive_all(inner, established, &mut reader, &is_waiting).await;
    hangup.hang_up();
    match sending.cancel().await.flatten() {
        Some(silence) => silence,
        None => reason,
    }
}

async fn receive_all(
    inner: &Arc<Inner>,
    established: &Established,
    reader: &mut FrameReader<rt::Watched>,
    is_waiting: &AtomicBool,
) -> String {
    loop {
        let frame = match reader.receive_with(Frame::decode).await {
            Ok(frame) => frame,
            Err(error) => return error.to_string(),
        };
        is_waiting.store(true, Ordering::Relaxed);
        let is_taken = match frame {
            Ok(Frame::Message(message)) if message.from.id != established.hello.member.id => {
                return format!("the peer sent a message as replica {}", message.from.id);
            }
            Ok(Frame::Message(message)) => match &message.body {
                Body::Learn { .. } | Body::Write { .. } => {
                    inner.entries.send(message).await.is_ok()
                }
                _ => inner.events.send(PeerEvent::Message(message)).await.is_ok(),
            },
            Ok(Frame::Pulse(pulse)) => {
                inner.note(established, pulse);
                true
            }
            Ok(Frame::Hello(hello)) => {
                let hello = Arc::new(hello);
                if !inner.renew(established, &hello) {
                    return "the peer sent an inconsistent hello".to_owned();
                }
                inner.events.send(PeerEvent::Hello).await.is_ok()
            }
            Ok(Frame::Profile(profile)) => {
                let profile = Arc::new(profile);
                inner.update_peer(established, |it| it.profile = Some(Arc::clone(&profile)));
                inner.events.send(PeerEvent::Profile(profile)).await.is_ok()
            }
            Ok(Frame::HostKey(key)) => {
                inner.update_peer(established, |it| it.host_key = Some(key));
                true
            }
            Ok(Frame::Settings(settings)) => {
                inner.update_peer(established, |it| it.settings = Some(settings));
                true
            }
            Ok(Frame::Claim(claim)) => {
                inner.report_foreign(claim).await;
                return "the peer belongs to another cluster".to_owned();
            }
            Ok(Frame::Rejected(rejection)) => {
                report_rejection(inner, &established.hello.address, rejection).await;
                return "the peer rejected the connection".to_owned();
            }
            Err(error) => return error.to_string(),
        };
        is_waiting.store(false, Ordering::Relaxed);
        if !is_taken {
            return "the log is closed".to_owned();
        }
    }
}

/// Reports that a peer has rejected this replica.
pub(super) async fn report_rejection(inner: &Arc<Inner>, address: &Arc<str>, rejection: Rejection) {
    let event = PeerEvent::Rejected {
        address: Arc::clone(address),
        rejection,
    };
    if inner.events.send(event).await.is_err() {
        log::debug!("the log is closed");
    }
}

struct LinkWriter {
    inner: Arc<Inner>,
    queue: Arc<Queue>,
    /// Version of the last `Hello` sent. The one from the handshake may already be stale.
    version: Option<u64>,
    activity: ActivityCounters,
}

impl LinkWriter {
    /// Queues this replica's description.
    fn describe(&self, writer: &mut FrameWriter) {
        writer.feed(&Frame::Hello(self.inner.hello()).encode());
        if let Some(key) = &self.inner.keyring.host {
            writer.feed(&Frame::HostKey(key.public()).encode());
        }
        if let Some(settings) = self.inner.settings() {
            writer.feed(&Frame::Settings(settings).encode());
        }
        writer.feed(&Frame::Profile(self.inner.profile()).encode());
    }

    /// Sends queued messages. Returns the reason for closing the connection, or `None` if the log has closed.
    async fn run(mut self, mut writer: FrameWriter, hangup: Hangup) -> Option<String> {
        let mut sequence = 0;
        let mut pacer = Pacer::default();
        let mut due = clock::now();
        let mut alarm = rt::Alarm::default();
        loop {
            let (batch, has_drained) = self.queue.take();
            if has_drained
                && self
                    .inner
                    .events
                    .send(PeerEvent::CapacityAvailable)
                    .await
                    .is_err()
            {
                return None;
            }
            // ORDER: reading the keepalive after the messages ensures that it covers every write they depend on.
            let (pulse, version) = self.inner.pulse();
            let now = clock::now();
            let batch = pacer.pass(now, batch);
            if now >= due && self.activity.is_silent() {
                hangup.hang_up();
                return Some("no data received for a second".to_owned());
            }
            if self.version.replace(version) != Some(version) {
                self.describe(&mut writer);
            } else if now >= due || (!batch.is_empty() && sequence != pulse.sequence) {
                writer.feed(&Frame::Pulse(pulse).encode());
            }
            if now >= due {
                due = now + timeouts::KEEPALIVE_INTERVAL;
            }
            for message in batch {
                let frame = Frame::Message(message);
                writer.feed_with(|out| frame.encode_into(out));
            }
            if writer.buffered() == 0 {
                self.queue
                    .wait()
                    .or(alarm.until(due.min(pacer.deadline())))
                    .await;
                continue;
            }
            sequence = pulse.sequence;
            match rt::timeout(timeouts::PEER_WRITE, writer.flush()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    hangup.hang_up();
                    return Some(error.to_string());
                }
                Err(late) => {
                    hangup.hang_up();
                    return Some(format!("write to the peer {late}"));
                }
            }
        }
    }
}

impl ActivityCounters {
    /// Counts an interval. Returns whether the inactivity limit is exceeded.
    ///
    /// Intervals are counted rather than measured, so that a process that was suspended first reads the data that
    /// arrived in the meantime.
    fn is_silent(&mut self) -> bool {
        let bytes = self.bytes.load(Ordering::Relaxed);
        if bytes != self.seen || self.is_waiting.load(Ordering::Relaxed) {
            self.seen = bytes;
            self.silent = 0;
        } else {
            self.silent += 1;
        }
        self.silent > SILENT_INTERVALS
    }
}
