//! The program `aurora`, under all of its names.

#[global_allocator]
static ALLOCATOR: aurora::rt::Allocator = aurora::rt::Allocator;

fn main() -> std::process::ExitCode {
    aurora::daemon::main()
}
