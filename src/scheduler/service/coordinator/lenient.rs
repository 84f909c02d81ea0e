//! A lenient JSON parser that matches Gson. Upstream relies on this leniency: coordinators may respond with a printed
//! Python dictionary such as `{'drain': True}`.

use serde_json::{Map, Value};

/// Maximum nesting of values.
const DEPTH_MAX: usize = 100;

/// Parses `text` as one value.
///
/// Keys and strings may be single-quoted or unquoted, `=` and `=>` may replace `:`, and `;` may replace `,`. Comments
/// are skipped, and `true`, `false` and `null` are case-insensitive.
///
/// # Errors
///
/// Reports what was expected and at which byte.
pub(super) fn read(text: &str) -> Result<Value, String> {
    let rest = text.strip_prefix('\u{feff}').unwrap_or(text);
    // Gson may emit this prefix to prevent cross-site script inclusion.
    let rest = rest.strip_prefix(")]}'\n").unwrap_or(rest);
    let mut reader = Reader { text, rest };
    let value = reader.value(DEPTH_MAX)?;
    match reader.peek()? {
        None => Ok(value),
        Some(_) => reader.fail("end of input"),
    }
}

struct Reader<'a> {
    text: &'a str,
    rest: &'a str,
}

impl Reader<'_> {
    fn fail<T>(&self, expected: &str) -> Result<T, String> {
        let at = self.text.len() - self.rest.len();
        Err(format!("expected {expected} at byte {at}"))
    }

    /// Skips whitespace and comments. Returns the next character without consuming it.
    fn peek(&mut self) -> Result<Option<char>, String> {
        loop {
            self.rest = self.rest.trim_start_matches([' ', '\t', '\r', '\n']);
            if self.rest.starts_with('#') || self.rest.starts_with("//") {
                let end = self.rest.find(['\r', '\n']).unwrap_or(self.rest.len());
                self.rest = &self.rest[end..];
            } else if let Some(comment) = self.rest.strip_prefix("/*") {
                let Some((_, rest)) = comment.split_once("*/") else {
                    return self.fail("*/");
                };
                self.rest = rest;
            } else {
                return Ok(self.rest.chars().next());
            }
        }
    }

    /// Consumes the next character if it is one of these.
    fn take(&mut self, any: &[char]) -> Result<Option<char>, String> {
        let found = self.peek()?.filter(|next| any.contains(next));
        if let Some(found) = found {
            self.rest = &self.rest[found.len_utf8()..];
        }
        Ok(found)
    }

    fn value(&mut self, depth: usize) -> Result<Value, String> {
        let Some(depth) = depth.checked_sub(1) else {
            return self.fail("a less deeply nested value");
        };
        match self.take(&['{', '[', '"', '\''])? {
            Some('{') => self.members(depth),
            Some('[') => self.items(depth),
            Some(quote) => self.quoted(quote).map(Value::String),
            None => self.word().map(|word| decoded(&word)),
        }
    }

    fn members(&mut self, depth: usize) -> Result<Value, String> {
        let mut members = Map::new();
        if self.take(&['}'])?.is_some() {
            return Ok(members.into());
        }
        loop {
            let name = match self.take(&['"', '\''])? {
                Some(quote) => self.quoted(quote)?,
                None => self.word()?,
            };
            match self.take(&[':', '='])? {
                Some('=') => self.rest = self.rest.strip_prefix('>').unwrap_or(self.rest),
                Some(_) => {}
                None => return self.fail("':'"),
            }
            members.insert(name, self.value(depth)?);
            match self.take(&[',', ';', '}'])? {
                Some('}') => return Ok(members.into()),
                Some(_) => {}
                None => return self.fail("',' or '}'"),
            }
        }
    }

    /// Parses the items of a list; a missing item is null.
    fn items(&mut self, depth: usize) -> Result<Value, String> {
        let mut items = Vec::new();
        if self.take(&[']'])?.is_some() {
            return Ok(items.into());
        }
        loop {
            items.push(match self.peek()? {
                Some(',' | ';' | ']') => Value::Null,
                _ => self.value(depth)?,
            });
            match self.take(&[',', ';', ']'])? {
                Some(']') => return Ok(items.into()),
                Some(_) => {}
                None => return self.fail("',' or ']'"),
            }
        }
    }

    /// Reads the rest of a string, up to its closing quote.
    fn quoted(&mut self, quote: char) -> Result<String, String> {
        let mut found = String::new();
        let mut chars = self.rest.chars();
        while let Some(next) = chars.next() {
            match next {
                '\\' => match escaped(&mut chars) {
                    Some(decoded) => found.push(decoded),
                    None => return self.fail("a string with valid escapes"),
                },
                _ if next == quote => {
                    self.rest = chars.as_str();
                    return Ok(found);
                }
                _ => found.push(next),
            }
        }
        self.fail(&format!("a string terminated by {quote}"))
    }

    /// Reads an unquoted key or value.
    fn word(&mut self) -> Result<String, String> {
        const ENDS: &[char] = &[
            '/', '\\', ';', '#', '=', '{', '}', '[', ']', ':', ',', ' ', '\t', '\x0c', '\r', '\n',
        ];
        self.peek()?;
        let end = self.rest.find(ENDS).unwrap_or(self.rest.len());
        if end == 0 {
            return self.fail("a value");
        }
        let (word, rest) = self.rest.split_at(end);
        let word = word.to_owned();
        self.rest = rest;
        Ok(word)
    }
}

/// Reads an escape after its backslash. Half of a surrogate pair becomes the replacement character.
fn escaped(chars: &mut std::str::Chars<'_>) -> Option<char> {
    Some(match chars.next()? {
        'b' => '\x08',
        'f' => '\x0c',
        'n' => '\n',
        'r' => '\r',
        't' => '\t',
        'u' => {
            let digits: String = chars.by_ref().take(4).collect();
            let hexadecimal = digits.len() == 4 && digits.bytes().all(|b| b.is_ascii_hexdigit());
            let number = u32::from_str_radix(&digits, 16)
                .ok()
                .filter(|_| hexadecimal);
            char::from_u32(number?).unwrap_or(char::REPLACEMENT_CHARACTER)
        }
        itself @ ('"' | '\'' | '\\' | '/' | '\n') => itself,
        _ => return None,
    })
}

/// Interprets an unquoted token as a boolean, null, a number, or else a string.
fn decoded(word: &str) -> Value {
    match word.to_ascii_lowercase().as_str() {
        "true" => Value::Bool(true),
        "false" => Value::Bool(false),
        "null" => Value::Null,
        _ => match serde_json::from_str(word) {
            Ok(number @ Value::Number(_)) => number,
            Ok(_) | Err(_) => Value::String(word.to_owned()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn input_that_gson_accepts_is_parsed() {
        for (text, value) in [
            (
                r#"{"drain": true, "n": [1, -2.5, null]}"#,
                json!({"drain": true, "n": [1, -2.5, null]}),
            ),
            (r#"{"drain":True}"#, json!({"drain": true})),
            (
                "{'drain': False, 'why': 'it\\'s \\u0061'}",
                json!({"drain": false, "why": "it's a"}),
            ),
            (
                "{drain = TRUE; why => no}",
                json!({"drain": true, "why": "no"}),
            ),
            (
                "# yes\n{ /* a */ drain: true // b\n}",
                json!({"drain": true}),
            ),
            (")]}'\n{\"a\":\"\"}", json!({"a": ""})),
            ("[1,,2,]", json!([1, null, 2, null])),
            ("\u{feff} nUll ", json!(null)),
            ("{}", json!({})),
            ("[ ]", json!([])),
        ] {
            assert_eq!(read(text), Ok(value), "{text}");
        }
    }

    #[test]
    fn input_that_gson_rejects_is_rejected() {
        let deep = "[".repeat(100_000);
        for text in [
            "",
            " ",
            "{",
            "{a}",
            "{a:}",
            "{a:1,}",
            "{a:1 b:2}",
            "{a: no way}",
            "{a:1}}",
            "'a",
            "\"\\x\"",
            "\"\\u00",
            "/*",
            "[1",
            deep.as_str(),
        ] {
            let shown: String = text.chars().take(20).collect();
            assert!(read(text).is_err(), "{shown}");
        }
    }
}
