//! Whether the ring or a thread performs a disk operation. The ring does, unless it would be slower.
//!
//! * **Operations that always block** (flushes, allocation, paths, and writes to the page cache on ext4): the ring
//!   would hand them to a kernel worker, one set per shard. The thread pools are shared, and bounded per log directory.
//! * **Synchronous writes of up to 1 MiB** that need a flush or convert preallocated extents: the kernel finishes those
//!   in a worker on the core that took the disk's interrupt. If that core is busy, the worker waits for a scheduler
//!   tick: 4 ms instead of 0.3 ms per group commit. A blocking call does the same work in its own thread. Once no
//!   thread is free, the queue depth hides that wait.
//!
//! These are single runs on a preallocated ext4 file, virtio, Linux 7.3:
//!
//! | `fio --direct=1 --sync=dsync --bs=32k`, writes per second | Interrupt core idle | Busy |
//! |---|--:|--:|
//! | `--ioengine=io_uring` | 2,637 | 251 |
//! | `--ioengine=psync` | 2,397 | 2,474 |

use crate::io::Op;
use crate::io::kernel::files::Files;
use crate::io::kernel::vectors;

/// The largest synchronous write that prefers a thread. Larger writes are limited by bandwidth, not latency, and ext4
/// may lock the file against readers throughout a blocking write.
const THREAD_WRITE_BYTES_MAX: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Route {
    Ring,
    ThreadIfFree,
    Thread,
}

pub(super) fn of(op: &Op, files: &Files) -> Route {
    match op {
        Op::Read { .. } => Route::Ring,
        Op::WriteV { file, .. } if files.is_direct(*file) => Route::Ring,
        Op::WriteSynced { file, bufs, .. } if files.supports_dsync(*file) => {
            let is_as_fast = files.is_write_through(*file) || vectors::total(bufs) > THREAD_WRITE_BYTES_MAX;
            if is_as_fast { Route::Ring } else { Route::ThreadIfFree }
        }
        _ => Route::Thread,
    }
}
