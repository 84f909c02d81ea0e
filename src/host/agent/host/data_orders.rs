//! Executes the scheduler's orders about data directories.

use super::data_store::store::OpenError;
use super::host::TaskHost;
use crate::timeouts;
use aurora_base::clock;
use aurora_net::rt;
use aurora_protocol::data::{DIRECTORIES_PER_REPORT, DataKey, DataOrder, DataReport};
use aurora_protocol::data_transfer::DataCall;
use std::path::Path;

/// Maximum length of an error in a report, in characters.
const ERROR_CHARS_MAX: usize = 1_000;

impl TaskHost {
    /// Lists or deletes data directories.
    pub async fn data(&self, order: DataOrder) -> Vec<DataReport> {
        match order {
            DataOrder::List => self.list_data().await,
            DataOrder::Survey { marks } => self.survey_data(marks).await,
            DataOrder::Supersede { key, generation } => {
                let shared = self.shared.clone();
                let marked = rt::unblock(move || shared.data.supersede(&key, generation));
                rt::timeout(timeouts::DATA_ORDER, marked)
                    .await
                    .unwrap_or_default();
                Vec::new()
            }
            DataOrder::Remove(key) => {
                let error = self.remove_data(key.clone()).await.err();
                let error = error.map(|it| it.to_string().chars().take(ERROR_CHARS_MAX).collect());
                vec![DataReport::Removed { key, error }]
            }
        }
    }

    /// Answers the host that data is being moved to.
    pub(crate) async fn serve_data(&self, call: DataCall) -> Vec<u8> {
        let shared = self.shared.clone();
        rt::unblock(move || shared.data.serve(&call, &|it| shared.is_alive(it))).await
    }

    async fn survey_data(&self, marks: bool) -> Vec<DataReport> {
        let Some(mut marked_at) = self.shared.data.surveying.try_lock_arc() else {
            return Vec::new();
        };
        let shared = self.shared.clone();
        let survey = rt::unblock(move || {
            // The pause prevents a busy loop on a full disk, where a directory stays due for a new generation, and each
            // new generation causes another survey.
            if marks
                && marked_at.is_none_or(|it| clock::now().since(it) > timeouts::DATA_MARK_PAUSE)
            {
                *marked_at = Some(clock::now());
                shared.data.advance_due(&|it| shared.is_alive(it));
            }
            let copies = shared.data.survey();
            drop(marked_at);
            copies
        });
        let Ok(mut copies) = rt::timeout(timeouts::DATA_ORDER, survey).await else {
            return Vec::new();
        };
        let paths = Vec::from_iter(copies.iter().map(|it| it.path.clone().into()));
        let (shared, (done, measured)) = (self.shared.clone(), async_channel::bounded(1));
        let measure = rt::unblock(move || {
            shared.data.sizes.refresh(paths.into_iter());
            done.try_send(()).unwrap_or_default();
            shared.data.discard_abandoned(&|it| shared.is_alive(it));
        });
        rt::spawn("data-sizes", measure).detach();
        rt::timeout(timeouts::DATA_SIZE, measured.recv())
            .await
            .map(drop)
            .unwrap_or_default();
        for copy in &mut copies {
            if let Some((size, changed_ms)) = self.shared.data.sizes.get(Path::new(&copy.path)) {
                (copy.size, copy.changed_ms) = (Some(size), changed_ms);
            }
        }
        vec![DataReport::Copies(copies)]
    }

    async fn list_data(&self) -> Vec<DataReport> {
        let shared = self.shared.clone();
        let listed = rt::timeout(
            timeouts::DATA_ORDER,
            rt::unblock(move || shared.data.list()),
        )
        .await;
        let Ok(keys) = listed else {
            log::warn!("listing the data directories timed out");
            return Vec::new();
        };
        let parts = keys.chunks(DIRECTORIES_PER_REPORT);
        parts.map(|it| DataReport::Found(it.to_vec())).collect()
    }

    async fn remove_data(&self, key: DataKey) -> Result<(), OpenError> {
        log::info!(
            "deleting data '{}' of {}/{}",
            key.name,
            key.job,
            key.instance
        );
        let shared = self.shared.clone();
        let retired = rt::unblock(move || shared.data.retire(&key, &|it| shared.is_alive(it)));
        let instance = retired.await?;
        let (shared, (done, result)) = (self.shared.clone(), async_channel::bounded(1));
        let purge = rt::unblock(move || done.try_send(shared.data.purge(&instance)).is_ok());
        rt::spawn("data-purge", purge).detach();
        // Deleting a large tree is slow. It has already been renamed, so the deletion can finish in the background.
        match rt::timeout(timeouts::DATA_ORDER, result.recv()).await {
            Ok(Ok(purged)) => purged,
            _ => Ok(()),
        }
    }

    /// Closes the directories that a previous agent left open, and finishes the deletions that it started.
    pub(super) fn recover_data(&self) {
        let shared = self.shared.clone();
        let recovery = rt::unblock(move || {
            shared.data.close_all();
            shared.data.purge_all();
        });
        rt::spawn("data-recovery", recovery).detach();
    }
}
