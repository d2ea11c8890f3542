//! Turns a measurement that panics or hangs into an error, so that the following ones still run.

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use std::{fs, thread};

/// How often a late measurement's new processes are killed.
const KILL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs `measure` on this thread. After `limit`, the thread's child processes are killed.
///
/// That ends any wait without a timeout of its own, such as for the output of a Java client whose broker has crashed.
pub(crate) fn guard<T>(limit: Duration, measure: impl FnOnce() -> Result<T, String>) -> Result<T, String> {
    let task = fs::canonicalize("/proc/thread-self").unwrap_or_default();
    let (running, finished) = mpsc::channel::<()>();
    let watchdog = thread::spawn(move || {
        let mut is_late = false;
        while finished.recv_timeout(if is_late { KILL_INTERVAL } else { limit }) == Err(RecvTimeoutError::Timeout) {
            is_late = true;
            kill_children(&task);
        }
        is_late
    });

    // The panic hook has printed the message and its place.
    let result = catch_unwind(AssertUnwindSafe(measure)).unwrap_or_else(|_| Err("the benchmark panicked".into()));
    drop(running);

    if watchdog.join().unwrap_or(false) {
        return Err(format!("it had not finished after {} s, so its processes were killed", limit.as_secs()));
    }
    result
}

fn kill_children(task: &Path) {
    let children = fs::read_to_string(task.join("children")).unwrap_or_default();
    for pid in children.split_whitespace().filter_map(|pid| pid.parse().ok()) {
        let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::process::ExitStatusExt;
    use std::process::Command;

    #[test]
    fn a_result_passes_and_a_panic_becomes_an_error() {
        assert_eq!(guard(Duration::MAX, || Ok(7)), Ok(7));
        assert_eq!(guard::<()>(Duration::MAX, || panic!("a bug")), Err("the benchmark panicked".into()));
    }

    #[test]
    fn a_hanging_child_is_killed() {
        let mut signal = None;
        let result = guard(Duration::from_millis(50), || {
            signal = Command::new("sleep").arg("60").status().unwrap().signal();
            Ok(())
        });
        assert!(result.unwrap_err().contains("had not finished"));
        assert_eq!(signal, Some(Signal::SIGKILL as i32));
    }
}
