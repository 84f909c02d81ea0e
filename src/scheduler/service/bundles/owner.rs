//! The scheduler's part in the log's membership changes.

use super::{BundleError, BundleId, Bundles, references};
use crate::Handle;
use aurora_replog::Owner;
use futures_lite::future::Boxed;
use std::io;

#[derive(Clone, Debug)]
pub(super) struct LogOwner {
    pub(super) bundles: Bundles,
    pub(super) scheduler: Handle,
}

impl Owner for LogOwner {
    fn has_jobs(&self) -> Option<bool> {
        let is_leading = self.scheduler.is_ready();
        is_leading.then(|| !self.scheduler.tables().is_blank())
    }

    fn has_replaced(&self, address: &str) -> bool {
        self.scheduler.tables().restore().lost.contains_key(address)
    }

    fn copy_to(&self, address: &str) -> Boxed<io::Result<()>> {
        let (owner, address) = (self.clone(), address.to_owned());
        Box::pin(async move {
            match owner.missing_at(&address).await {
                Ok(0) => Ok(()),
                Ok(count) => Err(io::Error::other(format!(
                    "it is copying Files content ({count} missing)"
                ))),
                Err(error) => Err(io::Error::other(format!(
                    "cannot copy Files content to it: {error}"
                ))),
            }
        })
    }
}

impl LogOwner {
    /// Starts the missing copies at `address`, and returns their number.
    async fn missing_at(&self, address: &str) -> Result<u64, BundleError> {
        let bundles = &self.bundles;
        let not_ready = |_| BundleError::Unavailable("the leader is not ready".to_owned());
        let tables = self.scheduler.read().await.map_err(not_ready)?;
        let mut ids: Vec<BundleId> = references(&tables).await.into_keys().collect();
        if ids.is_empty() {
            return Ok(0);
        }
        if bundles.retain(ids.clone()).await > 0 {
            // Content that is lost everywhere must not block the repair of an ensemble.
            let lost = bundles.fetch_all(&tables).await;
            ids.retain(|id| !lost.contains_key(id));
        }
        let members = bundles.0.log.members();
        if members
            .iter()
            .any(|it| it.is_local && it.address == address)
        {
            return Ok(0);
        }
        Ok(bundles.sync_peer(address, &ids, false).await?.missing)
    }
}
