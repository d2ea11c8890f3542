//! One driver's client of the [thread pools](super::pool): it submits the disk operations that would block a shard, and
//! collects their results.
//!
//! | Operation | Runs |
//! |---|---|
//! | Reads, direct writes, flushes, allocation | Concurrently, because each waits for the device |
//! | Writes to the page cache | Those of one turn in one task, because a wake-up costs more than the write |
//! | Opening, closing, renaming, listing | In order, because they contend for the same directories |

use super::files::Files;
use super::fs::{self, Outcome};
use super::pool::{PoolId, Pools, Priority, lock};
use crate::io::{Op, OpCompletion, OpenMode, Token, Waker};
use std::collections::VecDeque;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};

/// An operation with everything that it needs.
struct Job {
    token: Token,
    op: Op,
    pool_id: PoolId,
    fd: RawFd,
    /// Keeps `fd` open. For [`Op::Close`], this is the driver's own reference.
    file: Option<Arc<OwnedFd>>,
    /// The file is [known](fs::syncs_writes) to flush as part of a write.
    syncs_writes: bool,
}

/// A disk operation that a thread has performed.
pub(in crate::io) struct Reply {
    pub(in crate::io) token: Token,
    pub(in crate::io) op: Op,
    pub(in crate::io) outcome: Outcome,
    pool_id: PoolId,
}

/// Returns results to a driver.
struct Mailbox {
    replies: Sender<Reply>,
    waker: Arc<dyn Waker>,
}

/// Jobs that run in order. `None` while no thread works on them.
type SerialQueue = Mutex<Option<VecDeque<Job>>>;

/// Submits disk operations to the pools, and collects their results.
pub(in crate::io) struct DiskClient {
    pools: Arc<Pools>,
    mailbox: Arc<Mailbox>,
    replies: Receiver<Reply>,
    /// By pool.
    serial_queues: Vec<Arc<SerialQueue>>,
    /// By pool: the writes to the page cache since the last [`DiskClient::dispatch`].
    cached_writes: Vec<Vec<Job>>,
    /// Jobs whose reply has not been taken yet.
    pending: usize,
}

impl DiskClient {
    /// Connects to the process's pools. `waker` is woken when results are ready.
    pub(in crate::io) fn start(waker: Arc<dyn Waker>) -> io::Result<DiskClient> {
        let (pools, (sender, replies)) = (Pools::current()?, channel());
        Ok(DiskClient {
            mailbox: Arc::new(Mailbox { replies: sender, waker }),
            replies,
            serial_queues: (0..pools.pool_count()).map(|_| Arc::default()).collect(),
            cached_writes: (0..pools.pool_count()).map(|_| Vec::new()).collect(),
            pending: 0,
            pools,
        })
    }

    /// Describes the pools for the start-up banner.
    pub(in crate::io) fn describe(&self) -> String {
        format!("up to {} threads per log directory", self.pools.limits.per_dir)
    }

    pub(in crate::io) fn workers_per_ring(&self) -> u32 {
        self.pools.limits.per_ring
    }

    /// Whether a write that an acknowledgement waits for would start at once.
    pub(in crate::io) fn has_free_thread(&self, pool_id: PoolId) -> bool {
        self.pools.has_free_thread(pool_id)
    }

    pub(in crate::io) fn serves_several_dirs(&self) -> bool {
        self.pools.limits.dirs.len() > 1
    }

    /// Queues a disk operation. [`DiskClient::dispatch`] must follow before the driver waits.
    pub(in crate::io) fn submit(&mut self, token: Token, op: Op, files: &mut Files) {
        let Some(id) = fs::file_of(&op) else { return self.run(token, op, -1) };
        let (pool_id, fd, is_direct) = (files.pool_id(id), files.fd(id), files.is_direct(id));
        let syncs_writes = matches!(op, Op::WriteSynced { .. }) && files.syncs_writes(id);
        let file = Some(if matches!(op, Op::Close { .. }) { files.take(id) } else { files.share(id) });
        let job = Job { token, op, pool_id, fd, file, syncs_writes };

        self.pending += 1;
        match job.op {
            Op::WriteV { .. } if !is_direct => self.cached_writes[pool_id.0].push(job),
            _ => self.send(job),
        }
    }

    /// Queues an operation on a path, or on the descriptor `fd` of a driver that keeps its files itself.
    pub(in crate::io) fn run(&mut self, token: Token, op: Op, fd: RawFd) {
        let pool_id = self.pools.pool_of(fs::path_of(&op).unwrap_or(Path::new("")));
        self.pending += 1;
        self.send(Job { token, op, pool_id, fd, file: None, syncs_writes: false });
    }

    fn send(&self, job: Job) {
        let (pool_id, mailbox) = (job.pool_id, Arc::clone(&self.mailbox));
        match job.op {
            Op::WriteSynced { .. } => self.pools.run(pool_id, Priority::Flush, move || mailbox.perform([job])),
            Op::Read { .. }
            | Op::WriteV { .. }
            | Op::SyncData { .. }
            | Op::SyncDir { .. }
            | Op::Allocate { .. }
            | Op::SetLen { .. } => self.pools.run(pool_id, Priority::Other, move || mailbox.perform([job])),
            _ => {
                let serial_queue = Arc::clone(&self.serial_queues[pool_id.0]);
                let mut jobs = lock(&serial_queue);
                let is_running = jobs.is_some();
                jobs.get_or_insert_default().push_back(job);
                drop(jobs);
                if !is_running {
                    self.pools.run(pool_id, Priority::Other, move || mailbox.perform_all(&serial_queue));
                }
            }
        }
    }

    /// Starts the writes to the page cache that were submitted since the last call.
    pub(in crate::io) fn dispatch(&mut self) {
        for (pool_id, jobs) in self.cached_writes.iter_mut().enumerate().filter(|(_, jobs)| !jobs.is_empty()) {
            let (jobs, mailbox) = (std::mem::take(jobs), Arc::clone(&self.mailbox));
            self.pools.run(PoolId(pool_id), Priority::Flush, move || mailbox.perform(jobs));
        }
    }

    /// The next operation that is done.
    pub(in crate::io) fn next(&mut self) -> Option<Reply> {
        if self.pending == 0 {
            return None;
        }
        self.replies.try_recv().ok().inspect(|_| self.pending -= 1)
    }

    /// Moves the operations that are done to `out`; `direct` turns false when a file fell back to buffered I/O.
    pub(in crate::io) fn reap(&mut self, files: &mut Files, direct: &mut bool, out: &mut Vec<OpCompletion>) {
        self.dispatch();
        while let Some(Reply { token, op, outcome, pool_id }) = self.next() {
            *direct &= !outcome.is_direct_io_rejected;
            let is_buffered = matches!(op, Op::Open { mode: OpenMode::Read | OpenMode::Write, .. });
            let result = match outcome.opened {
                Some(file) => outcome
                    .result
                    .map(|_| files.insert(file, pool_id, !is_buffered && !outcome.is_direct_io_rejected).0),
                None => outcome.result,
            };
            out.push(OpCompletion { token, result, op });
        }
    }
}

impl Drop for DiskClient {
    /// No write outlives the driver: the log directory's lock may be released next.
    fn drop(&mut self) {
        self.dispatch();
        // Without the driver's own sender, the channel closes when the last task has ended, even by a panic.
        self.mailbox = Arc::new(Mailbox { replies: channel().0, waker: Arc::clone(&self.mailbox.waker) });
        self.replies.iter().for_each(drop);
    }
}

impl Mailbox {
    /// Performs the jobs, and wakes the driver once.
    fn perform(&self, jobs: impl IntoIterator<Item = Job>) {
        for Job { token, mut op, pool_id, fd, file, syncs_writes } in jobs {
            debug_assert!(file.as_ref().is_none_or(|file| file.as_raw_fd() == fd));
            let outcome = match op {
                Op::Close { .. } => Outcome { result: Ok(0), opened: None, is_direct_io_rejected: false },
                _ if syncs_writes => fs::perform_direct_write(&op, fd),
                _ => fs::perform(&mut op, fd),
            };
            drop(file);
            // The driver receives until its last job has ended.
            let _ = self.replies.send(Reply { token, op, outcome, pool_id });
        }
        self.waker.wake();
    }

    fn perform_all(&self, serial_queue: &SerialQueue) {
        loop {
            let mut jobs = lock(serial_queue);
            let Some(job) = jobs.as_mut().and_then(VecDeque::pop_front) else { return *jobs = None };
            drop(jobs);
            self.perform([job]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    struct NoopWaker;

    impl Waker for NoopWaker {
        fn wake(&self) {}
    }

    #[test]
    fn operations_on_paths_run_in_order_and_end_before_the_driver_does() {
        let dir = tempfile::tempdir().unwrap();
        let (mut disk_client, mut path) = (DiskClient::start(Arc::new(NoopWaker)).unwrap(), dir.path().to_owned());
        for number in 0..100 {
            path.push("d");
            disk_client.submit(Token(number), Op::MakeDir { path: path.clone() }, &mut Files::new());
        }
        drop(disk_client);
        assert!(path.is_dir());
    }
}
