//! Records tests that cannot run on this machine. Rust's test harness has no such outcome: a test that returns early passes.
//!
//! `cargo xtask test` names a file in `RINGLOG_SKIPS` and counts its lines, each `TEST<TAB>REASON`. Without that variable, as
//! under plain `cargo test`, each skip is printed. A skip follows a probe of the machine ([`Need`]), never an error from Ringlog's code.

mod environment;
mod probes;

pub use environment::{configures_broker, isolate};
pub use probes::Need;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Mutex, PoisonError};

/// Lines that this process has written. A test that loops over cases counts once for each reason.
static RECORDED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

/// Whether the machine meets `need`. If it does not, this calls [`skip`].
#[must_use]
pub fn require(need: Need) -> bool {
    need.missing().inspect(|reason| skip(reason)).is_none()
}

/// Records that the current test, or a part of it, does not run. `reason` says what is missing and what to install.
///
/// Call it on the test's own thread, which has the test's name.
///
/// # Panics
///
/// If the skip cannot be written.
pub fn skip(reason: &str) {
    // The test harness captures `eprintln!`, and shows it only if the test fails.
    record(std::env::var_os("RINGLOG_SKIPS").as_deref().map(Path::new), &mut io::stderr(), reason);
}

fn record(file: Option<&Path>, terminal: &mut impl Write, reason: &str) {
    let (test, reason) = (current_test(), reason.replace(['\t', '\n'], " "));
    let line = format!("{test}\t{reason}\n");
    if !RECORDED.lock().unwrap_or_else(PoisonError::into_inner).insert(line.clone()) {
        return;
    }

    // A single write keeps the lines of concurrent tests apart.
    let written = match file {
        Some(file) => {
            File::options().create(true).append(true).open(file).and_then(|mut to| to.write_all(line.as_bytes()))
        }
        None => terminal.write_all(format!("SKIPPED {test}: {reason}\n").as_bytes()),
    };
    if let Err(error) = written {
        panic!("cannot record a skip in {}: {error}", file.unwrap_or(Path::new("standard error")).display());
    }
}

/// The test binary without cargo's hash, then the test's path: `disks::slow::a_slow_disk_is_only_slow`.
fn current_test() -> String {
    let path = std::env::current_exe().unwrap_or_default();
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let binary = name.rsplit_once('-').map_or(&*name, |(binary, _hash)| binary);
    let thread = std::thread::current();
    let Some(test) = thread.name() else { panic!("a skip must be recorded on the test's own thread") };
    format!("{binary}::{test}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_line_per_reason() {
        let file = std::env::temp_dir().join(format!("ringlog-skips-{}", std::process::id()));
        for reason in ["needs a", "needs\tb\nc", "needs a"] {
            record(Some(&file), &mut io::sink(), reason);
        }

        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::remove_file(&file).unwrap();
        let test = "skips::tests::one_line_per_reason";
        assert_eq!(text, format!("{test}\tneeds a\n{test}\tneeds b c\n"));
    }

    #[test]
    fn without_a_file_it_is_printed() {
        assert_eq!(Need::Program { name: "sh", package: "dash" }.missing(), None);
        let mut printed = Vec::new();
        record(None, &mut printed, &Need::Program { name: "no-such-program", package: "none" }.missing().unwrap());

        let line = "SKIPPED skips::tests::without_a_file_it_is_printed: needs no-such-program (Debian package none)\n";
        assert_eq!(String::from_utf8(printed).unwrap(), line);
    }
}
