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

mod access;
mod api;
mod api_service;
mod backup;
mod bundles;
mod cron;
mod endpoints;
mod extensions;
mod formula;
mod forward;
mod graph;
mod gzip;
mod inspect;
mod metrics;
mod operate;
mod origin;
mod pages;
mod path;
mod probe;
mod process;
mod proxy;
mod relay;
mod routes;
mod series;
#[cfg(test)]
mod share_tests;
mod startup;
mod state;
mod stream;
mod tables;
mod tasks;
mod threads;
mod tide_adapter;
mod vars;

#[cfg(test)]
mod access_tests;
#[cfg(test)]
mod endpoints_tests;
#[cfg(test)]
mod fixture;
#[cfg(test)]
mod proxy_tests;
#[cfg(test)]
mod relay_tests;
#[cfg(test)]
mod routes_tests;

pub use api_service::{ApiCall, ApiService, BoxFuture};
pub use aurora_api::ApiReply;
pub use backup::BackupSource;
pub use forward::ForwardOptions;
pub use proxy::TrustedProxies;
pub use startup::serve_opening;
pub use state::{HttpState, LogLevels, Operator, Source, TaskPeers};
pub use tide_adapter::{handler, serve};
