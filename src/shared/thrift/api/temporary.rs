//! Temporary tasks: those of a build, and that of `aurora run`.

use super::{JobConfiguration, JobKey};
use crate::describe::{thrift_enum, thrift_struct};

thrift_enum! {
    /// What a task does with the new directories of a restore.
    RestoreStep {
        Run "RUN" = 1,
        Serve "SERVE" = 2,
        Install "INSTALL" = 3,
    }
}

thrift_struct! {
    /// The arguments of `startBuild`.
    StartBuild {
        1 description "description": opt JobConfiguration,
        // Starts nothing, but tells that the caller still waits for this build. It ends once such calls stop.
        2 awaited "awaited": opt JobKey,
    }

    /// The arguments of `startRun`.
    StartRun {
        1 job "job": opt JobKey,
        2 instance "instance": opt i32,
    }

    /// The arguments of `startRestore`, which starts one task of a restore.
    StartRestore {
        // The owner of the data, or its backup job.
        1 job "job": opt JobKey,
        2 instance "instance": plain i32,
        // Instead of the job's current version.
        3 description "description": opt JobConfiguration,
        4 host "host": opt String,
        5 id "id": plain i64,
        6 step "step": opt RestoreStep,
        // All directories of the restore, and those that are complete.
        7 names "names": set String,
        8 filled "filled": set String,
        9 origins "origins": list DataOrigin,
        // A directory that a restore or a move has replaced, and that is now reinstalled as the filled directory.
        10 returning "returning": opt String,
        // A backup job uses the value of its secret that was deployed, instead of the latest value.
        11 keeps_secret "keepsSecret": plain bool,
        // An idle instance of another job of the environment, whose directories are copied to be installed.
        12 source_job "sourceJob": opt String,
        13 source_instance "sourceInstance": opt i32,
    }

    /// The backup that has filled a directory.
    DataOrigin {
        1 name "name": opt String,
        // The identity of the directory that was backed up, or 0.
        2 identity "identity": plain i64,
        3 time_ms "timeMs": plain i64,
    }

    /// The generated job key under which the tasks run.
    TemporaryJobResult {
        1 job "job": opt JobKey,
        // Whether the scheduler knows the argument `awaited` of `startBuild`.
        2 is_awaitable "isAwaitable": opt bool,
    }
}
