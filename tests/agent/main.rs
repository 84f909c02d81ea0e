//! Integration tests with real executors and real processes, both well-behaved and misbehaving.

mod behaviors;
mod crash;
mod executor;
mod fixture;
mod health;
mod host;
mod leaderless;
mod limits;
mod logs;
mod misbehaving;
mod process_start;
mod readiness;
mod recovery;
mod rejected;
mod setup;
mod stop;
