//! Escapes control characters, so that text from jobs cannot control the terminal that displays it.
//!
//! Output is escaped even if it is not a terminal: a pipe into `grep` or `head` usually ends on one.

use std::borrow::Cow;
use std::io::{self, Write};

/// Whether a character is a control character, a line separator or a bidirectional control.
pub fn is_control(c: char) -> bool {
    c.is_control()
        || matches!(c, '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces control characters other than newline and tab with a visible form, such as `\x1b`.
pub fn escape(text: &str) -> Cow<'_, str> {
    replace_controls(text, |code| match code {
        0..0x100 => format!("\\x{code:02x}"),
        _ => format!("\\u{code:04x}"),
    })
}

/// Like [`escape`], and also replaces each newline with `\n`, so that the text cannot forge a line.
pub fn escape_line(text: &str) -> String {
    escape(text).replace('\n', "\\n")
}

/// Escapes the control characters that JSON encoders leave in strings, such as U+009B. The value stays the same.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    replace_controls(json, |code| format!("\\u{code:04x}"))
}

fn replace_controls(text: &str, replacement: fn(u32) -> String) -> Cow<'_, str> {
    let is_replaced = |c| is_control(c) && !matches!(c, '\n' | '\t');
    if !text.contains(is_replaced) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for c in text.chars() {
        if is_replaced(c) {
            escaped.push_str(&replacement(c.into()));
        } else {
            escaped.push(c);
        }
    }
    escaped.into()
}

/// A writer that [escapes](escape) all text. Each write must consist of whole characters.
#[derive(Debug)]
pub struct Escaping<W>(pub W);

impl<W: Write> Write for Escaping<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(bytes);
        self.0.write_all(escape(&text).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn controls_are_escaped_and_json_value_is_preserved() {
        let text = "\x1b[2J\r\x07\x7f\u{9b}\u{202e}";
        assert_eq!(escape(text), r"\x1b[2J\x0d\x07\x7f\x9b\u202e");
        assert_eq!(escape("caf\u{e9}\t\\\n"), "caf\u{e9}\t\\\n");
        assert_eq!(escape_line("a\r\nb"), r"a\x0d\nb");
        let json = serde_json::to_string_pretty(&[text]).unwrap();
        let json = escape_json(&json);
        assert_eq!(escape(&json), json);
        assert_eq!(serde_json::from_str::<[String; 1]>(&json).unwrap(), [text]);
    }
}
