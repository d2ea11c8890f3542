//! System calls that std does not wrap.

pub use loopdisk::sys::{cut_power, is_root};
use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// The process that `command` starts is killed when the thread that starts it ends, so that no crash of a rig leaves one.
pub fn dies_with_us(command: &mut Command) {
    let ask = || {
        // SAFETY: prctl is a plain system call, allowed between fork and exec.
        let result = unsafe { libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL) };
        if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
    };
    // SAFETY: the closure allocates nothing and takes no lock.
    unsafe { command.pre_exec(ask) };
}
