//! Version 1 of the stored format. Its types are frozen, and are only read.
//!
//! Within a record, strings and task configurations are stored once and referenced by index, since most ops of a
//! record repeat them.

mod config;
mod cron;
mod maintenance;
mod pool;
mod record;
mod update;

pub(super) use record::decode;
