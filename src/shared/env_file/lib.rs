//! Parses `.env` files.
//!
//! Messages contain line numbers and never text from the file: even what looks like a name may be part of a value.

use aurora_base::config_file::ParseError;
use aurora_model::is_identifier;
use aurora_thrift::api::{InvalidSecret, SecretText};
use std::collections::BTreeSet;

const NOT_AN_ASSIGNMENT: &str = "expected NAME=VALUE; put a value of several lines in quotes";
const UNKNOWN_REFERENCE: &str = "only ${NAME} of an earlier line can be expanded; put the value in single \
     quotes to keep it as it is";
const BASE64_TAIL: &str = "this may be the end of the base64 value on the previous line; put that whole value in \
     quotes, or write NAME='' for an empty value";
const ESCAPED_REFERENCE: &str = "programs disagree on a backslash before $NAME without quotes; put the value in \
     single quotes to keep it as it is, or in double quotes to use \\$ for a dollar sign";
const EXPANDED: &str = "has a $NAME that is replaced with the value of an earlier line; write ${NAME} if that is \
     intended, or put the value in single quotes";
const NOT_EXPANDED: &str = "has a $NAME that is kept as it is, because no earlier line sets it; put the value in \
     single quotes if that is intended";

const NOT_RUN: &str = "has backticks, which quote the value and run no command; use single quotes if that is intended";

/// The shortest line at which common tools wrap base64.
const BASE64_WIDTH_MIN: usize = 60;

/// An assignment.
pub struct Variable {
    pub name: String,
    pub value: SecretText,
    pub line: usize,
}

/// The variables of a file, in file order.
#[derive(Default)]
pub struct EnvFile {
    pub variables: Vec<Variable>,
    pub warnings: Vec<String>,
    /// See [`parse_repository`].
    is_repository: bool,
}

/// # Errors
///
/// A line is not a valid assignment.
pub fn parse(text: &str) -> Result<EnvFile, ParseError> {
    read(text, false)
}

/// Reads the settings of a restic repository. Such text is stored, and its password must never change. So `# ` within
/// a word is no comment, and nothing is rejected as ambiguous.
///
/// # Errors
///
/// A line is not a valid assignment.
pub fn parse_repository(text: &str) -> Result<EnvFile, ParseError> {
    read(text, true)
}

fn read(text: &str, is_repository: bool) -> Result<EnvFile, ParseError> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut file = EnvFile {
        is_repository,
        ..EnvFile::default()
    };
    let mut lines = text.lines().zip(1..);
    while let Some((text, line)) = lines.next() {
        let text = text.trim_start();
        if !is_blank(text) {
            let added = file.add(text, line, &mut lines.by_ref().map(|(text, _)| text));
            added.map_err(|reason| ParseError::new(line, reason))?;
        }
    }
    Ok(file)
}

fn is_blank(text: &str) -> bool {
    text.is_empty() || text.starts_with('#')
}

impl EnvFile {
    /// Adds the assignment that starts with `text`. A quoted value continues in `more`.
    fn add<'t>(
        &mut self,
        text: &'t str,
        line: usize,
        more: &mut dyn Iterator<Item = &'t str>,
    ) -> Result<(), &'static str> {
        let (left, right) = text.split_once('=').ok_or(NOT_AN_ASSIGNMENT)?;
        let (["export", name] | [name]) = Vec::from_iter(left.split_whitespace())[..] else {
            return Err(NOT_AN_ASSIGNMENT);
        };
        if !is_identifier(name) {
            return Err(NOT_AN_ASSIGNMENT);
        }
        if !self.is_repository && self.is_base64_tail(text.trim_end(), line) {
            return Err(BASE64_TAIL);
        }
        let mut chars = right.trim_start().chars();
        let value = SecretText(match chars.next() {
            Some(quote @ ('\'' | '`')) => quoted(quote, chars.as_str(), more)?,
            Some('"') => self.expand(&quoted('"', chars.as_str(), more)?, true, line)?,
            Some('“' | '”' | '„' | '‘' | '’') => {
                return Err("quote the value with ' or \"");
            }
            _ => self.expand(unquoted(right, self.is_repository)?, false, line)?,
        });
        value.check().map_err(InvalidSecret::as_str)?;
        if right.trim_start().starts_with('`') && value.0.contains(' ') {
            self.warnings.push(format!("line {line} {NOT_RUN}"));
        }
        if let Some(at) = self.variables.iter().position(|it| it.name == name) {
            let earlier = self.variables.remove(at).line;
            self.warnings.push(format!(
                "line {line} replaces line {earlier}, which has the same name"
            ));
        }
        let name = name.to_owned();
        self.variables.push(Variable { name, value, line });
        Ok(())
    }

    /// Returns whether a line is the padded end of a wrapped base64 value, which also has the form `NAME=`.
    fn is_base64_tail(&self, text: &str, line: usize) -> bool {
        let data = text.trim_end_matches('=');
        let is_base64 = |text: &str| {
            text.chars()
                .all(|it| it.is_ascii_alphanumeric() || "+/-_".contains(it))
        };
        let follows_full_line = self.variables.last().is_some_and(|it| {
            // The value may have a prefix, such as `base64:`.
            let start = it.value.0.len().checked_sub(BASE64_WIDTH_MIN);
            it.line + 1 == line
                && start
                    .and_then(|at| it.value.0.get(at..))
                    .is_some_and(is_base64)
        });
        let is_mixed_case = data.contains(char::is_lowercase) && data.contains(char::is_uppercase);
        let is_short = data.len() == 3 && data.contains(char::is_lowercase);
        let is_padded = is_base64(data) && text.len().is_multiple_of(4);
        follows_full_line && is_padded && (is_mixed_case || is_short || text.ends_with("=="))
    }

    /// Expands references to earlier variables, and the escapes of a value in double quotes.
    fn expand(&mut self, text: &str, is_quoted: bool, line: usize) -> Result<String, &'static str> {
        let value_of = |name: &str| {
            self.variables
                .iter()
                .find(|it| it.name == name)
                .map(|it| &it.value.0)
        };
        // Programs that read these files disagree on whether `$NAME` is a reference.
        let mut ambiguities = BTreeSet::new();
        let (mut value, mut chars) = (String::new(), text.chars());
        while let Some(next) = chars.next() {
            let rest = chars.as_str();
            match next {
                '\\' if is_quoted => match chars.next() {
                    Some('n') => value.push('\n'),
                    Some('r') => value.push('\r'),
                    Some('t') => value.push('\t'),
                    Some('\n') | None => {}
                    Some(escaped @ ('"' | '\\' | '$' | '`')) => value.push(escaped),
                    Some(other) => value.extend(['\\', other]),
                },
                '\\' if !self.is_repository
                    && rest.strip_prefix('$').is_some_and(|it| {
                        it.starts_with('{') || value_of(split_name(it).0).is_some()
                    }) =>
                {
                    return Err(ESCAPED_REFERENCE);
                }
                '$' if rest.starts_with(['{', '(']) => {
                    let reference = rest.strip_prefix('{').and_then(|it| it.split_once('}'));
                    let (name, rest) = reference.ok_or(UNKNOWN_REFERENCE)?;
                    value.push_str(value_of(name).ok_or(UNKNOWN_REFERENCE)?);
                    chars = rest.chars();
                }
                '$' => {
                    let (name, rest) = split_name(rest);
                    if let Some(earlier) = value_of(name) {
                        value.push_str(earlier);
                        ambiguities.insert(EXPANDED);
                    } else {
                        // Keep an unknown `$NAME` as it is, because passwords and their hashes often contain `$`.
                        value.extend(["$", name]);
                        if name.starts_with(|it: char| !it.is_ascii_digit()) {
                            ambiguities.insert(NOT_EXPANDED);
                        }
                    }
                    chars = rest.chars();
                }
                _ => value.push(next),
            }
            if value.len() > SecretText::BYTES_MAX {
                return Err(InvalidSecret::TooLarge.as_str());
            }
        }
        for ambiguity in ambiguities {
            self.warnings.push(format!("line {line} {ambiguity}"));
        }
        Ok(value)
    }
}

/// Splits the text after a `$` at the end of the name.
fn split_name(text: &str) -> (&str, &str) {
    let end = text.find(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    text.split_at(end.unwrap_or(text.len()))
}

/// Returns a value without its comment and surrounding whitespace.
fn unquoted(text: &str, is_repository: bool) -> Result<&str, &'static str> {
    // Invisible spaces at the end of the line must not cut the last character off a password such as `abc#`.
    let text = text.trim_end();
    let mut marks = text.match_indices('#').map(|(at, _)| text.split_at(at));
    let comment = marks.find(|(before, after)| {
        before.ends_with(char::is_whitespace)
            || !is_repository
                && after
                    .trim_start_matches('#')
                    .starts_with(char::is_whitespace)
    });
    let value = comment.map_or(text, |(before, _)| before).trim();
    if value.ends_with('\\') {
        return Err("the line ends with a backslash; put the value in quotes");
    }
    Ok(value)
}

/// Returns the text up to the closing `quote`, with its escapes.
fn quoted<'t>(
    quote: char,
    first: &'t str,
    more: &mut dyn Iterator<Item = &'t str>,
) -> Result<String, &'static str> {
    let mut value = String::new();
    for line in std::iter::once(first).chain(more) {
        let mut chars = line.chars();
        while let Some(next) = chars.next() {
            if next == quote {
                let is_complete = is_blank(chars.as_str().trim_start());
                return is_complete.then_some(value).ok_or(
                    "text follows the closing quote; check for a missing or unescaped quote",
                );
            }
            value.push(next);
            if next == '\\' && quote == '"' {
                value.extend(chars.next());
            }
        }
        value.push('\n');
    }
    Err("the closing quote is missing")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn common_forms_parse() {
        for (text, expected) in [
            ("# note\n\n  export\tA = two words # note\r\n", "two words"),
            ("A=a#b=c\\n", "a#b=c\\n"),
            ("A=' ${B} \\n # ' # note", " ${B} \\n # "),
            (r#"A="a\n\"b\"\\\$\d""#, "a\n\"b\"\\$\\d"),
            ("A=\"a \r\n# b\r\n\r\nC=d\r\n\"\r\n", "a \n# b\n\nC=d\n"),
            ("B=x\rA=${B}y/$B/$2b$Bc$", "xy/x/$2b$Bc$"),
            ("A=old\nA=new", "new"),
        ] {
            let last = parse(text).unwrap().variables.pop().unwrap();
            assert_eq!((&*last.name, &*last.value.0), ("A", expected), "{text}");
        }
    }

    fn value_of(text: &str) -> String {
        let last = parse(text).expect(text).variables.pop().expect(text);
        last.value.0
    }

    #[test]
    fn number_sign_beside_a_space_starts_a_comment() {
        for (text, expected) in [
            ("A=4# one for each core", "4"),
            ("A=4#\tnote", "4"),
            ("A=4## note", "4"),
            ("A=4 #note", "4"),
            ("A=# note", ""),
            ("A= #fff", ""),
            ("A=#fff# white", "#fff"),
            ("A=#fff", "#fff"),
            ("A=abc#def ghi", "abc#def ghi"),
            ("A=abc#", "abc#"),
            ("A=abc# \r\n", "abc#"),
            ("A='a# b'# note", "a# b"),
        ] {
            assert_eq!(value_of(text), expected, "{text}");
        }
    }

    #[test]
    fn stored_settings_of_a_repository_keep_their_meaning() {
        let file = parse_repository("B=x\nA=C# is \\$B # note").unwrap();
        assert_eq!(file.variables[1].value.0, "C# is \\x");
    }

    #[test]
    fn wrapped_base64_is_rejected_after_a_prefix_and_with_a_short_tail() {
        for tail in ["AbcdxQ==", "a1c="] {
            let text = format!("KEY=base64:{}\n{tail}", "Ab1/".repeat(16));
            assert!(parse(&text).is_err(), "{tail}");
        }
    }

    #[test]
    fn backticks_quote_literally() {
        assert_eq!(
            value_of("B=x\nA=` it's \"${B}\" \\n # ` # note"),
            " it's \"${B}\" \\n # "
        );
        assert_eq!(value_of("A=`one\r\nC=two`"), "one\nC=two");
        assert_eq!(value_of("A=a`b`"), "a`b`");
    }

    #[test]
    fn empty_value_is_a_value() {
        let key = "k".repeat(64);
        let text =
            format!("A=\nB=''\nC=\"\"\nD=``\nE=${{A}}\nF=old\nmailKey=\nF= \nKEY={key}\nAPI_KEY=");
        let file = parse(&text).unwrap();
        let empty = file.variables.iter().filter(|it| it.value.0.is_empty());
        let names = Vec::from_iter(empty.map(|it| &*it.name));
        assert_eq!(names, ["A", "B", "C", "D", "E", "mailKey", "F", "API_KEY"]);
        assert_eq!(
            file.warnings,
            ["line 8 replaces line 6, which has the same name"]
        );
    }

    #[test]
    fn backslash_without_quotes_is_text_unless_a_reference_follows() {
        assert_eq!(value_of(r"A=a\$b\c"), r"a\$b\c");
        for value in [r"\$B", r"\${B}"] {
            let error = parse(&format!("B=x\nA={value}")).err().expect(value);
            assert_eq!(error.to_string(), format!("line 2: {ESCAPED_REFERENCE}"));
        }
    }

    #[test]
    fn references_without_braces_cause_one_warning() {
        for (value, expected) in [
            ("pa$B-$B", Some(EXPANDED)),
            ("\"$B\"", Some(EXPANDED)),
            ("$HOME/x", Some(NOT_EXPANDED)),
            ("${B}", None),
            ("'$B'", None),
            (r#""\$B""#, None),
            ("$5$", None),
        ] {
            let file = parse(&format!("B=x\nA={value}")).unwrap();
            let expected = Vec::from_iter(expected.map(|it| format!("line 2 {it}")));
            assert_eq!(file.warnings, expected, "{value}");
        }
    }

    #[test]
    fn messages_have_the_line_but_none_of_its_text() {
        for line in [
            "hush",
            "hushXYZ=",
            "hushxy==",
            "B: hush",
            "B=`hush",
            "a/hush=1",
            "B=\"hush",
            "B='hush'hush",
            "B=${hush}",
            "B=$(hush)",
            "B=hush\\",
            "B=“hush”",
            "B=hush\0",
        ] {
            let error = parse(&format!("A={}\n{line}\n", "hush".repeat(16)))
                .err()
                .expect(line)
                .to_string();
            assert!(
                error.starts_with("line 2: ") && !error.contains("hush"),
                "{error}"
            );
        }
        let warnings = parse("hush=1\nhush=").unwrap().warnings;
        assert!(warnings.len() == 1 && !warnings.concat().contains("hush"));
    }
}
