//! The base of all other modules: time, randomness, framing, backoff, units.
//!
//! Nothing here belongs to the domain or starts anything. Only [`advice`], [`config_file`], [`durable`] and
//! [`proc_stat`] open files, and only [`address`] resolves names.
//! The operating system's clock and entropy are read in [`clock`] and [`rng`] and nowhere else, so every decision
//! of the layers above can be replayed from a seed and a list of instants.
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
pub mod injected_bug;
pub mod missing;
pub mod percent;
pub mod proc_stat;
pub mod record_io;
pub mod rng;
pub mod secret;
pub mod stats;
pub mod sync;
pub mod tagged;
pub mod template;
pub mod terminal;
pub mod units;
pub mod version;
