//! Recognizes the files that may hold credentials.

use regex_lite::Regex;
use std::path::Path;
use std::sync::LazyLock;

const ENV_NAME: &str = r"(?ix) ^(
    \x23?\.env([^a-z0-9].*)? | \.envrc | \.flaskenv | \.dev\.vars | .*\.env(~|[._-](backup|bak|local|old|orig|save))?
)$";

/// A variable that has a value, in any dialect of env files. A byte order mark may precede it.
const SETTING: &str = r#"(?mx)
    ^[\x20\t\x{feff}\x{fffd}]* (export[\x20\t]+)? [A-Za-z_][\w.-]*
    ([\x20\t]*= | :[\x20\t]) [\x20\t]*
    ([^\s"'\x23] | \x23\S | ["']\s*[^\s"'])"#;

/// A private key in PEM, also inside a string, or in the format of PuTTY or age. A program that only mentions the
/// header has no key after it, and an example has words there.
const KEY: &str = r"(?mx)
    ^-----BEGIN[A-Z0-9\x20]*PRIVATE\x20KEY(\x20BLOCK)?-----\s+([A-Za-z0-9+/=]+\x20*\r?$|[\w-]+:\x20)
    | PRIVATE\x20KEY-----(\s|\\[rn])+[A-Za-z0-9+/]{40}
    | ^PuTTY-User-Key-File-\d: | ^AGE-SECRET-KEY-1[A-Z0-9]{58}";

/// Every match of [`KEY`] has one of these, and a substring search is much faster than the pattern.
const KEY_PARTS: [&str; 3] = ["PRIVATE KEY", "PuTTY-User-Key", "AGE-SECRET-KEY"];

const SUSPECT_NAME: &str = r"(?ix) ^(
    \.(netrc|npmrc|pypirc|pgpass|htpasswd|my\.cnf) | kubeconfig | local_settings\.py | wp-config\.php
    | .*\.(key|p12|pfx|jks|keystore|keytab|tfvars|tfstate)
    | (.*[._-])? (secret|credential|password|token|api[_-]?key) s? ([_-]key)?
      (([._-].*)? \.(json|ya?ml|toml|ini|cfg|conf|txt))?
)$";

/// Only the file's type may follow the word, so `example.com.env` is no example.
const EXAMPLE_NAME: &str = r"(?ix) (^|[._-]) (dist|example|sample|template|tmpl|tpl)
    (\.(env|json|ya?ml|toml|ini|cfg|conf|txt))? $";

/// Git ignores these as a whole, and the keys in them are published test data.
const DEPENDENCIES: [&str; 2] = ["node_modules", "site-packages"];

struct Patterns {
    env_name: Regex,
    setting: Regex,
    key: Regex,
    suspect_name: Regex,
    example_name: Regex,
}

static PATTERNS: LazyLock<Patterns> = LazyLock::new(|| {
    let compile = |it| Regex::new(it).expect("the pattern is valid");
    Patterns {
        env_name: compile(ENV_NAME),
        setting: compile(SETTING),
        key: compile(KEY),
        suspect_name: compile(SUSPECT_NAME),
        example_name: compile(EXAMPLE_NAME),
    }
});

/// Why a file may hold credentials.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Evidence {
    /// It is an env file that sets a value, or it has a private key.
    Content,
    /// Only its name suggests so.
    Name,
}

/// Whether the evidence may come after the start of a file: settings follow comments, and a key its certificates.
pub(super) fn needs_whole_file(path: &Path, head: &[u8]) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let mut lines = head.split(|it| *it == b'\n');
    is_env_file(&name) || lines.any(|it| it.starts_with(b"-----BEGIN "))
}

/// Examines a file that starts with `text`. Its `path` is relative to the job file.
pub(super) fn evidence(path: &Path, text: &str) -> Option<Evidence> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let has_key = || KEY_PARTS.iter().any(|it| text.contains(it)) && PATTERNS.key.is_match(text);
    if is_dependency(path) {
        None
    } else if is_env_file(&name) {
        let has_content = PATTERNS.setting.is_match(text) || has_key();
        (has_content && !is_example(&name)).then_some(Evidence::Content)
    } else if has_key() {
        Some(Evidence::Content)
    } else {
        let is_suspect = !text.is_empty() && PATTERNS.suspect_name.is_match(&name);
        (is_suspect && !is_example(&name)).then_some(Evidence::Name)
    }
}

/// Whether a file has the name of an env file.
pub(crate) fn is_env_file(name: &str) -> bool {
    PATTERNS.env_name.is_match(name)
}

/// Whether a file name marks an example, as `.env.example` does.
pub(crate) fn is_example(name: &str) -> bool {
    PATTERNS.example_name.is_match(name)
}

pub(super) fn is_dependency(path: &Path) -> bool {
    // Composer, Bundler and Go put each package at least two levels below `vendor`.
    let is_vendored = path.iter().skip_while(|it| *it != "vendor").count() > 3;
    is_vendored
        || path
            .iter()
            .any(|part| DEPENDENCIES.iter().any(|it| part == *it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn content_decides_about_env_files_and_keys() {
        use Evidence::{Content, Name};
        let (header, body) = ("-----BEGIN EC PRIVATE KEY-----", "MHcC".repeat(16));
        let pem = format!("{header}\r\n{body}\r\n");
        for (path, text, expected) in [
            (".env", "A=1", Some(Content)),
            ("conf/prod.env", "# a\n\nexport A = 'b'\n", Some(Content)),
            (".env.production~", "\u{feff}A=#fff", Some(Content)),
            (".env.yaml", "A: b", Some(Content)),
            (".envrc", "A=\"\nb\"", Some(Content)),
            (".env", "# A=1\nB=\nC=\"\"\nD='' # d\nE= # e\r\n", None),
            (".envrc", "use nix\n", None),
            (".env.ts", "export const a = 1;", None),
            (".env.example", "A=1", None),
            (".env.local.sample", "A=1", None),
            ("example.com.env", "A=1", Some(Content)),
            (".env copy", "A=1", Some(Content)),
            ("#.env#", "A=1", Some(Content)),
            (".environment", "A=1", None),
            ("prod.env.bak", "A=1", Some(Content)),
            ("vendor/.env", "A=1", Some(Content)),
            ("vendor/acme/tls/test.pem", &pem, None),
            (
                "key.pem.example",
                &format!("{header}\nYOUR KEY HERE\n"),
                None,
            ),
            (
                "old.pem",
                &format!("{header}\nProc-Type: 4,ENCRYPTED\n"),
                Some(Content),
            ),
            ("example.env", "A=1", None),
            (".env.distant", "A=1", Some(Content)),
            ("Makefile", "A=1", None),
            ("example.com.key", &pem, Some(Content)),
            ("notes", &pem, Some(Content)),
            (
                "a.json",
                &format!(r#"{{"k": "{header}\n{body}"}}"#),
                Some(Content),
            ),
            (
                "a.yaml",
                &format!("k: |\n  {header}\n  {body}"),
                Some(Content),
            ),
            ("a.ppk", "PuTTY-User-Key-File-3: ssh-ed25519", Some(Content)),
            ("node_modules/a/test.pem", &pem, None),
            ("a.py", &format!("HEADER = '{header}'\nb = 1"), None),
            ("README", &format!("{header}\n...\n"), None),
            ("ca.pem", "-----BEGIN CERTIFICATE-----\nMIIB", None),
            ("client_secret_1.json", "{}", Some(Name)),
            ("token.py", "a", None),
        ] {
            assert_eq!(evidence(Path::new(path), text), expected, "{path}: {text}");
        }
    }
}
