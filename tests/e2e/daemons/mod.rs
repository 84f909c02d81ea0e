//! The daemons as operators run them.

pub(crate) mod config_files;
pub(crate) mod first_minutes;
pub(crate) mod operation;
pub(crate) mod processes;
pub(crate) mod remedies;
pub(crate) mod troubleshooting;
