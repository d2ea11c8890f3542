//! Whether another process has exited, for commands that stop a node which they did not start.

use std::fs;

/// Whether a process may still hold its ports and the locks of its log directories.
///
/// An exiting process loses its memory first, and with it `exe` and `cmdline` in `/proc`. It closes its files after
/// that, and only then does each thread become a zombie. The main thread can be a zombie while the others still run.
pub fn is_running(pid: i32) -> bool {
    // A listing of `task` can skip threads while others exit, so they are counted instead.
    fs::read(format!("/proc/{pid}/stat")).is_ok_and(|stat| !has_exited(&stat))
}

/// Whether a process is running but has already lost its command line, by which it could be identified.
pub fn is_exiting(pid: i32) -> bool {
    fs::read(format!("/proc/{pid}/cmdline")).is_ok_and(|line| line.is_empty()) && is_running(pid)
}

/// Reads the state and the thread count, fields 3 and 20 of `PID (NAME) STATE ...`. The name can contain any bytes,
/// parentheses too.
fn has_exited(stat: &[u8]) -> bool {
    let after_name = stat.rsplit(|byte| *byte == b')').next().unwrap_or_default();
    let mut fields = after_name.trim_ascii_start().split(|byte| *byte == b' ');
    matches!(fields.next(), Some(b"" | b"Z" | b"X")) && matches!(fields.nth(16), None | Some(b"0" | b"1"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::Read;
    use std::process::{Command, Stdio};

    #[test]
    fn a_process_runs_until_it_can_be_reaped() {
        // Freeing this buffer takes milliseconds, during which the process has no memory but still has its files.
        let mut command = Command::new("dd");
        let mut child = command.args(["if=/dev/zero", "bs=128M", "count=1"]).stdout(Stdio::piped()).spawn().unwrap();
        let pid = i32::try_from(child.id()).unwrap();
        child.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        assert!(is_running(pid) && !is_exiting(pid));

        child.kill().unwrap();
        while is_running(pid) {
            std::thread::yield_now();
        }
        let exited = child.try_wait().unwrap();
        child.wait().unwrap();
        assert!(exited.is_some());
        assert!(!is_running(pid));
    }

    #[test]
    fn the_name_does_not_hide_the_state() {
        assert!(!has_exited(b"7 (a) Z (b) R 1 7 7"));
        assert!(!has_exited(b"7 (\xff) D 1 7 7"));
        assert!(has_exited(b"7 (a) R (b) Z 1 7 7"));
    }

    #[test]
    fn a_zombie_has_exited_once_its_other_threads_have() {
        let stat = |threads: u32| format!("7 (a) Z 1 7 7 0 -1 4228108 9 0 0 0 0 0 0 0 20 0 {threads} 0 55");
        assert!(!has_exited(stat(3).as_bytes()));
        assert!(has_exited(stat(1).as_bytes()));
    }
}
