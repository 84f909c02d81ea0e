//! Reaches a scheduler: addresses, credentials, tunnels, HTTP and retries.

pub(crate) mod auth;
pub mod http;
pub(crate) mod learned;
pub(crate) mod listeners;
pub(crate) mod local;
pub(crate) mod netrc;
pub mod scheduler;
pub(crate) mod ssh_options;
pub(crate) mod tunnel;
pub(crate) mod zookeeper;
