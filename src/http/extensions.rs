//! What the adapter and the routes pass to each other in tide's extensions.

use super::state::Shared;
use aurora_net::http1;
use std::sync::Arc;
use tide::Request;

/// The request as the codec read it. Endpoints find it in the extensions of tide's request.
pub(super) type Incoming = Arc<http1::Request>;

/// An extension of a response: close the connection without sending anything.
#[derive(Clone, Copy, Debug)]
pub(super) struct CloseConnection;

/// The request that the codec read.
///
/// # Panics
///
/// If the request did not come through the adapter.
pub(super) fn incoming(request: &Request<Shared>) -> Incoming {
    Arc::clone(
        request
            .ext::<Incoming>()
            .expect("every request comes through the adapter"),
    )
}
