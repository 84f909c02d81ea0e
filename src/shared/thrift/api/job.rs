//! Jobs, quota, queries and hosts.

use super::*;
use crate::describe::thrift_struct;

thrift_struct! {
    /// A set of resources, such as a quota.
    ResourceAggregate {
        4 resources "resources": set Resource,
    }

    JobConfiguration {
        9 key "key": opt JobKey,
        7 owner "owner": opt Identity,
        4 cron_schedule "cronSchedule": opt String,
        5 cron_collision_policy "cronCollisionPolicy": opt CronCollisionPolicy,
        6 task_config "taskConfig": opt TaskConfig,
        8 instance_count "instanceCount": plain i32,
        100 cron_timezone "cronTimezone": opt String,
        // Whether the job's file sets `isolate` or `network_allow`. Only then may it drop a stored job's isolation.
        101 chooses_isolation "choosesIsolation": opt bool,
    }

    /// The number of a job's tasks by state.
    JobStats {
        1 active_task_count "activeTaskCount": plain i32,
        2 finished_task_count "finishedTaskCount": plain i32,
        3 failed_task_count "failedTaskCount": plain i32,
        4 pending_task_count "pendingTaskCount": plain i32,
    }

    JobSummary {
        1 job "job": opt JobConfiguration,
        2 stats "stats": opt JobStats,
        3 next_cron_run_ms "nextCronRunMs": opt i64,
    }

    /// An inclusive range of instances.
    Range {
        1 first "first": plain i32,
        2 last "last": plain i32,
    }

    /// Instances with the same configuration.
    ConfigGroup {
        1 config "config": opt TaskConfig,
        3 instances "instances": set Range,
    }

    /// The configurations of a job's instances.
    ConfigSummary {
        1 key "key": opt JobKey,
        2 groups "groups": set ConfigGroup,
    }

    /// A query for tasks. All filters must match; unset and empty ones are ignored.
    TaskQuery {
        14 role "role": opt String,
        9 environment "environment": opt String,
        2 job_name "jobName": opt String,
        4 task_ids "taskIds": set String,
        5 statuses "statuses": set ScheduleStatus,
        7 instance_ids "instanceIds": set i32,
        10 slave_hosts "slaveHosts": set String,
        11 job_keys "jobKeys": set JobKey,
        12 offset "offset": plain i32,
        13 limit "limit": plain i32,
        // Whether a listing adds the builds and runs of `jobKeys`, under their own keys.
        100 with_temporary "withTemporary": opt bool,
    }

    /// The maintenance mode of a host.
    HostStatus {
        1 host "host": opt String,
        2 mode "mode": opt MaintenanceMode,
    }

    /// The number of jobs of a role.
    RoleSummary {
        1 role "role": opt String,
        2 job_count "jobCount": plain i32,
        3 cron_job_count "cronJobCount": plain i32,
    }

    /// Hosts by name.
    Hosts {
        1 host_names "hostNames": set String,
    }

    /// The reason why a task is pending.
    PendingReason {
        1 task_id "taskId": opt String,
        2 reason "reason": opt String,
        // Whether the reason resolves without intervention. Set only if the request has `forecast`.
        100 is_temporary "isTemporary": opt bool,
        // The requested and the free amounts of the resources that are insufficient, for display.
        101 amounts "amounts": opt String,
    }

    /// A request to drain a host while respecting the SLA policies of its jobs.
    HostMaintenanceRequest {
        1 host "host": opt String,
        2 default_sla_policy "defaultSlaPolicy": opt SlaPolicy,
        3 timeout_secs "timeoutSecs": plain i64,
        4 created_timestamp_ms "createdTimestampMs": plain i64,
    }

    /// A tier and its properties.
    TierConfig {
        1 name "name": opt String,
        2 settings "settings": map String,
    }

    ExplicitReconciliationSettings {
        1 batch_size "batchSize": opt i32,
    }
}
