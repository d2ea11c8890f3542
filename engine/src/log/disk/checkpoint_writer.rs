//! Writes a shard's checkpoint files, one at a time and in order.

use super::file_ops;
use crate::shard::{Class, Io};
use std::cell::{Cell, RefCell};
use std::io;
use std::path::PathBuf;
use std::rc::Rc;

/// A checkpoint to be made durable: whose turn it is, and what to write where.
#[derive(Clone)]
pub(crate) struct CheckpointJob {
    pub(crate) lock: Class,
    pub(crate) data: PathBuf,
    pub(crate) path: PathBuf,
    pub(crate) bytes: Vec<u8>,
}

impl CheckpointJob {
    pub(crate) async fn run(self, io: &Io) -> io::Result<()> {
        let _turn = self.lock.acquire().await;
        self.write(io).await
    }

    async fn write(self, io: &Io) -> io::Result<()> {
        file_ops::create_private_dirs(io, &self.data).await?;
        file_ops::replace(io, &self.path, self.bytes).await
    }
}

/// A checkpoint that several tasks wait for: the first one writes it, and the others find it done. It holds an entry for each log,
/// so one for each of thousands of tasks would be gigabytes.
#[derive(Clone)]
pub(crate) struct SharedCheckpoint(Rc<Shared>);

struct Shared {
    turn: Class,
    /// Absent once it is being written.
    job: RefCell<Option<CheckpointJob>>,
    is_durable: Cell<bool>,
    /// The system's reason why it was not written.
    refused: Cell<Option<i32>>,
}

impl SharedCheckpoint {
    pub(crate) fn new(io: &Io, job: CheckpointJob) -> SharedCheckpoint {
        let turn = Class::new(io, 1);
        SharedCheckpoint(Rc::new(Shared {
            turn,
            job: RefCell::new(Some(job)),
            is_durable: Cell::new(false),
            refused: Cell::default(),
        }))
    }

    /// Replaces its contents with those of a newer `job`, or returns that if it is too late. No other checkpoint may lie between them.
    pub(crate) fn update(&self, job: CheckpointJob) -> Result<(), CheckpointJob> {
        match &mut *self.0.job.borrow_mut() {
            Some(waiting) => *waiting = job,
            None => return Err(job),
        }
        Ok(())
    }

    /// Returns once it is durable; fails for everybody when it cannot be written.
    pub(crate) async fn run(&self, io: &Io) -> io::Result<()> {
        let _turn = self.0.turn.acquire().await;
        let lock = self.0.job.borrow().as_ref().map(|job| job.lock.clone());
        if let Some(lock) = lock {
            let _file = lock.acquire().await;
            let Some(job) = self.0.job.take() else { unreachable!("only the task whose turn it is takes the job") };
            job.write(io).await.inspect_err(|error| self.0.refused.set(error.raw_os_error()))?;
            self.0.is_durable.set(true);
        }
        match self.0.refused.get() {
            _ if self.0.is_durable.get() => Ok(()),
            Some(code) => Err(io::Error::from_raw_os_error(code)),
            None => Err(io::Error::other("the checkpoint before it was not written")),
        }
    }
}
