//! Creates rings with the best features of the running kernel, and explains why io_uring is unavailable.

use super::kernel::Kernel;
use crate::io::kernel::rings;
use crate::io::limits::{RING_ENTRIES, RING_TEARDOWN_MS};
use io_uring::{IoUring, Probe, opcode};
use std::io;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

/// Why io_uring is unavailable. `--io auto` reports it, and falls back to `posix`.
#[derive(Debug, thiserror::Error)]
pub enum UringRefused {
    /// EPERM although the sysctl allows io_uring: a seccomp profile, as container runtimes set.
    #[error("io_uring_setup is not permitted: a seccomp profile or security module blocks it")]
    Blocked,
    /// The `kernel.io_uring_disabled` sysctl forbids it.
    #[error("sysctl kernel.io_uring_disabled is {0}")]
    Disabled(u8),
    /// ENOSYS: the kernel lacks io_uring, or a seccomp profile such as podman's hides it.
    #[error("there is no io_uring_setup: the container's seccomp profile hides it, or the kernel has none")]
    Absent,
    /// The kernel's io_uring lacks a required feature.
    #[error("this kernel's io_uring has no {0}")]
    TooOld(&'static str),
    /// Not even the smallest rings fit the locked-memory limit.
    #[error(
        "no memory for rings of {0} entries: raise the locked-memory limit (ulimit -l, LimitMEMLOCK), which counts all of them"
    )]
    NoMemory(u32),
    /// Any other error from the kernel.
    #[error("io_uring_setup failed: {0}")]
    Other(#[source] io::Error),
}

/// A ring that no thread uses yet. The rings of all shards are created up front, because they share the locked-memory
/// limit, and falling back to smaller rings or another driver is possible only before any is used.
pub struct Ring {
    ring: IoUring,
    mode: TaskWorkMode,
    entries: u32,
}

impl std::fmt::Debug for Ring {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Ring").field("style", &self.mode).field("entries", &self.entries).finish_non_exhaustive()
    }
}

impl Ring {
    /// Creates `count` rings, smaller than usual if the locked-memory limit requires it.
    pub fn reserve(count: usize) -> Result<Vec<Ring>, UringRefused> {
        Ring::reserve_for_kernel(Kernel::RUNNING, count)
    }

    pub(super) fn reserve_for_kernel(kernel: Kernel, count: usize) -> Result<Vec<Ring>, UringRefused> {
        rings::exclusively(|| reserve(kernel, count))
    }

    /// The size of its submission queue.
    pub fn entries(&self) -> u32 {
        self.entries
    }

    /// Whether the locked-memory limit has made it smaller than usual.
    pub fn is_shrunk(&self) -> bool {
        self.entries < *RING_ENTRIES.end()
    }
}

/// An enabled ring, with its supported opcodes and its notes for the banner.
pub(super) struct EnabledRing {
    pub(super) ring: IoUring,
    pub(super) probe: Probe,
    pub(super) notes: Vec<String>,
}

/// How the kernel runs the task work that completes an op. Newer modes are cheaper.
#[derive(Clone, Copy, Debug)]
enum TaskWorkMode {
    /// DEFER_TASKRUN: only when the shard polls for completions. Linux has it since 6.1, but before 6.15 an idle shard
    /// waits in `ppoll`, which deferred work does not wake.
    Deferred,
    /// COOP_TASKRUN: at the thread's next system call, without an interrupt (Linux 5.19).
    Cooperative,
    /// By interrupting the thread (Linux 5.1).
    Plain,
}

impl TaskWorkMode {
    const BEST_FIRST: [TaskWorkMode; 3] = [TaskWorkMode::Deferred, TaskWorkMode::Cooperative, TaskWorkMode::Plain];

    fn since(self) -> Kernel {
        match self {
            TaskWorkMode::Deferred => Kernel::RUNNING,
            TaskWorkMode::Cooperative => Kernel::V5_19,
            TaskWorkMode::Plain => Kernel::V5_11,
        }
    }

    fn note(self) -> &'static str {
        match self {
            TaskWorkMode::Deferred => "single issuer, deferred task work",
            TaskWorkMode::Cooperative => "cooperative task work",
            TaskWorkMode::Plain => "plain",
        }
    }

    /// Creates a disabled ring. The thread that enables it becomes its owner.
    fn build(self, entries: u32) -> io::Result<IoUring> {
        let mut builder = IoUring::builder();
        builder.dontfork().setup_r_disabled();
        match self {
            TaskWorkMode::Deferred => {
                builder.setup_single_issuer().setup_defer_taskrun().setup_taskrun_flag().setup_submit_all();
            }
            TaskWorkMode::Cooperative => {
                builder.setup_coop_taskrun().setup_taskrun_flag().setup_submit_all();
            }
            TaskWorkMode::Plain => {}
        }
        builder.setup_clamp().setup_cqsize(entries * 4).build(entries)
    }
}

/// Enables `ring` for the calling thread.
pub(super) fn enable(ring: Ring) -> Result<EnabledRing, UringRefused> {
    let Ring { ring, mode, entries } = ring;
    ring.submitter().register_enable_rings().map_err(UringRefused::Other)?;
    let probe = probe(&ring, NEEDED)?;
    let notes = vec![format!("{entries} entries, {}", mode.note())];
    Ok(EnabledRing { ring, probe, notes })
}

/// Checks that `ring` has the required features, and that `io_uring_enter` is permitted.
fn check(ring: &IoUring) -> Result<(), UringRefused> {
    let params = ring.params();
    for (has, what) in [
        (params.is_feature_nodrop(), "overflow list (Linux 5.5)"),
        (params.is_feature_fast_poll(), "internal polling (Linux 5.7)"),
        (params.is_feature_ext_arg(), "wait with a timeout (Linux 5.11)"),
    ] {
        if !has {
            return Err(UringRefused::TooOld(what));
        }
    }
    probe(ring, NEEDED)?;
    // SAFETY: no pointer is passed and nothing is submitted. If the call is permitted, a disabled ring fails it with
    // EBADFD.
    match unsafe { ring.submitter().enter::<()>(0, 0, 0, None) } {
        Err(error) if matches!(error.raw_os_error(), Some(libc::EPERM | libc::EACCES | libc::ENOSYS)) => {
            Err(refusal(error, 0))
        }
        _ => Ok(()),
    }
}

/// The opcodes that every io_uring driver needs.
const NEEDED: &[(u8, &str)] = &[
    (opcode::Accept::CODE, "accept"),
    (opcode::Connect::CODE, "connect"),
    (opcode::Recv::CODE, "recv"),
    (opcode::SendMsg::CODE, "sendmsg"),
    (opcode::RecvMsg::CODE, "recvmsg"),
    (opcode::Read::CODE, "read"),
    (opcode::AsyncCancel::CODE, "cancel"),
];

/// Probes the opcodes of `ring`, and fails unless they include `needs`.
fn probe(ring: &IoUring, needs: &[(u8, &'static str)]) -> Result<Probe, UringRefused> {
    let mut probe = Probe::new();
    ring.submitter().register_probe(&mut probe).map_err(UringRefused::Other)?;
    match needs.iter().find(|(code, _)| !probe.is_supported(*code)) {
        Some((_, what)) => Err(UringRefused::TooOld(what)),
        None => Ok(probe),
    }
}

/// As [`probe`] on a temporary ring, for drivers whose crate creates its own rings and does not explain failures.
#[cfg(any(feature = "tokio-uring", feature = "glommio"))]
pub(in crate::io) fn require(needs: &[(u8, &'static str)]) -> Result<Probe, UringRefused> {
    /// The smallest ring that can be probed.
    const ENTRIES: u32 = 2;

    // Under the lock: a shard that starts at the same time could mistake this ring for one of its own.
    rings::exclusively(|| {
        let ring = TaskWorkMode::Plain.build(ENTRIES).map_err(|error| refusal(error, ENTRIES))?;
        probe(&ring, NEEDED)?;
        probe(&ring, needs)
    })
}

fn reserve(kernel: Kernel, count: usize) -> Result<Vec<Ring>, UringRefused> {
    let mut entries = *RING_ENTRIES.end();
    let mut teardown_deadline = Instant::now();
    loop {
        let created: Result<Vec<Ring>, UringRefused> = (0..count).map(|_| ring(kernel, entries)).collect();
        match created {
            Ok(rings) => {
                rings.first().map_or(Ok(()), |ring| check(&ring.ring))?;
                return Ok(rings);
            }
            // The rings of the failed attempt count against the locked-memory limit until the kernel has torn them
            // down.
            Err(UringRefused::NoMemory(_)) if Instant::now() < teardown_deadline => {
                std::thread::sleep(Duration::from_millis(5))
            }
            Err(UringRefused::NoMemory(_)) if entries > *RING_ENTRIES.start() => {
                entries /= 2;
                teardown_deadline = Instant::now() + Duration::from_millis(RING_TEARDOWN_MS);
            }
            Err(refused) => return Err(refused),
        }
    }
}

/// Whether the kernel has IORING_ENTER_NO_IOWAIT. It probes a minimal ring, because a ring's locked memory stays charged
/// for a moment after it is dropped.
fn has_no_iowait() -> bool {
    static HAS: OnceLock<bool> = OnceLock::new();
    *HAS.get_or_init(|| TaskWorkMode::Plain.build(2).is_ok_and(|ring| ring.params().is_feature_no_iowait()))
}

/// Creates one ring, in the newest mode that the kernel supports.
fn ring(kernel: Kernel, entries: u32) -> Result<Ring, UringRefused> {
    let is_usable =
        |mode: &TaskWorkMode| mode.since() <= kernel && (!matches!(mode, TaskWorkMode::Deferred) || has_no_iowait());
    for mode in TaskWorkMode::BEST_FIRST.into_iter().filter(is_usable) {
        match mode.build(entries) {
            Ok(ring) => return Ok(Ring { ring, mode, entries }),
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
            Err(error) => return Err(refusal(error, entries)),
        }
    }
    Err(UringRefused::TooOld("set-up that we know (Linux 5.11)"))
}

/// Classifies an error of `io_uring_setup`.
pub(in crate::io) fn refusal(error: io::Error, entries: u32) -> UringRefused {
    match error.raw_os_error() {
        Some(libc::ENOMEM) => UringRefused::NoMemory(entries),
        Some(libc::EPERM | libc::EACCES) => not_permitted(),
        Some(libc::ENOSYS) => UringRefused::Absent,
        _ => UringRefused::Other(error),
    }
}

/// Distinguishes the two common causes of EPERM, the sysctl and a seccomp profile, which have different fixes.
fn not_permitted() -> UringRefused {
    let sysctl = std::fs::read_to_string("/proc/sys/kernel/io_uring_disabled").unwrap_or_default();
    match sysctl.trim().parse() {
        Ok(level @ 1..) => UringRefused::Disabled(level),
        _ => UringRefused::Blocked,
    }
}
