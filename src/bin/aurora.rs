//! The program `aurora`, under all of its names.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    aurora::daemon::main()
}
