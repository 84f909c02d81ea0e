//! API responses.

use super::*;
use crate::describe::{thrift_enum, thrift_struct, thrift_union};

thrift_enum! {
    /// Why a job does not fit: a state that may pass, the tasks of other services, or the hosts themselves.
    Misfit {
        Temporary "TEMPORARY" = 0,
        Occupied "OCCUPIED" = 1,
        Permanent "PERMANENT" = 2,
    }
}

thrift_struct! {
    /// The task configuration with defaults filled in.
    PopulateJobResult {
        2 task_config "taskConfig": opt TaskConfig,
        // Set by a dry run if the instances would not all find a host. The reason continues the job's name.
        100 misfit "misfit": opt Misfit,
        101 misfit_reason "misfitReason": opt String,
        // This field and the next three repeat `findings`.
        102 build_note "buildNote": opt String,
        103 isolation_note "isolationNote": opt String,
        104 domain_warning "domainWarning": opt String,
        105 database_warning "databaseWarning": opt String,
        // Set by a dry run.
        106 findings "findings": opt Findings,
    }

    /// A role's quota and consumption.
    GetQuotaResult {
        1 quota "quota": opt ResourceAggregate,
        2 prod_shared_consumption "prodSharedConsumption": opt ResourceAggregate,
        3 non_prod_shared_consumption "nonProdSharedConsumption": opt ResourceAggregate,
        4 prod_dedicated_consumption "prodDedicatedConsumption": opt ResourceAggregate,
        5 non_prod_dedicated_consumption "nonProdDedicatedConsumption": opt ResourceAggregate,
    }

    /// The tasks that match a query.
    ScheduleStatusResult {
        1 tasks "tasks": list ScheduledTask,
    }

    /// The configurations of the requested jobs.
    GetJobsResult {
        1 configs "configs": set JobConfiguration,
    }

    /// The names of the available backups.
    ListBackupsResult {
        1 backups "backups": set String,
    }

    /// The host statuses after the call.
    StartMaintenanceResult {
        1 statuses "statuses": set HostStatus,
    }

    /// The host statuses after the call.
    DrainHostsResult {
        1 statuses "statuses": set HostStatus,
    }

    /// The matching tasks in a staged backup.
    QueryRecoveryResult {
        1 tasks "tasks": set ScheduledTask,
    }

    /// The statuses of the requested hosts.
    MaintenanceStatusResult {
        1 statuses "statuses": set HostStatus,
    }

    /// The host statuses after the call.
    EndMaintenanceResult {
        1 statuses "statuses": set HostStatus,
    }

    RoleSummaryResult {
        1 summaries "summaries": set RoleSummary,
    }

    /// Summaries of the requested jobs.
    JobSummaryResult {
        1 summaries "summaries": set JobSummary,
    }

    /// The configurations of a job's instances.
    ConfigSummaryResult {
        1 summary "summary": opt ConfigSummary,
    }

    /// The reasons why tasks are pending.
    GetPendingReasonResult {
        1 reasons "reasons": set PendingReason,
    }

    /// The update that was started.
    StartJobUpdateResult {
        1 key "key": opt JobUpdateKey,
        2 update_summary "updateSummary": opt JobUpdateSummary,
    }

    /// Summaries of the matching updates.
    GetJobUpdateSummariesResult {
        1 update_summaries "updateSummaries": list JobUpdateSummary,
    }

    /// Details of the matching updates.
    GetJobUpdateDetailsResult {
        1 details "details": opt JobUpdateDetails,
        2 details_list "detailsList": list JobUpdateDetails,
    }

    /// The outcome of a pulse.
    PulseJobUpdateResult {
        1 status "status": opt JobUpdatePulseStatus,
    }

    /// The changes that an update would make.
    GetJobUpdateDiffResult {
        1 add "add": set ConfigGroup,
        2 remove "remove": set ConfigGroup,
        3 update "update": set ConfigGroup,
        4 unchanged "unchanged": set ConfigGroup,
        // Set only if the request has `overlap`.
        100 overlap "overlap": opt OverlapForecast,
        // Set only if it has `switch`: how many replacements of a batch fit beside the old tasks.
        101 switch_room "switchRoom": opt i32,
        // Never set.
        102 drops_edition "dropsEdition": opt bool,
        // Set if the update would end the job's active one.
        103 takes_over "takesOver": opt bool,
    }

    /// The tier configuration.
    GetTierConfigResult {
        1 default_tier_name "defaultTierName": opt String,
        2 tiers "tiers": set TierConfig,
        // Whether tasks run on Mesos, for which a client leaves out some defaults of a job.
        100 uses_mesos "usesMesos": opt bool,
    }
}

thrift_union! {
    /// The payload of a response.
    ResponseResult {
        1 PopulateJobResult "populateJobResult": PopulateJobResult,
        3 ScheduleStatusResult "scheduleStatusResult": ScheduleStatusResult,
        4 GetJobsResult "getJobsResult": GetJobsResult,
        5 GetQuotaResult "getQuotaResult": GetQuotaResult,
        6 ListBackupsResult "listBackupsResult": ListBackupsResult,
        7 StartMaintenanceResult "startMaintenanceResult": StartMaintenanceResult,
        8 DrainHostsResult "drainHostsResult": DrainHostsResult,
        9 QueryRecoveryResult "queryRecoveryResult": QueryRecoveryResult,
        10 MaintenanceStatusResult "maintenanceStatusResult": MaintenanceStatusResult,
        11 EndMaintenanceResult "endMaintenanceResult": EndMaintenanceResult,
        17 RoleSummaryResult "roleSummaryResult": RoleSummaryResult,
        18 JobSummaryResult "jobSummaryResult": JobSummaryResult,
        20 ConfigSummaryResult "configSummaryResult": ConfigSummaryResult,
        21 GetPendingReasonResult "getPendingReasonResult": GetPendingReasonResult,
        22 StartJobUpdateResult "startJobUpdateResult": StartJobUpdateResult,
        23 GetJobUpdateSummariesResult "getJobUpdateSummariesResult": GetJobUpdateSummariesResult,
        24 GetJobUpdateDetailsResult "getJobUpdateDetailsResult": GetJobUpdateDetailsResult,
        25 PulseJobUpdateResult "pulseJobUpdateResult": PulseJobUpdateResult,
        26 GetJobUpdateDiffResult "getJobUpdateDiffResult": GetJobUpdateDiffResult,
        27 GetTierConfigResult "getTierConfigResult": GetTierConfigResult,
        100 SetSecretResult "setSecretResult": SetSecretResult,
        101 ListSecretsResult "listSecretsResult": ListSecretsResult,
        105 GetJobVersionsResult "getJobVersionsResult": GetJobVersionsResult,
        106 GetJobStatusesResult "getJobStatusesResult": GetJobStatusesResult,
        107 GetApplicationResult "getApplicationResult": GetApplicationResult,
        110 ListDataResult "listDataResult": ListDataResult,
        130 InviteHostResult "inviteHostResult": InviteHostResult,
        135 ListHostsResult "listHostsResult": ListHostsResult,
        148 GetProblemsResult "getProblemsResult": GetProblemsResult,
        150 TemporaryJobResult "temporaryJobResult": TemporaryJobResult,
        164 GetClusterBackupResult "getClusterBackupResult": GetClusterBackupResult,
        176 ListSettingsResult "listSettingsResult": ListSettingsResult,
        177 ResolveImageResult "resolveImageResult": ResolveImageResult,
        178 UndoDeployResult "undoDeployResult": UndoDeployResult,
        179 PlanRevertResult "planRevertResult": PlanRevertResult,
    }
}

thrift_struct! {
    /// Information about the responding cluster.
    ServerInfo {
        1 cluster_name "clusterName": opt String,
        3 stats_url_prefix "statsUrlPrefix": opt String,
    }

    /// A message about the outcome.
    ResponseDetail {
        1 message "message": opt String,
    }

    /// The response to any call.
    Response {
        1 response_code "responseCode": opt ResponseCode,
        5 server_info "serverInfo": opt ServerInfo,
        3 result "result": opt ResponseResult,
        6 details "details": list ResponseDetail,
    }
}
