//! Health, notifications and metrics.

pub(crate) mod health;
pub(crate) mod inspection;
pub(crate) mod metric_names;
pub(crate) mod metrics;
pub(crate) mod monit;
pub(crate) mod ntfy;
pub(crate) mod statistics;
pub(crate) mod triage;
