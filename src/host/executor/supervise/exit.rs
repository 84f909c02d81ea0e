//! The exit status of a process, and its description.

use nix::sys::signal::Signal;
use std::fmt;

/// How a process exited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Exited with this status.
    Code(i32),
    /// Killed by this signal.
    Signal(i32),
}

/// Offset that a shell adds to the signal number when its command is killed.
const SHELL_SIGNAL: i32 = 128;

fn name(signal: i32) -> Option<&'static str> {
    Signal::try_from(signal).ok().map(Signal::as_str)
}

/// Formats a predicate that follows the process name.
impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Code(code) => {
                write!(f, "failed with status {code}")?;
                match (code, name(code - SHELL_SIGNAL)) {
                    (126, _) => f.write_str(" (command not executable)"),
                    (127, _) => f.write_str(" (command not found)"),
                    (_, Some(name)) => write!(f, " (the command was killed by {name})"),
                    _ => Ok(()),
                }
            }
            Self::Signal(signal) => {
                write!(f, "was ended by signal {signal}")?;
                match name(signal) {
                    Some(name) if signal == Signal::SIGKILL as i32 => {
                        write!(f, " ({name}, sent manually or by the OOM killer)")
                    }
                    Some(name) => write!(f, " ({name})"),
                    None => Ok(()),
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_status_and_signal_are_described() {
        for (exit, text) in [
            (Exit::Code(3), "failed with status 3"),
            (Exit::Code(-1), "failed with status -1"),
            (Exit::Code(128), "failed with status 128"),
            (
                Exit::Code(127),
                "failed with status 127 (command not found)",
            ),
            (
                Exit::Code(139),
                "failed with status 139 (the command was killed by SIGSEGV)",
            ),
            (Exit::Code(255), "failed with status 255"),
            (Exit::Signal(6), "was ended by signal 6 (SIGABRT)"),
            (Exit::Signal(40), "was ended by signal 40"),
        ] {
            assert_eq!(exit.to_string(), text);
        }
        assert!(Exit::Signal(9).to_string().contains("sent manually"));
    }
}
