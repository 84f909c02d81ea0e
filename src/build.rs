//! Sets `AURORA_COMMIT` for `--version`, and links the executor statically.

use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::{env, fs, io};

/// `git archive` substitutes the commit into this file.
const ARCHIVE_FILE: &str = ".commit";
const DIGITS: usize = 8;
/// The libraries that Rust's standard library links on Linux with glibc.
const SYSTEM_LIBRARIES: [&str; 7] = ["c", "dl", "gcc_s", "m", "pthread", "rt", "util"];
/// Their static counterparts.
const STATIC_ARCHIVES: [&str; 7] = ["c", "dl", "gcc", "gcc_eh", "m", "pthread", "rt"];

fn git(args: &[&str]) -> Option<String> {
    // Without this check, an unpacked archive would report the commit of an enclosing repository.
    Path::new(".git").exists().then_some(())?;
    let output = Command::new("git").args(args).output().ok()?;
    let text = String::from_utf8(output.stdout).ok()?;
    output.status.success().then(|| text.trim().to_owned())
}

fn abbreviate(commit: &str) -> Option<String> {
    let digits = commit.get(..DIGITS)?;
    let is_hex = digits.bytes().all(|it| it.is_ascii_hexdigit());
    is_hex.then(|| digits.to_owned())
}

/// Takes the commit from the environment, a source archive, or Git.
fn set_commit(out: &mut impl Write) -> io::Result<()> {
    writeln!(out, "cargo::rerun-if-env-changed=AURORA_COMMIT")?;
    writeln!(out, "cargo::rerun-if-changed={ARCHIVE_FILE}")?;
    let mut commit = [
        env::var("AURORA_COMMIT").ok(),
        fs::read_to_string(ARCHIVE_FILE).ok(),
    ]
    .iter()
    .find_map(|it| abbreviate(it.as_deref()?));
    if commit.is_none() {
        commit = git(&["rev-parse", "HEAD"]).as_deref().and_then(abbreviate);
        // The reflog changes whenever HEAD moves. Cargo would rebuild every time for a missing file.
        for name in ["HEAD", "logs/HEAD"] {
            let path = git(&["rev-parse", "--git-path", name]);
            if let Some(path) = path.filter(|it| Path::new(it).exists()) {
                writeln!(out, "cargo::rerun-if-changed={path}")?;
            }
        }
    }
    let commit = commit.as_deref().unwrap_or("unknown");
    writeln!(out, "cargo::rustc-env=AURORA_COMMIT={commit}")
}

/// Whether the C compiler finds a file for linking.
fn has_link_file(name: &str) -> bool {
    let output = Command::new("cc")
        .arg(format!("-print-file-name={name}"))
        .output();
    // It prints the bare name of a file that it does not find.
    output.is_ok_and(|it| it.stdout.starts_with(b"/"))
}

/// Makes `cargo install` produce the executor of the packages, which needs less memory and runs inside any image.
///
/// Cargo cannot set `crt-static` for one binary, so linker scripts stand in for the shared libraries.
fn link_executor_statically(out: &mut impl Write) -> io::Result<()> {
    let variable = |name: &str| env::var(name).unwrap_or_default();
    let is_native = variable("HOST") == variable("TARGET") && variable("RUSTC_LINKER").is_empty();
    if variable("PROFILE") != "release" || !variable("TARGET").ends_with("-linux-gnu") || !is_native
    {
        return Ok(());
    }
    let archives = STATIC_ARCHIVES.map(|name| format!("lib{name}.a"));
    if !has_link_file("rcrt1.o") || !archives.iter().all(|it| has_link_file(it)) {
        return writeln!(
            out,
            "cargo::warning=aurora-executor is linked dynamically, and cannot run inside images; install glibc-static"
        );
    }
    let directory = variable("OUT_DIR");
    let script = format!("GROUP(-l:{})\n", archives.join(" -l:"));
    for name in SYSTEM_LIBRARIES {
        fs::write(Path::new(&directory).join(format!("lib{name}.so")), &script)?;
    }
    writeln!(
        out,
        "cargo::rustc-link-arg-bin=aurora-executor=-L{directory}"
    )?;
    writeln!(out, "cargo::rustc-link-arg-bin=aurora-executor=-static-pie")
}

fn main() -> io::Result<()> {
    let mut out = io::stdout();
    set_commit(&mut out)?;
    link_executor_statically(&mut out)
}
