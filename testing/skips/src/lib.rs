//! Records tests that cannot run on this machine. Rust's test harness has no such outcome: a test that returns early passes.
//!
//! `cargo xtask test` names a file in `RINGLOG_SKIPS` and counts its lines, each `TEST<TAB>REASON`. Without that variable a skip
//! would go unnoticed, so it fails the test. A skip follows a probe of the machine ([`Need`]), never an error from Ringlog's code.

mod probes;

pub use probes::Need;

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Write;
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
/// If `RINGLOG_SKIPS` is unset, or its file cannot be written.
pub fn skip(reason: &str) {
    record(std::env::var_os("RINGLOG_SKIPS").as_deref().map(Path::new), reason);
}

fn record(file: Option<&Path>, reason: &str) {
    let test = current_test();
    let Some(file) = file else {
        panic!("{test} cannot run here: it {reason}. `cargo xtask test` counts this as a skip.");
    };

    let line = format!("{test}\t{}\n", reason.replace(['\t', '\n'], " "));
    if !RECORDED.lock().unwrap_or_else(PoisonError::into_inner).insert(line.clone()) {
        return;
    }

    // One write with O_APPEND keeps the lines of concurrent test binaries apart.
    let written = File::options().create(true).append(true).open(file).and_then(|mut to| to.write_all(line.as_bytes()));
    if let Err(error) = written {
        panic!("cannot record a skip in {}: {error}", file.display());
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
            record(Some(&file), reason);
        }

        let text = std::fs::read_to_string(&file).unwrap();
        std::fs::remove_file(&file).unwrap();
        let test = "skips::tests::one_line_per_reason";
        assert_eq!(text, format!("{test}\tneeds a\n{test}\tneeds b c\n"));
    }

    #[test]
    #[should_panic(
        expected = "it needs no-such-program (Debian package none). `cargo xtask test` counts this as a skip"
    )]
    fn an_uncounted_skip_fails() {
        assert_eq!(Need::Program { name: "sh", package: "dash" }.missing(), None);
        record(None, &Need::Program { name: "no-such-program", package: "none" }.missing().unwrap());
    }
}
