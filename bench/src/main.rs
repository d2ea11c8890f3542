//! The entry point. [`cli`] parses the command line, and the library does the work.

mod cli;

use clap::Parser;
use std::process::ExitCode;

/// The broker's allocator, for those of its components that are measured in this process.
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
