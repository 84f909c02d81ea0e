//! Networking: HTTP/1, keys, Noise, frames, and the listener for agents and replicas.
//!
//! This crate does not interpret requests or frames. [`http1`] is an HTTP server and client, [`tls`] secures its ports,
//! and [`gssapi`] provides Kerberos authentication. [`web`] sends requests to external servers. [`rt`] is the async
//! runtime.
//!
//! A connection between two Aurora processes goes through these steps:
//!
//! 1. the dialer sends a [`Protocol`]'s preamble in the clear, and [`listener`] dispatches on it;
//! 2. both sides run a Noise handshake with the pre-shared key of that protocol ([`noise`], [`keys`]);
//! 3. frames (`base::frame`: length, CRC-32C, payload) flow inside Noise records ([`frames`]).
//!
//! Input is untrusted until the handshake proves that the peer holds the key. Until then a connection is limited to 128
//! bytes, a few seconds, and one of a bounded number of slots.

pub mod frames;
pub mod gssapi;
pub mod host_key;
pub mod http1;
pub mod keyring;
pub mod keys;
pub mod listener;
pub mod machine;
pub mod network;
pub mod noise;
pub mod os;
mod preamble;
pub mod rt;
mod throttle;
mod timeouts;
pub mod tls;
pub mod token;
pub mod web;

#[cfg(test)]
pub(crate) use preamble::PREAMBLE_BYTES;
pub use preamble::Protocol;
pub use throttle::Throttle;
