//! One driver's client of the [thread pools](super::pool): it submits the disk operations that would block a shard, and
//! collects their results.
//!
//! | Operation | Runs |
//! |---|---|
//! | Reads, direct writes, flushes, allocation | Concurrently, because each waits for the device |
//! | Writes to the page cache | Batched into one task per turn, because waking a thread costs more than a write |
//! | Opening, closing, renaming, listing | In order, because they contend for the same directories |

use super::files::Files;
use super::fs::{self, Outcome};
use super::pool::{PoolId, Pools, Priority, lock};
use crate::io::{FileId, Op, OpCompletion, OpenMode, Token, Waker};
use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::path::Path;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};

/// A disk operation, with the pool and the file descriptor that it uses.
struct Job {
    token: Token,
    op: Op,
    pool_id: PoolId,
    fd: RawFd,
    /// Keeps `fd` open. For [`Op::Close`], this is the driver's own reference.
    file: Option<Arc<OwnedFd>>,
    method: Method,
}

/// The system calls that perform a job's operation.
#[derive(Clone, Copy)]
enum Method {
    Plain,
    /// A synchronous write to a file that [supports RWF_DSYNC](fs::supports_dsync), so it needs no fdatasync.
    DsyncWrite,
    /// A flush of the file's whole file system, which may be this driver's first there.
    SharedSync {
        is_first: bool,
    },
}

/// A disk operation that a thread has performed.
pub(in crate::io) struct CompletedJob {
    pub(in crate::io) token: Token,
    pub(in crate::io) op: Op,
    pub(in crate::io) outcome: Outcome,
    pool_id: PoolId,
}

/// The threads' handle on a driver: it runs jobs, sends their results to the driver, and wakes it.
struct CompletionSender {
    completed: Sender<CompletedJob>,
    waker: Arc<dyn Waker>,
}

/// Jobs that run in order. It is `None` while no task is draining the queue.
type SerialQueue = Mutex<Option<VecDeque<Job>>>;

/// Submits disk operations to the pools, and collects their results.
pub(in crate::io) struct DiskClient {
    pools: Arc<Pools>,
    completion_sender: Arc<CompletionSender>,
    completed: Receiver<CompletedJob>,
    /// The serial queues, indexed by pool.
    serial_queues: Vec<Arc<SerialQueue>>,
    /// The writes to the page cache since the last [`DiskClient::dispatch`], indexed by pool.
    buffered_writes: Vec<Vec<Job>>,
    /// The file systems that have had a shared flush.
    flush_domains: BTreeSet<u64>,
    /// Jobs whose result has not been taken yet.
    pending: usize,
}

impl DiskClient {
    /// Connects to the process's pools. `waker` is woken when results are ready.
    pub(in crate::io) fn start(waker: Arc<dyn Waker>) -> io::Result<DiskClient> {
        let (pools, (sender, completed)) = (Pools::current()?, channel());
        Ok(DiskClient {
            completion_sender: Arc::new(CompletionSender { completed: sender, waker }),
            completed,
            serial_queues: (0..pools.pool_count()).map(|_| Arc::default()).collect(),
            buffered_writes: (0..pools.pool_count()).map(|_| Vec::new()).collect(),
            flush_domains: BTreeSet::new(),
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

    /// Whether a task of [`Priority::Urgent`], such as a synchronous write, would start at once.
    pub(in crate::io) fn has_free_thread(&self, pool_id: PoolId) -> bool {
        self.pools.has_free_thread(pool_id)
    }

    pub(in crate::io) fn serves_several_dirs(&self) -> bool {
        self.pools.limits.dirs.len() > 1
    }

    /// Queues a disk operation. [`DiskClient::dispatch`] must follow before the driver waits.
    pub(in crate::io) fn submit(&mut self, token: Token, op: Op, files: &mut Files) {
        let Some(id) = fs::file_of(&op) else { return self.submit_raw(token, op, -1) };
        let (pool_id, fd, is_direct) = (files.pool_id(id), files.fd(id), files.is_direct(id));
        let supports_dsync = matches!(op, Op::WriteSynced { .. }) && files.supports_dsync(id);
        let (method, is_journal) =
            (if supports_dsync { Method::DsyncWrite } else { Method::Plain }, files.is_overwritten(id));
        let file = Some(if matches!(op, Op::Close { .. }) { files.take(id) } else { files.share(id) });
        let job = Job { token, op, pool_id, fd, file, method };

        self.pending += 1;
        match job.op {
            Op::WriteV { .. } if !is_direct => self.buffered_writes[pool_id.0].push(job),
            Op::WriteSynced { .. } if is_journal => self.run(Priority::Shared, job),
            _ => self.schedule(job),
        }
    }

    /// As [`Driver::submit_shared_sync`](crate::io::Driver::submit_shared_sync).
    pub(in crate::io) fn submit_shared_sync(&mut self, token: Token, ids: &[FileId], files: &Files) -> bool {
        let Some((&id, others)) = ids.split_first() else { return false };
        // A partition directory can be a link to another file system.
        let Some(domain) = files.flush_domain(id) else { return false };
        if others.iter().any(|other| files.flush_domain(*other) != Some(domain)) {
            return false;
        }
        let method = Method::SharedSync { is_first: self.flush_domains.insert(domain) };

        let (op, pool_id, fd, file) =
            (Op::SyncData { file: id }, files.pool_id(id), files.fd(id), Some(files.share(id)));
        self.pending += 1;
        self.run(Priority::Shared, Job { token, op, pool_id, fd, file, method });
        true
    }

    /// Queues an operation on a path, or on the descriptor `fd` of a driver that keeps its files itself.
    pub(in crate::io) fn submit_raw(&mut self, token: Token, op: Op, fd: RawFd) {
        let pool_id = self.pools.pool_of(fs::path_of(&op).unwrap_or(Path::new("")));
        self.pending += 1;
        self.schedule(Job { token, op, pool_id, fd, file: None, method: Method::Plain });
    }

    fn schedule(&self, job: Job) {
        match job.op {
            Op::WriteSynced { .. } => self.run(Priority::Urgent, job),
            Op::Read { .. }
            | Op::WriteV { .. }
            | Op::SyncData { .. }
            | Op::SyncDir { .. }
            | Op::Allocate { .. }
            | Op::SetLen { .. } => self.run(Priority::Other, job),
            _ => {
                let (pool_id, completion_sender) = (job.pool_id, Arc::clone(&self.completion_sender));
                let serial_queue = Arc::clone(&self.serial_queues[pool_id.0]);
                let mut jobs = lock(&serial_queue);
                let is_running = jobs.is_some();
                jobs.get_or_insert_default().push_back(job);
                drop(jobs);
                if !is_running {
                    self.pools.run(pool_id, Priority::Other, move || completion_sender.perform_all(&serial_queue));
                }
            }
        }
    }

    fn run(&self, priority: Priority, job: Job) {
        let completion_sender = Arc::clone(&self.completion_sender);
        self.pools.run(job.pool_id, priority, move || completion_sender.perform([job]));
    }

    /// Starts the writes to the page cache that were submitted since the last call.
    pub(in crate::io) fn dispatch(&mut self) {
        for (pool_id, jobs) in self.buffered_writes.iter_mut().enumerate().filter(|(_, jobs)| !jobs.is_empty()) {
            let (jobs, completion_sender) = (std::mem::take(jobs), Arc::clone(&self.completion_sender));
            self.pools.run(PoolId(pool_id), Priority::Urgent, move || completion_sender.perform(jobs));
        }
    }

    /// The next operation that is done.
    pub(in crate::io) fn next(&mut self) -> Option<CompletedJob> {
        if self.pending == 0 {
            return None;
        }
        self.completed.try_recv().ok().inspect(|_| self.pending -= 1)
    }

    /// Moves the operations that are done to `out`; `direct` turns false when a file fell back to buffered I/O.
    pub(in crate::io) fn reap(&mut self, files: &mut Files, direct: &mut bool, out: &mut Vec<OpCompletion>) {
        self.dispatch();
        while let Some(CompletedJob { token, op, outcome, pool_id }) = self.next() {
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
    /// Waits for all jobs. No write may outlive the driver, because the log directory's lock may be released next.
    fn drop(&mut self) {
        self.dispatch();
        // Without the driver's own sender, the channel closes when the last task has ended, even by a panic.
        self.completion_sender =
            Arc::new(CompletionSender { completed: channel().0, waker: Arc::clone(&self.completion_sender.waker) });
        self.completed.iter().for_each(drop);
    }
}

impl CompletionSender {
    /// Performs the jobs on the calling pool thread, and wakes the driver once.
    fn perform(&self, jobs: impl IntoIterator<Item = Job>) {
        for Job { token, mut op, pool_id, fd, file, method } in jobs {
            debug_assert!(file.as_ref().is_none_or(|file| file.as_raw_fd() == fd));
            let outcome = match method {
                _ if matches!(op, Op::Close { .. }) => {
                    Outcome { result: Ok(0), opened: None, is_direct_io_rejected: false }
                }
                Method::DsyncWrite => fs::perform_dsync_write(&op, fd),
                Method::SharedSync { is_first } => fs::perform_shared_sync(fd, is_first),
                Method::Plain => fs::perform(&mut op, fd),
            };
            drop(file);
            // The send cannot fail, because the driver keeps the receiver until its last job has ended.
            let _ = self.completed.send(CompletedJob { token, op, outcome, pool_id });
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
