//! Temporary tasks: those of a build, and that of `aurora run`.

use super::{JobConfiguration, JobKey};
use crate::describe::thrift_struct;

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

    /// The generated job key under which the tasks run.
    TemporaryJobResult {
        1 job "job": opt JobKey,
        // Whether the scheduler knows the argument `awaited` of `startBuild`.
        2 is_awaitable "isAwaitable": opt bool,
    }
}
