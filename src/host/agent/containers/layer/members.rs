//! Reads the members of a layer's tar stream.
//!
//! The `tar` crate only decodes header blocks here. Its reader cannot parse PAX values that contain a newline, as file
//! capabilities may, does not support the PAX sparse formats, and expands holes into zeros.

use std::ffi::OsString;
use std::io::{self, ErrorKind, Read, Take};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use tar::{EntryType, GnuExtSparseHeader, GnuSparseHeader, Header};

const BLOCK_BYTES: u64 = 512;
/// Limit on the long names, PAX records and sparse map of one member.
const HEADER_BYTES_MAX: u64 = 1 << 20;

/// A range of a file that has data.
#[derive(Clone, Copy, Debug)]
pub(super) struct Extent {
    pub offset: u64,
    pub length: u64,
}

/// A file, with its extended headers applied.
#[derive(Debug)]
pub(super) struct Member {
    pub kind: EntryType,
    pub path: PathBuf,
    pub link: PathBuf,
    pub mode: u32,
    pub uid: u32,
    pub gid: u32,
    pub mtime: i64,
    /// The file's length, including holes.
    pub size: u64,
    /// The ranges that the following content is written to.
    pub extents: Vec<Extent>,
    records: Records,
}

impl Member {
    /// The names and values of its extended attributes.
    pub(super) fn xattrs(&self) -> impl Iterator<Item = (&str, &[u8])> {
        let records = self.records.0.iter();
        records.filter_map(|(key, value)| Some((key.strip_prefix("SCHILY.xattr.")?, &value[..])))
    }
}

/// PAX records, in order. For duplicate keys, the last one wins.
#[derive(Debug, Default)]
struct Records(Vec<(String, Vec<u8>)>);

fn invalid(what: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, format!("invalid tar {what}"))
}

fn parse_number(digits: &[u8]) -> io::Result<u64> {
    let number = str::from_utf8(digits).ok().and_then(|it| it.parse().ok());
    number.ok_or_else(|| invalid("number"))
}

impl Records {
    /// Adds records of the form `LENGTH KEY=VALUE\n`.
    fn parse(&mut self, mut bytes: &[u8]) -> Option<()> {
        while bytes.first().is_some_and(|it| *it != 0) {
            let space = bytes.iter().position(|it| *it == b' ')?;
            let length = parse_number(&bytes[..space]).ok()?.try_into().ok()?;
            let (record, rest) = bytes.split_at_checked(length)?;
            let pair = record.get(space + 1..)?.strip_suffix(b"\n")?;
            let equals = pair.iter().position(|it| *it == b'=')?;
            let key = String::from_utf8_lossy(&pair[..equals]).into_owned();
            self.0.push((key, pair[equals + 1..].to_vec()));
            bytes = rest;
        }
        Some(())
    }

    fn get(&self, key: &str) -> Option<&[u8]> {
        let (_, value) = self.0.iter().rfind(|(it, _)| it == key)?;
        Some(&value[..]).filter(|it| !it.is_empty())
    }

    fn number(&self, key: &str) -> io::Result<Option<u64>> {
        self.get(key).map(parse_number).transpose()
    }
}

/// Reads the members of an archive and their content.
pub(super) struct MemberReader<R> {
    /// Limited to the current content.
    reader: Take<R>,
    padding: u64,
    /// What remains of [`HEADER_BYTES_MAX`].
    budget: u64,
}

impl<R: Read> MemberReader<R> {
    pub(super) fn new(reader: R) -> Self {
        Self {
            reader: reader.take(0),
            padding: 0,
            budget: 0,
        }
    }

    pub(super) fn content(&mut self) -> &mut impl Read {
        &mut self.reader
    }

    pub(super) fn next_member(&mut self) -> io::Result<Option<Member>> {
        let mut records = Records::default();
        self.budget = HEADER_BYTES_MAX;
        while let Some(header) = self.next_header()? {
            let key = match header.entry_type() {
                EntryType::GNULongName => Some("path"),
                EntryType::GNULongLink => Some("linkpath"),
                EntryType::XHeader => None,
                // Docker ignores these as well.
                EntryType::XGlobalHeader => {
                    self.begin_content(header.entry_size()?);
                    continue;
                }
                _ => return self.member(&header, records).map(Some),
            };
            let size = header.entry_size()?;
            self.begin_content(size);
            let mut bytes = self.read_metadata(size)?;
            if let Some(key) = key {
                bytes.truncate(bytes.iter().position(|it| *it == 0).unwrap_or(bytes.len()));
                records.0.push((key.to_owned(), bytes));
            } else {
                records.parse(&bytes).ok_or_else(|| invalid("PAX record"))?;
            }
        }
        Ok(None)
    }

    fn next_header(&mut self) -> io::Result<Option<Header>> {
        io::copy(&mut self.reader, &mut io::sink())?;
        if self.reader.limit() > 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        self.reader.set_limit(self.padding + BLOCK_BYTES);
        let mut bytes = Vec::new();
        self.reader.read_to_end(&mut bytes)?;
        // Some builders omit the last padding and the end marker.
        let block = bytes.get(self.padding as usize..).unwrap_or_default();
        if block.iter().all(|it| *it == 0) {
            return Ok(None);
        }
        if block.len() < BLOCK_BYTES as usize {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let header = Header::from_byte_slice(block);
        let mut expected = header.clone();
        expected.set_cksum();
        if header.cksum().ok() != expected.cksum().ok() {
            return Err(invalid(
                "header: the layer is not a tar archive, or is corrupt",
            ));
        }
        Ok(Some(header.clone()))
    }

    fn begin_content(&mut self, size: u64) {
        self.reader.set_limit(size);
        self.padding = size.wrapping_neg() % BLOCK_BYTES;
    }

    fn read_metadata(&mut self, size: u64) -> io::Result<Vec<u8>> {
        let too_long = || io::Error::other("a tar header is too long: the limit is 1 MiB");
        self.budget = self.budget.checked_sub(size).ok_or_else(too_long)?;
        let mut bytes = vec![0; size as usize];
        self.reader.read_exact(&mut bytes)?;
        Ok(bytes)
    }

    fn member(&mut self, header: &Header, records: Records) -> io::Result<Member> {
        let path = records.get("GNU.sparse.name").or(records.get("path"));
        let path = path.map_or_else(|| header.path_bytes().into_owned(), <[u8]>::to_vec);
        let link = records.get("linkpath").map(<[u8]>::to_vec);
        let link = link.or_else(|| Some(header.link_name_bytes()?.into_owned()));
        let mut kind = header.entry_type();
        // Old tar formats mark a directory only by its trailing slash.
        if kind.is_file() && path.ends_with(b"/") {
            kind = EntryType::Directory;
        }
        // Types 1 to 6 have no content, whatever their size field holds.
        let stored = match (kind.as_byte(), records.number("size")?) {
            (b'1'..=b'6', _) => 0,
            (_, Some(size)) => size,
            (_, None) => header.entry_size()?,
        };
        let (size, map) = if kind == EntryType::GNUSparse {
            let map = self.gnu_sparse_map(header)?;
            self.begin_content(stored);
            (header.size()?, map)
        } else {
            self.begin_content(stored);
            let size = records.number("GNU.sparse.realsize")?;
            match size.or(records.number("GNU.sparse.size")?) {
                Some(size) => (size, self.pax_sparse_map(&records)?),
                None => (stored, vec![0, stored]),
            }
        };
        // Blank or invalid IDs count as root.
        let id = |key, field: io::Result<u64>| {
            let id = records.number(key).ok().flatten().or(field.ok());
            let id = id.and_then(|it| u32::try_from(it).ok());
            id.filter(|it| *it != u32::MAX).unwrap_or(0)
        };
        let mtime = records
            .get("mtime")
            .and_then(|it| it.split(|it| *it == b'.').next());
        let mtime = mtime.map_or_else(|| header.mtime(), parse_number);
        Ok(Member {
            kind,
            path: OsString::from_vec(path).into(),
            link: OsString::from_vec(link.unwrap_or_default()).into(),
            mode: header.mode().unwrap_or(0) & 0o7777,
            uid: id("uid", header.uid()),
            gid: id("gid", header.gid()),
            mtime: mtime.unwrap_or(0).try_into().unwrap_or(0),
            size,
            extents: extents(&map, size, self.reader.limit())
                .ok_or_else(|| invalid("sparse map"))?,
            records,
        })
    }

    /// Offsets and lengths from the header and its extension blocks.
    fn gnu_sparse_map(&mut self, header: &Header) -> io::Result<Vec<u64>> {
        let gnu = header.as_gnu().ok_or_else(|| invalid("sparse header"))?;
        let mut map = Vec::new();
        let mut add = |entries: &[GnuSparseHeader]| {
            for entry in entries.iter().filter(|it| !it.is_empty()) {
                map.extend([entry.offset()?, entry.length()?]);
            }
            io::Result::Ok(())
        };
        add(&gnu.sparse)?;
        let mut is_extended = gnu.is_extended();
        while is_extended {
            self.begin_content(BLOCK_BYTES);
            let mut block = GnuExtSparseHeader::new();
            let bytes = self.read_metadata(BLOCK_BYTES)?;
            block.as_mut_bytes().copy_from_slice(&bytes);
            add(block.sparse())?;
            is_extended = block.is_extended();
        }
        Ok(map)
    }

    /// Offsets and lengths in GNU's PAX formats: 0.1 and 0.0 have them in records, 1.0 before the content.
    fn pax_sparse_map(&mut self, records: &Records) -> io::Result<Vec<u64>> {
        if let Some(map) = records.get("GNU.sparse.map") {
            return map.split(|it| *it == b',').map(parse_number).collect();
        }
        if records.number("GNU.sparse.major")? != Some(1) {
            let keys = ["GNU.sparse.offset", "GNU.sparse.numbytes"];
            let map = records
                .0
                .iter()
                .filter(|(key, _)| keys.contains(&key.as_str()));
            return map.map(|(_, value)| parse_number(value)).collect();
        }
        // One number per line: the count of extents, then their offsets and lengths.
        let (mut numbers, mut digits) = (Vec::new(), Vec::new());
        loop {
            for byte in self.read_metadata(BLOCK_BYTES)? {
                if byte != b'\n' {
                    digits.push(byte);
                    continue;
                }
                numbers.push(parse_number(&std::mem::take(&mut digits))?);
                if numbers[0].checked_mul(2) == Some(numbers.len() as u64 - 1) {
                    return Ok(numbers.split_off(1));
                }
            }
        }
    }
}

/// Pairs up a map whose extents are ascending, lie within `size`, and add up to the `stored` bytes.
fn extents(map: &[u64], size: u64, stored: u64) -> Option<Vec<Extent>> {
    let (mut extents, mut end, mut total) = (Vec::new(), 0, 0);
    for pair in map.chunks(2) {
        let [offset, length] = *pair else {
            return None;
        };
        end = offset
            .checked_add(length)
            .filter(|it| offset >= end && *it <= size)?;
        total += length;
        extents.push(Extent { offset, length });
    }
    (total == stored).then_some(extents)
}
