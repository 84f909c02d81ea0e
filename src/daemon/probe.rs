//! Health check of a local daemon.

use crate::daemon::timeouts;
use aurora_net::http1::client::{self, ClientLimits};
use aurora_net::rt;
use std::net::SocketAddr;

/// Returns the status of a GET request, or `None` if there is no response.
pub(crate) fn status(port: u16, path: &str) -> Option<u16> {
    let limits = ClientLimits {
        connect_timeout: timeouts::LOCAL_PROBE,
        write_timeout: timeouts::LOCAL_PROBE,
        head_timeout: timeouts::LOCAL_PROBE,
        body_timeout: timeouts::LOCAL_PROBE,
        ..ClientLimits::default()
    };
    let address = SocketAddr::from(([127, 0, 0, 1], port));
    rt::block_on(client::get(address, path, limits))
        .ok()
        .map(|response| response.status)
}
