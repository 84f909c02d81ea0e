//! HTTP/1.0 and HTTP/1.1, server and client, over any async byte stream.
//!
//! The server reads whole [`Request`]s, except for the body of an [`Upload`], passes them to a [`Handler`] and
//! writes its answers. Every limit is in [`Limits`]:
//! nothing that a peer sends can make the codec hold more than it allows, and every wait has an end.
//!
//! The parsers ([`head`], [`chunked`]) are plain functions over bytes, without input or output.
//! [`serve`] runs the accept loop, one fiber for each connection.
//!
//! It is strict wherever a lenient parser helps an attacker: it refuses bare line feeds, two body lengths,
//! unknown transfer codings, a missing or repeated Host in HTTP/1.1, and CR, LF or NUL in the headers of an
//! answer. It is lenient to old monitors: HTTP/1.0 needs no Host, and an HTTP/1.0 request line with nothing
//! after it is answered, because they send it and then wait.
//!
//! A read is never cancelled half way: bytes go from the stream to the connection's buffer inside one poll, so
//! that nothing is lost when a deadline passes.
//!
//! This module must not know tide, routes, or anything of Aurora.

pub mod chunked;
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

pub use disconnect::{Disconnect, DisconnectWatcher};
pub use encode::{EncodeError, reason};
pub use limits::Limits;
pub use listen::Listeners;
pub use message::{Body, Handler, HandlerOutcome, Headers, Method, Request, Response, Version};
pub use peer::Peer;
pub use server::{Drained, serve};
pub use socket::Socket;
pub use upload::{Upload, UploadDemand};
