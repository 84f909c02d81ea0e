//! A connection that carries bundles.

use super::error::BundleError;
use super::store::{Reader, Writer};
use aurora_net::Protocol;
use aurora_net::frames::{self, Connection};
use aurora_net::keys::SecretKey;
use aurora_net::rt;
use aurora_protocol::bundles::{
    FRAME_TIMEOUT, MESSAGE_BYTES_MAX, Request, Response, decode, encode,
};
use smol::net::TcpStream;
use std::io;
use std::time::Duration;

use crate::timeouts;

async fn within<T, E>(limit: Duration, work: impl Future<Output = Result<T, E>>) -> io::Result<T>
where
    E: std::error::Error + Send + Sync + 'static,
{
    let done = rt::timeout(limit, work).await.map_err(io::Error::other)?;
    done.map_err(io::Error::other)
}

/// Converts an unexpected response into an error.
pub(super) fn rejection(response: Response) -> BundleError {
    match response {
        Response::Missing => BundleError::Missing,
        Response::Failed(reason) => BundleError::Unavailable(reason),
        other => BundleError::Unavailable(format!("unexpected response {other:?}")),
    }
}

pub(super) struct Link(pub(super) Connection);

impl Link {
    /// Connects to another scheduler.
    pub(super) async fn dial(address: &str, key: Option<&SecretKey>) -> io::Result<Self> {
        let key = key.ok_or_else(|| io::Error::other("this scheduler has no replica key"))?;
        let stream = within(timeouts::BUNDLE_CONNECT, TcpStream::connect(address)).await?;
        let protocol = Protocol::ReplicaFiles;
        let dialed = frames::dial(
            stream,
            protocol,
            key,
            MESSAGE_BYTES_MAX,
            timeouts::BUNDLE_CONNECT,
        );
        dialed.await.map(Self).map_err(io::Error::other)
    }

    pub(super) async fn send(&mut self, frame: &[u8]) -> io::Result<()> {
        within(timeouts::BUNDLE_DRAIN, self.0.writer.send(frame)).await
    }

    pub(super) async fn call(&mut self, request: &Request) -> io::Result<Response> {
        self.send(&encode(request)).await?;
        decode(&within(FRAME_TIMEOUT, self.0.reader.receive()).await?)
    }

    /// Reads the response that follows sent content.
    pub(super) async fn acknowledgement(&mut self) -> io::Result<Response> {
        decode(&within(timeouts::BUNDLE_DRAIN, self.0.reader.receive()).await?)
    }

    pub(super) async fn request(&mut self) -> io::Result<Request> {
        decode(&within(timeouts::BUNDLE_DRAIN, self.0.reader.receive()).await?)
    }

    pub(super) async fn respond(&mut self, response: &Response) -> io::Result<()> {
        self.send(&encode(response)).await
    }

    pub(super) async fn send_content(&mut self, mut reader: Reader) -> Result<(), BundleError> {
        loop {
            let chunk;
            (chunk, reader) = rt::unblock(move || (reader.next_chunk(), reader)).await;
            match chunk? {
                Some(chunk) => self.send(&chunk).await?,
                None => return Ok(()),
            }
        }
    }

    pub(super) async fn receive_content(&mut self, mut writer: Writer) -> Result<(), BundleError> {
        while writer.remaining > 0 {
            let chunk = within(FRAME_TIMEOUT, self.0.reader.receive()).await?;
            writer = append(writer, chunk).await?;
        }
        rt::unblock(move || writer.commit()).await
    }
}

pub(super) async fn append(mut writer: Writer, chunk: Vec<u8>) -> Result<Writer, BundleError> {
    rt::unblock(move || writer.append(&chunk).map(|()| writer)).await
}
