//! The parts of a running scheduler that its servers and background fibers share.

use super::cluster_source::LogCluster;
use super::settings::LiveSettings;
use aurora_access::Access;
use aurora_driver::embedded::EmbeddedDriver;
use aurora_net::rt::Shutdown;
use aurora_replog::LogHandle;
use aurora_scheduler::bundles::Bundles;
use aurora_scheduler::{Backups, Handle};
use std::sync::Arc;

#[derive(Clone)]
pub(super) struct Services {
    pub scheduler: Handle,
    pub log: LogHandle,
    pub access: Arc<Access>,
    /// The driver for Aurora's own agents. Unused on Mesos.
    pub agents: EmbeddedDriver,
    pub backups: Backups,
    pub bundles: Bundles,
    pub cluster: Arc<LogCluster>,
    pub settings: Arc<LiveSettings>,
    pub shutdown: Shutdown,
}
