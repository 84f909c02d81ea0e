//! The client without the daemons, for laptops and CI. It is installed as `aurora`, with a link `aurora_admin`.
#![forbid(unsafe_code)]

use aurora_base::version::version;
use aurora_client::stdout::{self, ClosedPipe};
use std::process::ExitCode;

const ADMIN: &str = "aurora_admin";

/// Returns the name of the program that a command line selects, and its arguments.
fn pick(args: &[String]) -> (&'static str, Vec<String>) {
    let called = args.first().and_then(|it| it.rsplit('/').next());
    match args.get(1..).unwrap_or_default() {
        args if matches!(called, Some(ADMIN | "aurora-admin")) => (ADMIN, args.to_vec()),
        [word, rest @ ..] if word == "admin" => (ADMIN, rest.to_vec()),
        [help, word, rest @ ..] if help == "help" && word == "admin" => {
            (ADMIN, [rest, &["--help".to_owned()]].concat())
        }
        args => ("aurora", args.to_vec()),
    }
}

fn main() -> ExitCode {
    let args = Vec::from_iter(std::env::args_os().map(|it| it.to_string_lossy().into_owned()));
    let (name, args) = pick(&args);
    stdout::run(name, ClosedPipe::Fail, |out, err| {
        if args == ["--version"] || args == ["-version"] {
            // A build script that asked Git would recompile the library after every commit.
            let commit = option_env!("AURORA_COMMIT")
                .and_then(|it| it.get(..8))
                .unwrap_or("unknown");
            writeln!(out, "{name} {} ({commit})", version()).unwrap_or_default();
            0
        } else if name == ADMIN {
            aurora_client::admin::main(&args, out, err)
        } else {
            aurora_client::main(&args, out, err, None)
        }
    })
}
