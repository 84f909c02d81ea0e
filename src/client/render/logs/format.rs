//! Formats log lines as JSON, or as text prefixed with source name and time.

use super::unfinished::as_overwritten;
use super::{Names, Source};
use aurora_base::terminal;
use aurora_protocol::task_calls::Output;
use serde_json::json;

/// Colors assigned to instances round-robin.
const COLORS: [u8; 6] = [36, 33, 32, 35, 34, 96];
const RED: u8 = 31;
/// The width of `2025-02-03T04:05:06.789Z`.
const TIME_WIDTH: usize = 24;

/// Formatting options for log lines.
#[derive(Debug, Default)]
pub(crate) struct Format {
    pub names: Names,
    pub is_json: bool,
    pub is_terminal: bool,
    pub is_colored: bool,
    pub shows_times: bool,
}

fn show_time(at_ms: Option<i64>) -> Option<String> {
    let time = jiff::Timestamp::from_millisecond(at_ms?).ok()?;
    Some(format!("{time:.3}"))
}

impl Format {
    /// Returns the line prefix of a log, such as `3 web | `.
    pub(super) fn name(&mut self, source: &Source) -> String {
        let mut names = Vec::new();
        if self.names.instance_width > 0 {
            let width = self.names.instance_width;
            names.push(format!("{:>width$}", source.instance));
        }
        if !self.names.processes.is_empty() {
            // The log shared by all processes has a reserved name that starts with a dot.
            let process = source.process.trim_start_matches('.');
            if !self.names.processes.contains(process) {
                self.names.processes.insert(process.to_owned());
            }
            let all = self.names.processes.iter();
            let width = all.map(|it| it.chars().count()).max().unwrap_or(0);
            names.push(format!("{process:width$}"));
        }
        if names.is_empty() {
            return String::new();
        }
        let name = names.join(" ");
        let name = terminal::escape_line(&name);
        if !self.is_colored {
            return format!("{name} | ");
        }
        let color = COLORS[source.instance as usize % COLORS.len()];
        let bar = match source.output {
            Output::Stdout => color,
            Output::Stderr => RED,
        };
        format!("\x1b[{color}m{name} \x1b[{bar}m|\x1b[0m ")
    }

    /// Appends the start of a line as text.
    pub(super) fn push_text(&self, name: &str, at_ms: Option<i64>, line: &[u8], out: &mut Vec<u8>) {
        out.extend_from_slice(name.as_bytes());
        if self.shows_times {
            let time = show_time(at_ms).unwrap_or_else(|| "-".to_owned());
            out.extend_from_slice(format!("{time:TIME_WIDTH$} ").as_bytes());
        }
        if self.is_terminal {
            push_sanitized(as_overwritten(line), out);
        } else {
            out.extend_from_slice(line);
        }
    }

    /// Appends to the open line. On a terminal, a carriage return redraws the line after its prefix.
    pub(super) fn push_more(&self, name: &str, at_ms: Option<i64>, more: &[u8], out: &mut Vec<u8>) {
        if !self.is_terminal {
            out.extend_from_slice(more);
        } else if as_overwritten(more).len() < more.len() {
            out.extend_from_slice(b"\r\x1b[K");
            self.push_text(name, at_ms, more, out);
        } else {
            push_sanitized(more, out);
        }
    }

    /// Appends a line as a JSON object. A line without a line ending is marked as partial.
    pub(super) fn push_json(
        &self,
        of: &Source,
        at_ms: Option<i64>,
        line: &[u8],
        out: &mut Vec<u8>,
    ) {
        let whole = line.strip_suffix(b"\n");
        let mut object = json!({
            "instance": of.instance,
            "process": of.process.trim_start_matches('.'),
            "stream": match of.output {
                Output::Stdout => "stdout",
                Output::Stderr => "stderr",
            },
            "line": String::from_utf8_lossy(whole.unwrap_or(line)),
        });
        if self.shows_times {
            object["time"] = show_time(at_ms).into();
        }
        if whole.is_none() {
            object["partial"] = true.into();
        }
        out.extend_from_slice(terminal::escape_json(&format!("{object}\n")).as_bytes());
    }
}

/// Appends a line, escaping all terminal control sequences except colors.
fn push_sanitized(line: &[u8], out: &mut Vec<u8>) {
    let mut rest = line;
    let mut is_colored = false;
    while let Some((byte, tail)) = rest.split_first() {
        rest = tail;
        match byte {
            b'\x1b' => {
                let is_part = |it: &u8| it.is_ascii_digit() || *it == b';';
                let code = tail.strip_prefix(b"[").unwrap_or_default();
                let length = code.iter().take_while(|it| is_part(it)).count();
                if code.get(length) == Some(&b'm') {
                    out.extend_from_slice(b"\x1b[");
                    out.extend_from_slice(&code[..=length]);
                    rest = &code[length + 1..];
                    is_colored = true;
                } else {
                    out.extend_from_slice(b"^[");
                }
            }
            b'\n' if std::mem::take(&mut is_colored) => out.extend_from_slice(b"\x1b[0m\n"),
            b'\n' | b'\t' => out.push(*byte),
            // Preserve CRLF line endings.
            b'\r' if rest == b"\n" => out.push(*byte),
            // U+0080 to U+009F, which terminals treat as ESC and a letter.
            0xc2 if matches!(rest, [0x80..0xa0, ..]) => {
                out.extend([b'^', b'[', rest[0] - 0x40]);
                rest = &rest[1..];
            }
            0..0x20 | 0x7f => out.extend([b'^', byte ^ 0x40]),
            _ => out.push(*byte),
        }
    }
    if is_colored {
        out.extend_from_slice(b"\x1b[0m");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terminal_gets_colors_but_no_other_control_sequences() {
        let harmless = |line: &str| {
            let mut out = Vec::new();
            push_sanitized(as_overwritten(line.as_bytes()), &mut out);
            String::from_utf8(out).unwrap()
        };
        for (line, expected) in [
            ("plain \u{e4}\t.\r\n", "plain \u{e4}\t.\r\n"),
            ("1 %\r100 %\r\n", "100 %\r\n"),
            ("\x1b[1;31mred\n", "\x1b[1;31mred\x1b[0m\n"),
            ("\x1b[2J\x1b]0;title\x07\x7f", "^[[2J^[]0;title^G^?"),
            ("\x1b", "^["),
            ("\u{9b}2J\u{a3}", "^[[2J\u{a3}"),
            ("\x1b[31", "^[[31"),
        ] {
            assert_eq!(harmless(line), expected, "{line:?}");
        }
    }
}
