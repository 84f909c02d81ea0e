//! End-to-end tests of the real binaries, with real files, ports and signals.
#![expect(
    clippy::print_stdout,
    clippy::unwrap_used,
    reason = "process tests print skips and panic on errors"
)]

mod compatibility;
mod daemons;
mod deploy;
mod ensemble;
mod files;
mod hosts;
mod images;
mod manual;
mod monitoring;
mod network;
mod secrets;
mod security;
mod tasks;
