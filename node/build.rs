//! Passes the commit of the checkout to the compiler, as `RINGLOG_COMMIT`.

#[path = "src/version/commit.rs"]
mod commit;

use std::path::Path;
use std::process::ExitCode;

const VARIABLE: &str = "RINGLOG_COMMIT";

fn main() -> ExitCode {
    println!("cargo::rerun-if-env-changed={VARIABLE}");

    // A source archive has no `.git`, so its packager names the commit.
    let commit = match std::env::var(VARIABLE).ok().filter(|value| !value.is_empty()) {
        Some(value) => {
            let Some(commit) = commit::abbreviate(&value) else {
                eprintln!("{VARIABLE} is `{value}`; set it to a git commit hash, or unset it");
                return ExitCode::FAILURE;
            };
            Some(commit)
        }
        // Cargo runs this script in `node/`.
        None => commit::of_checkout(Path::new(".."), |path| println!("cargo::rerun-if-changed={}", path.display())),
    };

    println!("cargo::rustc-env={VARIABLE}={}", commit.as_deref().unwrap_or("unknown"));
    ExitCode::SUCCESS
}
