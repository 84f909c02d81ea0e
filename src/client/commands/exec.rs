//! `aurora task exec`: runs a command in a task.

use crate::args::TaskExec;
use crate::exec::{Event, RemoteCommand, Selection, TargetTask, signal_status};
use crate::exit::{Exit, Outcome};
use crate::session::Session;
use crate::tty;
use aurora_protocol::task_calls::{CommandOutput, Output, Terminal, Work};
use nix::sys::signal::Signal;
use std::io::{self, IsTerminal};

/// Runs the command, and returns its exit status.
pub(crate) fn exec(session: &mut Session<'_, '_>, args: &TaskExec) -> Outcome {
    let target = args.place.find(session, Selection::Active)?;
    let terminal = terminal(args.tty).filter(|_| !args.no_terminal);
    attach(session, &target, &args.command, terminal)
}

/// Returns the terminal for a command, if the streams allow one.
pub(super) fn terminal(is_requested: bool) -> Option<Terminal> {
    // A terminal cannot signal the end of piped input, so -t needs one on stdin.
    (io::stdin().is_terminal() && (is_requested || io::stdout().is_terminal())).then(tty::describe)
}

/// Runs a command on the standard streams of this process.
pub(super) fn attach(
    session: &mut Session<'_, '_>,
    target: &TargetTask,
    words: &[String],
    terminal: Option<Terminal>,
) -> Outcome {
    let work = Work::Run(words.to_vec());
    let command = RemoteCommand::start(session, target, work, terminal, io::stdin())?;
    loop {
        let is_written = match command.next_event() {
            Event::Output(CommandOutput { output, bytes }) => match output {
                Output::Stdout => session.ctx.write(&bytes),
                Output::Stderr => session.ctx.write_error(&bytes),
            },
            Event::Exit(status) => return Ok(Exit::Child(u8::try_from(status).unwrap_or(u8::MAX))),
            Event::Failed(reason) => return Err(command.failure(&reason)),
            Event::Interrupted(signal) => return Ok(signal_status(signal)),
        };
        if !is_written {
            return Ok(signal_status(Signal::SIGPIPE as i32));
        }
    }
}
