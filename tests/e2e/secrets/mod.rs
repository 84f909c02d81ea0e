//! Secrets reach their tasks, and nothing else.

pub(crate) mod delivery;
pub(crate) mod leaks;
pub(crate) mod masking;
