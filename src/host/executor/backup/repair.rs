//! Fixes the ownership of the files that restic has restored, and makes them sparse again.

use rustix::fs::{FallocateFlags, fallocate};
use std::fs::{self, File, FileTimes, Metadata};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt, lchown};
use std::path::{Path, PathBuf};

/// The user and group ID of the job's role in the backup's user namespace.
const ROLE_ID: u32 = 0;
/// The ID that the backup's user namespace shows for any host user or group that is not mapped.
const UNMAPPED_ID: u32 = 65_534;
/// Smaller files are not searched for holes.
const SPARSE_BYTES_MIN: u64 = 1 << 20;
const HOLE_BYTES: usize = 64 << 10;

/// Changes the owner of unmapped users' files to the role. Returns the number of such files and one example, if there
/// are any.
pub(super) fn run(root: &Path, makes_holes: bool) -> io::Result<Option<(u64, PathBuf)>> {
    // In a directory that belongs to an image's user, ID 65534 is the image's own `nobody`, and must stay.
    let adopts = root.metadata()?.uid() == ROLE_ID;
    let mut pending = vec![root.to_owned()];
    let mut adopted = None;
    while let Some(path) = pending.pop() {
        let found = path.symlink_metadata()?;
        let [uid, gid] =
            [found.uid(), found.gid()].map(|it| (it == UNMAPPED_ID).then_some(ROLE_ID));
        if adopts && uid.or(gid).is_some() {
            lchown(&path, uid, gid)?;
            let name = || Path::new(".").join(path.strip_prefix(root).unwrap_or(&path));
            adopted.get_or_insert_with(|| (0, name())).0 += 1;
        }
        if makes_holes && found.is_file() && found.len() >= SPARSE_BYTES_MIN {
            // Ignore errors: the content is correct even if the file system does not support sparse files.
            make_holes(&path, &found).unwrap_or_default();
        }
        // Without a user namespace, the role may be unable to read one of its own directories, whose owner is then
        // already correct.
        if found.is_dir()
            && let Ok(entries) = fs::read_dir(&path)
        {
            pending.extend(entries.flatten().map(|it| it.path()));
        }
    }
    Ok(adopted)
}

fn make_holes(path: &Path, found: &Metadata) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    let zeros = vec![0; HOLE_BYTES];
    let mut block = vec![0; HOLE_BYTES];
    for offset in (0..found.len()).step_by(HOLE_BYTES) {
        if file.read_at(&mut block, offset)? == HOLE_BYTES && block == zeros {
            let flags = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
            fallocate(&file, flags, offset, HOLE_BYTES as u64)?;
        }
    }
    let times = FileTimes::new().set_accessed(found.accessed()?);
    file.set_times(times.set_modified(found.modified()?))
}
