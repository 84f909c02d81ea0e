//! The terminal that the client runs on, and the signals that come from it.

use aurora_protocol::task_calls::Terminal;
use nix::sys::signal::{SigSet, Signal};
use nix::sys::termios::{SetArg, Termios, cfmakeraw, tcgetattr, tcsetattr};
use std::io;
use terminal_size::{Height, Width, terminal_size};

/// Sends every key to the program that reads, until it is dropped.
pub(crate) struct RawMode(Option<Termios>);

impl RawMode {
    /// Begins, if the input is a terminal.
    pub(crate) fn begin() -> Self {
        let Ok(before) = tcgetattr(io::stdin()) else {
            return Self(None);
        };
        let mut raw = before.clone();
        cfmakeraw(&mut raw);
        let set = tcsetattr(io::stdin(), SetArg::TCSANOW, &raw);
        Self(set.is_ok().then_some(before))
    }
}

impl Drop for RawMode {
    fn drop(&mut self) {
        if let Some(before) = &self.0 {
            // A terminal that is gone needs nothing.
            tcsetattr(io::stdin(), SetArg::TCSADRAIN, before).unwrap_or_default();
        }
    }
}

/// The height and width of the terminal.
pub(crate) fn size() -> Option<(u16, u16)> {
    let (Width(columns), Height(rows)) = terminal_size()?;
    Some((rows, columns)).filter(|(rows, columns)| *rows > 0 && *columns > 0)
}

/// Describes the terminal for a command in a task.
pub(crate) fn describe() -> Terminal {
    let (rows, columns) = size().unwrap_or((24, 80));
    let name = std::env::var("TERM").unwrap_or_default();
    Terminal {
        name: if name.is_empty() {
            "dumb".to_owned()
        } else {
            name
        },
        rows,
        columns,
    }
}

/// Blocks the signals that a command handles, in this thread and in those that it starts. Returns them.
///
/// # Errors
///
/// An error of the operating system.
pub(crate) fn hold_signals() -> io::Result<SigSet> {
    let mut set = SigSet::empty();
    for signal in [
        Signal::SIGHUP,
        Signal::SIGINT,
        Signal::SIGQUIT,
        Signal::SIGTERM,
        Signal::SIGWINCH,
    ] {
        set.add(signal);
    }
    set.thread_block()?;
    Ok(set)
}
