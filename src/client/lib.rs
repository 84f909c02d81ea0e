//! The command line client: `aurora NOUN VERB ...`.
//!
//! `args` parses the command line into an `args::Noun`, and the function of its verb does the
//! work in a [`session::Session`]. Output and exit statuses are the same as in upstream's client,
//! because scripts depend on them.
#![forbid(unsafe_code)]

pub mod admin;
mod args;
mod clusters;
mod commands;
mod complete;
pub mod context;
mod convert;
mod defaults;
mod duration;
mod exec;
mod exit;
mod files;
mod hooks;
mod images;
pub mod jobfile;
mod key;
mod names;
mod plan;
mod render;
mod restore;
mod secret_input;
pub mod session;
pub mod stdout;
mod task;
mod temporary;
mod timeouts;
pub mod transport;
mod tty;
mod uptime;
mod wait;
pub mod warnings;

pub use commands::cluster_backup::deploys::UnfinishedDeploys;
pub use commands::cluster_backup::ports::NeededPorts;
pub use commands::cluster_backup::restore::{PrepareHost, PreparedHost, RestoreOptions};
pub use commands::host::config::{DaemonConfig, EffectiveFlag, InspectHost};
pub use commands::host::join::{JoinError, JoinHost, JoinOptions};

use aurora_base::rng::Rng;
use context::{Context, RealTime, Settings};
use exit::Outcome;
use hooks::Hooks;
use session::{Connect, Session};
use std::io::Write;

/// Runs the client with the settings of the process environment and returns its exit status. `args` excludes the
/// executable's name. `host` is `None` in the client-only binary.
pub fn main(
    args: &[String],
    out: &mut dyn Write,
    err: &mut dyn Write,
    host: Option<(JoinHost, InspectHost, PrepareHost)>,
) -> u8 {
    let mut context = Context::new(out, err, &RealTime, Settings::from_env());
    if let Some((join, inspect, prepare)) = host {
        context.join_host = Some(join);
        context.inspect_host = Some(inspect);
        context.prepare_host = Some(prepare);
    }
    let status = run(args, &mut context, &transport::zookeeper::transport);
    transport::tunnel::close_all();
    status
}

/// Runs the client in the given context and returns its exit status.
pub fn run(args: &[String], context: &mut Context<'_>, connect: Connect<'_>) -> u8 {
    match command(args, context, connect) {
        Ok(exit) => {
            context.print_report(exit.code(), None);
            exit.code()
        }
        Err(error) => {
            if !error.message.is_empty() {
                context.print_error_block(&error.message);
            }
            context.print_report(error.exit.code(), Some(&error.message));
            error.exit.code()
        }
    }
}

fn command(args: &[String], context: &mut Context<'_>, connect: Connect<'_>) -> Outcome {
    if let Some(outcome) = transport::tunnel::run_hidden(args, &context.settings) {
        return outcome;
    }
    if let [option, rest @ ..] = args
        && option == complete::WORD
    {
        transport::tunnel::disable_prompts();
        for word in complete::words(rest, context.settings.clone()) {
            context.print(&word);
        }
        return Ok(exit::Exit::Ok);
    }
    args::reject_server_program(args)?;
    let mut hooks = Hooks::default();
    let hooks::Dispatched { args, options } = hooks.dispatch(context, args)?;
    match args::read(&args, &options)? {
        args::Invocation::Print(text) => {
            context.print_block(&text);
            Ok(exit::Exit::Ok)
        }
        args::Invocation::Run {
            noun,
            verbose,
            skip_hooks,
            json,
            path,
            given,
        } => {
            context.verbose = verbose;
            context.json = json;
            // Task output is streamed; `task cp` has none.
            let is_streamed = path
                .first()
                .is_some_and(|noun| noun == "task" || noun == "run")
                && path.last().is_some_and(|verb| verb != "cp");
            context.collects = json && !is_streamed;
            context.skip_hooks = skip_hooks;
            let mut session =
                Session::start(context, connect, Rng::from_os()).map_err(|mut error| {
                    // Monitoring systems expect only the statuses 0, 1 and 2 from `doctor`.
                    if matches!(*noun, args::Noun::Doctor(_)) {
                        error.exit = commands::doctor::CRITICAL;
                    }
                    error
                })?;
            session.hooks = hooks;
            session.around(&path, given, &args, |session| commands::run(session, &noun))
        }
    }
}
