//! The life of a host: joining, reports, maintenance and removal.

pub(crate) mod drain_guard;
pub(crate) mod drain_overlap;
pub(crate) mod failing;
pub(crate) mod framework;
pub(crate) mod invitations;
pub(crate) mod keys;
pub(crate) mod lost;
pub(crate) mod maintenance;
pub(crate) mod removal;
pub(crate) mod rename;
pub(crate) mod replaced;
pub(crate) mod reports;
mod restored;
pub(crate) mod strays;
pub(crate) mod unavailable;
