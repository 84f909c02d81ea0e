//! An HTTP/1.0 and HTTP/1.1 server and client over any async byte stream.
//!
//! The server reads complete [`Request`]s, except for the body of an [`Upload`], passes them to a [`Handler`] and
//! writes its responses. All limits are in [`Limits`]: no input from a peer can make the codec exceed them, and every
//! wait has a timeout.
//!
//! The parsers ([`head`], [`aurora_base::http_body`]) perform no I/O. [`serve`] runs the accept loop, with one fiber
//! per connection.
//!
//! The codec is strict wherever leniency would help an attacker: it rejects bare line feeds, conflicting body lengths,
//! unknown transfer codings, a missing or repeated Host in HTTP/1.1, and CR, LF or NUL in response headers. It is
//! lenient toward old monitors: HTTP/1.0 needs no Host, and a bare HTTP/1.0 request line gets a response, because they
//! send nothing else.
//!
//! Reads are cancel-safe: bytes move from the stream to the connection's buffer within one poll, so nothing is lost
//! when a deadline passes.
//!
//! This module must not depend on tide, routes or anything specific to Aurora.

mod budget;
pub mod client;
mod connection;
mod date;
mod disconnect;
mod encode;
mod head;
mod limits;
mod listen;
mod message;
mod peer;
mod server;
mod slots;
mod socket;
mod upload;
mod wire;

#[cfg(test)]
mod connection_tests;
#[cfg(test)]
mod head_tests;
#[cfg(test)]
mod listen_tests;
#[cfg(test)]
mod pipe;
#[cfg(test)]
mod server_tests;

pub use budget::{Budget, PIECE_BYTES, Pool, Reservation, SMALL_BODY_BYTES};
pub use disconnect::{Disconnect, DisconnectWatcher};
pub use encode::{EncodeError, reason};
pub use limits::Limits;
pub use listen::Listeners;
pub use message::{Body, Handler, HandlerOutcome, Headers, Method, Request, Response, Version};
pub use peer::Peer;
pub use server::{Drained, serve, serve_stream};
pub use socket::Socket;
pub use upload::{Upload, UploadDemand};
