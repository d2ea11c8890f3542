//! Checks that Rust code written for earlier releases still compiles. Their data is checked by `testing/clients/test_released.py`.

pub(crate) mod examples;
pub(crate) mod public_api;

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};

/// The standard output of a command that must succeed.
fn output_of(command: &mut Command) -> Result<String, String> {
    let output = command.stderr(Stdio::inherit()).output().map_err(|error| format!("{command:?}: {error}"))?;
    if !output.status.success() {
        return Err(format!("{command:?} ended with {}", output.status));
    }
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// Creates a directory, or empties it.
fn clear(directory: &Path) -> Result<(), String> {
    let removed = if directory.exists() { fs::remove_dir_all(directory) } else { Ok(()) };
    removed.and_then(|()| fs::create_dir_all(directory)).map_err(|error| format!("{}: {error}", directory.display()))
}
