//! Writes a shard's checkpoint files, one at a time and in order.

use super::file_ops;
use crate::shard::{Io, Semaphore};
use std::cell::{Cell, RefCell};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// A checkpoint file to write durably.
#[derive(Clone)]
pub(crate) struct CheckpointJob {
    /// Serializes the shard's checkpoints, so that they reach the disk in the order in which they were taken.
    pub(crate) lock: Semaphore,
    pub(crate) log_dir: PathBuf,
    pub(crate) path: PathBuf,
    pub(crate) bytes: Vec<u8>,
}

impl CheckpointJob {
    pub(crate) async fn run(self, io: &Io) -> io::Result<()> {
        let _turn = self.lock.acquire().await;
        self.write(io).await
    }

    async fn write(self, io: &Io) -> io::Result<()> {
        file_ops::create_private_dirs(io, &self.log_dir).await?;
        file_ops::replace(io, &self.path, self.bytes).await
    }
}

/// A checkpoint that several tasks wait for. The first writes it, and the others find it done. It has an entry for each
/// log, so a copy for each of thousands of tasks would take gigabytes.
#[derive(Clone)]
pub(crate) struct SharedCheckpoint(Rc<Shared>);

struct Shared {
    turn: Semaphore,
    /// `None` once the checkpoint is being written.
    job: RefCell<Option<CheckpointJob>>,
    is_durable: Cell<bool>,
    /// The error code with which the write failed.
    os_error: Cell<Option<i32>>,
}

impl SharedCheckpoint {
    pub(crate) fn new(io: &Io, job: CheckpointJob) -> SharedCheckpoint {
        let turn = Semaphore::new(io, 1);
        SharedCheckpoint(Rc::new(Shared {
            turn,
            job: RefCell::new(Some(job)),
            is_durable: Cell::new(false),
            os_error: Cell::default(),
        }))
    }

    /// Replaces the contents with those of a newer `job`, or returns the job if the write has begun. No other
    /// checkpoint may have been taken between the two.
    pub(crate) fn update(&self, job: CheckpointJob) -> Result<(), CheckpointJob> {
        match &mut *self.0.job.borrow_mut() {
            Some(waiting) => *waiting = job,
            None => return Err(job),
        }
        Ok(())
    }

    /// Returns once the checkpoint is durable. If it cannot be written, every caller gets an error.
    pub(crate) async fn run(&self, io: &Io) -> io::Result<()> {
        let _turn = self.0.turn.acquire().await;
        let lock = self.0.job.borrow().as_ref().map(|job| job.lock.clone());
        if let Some(lock) = lock {
            let _file = lock.acquire().await;
            let Some(job) = self.0.job.take() else { unreachable!("only the task whose turn it is takes the job") };
            job.write(io).await.inspect_err(|error| self.0.os_error.set(error.raw_os_error()))?;
            self.0.is_durable.set(true);
        }
        match self.0.os_error.get() {
            _ if self.0.is_durable.get() => Ok(()),
            Some(code) => Err(io::Error::from_raw_os_error(code)),
            None => Err(io::Error::other("the checkpoint before it was not written")),
        }
    }
}
