//! Tasks in images, with and without an engine.

pub(crate) mod confinement;
pub(crate) mod containers;
pub(crate) mod docker_engine;
pub(crate) mod image_jobs;
pub(crate) mod isolation;
pub(crate) mod outbound;
pub(crate) mod private_network;
pub(crate) mod pulls;
pub(crate) mod registry_proxy;
