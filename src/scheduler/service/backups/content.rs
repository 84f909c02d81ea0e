//! Copies bundles between the store and backup files. All functions here block.

use crate::bundles::store::{SYNC_BYTES, Store, check_space};
use crate::bundles::{BundleError, BundleId};
use aurora_backup::{Archive, Entry, bundle_header, section_end};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

fn import_entry(archive: &Archive, entry: &Entry, store: &Arc<Store>) -> Result<(), BundleError> {
    let mut writer = store.write(&entry.id, entry.size)?;
    archive.for_each_chunk(entry, |chunk| writer.append(chunk))?;
    writer.commit()
}

/// Writes a copy that has only these bundles.
fn copy(archive: &Archive, entries: &[Entry], to: &mut File) -> io::Result<()> {
    let mut section = Section::new(to);
    for entry in entries {
        section.begin(&entry.id, entry.size)?;
        archive.for_each_chunk(entry, |chunk| section.append(chunk))?;
    }
    section.finish()?;
    io::copy(&mut archive.tables()?, to)?;
    // The modification time determines a backup's age.
    to.set_modified(archive.metadata()?.modified()?)?;
    to.sync_all()
}

/// Writes the bundle section at the start of a file. Writes nothing if there are no bundles.
struct Section<'a> {
    file: &'a mut File,
    unsynced: u64,
}

impl<'a> Section<'a> {
    fn new(file: &'a mut File) -> Self {
        Self { file, unsynced: 0 }
    }

    fn begin(&mut self, id: &BundleId, size: u64) -> io::Result<()> {
        let is_first = self.file.stream_position()? == 0;
        self.append(&bundle_header(id, size, is_first))
    }

    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all(bytes)?;
        self.unsynced += bytes.len() as u64;
        if self.unsynced >= SYNC_BYTES {
            self.unsynced = 0;
            self.file.sync_data()?;
        }
        Ok(())
    }

    fn add(&mut self, dir: &Path, store: &Arc<Store>, id: &BundleId) -> Result<(), BundleError> {
        let mut reader = store.read(id)?;
        check_space(dir, reader.size)?;
        self.begin(id, reader.size)?;
        while let Some(chunk) = reader.next_chunk()? {
            self.append(&chunk)?;
        }
        Ok(())
    }

    fn finish(mut self) -> io::Result<()> {
        if self.file.stream_position()? == 0 {
            return Ok(());
        }
        self.append(&section_end())
    }
}

/// Writes bundles to a new backup in `dir`. A bundle that fails is skipped, because the tables matter more. Returns
/// those failures.
pub(super) fn write<'a>(
    file: &mut File,
    dir: &Path,
    store: &Arc<Store>,
    ids: impl Iterator<Item = &'a BundleId>,
) -> io::Result<BTreeMap<BundleId, BundleError>> {
    let (mut section, mut skipped) = (Section::new(file), BTreeMap::new());
    for id in ids {
        let start = section.file.stream_position()?;
        if let Err(error) = section.add(dir, store, id) {
            log::warn!("failed to add files {id} to the backup: {error}");
            section.file.set_len(start)?;
            section.file.seek(SeekFrom::Start(start))?;
            skipped.insert(id.clone(), error);
        }
    }
    section.finish().map(|()| skipped)
}

/// Copies the wanted bundles into the store, each from the first of these backups that has an intact copy.
///
/// # Errors
///
/// Fails if the store cannot be written.
pub(super) fn import(
    backups: impl Iterator<Item = PathBuf>,
    store: &Arc<Store>,
    mut wanted: BTreeSet<BundleId>,
) -> Result<(), BundleError> {
    wanted.retain(|id| {
        store.verify(id);
        store.touch(id).is_none()
    });
    for path in backups {
        if wanted.is_empty() {
            break;
        }
        let Ok(archive) = Archive::open(&path) else {
            continue;
        };
        for entry in &archive.entries {
            if !wanted.contains(&entry.id) {
                continue;
            }
            match import_entry(&archive, entry, store) {
                Ok(()) => {
                    log::info!("imported files {} from {}", entry.id, path.display());
                    wanted.remove(&entry.id);
                }
                Err(error @ (BundleError::Disk(..) | BundleError::NoSpace { .. })) => {
                    return Err(error);
                }
                Err(error) => log::warn!(
                    "failed to import files {} from {}: {error}",
                    entry.id,
                    path.display()
                ),
            }
        }
    }
    Ok(())
}

/// Removes bundles from older backups that a newer one also has, once such duplicates exceed `budget` bytes.
/// `backups` is ordered newest first. Old backups are pruned first, so none outlives the content that it needs.
pub(super) fn deduplicate(
    backups: impl Iterator<Item = PathBuf>,
    mut budget: u64,
    draft: &Path,
    create: fn(&Path) -> io::Result<File>,
) -> io::Result<()> {
    let mut newer = BTreeSet::new();
    for path in backups {
        let Ok(mut archive) = Archive::open(&path) else {
            continue;
        };
        let mut entries = std::mem::take(&mut archive.entries);
        let count = entries.len();
        let duplicates = entries.iter().filter(|it| newer.contains(&it.id));
        // Deduplicate each backup entirely or not at all, so that the budget is spent on self-contained backups.
        match budget.checked_sub(duplicates.map(|it| it.size).sum()) {
            Some(rest) => budget = rest,
            None => {
                budget = 0;
                entries.retain(|it| !newer.contains(&it.id));
            }
        }
        if entries.len() < count {
            copy(&archive, &entries, &mut create(draft)?)?;
            fs::rename(draft, &path)?;
        }
        newer.extend(entries.into_iter().map(|it| it.id));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bundles::tests::{get, put};
    use aurora_testkit::temp_dir;

    fn backup(dir: &Path, name: &str, store: &Arc<Store>, ids: &[&BundleId]) -> PathBuf {
        let mut file = File::create(dir.join(name)).unwrap();
        write(&mut file, dir, store, ids.iter().copied()).unwrap();
        file.write_all(b"tables").unwrap();
        dir.join(name)
    }

    fn ids(path: &Path) -> Vec<BundleId> {
        let mut archive = Archive::open(path).unwrap();
        assert!(archive.is_intact().unwrap());
        let entries = std::mem::take(&mut archive.entries);
        let tables = io::read_to_string(archive.tables().unwrap());
        assert_eq!(tables.unwrap(), "tables");
        entries.into_iter().map(|it| it.id).collect()
    }

    #[test]
    fn backup_without_intact_bundles_keeps_the_old_format() {
        let temp = temp_dir("plain");
        let (dir, store) = (temp.path(), Store::open(temp.path().join("store")));
        let id = put(&store, "shop", &[1; 100_000]);
        fs::write(dir.join(format!("store/roles/{id}")), [2; 100_000]).unwrap();
        for ids in [&[][..], &[&id]] {
            assert_eq!(fs::read(backup(dir, "b", &store, ids)).unwrap(), b"tables");
        }
    }

    #[test]
    fn older_backups_share_content_beyond_the_budget() {
        let temp = temp_dir("deduplicate");
        let (dir, store) = (temp.path(), Store::open(temp.path().join("store")));
        let (same, old) = (put(&store, "a", &[1; 100]), put(&store, "a", &[2; 100]));
        let paths = [
            backup(dir, "newest", &store, &[&same]),
            backup(dir, "within", &store, &[&same]),
            backup(dir, "beyond", &store, &[&same, &old]),
            backup(dir, "oldest", &store, &[&same, &old]),
        ];
        let modified = || fs::metadata(&paths[2]).unwrap().modified().unwrap();
        let before = modified();
        let draft = dir.join("draft");
        deduplicate(paths.iter().cloned(), 150, &draft, |it| File::create(it)).unwrap();
        let expected = [
            vec![same.clone()],
            vec![same.clone()],
            vec![old.clone()],
            vec![],
        ];
        assert_eq!(paths.each_ref().map(|it| ids(it)), expected);
        assert_eq!(modified(), before);

        // A corrupt copy is skipped in favor of the next one.
        let mut bytes = fs::read(&paths[1]).unwrap();
        let offset = Archive::open(&paths[1]).unwrap().entries[0].offset;
        bytes[offset as usize] ^= 1;
        fs::write(&paths[1], bytes).unwrap();
        assert!(!Archive::open(&paths[1]).unwrap().is_intact().unwrap());
        let empty = Store::open(dir.join("empty"));
        let wanted = [same.clone(), old.clone()].into();
        import(paths.into_iter().rev(), &empty, wanted).unwrap();
        assert_eq!(get(&empty, &same).unwrap(), [1; 100]);
        assert_eq!(get(&empty, &old).unwrap(), [2; 100]);
    }
}
