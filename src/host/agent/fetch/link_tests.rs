//! Tests that links and names in archives never cause a write outside the sandbox.

use super::tests::{Scratch, tar, uri, zip};
use aurora_base::rng::Rng;
use aurora_executor::confined::fixture::{MonitoredDir, corrupt, unprivileged_user};
use aurora_protocol::order::Uri;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use tar::EntryType;

#[test]
fn nothing_is_written_through_escaping_links() {
    let scratch = Scratch::new();
    let outside = scratch.put("outside", b"old");
    fs::create_dir(scratch.0.path().join("elsewhere")).unwrap();
    let elsewhere = scratch.0.path().join("elsewhere").display().to_string();
    let near = "d/../../elsewhere";
    let bad: [&[(&str, EntryType, &str)]; 8] = [
        &[("../outside", EntryType::Regular, "new")],
        &[("h", EntryType::Link, "../outside")],
        &[
            ("l", EntryType::Symlink, &elsewhere),
            ("l/x", EntryType::Regular, "new"),
        ],
        &[
            ("d/", EntryType::Directory, ""),
            ("l", EntryType::Symlink, near),
            ("l/x", EntryType::Regular, "new"),
        ],
        &[
            ("a", EntryType::Symlink, "b"),
            ("b", EntryType::Symlink, "../elsewhere"),
            ("a/x/", EntryType::Directory, ""),
        ],
        &[
            ("a", EntryType::Symlink, "b"),
            ("b", EntryType::Symlink, "a"),
            ("a/x", EntryType::Regular, "new"),
        ],
        &[
            ("l", EntryType::Symlink, ".."),
            ("h", EntryType::Link, "l/outside"),
        ],
        &[("dev", EntryType::Char, "")],
    ];
    for members in bad {
        let path = scratch.put("bad.tar", &tar(members));
        let error = scratch.fetch(vec![uri(&path)]).unwrap_err();
        assert!(
            error.contains("invalid archive member"),
            "{members:?}: {error}"
        );
        assert_eq!(fs::read_to_string(&outside).unwrap(), "old");
        assert_eq!(fs::read_dir(&elsewhere).unwrap().count(), 0, "{members:?}");
    }
    // A symlink from one archive cannot redirect a later file either.
    let link = scratch.put("l.tar", &tar(&[("l", EntryType::Symlink, &elsewhere)]));
    let behind = Uri {
        output_file: Some("l/x".to_owned()),
        ..uri(&outside)
    };
    assert!(scratch.fetch(vec![uri(&link), behind]).is_err());
    assert_eq!(fs::read_dir(&elsewhere).unwrap().count(), 0);
    // A file replaces a symlink instead of writing through it.
    let members = [
        ("l", EntryType::Symlink, outside.as_str()),
        ("l", EntryType::Regular, "new"),
    ];
    scratch
        .fetch(vec![uri(&scratch.put("a.tar", &tar(&members)))])
        .unwrap();
    assert_eq!(scratch.read("l"), "new");
    assert_eq!(fs::read_to_string(&outside).unwrap(), "old");
}

#[test]
fn extraction_matches_system_tar() {
    let scratch = Scratch::new();
    let outside = scratch.put("outside", b"old");
    // Layouts of a virtualenv, a release with a `current` link, and absolute paths.
    let members = [
        ("env/bin/python3", EntryType::Symlink, outside.as_str()),
        ("env/bin/python", EntryType::Symlink, "python3"),
        ("env/lib64", EntryType::Symlink, "lib"),
        ("env/lib/one", EntryType::Regular, "1"),
        ("env/lib64/two", EntryType::Regular, "2"),
        ("up", EntryType::Symlink, "../../.."),
        ("/etc/absolute", EntryType::Regular, "3"),
        ("second", EntryType::Link, "env/bin/python3"),
        ("third", EntryType::Link, "/env/lib64/one"),
        ("env/lib64", EntryType::Directory, ""),
    ];
    let path = scratch.put("a.tar", &tar(&members));
    scratch.fetch(vec![uri(&path)]).unwrap();
    let own = |name: &str| scratch.sandbox().join(name);
    for (name, content) in [
        ("env/bin/python", "old"),
        ("env/lib/one", "1"),
        ("env/lib/two", "2"),
        ("etc/absolute", "3"),
        ("second", "old"),
        ("third", "1"),
    ] {
        assert_eq!(scratch.read(name), content, "{name}");
    }
    assert_eq!(fs::read_to_string(&outside).unwrap(), "old");
    assert!(own("second").is_symlink() && own("env/lib64").symlink_metadata().unwrap().is_dir());
    // The system's tar produces the same tree.
    let theirs = scratch.0.path().join("theirs");
    fs::create_dir(&theirs).unwrap();
    let mut command = Command::new("tar");
    command.arg("-C").arg(&theirs).args(["-xf", &path]);
    command.stderr(Stdio::null()).status().unwrap();
    assert_eq!(tree(&scratch.sandbox()), tree(&theirs));
}

/// Lists a directory tree with link targets and file contents.
fn tree(top: &Path) -> Vec<(PathBuf, String)> {
    let mut found = Vec::new();
    let mut open = vec![top.to_owned()];
    while let Some(directory) = open.pop() {
        for entry in fs::read_dir(directory).unwrap() {
            let path = entry.unwrap().path();
            let kind = path.symlink_metadata().unwrap().file_type();
            let content = if kind.is_dir() {
                open.push(path.clone());
                String::new()
            } else if kind.is_symlink() {
                fs::read_link(&path).unwrap().display().to_string()
            } else {
                fs::read_to_string(&path).unwrap_or_default()
            };
            let name = path.strip_prefix(top).unwrap().to_owned();
            // Skip the archive itself.
            if name != Path::new("a.tar") {
                found.push((name, content));
            }
        }
    }
    found.sort();
    found
}

#[test]
fn random_archives_change_nothing_outside() {
    let (scratch, arena) = (Scratch::new(), MonitoredDir::new());
    let mode = |kind| match kind {
        EntryType::Directory => 0o040_755,
        EntryType::Symlink => 0o120_777,
        _ => 0o106_755,
    };
    let mut unpacked = 0;
    for seed in 0..1_500 {
        let mut rng = Rng::from_seed(seed);
        let members = arena.members(&mut rng);
        let (name, bytes) = if rng.one_in(2) {
            ("a.tar", tar(&members))
        } else {
            let members = members.iter().map(|it| (&*it.0, mode(it.1), &*it.2));
            ("a.zip", zip(&members.collect::<Vec<_>>(), rng.one_in(8)))
        };
        let first = uri(&scratch.put(name, &corrupt(bytes, &mut rng)));
        let second = Uri {
            output_file: Some(arena.path(&mut rng)),
            extract: false,
            ..first.clone()
        };
        let mut job = scratch.job(vec![first, second]);
        // As root, this also covers the final change of ownership.
        if nix::unistd::geteuid().is_root() {
            job.identity = unprivileged_user();
        }
        let result = arena.check(seed, |root| {
            job.sandbox = root.to_owned();
            super::fetch(&job)
        });
        unpacked += u32::from(result.is_ok());
    }
    assert!(unpacked > 75, "{unpacked}");
}
