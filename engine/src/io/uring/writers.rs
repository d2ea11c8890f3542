//! A few threads on the shard's own core that make direct writes as blocking calls.
//!
//! An asynchronous direct write that flushes, or that converts preallocated extents, is finished by a kernel worker on the core that took
//! the disk's interrupt. If that core is busy, the worker waits for a scheduler tick: 4 ms instead of 0.3 ms per commit. A blocking call
//! does the same work in the calling thread. Writes beyond these threads go to the ring, where the queue depth hides the wait.

use crate::io::kernel::clock;
use crate::io::kernel::fs::{self, Performed};
use crate::io::{Done, Op, Token, Waker};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// They start on demand.
const THREADS_MAX: usize = 16;

/// Larger writes go to the ring. Bandwidth bounds them, and ext4 may lock the file against readers throughout a blocking write.
const WRITE_BYTES_MAX: usize = 1 << 20;

/// The shortest time slice that Linux grants.
const SLICE_NS: u64 = 100_000;

struct Write {
    token: Token,
    op: Op,
    /// Keeps the descriptor's number from being reused, should the file be closed meanwhile.
    file: Arc<OwnedFd>,
}

/// With the index of the thread.
type Completion = (usize, Token, Op, Performed);

pub(super) struct Writers {
    waker: Arc<dyn Waker>,
    threads: Vec<(Sender<Write>, JoinHandle<()>)>,
    threads_max: usize,
    /// Indexes into `threads`; the most recently used is last.
    idle: Vec<usize>,
    completions: (Sender<Completion>, Receiver<Completion>),
}

impl Writers {
    pub(super) fn new(waker: Arc<dyn Waker>) -> Writers {
        Writers { waker, threads: Vec::new(), threads_max: THREADS_MAX, idle: Vec::new(), completions: channel() }
    }

    /// Whether a thread can take a write of `bytes` now; starts one if needed.
    pub(super) fn ensure_idle(&mut self, bytes: usize) -> bool {
        if bytes > WRITE_BYTES_MAX {
            return false;
        }
        if self.idle.is_empty() && self.threads.len() < self.threads_max && self.start_thread().is_err() {
            self.threads_max = self.threads.len();
        }
        !self.idle.is_empty()
    }

    /// Call it after [`Writers::ensure_idle`] returned true.
    pub(super) fn submit(&mut self, token: Token, op: Op, file: Arc<OwnedFd>) {
        let Some(thread) = self.idle.pop() else { unreachable!("a write is submitted to an idle thread") };
        assert!(self.threads[thread].0.send(Write { token, op, file }).is_ok(), "a writer lives as long as its driver");
    }

    /// Moves completed writes to `out`; `direct` turns false when a file fell back to buffered I/O.
    pub(super) fn reap(&mut self, direct: &mut bool, out: &mut Vec<Done>) {
        while self.idle.len() < self.threads.len()
            && let Ok(completion) = self.completions.1.try_recv()
        {
            out.push(self.finish(completion, direct));
        }
    }

    /// As [`Writers::reap`], but blocks until the last write in flight completes, or for `limit`. Without any, it sleeps that long.
    pub(super) fn reap_all(&mut self, limit: Duration, direct: &mut bool, out: &mut Vec<Done>) {
        let until = clock::mono() + limit;
        while let Ok(completion) = self.completions.1.recv_timeout(until.since(clock::mono())) {
            out.push(self.finish(completion, direct));
            if self.idle.len() == self.threads.len() {
                return;
            }
        }
    }

    fn finish(&mut self, (thread, token, op, performed): Completion, direct: &mut bool) -> Done {
        self.idle.push(thread);
        *direct &= !performed.lost_direct;
        Done { token, result: performed.result, op }
    }

    fn start_thread(&mut self) -> io::Result<()> {
        let (writes, inbox) = channel();
        let (completions, waker, thread) = (self.completions.0.clone(), Arc::clone(&self.waker), self.threads.len());
        let run = move || {
            shorten_time_slice();
            for Write { token, op, file } in inbox {
                let performed = fs::perform_direct_write(&op, file.as_raw_fd());
                drop(file);
                if completions.send((thread, token, op, performed)).is_ok() {
                    waker.wake();
                }
            }
        };
        self.threads.push((writes, std::thread::Builder::new().name("disk-writer".to_owned()).spawn(run)?));
        self.idle.push(thread);
        Ok(())
    }
}

impl Drop for Writers {
    /// No write outlives the driver: the log directory's lock may be released next.
    fn drop(&mut self) {
        for (writes, thread) in self.threads.drain(..) {
            drop(writes);
            // The thread has reported its own panic.
            let _ = thread.join();
        }
    }
}

/// Since Linux 6.12, a thread with a shorter slice can preempt a busy shard when it wakes. This needs no privilege.
fn shorten_time_slice() {
    // SAFETY: all zeros is a valid sched_attr.
    let mut attributes: libc::sched_attr = unsafe { std::mem::zeroed() };
    // SAFETY: the kernel fills at most the given size of a struct that we own.
    let read = unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size_of_val(&attributes), 0) };
    if read == 0 && attributes.sched_policy == libc::SCHED_OTHER as u32 {
        attributes.sched_runtime = SLICE_NS;
        // SAFETY: the kernel reads the struct that it has just filled. A refusal only costs latency.
        unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) };
    }
}
