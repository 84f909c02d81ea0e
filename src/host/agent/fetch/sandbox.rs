//! Populates a sandbox and transfers it to the task's user.

use super::archive::{self, Kind};
use super::bundles::{self, TaskFiles};
use super::cache::{Cache, Key, Lease, Lookup, PendingEntry};
use super::error::{Cause, FetchError};
use super::extract::{self, Guard};
use super::source::{self, Source};
use super::unpacked::Unpacked;
use crate::timeouts;
use aurora_base::backoff::Backoff;
use aurora_base::clock::{self, Instant};
use aurora_base::secret::hide;
use aurora_executor::confined::{Entry, Root, remove_tree};
use aurora_executor::layout::SandboxLayout;
use aurora_protocol::order::{Identity, Uri};
use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::{DirBuilderExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

/// Fetch limit in MiB for a task without a disk limit.
const DEFAULT_MIB: u64 = 1 << 10;
/// Mode of fetched files, which are not executable. Archive members may be.
const FILE_MODE: u32 = 0o644;

const BUFFER_BYTES: usize = 64 << 10;
/// Maximum number of attempts per remote file.
const ATTEMPTS_MAX: u32 = 6;

/// Files to fetch for a task.
#[derive(Clone, Debug)]
pub(crate) struct FetchJob {
    /// The destination directory. It is emptied first.
    pub(crate) sandbox: PathBuf,
    pub(crate) layout: SandboxLayout,
    /// The user who will own the files.
    pub(crate) identity: Identity,
    pub(crate) uris: Vec<Uri>,
    /// The task's `Files`.
    pub(crate) files: TaskFiles,
    /// The task's disk limit; zero means unlimited.
    pub(crate) disk_mb: i64,
    /// Initial retry delay; usually [`timeouts::FETCH_RETRY_DELAY`].
    pub(crate) retry_delay: Duration,
    /// The fetch cache, if enabled.
    pub(crate) cache: Option<Arc<Cache>>,
    /// Set to cancel the fetch.
    pub(crate) is_cancelled: Arc<AtomicBool>,
}

/// The location of a fetched file.
enum FetchedFile<'a> {
    InCache(Lease<'a>),
    InSandbox(File),
}

pub(super) struct Budget<'a> {
    left: u64,
    mib: u64,
    deadline: Instant,
    is_cancelled: &'a AtomicBool,
}

impl Budget<'_> {
    /// Sleeps, returning early if the fetch is canceled.
    pub(super) fn sleep(&mut self, delay: Duration) -> Result<(), Cause> {
        let until = clock::now() + delay;
        while clock::now() < until {
            self.check(0)?;
            std::thread::sleep(
                until
                    .since(clock::now())
                    .min(timeouts::CANCEL_POLL_INTERVAL),
            );
        }
        Ok(())
    }
}

impl Guard for Budget<'_> {
    fn check(&mut self, bytes: u64) -> Result<(), Cause> {
        if self.is_cancelled.load(Ordering::Relaxed) {
            return Err(Cause::Cancelled);
        }
        if clock::now() >= self.deadline {
            return Err(Cause::Timeout(timeouts::FETCH.as_secs()));
        }
        self.left = self
            .left
            .checked_sub(bytes)
            .ok_or(Cause::TooLarge(self.mib))?;
        Ok(())
    }
}

/// Empties the sandbox, fetches all files and transfers them to the task's user. Blocks, for minutes if servers are
/// slow.
///
/// # Errors
///
/// The error identifies the URI or the `Files`. The sandbox's content is then unspecified.
pub(crate) fn fetch(job: &FetchJob) -> Result<Unpacked, FetchError> {
    // Remove leftovers of an interrupted fetch.
    remove_tree(&job.sandbox)?;
    DirBuilder::new().mode(0o700).create(&job.sandbox)?;
    if job.layout.is_clean() {
        for path in job.layout.directories() {
            Root::beneath(&job.sandbox)?
                .entry(path)?
                .create_directory()?;
        }
    }
    let mib = match u64::try_from(job.disk_mb) {
        Ok(0) | Err(_) => DEFAULT_MIB,
        Ok(mib) => mib,
    };
    let mut budget = Budget {
        left: mib << 20,
        mib,
        deadline: clock::now() + timeouts::FETCH,
        is_cancelled: &job.is_cancelled,
    };
    for uri in &job.uris {
        fetch_one(job, uri, &mut budget).map_err(|cause| FetchError::File {
            uri: hide(&uri.value).into_owned(),
            cause: hide(&cause.to_string()).into_owned(),
        })?;
    }
    if job.identity.is_switched {
        chown_tree(&job.sandbox, &job.identity)?;
    }
    // A download from the scheduler may take any time, as long as it makes progress.
    budget.deadline = Instant::NEVER;
    bundles::unpack_all(job, &mut budget)
}

fn fetch_one(job: &FetchJob, uri: &Uri, budget: &mut Budget<'_>) -> Result<(), Cause> {
    let own = file_name(&uri.value);
    let name = uri.output_file.as_deref().unwrap_or(own);
    let bad = || Cause::Name(name.to_owned());
    let path = Path::new(name);
    if !extract::is_plain(path) {
        return Err(bad());
    }
    // The name in the URI determines the format, regardless of the output name.
    let kind = if uri.extract {
        Kind::of_name(own)
    } else {
        Kind::Plain
    };
    let root = Root::beneath(&job.layout.workdir(&job.sandbox))?;
    let entry = extract::entry_for(&root, path)?.ok_or_else(bad)?;
    let mut delay = job.retry_delay;
    let mut attempts_left = ATTEMPTS_MAX;
    loop {
        let bytes_left = budget.left;
        attempts_left -= 1;
        let fetched = match fetch_attempt(job, uri, &entry, budget) {
            Err(cause)
                if attempts_left > 0 && source::is_remote(&uri.value) && cause.is_transient() =>
            {
                log::info!("'{}': {cause}; retrying in {delay:?}", uri.value);
                budget.left = bytes_left;
                budget.sleep(delay)?;
                delay = Backoff::new(job.retry_delay, Duration::MAX).double(delay);
                continue;
            }
            Err(cause) => return Err(cause),
            Ok(fetched) => fetched,
        };
        let file = match &fetched {
            FetchedFile::InSandbox(file) => file,
            FetchedFile::InCache(lease) if kind == Kind::Plain => {
                let mut file = entry.create_file(FILE_MODE)?;
                return extract::copy(&mut &lease.file, &mut file, budget);
            }
            // As in Mesos, a cached archive is not itself copied into the sandbox.
            FetchedFile::InCache(lease) => &lease.file,
        };
        return archive::unpack(file, path, kind, &root, &job.identity, budget);
    }
}

/// Makes one attempt to get a file: from the cache, into the cache, or bypassing it.
fn fetch_attempt<'a>(
    job: &'a FetchJob,
    uri: &Uri,
    entry: &Entry,
    budget: &mut Budget<'_>,
) -> Result<FetchedFile<'a>, Cause> {
    let found = match job.cache.as_deref().filter(|_| uri.is_cached) {
        Some(cache) => cache.find(&Key::new(&job.identity, &uri.value), budget)?,
        None => Lookup::Unusable,
    };
    let open = |budget: &Budget<'_>| {
        let left = budget.deadline.since(clock::now());
        source::open_uri(&uri.value, &job.identity, left)
    };
    let pending = match found {
        Lookup::Hit(lease) => return Ok(FetchedFile::InCache(lease)),
        Lookup::Missing(pending) => Some(pending),
        Lookup::Unusable => None,
    };
    let mut from = open(budget)?;
    if let Some(pending) = pending {
        match fill(pending, &mut from, budget)? {
            FillOutcome::Cached(lease) => return Ok(FetchedFile::InCache(lease)),
            FillOutcome::Unread => {}
            FillOutcome::PartlyRead => from = open(budget)?,
        }
        log::info!("'{}' does not fit into the fetch cache", uri.value);
    }
    let mut file = entry.create_file(FILE_MODE)?;
    extract::copy(&mut from.reader, &mut file, budget)?;
    Ok(FetchedFile::InSandbox(file))
}

/// Result of reading a file into the cache.
enum FillOutcome<'a> {
    /// The file does not fit, and part of the source was consumed.
    PartlyRead,
    /// The file does not fit, and the source is unread.
    Unread,
    /// The file is cached.
    Cached(Lease<'a>),
}

/// Reads a file into the cache. It counts toward the task's limit only when it is copied from there, but a file above
/// the limit is rejected here.
fn fill<'a>(
    mut pending: PendingEntry<'a>,
    from: &mut Source,
    budget: &mut Budget<'_>,
) -> Result<FillOutcome<'a>, Cause> {
    let limit = budget.left;
    if from.length.is_some_and(|length| length > limit) {
        return Err(Cause::TooLarge(budget.mib));
    }
    if !from.is_bounded || pending.reserve(from.length.unwrap_or(0)).is_err() {
        return Ok(FillOutcome::Unread);
    }
    let mut buffer = vec![0; BUFFER_BYTES];
    loop {
        let count = match from.reader.read(&mut buffer) {
            Ok(0) => break,
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error.into()),
        };
        budget.check(0)?;
        if pending.written() + count as u64 > limit {
            return Err(Cause::TooLarge(budget.mib));
        }
        if pending.write(&buffer[..count]).is_err() {
            return Ok(FillOutcome::PartlyRead);
        }
    }
    // A local file may have changed while it was read.
    if from
        .length
        .is_some_and(|length| length != pending.written())
    {
        return Ok(FillOutcome::PartlyRead);
    }
    Ok(FillOutcome::Cached(pending.finish()?))
}

fn file_name(uri: &str) -> &str {
    let path = if uri.contains("://") && !uri.starts_with("file://") {
        uri.split(['?', '#']).next().unwrap_or(uri)
    } else {
        uri
    };
    path.rsplit('/').next().unwrap_or(path)
}

/// Makes the user the owner of a tree, without following symlinks. The root comes last, so the user cannot enter it
/// earlier.
fn chown_tree(path: &Path, identity: &Identity) -> io::Result<()> {
    let mut open = vec![path.to_owned()];
    while let Some(directory) = open.pop() {
        for entry in fs::read_dir(&directory)? {
            let entry = entry?;
            lchown(entry.path(), Some(identity.uid), Some(identity.gid))?;
            if entry.file_type()?.is_dir() {
                open.push(entry.path());
            }
        }
    }
    lchown(path, Some(identity.uid), Some(identity.gid))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_name_is_taken_from_uri() {
        for (uri, name) in [
            ("/a/b.tar", "b.tar"),
            ("file:///a/b#c?d", "b#c?d"),
            ("http://h/a/b.tgz?x=/y#z", "b.tgz"),
            ("https://h/", ""),
        ] {
            assert_eq!(file_name(uri), name);
        }
    }
}
