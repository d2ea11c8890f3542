//! `ringlog dump-log` prints the files of a partition directory, and the position of the first corrupt byte in each.
//! [`kafka`] implements `kafka-dump-log`.

pub mod kafka;
pub mod verify;

use engine::log::{DumpEnd, DumpError, dump};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// The outcome of a run. With several files, it is the worst of their outcomes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// No corruption was found.
    Sound,
    /// A file is corrupt.
    Bad,
    /// A file could not be read or printed.
    Unreadable,
}

impl Outcome {
    /// The process exit code: 0, 1 or 2.
    pub fn exit_code(self) -> u8 {
        self as u8
    }
}

/// Prints every file. An error in one file is also reported on stderr, and does not stop the others.
pub fn print_all(files: &[PathBuf]) -> Outcome {
    let mut worst = Outcome::Sound;
    let mut out = io::stdout().lock();
    for file in files {
        let _ = writeln!(out, "{}", file.display());
        let Some(outcome) = report(file, one(file, &mut out)) else { break };
        worst = worst.max(outcome);
    }
    worst
}

/// Prints what is wrong with a file to stderr. Returns `None` once stdout is closed.
fn report(file: &Path, shown: io::Result<Option<String>>) -> Option<Outcome> {
    let (outcome, reason) = match shown {
        Ok(None) => return Some(Outcome::Sound),
        Ok(Some(reason)) => (Outcome::Bad, reason),
        // A closed pipe, as with `head`, is not an error.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return None,
        Err(error) => (Outcome::Unreadable, error.to_string()),
    };
    eprintln!("ringlog: {}: {reason}", file.display());
    Some(outcome)
}

/// Prints one file. Returns a description of its first corruption, if any.
pub fn one(file: &Path, out: &mut dyn Write) -> io::Result<Option<String>> {
    match dump(file, true, out) {
        Ok(DumpEnd::Good) => Ok(None),
        Ok(DumpEnd::Bad { position, reason }) => Ok(Some(format!("first bad byte at {position}: {reason}"))),
        Err(DumpError::Io(error)) => Err(error),
        Err(error) => Err(io::Error::other(error.to_string())),
    }
}
