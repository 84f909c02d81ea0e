//! Bugs that the scheduler simulation must find, one for each rule of guarded updates.
//!
//! Unlike those of [`aurora_base::injected_bug`], they exist in every debug build, so that the tests need no second
//! build of the engine. In release builds the compiler removes the injection points.

use std::cell::Cell;

/// A broken rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InjectedBug {
    /// Instances that are down do not count against the batch size.
    IgnoreDownInstances,
    /// Instances that are down wait for their regular turn.
    UpdateInOrder,
    /// A new leader assumes that the tasks of agents that have not connected are up.
    TrustUnseenAgents,
    /// An instance that is done can no longer fail.
    IgnoreLateFailures,
    /// A new leader does not count the failures of instances that are done.
    ForgetLateFailures,
    /// The progress deadline never expires.
    WaitForever,
    /// The progress deadline restarts with each leader.
    RestartDeadline,
    /// New instances start one batch at a time.
    StartInBatches,
    /// A failed update ends before it has replaced the tasks that it stopped.
    AbandonInstances,
    /// The route of a task is dropped when its kill is ordered, even if the agent is unreachable.
    DropRouteEarly,
    /// A replacement that has not taken over keeps running after its update.
    KeepReplacements,
    /// An instance that has a replacement gets another one.
    ReplaceTwice,
    /// A replacement takes over although it is not ready.
    HandOverUnready,
    /// A task stops some time into its turn, although other instances have gone down meanwhile.
    StopAfterOthers,
    /// A task that is lost with its host counts as a failure of its version.
    BlameLostHosts,
    /// Failed requests do not fail an update.
    IgnoreTraffic,
    /// The old task is killed at the switch.
    DropStandby,
    /// An update that takes over from another rolls back to that one's version.
    ForgetWayBack,
    /// A failed deploy overwrites what another command has done to one of its jobs.
    UndoLaterChanges,
    /// A continued deploy forgets its batch job, and rolls back across it.
    UndoAcrossBatch,
    /// A failed deploy mistakes a job without instances for a new job.
    RemoveIdleJobs,
    /// A pin does not record that a task has written its generation.
    ForgetGeneration,
    /// A restore replaces the pins with those of the backup.
    RestoreOldPins,
    /// Data can be moved or forgotten while a task uses it.
    MoveDataInUse,
    /// A clone takes over the pins of a disconnected host with its name.
    CloneIsSuccessor,
    /// The result of a run that counts as lost is discarded.
    DropLateResults,
    /// Placement ignores where a version has failed.
    IgnoreFailedHosts,
    /// A drain stops a service before its replacement has started.
    StopBeforeMove,
}

thread_local! {
    static ACTIVE: Cell<Option<InjectedBug>> = const { Cell::new(None) };
}

impl InjectedBug {
    /// Enables one bug on this thread, or none.
    pub fn set(bug: Option<Self>) {
        ACTIVE.set(bug);
    }

    /// Whether this bug is enabled.
    #[inline]
    pub fn is_on(self) -> bool {
        cfg!(debug_assertions) && ACTIVE.get() == Some(self)
    }
}
