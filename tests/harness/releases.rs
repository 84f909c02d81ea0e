//! Binaries of earlier releases.

use aurora_testkit::repository;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const PROGRAMS: [&str; 2] = ["aurora", "aurora-executor"];

/// Copies the binaries of release `commit` into `directory`, and returns the path of `aurora`.
///
/// They come from `$AURORA_RELEASES/COMMIT` (default `target/releases`), and are built there if they are missing.
pub fn install(commit: &str, directory: &Path) -> PathBuf {
    let releases = std::env::var_os("AURORA_RELEASES").map(PathBuf::from);
    let release = releases
        .unwrap_or(repository().join("target/releases"))
        .join(commit);
    if !PROGRAMS.iter().all(|name| release.join(name).exists()) {
        build(commit, &release);
    }
    fs::create_dir_all(directory).unwrap();
    for name in PROGRAMS {
        fs::copy(release.join(name), directory.join(name)).unwrap();
    }
    directory.join("aurora")
}

fn build(commit: &str, release: &Path) {
    // Build outside the repository, where Cargo would treat it as a workspace member.
    let source = aurora_testkit::temp_dir("release");
    let script = r#"git archive -o "$2/source.tar" "$1" && cd "$2" && tar xf source.tar &&
        "$3" build --quiet --locked --bins --target-dir target"#;
    let mut shell = Command::new("sh");
    shell.args(["-c", script, "sh", commit]).arg(source.path());
    let status = shell.arg(env!("CARGO")).current_dir(repository()).status();
    assert!(
        status.unwrap().success(),
        "cannot build {commit}: fetch the full history, or put its binaries in {}",
        release.display()
    );
    fs::create_dir_all(release).unwrap();
    for name in PROGRAMS {
        let built = source.path().join("target/debug").join(name);
        fs::copy(built, release.join(name)).unwrap();
    }
}
