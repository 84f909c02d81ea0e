//! The structs of Apache Aurora's stored state that appear in its backups.

use super::api::{
    HostAttributes, HostMaintenanceRequest, JobConfiguration, JobUpdateDetails, ResourceAggregate,
    ScheduledTask,
};
use super::describe::thrift_struct;

thrift_struct! {
    StoredCronJob {
        3 job_configuration "jobConfiguration": opt JobConfiguration,
    }

    /// Metadata about the scheduler.
    SchedulerMetadata {
        1 framework_id "frameworkId": opt String,
        8 details "details": map String,
    }

    /// The quota of a role.
    QuotaConfiguration {
        1 role "role": opt String,
        2 quota "quota": opt ResourceAggregate,
    }

    /// An update with its history.
    StoredJobUpdateDetails {
        1 details "details": opt JobUpdateDetails,
    }

    /// The complete state at one point in time. A backup is a snapshot in the binary protocol.
    Snapshot {
        1 timestamp "timestamp": plain i64,
        3 host_attributes "hostAttributes": set HostAttributes,
        4 tasks "tasks": set ScheduledTask,
        5 cron_jobs "cronJobs": set StoredCronJob,
        6 scheduler_metadata "schedulerMetadata": opt SchedulerMetadata,
        8 quota_configurations "quotaConfigurations": set QuotaConfiguration,
        10 job_update_details "jobUpdateDetails": set StoredJobUpdateDetails,
        13 host_maintenance_requests "hostMaintenanceRequests": set HostMaintenanceRequest,
    }
}
