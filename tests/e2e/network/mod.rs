//! Exposed ports and service discovery.

pub(crate) mod closed_ports;
pub(crate) mod discovery;
pub(crate) mod domains;
pub(crate) mod expose;
pub(crate) mod kept_ports;
pub(crate) mod readiness;
pub(crate) mod remote_clients;
