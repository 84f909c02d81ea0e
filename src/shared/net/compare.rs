//! Checks whether a listening peer holds the same key.

use super::frames::{self, ConnectionError};
use super::keys::SecretKey;
use super::noise::HandshakeError;
use super::preamble::Protocol;
use crate::rt;
use smol::net::TcpStream;
use std::time::Duration;

/// No frame is received, because the connection is closed after the handshake.
const FRAME_BYTES_MAX: usize = 64;

/// Attempts a handshake with the listener at `address`, and returns whether it holds `key`. Returns `None` if it does
/// not respond within `timeout` or does not support `protocol`.
///
/// Works with every version that supports `protocol`, because nothing is sent after the handshake.
pub async fn holds_same_key(
    address: &str,
    protocol: Protocol,
    key: &SecretKey,
    timeout: Duration,
) -> Option<bool> {
    let connecting = rt::timeout(timeout, TcpStream::connect(address));
    let stream = connecting.await.ok()?.ok()?;
    match frames::dial(stream, protocol, key, FRAME_BYTES_MAX, timeout).await {
        Ok(_) => Some(true),
        Err(ConnectionError::Handshake(HandshakeError::WrongKey(_))) => Some(false),
        Err(error) => {
            log::debug!("failed to check the key of {address}: {error}");
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::KeyKind;
    use crate::listener::{ListenLimits, PeerListener};
    use crate::rt::Shutdown;
    use std::net::SocketAddr;

    #[test]
    fn handshake_reveals_whether_listener_holds_key() {
        let key = |byte| SecretKey::from_bytes(KeyKind::Agent, [byte; 32]);
        let timeout = Duration::from_secs(5);
        rt::block_on(async {
            let any = SocketAddr::from(([127, 0, 0, 1], 0));
            let mut listener = PeerListener::bind(any, ListenLimits::default())
                .await
                .unwrap();
            let address = listener.local_addr().unwrap().to_string();
            let (_trigger, shutdown) = Shutdown::new();
            let incoming = listener.route(Protocol::Agent);
            rt::spawn("listener", listener.run(shutdown)).detach();
            let serving = async move {
                while let Ok(incoming) = incoming.recv().await {
                    drop(incoming.handshake(&key(1), FRAME_BYTES_MAX).await);
                }
            };
            rt::spawn("handshakes", serving).detach();
            for (byte, same) in [(1, true), (2, false)] {
                let found = holds_same_key(&address, Protocol::Agent, &key(byte), timeout).await;
                assert_eq!(found, Some(same));
            }
            let gone = std::net::TcpListener::bind(any).unwrap();
            let address = gone.local_addr().unwrap().to_string();
            drop(gone);
            let found = holds_same_key(&address, Protocol::Agent, &key(1), timeout).await;
            assert_eq!(found, None);
        });
    }
}
