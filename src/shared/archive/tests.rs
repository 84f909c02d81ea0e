use super::*;
use std::fs::{self, File, Permissions};
use std::io::{Read, Write};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, symlink};
use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use tar::{EntryType, Header};

struct Scratch(tempfile::TempDir);

impl Scratch {
    fn new() -> Self {
        let scratch = Self(tempfile::tempdir().unwrap());
        scratch.write("src/file", "new");
        scratch.write("src/sub/inner", "inner");
        fs::create_dir(scratch.path("dst")).unwrap();
        scratch
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::create_dir_all(parent(&self.path(name))).unwrap();
        fs::write(self.path(name), text).unwrap();
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn chmod(&self, name: &str, mode: u32) {
        fs::set_permissions(self.path(name), Permissions::from_mode(mode)).unwrap();
    }

    fn mode(&self, name: &str) -> u32 {
        fs::metadata(self.path(name)).unwrap().mode() & 0o7777
    }

    fn list(&self, name: &str) -> String {
        let entries = fs::read_dir(self.path(name)).unwrap();
        let names = entries.map(|it| it.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.collect();
        names.sort();
        names.join(" ")
    }

    fn pack_to(&self, source: &str, out: impl Write) -> io::Result<Vec<String>> {
        let (source, mut warnings) = (self.path(source), Vec::new());
        let mut warn = |warning| warnings.push(warning);
        pack(&access(), &source, source_name(&source), out, &mut warn)?;
        Ok(warnings)
    }

    fn pack(&self, source: &str) -> Vec<u8> {
        let mut archive = Vec::new();
        self.pack_to(source, &mut archive).unwrap();
        archive
    }

    fn unpack(&self, archive: &[u8], target: &str) -> io::Result<()> {
        unpack(&access(), archive, None, &self.path(target))
    }

    fn copy(&self, source: &str, target: &str) -> io::Result<()> {
        self.unpack(&self.pack(source), target)
    }
}

fn access() -> FileAccess {
    FileAccess::new(Devices::All).unwrap()
}

fn mkfifo(path: &Path) {
    rustix::fs::mkfifoat(rustix::fs::CWD, path, 0o600.into()).unwrap();
}

/// An archive of empty members, each with a type, a name and a link target.
fn archive(members: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for (kind, name, link) in members {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.as_old_mut().linkname[..link.len()].copy_from_slice(link.as_bytes());
        header.set_entry_type(*kind);
        header.set_size(0);
        header.set_mode(0o4755);
        header.set_cksum();
        bytes.extend(header.as_bytes());
    }
    bytes.extend([0; 2 * BLOCK_BYTES]);
    bytes
}

#[test]
fn destination_follows_the_rules_of_cp() {
    for (source, target, expected) in [
        ("src/file", "dst", "dst/file"),
        ("src/file", "dst/", "dst/file"),
        ("src/file", "dst/other", "dst/other"),
        ("src/file", "link", "dst/file"),
        ("src", "dst", "dst/src/file"),
        ("src/", "dst", "dst/src/file"),
        ("src", "dst/other", "dst/other/file"),
        ("src", "dst/other/", "dst/other/file"),
        ("src/.", "dst", "dst/file"),
        ("src/.", "link", "dst/file"),
        ("src/.", "dst/other", "dst/other/file"),
        ("src/sub/..", "dst", "dst/file"),
        ("current", "dst", "dst/current"),
    ] {
        let it = Scratch::new();
        symlink("dst", it.path("link")).unwrap();
        symlink("src/file", it.path("current")).unwrap();
        it.copy(source, target).unwrap();
        assert_eq!(it.read(expected), "new", "{source} {target}");
        assert!(!it.list("dst").contains(STAGING_PREFIX));
    }
    for (source, target) in [
        ("src/file", "dst/none/"),
        ("src/file", "dst/none/file"),
        ("src", "dst/none/other"),
        ("src/sub", "src/file"),
    ] {
        let it = Scratch::new();
        assert!(it.copy(source, target).is_err(), "{source} {target}");
        assert_eq!(it.list("dst"), "");
    }
}

#[test]
fn overwrite_keeps_modes_links_and_other_files() {
    let it = Scratch::new();
    for name in ["dst/file", "dst/sub/inner", "dst/sub/other", "real"] {
        it.write(name, "old content");
        it.chmod(name, 0o640);
    }
    it.chmod("dst/sub", 0o711);
    fs::hard_link(it.path("dst/sub/inner"), it.path("twin")).unwrap();
    symlink("real", it.path("link")).unwrap();
    it.copy("src/.", "dst").unwrap();
    it.copy("src/sub/inner", "dst/file").unwrap();
    it.copy("src/sub/inner", "link").unwrap();
    for name in ["dst/file", "dst/sub/inner", "twin", "real"] {
        assert_eq!((it.read(name).as_str(), it.mode(name)), ("inner", 0o640));
    }
    assert!(it.path("link").is_symlink());
    assert_eq!(it.list("dst/sub"), "inner other");
    assert_eq!(it.mode("dst/sub"), 0o711);
}

#[test]
fn conflict_changes_nothing() {
    let it = Scratch::new();
    it.write("dst/sub", "a file");
    let error = it.copy("src/.", "dst").unwrap_err().to_string();
    assert!(error.contains("cannot overwrite"), "{error}");
    assert_eq!(it.list("dst"), "sub");
}

#[test]
fn directory_copy_keeps_unusual_entries_and_skips_sockets() {
    let it = Scratch::new();
    let long = "n".repeat(255);
    let names = [b"-rf a\n\\*".as_slice(), b"\xff\xfe", long.as_bytes()].map(OsStr::from_bytes);
    for name in names {
        fs::write(it.path("src").join(name), name.as_bytes()).unwrap();
    }
    symlink(&long, it.path("src/link")).unwrap();
    mkfifo(&it.path("src/fifo"));
    let _socket = UnixListener::bind(it.path("src/socket")).unwrap();
    it.chmod("src/sub", 0o500);
    let mut archive = Vec::new();
    let warnings = it.pack_to("src", &mut archive).unwrap();
    assert!(matches!(&warnings[..], [one] if one.contains("socket")));
    it.unpack(&archive, "copy").unwrap();
    for name in names {
        let content = fs::read(it.path("copy").join(name)).unwrap();
        assert_eq!(content, name.as_bytes());
    }
    assert_eq!(
        fs::read_link(it.path("copy/link")).unwrap(),
        Path::new(&long)
    );
    assert!(
        it.path("copy/fifo")
            .metadata()
            .unwrap()
            .file_type()
            .is_fifo()
    );
    assert_eq!(it.mode("copy/sub"), 0o500);
    it.chmod("src/sub", 0o700);
    it.chmod("copy/sub", 0o700);
}

#[test]
fn pipes_and_devices_are_written_to_and_not_replaced() {
    let it = Scratch::new();
    mkfifo(&it.path("fifo"));
    let path = it.path("fifo");
    let reader = std::thread::spawn(move || fs::read_to_string(path).unwrap());
    it.copy("src/file", "fifo").unwrap();
    assert_eq!(reader.join().unwrap(), "new");
    assert!(it.pack_to("fifo", io::sink()).is_err());
    let restricted = FileAccess::new(Devices::Null).unwrap();
    assert!(restricted.write(Path::new("/dev/null")).is_ok());
    assert!(restricted.write(Path::new("/dev/zero")).is_err());
}

/// Changes the length of a file whenever the archive is written to.
struct Resizer(File, u64, Vec<u8>);

impl Write for Resizer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.set_len(self.1)?;
        self.2.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[test]
fn growing_file_is_truncated_and_shrinking_file_fails() {
    const SIZE: u64 = 2 << 20;
    for new_size in [2 * SIZE, 0] {
        let it = Scratch::new();
        let file = File::create(it.path("log")).unwrap();
        file.set_len(SIZE).unwrap();
        let mut out = Resizer(file, new_size, Vec::new());
        assert_eq!(it.pack_to("log", &mut out).is_ok(), new_size > SIZE);
        assert_eq!(it.unpack(&out.2, "dst").is_ok(), new_size > SIZE);
        let size = it.path("dst/log").metadata().map(|it| it.len());
        assert_eq!(size.ok(), (new_size > SIZE).then_some(SIZE));
    }
}

#[test]
fn file_without_a_size_is_read_to_its_end() {
    let it = Scratch::new();
    it.copy("/proc/self/status", "dst").unwrap();
    assert!(it.read("dst/status").contains("Pid:"));
}

#[test]
fn truncated_archive_changes_nothing() {
    let it = Scratch::new();
    it.write("dst/file", "old");
    for source in ["src/file", "src", "src/."] {
        let archive = it.pack(source);
        for length in (0..archive.len()).step_by(BLOCK_BYTES / 2) {
            assert!(it.unpack(&archive[..length], "dst").is_err(), "{length}");
            assert_eq!([it.list("dst"), it.read("dst/file")], ["file", "old"]);
        }
    }
}

#[test]
fn archive_cannot_write_outside_the_target() {
    use EntryType::{Directory, Link, Regular, Symlink};
    let it = Scratch::new();
    let absolute = it.path("src/file").display().to_string();
    let outside = it.path("src").display().to_string();
    let (absolute, outside) = (absolute.as_str(), outside.as_str());
    let root = (Directory, "d", "");
    for members in [
        &[root, (Regular, "d/../../../src/file", "")][..],
        &[root, (Regular, absolute, "")],
        &[root, (Regular, "other/file", "")],
        &[root, (Symlink, "d", outside)],
        &[root, (Symlink, "d/l", outside), (Regular, "d/l/file", "")],
        &[root, (Symlink, "d/l", outside), (Directory, "d/l", "")],
        &[root, (Symlink, "d/l", outside), (Link, "d/h", "d/l/file")],
        &[root, (Link, "d/h", absolute)],
        &[(Symlink, "d", absolute)],
        &[(Regular, "d", ""), (Regular, "e", "")],
    ] {
        assert!(it.unpack(&archive(members), "dst").is_err(), "{members:?}");
        assert_eq!([it.list("dst"), it.read("src/file")], ["", "new"]);
    }
    // Symlinks from an earlier copy are not followed either.
    let links = [root, (Symlink, "d/f", absolute), (Symlink, "d/l", outside)];
    it.unpack(&archive(&links), "dst").unwrap();
    let through = archive(&[root, (Regular, "d/l/file", "")]);
    assert!(it.unpack(&through, "dst").is_err());
    for (members, target) in [
        (&[root, (Regular, "d/f", "")][..], "dst"),
        (&[(Regular, "f", "")], "dst/d"),
    ] {
        it.unpack(&archive(&links), "dst").unwrap();
        it.unpack(&archive(members), target).unwrap();
        assert_eq!([it.read("dst/d/f"), it.read("src/file")], ["", "new"]);
        assert_eq!(it.mode("dst/d/f") & 0o4000, 0);
    }
    // The sender does not choose the name.
    let renamed = archive(&[(Regular, ".profile", "")]);
    let requested = Some(Path::new("log"));
    unpack(&access(), &renamed[..], requested, &it.path("dst")).unwrap();
    assert_eq!(it.list("dst"), "d log");
}

#[test]
fn foreign_archive_is_extracted_into_a_directory() {
    use EntryType::{Directory, Link, Regular};
    let it = Scratch::new();
    let members = [
        (Directory, "./", ""),
        (Regular, "./a/b", ""),
        (Link, "c", "a/b"),
    ];
    let (header, body) = (contents_header(), archive(&members));
    unpack(
        &access(),
        header.as_slice().chain(&body[..]),
        None,
        &it.path("dst"),
    )
    .unwrap();
    assert_eq!([it.list("dst"), it.list("dst/a")], ["a c", "b"]);
}
