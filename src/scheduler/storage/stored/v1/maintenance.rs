//! Frozen copies of host maintenance requests.

use super::config::SlaPolicyV1;
use aurora_base::clock::Timestamp;
use aurora_model::MaintenanceRequest;
use serde::Deserialize;

#[derive(Debug, Deserialize)]
pub(super) struct MaintenanceV1 {
    host: String,
    default_policy: SlaPolicyV1,
    timeout_secs: i64,
    created_ms: i64,
}

impl MaintenanceV1 {
    pub(super) fn into_model(self) -> MaintenanceRequest {
        MaintenanceRequest {
            host: self.host,
            default_policy: self.default_policy.into_model(),
            timeout_secs: self.timeout_secs,
            created: Timestamp(self.created_ms),
        }
    }
}
