//! Job updates.

use super::*;
use crate::describe::{thrift_enum, thrift_struct, thrift_union};

thrift_enum! {
    /// Why the scheduler gave up on an update or on its rollback.
    JobUpdateFailureCause {
        TaskExited "TASK_EXITED" = 0,
        Unplaceable "UNPLACEABLE" = 1,
        NotReady "NOT_READY" = 2,
        HostUnreachable "HOST_UNREACHABLE" = 3,
        InstanceDown "INSTANCE_DOWN" = 4,
        CrashLoop "CRASH_LOOP" = 5,
        BuildFailed "BUILD_FAILED" = 6,
        FailedRequests "FAILED_REQUESTS" = 7,
    }

    /// Whether an update can start each new task before it stops the old one, or why not.
    OverlapForecast {
        Possible "POSSIBLE" = 1,
        Data "DATA" = 2,
        FixedPort "FIXED_PORT" = 3,
        NoRoom "NO_ROOM" = 4,
        NoQuota "NO_QUOTA" = 5,
        PerHost "PER_HOST" = 6,
    }
}

thrift_struct! {
    /// The key that identifies an update.
    JobUpdateKey {
        1 job "job": opt JobKey,
        2 id "id": opt String,
    }

    /// A strategy that updates a fixed number of instances at a time.
    QueueJobUpdateStrategy {
        1 group_size "groupSize": plain i32,
    }

    /// A strategy that completes each batch before starting the next.
    BatchJobUpdateStrategy {
        1 group_size "groupSize": plain i32,
        2 autopause_after_batch "autopauseAfterBatch": plain bool,
    }

    /// A strategy with batches of different sizes.
    VariableBatchJobUpdateStrategy {
        1 group_sizes "groupSizes": list i32,
        2 autopause_after_batch "autopauseAfterBatch": plain bool,
    }
}

thrift_union! {
    /// The kinds of update strategy.
    JobUpdateStrategy or Unknown {
        1 QueueStrategy "queueStrategy": QueueJobUpdateStrategy,
        2 BatchStrategy "batchStrategy": BatchJobUpdateStrategy,
        3 VarBatchStrategy "varBatchStrategy": VariableBatchJobUpdateStrategy,
    }
}

thrift_struct! {
    JobUpdateSettings {
        1 update_group_size "updateGroupSize": plain i32,
        2 max_per_instance_failures "maxPerInstanceFailures": plain i32,
        3 max_failed_instances "maxFailedInstances": plain i32,
        5 min_wait_in_instance_running_ms "minWaitInInstanceRunningMs": plain i32,
        6 rollback_on_failure "rollbackOnFailure": plain bool,
        7 update_only_these_instances "updateOnlyTheseInstances": set Range,
        8 wait_for_batch_completion "waitForBatchCompletion": plain bool,
        9 block_if_no_pulses_after_ms "blockIfNoPulsesAfterMs": plain i32,
        10 sla_aware "slaAware": plain bool,
        11 update_strategy "updateStrategy": opt JobUpdateStrategy,
        100 guarded "guarded": opt bool,
        101 progress_deadline_secs "progressDeadlineSecs": opt i32,
        102 overlap "overlap": opt bool,
        103 switch "switch": opt bool,
        104 watch_traffic "watchTraffic": opt bool,
    }

    /// The failure that ended an update or its rollback.
    JobUpdateFailure {
        1 cause "cause": opt JobUpdateFailureCause,
        2 instance_id "instanceId": plain i32,
        3 task_id "taskId": opt String,
    }

    /// A change of an update's state.
    JobUpdateEvent {
        1 status "status": opt JobUpdateStatus,
        2 timestamp_ms "timestampMs": plain i64,
        3 user "user": opt String,
        4 message "message": opt String,
        100 failure "failure": opt JobUpdateFailure,
    }

    JobInstanceUpdateEvent {
        1 instance_id "instanceId": plain i32,
        2 timestamp_ms "timestampMs": plain i64,
        3 action "action": opt JobUpdateAction,
        4 message "message": opt String,
    }

    /// A configuration and its instances.
    InstanceTaskConfig {
        1 task "task": opt TaskConfig,
        2 instances "instances": set Range,
    }

    JobUpdateState {
        1 status "status": opt JobUpdateStatus,
        2 created_timestamp_ms "createdTimestampMs": plain i64,
        3 last_modified_timestamp_ms "lastModifiedTimestampMs": plain i64,
    }

    JobUpdateSummary {
        5 key "key": opt JobUpdateKey,
        3 user "user": opt String,
        4 state "state": opt JobUpdateState,
        6 metadata "metadata": set Metadata,
    }

    /// The old and the new configuration of an update.
    JobUpdateInstructions {
        1 initial_state "initialState": set InstanceTaskConfig,
        2 desired_state "desiredState": opt InstanceTaskConfig,
        3 settings "settings": opt JobUpdateSettings,
    }

    JobUpdate {
        1 summary "summary": opt JobUpdateSummary,
        2 instructions "instructions": opt JobUpdateInstructions,
    }

    /// The method and the path of a request. `status` is unset if it got no response.
    FailedRequest {
        1 request "request": opt String,
        2 status "status": opt i32,
        // Set if the task closed the connection in the body of the response.
        3 is_truncated "isTruncated": opt bool,
        4 count "count": opt i64,
    }

    FailedRequests {
        1 examples "examples": list FailedRequest,
    }

    /// An update and its history.
    JobUpdateDetails {
        1 update "update": opt JobUpdate,
        2 update_events "updateEvents": list JobUpdateEvent,
        3 instance_events "instanceEvents": list JobInstanceUpdateEvent,
        // Set while a switch only has its watch left.
        100 is_serving "isServing": opt bool,
        // A few of the requests that have just caused the update to fail. Set only if the update is queried by key, and
        // the caller may read the job's logs.
        101 failed_requests "failedRequests": opt FailedRequests,
    }

    JobUpdateRequest {
        1 task_config "taskConfig": opt TaskConfig,
        2 instance_count "instanceCount": plain i32,
        3 settings "settings": opt JobUpdateSettings,
        4 metadata "metadata": set Metadata,
    }

    JobUpdateQuery {
        2 role "role": opt String,
        8 key "key": opt JobUpdateKey,
        3 job_key "jobKey": opt JobKey,
        4 user "user": opt String,
        5 update_statuses "updateStatuses": set JobUpdateStatus,
        6 offset "offset": plain i32,
        7 limit "limit": plain i32,
    }
}

impl FailedRequest {
    /// Describes how the request has ended.
    pub fn result(&self) -> String {
        match self.status {
            None => "no response".to_owned(),
            Some(status) if self.is_truncated == Some(true) => {
                format!("status {status}, cut short")
            }
            Some(status) => format!("status {status}"),
        }
    }
}
