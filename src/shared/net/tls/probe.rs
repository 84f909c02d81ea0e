//! Reads the certificate that a server presents.

use super::{ClientTls, Verification, x509};
use aurora_base::clock::Timestamp;
use std::io;
use std::net::{SocketAddr, TcpStream};
use std::ops::Range;

/// Returns the validity period of the certificate for `name`, without verifying it. Has no timeout.
///
/// # Errors
///
/// The connection or the handshake fails.
pub async fn served_validity(address: SocketAddr, name: &str) -> io::Result<Range<Timestamp>> {
    let tls = ClientTls::load(&Verification::Disabled, None).map_err(io::Error::other)?;
    let stream = smol::Async::<TcpStream>::connect(address).await?;
    let stream = tls.connect(stream, name, address.ip()).await?;
    let chain = stream.get_ref().1.peer_certificates().unwrap_or_default();
    let fields = chain
        .first()
        .and_then(|it| x509::parse(it))
        .ok_or(io::ErrorKind::InvalidData)?;
    Ok(Timestamp(fields.not_before.as_millisecond())..Timestamp(fields.not_after.as_millisecond()))
}
