//! The settings and results of the cluster's backups to a restic repository.

use crate::Op;
use crate::secrets::StoredSecret;
use aurora_base::tagged_struct;
use aurora_model::BackupRecord;
use std::sync::Arc;
use std::time::Duration;

/// Settings are restic's variables as a JSON object. They are encrypted like secrets, but no job can refer to them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterBackup {
    /// A random number that marks this cluster's snapshots, also after a restore. Zero before the first setup.
    pub series: u64,
    /// `None` while backups are off.
    pub settings: Option<Arc<StoredSecret>>,
    /// The settings of a requested backup. They replace the others only if it succeeds.
    pub requested: Option<Arc<StoredSecret>>,
    /// Whether that request may create the repository.
    pub is_setup: bool,
    /// Why the last request failed.
    pub rejection: Option<String>,
    pub record: BackupRecord,
    /// The full message for the fault in `record`, or else for its maintenance fault.
    pub failure: Option<String>,
    /// The configuration that the last backup lacks, each with the cause.
    pub omitted: Vec<String>,
    /// The host of another cluster that has recently written to the repository.
    pub other_writer: Option<String>,
}

impl ClusterBackup {
    /// The interval between backups while nothing changes.
    pub const INTERVAL: Duration = Duration::from_secs(3_600);

    /// Returns the operation that stores this state, unless no setup was ever attempted.
    pub fn to_op(self: &Arc<Self>) -> Option<Op> {
        (self.series != 0).then(|| Op::SetClusterBackup(Arc::clone(self)))
    }
}

tagged_struct! {
    ClusterBackup optional {
        0 series, 1 settings, 2 requested, 3 rejection, 4 record, 5 failure, 6 omitted, 7 is_setup,
        8 other_writer since 8,
    }
}
