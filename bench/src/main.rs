//! Command line: see `--help`. What the words mean is decided in [`cli`]; the work is the library's.

mod cli;

use clap::Parser;
use std::process::ExitCode;

/// The broker's, for the parts of it that are measured in this process.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    match cli::Cli::parse().run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("bench: {reason}");
            ExitCode::FAILURE
        }
    }
}
