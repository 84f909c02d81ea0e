//! The streams of a command: a terminal, or three pipes.

use crate::os::Terminal;
use aurora_executor::os::reopenable_pipe;
use aurora_protocol::order::Identity;
use aurora_protocol::task_calls::{self, Output};
use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::fs::fchown;

/// The agent's ends of the streams.
pub(crate) struct Streams {
    pub(crate) terminal: Option<Terminal>,
    pub(crate) input: File,
    pub(crate) outputs: Vec<(Output, File)>,
}

impl Streams {
    /// Creates the streams. Also returns the command's stdin, stdout and stderr, which `user` can reopen by name.
    ///
    /// # Errors
    ///
    /// There are too many open files.
    pub(crate) fn open(
        requested: Option<&task_calls::Terminal>,
        user: &Identity,
    ) -> io::Result<(Self, [OwnedFd; 3])> {
        if let Some(requested) = requested {
            let (terminal, other) = Terminal::open(requested.rows, requested.columns)?;
            if user.is_switched {
                fchown(&other, Some(user.uid), None)?;
            }
            let own = Self {
                input: terminal.file()?,
                outputs: vec![(Output::Stdout, terminal.file()?)],
                terminal: Some(terminal),
            };
            return Ok((own, [other.try_clone()?, other.try_clone()?, other]));
        }
        let (input, output, errors) = (reopenable_pipe()?, reopenable_pipe()?, reopenable_pipe()?);
        let file = |side: OwnedFd| File::from(side);
        let own = Self {
            terminal: None,
            input: file(input.1.into()),
            outputs: vec![
                (Output::Stdout, file(output.0.into())),
                (Output::Stderr, file(errors.0.into())),
            ],
        };
        Ok((own, [input.0.into(), output.1.into(), errors.1.into()]))
    }
}
