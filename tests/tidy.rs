//! Rules of the source tree that the compiler does not enforce: I/O-free cores, sizes, the top level.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

/// Directories that must not perform I/O or block.
const PURE: &[&str] = &[
    "host/executor/supervise",
    "replicated_log/paxos",
    "scheduler/engine",
    "scheduler/policy",
    "shared/model",
    "shared/protocol",
    "shared/thrift",
    "web/api/health",
];

/// Patterns that are forbidden in a pure directory.
const IMPURE: &[&str] = &[
    "std::fs",
    "std::net",
    "std::thread",
    "std::process",
    "async fn",
    ".await",
    "clock::now()",
    "clock::wall()",
    "clock::both()",
    "Rng::from_os",
    "log::info",
    "log::warn",
    "log::error",
    "log::debug",
];

/// Patterns that are forbidden in the source, with the alternative.
const BANNED: &[(&str, &str)] = &[
    ("todo!(", "finish it, or return a clear error"),
    ("unimplemented!(", "finish it, or return a clear error"),
    ("TODO", "open work belongs in the tracker"),
    ("FIXME", "open work belongs in the tracker"),
    ("XXX", "open work belongs in the tracker"),
    ("#[ignore", "fix the test or delete it"),
    ("allow(dead_code", "remove what is not used"),
];

/// Maximum number of lines in a file under `src/`.
const LINES_MAX: usize = 800;
/// Maximum number of columns in a line of Rust.
const COLUMNS_MAX: usize = 100;

/// Entries allowed at the top level of the repository, besides dotfiles.
const TOP: &[&str] = &[
    "Cargo.toml",
    "Cargo.lock",
    "LICENSE",
    "README.md",
    "src",
    "packaging",
    "systemd",
    "debian",
    "tests",
    "target",
];

fn root() -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR"))
}

fn rust_files(below: &str) -> Vec<(String, String)> {
    fn walk(dir: &Path, out: &mut Vec<PathBuf>) {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                walk(&path, out);
            } else if path.extension().is_some_and(|e| e == "rs") {
                out.push(path);
            }
        }
    }
    let base = root().join(below);
    let mut paths = Vec::new();
    walk(&base, &mut paths);
    paths.sort();
    let name = |p: &Path| p.strip_prefix(&base).unwrap().to_str().unwrap().to_owned();
    paths
        .iter()
        .map(|p| (name(p), fs::read_to_string(p).unwrap()))
        .collect()
}

/// Returns the lines of a file without comments and without its test module.
fn code(text: &str) -> Vec<(usize, String)> {
    let mut lines = Vec::new();
    for (number, line) in text.lines().enumerate() {
        if line.trim_start().starts_with("mod tests {") {
            break;
        }
        let line = line.trim_start();
        let code = if line.starts_with("//") {
            ""
        } else {
            line.split(" // ").next().unwrap_or("")
        };
        lines.push((number + 1, code.to_owned()));
    }
    lines
}

fn is_test(file: &str) -> bool {
    file.ends_with("tests.rs") || file.contains("tests/")
}

#[test]
fn pure_modules_do_no_io() {
    let mut wrong = Vec::new();
    for directory in PURE {
        let files = rust_files(&format!("src/{directory}"));
        for (file, text) in files.iter().filter(|it| !is_test(&it.0)) {
            for (number, line) in code(text) {
                for word in IMPURE.iter().filter(|word| line.contains(*word)) {
                    wrong.push(format!(
                        "src/{directory}/{file}:{number}: {word} in a pure module"
                    ));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn files_and_lines_stay_within_limits() {
    let mut wrong = Vec::new();
    for (file, text) in rust_files("src") {
        let lines = code(&text).len();
        if lines > LINES_MAX && !is_test(&file) {
            wrong.push(format!(
                "src/{file}: {lines} lines; split it (limit {LINES_MAX})"
            ));
        }
    }
    for below in ["src", "tests"] {
        for (file, text) in rust_files(below) {
            for (number, line) in text.lines().enumerate() {
                let columns = line.chars().count();
                // A long literal cannot be broken without changing it.
                if columns > COLUMNS_MAX + 20 && !line.contains('"') {
                    wrong.push(format!("{below}/{file}:{}: {columns} columns", number + 1));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn banned_patterns_do_not_occur() {
    let mut wrong = Vec::new();
    for below in ["src", "tests"] {
        for (file, text) in rust_files(below) {
            if file == "tidy.rs" {
                continue;
            }
            let mut before = "";
            for (number, line) in text.lines().enumerate() {
                for (word, instead) in BANNED {
                    if line.contains(word) {
                        wrong.push(format!("{below}/{file}:{}: {word}: {instead}", number + 1));
                    }
                }
                let (bare, begins) = (line.trim(), before.ends_with([';', '{', '}']));
                if begins && bare.starts_with("matches!(") && bare.ends_with(");") {
                    wrong.push(format!("{below}/{file}:{}: asserts nothing", number + 1));
                }
                before = bare;
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn public_errors_are_not_strings() {
    let function = r"(?:async |const )?fn [^{;]*";
    let others = r"trait (?s:.*?)\n\}|type [^;]*|struct \w+\([^;]*|\w+: .*";
    let item = regex_lite::Regex::new(&format!("^(?:{function}|{others})")).unwrap();
    let value = r"(?:[^<>]|<(?:[^<>]|<(?:[^<>]|<[^<>]*>)*>)*>)*";
    let untyped = format!(r"Result<{value},\s+(?:String|&(?:'\w+ )?str),?\s*>");
    let untyped = regex_lite::Regex::new(&untyped).unwrap();
    let mut wrong = Vec::new();
    for (file, text) in rust_files("src").iter().filter(|it| !is_test(&it.0)) {
        for (at, keyword) in text.match_indices("pub ") {
            let found = item.find(&text[at + keyword.len()..]).map(|it| it.as_str());
            if let Some(found) = found.filter(|it| it.contains("Result<") && untyped.is_match(it)) {
                wrong.push(format!("src/{file}: needs an error type: {found}"));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// Asserts that `package` links `expected` and none of `banned`, directly or indirectly.
fn check_dependencies(package: &str, expected: &str, banned: &[&str]) {
    let output = std::process::Command::new(env!("CARGO"))
        .args(["tree", "--offline", "--edges=normal", "--prefix=none"])
        .args(["--package", package])
        .current_dir(root())
        .output()
        .unwrap();
    let tree = String::from_utf8_lossy(&output.stdout);
    let links = |name| tree.lines().any(|it| it.split(' ').next() == Some(name));
    assert!(links(expected), "{output:?}");
    for name in banned {
        assert!(!links(name), "{package} depends on {name}");
    }
}

#[test]
fn smol_is_the_only_runtime() {
    check_dependencies("aurora", "smol", &["tokio", "async-h1"]);
}

#[test]
fn executor_links_no_runtime_tls_or_database() {
    let banned = ["futures-lite", "rustls", "fjall"];
    check_dependencies("aurora-executor", "nix", &banned);
}

#[test]
fn mesos_calls_link_no_agent() {
    check_dependencies("aurora-mesos-calls", "aurora-tasklog", &["aurora-agent"]);
}

#[test]
fn client_links_no_daemon_or_database() {
    let banned = [
        "aurora-agent",
        "aurora-engine",
        "aurora-executor",
        "aurora-logstore",
        "aurora-paxos",
        "aurora-replog",
        "aurora-scheduler",
        "fjall",
        "tide",
    ];
    check_dependencies("aurora-client", "ureq", &banned);
}

#[test]
fn top_level_has_only_expected_entries() {
    for entry in fs::read_dir(root()).unwrap() {
        let name = entry.unwrap().file_name().into_string().unwrap();
        assert!(
            name.starts_with('.') || TOP.contains(&name.as_str()),
            "unexpected top-level entry {name}"
        );
    }
}

/// Only a log other than that of the packaged scheduler needs `--path`.
#[test]
fn one_command_initializes_the_log() {
    let pattern = r"(\S+ )?(\S+ )?\S+[- ]log initialize( --path=\S+)?";
    let command = regex_lite::Regex::new(pattern).unwrap();
    let usual =
        regex_lite::Regex::new(r#"(sudo|by|example =) "?aurora-log initialize$|--path="#).unwrap();
    let mut paths =
        Vec::from(["README.md", "debian", "packaging", "src"].map(|it| root().join(it)));
    let mut wrong = Vec::new();
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(path).unwrap().map(|it| it.unwrap().path()));
            continue;
        }
        let name = path.strip_prefix(root()).unwrap().to_str().unwrap();
        // commands.md is generated from the help.
        if is_test(name) || name.ends_with("changelog") || name.ends_with("commands.md") {
            continue;
        }
        let text = String::from_utf8_lossy(&fs::read(&path).unwrap()).replace("\\-", "-");
        let lines = code(&text.replace("\\\n", "")).into_iter();
        for (_, line) in lines.filter(|it| it.1.contains("log initialize")) {
            let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
            for found in command.find_iter(&line).map(|it| it.as_str()) {
                let variants = ["-u aurora", "mesos-log", "--path=/var/lib/aurora"];
                if !usual.is_match(found) || variants.iter().any(|it| found.contains(it)) {
                    wrong.push(format!("{name}: {found}"));
                }
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "write 'sudo aurora-log initialize':\n{}",
        wrong.join("\n")
    );
}

#[test]
fn module_names_are_specific() {
    for (file, _) in rust_files("src") {
        for part in file.trim_end_matches(".rs").split('/') {
            let vague = [
                "util", "utils", "common", "helpers", "misc", "manager", "imp",
            ]
            .contains(&part);
            assert!(!vague, "src/{file}: use a more specific module name");
        }
    }
}

/// Returns the siblings that a module of `directory` names, for each module.
fn sibling_references(directory: &str) -> BTreeMap<String, BTreeSet<String>> {
    let sibling = regex_lite::Regex::new(r"(?:super::)+(\{[^}]*\}|\w+)").unwrap();
    let mut references: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for (file, text) in rust_files(directory) {
        let module = file.split(['/', '.']).next().unwrap().to_owned();
        let lines = code(&text).into_iter().map(|it| it.1);
        for found in sibling.captures_iter(&lines.collect::<String>()) {
            let names = found[1].split([' ', ',', '{', '}']).map(str::to_owned);
            references
                .entry(module.clone())
                .or_default()
                .extend(names.filter(|it| *it != module));
        }
    }
    references
}

#[test]
fn modules_of_the_host_have_no_cycle() {
    let mut rest = sibling_references("src/host/agent/host");
    assert!(rest["shared"].contains("lingering"));
    while let Some(leaf) = rest
        .iter()
        .find(|it| !it.1.iter().any(|name| rest.contains_key(name)))
    {
        rest.remove(&leaf.0.clone());
    }
    assert!(rest.is_empty(), "in or above a cycle: {:?}", rest.keys());
}

#[test]
fn only_commands_of_the_client_use_commands() {
    for layer in ["plan", "transport", "wait"] {
        for (file, text) in rust_files(&format!("src/client/{layer}")) {
            assert!(!text.contains("commands::"), "{layer}/{file}");
        }
    }
}

/// `cargo install` and distributions build with `release`, so the packages must need nothing else.
#[test]
fn release_profile_optimizes_every_crate() {
    let manifest = fs::read_to_string(root().join("Cargo.toml")).unwrap();
    let sections = manifest.split("\n[");
    let release: String = sections
        .filter(|it| it.starts_with("profile.release"))
        .collect();
    assert!(release.contains("lto = \"fat\""), "{release}");
    for (_, level) in release
        .lines()
        .filter_map(|it| it.split_once("opt-level = "))
    {
        assert!(["3", "\"s\""].contains(&level), "opt-level {level}");
    }
    let script = fs::read_to_string(root().join("packaging/build")).unwrap();
    assert!(script.contains("\nprofile=release\n") && !script.contains("opt-level"));
}
