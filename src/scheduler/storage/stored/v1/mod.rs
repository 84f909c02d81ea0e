//! Version 1 of the stored format. Its types are frozen. It is written as long as the log is at feature level 1, so
//! that an upgrade can be rolled back.
//!
//! Within a record, strings and task configurations are written once and referenced by index, since most ops of a
//! record repeat them.

mod config;
mod cron;
mod maintenance;
mod pool;
mod record;
mod update;

pub(super) use record::{decode, encode};
