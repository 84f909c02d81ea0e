//! TLS over any connection. `ureq`'s own connector does not accept a custom certificate verifier.

use crate::tls::TlsFailure;
use aurora_base::address::strip_brackets;
use futures_rustls::pki_types::ServerName;
use futures_rustls::rustls::{ClientConfig, ClientConnection, Stream};
use std::fmt;
use std::io::{ErrorKind, Read, Write};
use std::sync::Arc;
use ureq::Error;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

pub(super) struct TlsTransport {
    session: ClientConnection,
    inner: TransportAdapter,
    buffers: LazyBuffers,
}

impl TlsTransport {
    /// Runs the handshake on `connection`.
    pub(super) fn connect(
        config: Arc<ClientConfig>,
        details: &ConnectionDetails<'_>,
        connection: Box<dyn Transport>,
    ) -> Result<Self, Error> {
        let host = details.uri.host().unwrap_or_default();
        let host = ServerName::try_from(strip_brackets(host).to_owned());
        let host = host.map_err(|error| Error::Other(error.into()))?;
        let sizes = details.config;
        let mut new = Self {
            session: ClientConnection::new(config, host)?,
            inner: TransportAdapter::new(connection, details.current_time.clone()),
            buffers: LazyBuffers::new(sizes.input_buffer_size(), sizes.output_buffer_size()),
        };
        new.inner.set_timeout(details.timeout);
        match new
            .session
            .complete_io(&mut new.inner)
            .map_err(TlsFailure::wrap)
        {
            Ok(_) => Ok(new),
            // Not a network failure: a retry would fail as well.
            Err(error) if error.kind() == ErrorKind::InvalidData => Err(Error::Other(error.into())),
            Err(error) => Err(error.into()),
        }
    }
}

impl fmt::Debug for TlsTransport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TlsTransport")
    }
}

impl Transport for TlsTransport {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, amount: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.inner.set_timeout(timeout);
        let mut stream = Stream::new(&mut self.session, &mut self.inner);
        stream
            .write_all(&self.buffers.output()[..amount])
            .map_err(TlsFailure::wrap)?;
        Ok(stream.flush().map_err(TlsFailure::wrap)?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.inner.set_timeout(timeout);
        let mut stream = Stream::new(&mut self.session, &mut self.inner);
        let count = stream
            .read(self.buffers.input_append_buf())
            .map_err(TlsFailure::wrap)?;
        self.buffers.input_appended(count);
        Ok(count > 0)
    }

    fn is_open(&mut self) -> bool {
        self.inner.get_mut().is_open()
    }

    fn is_tls(&self) -> bool {
        true
    }
}
