//! System calls that std does not wrap.

pub use loopdisk::sys::{cut_power, is_root};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Has the kernel kill `command`'s process when the thread that spawns it exits, so that a crashed rig leaks no node.
pub fn kill_on_parent_exit(command: &mut Command) {
    let set_signal = || {
        // SAFETY: prctl is a plain system call, allowed between fork and exec.
        let result = unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
        if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    };
    // SAFETY: the closure allocates nothing and takes no lock.
    unsafe { command.pre_exec(set_signal) };
}
