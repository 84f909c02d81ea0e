//! JSON configuration: comments and trailing commas are accepted, and every error has a line.

use super::ParseError;
use serde::de::DeserializeOwned;

/// The text of a JSON configuration file.
#[derive(Debug)]
pub struct Json(String);

impl Json {
    /// Removes comments and trailing commas from `text`.
    pub fn new(text: &str) -> Self {
        Self(plain_json(text))
    }

    /// Returns the text as strict JSON, with unchanged positions.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Deserializes the text.
    ///
    /// # Errors
    ///
    /// A syntax or type error. A value of the wrong type is not quoted, because it may be a password.
    pub fn parse<T: DeserializeOwned>(&self) -> Result<T, ParseError> {
        serde_json::from_str(&self.0).map_err(|error| {
            let (text, column) = (error.to_string(), error.column());
            let text = text.trim_end_matches(&format!(" at line {} column {column}", error.line()));
            let message = match text.rsplit_once(", expected ") {
                Some((_, expected)) if text.starts_with("invalid") => {
                    &format!("expected {expected}")
                }
                _ => text,
            };
            ParseError::new(error.line().max(1), format!("{message} (column {column})"))
        })
    }

    /// Returns the line of the value at `path`, a list of keys and array indexes, in text that parses. For a missing
    /// value, it is the line of the innermost value around it.
    pub fn line(&self, path: &[&str]) -> usize {
        let text = &self.0;
        let found = path
            .iter()
            .try_fold(skip(text, 0), |at, step| member(text, at, step).ok_or(at));
        let (Ok(at) | Err(at)) = found;
        text[..at].matches('\n').count() + 1
    }

    /// Returns an error at the [line](Self::line) of `path`.
    pub fn error(&self, path: &[&str], message: impl Into<String>) -> ParseError {
        ParseError::new(self.line(path), message)
    }
}

fn skip(text: &str, at: usize) -> usize {
    let rest = &text[at..];
    at + rest.len() - rest.trim_start_matches([' ', '\t', '\r', '\n']).len()
}

/// Returns the start of a member of the object or array at `at`.
fn member(text: &str, at: usize, step: &str) -> Option<usize> {
    let object = match text.as_bytes().get(at)? {
        b'{' => true,
        b'[' => false,
        _ => return None,
    };
    let mut at = skip(text, at + 1);
    for index in 0.. {
        if matches!(text.as_bytes().get(at)?, b'}' | b']') {
            return None;
        }
        let mut key = index.to_string();
        if object {
            let end = end_of(text, at)?;
            key = serde_json::from_str(&text[at..end]).ok()?;
            at = skip(text, skip(text, end) + 1);
        }
        if key == step {
            return Some(at);
        }
        at = skip(text, end_of(text, at)?);
        if text.as_bytes().get(at)? == &b',' {
            at = skip(text, at + 1);
        }
    }
    None
}

/// Returns the end of the value that starts at `at`.
fn end_of(text: &str, at: usize) -> Option<usize> {
    let mut values =
        serde_json::Deserializer::from_str(&text[at..]).into_iter::<serde::de::IgnoredAny>();
    values.next()?.ok()?;
    Some(at + values.byte_offset())
}

/// Converts hand-written JSON to strict JSON. Comments and trailing commas become spaces, so that positions are
/// preserved.
fn plain_json(text: &str) -> String {
    let bytes = text.as_bytes();
    let mut out = bytes.to_vec();
    let mut comma = None;
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        let end = match (byte, bytes.get(at + 1)) {
            (b'"', _) => {
                comma = None;
                at = string_end(bytes, at);
                continue;
            }
            (b'#', _) | (b'/', Some(b'/')) => find(bytes, at, b"\n"),
            (b'/', Some(b'*')) => find(bytes, at + 2, b"*/") + 2,
            _ => {
                match byte {
                    b',' => comma = Some(at),
                    b'}' | b']' => {
                        if let Some(at) = comma.take() {
                            out[at] = b' ';
                        }
                    }
                    b' ' | b'\t' | b'\r' | b'\n' => {}
                    _ => comma = None,
                }
                at += 1;
                continue;
            }
        };
        let end = end.min(bytes.len());
        for byte in &mut out[at..end] {
            if *byte != b'\n' {
                *byte = b' ';
            }
        }
        at = end;
    }
    String::from_utf8(out).unwrap_or_else(|_| text.to_owned())
}

/// Returns the end of the string that starts at `at`.
fn string_end(bytes: &[u8], at: usize) -> usize {
    let mut end = at + 1;
    while let Some(&byte) = bytes.get(end) {
        match byte {
            b'\\' => end += 2,
            b'"' => return end + 1,
            _ => end += 1,
        }
    }
    bytes.len()
}

fn find(bytes: &[u8], from: usize, what: &[u8]) -> usize {
    let rest = bytes.get(from..).unwrap_or_default();
    let found = rest.windows(what.len()).position(|window| window == what);
    found.map_or(bytes.len(), |at| from + at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_have_a_line_and_omit_values() {
        let json = Json::new("// note\n[1,\n\"secret, expected secret\"]");
        let error = json.parse::<Vec<u8>>().unwrap_err().to_string();
        assert_eq!(error, "line 3: expected u8 (column 25)");
        assert_eq!([json.line(&["1"]), json.line(&["7", "1"])], [3, 2]);
    }

    #[test]
    fn relaxed_json_becomes_strict_with_same_positions() {
        let strict = |text: &str| serde_json::from_str::<serde_json::Value>(&plain_json(text));
        let text =
            "// \u{e9}, [\n[1, # one,\n \"http://x#,]\", /* a\n, */ \"\\\"//\", // last\n] /*";
        assert_eq!(
            strict(text).unwrap(),
            serde_json::json!([1, "http://x#,]", "\"//"])
        );
        assert_eq!(plain_json(text).len(), text.len());
        assert_eq!(plain_json(text).lines().count(), text.lines().count());
        assert!(strict("[,]").is_ok() && strict("[1,,2]").is_err() && strict("[\"a").is_err());
        assert_eq!(plain_json("[\"\\"), "[\"\\");
    }
}
