//! What all routes of the scheduler's HTTP port share: their state, the caller and its permissions, paths, responses,
//! and calls to tasks. `pages` renders with this crate, and `routes` has the router and the machine-readable routes.
#![forbid(unsafe_code)]

pub mod access;
pub mod api_service;
pub mod excerpts;
pub mod extensions;
pub mod formula;
mod origin;
pub mod path;
pub mod process;
pub mod proxy;
pub mod response;
pub mod series;
pub mod state;
pub mod stream;
pub mod tasks;
mod timeouts;
