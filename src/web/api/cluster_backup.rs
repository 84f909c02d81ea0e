//! Methods for the cluster's backups to a restic repository. They only store requests, which the daemon carries out.

use super::respond::{self, Handled, Rejection};
use super::secrets::{NO_KEY, seal};
use super::{Api, Origin};
use aurora_base::clock::Timestamp;
use aurora_base::rng::Rng;
use aurora_base::secret::hide;
use aurora_engine::command::AdminCommand;
use aurora_restic::Repository;
use aurora_storage::ClusterBackup;
use aurora_storage::secrets::SecretId;
use aurora_thrift::api::{GetClusterBackupResult, StartClusterBackup};
use std::sync::Arc;

const NOT_SET_UP: &str = "There is no repository; run 'aurora backup setup REPOSITORY'.";

impl Api {
    /// A repository receives the cluster's keys, which must not be disclosed even if authentication is disabled.
    fn require_backup_operator(&self, origin: Origin<'_>) -> Result<(), Rejection> {
        if self.access.is_open() && !origin.caller.is_root() {
            return Err(respond::invalid(
                "Only root may manage these backups: use sudo on a scheduler's host.",
            ));
        }
        Ok(())
    }

    fn backup_settings(&self, state: &ClusterBackup) -> Option<Vec<u8>> {
        let value = self
            .secret_cipher
            .as_ref()?
            .open(state.settings.as_ref()?)?;
        Some(value.0.clone())
    }

    async fn replace_cluster_backup(
        &self,
        origin: Origin<'_>,
        old: &Arc<ClusterBackup>,
        new: ClusterBackup,
    ) -> Handled {
        let (old, new) = (Arc::clone(old), Arc::new(new));
        self.admin(origin, AdminCommand::ReplaceClusterBackup { old, new })
            .await
    }

    pub(super) async fn start_cluster_backup(
        &self,
        origin: Origin<'_>,
        args: StartClusterBackup,
    ) -> Handled {
        self.require_backup_operator(origin)?;
        let cipher = self
            .secret_cipher
            .as_ref()
            .ok_or_else(|| respond::invalid(NO_KEY))?;
        let tables = self.scheduler.read().await?;
        if tables.is_rehearsal() {
            return Err(respond::invalid(
                "This cluster is a rehearsal, which writes to no repository.",
            ));
        }
        let old = tables.cluster_backup();
        let is_setup = args.settings.is_some();
        let settings = match args.settings {
            Some(text) => {
                text.check().map_err(|it| respond::invalid(it.as_str()))?;
                text.0.into_bytes()
            }
            None => self
                .backup_settings(old)
                .ok_or_else(|| respond::invalid(NOT_SET_UP))?,
        };
        Repository::from_json(&settings).map_err(|it| respond::invalid(it.to_string()))?;
        // No role has an empty name, so this ID cannot collide with that of a user's secret.
        let id = SecretId::new("", "", "cluster-backup");
        let requested = seal(cipher, id, 1, &settings);
        let mut new = ClusterBackup::clone(old);
        (new.requested, new.rejection) = (Some(Arc::new(requested)), None);
        new.is_setup = is_setup;
        if new.series == 0 {
            new.series = Rng::from_os().next_u64() | 1;
        }
        self.replace_cluster_backup(origin, old, new).await
    }

    pub(super) async fn disable_cluster_backup(&self, origin: Origin<'_>) -> Handled {
        self.require_backup_operator(origin)?;
        let tables = self.scheduler.read().await?;
        let old = tables.cluster_backup();
        let new = ClusterBackup {
            series: old.series,
            record: old.record,
            ..ClusterBackup::default()
        };
        self.replace_cluster_backup(origin, old, new).await
    }

    pub(super) async fn get_cluster_backup(&self, origin: Origin<'_>) -> Handled {
        self.require_backup_operator(origin)?;
        let tables = self.scheduler.read().await?;
        let state = tables.cluster_backup();
        let repository = self
            .backup_settings(state)
            .and_then(|it| Repository::from_json(&it).ok());
        let result = GetClusterBackupResult {
            repository: repository.map(|it| hide(it.address()).into_owned()),
            saved_ms: state.record.saved_at.map(Timestamp::as_ms),
            checked_ms: state
                .record
                .checked_at
                .filter(|_| !state.record.is_damaged())
                .map(Timestamp::as_ms),
            failure: state.record.fault.and(state.failure.clone()),
            maintenance_failure: state
                .failure
                .clone()
                .filter(|_| state.record.fault.is_none()),
            omitted: state.omitted.clone(),
            is_requested: state.requested.is_some(),
            rejection: state.rejection.clone(),
        };
        Ok(respond::found(result).into())
    }
}
