//! The scheduler's decisions, without input or output.
//!
//! Nothing here waits, reads a clock or holds a handle to the world: time and randomness are arguments,
//! so that whole histories can be replayed from a seed.
#![forbid(unsafe_code)]

pub mod age;
pub mod cron;
pub mod flapping;
pub mod lifecycle;
pub mod maintenance;
pub mod placement;
pub mod preemption;
pub mod quota;
pub mod sla;
pub mod update;
pub mod usage;
pub mod validate;
