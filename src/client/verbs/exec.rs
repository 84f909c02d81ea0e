//! `aurora task exec`: a command beside the processes of a task.

use crate::args::TaskExec;
use crate::exec::ExecCommand;
use crate::exit::{Exit, Outcome};
use crate::session::Session;
use crate::tty;
use aurora_protocol::task_calls::{Output, Work};

/// Runs the command, and returns its exit status.
pub(crate) fn exec(session: &mut Session<'_, '_>, args: &TaskExec) -> Outcome {
    let beside = ExecCommand {
        place: &args.place,
        work: Work::Run(args.command.clone()),
        terminal: if args.no_terminal {
            None
        } else {
            tty::describe()
        },
    };
    let status = beside.run(
        session,
        std::io::stdin(),
        |session, output, bytes| match output {
            Output::Stdout => session.world.write(bytes),
            Output::Stderr => session.world.write_error(bytes),
        },
    )?;
    Ok(Exit::Of(u8::try_from(status).unwrap_or(u8::MAX)))
}
