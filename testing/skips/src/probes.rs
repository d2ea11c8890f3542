//! What tests need from the machine. The probes share no code with Ringlog, so a bug there cannot turn into a skip.

use std::ffi::c_long;
use std::fs::{self, File};
use std::io;
use std::net::{Ipv6Addr, UdpSocket};
use std::path::Path;

/// Something that not every machine has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// A kernel that lets this process use io_uring.
    IoUring,
    /// A kernel of at least this major and minor version.
    Linux(u32, u32),
    /// Permission to mount a FUSE file system.
    Fuse,
    /// ext4 on a loop device.
    LoopExt4,
    /// XFS on a loop device.
    LoopXfs,
    /// Permission to create a network namespace.
    NetworkNamespace,
    /// Permission to create a TUN device.
    Tun,
    /// A writable memory controller of cgroup v1.
    MemoryCgroup,
    /// The address `::1`.
    Ipv6,
    /// A program on the `PATH`.
    Program {
        /// Its file name.
        name: &'static str,
        /// The Debian package that has it.
        package: &'static str,
    },
}

/// Capability numbers, see capabilities(7).
const CAP_NET_ADMIN: u32 = 12;
const CAP_SYS_ADMIN: u32 = 21;

impl Need {
    /// The reason for a skip, if the machine does not meet this need.
    pub fn missing(self) -> Option<String> {
        match self {
            Need::IoUring => unless(has_io_uring(), "io_uring (Linux 5.19, allowed by seccomp and sysctl)"),
            Need::Linux(major, minor) => unless(kernel_version() >= (major, minor), &format!("Linux {major}.{minor}")),
            Need::Fuse => unless(
                is_writable("/dev/fuse") && (has_capability(CAP_SYS_ADMIN) || is_installed("fusermount3")),
                "/dev/fuse, and root or fusermount3 (Debian package fuse3)",
            ),
            Need::LoopExt4 => loop_mount("ext4", Need::Program { name: "mkfs.ext4", package: "e2fsprogs" }),
            Need::LoopXfs => loop_mount("xfs", Need::Program { name: "mkfs.xfs", package: "xfsprogs" }),
            Need::NetworkNamespace => unless(has_capability(CAP_SYS_ADMIN), "root to create a network namespace"),
            Need::Tun => unless(has_capability(CAP_NET_ADMIN) && is_writable("/dev/net/tun"), "root and /dev/net/tun"),
            Need::MemoryCgroup => {
                unless(is_writable("/sys/fs/cgroup/memory/cgroup.procs"), "root and the memory controller of cgroup v1")
            }
            Need::Ipv6 => unless(UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).is_ok(), "IPv6 on the loopback interface"),
            Need::Program { name, package } => {
                unless(is_installed(name), &format!("{name} (Debian package {package})"))
            }
        }
    }
}

fn unless(is_met: bool, what: &str) -> Option<String> {
    (!is_met).then(|| format!("needs {what}"))
}

fn loop_mount(file_system: &str, mkfs: Need) -> Option<String> {
    let is_loaded = read("/proc/filesystems").split_whitespace().any(|name| name == file_system);
    let module = format!("/lib/modules/{}/kernel/fs/{file_system}", read("/proc/sys/kernel/osrelease").trim());

    unless(has_capability(CAP_SYS_ADMIN) && is_writable("/dev/loop-control"), "root to mount a loop device")
        .or_else(|| mkfs.missing())
        .or_else(|| unless(is_loaded || Path::new(&module).exists(), &format!("a kernel with {file_system}")))
}

/// Calls io_uring_setup(2) with a null pointer. A kernel that allows the call gets as far as EFAULT, and creates no ring.
fn has_io_uring() -> bool {
    const IO_URING_SETUP: c_long = 425;
    const ENTRIES: c_long = 1;
    const EFAULT: i32 = 14;
    unsafe extern "C" {
        fn syscall(number: c_long, ...) -> c_long;
    }

    // SAFETY: the kernel rejects the null pointer and touches no memory.
    let result = unsafe { syscall(IO_URING_SETUP, ENTRIES, std::ptr::null_mut::<u8>()) };
    result < 0 && io::Error::last_os_error().raw_os_error() == Some(EFAULT) && kernel_version() >= (5, 19)
}

fn kernel_version() -> (u32, u32) {
    let release = read("/proc/sys/kernel/osrelease");
    let mut numbers = release.split(|c: char| !c.is_ascii_digit()).map_while(|number| number.parse().ok());
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

/// The user id is not enough: root in a container lacks most capabilities.
fn has_capability(number: u32) -> bool {
    let status = read("/proc/self/status");
    let mask = status.lines().find_map(|line| u64::from_str_radix(line.strip_prefix("CapEff:")?.trim(), 16).ok());
    mask.is_some_and(|mask| mask & (1 << number) != 0)
}

fn is_installed(program: &str) -> bool {
    std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()).any(|dir| dir.join(program).is_file())
}

fn is_writable(path: &str) -> bool {
    File::options().write(true).open(path).is_ok()
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_else(|error| panic!("{path}: {error}"))
}
