//! Values that the adapter and the routes exchange through tide's extensions.

use super::state::Shared;
use aurora_net::http1;
use std::sync::Arc;
use tide::Request;

/// The request as parsed by the codec, stored in the extensions of tide's request.
pub type Incoming = Arc<http1::Request>;

/// Response extension that closes the connection without sending a response.
#[derive(Clone, Copy, Debug)]
pub struct CloseConnection;

/// Response extension that says whether the request may run again, if its HTTP method does not show that.
#[derive(Clone, Copy, Debug)]
pub struct Repeatable(pub bool);

/// Returns the request as parsed by the codec.
///
/// # Panics
///
/// If the request did not come through the adapter.
pub fn incoming(request: &Request<Shared>) -> Incoming {
    Arc::clone(
        request
            .ext::<Incoming>()
            .expect("every request passes through the adapter"),
    )
}
