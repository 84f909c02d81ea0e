//! Colors and line widths of terminal output.

use aurora_base::terminal::escape_line;

/// The width of output that does not go to a terminal, and the least that tables need.
pub(crate) const COLUMNS: usize = 80;

/// A text color. The discriminant is its ANSI code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Color {
    Plain = 0,
    Dim = 2,
    Red = 31,
    Green = 32,
    Yellow = 33,
    Cyan = 36,
}

/// A line whose text is not escaped yet.
pub(crate) type Line = (Color, String);

/// Escapes a line and then colors it, so that its text cannot add sequences of its own.
pub(crate) fn paint((color, text): &Line) -> String {
    let text = escape_line(text);
    if *color == Color::Plain {
        return text;
    }
    format!("\x1b[{}m{text}\x1b[0m", *color as u8)
}

/// Escapes a paragraph and breaks it at spaces. Continuation lines are indented further.
pub(crate) fn wrap(text: &str, indent: &str, columns: usize) -> Vec<String> {
    let continuation = format!("{indent}  ");
    let room = columns.saturating_sub(continuation.len()).max(1);
    let mut lines: Vec<String> = Vec::new();
    for word in escape_line(text).split_whitespace() {
        for chars in Vec::from_iter(word.chars()).chunks(room) {
            let piece = String::from_iter(chars);
            match lines.last_mut() {
                Some(line) if line.chars().count() + chars.len() < columns => {
                    line.extend([" ", &piece])
                }
                Some(_) => lines.push(format!("{continuation}{piece}")),
                None => lines.push(format!("{indent}{piece}")),
            }
        }
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_escaped_before_it_is_colored_or_measured() {
        assert_eq!(
            paint(&(Color::Red, "\x1b\n".into())),
            "\x1b[31m\\x1b\\n\x1b[0m"
        );
        assert_eq!(
            wrap("ab \x1b c 1234567", " ", 8),
            [" ab \\x1b", "   c", "   12345", "   67"]
        );
    }
}
