//! The program that is measured.

use std::process::Command;

/// That of `--program=PATH`, such as the one in the packages, or else that of this build.
pub(crate) fn command() -> Command {
    let given = std::env::args().find_map(|a| a.strip_prefix("--program=").map(Command::new));
    given.unwrap_or_else(|| Command::new(env!("CARGO_BIN_EXE_aurora")))
}
