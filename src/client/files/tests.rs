use super::*;
use std::ffi::OsStr;
use std::fs::{self, File, Permissions};
use std::io::{Read, Seek};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::time::UNIX_EPOCH;
use tempfile::TempDir;

/// Creates a directory with these files, each containing its own name.
pub(super) fn directory(files: &[&str]) -> TempDir {
    let root = TempDir::new().unwrap();
    for file in files {
        let path = root.path().join(file);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, file).unwrap();
    }
    root
}

fn packed(base: &Path, given: &str) -> Result<Archive, String> {
    let tree = Tree::new(base, given)?;
    Archive::pack(&tree, Usage::measure(&tree)?)
}

fn bytes(archive: &Archive) -> Vec<u8> {
    let (mut file, mut bytes) = (&archive.file, Vec::new());
    file.rewind().unwrap();
    file.read_to_end(&mut bytes).unwrap();
    bytes
}

fn names(archive: &Archive) -> Vec<String> {
    let bytes = bytes(archive);
    let mut tar = tar::Archive::new(bytes.as_slice());
    let entries = tar.entries().unwrap().map(Result::unwrap);
    entries
        .map(|it| it.path_bytes().escape_ascii().to_string())
        .collect()
}

#[test]
fn digest_depends_only_on_names_content_and_executable_bit() {
    let (one, two) = (
        directory(&["app/a", "app/b/c"]),
        directory(&["app/b/c", "app/a"]),
    );
    let digest = |root: &TempDir| packed(root.path(), "app").unwrap().parts.remove(0).digest;
    let file = two.path().join("app/a");
    File::open(&file).unwrap().set_modified(UNIX_EPOCH).unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    assert_eq!(digest(&one), digest(&two));
    // A different format would restart every job on its next deploy.
    assert_eq!(
        digest(&one),
        "4a36839e7914f2cf8de0b14fa753b298463ee6cbbb30bddc982853067b74a638"
    );
    fs::set_permissions(&file, Permissions::from_mode(0o700)).unwrap();
    assert_ne!(digest(&one), digest(&two));
}

#[test]
fn archive_is_snapshot_matching_its_digest() {
    let root = directory(&["a"]);
    let archive = packed(root.path(), "a").unwrap();
    fs::write(root.path().join("a"), "changed").unwrap();
    let bytes = bytes(&archive);
    assert_eq!(
        aurora_base::sha256::Sha256::of(&bytes).hex(),
        archive.parts[0].digest
    );
    assert_eq!(bytes.len() as u64, archive.size);
    assert_ne!(
        packed(root.path(), "a").unwrap().parts[0].digest,
        archive.parts[0].digest
    );
}

#[test]
fn paths_are_relative_to_job_file() {
    let root = directory(&["deploy/conf/a.ini", "src/lib/b.py"]);
    let base = root.path().join("deploy");
    let absolute = root.path().join("src/lib");
    symlink(&absolute, base.join("link")).unwrap();
    for (given, path, expected) in [
        ("./conf//a.ini", "conf/a.ini", &["conf", "conf/a.ini"][..]),
        ("conf/", "conf", &["conf", "conf/a.ini"]),
        (".", ".", &["conf", "conf/a.ini", "link"]),
        ("link", "link", &["link", "link/b.py"]),
        ("../src/lib", "lib", &["lib", "lib/b.py"]),
        (absolute.to_str().unwrap(), "lib", &["lib", "lib/b.py"]),
        ("../src/lib/..", ".", &["lib", "lib/b.py"]),
    ] {
        let archive = packed(&base, given).unwrap();
        assert_eq!(archive.path, path, "{given}");
        assert_eq!(names(&archive), expected, "{given}");
    }
    for (given, expected) in [
        ("", "empty"),
        ("gone", "No such file"),
        ("a/.git/config", "never"),
    ] {
        let error = packed(&base, given).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn unusual_entries_are_packed_or_skipped() {
    let long = "n".repeat(200);
    let root = directory(&[".git/config", "module/.git", &long]);
    let path = |name: &str| root.path().join(name);
    fs::write(root.path().join(OsStr::from_bytes(b"caf\xe9")), "").unwrap();
    symlink(format!("../{long}"), path("dangling")).unwrap();
    symlink(".", path("loop")).unwrap();
    nix::unistd::mkfifo(&path("pipe"), nix::sys::stat::Mode::S_IRWXU).unwrap();
    let archive = packed(root.path(), ".").unwrap();
    assert_eq!(
        names(&archive),
        ["caf\\xe9", "dangling", "loop", "module", &long]
    );
    assert_eq!(archive.usage.skipped, [path("pipe")]);
    assert!(
        packed(root.path(), "pipe")
            .unwrap_err()
            .contains("not a file")
    );
}

#[test]
fn ignore_files_apply_to_subdirectories() {
    let root = directory(&[
        "app/a.log",
        "app/x/keep.log",
        "app/x/b",
        "app/x/y/b",
        "app/tmp/c",
        "tmp/d",
    ]);
    fs::write(root.path().join(".auroraignore"), "*.log\ntmp/\n").unwrap();
    fs::write(root.path().join("app/x/.auroraignore"), "!keep.log\n/b\n").unwrap();
    let names = |given| names(&packed(root.path(), given).unwrap());
    assert_eq!(
        names("app"),
        ["app", "app/x", "app/x/keep.log", "app/x/y", "app/x/y/b"]
    );
    assert_eq!(names("tmp"), ["tmp", "tmp/d"]);
}

#[test]
fn ignore_file_accepts_common_encodings() {
    let root = directory(&["caf\u{e9}", "keep", "x"]);
    for ending in ["\n", "\r\n", "\r"] {
        let text = format!("caf\u{e9}{ending}x{ending}");
        let marked = format!("\u{feff}{text}");
        let latin1 = text.chars().map(|c| u8::try_from(c).unwrap()).collect();
        let utf16 = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [latin1, utf16, marked.into_bytes(), text.into_bytes()] {
            fs::write(root.path().join(".auroraignore"), &bytes).unwrap();
            assert_eq!(
                names(&packed(root.path(), ".").unwrap()),
                ["keep"],
                "{bytes:?}"
            );
        }
    }
}

#[test]
fn limit_error_lists_largest_entries() {
    let root = directory(&[
        "app/a",
        "app/b",
        "app/c",
        "app/d",
        "app/e",
        "app/venv/lib/big",
        "app/z",
    ]);
    for (name, size) in [("app/venv/lib/big", 300 << 20), ("app/z", 2 << 20)] {
        File::create(root.path().join(name))
            .unwrap()
            .set_len(size)
            .unwrap();
    }
    let usage = Usage::measure(&Tree::new(root.path(), "app").unwrap()).unwrap();
    let message = usage.over_limit(usage.size, DEFAULT_LIMIT);
    let lines: Vec<_> = message.lines().map(str::trim).collect();
    assert!(
        lines[0].starts_with("302 MB exceeds the limit of 256 MB"),
        "{message}"
    );
    assert_eq!(lines[1..3], ["300 MB  app/venv", "2.0 MB  app/z"]);
    assert_eq!(lines.len(), 6);
}

fn packed_tree(tree: &Tree) -> Arc<Archive> {
    Arc::new(Archive::pack(tree, Usage::measure(tree).unwrap()).unwrap())
}

fn write(root: &TempDir, name: &str, content: &str) {
    fs::write(root.path().join(name), content).unwrap();
}

#[test]
fn carriage_return_is_part_of_a_pattern() {
    let root = directory(&["Icon", "Icon\r", "x"]);
    for text in ["Icon\r\r\nx\r\n", "Icon[\r]\nx\r"] {
        write(&root, ".auroraignore", text);
        assert_eq!(names(&packed(root.path(), ".").unwrap()), ["Icon"]);
    }
}

#[test]
fn to_moves_entries_but_not_ignore_rules() {
    let root = directory(&["conf/a", "conf/private"]);
    write(&root, ".auroraignore", "/conf/private\n");
    let moved = |given, to| Tree::new(root.path(), given).unwrap().moved(to);
    for (given, to, path, mount, expected) in [
        ("conf", ".", ".", None, "a"),
        ("conf", "./x/y/", "x/y", None, "x x/y x/y/a"),
        ("conf/a", "b", "b", None, "b"),
        ("conf/a", ".", "a", None, "a"),
        (
            "conf/a",
            "/etc/",
            ".files/etc/a",
            Some("/etc/a"),
            ".files .files/etc .files/etc/a",
        ),
    ] {
        let archive = packed_tree(&moved(given, to).unwrap());
        assert_eq!(
            (
                &*archive.path,
                archive.bundles().next().unwrap().to.as_deref()
            ),
            (path, mount)
        );
        assert_eq!(names(&archive).join(" "), expected);
    }
    for to in ["", "/", "../x", "/a/../b"] {
        assert!(moved("conf", to).is_err(), "{to}");
    }
}

#[test]
fn build_outputs_are_left_out() {
    let root = directory(&["out/a", "src/out"]);
    let tree = |given| {
        Tree::new(root.path(), given)
            .unwrap()
            .without(&["out".into()])
    };
    assert_eq!(names(&packed_tree(&tree(".").unwrap())), ["src", "src/out"]);
    assert!(tree("out/a").unwrap_err().contains("output of the Build"));
}

#[test]
fn only_stale_bytecode_is_left_out() {
    let cached = "__pycache__/a.b.cpython-311.opt-1.pyc";
    let root = directory(&["a.b.py", cached, "c.pyc"]);
    let names = || names(&packed(root.path(), ".").unwrap());
    assert_eq!(names(), ["a.b.py", "c.pyc"]);
    write(&root, cached, "..\r\n\x03\0\0\0");
    write(&root, "__pycache__/d.cpython-311.pyc", "");
    assert_eq!(names().len(), 5);
}

/// The names in each warning about these uploads.
fn findings(root: &TempDir, paths: &[&str]) -> Vec<String> {
    let archives = Vec::from_iter(
        paths
            .iter()
            .map(|it| Arc::new(packed(root.path(), it).unwrap())),
    );
    let warnings = review::Layout::of(&archives)
        .unwrap()
        .warnings(&["built".into()]);
    let names = |it: &String| Some(it.split_once(": ")?.1.split_once(". ")?.0.to_owned());
    warnings.iter().map(|it| names(it).unwrap()).collect()
}

#[test]
fn suspect_names_are_reported_unless_git_tracks_them() {
    let root = directory(&["tracked.key", "own/client_secret_1.json", "own/token.py"]);
    assert_eq!(
        findings(&root, &["."]),
        ["own/client_secret_1.json, tracked.key"]
    );
    if clean_tests::has_git() {
        clean_tests::shell(root.path(), "git init -q; git add tracked.key");
        assert_eq!(findings(&root, &["."]), ["own/client_secret_1.json"]);
    }
}

#[test]
fn links_are_reported_unless_the_job_has_their_targets() {
    let root = directory(&["app/file", "app/ignored", "lib/x"]);
    write(&root, ".auroraignore", "ignored\n");
    let targets = [
        "../lib",
        "ignored",
        "/opt/x",
        "../../x",
        "file",
        "later",
        "../built/x",
        "/dev/null",
        "0/x",
    ];
    for (name, target) in targets.iter().enumerate() {
        symlink(target, root.path().join(format!("app/{name}"))).unwrap();
    }
    let always = "app/1 -> ignored, app/2 -> /opt/x, app/3 -> ../../x";
    assert_eq!(findings(&root, &["app", "lib"]), [always]);
    assert_eq!(
        findings(&root, &["app"]),
        [format!("app/0 -> ../lib, {always}")]
    );
}

#[test]
fn scripts_that_would_not_run_are_reported() {
    let root = directory(&["a b/python"]);
    let base = root.path().display();
    write(&root, "direct", &format!("#!{base}/python -u\n"));
    write(
        &root,
        "quoted",
        &format!("#!/bin/sh\n'''exec' \"{base}/a b/python\" \"$0\"\n"),
    );
    write(&root, "sibling", &format!("#!{base}2/python\n"));
    write(&root, "run.sh", "true\r\n");
    for name in ["imported.py", "tool.py"] {
        write(&root, name, "#!/usr/bin/env python3\r\n");
    }
    fs::set_permissions(root.path().join("tool.py"), Permissions::from_mode(0o755)).unwrap();
    assert_eq!(
        findings(&root, &["."]),
        ["direct, quoted", "run.sh, tool.py"]
    );
}

/// Packs `given` with `gitignore=True`, after writing the ignore files. A `.git` becomes a real repository.
fn without_ignored(root: &Path, base: &str, given: &str, ignores: &[(&str, &str)]) -> Archive {
    for (name, text) in ignores {
        fs::write(root.join(name), text).unwrap();
    }
    if root.join(".git").exists() {
        fs::remove_dir_all(root.join(".git")).unwrap();
        clean_tests::shell(root, "git init -q");
    }
    let mut tree = Tree::new(&root.join(base), given).unwrap();
    tree.uses_gitignore = true;
    let tree = tree.cleaned(Path::new("app.aurora")).unwrap();
    Archive::pack(&tree, Usage::measure(&tree).unwrap()).unwrap()
}

#[test]
fn checkout_and_export_upload_the_same_with_gitignore() {
    if !clean_tests::has_git() {
        return;
    }
    let tracked = [
        "app/main.py",
        "app/keep.log",
        "logs/.keep",
        ".env.production",
    ];
    let local = [
        ".git/HEAD",
        "db.sqlite3",
        "dist/a",
        "app/a.log",
        "app/old/a.pyc",
        "logs/a",
    ];
    let ignores = [
        (
            ".gitignore",
            "\u{feff}/dist\r\n[broken\r\n*.log\r\n*.py[cod]\r\ndb.*\r\n**/logs/*\r\n!.keep",
        ),
        ("app/.gitignore", "!keep.log"),
    ];
    let checkout = directory(&[&tracked[..], &local].concat());
    let export = directory(&tracked);
    let archive = without_ignored(checkout.path(), "", ".", &ignores);
    assert_eq!(
        names(&archive).join(" "),
        ".env.production .gitignore app app/.gitignore app/keep.log app/main.py logs logs/.keep"
    );
    assert_eq!(
        archive.parts[0].digest,
        without_ignored(export.path(), "", ".", &ignores).parts[0].digest
    );
    assert!(names(&packed(checkout.path(), ".").unwrap()).contains(&"dist/a".to_owned()));
}

#[test]
fn auroraignore_applies_on_top_of_gitignore() {
    let root = directory(&[
        "a.txt",
        "b.txt",
        "dist/[x]/kept",
        "dist/[x]/old",
        "lib/a.so",
        "out/a",
    ]);
    let ignores = [
        (".gitignore", "dist/\nout\n.gitignore"),
        ("lib/.gitignore", "*"),
        (".auroraignore", "b.txt\n!dist/\\[x]/kept\n!*.so\n!/out"),
    ];
    assert_eq!(
        names(&without_ignored(root.path(), "", ".", &ignores)).join(" "),
        "a.txt dist dist/[x] dist/[x]/kept lib lib/a.so out out/a"
    );
}

#[test]
fn gitignore_of_the_repository_applies_unless_it_ignores_the_upload() {
    if !clean_tests::has_git() {
        return;
    }
    let root = directory(&[
        ".git/HEAD",
        "apps/web/a",
        "apps/web/dist/b",
        "lib/c",
        "lib/d",
    ]);
    for (ignored, given, expected) in [
        ("dist", ".", "a"),
        ("/apps/web/dist", ".", "a"),
        ("*", ".", "a dist dist/b"),
        ("dist", "dist", "dist dist/b"),
        ("/lib/c", "../../lib", "lib lib/d"),
    ] {
        let archive = without_ignored(root.path(), "apps/web", given, &[(".gitignore", ignored)]);
        assert_eq!(names(&archive).join(" "), expected, "{ignored}, {given}");
    }
}
