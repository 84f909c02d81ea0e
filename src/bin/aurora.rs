//! The program `aurora`, under all of its names.

#[global_allocator]
static ALLOCATOR: aurora_net::rt::Allocator = aurora_net::rt::Allocator;

fn main() -> std::process::ExitCode {
    aurora::daemon::main()
}
