//! The syntax of a line in a file of flags. There is no shell, so whatever a shell would read differently is either
//! read as it was meant, or rejected.

use super::{Flag, find, spellings};
use aurora_base::argv::Arg;

/// Parses a line, unless it is blank or a comment. The value in a generated line `is_literal`.
///
/// # Errors
///
/// The cause, which never quotes a text value: it may be a secret.
pub(super) fn parse(
    table: &'static [Flag],
    line: &str,
    is_literal: bool,
) -> Result<Option<(&'static Flag, String)>, String> {
    let line = line.trim();
    if line.is_empty() || line.starts_with('#') {
        return Ok(None);
    }
    let whole = unquote(line)?;
    let line = whole.unwrap_or(line);
    let end = line.find(|it: char| it == '=' || it.is_whitespace());
    let (typed, rest) = line.split_at(end.unwrap_or(line.len()));
    let name = typed.trim_start_matches('-');
    let expected = "expected -name=value; this file has one flag per line and no shell variables";
    // An unknown name without a dash is probably a variable from the shell configuration file.
    if name.is_empty() || name == typed && find(table, name).is_none() {
        return Err(expected.to_owned());
    }
    let argument = match rest.trim_start().strip_prefix('=') {
        Some(text) if is_literal => format!("-{name}={text}"),
        Some(text) => format!("-{name}={}", value(table, text, whole.is_some())?),
        None if without_comment(rest).is_empty() => format!("-{name}"),
        None => format!("-{name}={}", value(table, rest, whole.is_some())?),
    };
    let parsed = spellings(table).parse(&[argument]);
    match parsed.map_err(|error| error.to_string())?.pop() {
        Some(Arg::Flag { index, value }) => Ok(Some((table.get(index).ok_or(expected)?, value))),
        Some(Arg::Word(_)) | None => Err(expected.to_owned()),
    }
}

fn value<'a>(table: &'static [Flag], text: &'a str, is_in_quotes: bool) -> Result<&'a str, String> {
    if let Some(quoted) = unquote(text.trim_start())? {
        return Ok(quoted);
    }
    let text = if is_in_quotes {
        text
    } else {
        check_expansion(without_comment(text))?
    };
    let is_flag = |word: &str| {
        let name = word.split('=').next().unwrap_or(word).replace('-', "_");
        word.starts_with('-') && find(table, name.trim_start_matches('_')).is_some()
    };
    // A word with a leading dash is probably a second flag, unless the value is a list of options, as for the executor.
    let has_options = text.trim_start().starts_with('-');
    let mut words = text.split_whitespace();
    if words.any(|it| is_flag(it) || !has_options && it.starts_with('-') && it != "-") {
        return Err(
            "put each flag on its own line, or the value in quotes if it is only one flag".into(),
        );
    }
    if text.ends_with('\\') {
        return Err("lines cannot be continued; remove the backslash".into());
    }
    Ok(text.trim_start())
}

/// Returns the text between the quotes, if `text` starts with one. Word processors substitute the curly ones.
fn unquote(text: &str) -> Result<Option<&str>, String> {
    let pairs = [('\'', '\''), ('"', '"'), ('‘', '’'), ('“', '”')];
    let opened = |(open, close): (char, char)| Some((text.strip_prefix(open)?, close));
    let Some((rest, close)) = pairs.into_iter().find_map(opened) else {
        return Ok(None);
    };
    let (quoted, rest) = rest
        .split_once(close)
        .ok_or("the closing quote is missing")?;
    if !without_comment(rest).is_empty() {
        return Err("text follows the closing quote; put each flag on its own line".into());
    }
    if close != '\'' {
        check_expansion(quoted)?;
    }
    Ok(Some(quoted))
}

/// Removes a comment and the whitespace at the end.
fn without_comment(text: &str) -> &str {
    let mut before = text.match_indices('#').map(|it| text.split_at(it.0).0);
    let found = before.find(|it| it.ends_with(char::is_whitespace));
    found.unwrap_or(text).trim_end()
}

fn check_expansion(text: &str) -> Result<&str, String> {
    let expands = |next: char| next.is_ascii_alphabetic() || "_{(".contains(next);
    if text.split('$').skip(1).any(|it| it.starts_with(expands)) {
        return Err(
            "variables are not expanded; write the value, or put it in single quotes to keep the $"
                .into(),
        );
    }
    Ok(text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::daemon::flags::SCHEDULER_FLAGS;

    #[test]
    fn values_are_read_as_meant() {
        for (line, expected) in [
            ("\t--cluster-name = a b  # it's $HOME", "a b"),
            ("cluster_name a#b", "a#b"),
            ("-cluster_name='$a # -ip' # c", "$a # -ip"),
            ("\"-cluster_name=a # b\"", "a # b"),
            ("-cluster_name=“ü”", "ü"),
            ("-cluster_name= # none", ""),
            (r"-cluster_name=^(a\d)$|b", r"^(a\d)$|b"),
            ("-thermos_executor_flags=--a=1 --b 'c'", "--a=1 --b 'c'"),
            ("-protected_mode # on", "true"),
            ("-no_protected_mode", "false"),
        ] {
            let parsed = parse(SCHEDULER_FLAGS, line, false).unwrap().unwrap();
            assert_eq!(parsed.1, expected, "{line}");
        }
    }

    #[test]
    fn ambiguous_lines_are_rejected_without_their_value() {
        for (line, expected) in [
            ("-notify_url=secret -protected_mode", "own line"),
            ("-notify_url=secret -protected_mod=true", "own line"),
            ("\"-notify_url=secret -protected_mode\"", "own line"),
            ("-protected_mode -notify_url=secret", "own line"),
            ("-notify_url='secret' -ip='::'", "own line"),
            ("-notify_url='secret", "closing quote"),
            ("-notify_url=secret \\", "backslash"),
            ("-notify_url=\"${secret}\"", "not expanded"),
            ("-notify_ur=secret", "did you mean '-notify_url'"),
            ("EXTRA_SCHEDULER_ARGS=secret", "no shell"),
            ("-notify_url", "needs a value"),
            ("-help", "expected"),
        ] {
            let error = parse(SCHEDULER_FLAGS, line, false).unwrap_err();
            let is_clear = error.contains(expected) && !error.contains("secret");
            assert!(is_clear, "{line}: {error}");
        }
    }
}
