//! Blob downloads that resume after a dropped connection.

use crate::endpoint::Request;
use crate::manifest::digest_of;
use crate::retry::Retry;
use crate::transport::{Response, header};
use crate::{Blob, Registry, RegistryError};
use aurora_base::sha256::Sha256;
use std::io::{self, Read};
use std::time::Duration;
use ureq::BodyReader;
use ureq::http::Method;

/// Reads a blob, up to the size declared in the manifest.
pub struct BlobReader<'r, 'a> {
    registry: &'r mut Registry<'a>,
    blob: &'r Blob,
    body: Option<BodyReader<'static>>,
    offset: u64,
    hash: Sha256,
    /// Retry state since the download last made progress.
    retry: Option<Retry>,
    /// Kept here, because decompressors replace the errors of their source.
    failure: Option<RegistryError>,
}

impl<'r, 'a> BlobReader<'r, 'a> {
    pub(crate) fn new(registry: &'r mut Registry<'a>, blob: &'r Blob) -> Self {
        Self {
            registry,
            blob,
            body: None,
            offset: 0,
            hash: Sha256::default(),
            retry: None,
            failure: None,
        }
    }

    /// Reads the remaining bytes and verifies the digest.
    ///
    /// # Errors
    ///
    /// Fails if the download has failed at any point or the content is corrupt.
    pub fn finish(mut self) -> Result<(), RegistryError> {
        drop(io::copy(&mut self, &mut io::sink()));
        match self.failure {
            Some(failure) => Err(failure),
            None if digest_of(&self.hash) == self.blob.digest => Ok(()),
            None => Err(RegistryError::Digest(self.blob.digest.clone())),
        }
    }

    fn open(&mut self) -> Result<BodyReader<'static>, RegistryError> {
        let (blob, offset) = (self.blob, self.offset);
        let mut request = Request {
            method: Method::GET,
            kind: "blobs",
            version: &blob.digest,
            offset,
        };
        let retry = self.retry.get_or_insert_with(|| self.registry.new_retry());
        let accept = |response, server: &str| seek(response, server, blob, offset);
        match self.registry.request(&request, retry, &accept) {
            Err(RegistryError::Status { status: 416, .. }) => {
                request.offset = 0;
                self.registry.request(&request, retry, &accept)
            }
            result => result,
        }
    }

    fn read_resuming(&mut self, buffer: &mut [u8]) -> Result<usize, RegistryError> {
        loop {
            if (self.registry.is_cancelled)() {
                return Err(RegistryError::Cancelled);
            }
            let mut body = match self.body.take() {
                Some(body) => body,
                None => self.open()?,
            };
            let cause = match body.read(buffer) {
                Ok(0) => "the response was truncated".to_owned(),
                Ok(count) => {
                    (self.body, self.retry) = (Some(body), None);
                    return Ok(count);
                }
                Err(error) => error.to_string(),
            };
            let (offset, total) = (self.offset, self.blob.bytes);
            let error = RegistryError::Connection {
                server: self.registry.server().to_owned(),
                cause: format!("{cause} after {offset} of {total} bytes"),
            };
            log::info!("{}: {error}", self.blob.digest);
            let retry = self.retry.get_or_insert_with(|| self.registry.new_retry());
            if !retry.wait(Duration::ZERO, self.registry.is_cancelled)? {
                return Err(error);
            }
        }
    }
}

/// Positions a response at `offset`. Servers may ignore a range, and send the whole blob.
fn seek(
    response: Response,
    server: &str,
    blob: &Blob,
    offset: u64,
) -> Result<BodyReader<'static>, RegistryError> {
    let start = if response.status() == 206 {
        let range = header(&response, "content-range").and_then(|it| it.strip_prefix("bytes "));
        range.and_then(|it| it.split('-').next()?.parse().ok())
    } else if response
        .body()
        .content_length()
        .is_some_and(|it| it != blob.bytes)
    {
        return Err(RegistryError::Digest(blob.digest.clone()));
    } else {
        Some(0)
    };
    let invalid = || RegistryError::Invalid(format!("{server} returned the wrong range of a blob"));
    let surplus = start
        .and_then(|it| offset.checked_sub(it))
        .ok_or_else(invalid)?;
    let mut body = response.into_body().into_reader();
    let skipped = io::copy(&mut (&mut body).take(surplus), &mut io::sink());
    skipped.map_err(|error| RegistryError::Connection {
        server: server.to_owned(),
        cause: error.to_string(),
    })?;
    Ok(body)
}

impl Read for BlobReader<'_, '_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(failure) = &self.failure {
            return Err(io::Error::other(failure.clone()));
        }
        let wanted = (self.blob.bytes - self.offset).min(buffer.len() as u64) as usize;
        if wanted == 0 {
            return Ok(0);
        }
        match self.read_resuming(&mut buffer[..wanted]) {
            Ok(count) => {
                self.hash.update(&buffer[..count]);
                self.offset += count as u64;
                Ok(count)
            }
            Err(error) => Err(io::Error::other(self.failure.insert(error).clone())),
        }
    }
}
