//! Utilities shared by all other crates: time, randomness, framing, backoff, units.
//!
//! Nothing here is domain-specific or spawns threads or processes. Only [`advice`], [`config_file`], [`durable`] and
//! [`kernel_file`] open files, and only [`address`] resolves names. The system clock and entropy source are read only
//! in [`clock`] and [`rng`], so every decision in higher layers can be replayed from a seed and a list of instants.
#![forbid(unsafe_code)]

pub mod address;
pub mod advice;
pub mod argv;
pub mod backoff;
pub mod base64;
pub mod clock;
pub mod config_file;
pub mod durable;
pub mod format;
pub mod frame;
pub mod http_body;
pub mod init_script;
pub mod injected_bug;
pub mod kernel_file;
pub mod missing;
pub mod percent;
pub mod proc_stat;
pub mod record_io;
pub mod rng;
pub mod secret;
pub mod sha256;
pub mod share;
pub mod stats;
pub mod sync;
pub mod tagged;
pub mod template;
pub mod terminal;
pub mod units;
pub mod version;
