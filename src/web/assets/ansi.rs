//! Splits terminal output into styled spans for a page.
//!
//! Only SGR colors and emphasis have an effect. All other escape sequences and control characters are removed. Styles
//! are class names from a fixed set, because the content security policy forbids inline styles.

use std::fmt;

const ESC: u8 = 0x1b;
const BEL: u8 = 0x07;

/// Maximum length of an escape sequence. A longer one is shown as text, so that it cannot hide output.
const SEQUENCE_BYTES_MAX: usize = 4_096;

/// Emphasis names, indexed by their bit in [`Style`].
const EMPHASES: [&str; 4] = ["bold", "dim", "italic", "underline"];

/// The appearance of text. Bright, indexed and RGB colors map to the nearest of the eight basic ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Style {
    foreground: Option<u8>,
    background: Option<u8>,
    emphasis: u8,
}

/// Text in one style, not yet escaped for HTML.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    /// The style of the text.
    pub style: Style,
    /// The unescaped text.
    pub text: String,
}

/// Formats the style as SGR parameters, which [`Style::parse`] accepts.
impl fmt::Display for Style {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let emphases = (0..4).filter(|bit| self.emphasis & 1 << bit != 0);
        let colors = [(self.foreground, 30), (self.background, 40)].into_iter();
        let colors = colors.filter_map(|(color, base)| Some(color? + base));
        f.write_str("0")?;
        let mut codes = emphases.map(|bit| bit + 1).chain(colors);
        codes.try_for_each(|code| write!(f, ";{code}"))
    }
}

impl Style {
    /// Parses SGR parameters such as `1;31`.
    pub fn parse(parameters: &str) -> Self {
        let mut style = Self::default();
        style.apply(parameters);
        style
    }

    /// Returns the value of a `class` attribute, which is empty for plain text.
    pub fn classes(self) -> String {
        let emphases = (0..4).filter(|bit| self.emphasis & 1 << bit != 0);
        let mut classes: Vec<_> = emphases
            .map(|bit| format!("ansi-{}", EMPHASES[bit]))
            .collect();
        classes.extend(self.foreground.map(|it| format!("ansi-fg{it}")));
        classes.extend(self.background.map(|it| format!("ansi-bg{it}")));
        classes.join(" ")
    }

    fn apply(&mut self, parameters: &str) {
        let number = |text: &str| match text {
            "" => 0,
            text => text.parse().unwrap_or(u8::MAX),
        };
        let mut groups = parameters.split(';');
        while let Some(group) = groups.next() {
            let mut parts: Vec<u8> = group.split(':').map(number).collect();
            match parts[..] {
                [0] => *self = Self::default(),
                [4, 0] | [24] => self.emphasis &= !0b1000,
                [code @ 1..=4, ..] => self.emphasis |= 1 << (code - 1),
                [22] => self.emphasis &= !0b0011,
                [23] => self.emphasis &= !0b0100,
                [code @ (30..=37 | 90..=97)] => self.foreground = Some(code % 10),
                [code @ (40..=47 | 100..=107)] => self.background = Some(code % 10),
                [39] => self.foreground = None,
                [49] => self.background = None,
                [code @ (38 | 48 | 58), ..] => {
                    if parts.len() == 1 {
                        let mode = groups.next().map_or(0, number);
                        let count = if mode == 2 { 3 } else { 1 };
                        parts.push(mode);
                        parts.extend(groups.by_ref().take(count).map(number));
                    }
                    match code {
                        38 => self.foreground = extended_color(&parts[1..]),
                        48 => self.background = extended_color(&parts[1..]),
                        _ => {}
                    }
                }
                _ => {}
            }
        }
    }
}

fn extended_color(arguments: &[u8]) -> Option<u8> {
    let channels = match *arguments {
        [5, index @ ..16] => return Some(index % 8),
        [5, index @ ..232] => [36, 6, 1].map(|unit| (index - 16) / unit % 6),
        [5, _] => return Some(7),
        [2, .., red, green, blue] => [red, green, blue],
        _ => return None,
    };
    // The bits of a basic color are its red, green and blue channels.
    let strongest = channels.into_iter().max()?;
    let bits = channels.map(|it| u8::from(it > strongest - strongest.div_ceil(3)));
    Some(bits[0] | bits[1] << 1 | bits[2] << 2)
}

/// Returns the length of the sequence that starts with the ESC at `bytes[0]`, or `None` if it is incomplete.
fn sequence_length(bytes: &[u8]) -> Option<usize> {
    let is_cut = bytes.len() < SEQUENCE_BYTES_MAX;
    let bytes = &bytes[..bytes.len().min(SEQUENCE_BYTES_MAX)];
    let find =
        |from: usize, is_end: fn(u8) -> bool| (from..bytes.len()).find(|at| is_end(bytes[*at]));
    let with_final_byte = |at: usize| at + usize::from(bytes[at].is_ascii_graphic());
    let length = match *bytes.get(1)? {
        b'[' => find(2, |it| !(0x20..0x40).contains(&it)).map(with_final_byte),
        // OSC, DCS and similar strings. The ESC of their terminator starts a separate sequence.
        b']' | b'P' | b'X' | b'^' | b'_' => find(2, |it| matches!(it, BEL | ESC | b'\n'))
            .map(|at| if bytes[at] == b'\n' { 2 } else { at }),
        _ => find(1, |it| !(0x20..0x30).contains(&it)).map(with_final_byte),
    };
    length.or((!is_cut).then_some(1))
}

/// Returns the length of `bytes`, excluding an incomplete escape sequence at the end.
pub fn complete_length(bytes: &[u8]) -> usize {
    let last = bytes.iter().rposition(|it| *it == ESC);
    let unfinished = last.filter(|at| sequence_length(&bytes[*at..]).is_none());
    unfinished.unwrap_or(bytes.len())
}

/// Splits `text` into spans, starting in `style`. On return, `style` is the style at the end of the text.
pub fn spans(mut text: &str, style: &mut Style) -> Vec<Span> {
    let mut spans: Vec<Span> = Vec::new();
    while let Some(first) = text.chars().next() {
        if first == char::from(ESC) {
            let length = sequence_length(text.as_bytes()).unwrap_or(text.len());
            let (sequence, rest) = text.split_at(length);
            let parameters = sequence
                .strip_prefix("\x1b[")
                .and_then(|it| it.strip_suffix('m'));
            let is_parameter = |it: char| it.is_ascii_digit() || it == ';' || it == ':';
            if let Some(parameters) = parameters.filter(|it| it.chars().all(is_parameter)) {
                style.apply(parameters);
            }
            text = rest;
            continue;
        }
        text = &text[first.len_utf8()..];
        let shown = match first {
            '\n' | '\t' => first,
            // Progress bars redraw their line; a page shows each state.
            '\r' if !text.is_empty() && !text.starts_with('\n') => '\n',
            // Bidirectional overrides would reorder the text after them.
            '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}' => char::REPLACEMENT_CHARACTER,
            _ if first.is_control() => continue,
            _ => first,
        };
        match spans.last_mut().filter(|it| it.style == *style) {
            Some(span) => span.text.push(shown),
            None => spans.push(Span {
                style: *style,
                text: shown.to_string(),
            }),
        }
    }
    spans
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(text: &str) -> String {
        let spans = spans(text, &mut Style::default()).into_iter();
        let spans = spans.map(|it| format!("[{}]{}", it.style.classes(), it.text));
        spans.collect::<String>().replace("ansi-", "")
    }

    #[test]
    fn colors_and_emphasis_become_classes() {
        for (text, expected) in [
            ("a\x1b[1;31mb\x1b[22mc\x1b[md", "[]a[bold fg1]b[fg1]c[]d"),
            ("\x1b[92;104ma\x1b[39;49mb", "[fg2 bg4]a[]b"),
            ("\x1b[38;5;196;4ma", "[underline fg1]a"),
            ("\x1b[38;2;0;200;210ma", "[fg6]a"),
            ("\x1b[48:2::250:250:0ma", "[bg3]a"),
            ("\x1b[58;5;1;8;5;999ma\x1b[38mb", "[]ab"),
        ] {
            assert_eq!(render(text), expected, "{text:?}");
        }
    }

    #[test]
    fn other_sequences_have_no_effect() {
        for (text, expected) in [
            ("a\x1b[2J\x1b[?25l\x1b[>4;1m\x1b(B\x1bcb", "[]ab"),
            ("\x1b]8;;javascript:x\x1b\\link\x1b]0;title\x07!", "[]link!"),
            ("\x1b]unterminated\nnext", "[]unterminated\nnext"),
            ("a\x08\0\u{9b}\r\nb\rc\u{202e}", "[]a\nb\nc\u{fffd}"),
            ("\x1b\u{e9}\x1b[1\u{e9}\x1b[3", "[]\u{e9}\u{e9}"),
        ] {
            assert_eq!(render(text), expected, "{text:?}");
        }
        let long = "\u{e9}".repeat(SEQUENCE_BYTES_MAX);
        assert!(render(&format!("\x1b]{long}")).ends_with(&long));
    }

    #[test]
    fn style_and_unfinished_sequence_carry_over_to_the_next_chunk() {
        assert_eq!(complete_length(b"ab\x1b[3"), 2);
        assert_eq!(complete_length(b"ab\x1b[3m"), 6);
        let style = Style::parse("1;4;35;42");
        assert_eq!(Style::parse(&style.to_string()), style);
    }
}
