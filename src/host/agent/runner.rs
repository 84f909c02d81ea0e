//! The interface between the session and the task runner: [`TaskHost`], or a fake in tests.

use super::host::{HostError, LaunchError, ReportCause, TaskHost, UnknownTask};
use aurora_model::settings::{OwnFlags, SettingValues};
use aurora_model::{AgentId, LaunchOrder, TaskId, TaskReport};
use aurora_protocol::data::{DataOrder, DataReport};
use aurora_protocol::housekeeping::Housekeeping;
use aurora_protocol::usage::UsageReport;
use std::sync::Arc;

/// Runs tasks. Clones share one state. Each method has the contract of the [`TaskHost`] method of the same name.
pub trait TaskRunner: Clone + Send + Sync + 'static {
    fn agent_id(&self) -> AgentId;

    /// Returns the highest stored term, or zero if there is none.
    fn highest_term(&self) -> u64;

    /// Stores a term durably, if it is higher than the stored one.
    fn store_term(&self, term: u64) -> impl Future<Output = Result<(), HostError>> + Send;

    /// Accepts a task, unless it is already known.
    fn launch(&self, order: LaunchOrder) -> impl Future<Output = Result<(), LaunchError>> + Send;

    /// Takes the secrets from the resent launch order of a known task.
    fn supply_secrets(&self, _order: LaunchOrder) {}

    fn kill(&self, task: &TaskId) -> impl Future<Output = Result<(), UnknownTask>> + Send;

    /// Returns the latest report of every stored task.
    ///
    /// The scheduler never launches a reported task again, so a crash would lose one that is not on disk yet.
    fn stored_reports(&self) -> Vec<TaskReport>;

    /// Returns the latest report of a task, if it is stored.
    fn stored_report(&self, task: &TaskId) -> Option<TaskReport> {
        self.stored_reports()
            .into_iter()
            .find(|it| it.task == *task)
    }

    /// Records that the scheduler has stored a report.
    fn acknowledge(&self, task: &TaskId, sequence: u64) -> impl Future<Output = ()> + Send;

    /// Lists or deletes data directories. By default there are none.
    fn data(&self, _order: DataOrder) -> impl Future<Output = Vec<DataReport>> + Send {
        async { Vec::new() }
    }

    /// Returns the flags that take precedence over the cluster's settings, or `None` if it applies no settings.
    fn own_flags(&self) -> Option<OwnFlags> {
        None
    }

    fn apply_settings(&self, _values: Arc<SettingValues>) -> impl Future<Output = ()> + Send {
        async {}
    }

    fn set_has_leader(&self, _has_leader: bool) {}

    fn set_housekeeping(&self, _inputs: Arc<Housekeeping>) {}

    /// Measures the host and its tasks. By default nothing is reported.
    fn usage(&self, _cause: ReportCause) -> impl Future<Output = Option<UsageReport>> + Send {
        async { None }
    }

    /// Completes when the last usage report is outdated.
    fn usage_changed(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

impl TaskRunner for TaskHost {
    fn agent_id(&self) -> AgentId {
        Self::agent_id(self)
    }

    fn highest_term(&self) -> u64 {
        Self::highest_term(self)
    }

    async fn store_term(&self, term: u64) -> Result<(), HostError> {
        Self::store_term(self, term).await
    }

    async fn launch(&self, order: LaunchOrder) -> Result<(), LaunchError> {
        // A leader sends its settings before any launch. If none have arrived by now, it has none.
        self.settings().stop_awaiting();
        Self::launch(self, order).await
    }

    fn supply_secrets(&self, order: LaunchOrder) {
        Self::supply_secrets(self, order);
    }

    fn own_flags(&self) -> Option<OwnFlags> {
        self.settings().own_flags()
    }

    async fn apply_settings(&self, values: Arc<SettingValues>) {
        Self::apply_settings(self, values).await;
    }

    fn set_has_leader(&self, has_leader: bool) {
        Self::set_has_leader(self, has_leader);
    }

    fn set_housekeeping(&self, inputs: Arc<Housekeeping>) {
        Self::set_housekeeping(self, inputs);
    }

    async fn kill(&self, task: &TaskId) -> Result<(), UnknownTask> {
        Self::kill(self, task).await
    }

    fn stored_reports(&self) -> Vec<TaskReport> {
        Self::stored_reports(self)
    }

    fn stored_report(&self, task: &TaskId) -> Option<TaskReport> {
        Self::stored_report(self, task)
    }

    async fn acknowledge(&self, task: &TaskId, sequence: u64) {
        Self::acknowledge(self, task, sequence).await;
    }

    async fn data(&self, order: DataOrder) -> Vec<DataReport> {
        Self::data(self, order).await
    }

    async fn usage(&self, cause: ReportCause) -> Option<UsageReport> {
        Some(Self::usage(self, cause).await)
    }

    async fn usage_changed(&self) {
        Self::usage_changed(self).await;
    }
}
