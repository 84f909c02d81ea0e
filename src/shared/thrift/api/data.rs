//! Data directories: the arguments and results of `listData`, `removeData` and `moveData`.

use super::{DataOrigin, JobKey};
use crate::describe::{thrift_enum, thrift_struct};

thrift_enum! {
    /// The state of a data directory.
    DataUsage {
        InUse "IN_USE" = 1,
        Idle "IDLE" = 2,
        Undeclared "UNDECLARED" = 3,
        Removing "REMOVING" = 4,
    }
}

thrift_struct! {
    /// One data directory of an instance.
    DataStatus {
        1 job "job": opt JobKey,
        2 instance "instance": plain i32,
        3 name "name": opt String,
        4 host "host": opt String,
        5 is_host_connected "isHostConnected": plain bool,
        6 usage "usage": opt DataUsage,
        7 removal_error "removalError": opt String,
        8 fault "fault": opt String,
        9 copy "copy": opt DataCopy,
        10 other_copies "otherCopies": list DataCopy,
        11 shared_by "sharedBy": set String,
        12 has_current_copy "hasCurrentCopy": opt bool,
        13 needs_backup "needsBackup": opt bool,
        14 backup_job "backupJob": opt String,
        // When the last good backup began, and what went wrong in the last run.
        15 backup_timestamp_ms "backupTimestampMs": opt i64,
        16 backup_fault "backupFault": opt String,
        // The ID with which the directory's backups are tagged.
        17 identity "identity": opt String,
        // Always true. A client may require it to mark batch jobs as due after a restore, and to undo one.
        18 has_lineage "hasLineage": opt bool,
        // Whether the backup job was changed after the last good backup.
        19 is_backup_changed "isBackupChanged": opt bool,
        // The application that the directory's job belongs to.
        20 application "application": opt String,
        // The application that the job's file named when the job was removed.
        21 former_application "formerApplication": opt String,
        // The backup from which the directory was restored.
        22 origin "origin": opt DataOrigin,
        // Always true. A client may require it to start backups as a round, and to copy an idle directory.
        23 has_rounds "hasRounds": opt bool,
        // Whether the last backup read an SQLite database like any other file, without a consistent copy.
        24 has_unsafe_sqlite "hasUnsafeSqlite": opt bool,
    }

    /// A copy of a data directory on a connected host.
    DataCopy {
        1 host "host": opt String,
        2 path "path": opt String,
        3 size_bytes "sizeBytes": opt i64,
        4 generation "generation": plain i64,
        5 changed_ms "changedMs": opt i64,
        6 is_replaced "isReplaced": opt bool,
    }

    /// The arguments of `listData`. Without any, it lists all directories.
    ListData {
        1 job "job": opt JobKey,
        2 hosts "hosts": set String,
    }

    /// Data directories, ordered by job, instance and name.
    ListDataResult {
        1 directories "directories": list DataStatus,
    }

    /// The arguments of `removeData`. An empty set selects all.
    RemoveData {
        1 job "job": opt JobKey,
        2 instances "instances": set i32,
        3 names "names": set String,
        4 forget "forget": plain bool,
    }

    /// The arguments of `moveData`.
    MoveData {
        1 job "job": opt JobKey,
        2 instance "instance": plain i32,
        3 host "host": opt String,
        4 accept "accept": opt bool,
        // Whether to return the task that copies the data, instead of waiting for it.
        5 follows_task "followsTask": opt bool,
    }
}
