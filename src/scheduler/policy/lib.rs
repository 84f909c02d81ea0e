//! The scheduler's decision logic, free of I/O.
//!
//! Nothing here blocks, reads a clock or accesses external state. Time and randomness are arguments, so that complete
//! histories can be replayed from a seed.
#![forbid(unsafe_code)]

pub mod age;
pub mod cron;
pub mod flapping;
pub mod lifecycle;
pub mod maintenance;
pub mod placement;
pub mod preemption;
pub mod quota;
pub mod requests;
pub mod sla;
pub mod temporary;
mod timeouts;
pub mod update;
pub mod usage;
pub mod validate;
