//! Copies one directory from the source, and compares a copy with it.

use super::super::store::create_parents;
use super::attributes::{self, Owners};
use super::listing::{self, BLOCK_BYTES, path};
use crate::fetch::DataLink;
use aurora_base::format;
use aurora_base::sha256::Sha256;
use aurora_executor::confined::{Root, remove_tree};
use aurora_executor::root::named;
use aurora_protocol::builds::{CHUNK_BYTES_MAX, FileRange};
use aurora_protocol::data_transfer::{
    Attributes, Bytes, DataQuery, Item, Kind, Page, Part, Position,
};
use rustix::fs::{FileType, Mode, OFlags, fchmod, mknodat};
use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Beside a new directory: a hard link to each file with several names, which saves a table in memory.
const LINKS: &str = ".links";
/// This many zeros become a hole.
const HOLE_BYTES: usize = 4_096;

/// A directory to copy, on another host or on this one.
pub(super) struct SourceDirectory<'a> {
    pub(super) link: &'a DataLink,
    /// Set if the original is on this host. `link` is then used only to detect that the task was killed.
    pub(super) local_root: Option<Root>,
    pub(super) name: &'a str,
    pub(super) owners: &'a Owners,
    pub(super) progress: &'a dyn Fn(String),
}

fn content_bytes(item: &Item) -> u64 {
    match item.part {
        Part::Block { length, .. } => length.min(BLOCK_BYTES),
        Part::Begin(_) | Part::End(_) => 0,
    }
}

/// Removes what may differ in a faithful copy: inode numbers, and the precision of times.
fn comparable(mut item: Item, counts_links: bool) -> Item {
    match &mut item.part {
        // Keep only the fact that the file has several names.
        Part::Begin(Kind::File {
            inode: Some(inode), ..
        }) if counts_links => *inode = (0, 0),
        Part::Begin(Kind::File { inode, .. }) => *inode = None,
        Part::End(Attributes { modified, .. }) => modified.1 = 0,
        Part::Begin(_) | Part::Block { .. } => {}
    }
    item
}

impl SourceDirectory<'_> {
    fn page(&self, from: Position) -> io::Result<Page> {
        self.link.check_alive()?;
        let mut page: Page = match &self.local_root {
            None => self
                .link
                .call(&DataQuery::List(self.name.to_owned(), from))?,
            Some(root) => listing::page(root, &from)?,
        };
        for item in &mut page.items {
            if let Part::End(attributes) = &mut item.part {
                self.owners.translate(attributes);
            }
        }
        Ok(page)
    }

    fn report(&self, verb: &str, bytes: u64) {
        (self.progress)(format!(
            "{verb} '{}': {} so far.",
            self.name,
            format::bytes(bytes)
        ));
    }

    /// Returns the first path at which a copy differs. A hard link may lead out of the original, so only the check of
    /// someone else's copy `counts_links`.
    pub(super) fn difference(
        &self,
        copy: &Path,
        counts_links: bool,
    ) -> io::Result<Option<PathBuf>> {
        let (root, mut bytes) = (Root::beneath(copy)?, 0);
        let mut own = listing::items(|from| listing::page(&root, &from));
        // Both listings end with the directory itself, so an additional file is a difference too.
        for item in listing::items(|from| self.page(from)) {
            let item = comparable(item?, counts_links);
            if own
                .next()
                .transpose()?
                .is_none_or(|it| comparable(it, counts_links) != item)
            {
                return Ok(Some(Path::new(self.name).join(path(&item.path))));
            }
            bytes += content_bytes(&item);
            self.report("Verifying", bytes);
        }
        Ok(own.next().map(|_| self.name.into()))
    }

    /// Fills a directory that only the agent can reach. Keeps the blocks that an earlier attempt has written.
    pub(super) fn copy_to(&self, copy: &Path) -> io::Result<()> {
        let links_path = copy.with_file_name(LINKS);
        create_parents(copy)?;
        // Inode numbers may have been reused since an earlier attempt.
        remove_tree(&links_path)?;
        create_parents(&links_path)?;
        let (root, links) = (Root::beneath(copy)?, Root::beneath(&links_path)?);
        let (mut next, mut bytes) = (Some(Position::default()), 0);
        while let Some(from) = next {
            let page = self.page(from)?;
            let (mut missing, mut missing_bytes) = (Vec::new(), 0);
            for item in &page.items {
                if missing_bytes + content_bytes(item) > CHUNK_BYTES_MAX {
                    self.fetch(copy, &root, &missing)?;
                    (missing, missing_bytes) = (Vec::new(), 0);
                }
                if let Some(range) =
                    prepare(&root, &links, item).map_err(named(path(&item.path)))?
                {
                    missing.push(range);
                    missing_bytes += content_bytes(item);
                }
                bytes += content_bytes(item);
                self.report("Copying", bytes);
            }
            self.fetch(copy, &root, &missing)?;
            for item in &page.items {
                if let (Part::End(wanted), at) = (&item.part, path(&item.path)) {
                    attributes::write(&root, at, wanted, self.owners).map_err(named(at))?;
                }
            }
            next = page.next;
        }
        remove_tree(&links_path)
    }

    fn fetch(&self, copy: &Path, root: &Root, ranges: &[FileRange]) -> io::Result<()> {
        if !aurora_executor::backup::has_room(copy)? {
            return Err(io::Error::other(
                "The disk is too full for the copy. Free some space, and repeat the command.",
            ));
        }
        let Bytes(bytes) = match &self.local_root {
            None => self
                .link
                .call(&DataQuery::Read(self.name.to_owned(), ranges.to_vec()))?,
            Some(root) => super::source::read_ranges(root, ranges)?,
        };
        let mut rest = &bytes[..];
        for range in ranges {
            let block = rest
                .split_off(..range.length as usize)
                .ok_or(ErrorKind::UnexpectedEof)?;
            let at = path(&range.path);
            write_block(root, at, range.offset, block).map_err(named(at))?;
        }
        Ok(())
    }
}

fn open_for_writing(root: &Root, at: &Path) -> io::Result<File> {
    Ok(root
        .open(at, OFlags::WRONLY | OFlags::NOFOLLOW | OFlags::NONBLOCK)?
        .into())
}

fn write_block(root: &Root, at: &Path, offset: u64, block: &[u8]) -> io::Result<()> {
    let file = open_for_writing(root, at)?;
    if !block.chunks(HOLE_BYTES).any(listing::is_zero) {
        return file.write_all_at(block, offset);
    }
    let parts = block.chunks(HOLE_BYTES).zip((offset..).step_by(HOLE_BYTES));
    parts
        .filter(|it| !listing::is_zero(it.0))
        .try_for_each(|(part, offset)| file.write_all_at(part, offset))
}

/// Creates an entry, or returns the range of a block that the copy lacks.
fn prepare(root: &Root, links: &Root, item: &Item) -> io::Result<Option<FileRange>> {
    let at = path(&item.path);
    match item.part {
        Part::Begin(ref kind) if !item.path.is_empty() => {
            create(root, links, at, kind).map(|()| None)
        }
        Part::Block {
            offset,
            length,
            digest,
        } => {
            let found = listing::read_block(&root.open_file(at)?, offset, length)?;
            // An earlier attempt, or another name of the same file, has already written this block.
            if !listing::is_zero(&found) && Sha256::of(found).digest() == digest {
                return Ok(None);
            }
            Ok(Some(FileRange {
                path: item.path.clone(),
                offset,
                length,
            }))
        }
        Part::Begin(_) | Part::End(_) => Ok(None),
    }
}

fn create(root: &Root, links: &Root, at: &Path, kind: &Kind) -> io::Result<()> {
    let entry = root.entry(at)?;
    match kind {
        // An earlier attempt may have made the entry read-only, which would stop an agent that is not root.
        Kind::Directory => Ok(fchmod(entry.create_directory()?, Mode::RWXU)?),
        Kind::File { size, inode } => {
            if entry.file_type() != Some(FileType::RegularFile) {
                entry.create_file(0o600)?;
            }
            if let Some((device, inode)) = inode {
                let first = links.entry(Path::new(&format!("{device}-{inode}")))?;
                match first.stat() {
                    Some(_) => entry.create_hard_link(&first)?,
                    None => first.create_hard_link(&entry)?,
                }
            }
            fchmod(root.open_file(at)?, Mode::RUSR | Mode::WUSR)?;
            open_for_writing(root, at)?.set_len(*size)
        }
        Kind::Symlink(target) => entry.create_symlink(path(target)),
        Kind::Pipe => {
            entry.remove()?;
            let name = at.file_name().unwrap_or_default();
            Ok(mknodat(
                entry.open_parent()?,
                name,
                FileType::Fifo,
                Mode::RUSR,
                0,
            )?)
        }
    }
}
