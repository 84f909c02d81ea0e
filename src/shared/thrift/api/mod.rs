//! The structs, unions and enums of the scheduler API, with Aurora's names and field IDs.
//!
//! Rust names follow Rust conventions; an enum's `name()` and plain JSON use the IDL names.

mod application;
mod cluster_backup;
mod data;
mod enums;
mod findings;
mod hosts;
mod invitation;
mod job;
mod problems;
mod response;
mod runtime;
mod secret;
mod settings;
mod task;
mod temporary;
mod update;
mod versions;

pub use application::*;
pub use cluster_backup::*;
pub use data::*;
pub use enums::*;
pub use findings::*;
pub use hosts::*;
pub use invitation::*;
pub use job::*;
pub use problems::*;
pub use response::*;
pub use runtime::*;
pub use secret::*;
pub use settings::*;
pub use task::*;
pub use temporary::*;
pub use update::*;
pub use versions::*;
