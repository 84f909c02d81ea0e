//! Bytes between machines: HTTP/1, keys, Noise, frames, and the listener for agents and replicas.
//!
//! Nothing here interprets a request or a frame. [`http1`] is an HTTP server and client, [`tls`] secures its ports,
//! and [`gssapi`] authenticates by Kerberos. [`web`] sends requests to external servers. [`rt`] is the async runtime.
//!
//! A connection between programs of ours goes through these steps:
//!
//! 1. the dialer sends a [`Protocol`]'s preamble in the clear: [`listener`] dispatches by it;
//! 2. both run a Noise handshake with the pre-shared key of that protocol ([`noise`], [`keys`]);
//! 3. frames (`base::frame`: length, CRC-32C, payload) flow inside Noise records ([`frames`]).
//!
//! Input is hostile until the handshake has shown that the other side holds the key. Until then a connection
//! may send 128 bytes, for a few seconds, in one of a bounded number of slots.

pub mod compare;
pub mod frames;
pub mod gssapi;
pub mod http1;
pub mod keys;
pub mod listener;
pub mod network;
pub mod noise;
mod preamble;
pub mod rt;
mod throttle;
pub mod tls;
pub mod token;
pub mod web;

#[cfg(test)]
pub(crate) use preamble::PREAMBLE_BYTES;
pub use preamble::Protocol;
pub use throttle::Throttle;
