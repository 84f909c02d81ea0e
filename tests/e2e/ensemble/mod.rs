//! Several schedulers: failover, membership and backups.

pub(crate) mod backup;
pub(crate) mod chaos;
pub(crate) mod failover;
pub(crate) mod forward;
pub(crate) mod full_disk;
pub(crate) mod growth;
pub(crate) mod membership;
pub(crate) mod off_host_backups;
pub(crate) mod partitions;
pub(crate) mod stand_down;
