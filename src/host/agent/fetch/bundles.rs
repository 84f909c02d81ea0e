//! The content of `Files`: downloads it from the leading scheduler, and unpacks it as the task's user.

use super::archive::{self, Kind};
use super::cache::{Cache, Key, Lease, Lookup};
use super::error::{Cause, FetchError};
use super::extract::Guard;
use super::sandbox::{Budget, FetchJob};
use super::unpacked::Unpacked;
use crate::session::{AgentKey, SessionStatus};
use crate::timeouts;
use aurora_base::sha256::Sha256;
use aurora_executor::confined::{Root, as_user};
use aurora_model::Bundle;
use aurora_net::Protocol;
use aurora_net::frames::{self, Connection};
use aurora_net::rt;
use aurora_protocol::bundles::{
    BundleId, FRAME_TIMEOUT, MESSAGE_BYTES_MAX, Request, Response, decode, encode,
};
use futures_lite::FutureExt;
use smol::net::TcpStream;
use std::fs::File;
use std::io::{self, BufReader, Write};
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// Number of failed downloads after which the task fails. Time without a leader does not count.
const ATTEMPTS_MAX: u32 = 30;

/// Downloads bundles from the leading scheduler. Cheap to clone.
#[derive(Clone, Debug)]
pub struct BundleSource {
    key: AgentKey,
    /// Set later, because adopted tasks resume before the session starts.
    session: Arc<OnceLock<SessionStatus>>,
}

impl BundleSource {
    pub(crate) fn new(key: AgentKey) -> Self {
        let session = Arc::default();
        Self { key, session }
    }

    pub(crate) fn follow(&self, session: &SessionStatus) {
        self.session.get_or_init(|| session.clone());
    }

    pub(super) fn leader(&self) -> Option<String> {
        self.session.get()?.scheduler()
    }

    /// Runs one step of a download. A failover aborts it, because the old leader may never respond.
    pub(super) fn step<T, E>(
        &self,
        leader: &str,
        work: impl Future<Output = Result<T, E>>,
    ) -> io::Result<T>
    where
        E: std::error::Error + Send + Sync + 'static,
    {
        let failover = async {
            while let Some(session) = self.session.get() {
                let change = session.change();
                // A disconnect alone may be caused by this download on a slow link.
                if session.scheduler().is_some_and(|it| it != leader) {
                    break;
                }
                change.await;
            }
            Err(io::Error::other("the leader has changed"))
        };
        let work = async { work.await.map_err(io::Error::other) };
        rt::block_on(rt::timeout(FRAME_TIMEOUT, work.or(failover))).map_err(io::Error::other)?
    }

    pub(super) fn connect(&self, leader: &str) -> io::Result<Connection> {
        let stream = self.step(leader, TcpStream::connect(leader))?;
        let (protocol, limit) = (Protocol::AgentFiles, MESSAGE_BYTES_MAX);
        let key = self.key.accepted();
        let key = key.ok_or_else(|| io::Error::other("no scheduler has accepted the agent key"))?;
        let dialing = frames::dial(stream, protocol, &key, limit, timeouts::BUNDLE_CONNECT);
        self.step(leader, dialing)
    }

    /// Requests a bundle. Returns the connection and the size of the content that follows on it.
    fn request(
        &self,
        leader: &str,
        id: &BundleId,
        budget: &mut Budget<'_>,
    ) -> Result<(Connection, u64), Cause> {
        let mut connection = self.connect(leader)?;
        let request = encode(&Request::Get(id.clone()));
        self.step(leader, connection.writer.send(&request))?;
        loop {
            match decode(&self.step(leader, connection.reader.receive())?)? {
                Response::Content(size) => return Ok((connection, size)),
                Response::Wait => budget.check(0)?,
                Response::Missing => return Err(Cause::NotUploaded),
                Response::Failed(reason) => return Err(io::Error::other(reason).into()),
                other => return Err(io::Error::other(format!("unexpected {other:?}")).into()),
            }
        }
    }

    /// Waits for a leader, then downloads and verifies a bundle.
    fn download(
        &self,
        id: &BundleId,
        budget: &mut Budget<'_>,
        mut write: impl FnMut(&[u8]) -> Result<(), Cause>,
    ) -> Result<(), Cause> {
        let leader = loop {
            match self.leader() {
                Some(leader) => break leader,
                None => budget.sleep(timeouts::BUNDLE_BACKOFF.double(Duration::ZERO))?,
            }
        };
        let mut transfer = || {
            let (mut connection, size) = self.request(&leader, id, budget)?;
            let (mut hash, mut received) = (Sha256::default(), 0);
            while received < size {
                budget.check(0)?;
                let chunk = self.step(&leader, connection.reader.receive())?;
                received += chunk.len() as u64;
                hash.update(&chunk);
                write(&chunk)?;
            }
            if hash.hex() != id.digest() {
                return Err(io::Error::other("the content does not match its digest").into());
            }
            Ok(())
        };
        transfer().map_err(|cause| match cause {
            Cause::Io(error) => Cause::Download(leader.clone(), error),
            other => other,
        })
    }
}

/// The `Files` of a task.
#[derive(Clone, Debug, Default)]
pub(crate) struct TaskFiles {
    pub(crate) role: String,
    /// Whose cached archives these replace. A temporary task replaces none.
    pub(crate) owner: Option<String>,
    pub(crate) bundles: Vec<Bundle>,
    /// `None` on a host without a scheduler.
    pub(crate) source: Option<BundleSource>,
    /// A directory for downloads that bypass the cache.
    pub(crate) scratch: PathBuf,
}

/// Unpacks all bundles in order, into a sandbox that already belongs to the task's user.
pub(super) fn unpack_all(job: &FetchJob, budget: &mut Budget<'_>) -> Result<Unpacked, FetchError> {
    let mut unpacked = Unpacked::default();
    for bundle in &job.files.bundles {
        let result = with_archive(job, bundle, budget, |file, budget| {
            unpack(job, bundle, file, &mut unpacked, budget)
        });
        result.map_err(|cause| FetchError::Files {
            path: bundle.path.escape_debug().to_string(),
            cause: match cause {
                Cause::TooLarge(mib) => {
                    format!("the files exceed the task's {mib} MB of disk; raise its disk resource")
                }
                other => other.to_string(),
            },
        })?;
    }
    if let (Some(cache), Some(owner)) = (&job.cache, &job.files.owner) {
        let TaskFiles { role, bundles, .. } = &job.files;
        let ids = bundles
            .iter()
            .filter_map(|it| BundleId::new(role, &it.digest));
        cache.replace(owner, &Vec::from_iter(ids.map(Key::Bundle)));
    }
    Ok(unpacked)
}

/// Gets the archive of a bundle, with retries, and passes it to `work`.
fn with_archive(
    job: &FetchJob,
    bundle: &Bundle,
    budget: &mut Budget<'_>,
    mut work: impl FnMut(&File, &mut Budget<'_>) -> Result<(), Cause>,
) -> Result<(), Cause> {
    let standalone = || io::Error::other("no scheduler to download from");
    let source = job.files.source.as_ref().ok_or_else(standalone)?;
    let id = BundleId::new(&job.files.role, &bundle.digest).ok_or(Cause::NotUploaded)?;
    let (mut cache, mut delay, mut attempts) = (job.cache.as_deref(), Duration::ZERO, 1);
    loop {
        let outcome = match cache {
            Some(cache) => cached(source, &id, bundle.size, cache, budget)
                .and_then(|it| work(&it.file, budget)),
            None => {
                uncached(source, &id, &job.files.scratch, budget).and_then(|it| work(&it, budget))
            }
        };
        match outcome {
            Err(Cause::CacheUnusable) => cache = None,
            Err(cause @ Cause::Download(..)) if attempts < ATTEMPTS_MAX => {
                attempts += 1;
                delay = timeouts::BUNDLE_BACKOFF.double(delay);
                log::info!("files {id}: {cause}; retrying in {delay:?}");
                budget.sleep(delay)?;
            }
            outcome => return outcome,
        }
    }
}

fn cached<'a>(
    source: &BundleSource,
    id: &BundleId,
    size: u64,
    cache: &'a Cache,
    budget: &mut Budget<'_>,
) -> Result<Lease<'a>, Cause> {
    match cache.find(&Key::Bundle(id.clone()), budget)? {
        // Skip the hash of a fresh download, or every instance of an update would verify the same file again.
        Lookup::Hit(lease) if lease.is_fresh() || is_intact(&lease.file, id) => Ok(lease),
        Lookup::Hit(lease) => {
            log::warn!("the cached copy of files {id} is corrupt; downloading it again");
            lease.discard();
            Err(Cause::CacheUnusable)
        }
        Lookup::Missing(mut entry) => {
            entry.reserve(size).map_err(|_| Cause::CacheUnusable)?;
            let write = |chunk: &[u8]| entry.write(chunk).map_err(|_| Cause::CacheUnusable);
            source.download(id, budget, write)?;
            if entry.written() < size {
                return Err(Cause::CacheUnusable);
            }
            Ok(entry.finish()?)
        }
        Lookup::Unusable => Err(Cause::CacheUnusable),
    }
}

fn uncached(
    source: &BundleSource,
    id: &BundleId,
    scratch: &Path,
    budget: &mut Budget<'_>,
) -> Result<File, Cause> {
    let entry = Root::beneath(scratch)?.entry(Path::new("download"))?;
    let mut file = entry.create_file(0o600)?;
    // Unlink it immediately, so that no failure leaves it behind.
    entry.remove()?;
    let write = |chunk: &[u8]| file.write_all(chunk).map_err(Cause::Scratch);
    source.download(id, budget, write)?;
    Ok(file)
}

fn is_intact(file: &File, id: &BundleId) -> bool {
    let (mut hash, mut file) = (Sha256::default(), BufReader::with_capacity(64 << 10, file));
    io::copy(&mut file, &mut hash).is_ok() && hash.hex() == id.digest()
}

fn unpack(
    job: &FetchJob,
    bundle: &Bundle,
    file: &File,
    unpacked: &mut Unpacked,
    budget: &mut Budget<'_>,
) -> Result<(), Cause> {
    let user = &job.identity;
    let directory = job.layout.directory_of(bundle, "");
    let root = Root::beneath(&job.sandbox)?.subdirectory(&directory)?;
    as_user(user, || {
        let result = archive::unpack(file, Path::new(""), Kind::Tar, &root, user, budget);
        Ok(result.and_then(|()| match bundle.modified_secs {
            0 => Ok(()),
            secs => archive::set_times(
                file,
                &root,
                &directory,
                secs.cast_signed(),
                unpacked,
                budget,
            ),
        }))
    })?
}
