//! Reads the logs of a task. `start` finds the offset for `--tail` and `--since`, `cursor` reads a log forward across
//! rotations and runs, and `merge` interleaves the logs of a task by their time indexes.
//!
//! The files are behind [`LogFiles`], so that the agent reads its own disk and the scheduler reads a Mesos sandbox.
#![forbid(unsafe_code)]

mod cursor;
mod log;
mod merge;
mod rotation;
mod start;
mod timestamp;

pub use log::{Log, LogFiles, Segment, stream_name};
pub use merge::{Merge, Merged};
pub use rotation::{open_rotated, rotated_name};
