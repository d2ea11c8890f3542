//! The submission and completion queues, with a backlog for SQEs that do not fit.

use super::Kernel;
use io_uring::squeue::Entry;
use io_uring::{EnterFlags, IoUring, types};
use std::collections::VecDeque;
use std::os::fd::AsRawFd;
use std::time::Duration;

/// The longest wait in `io_uring_enter` before Linux 6.15, which accounts such a wait as iowait. A longer wait
/// continues in `ppoll`, which counts as idle time.
const IOWAIT_MAX: Duration = Duration::from_millis(2);

/// A completion: user data, result, flags.
pub(super) type Completion = (u64, i32, u32);

pub(super) struct Queue {
    ring: IoUring,
    /// SQEs that did not fit in the submission queue, in order.
    backlog: VecDeque<Entry>,
    has_no_iowait: bool,
}

impl Queue {
    pub(super) fn new(ring: IoUring, kernel: Kernel) -> Queue {
        let has_no_iowait = kernel == Kernel::RUNNING && ring.params().is_feature_no_iowait();
        Queue { ring, backlog: VecDeque::new(), has_no_iowait }
    }

    pub(super) fn ring(&self) -> &IoUring {
        &self.ring
    }

    /// Queues an entry; the kernel sees it at the next [`Queue::submit`] or [`Queue::wait`] at the latest.
    ///
    /// # Safety
    /// The memory that the entry points to must stay valid and in place until its completion is taken.
    pub(super) unsafe fn push(&mut self, entry: Entry) {
        self.backlog.push_back(entry);
        self.fill();
        if !self.backlog.is_empty() {
            self.enter();
            self.fill();
        }
    }

    fn fill(&mut self) {
        let mut queue = self.ring.submission();
        while let Some(entry) = self.backlog.front() {
            // SAFETY: the caller of `push` guarantees that the memory which the entry points to stays valid.
            if unsafe { queue.push(entry) }.is_err() {
                return;
            }
            self.backlog.pop_front();
        }
    }

    /// Submits the queued SQEs, and runs deferred task work. It makes no system call if there is neither.
    pub(super) fn submit(&mut self) {
        loop {
            let queue = self.ring.submission();
            let queued = queue.len();
            let work = queued > 0 || queue.taskrun() || queue.cq_overflow();
            drop(queue);
            if !work {
                return;
            }
            self.enter();
            // Refill from the backlog while the kernel accepts SQEs. It returns EBUSY until completions are reaped.
            let submitted_none = self.ring.submission().len() == queued;
            if self.backlog.is_empty() || submitted_none {
                return;
            }
            self.fill();
        }
    }

    fn enter(&self) {
        // EINTR, EAGAIN and EBUSY leave the entries queued; the next turn tries again. Nothing else can fail here.
        let _ = self.ring.submit();
    }

    /// As [`Queue::submit`], and then waits for a completion, at most `limit`.
    pub(super) fn wait(&mut self, limit: Option<Duration>) {
        if !self.backlog.is_empty() {
            return self.submit();
        }
        if !self.ring.completion().is_empty() {
            return;
        }
        if self.has_no_iowait {
            return self.enter_and_wait(limit, EnterFlags::NO_IOWAIT);
        }

        self.enter_and_wait(Some(limit.map_or(IOWAIT_MAX, |limit| limit.min(IOWAIT_MAX))), EnterFlags::empty());
        let is_idle = self.ring.completion().is_empty() && self.ring.submission().is_empty();
        if is_idle && limit.is_none_or(|limit| limit > IOWAIT_MAX) {
            self.poll(limit.map(|limit| limit - IOWAIT_MAX));
        }
    }

    fn enter_and_wait(&mut self, limit: Option<Duration>, flags: EnterFlags) {
        let limit = limit.map(types::Timespec::from);
        let args = match &limit {
            Some(limit) => types::SubmitArgs::new().timespec(limit),
            None => types::SubmitArgs::new(),
        };
        let (queued, flags) = (self.ring.submission().len(), flags | EnterFlags::GETEVENTS | EnterFlags::EXT_ARG);
        // SAFETY: with EXT_ARG the kernel reads `args`, which has the layout that it expects, and the timeout; both
        // live across the call. The possible errors are those of `enter` and ETIME, and they only end the wait.
        let _ = unsafe { self.ring.submitter().enter(queued as u32, 1, flags.bits(), Some(&args)) };
    }

    /// Waits until the ring has completions. Deferred task work would not end this wait, so DEFER_TASKRUN is off on
    /// kernels without NO_IOWAIT.
    fn poll(&self, limit: Option<Duration>) {
        let mut ring = libc::pollfd { fd: self.ring.as_raw_fd(), events: libc::POLLIN, revents: 0 };
        let limit = limit.map(|limit| libc::timespec {
            tv_sec: limit.as_secs().min(i32::MAX as u64) as _,
            tv_nsec: limit.subsec_nanos() as _,
        });
        let limit = limit.as_ref().map_or(std::ptr::null(), std::ptr::from_ref);
        // SAFETY: both structs live across the call. An error only ends the wait.
        unsafe { libc::ppoll(&raw mut ring, 1, limit, std::ptr::null()) };
    }

    /// Moves all available completions to `out`.
    pub(super) fn drain(&mut self, out: &mut Vec<Completion>) {
        out.extend(self.ring.completion().map(|entry| (entry.user_data(), entry.result(), entry.flags())));
    }
}
