//! The jetsink command.

use std::process::ExitCode;

/// Keeps the records of a batch close together in memory (adr/0018). Programs that use the library
/// choose their own allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    jetsink::cli::main()
}
