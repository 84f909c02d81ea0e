//! Requests through a forwarding proxy: the request line has an absolute URL, and a header carries the proxy
//! credentials.

use ureq::Error;
use ureq::unversioned::transport::{Buffers, NextTimeout, Transport};

/// A connection to a proxy that carries one plain HTTP request.
#[derive(Debug)]
pub(super) struct Forward {
    inner: Box<dyn Transport>,
    /// Inserted into the request head when it is sent.
    addition: Option<ProxyFields>,
}

pub(super) struct ProxyFields {
    /// `http://host:port`, for the request line.
    pub(super) server: String,
    /// A complete header line, or an empty string.
    pub(super) authorization: String,
}

impl std::fmt::Debug for ProxyFields {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.server)
    }
}

impl Forward {
    pub(super) fn new(inner: Box<dyn Transport>, addition: ProxyFields) -> Self {
        Self {
            inner,
            addition: Some(addition),
        }
    }
}

impl ProxyFields {
    /// Inserts the fields into the first bytes of a request, which must contain its request line.
    fn insert_into(&self, head: &[u8]) -> Option<Vec<u8>> {
        let target = head.iter().position(|byte| *byte == b' ')? + 1;
        let next = head.windows(2).position(|it| it == b"\r\n")? + 2;
        let parts = [
            &head[..target],
            self.server.as_bytes(),
            head.get(target..next)?,
            self.authorization.as_bytes(),
            &head[next..],
        ];
        Some(parts.concat())
    }
}

impl Transport for Forward {
    fn buffers(&mut self) -> &mut dyn Buffers {
        self.inner.buffers()
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        let Some(addition) = self.addition.take() else {
            return self.inner.transmit_output(amount, timeout);
        };
        let head = addition.insert_into(&self.inner.buffers().output()[..amount]);
        let head = head.ok_or(Error::ConnectionFailed)?;
        // The head has grown and may no longer fit in the buffer.
        let mut rest = head.as_slice();
        while !rest.is_empty() {
            let buffer = self.inner.buffers().output();
            let (now, later) = rest.split_at(rest.len().min(buffer.len()));
            buffer[..now.len()].copy_from_slice(now);
            self.inner.transmit_output(now.len(), timeout)?;
            rest = later;
        }
        Ok(())
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.inner.await_input(timeout)
    }

    fn is_open(&mut self) -> bool {
        self.inner.is_open()
    }
}
