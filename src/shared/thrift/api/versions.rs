//! Job versions and the status summary of jobs.

use super::*;
use crate::describe::{thrift_enum, thrift_struct};

thrift_enum! {
    /// The outcome of deploying or running a version.
    VersionOutcome {
        InProgress "IN_PROGRESS" = 0,
        Deployed "DEPLOYED" = 1,
        Succeeded "SUCCEEDED" = 2,
        RolledBack "ROLLED_BACK" = 3,
        Failed "FAILED" = 4,
        Aborted "ABORTED" = 5,
    }

    /// How the tasks of a job are started.
    JobKind {
        Service "SERVICE" = 0,
        Batch "BATCH" = 1,
        Cron "CRON" = 2,
    }

    /// Whether a job is meant to run.
    JobState {
        Active "ACTIVE" = 0,
        Stopped "STOPPED" = 1,
        Succeeded "SUCCEEDED" = 2,
        Failed "FAILED" = 3,
        Killed "KILLED" = 4,
    }

    /// The reason why a job needs attention.
    JobProblemKind {
        Pending "PENDING" = 0,
        CrashLoop "CRASH_LOOP" = 1,
        RunFailed "RUN_FAILED" = 2,
        UpdateFailed "UPDATE_FAILED" = 3,
        Unready "UNREADY" = 4,
        Updating "UPDATING" = 5,
        Unreachable "UNREACHABLE" = 6,
        PortBlocked "PORT_BLOCKED" = 7,
        PortUnavailable "PORT_UNAVAILABLE" = 8,
        Restarted "RESTARTED" = 9,
        MixedVersions "MIXED_VERSIONS" = 10,
        NotSpread "NOT_SPREAD" = 11,
        RequestsFailing "REQUESTS_FAILING" = 12,
        Domain "DOMAIN" = 13,
        FailsOnHost "FAILS_ON_HOST" = 14,
    }
}

thrift_struct! {
    /// One configuration of a job. `hasSucceeded` stays true once it was deployed or run successfully.
    JobVersion {
        1 number "number": plain i32,
        2 created_timestamp_ms "createdTimestampMs": plain i64,
        3 user "user": opt String,
        4 configuration "configuration": opt JobConfiguration,
        5 settings "settings": opt JobUpdateSettings,
        6 outcome "outcome": opt VersionOutcome,
        7 has_succeeded "hasSucceeded": plain bool,
        8 reverts_to "revertsTo": opt i32,
        9 update_id "updateId": opt String,
        10 message "message": opt String,
        // Set if the version's HTTP requests were failing from its deploy until it was replaced.
        11 has_failed_requests "hasFailedRequests": opt bool,
    }

    /// The version that a revert would make current.
    PlanRevertResult {
        1 version "version": opt JobVersion,
        2 warnings "warnings": list String,
    }

    /// The retained versions of a job, newest first. Empty if the job does not exist.
    GetJobVersionsResult {
        1 versions "versions": list JobVersion,
        2 current_version "currentVersion": plain i32,
        3 instance_count "instanceCount": plain i32,
        4 is_stopped "isStopped": plain bool,
        5 revision "revision": opt String,
        6 application "application": opt Application,
        // The jobs whose data was replaced since the latest run of this batch job.
        7 replaced_data "replacedData": list JobKey,
        // The default target of a revert.
        8 previous_good_version "previousGoodVersion": opt i32,
        9 last_change "lastChange": opt DeployedChange,
    }

    /// What a deploy did to one of its jobs.
    DeployedChange {
        1 deploy_id "deployId": opt String,
        2 timestamp_ms "timestampMs": plain i64,
        // Unset if it added no version.
        3 version "version": opt i32,
        // Whether the cluster supports `undoDeploy`.
        4 is_undoable "isUndoable": plain bool,
    }

    /// A reason why a job needs attention, with a description for display.
    JobProblem {
        1 kind "kind": opt JobProblemKind,
        2 message "message": opt String,
        // The task whose output explains a failure, and the failed process if the task is still active.
        3 task_id "taskId": opt String,
        4 process "process": opt String,
        // Set if the problem does not show that the current version is at fault. Such a problem must not fail a deploy.
        5 is_external "isExternal": opt bool,
    }

    /// Measured and reserved resources, summed over the tasks of a job that have been measured.
    JobUsage {
        1 cpus "cpus": plain f64,
        2 reserved_cpus "reservedCpus": plain f64,
        3 memory_bytes "memoryBytes": plain i64,
        4 reserved_memory_bytes "reservedMemoryBytes": plain i64,
        // Whether the reservation is enforced for every task.
        5 is_cpu_limited "isCpuLimited": opt bool,
        6 is_memory_limited "isMemoryLimited": opt bool,
    }

    /// The HTTP requests to a job that have ended in the last `periodSecs`.
    JobRequests {
        1 period_secs "periodSecs": plain f64,
        2 count "count": plain i64,
        3 failed "failed": plain i64,
        // The requests that ended without a response after a wait. They may be long polls, and are not among `failed`.
        4 timed_out "timedOut": plain i64,
        // The requests to the current version that have failed most often, for a caller who may read the job's output.
        5 most_failed "mostFailed": opt FailedRequests,
    }

    /// The status of a job. `active` includes tasks that are pending or being killed.
    JobStatus {
        1 key "key": opt JobKey,
        2 kind "kind": opt JobKind,
        3 state "state": opt JobState,
        4 running "running": plain i32,
        5 active "active": plain i32,
        6 desired "desired": plain i32,
        7 version "version": plain i32,
        8 restarts "restarts": plain i32,
        9 exposed_ports "exposedPorts": list i32,
        10 next_cron_run_ms "nextCronRunMs": opt i64,
        11 problems "problems": list JobProblem,
        12 usage "usage": opt JobUsage,
        // The job's state. It is a string, so that older clients can display new ones.
        13 health "health": opt String,
        // Whether that state means that at least part of the job does not run.
        14 is_failing "isFailing": plain bool,
        // Set while a running instance has not been up for long enough to rule out a crash loop.
        15 is_settling "isSettling": opt bool,
        // The active tasks of builds and runs, redacted.
        16 temporary_tasks "temporaryTasks": list ScheduledTask,
        // If one job is requested, the jobs that use its data. They include the job itself while a run does.
        17 data_users "dataUsers": list JobKey,
        20 domains "domains": list String,
        // Unset for a job without an HTTP port.
        21 requests "requests": opt JobRequests,
    }

    /// The status of jobs, ordered by key.
    GetJobStatusesResult {
        1 statuses "statuses": list JobStatus,
        // Problems that are not specific to a job.
        2 cluster_problems "clusterProblems": list Problem,
    }

    /// The arguments of the methods that only name a job.
    JobArguments {
        1 job "job": opt JobKey,
    }

    /// The arguments of `startJob`.
    StartJob {
        1 job "job": opt JobKey,
        // COMPAT: without it, a 0.9.0 leader gives the job the latest values of its secrets. Later ones ignore it.
        2 keeps_secrets "keepsSecrets": plain bool,
    }

    /// The arguments of `getJobStatuses`. Unset parts match every job.
    GetJobStatuses {
        1 role "role": opt String,
        2 environment "environment": opt String,
        3 name "name": opt String,
        // Unless set, the state of a job that is selected by its full key leaves out the problems of its domains.
        4 counts_domains "countsDomains": opt bool,
    }

    /// The arguments of `revertJob` and `planRevert`. The default is the previous good version.
    RevertJob {
        1 job "job": opt JobKey,
        2 version "version": opt i32,
    }

    /// The arguments of `scaleJob`.
    ScaleJob {
        1 job "job": opt JobKey,
        2 instance_count "instanceCount": opt i32,
    }
}
