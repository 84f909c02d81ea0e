//! A client for container image registries, following the OCI distribution specification. Agents use it to pull images,
//! and the client to resolve tags. All calls are blocking.
//!
//! [`Registry`] retries and falls back from mirrors to the image's own registry. Each of those servers is an
//! `endpoint`, which follows redirects and authenticates. Everything but a tag is verified against its digest.
#![forbid(unsafe_code)]

mod blob;
mod challenge;
mod client;
mod credentials;
mod endpoint;
mod error;
mod helper;
mod manifest;
mod options;
mod platform;
mod reference;
mod retry;
mod timeouts;
mod transport;

pub use blob::BlobReader;
pub use client::{CredentialLookup, Registry};
pub use credentials::{CredentialError, CredentialSource, Credentials};
pub use error::{RegistryError, Remedy};
pub use manifest::{Blob, Manifest};
pub use options::{InvalidOption, RegistryOptions};
pub use reference::{ParseReferenceError, Reference};
