//! Lists a tree with the digests of its content, one bounded page at a time.

use super::super::stamp::LOST_AND_FOUND;
use super::attributes;
use crate::timeouts;
use aurora_base::clock::{self, Instant};
use aurora_base::sha256::Sha256;
use aurora_executor::confined::Root;
use aurora_executor::root::named;
use aurora_protocol::bundles::encode;
use aurora_protocol::data_transfer::{Item, Kind, Page, Part, Position};
use rustix::fs::{Dir, FileType, OFlags, SeekFrom, seek};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::ffi::{OsStr, OsString};
use std::fs::{File, Metadata};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;

pub(super) const BLOCK_BYTES: u64 = 128 << 10;
/// A page ends at this size, or after [`timeouts::DATA_LISTING_PAGE`].
const PAGE_BYTES: usize = 256 << 10;
/// A larger directory is read several times, instead of being held in memory.
const NAMES_MAX: usize = 4_096;
const DEPTH_MAX: usize = 256;
const END: u64 = u64::MAX;

pub(super) fn path(bytes: &[u8]) -> &Path {
    Path::new(OsStr::from_bytes(bytes))
}

pub(super) fn is_zero(bytes: &[u8]) -> bool {
    // Comparing slices is much faster than testing each byte.
    static ZEROS: [u8; 1_024] = [0; 1_024];
    bytes.chunks(ZEROS.len()).all(|it| ZEROS.starts_with(it))
}

pub(super) fn read_block(file: &File, offset: u64, length: u64) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length.min(BLOCK_BYTES) as usize];
    file.read_exact_at(&mut bytes, offset)?;
    Ok(bytes)
}

pub(super) fn page(root: &Root, from: &Position) -> io::Result<Page> {
    let mut walk = Walk {
        root,
        page: Page::default(),
        bytes: 0,
        deadline: None,
    };
    walk.visit(Path::new(""), Some(from))?;
    Ok(walk.page)
}

/// Returns the items of all the pages that `fetch` returns.
pub(super) fn items(
    mut fetch: impl FnMut(Position) -> io::Result<Page>,
) -> impl Iterator<Item = io::Result<Item>> {
    let (mut items, mut next) = (Vec::new().into_iter(), Some(Position::default()));
    std::iter::from_fn(move || {
        while items.as_slice().is_empty() {
            match fetch(next.take()?) {
                Ok(page) => (items, next) = (page.items.into_iter(), page.next),
                Err(error) => return Some(Err(error)),
            }
        }
        items.next().map(Ok)
    })
}

struct Walk<'a> {
    root: &'a Root,
    page: Page,
    bytes: usize,
    /// Set once the walk has advanced, so that a slow disk cannot make it return to the same position.
    deadline: Option<Instant>,
}

impl Walk<'_> {
    /// Whether the page has ended. If it is full, the next one starts at this position.
    fn ends_before(&mut self, at: &Path, offset: u64) -> bool {
        let deadline = *self
            .deadline
            .get_or_insert_with(|| clock::now() + timeouts::DATA_LISTING_PAGE);
        if self.page.next.is_none() && (self.bytes >= PAGE_BYTES || clock::now() > deadline) {
            let path = at.as_os_str().as_bytes().to_vec();
            self.page.next = Some(Position { path, offset });
        }
        self.page.next.is_some()
    }

    fn push(&mut self, at: &Path, part: Part) {
        let path = at.as_os_str().as_bytes().to_vec();
        let item = Item { path, part };
        self.bytes += encode(&item).len();
        self.page.items.push(item);
    }

    /// `from` is the start of the page, if that is at or below this entry.
    fn visit(&mut self, at: &Path, from: Option<&Position>) -> io::Result<()> {
        let Some((kind, found)) = self.inspect(at).map_err(named(at))? else {
            return Ok(());
        };
        let child = from.and_then(|it| path(&it.path).strip_prefix(at).ok()?.iter().next());
        let offset = match (from, child) {
            // The previous page ended in this very entry, as in the middle of a large file.
            (Some(from), None) => from.offset,
            _ => 0,
        };
        if child.is_none() && offset == 0 {
            if self.ends_before(at, 0) {
                return Ok(());
            }
            self.push(at, Part::Begin(kind));
        }
        if let Some(child) = child {
            self.visit(&at.join(child), from)?;
        }
        if found.is_dir() && offset != END {
            self.visit_children(at, child.unwrap_or_default().to_owned())?;
        } else if found.is_file() {
            self.visit_blocks(at, offset, found.len())
                .map_err(named(at))?;
        }
        if !self.ends_before(at, END) {
            self.push(
                at,
                Part::End(attributes::read(self.root, at, &found).map_err(named(at))?),
            );
        }
        Ok(())
    }

    /// Returns `None` for an entry that is not data.
    fn inspect(&self, at: &Path) -> io::Result<Option<(Kind, Metadata)>> {
        if at.iter().count() > DEPTH_MAX {
            return Err(io::Error::other(format!(
                "it is nested more than {DEPTH_MAX} levels deep"
            )));
        }
        let found = File::from(self.root.open(at, OFlags::PATH | OFlags::NOFOLLOW)?).metadata()?;
        let is_empty = || self.names(at, OsStr::new("")).is_ok_and(|it| it.is_empty());
        let kind = match FileType::from_raw_mode(found.mode()) {
            FileType::Directory if at == Path::new(LOST_AND_FOUND) && is_empty() => {
                return Ok(None);
            }
            FileType::Directory => Kind::Directory,
            FileType::RegularFile => Kind::File {
                size: found.len(),
                inode: (found.nlink() > 1).then(|| (found.dev(), found.ino())),
            },
            FileType::Symlink => Kind::Symlink(
                self.root
                    .entry(at)?
                    .read_link()?
                    .into_os_string()
                    .into_vec(),
            ),
            FileType::Fifo => Kind::Pipe,
            // A copy of a socket is useless: a server has to create a new one to listen.
            FileType::Socket => return Ok(None),
            _ => return Err(attributes::unsupported("it is a device")),
        };
        Ok(Some((kind, found)))
    }

    /// Returns the first names in a directory that follow `after`.
    fn names(&self, at: &Path, after: &OsStr) -> io::Result<BTreeSet<OsString>> {
        let mut names = BTreeSet::<OsString>::new();
        for entry in Dir::new(self.root.open(at, OFlags::DIRECTORY | OFlags::NOFOLLOW)?)? {
            let entry = entry?;
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            let fits =
                names.len() < NAMES_MAX || names.last().is_some_and(|it| name < it.as_os_str());
            if fits && name > after && name != "." && name != ".." {
                names.insert(name.to_owned());
            }
            if names.len() > NAMES_MAX {
                names.pop_last();
            }
        }
        Ok(names)
    }

    fn visit_children(&mut self, at: &Path, mut after: OsString) -> io::Result<()> {
        let mut has_more = true;
        while has_more && self.page.next.is_none() {
            let names = self.names(at, &after).map_err(named(at))?;
            debug_assert!(
                names.len() <= NAMES_MAX,
                "a larger batch would end the listing early"
            );
            has_more = names.len() == NAMES_MAX;
            for name in names {
                self.visit(&at.join(&name), None)?;
                if self.page.next.is_some() {
                    break;
                }
                after = name;
            }
        }
        Ok(())
    }

    fn visit_blocks(&mut self, at: &Path, mut offset: u64, size: u64) -> io::Result<()> {
        let file = self.root.open_file(at)?;
        while offset < size && (offset == 0 || !self.ends_before(at, offset)) {
            offset = match seek(&file, SeekFrom::Data(offset)) {
                Ok(data) => data - data % BLOCK_BYTES,
                Err(Errno::NXIO) => break,
                // The file system cannot find holes.
                Err(_) => offset,
            };
            let bytes = read_block(&file, offset, size.saturating_sub(offset))?;
            if !is_zero(&bytes) {
                let (length, digest) = (bytes.len() as u64, Sha256::of(&bytes).digest());
                self.push(
                    at,
                    Part::Block {
                        offset,
                        length,
                        digest,
                    },
                );
            }
            offset += BLOCK_BYTES;
        }
        Ok(())
    }
}
