//! `ringlog dump-log`: what is in files of a partition folder, with their first bad byte if there is one.
//! [`kafka`] is `kafka-dump-log`.

pub mod kafka;
pub mod verify;

use engine::log::{DumpEnd, DumpError, dump};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

/// How a run over all files ended; of several files the worst counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Outcome {
    /// Every byte is right.
    Sound,
    /// A file has a bad byte.
    Bad,
    /// A file could not be shown.
    Unreadable,
}

impl Outcome {
    /// For scripts: 0, 1, 2.
    pub fn exit_code(self) -> u8 {
        self as u8
    }
}

/// Prints every file; what is wrong with one is also said on stderr, and keeps no other from being shown.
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
        // A reader that has seen enough, such as head, is no failure.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => return None,
        Err(error) => (Outcome::Unreadable, error.to_string()),
    };
    eprintln!("ringlog: {}: {reason}", file.display());
    Some(outcome)
}

/// Prints one file; what is wrong in it.
pub fn one(file: &Path, out: &mut dyn Write) -> io::Result<Option<String>> {
    match dump(file, true, out) {
        Ok(DumpEnd::Good) => Ok(None),
        Ok(DumpEnd::Bad { position, reason }) => Ok(Some(format!("first bad byte at {position}: {reason}"))),
        Err(DumpError::Io(error)) => Err(error),
        Err(error) => Err(io::Error::other(error.to_string())),
    }
}
