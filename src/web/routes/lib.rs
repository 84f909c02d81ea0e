//! The scheduler's HTTP interface: API, health checks, metrics, JSON endpoints and web UI.
//!
//! [`serve`] runs the routes on the `net::http1` codec. tide only routes: it receives fully read requests, returns
//! responses, and never touches a socket.
//!
//! All data comes from the committed tables and the published view ([`Source`]). No page waits for the engine, and
//! pages are rendered off the reactor thread.
//!
//! This crate contains no scheduling logic: it displays state and passes requests to `api`.
#![forbid(unsafe_code)]

mod api;
mod backup;
mod bundles;
mod cron;
mod endpoints;
mod forward;
mod gzip;
mod inspect;
mod metrics;
mod operate;
mod probe;
mod routes;
mod server_errors;
#[cfg(test)]
mod share_tests;
mod startup;
mod tables;
mod threads;
mod tide_adapter;
mod timeouts;
mod vars;

#[cfg(test)]
mod access_tests;
#[cfg(test)]
mod endpoints_tests;
#[cfg(test)]
mod fixture;
#[cfg(test)]
mod pages_tests;
#[cfg(test)]
mod proxy_tests;
#[cfg(test)]
mod relay_tests;
#[cfg(test)]
mod routes_tests;

pub use aurora_api::ApiReply;
pub use aurora_middleware::api_service::{ApiCall, ApiService, BoxFuture};
pub use aurora_middleware::proxy::TrustedProxies;
pub use aurora_middleware::state::{
    BackupSource, ForwardOptions, HttpState, LogLevels, Operator, Source, TaskPeers,
};
pub use startup::serve_opening;
pub use tide_adapter::{handler, serve};
