//! `aurora-scheduler hash-password`: hashes a password, so that the security file needs no plaintext.

use super::exit::Failure;
use aurora_access::hash_password;
use nix::sys::termios::{LocalFlags, SetArg, Termios, tcgetattr, tcsetattr};
use std::io::{self, IsTerminal, Write};

/// The name of the subcommand.
pub(super) const WORD: &str = "hash-password";

/// Prints the hash of a password. Prompts twice on a terminal, and otherwise reads one line from stdin.
///
/// # Errors
///
/// Fails if the password is empty or the two entries differ.
pub(super) fn run(
    args: &[String],
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> Result<(), Failure> {
    if matches!(
        args.first().map(String::as_str),
        Some("-h" | "-help" | "--help")
    ) {
        writeln!(
            out,
            "Usage: aurora-scheduler {WORD}\n\nPrompt for a password and print its hash for the -shiro_ini_path file.\n\
             If stdin is not a terminal, the password is read from it.\n\n\
             Examples:\n  aurora-scheduler {WORD} < password.txt"
        )?;
        return Ok(());
    }
    if !args.is_empty() {
        // Arguments are visible to all users of the host.
        return Err(Failure::new(format!(
            "{WORD} takes no arguments: it prompts for the password or reads it from stdin"
        )));
    }
    let password = if io::stdin().is_terminal() {
        let hidden = NoEchoGuard::start()?;
        let first = prompt("Password: ", err)?;
        let second = prompt("Repeat password: ", err)?;
        drop(hidden);
        if first != second {
            return Err(Failure::new("the passwords do not match"));
        }
        first
    } else {
        line()?
    };
    if password.is_empty() {
        return Err(Failure::new("the password is empty"));
    }
    let hash = hash_password(&password).map_err(Failure::new)?;
    writeln!(out, "{hash}")?;
    Ok(())
}

fn prompt(label: &str, err: &mut dyn Write) -> io::Result<String> {
    write!(err, "{label}")?;
    err.flush()?;
    let input = line()?;
    writeln!(err)?;
    Ok(input)
}

fn line() -> io::Result<String> {
    let mut line = String::new();
    io::stdin().read_line(&mut line)?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Disables terminal echo until dropped.
struct NoEchoGuard(Termios);

impl NoEchoGuard {
    fn start() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut hidden = before.clone();
        hidden.local_flags.remove(LocalFlags::ECHO);
        tcsetattr(io::stdin(), SetArg::TCSAFLUSH, &hidden)?;
        Ok(Self(before))
    }
}

impl Drop for NoEchoGuard {
    fn drop(&mut self) {
        if let Err(error) = tcsetattr(io::stdin(), SetArg::TCSANOW, &self.0) {
            log::warn!("failed to restore terminal echo; run `stty echo`: {error}");
        }
    }
}
