//! Adding, removing and losing hosts.

pub(crate) mod cluster_backup;
pub(crate) mod commands;
mod drains;
pub(crate) mod host_config;
pub(crate) mod host_faults;
pub(crate) mod host_keys;
pub(crate) mod join;
pub(crate) mod keys;
pub(crate) mod late_results;
mod leaderless;
pub(crate) mod links;
pub(crate) mod maintenance;
pub(crate) mod other_releases;
pub(crate) mod outage;
pub(crate) mod rename;
pub(crate) mod settings;
pub(crate) mod shutdown;
pub(crate) mod spread;
