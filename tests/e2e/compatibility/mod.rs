//! Earlier releases, and upstream's clients and servers.

pub(crate) mod interfaces;
pub(crate) mod mixed_versions;
pub(crate) mod old_clients;
pub(crate) mod responses;
pub(crate) mod upgrade;
pub(crate) mod upstream;
pub(crate) mod wire;
pub(crate) mod zookeeper;
pub(crate) mod zookeeper_setup;
