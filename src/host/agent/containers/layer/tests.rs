use super::*;
use aurora_base::rng::Rng;
use aurora_executor::confined::fixture::{MonitoredDir, archive, corrupt};
use aurora_testkit::temp_dir;
use aurora_testkit::{require_program, require_root};
use std::fs;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, symlink};
use std::process::Command;

const FILE: EntryType = EntryType::Regular;

fn unpack(archive: &[u8], root: &Path, bytes_max: u64) -> io::Result<u64> {
    super::unpack(archive, root, &mut |bytes| {
        if bytes > bytes_max {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        Ok(())
    })
}

#[test]
fn names_and_links_cannot_escape_the_root() {
    let scratch = temp_dir("inside");
    let (root, outside) = (scratch.path().join("root"), scratch.path().join("outside"));
    fs::create_dir(&root).unwrap();
    fs::create_dir(&outside).unwrap();
    let outside_text = outside.display().to_string();
    let bytes = archive(&[
        ("../a", FILE, "a"),
        ("/b", FILE, "b"),
        ("link", EntryType::Symlink, &outside_text),
        ("link/c", FILE, "c"),
        ("up", EntryType::Symlink, "../../.."),
        ("up/d", FILE, "d"),
        ("hard", EntryType::Link, "link/c"),
    ]);
    unpack(&bytes[..], &root, 1 << 20).unwrap();
    let inside = root.join(outside.strip_prefix("/").unwrap());
    for (path, text) in [
        (root.join("a"), "a"),
        (root.join("b"), "b"),
        (inside.join("c"), "c"),
        (root.join("d"), "d"),
        (root.join("hard"), "c"),
    ] {
        assert_eq!(
            fs::read_to_string(&path).unwrap(),
            text,
            "{}",
            path.display()
        );
    }
    assert_eq!(fs::read_dir(&outside).unwrap().count(), 0);
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 2);
}

#[test]
fn whiteouts_are_created_and_symlink_loops_rejected() {
    if !require_root() {
        return;
    }
    let scratch = temp_dir("removes");
    let bytes = archive(&[("d/.wh.gone", FILE, ""), ("e/.wh..wh..opq", FILE, "")]);
    unpack(&bytes[..], scratch.path(), 1 << 20).unwrap();
    let gone = scratch.path().join("d/gone").symlink_metadata().unwrap();
    assert!(gone.file_type().is_char_device());
    assert!(scratch.path().join("e").is_dir());
    symlink("loop", scratch.path().join("loop")).unwrap();
    let rejected = unpack(
        &archive(&[("loop/a", FILE, "")])[..],
        scratch.path(),
        1 << 20,
    );
    assert!(rejected.unwrap_err().to_string().contains("symbolic links"));
}

#[test]
fn oversized_layer_is_aborted_early() {
    let scratch = temp_dir("large");
    let bytes = archive(&[("a", FILE, "12345")]);
    let error = unpack(&bytes[..], scratch.path(), 512).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::FileTooLarge);
    assert!(!scratch.path().join("a").exists());
}

#[test]
fn whiteout_of_a_directory_itself_or_its_parent_is_rejected() {
    let arena = MonitoredDir::new();
    for name in [".wh...", ".wh..", ".wh.", "a/.wh...", "a/../.wh..."] {
        let bytes = archive(&[(name, FILE, "")]);
        let result = arena.check(name, |root| unpack(&bytes[..], root, 1 << 20));
        let error = result.unwrap_err().to_string();
        assert!(error.contains("not a valid file name"), "{name}: {error}");
    }
}

#[test]
fn files_keep_their_mode_and_time_and_replace_directories() {
    let scratch = temp_dir("metadata");
    let bytes = archive(&[
        ("a/b", FILE, ""),
        ("a", FILE, "x"),
        ("a", EntryType::Link, "a"),
    ]);
    unpack(&bytes[..], scratch.path(), 1 << 20).unwrap();
    let file = scratch.path().join("a").metadata().unwrap();
    assert_eq!(
        (file.mode(), file.mtime(), file.len()),
        (0o106_755, 1_000, 1)
    );
}

#[test]
fn headers_are_limited_but_contents_are_not() {
    let scratch = temp_dir("headers");
    let large = "x".repeat(2 << 20);
    let unpack = |kind| {
        let bytes = archive(&[("a", kind, large.as_str()), ("b", FILE, "")]);
        unpack(&bytes[..], scratch.path(), 1 << 30)
    };
    unpack(FILE).unwrap();
    for kind in [EntryType::GNULongName, EntryType::XHeader] {
        assert!(
            unpack(kind)
                .unwrap_err()
                .to_string()
                .contains("limit is 1 MiB")
        );
    }
}

#[test]
fn random_layers_change_nothing_outside() {
    let arena = MonitoredDir::new();
    let mut unpacked = 0;
    for seed in 0..1_500 {
        let mut rng = Rng::from_seed(seed);
        let bytes = corrupt(archive(&arena.members(&mut rng)), &mut rng);
        let result = arena.check(seed, |root| unpack(&bytes[..], root, 1 << 20));
        unpacked += u32::from(result.is_ok());
    }
    assert!(unpacked > 150, "{unpacked}");
}

#[test]
fn whiteout_hides_only_lower_layers() {
    if !require_root() {
        return;
    }
    let scratch = temp_dir("whiteouts");
    let bytes = archive(&[
        ("file", FILE, "kept"),
        (".wh.file", FILE, ""),
        ("before/a", FILE, "kept"),
        (".wh.before", FILE, ""),
        (".wh.after", FILE, ""),
        ("after", EntryType::Directory, ""),
        ("after/a", FILE, "kept"),
    ]);
    unpack(&bytes, scratch.path(), 1 << 20).unwrap();
    for name in ["file", "before/a", "after/a"] {
        assert_eq!(fs::read(scratch.path().join(name)).unwrap(), b"kept");
    }
    let opaque = ["before", "after", ""].map(|it| is_opaque(&scratch.path().join(it)));
    assert_eq!(opaque, [true, true, false]);
    assert_eq!(
        scratch.path().join("after").metadata().unwrap().mtime(),
        1_000
    );
}

#[test]
fn capabilities_survive_and_overlay_attributes_are_dropped() {
    if !require_root() {
        return;
    }
    // CAP_DAC_OVERRIDE and CAP_FOWNER make the byte 0x0a, which also ends a PAX record.
    let mut capability = [0_u8; 20];
    capability[..5].copy_from_slice(&[1, 0, 0, 2, 0x0a]);
    let mut builder = tar::Builder::new(Vec::new());
    let records = [
        ("SCHILY.xattr.security.capability", &capability[..]),
        ("SCHILY.xattr.trusted.overlay.redirect", b"/etc"),
        ("path", b"ping"),
        ("uid", b"3000000"),
    ];
    builder.append_pax_extensions(records).unwrap();
    let mut bytes = builder.get_ref().clone();
    bytes.extend(archive(&[
        ("short", FILE, "x"),
        ("pipe", EntryType::Fifo, ""),
    ]));
    let scratch = temp_dir("xattrs");
    unpack(&bytes, scratch.path(), 1 << 20).unwrap();
    let (ping, mut value) = (scratch.path().join("ping"), [0; 20]);
    getxattr(&ping, "security.capability", &mut value[..]).unwrap();
    assert_eq!(
        (value, ping.metadata().unwrap().uid()),
        (capability, 3_000_000)
    );
    assert!(getxattr(&ping, "trusted.overlay.redirect", &mut value[..]).is_err());
    assert_eq!(
        scratch.path().join("pipe").metadata().unwrap().mode(),
        0o16_755
    );
}

#[test]
fn sparse_files_of_every_gnu_format_keep_their_holes() {
    if require_program("tar").is_none() {
        return;
    }
    let source = temp_dir("sparse");
    let file = File::create(source.path().join("holes")).unwrap();
    // More extents than fit into one GNU header.
    let offsets = (1..40).map(|it| it << 20);
    offsets
        .clone()
        .for_each(|at| file.write_all_at(b"data", at).unwrap());
    file.set_len(1 << 30).unwrap();
    fs::write(source.path().join("next"), "next").unwrap();
    for format in [
        "-Hgnu",
        "-Hpax --sparse-version=0.0",
        "-Hpax --sparse-version=0.1",
        "-Hpax",
    ] {
        let mut tar = Command::new("tar");
        tar.current_dir(source.path()).args(format.split(' '));
        let bytes = tar
            .args(["-Scf-", "holes", "next"])
            .output()
            .unwrap()
            .stdout;
        let root = temp_dir("unpacked");
        unpack(&bytes, root.path(), 4 << 20).expect(format);
        let file = File::open(root.path().join("holes")).expect(format);
        for at in offsets.clone() {
            let mut found = [1; 6];
            file.read_exact_at(&mut found, at - 1).unwrap();
            assert_eq!(&found, b"\0data\0", "{format}");
        }
        let metadata = file.metadata().unwrap();
        assert!(
            metadata.len() == 1 << 30 && metadata.blocks() < 8_192,
            "{format}"
        );
        assert_eq!(fs::read(root.path().join("next")).unwrap(), b"next");
    }
}

#[test]
fn end_marker_is_optional_but_content_is_not() {
    let bytes = archive(&[("a", FILE, "12345")]);
    for (length, is_valid) in [(0, true), (100, false), (515, false), (517, true)] {
        let result = unpack(&bytes[..length], temp_dir("cut").path(), 1 << 20);
        assert_eq!(result.is_ok(), is_valid, "{length}");
    }
}
