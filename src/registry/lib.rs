//! Registries of container images: names, logins, and the HTTP API. Agents fetch images from them, and the client asks
//! them what a tag stands for.
#![forbid(unsafe_code)]

mod client;
mod credentials;
mod reference;

pub use client::{Blob, DigestReader, Manifest, Registry, RegistryError};
pub use credentials::Credentials;
pub use reference::{BadName, Reference};
