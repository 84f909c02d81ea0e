//! Reads the value of a secret from stdin.

use super::context::Context;
use super::exit::{CommandError, Exit, Outcome};
use super::tty::RawMode;
use aurora_thrift::api::{InvalidSecret, SecretText};
use nix::sys::resource::{Resource, setrlimit};
use nix::sys::termios::{FlushArg, tcflush};
use std::io::{self, BufRead, IsTerminal, Read};

/// Enough for the longest value in UTF-16, with a byte order mark and a line ending.
const INPUT_BYTES_MAX: usize = 2 * SecretText::BYTES_MAX + 6;
/// The exit status of a command that was interrupted by Ctrl-C.
const INTERRUPTED: u8 = 130;

/// Like [`read_or_empty`], for a credential, which cannot be empty.
pub(crate) fn read(ctx: &mut Context<'_>, name: &str) -> Outcome<SecretText> {
    let value = read_or_empty(ctx, name)?;
    if value.0.is_empty() {
        return Err(CommandError::parameter("The value is empty."));
    }
    Ok(value)
}

/// Reads all of stdin, or one hidden line if that is a terminal.
pub(crate) fn read_or_empty(ctx: &mut Context<'_>, name: &str) -> Outcome<SecretText> {
    disable_core_dumps();
    let mut stdin = io::stdin().lock();
    if !stdin.is_terminal() {
        let mut bytes = Vec::new();
        let mut limited = stdin.take(INPUT_BYTES_MAX as u64 + 1);
        limited.read_to_end(&mut bytes).map_err(unreadable)?;
        return parse(&bytes).map_err(CommandError::parameter);
    }
    // Raw mode hides the input, has no line length limit, and lets us restore the terminal after Ctrl-C.
    let raw = RawMode::enable();
    ctx.write_error(format!("Value of {name} (hidden): ").as_bytes());
    let line = read_line(&mut stdin);
    // The shell must not receive the rest of a pasted value.
    tcflush(&stdin, FlushArg::TCIFLUSH).unwrap_or_default();
    drop(raw);
    ctx.write_error(b"\n");
    parse(&line?).map_err(CommandError::parameter)
}

/// A core dump would contain the values.
pub(crate) fn disable_core_dumps() {
    setrlimit(Resource::RLIMIT_CORE, 0, 0).unwrap_or_default();
}

fn unreadable(error: io::Error) -> CommandError {
    CommandError::failure(format!("Cannot read the value from stdin: {error}"))
}

/// Reads keys from a terminal in raw mode until Enter.
fn read_line(input: &mut impl BufRead) -> Outcome<Vec<u8>> {
    let cancelled =
        || CommandError::new(Exit::Child(INTERRUPTED), "Cancelled; nothing was changed.");
    let mut line = Vec::new();
    loop {
        let keys = input.fill_buf().map_err(unreadable)?.to_vec();
        if keys.is_empty() {
            return Err(cancelled());
        }
        input.consume(keys.len());
        for (index, key) in keys.iter().enumerate() {
            match key {
                b'\r' | b'\n' | 0x04 if keys[index + 1..].trim_ascii().is_empty() => {
                    return Ok(line);
                }
                b'\r' | b'\n' | 0x04 => {
                    let message =
                        "The prompt takes one line. Redirect a multi-line value from a file.";
                    return Err(CommandError::parameter(message));
                }
                0x03 => return Err(cancelled()),
                // Backspace removes a whole UTF-8 sequence.
                0x08 | 0x7f => while line.pop().is_some_and(|byte| byte & 0xc0 == 0x80) {},
                // Ctrl-U.
                0x15 => line.clear(),
                _ => line.push(*key),
            }
        }
    }
}

/// Decodes UTF-8, or UTF-16 with a byte order mark, and strips the mark. Only a single line loses its
/// line ending: OpenSSH rejects a key without the last one.
fn parse(bytes: &[u8]) -> Result<SecretText, &'static str> {
    if bytes.len() > INPUT_BYTES_MAX {
        return Err(InvalidSecret::TooLarge.as_str());
    }
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        [0xef, 0xbb, 0xbf, rest @ ..] | rest => String::from_utf8(rest.to_vec()).ok(),
    };
    let text = text.ok_or("The value is not UTF-8 text. Encode binary data with base64.")?;
    let stripped = text
        .strip_suffix("\r\n")
        .or_else(|| text.strip_suffix('\n'));
    let line = stripped.filter(|it| !it.contains('\n'));
    let value = SecretText(line.unwrap_or(&text).to_owned());
    value.check().map_err(InvalidSecret::as_str).map(|()| value)
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Option<String> {
    let (pairs, []) = bytes.as_chunks() else {
        return None;
    };
    let units = pairs.iter().copied().map(unit);
    char::decode_utf16(units).map(Result::ok).collect()
}

/// Reads a `.env` file, or stdin for `-`.
pub(crate) fn read_env_file(path: &str) -> Result<aurora_env_file::EnvFile, String> {
    aurora_env_file::parse(&read_text(path)?).map_err(|error| error.to_string())
}

/// Reads the text of a file with secrets, or stdin for `-`.
pub(crate) fn read_text(path: &str) -> Result<String, String> {
    disable_core_dumps();
    let text = match path {
        "-" => aurora_base::config_file::read_from(io::stdin()),
        path => aurora_base::config_file::read(path.as_ref()),
    };
    text.map_err(|error| error.to_string())
}

/// Whether a variable of a `.env` file is set by the job itself, or describes the developer's machine.
pub(crate) fn is_reserved(name: &str) -> bool {
    ["HOME", "NODE_ENV", "PATH", "PORT"].contains(&name)
}

pub(crate) fn is_debug(name: &str) -> bool {
    name.split('_').any(|it| it == "DEBUG")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_line_loses_its_line_ending() {
        for (input, value) in [
            (&b"pw"[..], "pw"),
            (b"pw\n", "pw"),
            (b"\xef\xbb\xbf\r\n", ""),
            (b"\xef\xbb\xbfpw\r\n", "pw"),
            (b" a\r\nb \n\n", " a\r\nb \n\n"),
            (b"a\r\nb\r\n", "a\r\nb\r\n"),
            (b"pw\r", "pw\r"),
            (b"\xff\xfep\0\xe4\0\r\0\n\0", "pä"),
            (b"\xfe\xff\0p\0\xe4", "pä"),
        ] {
            assert_eq!(parse(input).unwrap().0, value);
        }
        let longest = [vec![b'x'; SecretText::BYTES_MAX], b"\r\n".to_vec()].concat();
        assert!(parse(&longest).is_ok());
    }

    #[test]
    fn invalid_values_are_rejected_with_cause() {
        for (input, cause) in [
            (&b"p\0w\0"[..], "NUL"),
            (b"\xe4", "not UTF-8"),
            (b"\xff\xfep", "not UTF-8"),
            (&vec![b'x'; SecretText::BYTES_MAX + 1], "64 KiB"),
            (&vec![0xe4; INPUT_BYTES_MAX + 1], "64 KiB"),
        ] {
            let error = parse(input).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }

    #[test]
    fn prompt_supports_editing_and_rejects_multiple_lines() {
        let typed = |keys: &str| read_line(&mut keys.as_bytes());
        assert_eq!(typed("wrong\x15pä\x7fw\r").unwrap(), b"pw");
        assert_eq!(typed("pw\x03").unwrap_err().exit.code(), INTERRUPTED);
        assert!(typed("a\rb\r").unwrap_err().message.contains("one line"));
    }
}
