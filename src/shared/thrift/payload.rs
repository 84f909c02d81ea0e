//! Conversions between [`ResponseResult`] and its members.

use crate::api::{self, ResponseResult};

macro_rules! payloads {
    ($($name:ident)+) => { $(
        impl From<api::$name> for ResponseResult {
            fn from(payload: api::$name) -> Self {
                Self::$name(payload)
            }
        }

        impl TryFrom<ResponseResult> for api::$name {
            type Error = ();

            fn try_from(result: ResponseResult) -> Result<Self, ()> {
                match result {
                    ResponseResult::$name(payload) => Ok(payload),
                    _ => Err(()),
                }
            }
        }
    )+ };
}

payloads! {
    GetApplicationResult GetProblemsResult TemporaryJobResult
    ListSecretsResult SetSecretResult
    ConfigSummaryResult DrainHostsResult EndMaintenanceResult GetJobStatusesResult
    GetJobUpdateDetailsResult GetJobUpdateDiffResult GetJobUpdateSummariesResult
    GetJobVersionsResult GetJobsResult GetPendingReasonResult GetQuotaResult GetTierConfigResult
    JobSummaryResult ListBackupsResult MaintenanceStatusResult PopulateJobResult
    PulseJobUpdateResult QueryRecoveryResult RoleSummaryResult ScheduleStatusResult
    StartJobUpdateResult StartMaintenanceResult ListDataResult ListHostsResult InviteHostResult
    GetClusterBackupResult ListSettingsResult ResolveImageResult UndoDeployResult PlanRevertResult
}
