//! One ignore file: `.auroraignore` or `.gitignore`, which have the same syntax.

use aurora_base::config_file;
use regex_lite::Regex;
use std::io::ErrorKind;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

/// The name of an ignore file.
pub(super) const FILE_NAME: &str = ".auroraignore";

/// The dependency directories that a build creates itself.
pub(super) const DEPENDENCY_DIRECTORIES: [&str; 2] = ["node_modules", ".venv"];

/// The patterns of one ignore file.
pub(super) struct IgnoreFile {
    /// The path in the archive that its patterns are relative to.
    base: PathBuf,
    patterns: Vec<Pattern>,
}

struct Pattern {
    regex: Regex,
    /// A substring of every match. A substring search is much faster than the regular expression.
    required: String,
    /// The part before the first wildcard, if the pattern matches whole paths instead of names.
    anchor: Option<String>,
    is_negated: bool,
    is_directory_only: bool,
}

impl IgnoreFile {
    /// Excludes what the Finder leaves in a directory. Looking at a folder must not change its digest.
    pub(super) fn finder() -> Self {
        Self::parse(".DS_Store\n._*", Path::new("")).expect("the patterns are valid")
    }

    pub(super) fn dependencies() -> Self {
        Self::parse(&DEPENDENCY_DIRECTORIES.join("\n"), Path::new(""))
            .expect("the patterns are valid")
    }

    /// Reads the `.auroraignore` in `directory`. A missing file has no patterns.
    pub(super) fn load(directory: &Path, base: &Path) -> Result<Self, String> {
        let path = &directory.join(FILE_NAME);
        let text = Self::read(path)?;
        Self::parse(&text, base).map_err(|error| format!("{}, {error}", path.display()))
    }

    /// Reads the `.gitignore` in `directory`. As in Git, an invalid pattern matches nothing.
    pub(super) fn load_gitignore(directory: &Path, base: &Path) -> Result<Self, String> {
        let text = Self::read(&directory.join(".gitignore"))?;
        let lines = text.split('\n').flat_map(|it| Self::parse(it, base));
        Ok(Self {
            base: base.to_owned(),
            patterns: lines.flat_map(|it| it.patterns).collect(),
        })
    }

    fn read(path: &Path) -> Result<String, String> {
        let text = match config_file::read(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(String::new()),
            Err(error) if error.kind() == ErrorKind::InvalidData => {
                std::fs::read(path).and_then(|it| config_file::read_from(decode(&it).as_bytes()))
            }
            text => text,
        };
        text.map_err(|error| format!("{}: {error}", path.display()))
    }

    fn parse(text: &str, base: &Path) -> Result<Self, String> {
        let mut patterns = Vec::new();
        // Line endings are already LF. As in Git, any other CR is part of a pattern, unless it ends the file.
        let text = text.strip_suffix('\r').unwrap_or(text);
        for (number, line) in (1..).zip(text.split('\n')) {
            if line.contains('\0') {
                return Err(format!(
                    "line {number}: unknown encoding; save the file as UTF-8"
                ));
            }
            let line = trim_end(line);
            if !line.is_empty() && !line.starts_with('#') {
                let invalid = || format!("line {number}: invalid pattern '{line}'");
                patterns.push(Pattern::parse(line).ok_or_else(invalid)?);
            }
        }
        let base = base.to_owned();
        Ok(Self { base, patterns })
    }

    /// Returns whether the last pattern that matches `path` excludes it, or `None` if no pattern matches.
    fn excludes(&self, path: &Path, is_directory: bool) -> Option<bool> {
        if self.patterns.is_empty() {
            return None;
        }
        let path = self.relative(path)?;
        let mut patterns = self.patterns.iter().rev();
        let found =
            patterns.find(|it| (is_directory || !it.is_directory_only) && it.matches(&path));
        found.map(|it| !it.is_negated)
    }

    /// Whether a negated pattern names a path in `directory`.
    pub(super) fn reincludes_below(&self, directory: &Path) -> bool {
        let Some(prefix) = self.relative(directory).map(|it| it + "/") else {
            return false;
        };
        let negated = self.patterns.iter().filter(|it| it.is_negated);
        negated
            .flat_map(|it| &it.anchor)
            .any(|it| it.starts_with(&prefix))
    }

    fn relative(&self, path: &Path) -> Option<String> {
        Some(decode(
            path.strip_prefix(&self.base).ok()?.as_os_str().as_bytes(),
        ))
    }
}

/// Whether the innermost of `files` that matches `path` excludes it, or `None` if none matches.
pub(super) fn excludes(files: &[IgnoreFile], path: &Path, is_directory: bool) -> Option<bool> {
    let mut innermost_first = files.iter().rev();
    innermost_first.find_map(|it| it.excludes(path, is_directory))
}

/// Decodes UTF-8, falling back to Latin-1.
fn decode(bytes: &[u8]) -> String {
    let latin1 = |_| bytes.iter().copied().map(char::from).collect();
    std::str::from_utf8(bytes).map_or_else(latin1, str::to_owned)
}

/// Removes trailing spaces, except for an escaped one.
fn trim_end(line: &str) -> &str {
    let trimmed = line.trim_end_matches(' ');
    let backslashes = trimmed.len() - trimmed.trim_end_matches('\\').len();
    line.get(..trimmed.len() + backslashes % 2).unwrap_or(line)
}

impl Pattern {
    fn parse(line: &str) -> Option<Self> {
        let negated = line.strip_prefix('!');
        let glob = negated.unwrap_or(line);
        let directory = glob.strip_suffix('/');
        let glob = directory.unwrap_or(glob);
        let is_anchored = glob.contains('/');
        let glob = glob.strip_prefix('/').unwrap_or(glob);
        let literals = literal_parts(glob);
        // `**/` also matches no directory, so a slash is not required.
        let names = literals.iter().flat_map(|it| it.split('/'));
        Some(Self {
            regex: Regex::new(&format!("(?s)^{}$", translate(glob)?)).ok()?,
            required: names.max_by_key(|it| it.len())?.to_owned(),
            anchor: literals.first().filter(|_| is_anchored).cloned(),
            is_negated: negated.is_some(),
            is_directory_only: directory.is_some(),
        })
    }

    fn matches(&self, path: &str) -> bool {
        let text = match path.rsplit_once('/') {
            Some((_, name)) if self.anchor.is_none() => name,
            _ => path,
        };
        text.contains(&self.required) && self.regex.is_match(text)
    }
}

/// Returns the texts between the wildcards of a glob, up to its first character class.
fn literal_parts(glob: &str) -> Vec<String> {
    let mut all = Vec::new();
    let mut current = String::new();
    let mut characters = glob.chars();
    while let Some(character) = characters.next() {
        match character {
            '[' => break,
            '*' | '?' => all.push(std::mem::take(&mut current)),
            '\\' => current.extend(characters.next()),
            other => current.push(other),
        }
    }
    all.push(current);
    all
}

/// Translates a glob to a regular expression.
fn translate(glob: &str) -> Option<String> {
    let mut regex = String::new();
    let mut rest = glob;
    while !rest.is_empty() {
        let starts_name = regex.is_empty() || glob[..glob.len() - rest.len()].ends_with('/');
        let after_stars = rest.trim_start_matches('*');
        let is_recursive = starts_name && rest.len() - after_stars.len() > 1;
        match next(&mut rest)? {
            '*' if is_recursive && after_stars.is_empty() => return Some(regex + ".+"),
            '*' if is_recursive && after_stars.starts_with('/') => {
                regex.push_str("(?:.*/)?");
                rest = &after_stars[1..];
            }
            '*' => regex.push_str("[^/]*"),
            '?' => regex.push_str("[^/]"),
            '[' => regex.push_str(&translate_class(&mut rest)?),
            '\\' => regex.push_str(&literal(next(&mut rest)?)),
            other => regex.push_str(&literal(other)),
        }
    }
    Some(regex)
}

/// Consumes a character class after its opening bracket.
fn translate_class(rest: &mut &str) -> Option<String> {
    let negated = rest.strip_prefix(['!', '^']);
    *rest = negated.unwrap_or(rest);
    let mut members = String::new();
    loop {
        match next(rest)? {
            ']' if !members.is_empty() => break,
            '[' if rest.starts_with(':') => {
                let (name, after) = rest.split_once(']')?;
                members.extend(["[", name, "]"]);
                *rest = after;
            }
            '-' if !members.is_empty() && !rest.starts_with(']') => members.push('-'),
            '\\' => members.push_str(&literal(next(rest)?)),
            other => members.push_str(&literal(other)),
        }
    }
    let prefix = if negated.is_some() { "^/" } else { "" };
    Some(format!("[{prefix}{members}]"))
}

fn next(rest: &mut &str) -> Option<char> {
    let mut chars = rest.chars();
    let first = chars.next();
    *rest = chars.as_str();
    first
}

fn literal(c: char) -> String {
    regex_lite::escape(c.encode_utf8(&mut [0; 4]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finder_files_are_excluded_unless_negated() {
        let files = [
            IgnoreFile::finder(),
            IgnoreFile::parse("!._kept", Path::new("")).unwrap(),
        ];
        for (path, expected) in [
            ("a/.DS_Store", true),
            ("._a", true),
            ("a._b", false),
            ("._kept", false),
        ] {
            assert_eq!(
                excludes(&files, Path::new(path), false) == Some(true),
                expected,
                "{path}"
            );
        }
    }

    #[test]
    fn patterns_match_as_in_git() {
        // A trailing slash marks a directory.
        let cases: &[(&str, &[&str], &[&str])] = &[
            (
                "*.pyc",
                &["a.pyc", "x/y/.pyc", "d.pyc/"],
                &["a.pyc2", "apyc"],
            ),
            ("/build", &["build", "build/"], &["x/build"]),
            ("cache/", &["cache/", "x/cache/"], &["cache"]),
            ("a/*.c", &["a/b.c"], &["x/a/b.c", "a/b/c.c"]),
            ("**/logs", &["logs", "a/b/logs"], &["alogs"]),
            ("a/**/b", &["a/b", "a/x/y/b"], &["a/xb"]),
            ("a/**", &["a/b", "a/b/c"], &["a/"]),
            ("a**b", &["ab", "axb"], &["a/b"]),
            ("?.[a-c]", &["\u{e9}.b"], &["xx.b", "x.d"]),
            ("x[!a]y", &["xby"], &["xay", "x/y"]),
            ("[]-]", &["]", "-"], &["a"]),
            ("[[:digit:]&]", &["1", "&"], &["d"]),
            ("*.log\n!keep.log", &["a.log"], &["keep.log"]),
            ("#a\n\\#b\n\\!c\n\n", &["#b", "!c"], &["#a"]),
            ("a  \nb\\  ", &["a", "b "], &["a ", "b"]),
            ("a+(b)", &["a+(b)"], &["aab"]),
        ];
        for (text, excluded, kept) in cases {
            let file = IgnoreFile::parse(text, Path::new("")).unwrap();
            let excludes = |path: &&str| {
                let name = Path::new(path.trim_end_matches('/'));
                file.excludes(name, path.ends_with('/')) == Some(true)
            };
            assert!(excluded.iter().all(excludes), "{text}");
            assert!(!kept.iter().any(excludes), "{text}");
        }
    }

    #[test]
    fn invalid_patterns_are_reported_with_their_line() {
        for pattern in ["[a", "a\\", "[z-a]", "a\0"] {
            let error = IgnoreFile::parse(&format!("ok\n{pattern}"), Path::new("")).err();
            assert!(error.unwrap().starts_with("line 2: "), "{pattern}");
        }
    }
}
