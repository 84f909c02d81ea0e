//! Compares a job file with the cluster, and decides what has to change. Commands print and apply the result.

pub(crate) mod application;
pub(crate) mod changes;
pub(crate) mod cron_job;
pub(crate) mod current;
pub(crate) mod data;
pub(crate) mod fit;
pub(crate) mod image_users;
pub(crate) mod load;
pub(crate) mod network;
pub(crate) mod new_defaults;
pub(crate) mod notes;
pub(crate) mod overlap;
pub(crate) mod pin;
pub(crate) mod render;
pub(crate) mod request;
pub(crate) mod revert;
pub(crate) mod saved;
pub(crate) mod secrets;
pub(crate) mod sequence;
pub(crate) mod settings;
pub(crate) mod step;
pub(crate) mod support;
pub(crate) mod updates;
pub(crate) mod uploads;
