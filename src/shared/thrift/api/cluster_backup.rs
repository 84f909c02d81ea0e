//! Arguments and results of the methods for the cluster's backups to a restic repository.

use super::SecretText;
use crate::describe::thrift_struct;

thrift_struct! {
    /// The arguments of `startClusterBackup`: restic's variables as a JSON object, or none to use the current ones.
    StartClusterBackup {
        1 settings "settings": opt SecretText,
    }

    /// The state of the backups. There is no repository while they are off.
    GetClusterBackupResult {
        1 repository "repository": opt String,
        2 saved_ms "savedMs": opt i64,
        3 checked_ms "checkedMs": opt i64,
        4 failure "failure": opt String,
        5 omitted "omitted": list String,
        // Whether a requested backup has yet to end, and why the last one failed.
        6 is_requested "isRequested": plain bool,
        7 rejection "rejection": opt String,
        // What went wrong after the last backup was saved.
        8 maintenance_failure "maintenanceFailure": opt String,
    }
}
