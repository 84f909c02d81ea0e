//! Writes the logs of many processes as one text: each line under the names of its instance and process.

use crate::context::Context;
use aurora_base::terminal;
use aurora_protocol::task_calls::{LogPart, LogPosition, Output};
use serde_json::json;
use std::collections::BTreeSet;

/// The colours of instances, in turn.
const COLOURS: [u8; 6] = [36, 33, 32, 35, 34, 96];
const RED: u8 = 31;
const DIM: u8 = 2;

/// What stands before the lines.
#[derive(Clone, Debug, Default)]
pub(crate) struct Names {
    /// How wide the numbers of instances are; nothing if there is only one.
    pub instance_width: usize,
    /// The processes, if there can be several.
    pub processes: BTreeSet<String>,
}

/// Writes lines under the names of their instances and processes.
pub(crate) struct Printer {
    names: Names,
    is_terminal: bool,
    is_coloured: bool,
    /// Whether notes are dimmed.
    is_dim: bool,
    /// The log whose last line is not ended yet.
    open: Option<(u32, LogPosition)>,
}

impl Printer {
    /// Lines for a terminal are coloured, unless the environment asks for none.
    pub(crate) fn new(names: Names, is_terminal: bool, is_dim: bool) -> Self {
        let takes_colours = std::env::var_os("NO_COLOR").is_none_or(|it| it.is_empty());
        Self {
            names,
            is_terminal,
            is_coloured: is_terminal && takes_colours,
            is_dim: is_dim && takes_colours,
            open: None,
        }
    }

    /// Says something that is not of a log.
    pub(crate) fn note(&mut self, world: &mut Context<'_>, text: &str) {
        self.end_line(world);
        let text = terminal::escape(text);
        let line = if self.is_dim {
            format!("\x1b[{DIM}m-- {text}\x1b[0m\n")
        } else {
            format!("-- {text}\n")
        };
        world.write_error(line.as_bytes());
    }

    /// Ends a line that was left open.
    pub(crate) fn end_line(&mut self, world: &mut Context<'_>) {
        if self.open.take().is_some() {
            world.print("");
        }
    }

    /// Writes a part of a log. Returns false if nobody reads it any more.
    pub(crate) fn print(&mut self, world: &mut Context<'_>, instance: u32, part: &LogPart) -> bool {
        let Some(last) = part.bytes.last() else {
            return true;
        };
        if world.json {
            return print_json(world, instance, part);
        }
        let end = &part.end;
        let is_same = |(open, it): &(u32, LogPosition)| {
            (*open, it.run) == (instance, end.run)
                && (&it.process, it.output) == (&end.process, end.output)
        };
        let goes_on = self.open.as_ref().is_some_and(is_same);
        if !goes_on {
            self.end_line(world);
        }
        let name = self.name(instance, end);
        let mut text = Vec::with_capacity(part.bytes.len() * 5 / 4);
        for (number, line) in part.bytes.split_inclusive(|it| *it == b'\n').enumerate() {
            if number > 0 || !goes_on {
                text.extend_from_slice(name.as_bytes());
            }
            if self.is_terminal {
                push_harmless(as_overwritten(line), &mut text);
            } else {
                text.extend_from_slice(line);
            }
        }
        self.open = (*last != b'\n').then(|| (instance, end.clone()));
        world.write(&text)
    }

    /// What stands before a line: `3 web | `.
    fn name(&mut self, instance: u32, end: &LogPosition) -> String {
        let mut names = Vec::new();
        if self.names.instance_width > 0 {
            let width = self.names.instance_width;
            names.push(format!("{instance:>width$}"));
        }
        if !self.names.processes.is_empty() {
            // The log that processes share is called after none of them.
            let process = end.process.trim_start_matches('.');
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
        let name = terminal::escape(&name);
        if !self.is_coloured {
            return format!("{name} | ");
        }
        let colour = COLOURS[instance as usize % COLOURS.len()];
        let bar = match end.output {
            Output::Stdout => colour,
            Output::Stderr => RED,
        };
        format!("\x1b[{colour}m{name} \x1b[{bar}m|\x1b[0m ")
    }
}

/// Writes each line as an object of its own.
fn print_json(world: &mut Context<'_>, instance: u32, part: &LogPart) -> bool {
    let mut text = String::new();
    for line in part.bytes.split_inclusive(|it| *it == b'\n') {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let object = json!({
            "instance": instance,
            "process": part.end.process.trim_start_matches('.'),
            "stream": match part.end.output {
                Output::Stdout => "stdout",
                Output::Stderr => "stderr",
            },
            "line": String::from_utf8_lossy(line),
        });
        text.push_str(&format!("{object}\n"));
    }
    world.write(terminal::escape_json(&text).as_bytes())
}

/// What is left of a line that was written over itself again and again, as to show progress.
fn as_overwritten(line: &[u8]) -> &[u8] {
    let text = line.strip_suffix(b"\n").unwrap_or(line);
    let text = text.strip_suffix(b"\r").unwrap_or(text);
    let last = text.iter().rposition(|byte| *byte == b'\r');
    &line[last.map_or(0, |at| at + 1)..]
}

/// Appends a line without what would do more to a terminal than colour its text.
fn push_harmless(line: &[u8], out: &mut Vec<u8>) {
    let mut rest = line;
    let mut is_coloured = false;
    while let Some((byte, behind)) = rest.split_first() {
        rest = behind;
        match byte {
            b'\x1b' => {
                let is_part = |it: &u8| it.is_ascii_digit() || *it == b';';
                let code = behind.strip_prefix(b"[").unwrap_or_default();
                let length = code.iter().take_while(|it| is_part(it)).count();
                if code.get(length) == Some(&b'm') {
                    out.extend_from_slice(b"\x1b[");
                    out.extend_from_slice(&code[..=length]);
                    rest = &code[length + 1..];
                    is_coloured = true;
                } else {
                    out.extend_from_slice(b"^[");
                }
            }
            b'\n' if is_coloured => out.extend_from_slice(b"\x1b[0m\n"),
            b'\n' | b'\t' => out.push(*byte),
            // The end of a line as other systems write it.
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::context::{RealTime, Settings};

    #[test]
    fn a_terminal_gets_colours_and_nothing_else_that_controls_it() {
        let harmless = |line: &str| {
            let mut out = Vec::new();
            push_harmless(as_overwritten(line.as_bytes()), &mut out);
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

    #[test]
    fn every_line_bears_its_names_and_an_open_one_goes_on() {
        let (mut out, mut err) = (Vec::new(), Vec::new());
        let mut world = Context::new(&mut out, &mut err, &RealTime, Settings::from_env());
        let names = Names {
            instance_width: 2,
            processes: BTreeSet::from(["web".to_owned(), "b".to_owned()]),
        };
        let mut printer = Printer::new(names, false, false);
        for (instance, process, text) in [
            (0, "web", "1\n2"),
            (0, "web", "2\n3"),
            (12, "b", "4\n"),
            (0, "web", "3\n"),
            (1, ".console", "5"),
        ] {
            let part = LogPart {
                bytes: text.as_bytes().to_vec(),
                end: LogPosition {
                    process: process.to_owned(),
                    output: Output::Stdout,
                    run: 0,
                    file: 0,
                    offset: 0,
                },
                is_torn: false,
                details: Default::default(),
            };
            assert!(printer.print(&mut world, instance, &part));
        }
        printer.note(&mut world, "end");
        world.json = true;
        let part = LogPart {
            bytes: b"a\"b\n\xff".to_vec(),
            end: LogPosition {
                process: "web".to_owned(),
                output: Output::Stderr,
                run: 0,
                file: 0,
                offset: 0,
            },
            is_torn: false,
            details: Default::default(),
        };
        assert!(printer.print(&mut world, 7, &part));
        let expected = " 0 web | 1\n 0 web | 22\n 0 web | 3\n12 b   | 4\n 0 web | 3\n 1 console | 5\n\
             {\"instance\":7,\"process\":\"web\",\"stream\":\"stderr\",\"line\":\"a\\\"b\"}\n\
             {\"instance\":7,\"process\":\"web\",\"stream\":\"stderr\",\"line\":\"\u{fffd}\"}\n";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
        assert_eq!(err, b"-- end\n");
    }
}
