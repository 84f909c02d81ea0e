//! Backup downloads from the leader and uploads to it.

use super::Backups;
use super::directory::{create, discard};
use crate::bundles::store::{Reader, SYNC_BYTES, Store, check_space};
use crate::bundles::{BundleError, BundleId, references};
use aurora_backup::{
    FilesByJob, LoadError, UPLOAD_PREFIX, bundle_header, needed_files, section_end, verify,
};
use aurora_base::clock;
use aurora_net::http1::Upload;
use aurora_net::rt;
use aurora_storage::Tables;
use aurora_storage::backup::{Encoder, Header};
use futures_lite::{Stream, stream};
use std::io::{self, Write};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use thiserror::Error;

/// Held while an upload is verified, which buffers a whole record.
static VERIFYING: smol::lock::Mutex<()> = smol::lock::Mutex::new(());

/// An error while storing an uploaded backup.
#[derive(Debug, Error)]
pub enum UploadError {
    /// The upload is not an intact backup.
    #[error(transparent)]
    Invalid(#[from] LoadError),
    /// The name is not one from [`upload_name`].
    #[error("the name of an upload must be {UPLOAD_PREFIX} followed by 1 to 32 hexadecimal digits")]
    Name,
    /// A staged backup may still need the previous upload.
    #[error(
        "another backup is staged; if no restore is in progress, run: aurora_admin scheduler_unload_recovery {0}"
    )]
    Staged(String),
    /// The disk or the connection failed.
    #[error(transparent)]
    Store(#[from] BundleError),
}

/// A backup that lacks uploads, requested by a client that would take it for complete.
#[derive(Debug, Error)]
#[error(
    "the schedulers have lost uploaded files of {} job(s), such as {}. Run 'aurora deploy' for them, or save an \
     incomplete backup with 'aurora backup save'",
    .0.len(),
    .0.keys().next().map(ToString::to_string).unwrap_or_default()
)]
pub struct IncompleteError(FilesByJob);

/// Produces the bytes of a backup file without writing one, so it works on a full disk.
pub struct Export {
    /// The number of referenced bundles that no scheduler has.
    pub missing_count: usize,
    store: Option<Arc<Store>>,
    /// The bundles that remain to be sent, in reverse order.
    pending: Vec<BundleId>,
    current: Option<Reader>,
    /// Whether a bundle has been sent.
    has_started: bool,
    /// Everything after the bundles.
    rest: Box<dyn Iterator<Item = Vec<u8>> + Send>,
}

impl Export {
    /// Reads the next chunk. A corrupt bundle is an error, after which the next export repairs or omits it.
    fn next_chunk(&mut self) -> Result<Option<Vec<u8>>, BundleError> {
        if let Some(reader) = &mut self.current {
            match reader.next_chunk()? {
                Some(chunk) => return Ok(Some(chunk)),
                None => self.current = None,
            }
        }
        if let Some((id, store)) = self.pending.pop().zip(self.store.as_ref()) {
            let size = self.current.insert(store.read(&id)?).size;
            let is_first = !std::mem::replace(&mut self.has_started, true);
            return Ok(Some(bundle_header(&id, size, is_first)));
        }
        Ok(self.rest.next())
    }

    /// Converts the export into a stream that produces chunks on demand.
    pub fn into_stream(self) -> impl Stream<Item = io::Result<Vec<u8>>> + Send {
        stream::try_unfold(Box::new(self), |mut export| {
            rt::unblock(move || match export.next_chunk() {
                Ok(chunk) => Ok(chunk.map(|chunk| (chunk, export))),
                Err(error) => {
                    log::warn!("backup download failed: {error}");
                    Err(io::Error::other(error))
                }
            })
        })
    }
}

impl Backups {
    /// Starts a backup of `tables` with their bundles, for a client.
    ///
    /// # Errors
    ///
    /// A job could not start after a restore, and `allows_incomplete` is not set.
    pub async fn export(
        &self,
        tables: Arc<Tables>,
        allows_incomplete: bool,
    ) -> Result<Export, IncompleteError> {
        let (mut pending, mut missing_count) = (Vec::new(), 0);
        if let Some(bundles) = &self.bundles {
            let missing = bundles.fetch_all(&tables).await;
            if !allows_incomplete && !missing.is_empty() {
                let lacking = needed_files(&tables, |id| missing.contains_key(id));
                if !lacking.is_empty() {
                    return Err(IncompleteError(lacking));
                }
            }
            let referenced = references(&tables).await.into_keys().rev();
            pending.extend(referenced.filter(|id| !missing.contains_key(id)));
            missing_count = missing.len();
        }
        let header = Header::of(&tables, &self.options.cluster, clock::wall());
        let end = (!pending.is_empty()).then(section_end);
        let rest = Box::new(end.into_iter().chain(Encoder::new(header, tables)));
        Ok(Export {
            missing_count,
            store: self.bundles.as_ref().map(|it| Arc::clone(it.store())),
            pending,
            current: None,
            has_started: false,
            rest,
        })
    }

    /// Stores and verifies an upload, which replaces any earlier one. [`Backups::stage`] accepts its name.
    ///
    /// # Errors
    ///
    /// See [`UploadError`]. Nothing is kept.
    pub async fn receive(&self, name: &str, body: &Upload) -> Result<(), UploadError> {
        let digits = name.strip_prefix(UPLOAD_PREFIX).unwrap_or_default();
        if !(1..=32).contains(&digits.len()) || !digits.bytes().all(|it| it.is_ascii_hexdigit()) {
            return Err(UploadError::Name);
        }
        if self.staged().is_ok() {
            return Err(UploadError::Staged(self.options.cluster.clone()));
        }
        let path = self.dir().join(name);
        let received = self.write_upload(&path, body).await;
        let turn = VERIFYING.lock().await;
        rt::unblock(move || {
            let _turn = turn;
            let verified = received.map_err(UploadError::Store);
            let verified = verified.and_then(|()| Ok(verify(&path).map(drop)?));
            verified.inspect_err(|_| discard(&path))
        })
        .await
    }

    async fn write_upload(&self, path: &Path, body: &Upload) -> Result<(), BundleError> {
        let disk = |error| BundleError::Disk(self.dir().to_owned(), error);
        let (directory, path, size) = (
            self.options.directory.clone(),
            path.to_owned(),
            body.length(),
        );
        let mut file = rt::unblock(move || {
            let disk = |error| BundleError::Disk(directory.dir.clone(), error);
            directory
                .create_dir()
                .map_err(io::Error::other)
                .map_err(disk)?;
            directory.remove_uploads(Duration::ZERO);
            check_space(&directory.dir, size)?;
            create(&path).map_err(disk)
        })
        .await?;
        let mut written = 0;
        while written < size {
            let chunk = body.read().await?;
            if chunk.is_empty() {
                return Err(BundleError::Transfer(io::ErrorKind::UnexpectedEof.into()));
            }
            let before = written;
            written += chunk.len() as u64;
            // A large backlog of dirty pages would stall the log's syncs.
            let must_sync = written / SYNC_BYTES > before / SYNC_BYTES;
            let append = move || {
                file.write_all(&chunk)?;
                if must_sync {
                    file.sync_data()?;
                }
                Ok(file)
            };
            file = rt::unblock(append).await.map_err(disk)?;
        }
        Ok(())
    }

    /// Deletes the uploaded backup.
    pub async fn remove_uploads(&self) {
        let directory = self.options.directory.clone();
        rt::unblock(move || directory.remove_uploads(Duration::ZERO)).await;
    }
}
