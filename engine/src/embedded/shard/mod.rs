//! A shard thread: its requests, its handle and its event loop. What each request does is in `partitions`, `reads` and `removal`.

mod burst;
mod checksum;
mod partitions;
mod reads;
mod removal;
mod state;

use super::budget::{Budget, Permit};
use super::builder::Access;
use super::control::ControlHandle;
use super::limits::REQUESTS_PER_TURN;
use super::recovery::LogSpec;
use super::reply::{self, Pending, Reply};
use super::{Builder, Error, Finding, Result, Retention, Wait, threads};
use crate::internal::Devices;
use crate::io::overlay::{Overlay, OverlayDriver};
use crate::io::posix::PosixDriver;
use crate::io::uring::{Ring, UringDriver};
use crate::io::{Driver, Waker};
use crate::log::{LogId, LogSet, ShardDir, ShutdownError};
use crate::shard::Io;
use checksum::{ChecksumSlot, Encoded};
use partitions::Partitions;
use std::fs::File;
use std::ops::Range;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread::JoinHandle;

pub(super) enum Request {
    Open {
        spec: Box<LogSpec>,
        reply: Reply<(LogId, Vec<Finding>)>,
    },
    /// The reply says whether the log is gone for good. Otherwise the next open may find it on disk or in the journal.
    Delete {
        log: LogId,
        reply: Reply<bool>,
    },
    Truncate {
        log: LogId,
        offset: u64,
        reply: Reply<()>,
    },
    SetRetention {
        logs: Vec<LogId>,
        retention: Retention,
        reply: Reply<()>,
    },
    Append {
        log: LogId,
        batch: Batch,
        reply: Reply<Range<u64>>,
    },
    Offsets {
        log: LogId,
        reply: Reply<Range<u64>>,
    },
    Size {
        log: LogId,
        reply: Reply<u64>,
    },
    /// Whole durable batches, from the one that contains `offset`. An empty reply means: fetch again.
    Fetch {
        log: LogId,
        offset: u64,
        extent: Extent,
        reply: Reply<Vec<u8>>,
    },
    /// The first offset with this timestamp or a later one, or else the durable end. `None` means: ask again.
    FindTime {
        log: LogId,
        timestamp_ms: i64,
        reply: Reply<Option<u64>>,
    },
}

/// How much a fetch returns.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Extent {
    OneBatch,
    /// Such a fetch waits at the log's end.
    ManyBatches,
}

/// An encoded record batch that has no offsets yet.
pub(super) struct Batch {
    pub(super) encoded: Encoded,
    pub(super) records: i32,
    pub(super) timestamp_ms: i64,
    pub(super) expected_offset: Option<u64>,
    pub(super) permit: Permit,
}

enum Message {
    Request(Request),
    Stop,
}

/// How any thread reaches a shard.
pub(super) struct ShardHandle {
    /// Bounds the appends in the inbox and in the logs.
    pub(super) budget: Arc<Budget>,
    pub(super) checksum: Arc<ChecksumSlot>,
    access: Access,
    inbox: Sender<Message>,
    waker: Arc<dyn Waker>,
}

impl ShardHandle {
    pub(super) fn check_writable(&self) -> Result<()> {
        if self.access == Access::ReadOnly { Err(Error::OpenedReadOnly) } else { Ok(()) }
    }

    pub(super) fn send<T>(&self, request: impl FnOnce(Reply<T>) -> Request) -> Result<Pending<T>> {
        let (reply, pending) = reply::channel();
        self.post(Message::Request(request(reply)))?;
        Ok(pending)
    }

    fn post(&self, message: Message) -> Result<()> {
        self.inbox.send(message).map_err(|_| Error::Closed)?;
        self.waker.wake();
        Ok(())
    }
}

pub(super) struct ShardSetup {
    pub(super) index: u16,
    pub(super) dir: ShardDir,
    pub(super) devices: Devices,
    pub(super) disk: Disk,
    pub(super) options: Builder,
    pub(super) control: ControlHandle,
}

/// How a shard reaches the disk.
pub(super) enum Disk {
    /// `running` stays locked until the kernel has finished the ring's last write.
    Uring {
        ring: Box<Ring>,
        running: Arc<File>,
    },
    Posix,
    ReadOnly(Overlay),
}

pub(super) struct ShardThread {
    pub(super) handle: Arc<ShardHandle>,
    thread: JoinHandle<Result<()>>,
}

impl ShardThread {
    /// Returns once the shard has its driver.
    pub(super) fn spawn(setup: ShardSetup) -> Result<ShardThread> {
        let path = setup.dir.path.clone();
        let (reply, started) = reply::channel();
        let thread =
            threads::spawn(&setup.index.to_string(), || run(setup, reply)).map_err(|error| Error::io(&path, error))?;
        match started.wait() {
            Ok(handle) => Ok(ShardThread { handle: Arc::new(handle), thread }),
            // The thread's result has the cause.
            Err(closed) => Err(thread.join().ok().and_then(Result::err).unwrap_or(closed)),
        }
    }

    /// Has the shard complete the appends sent so far, and close its logs.
    pub(super) fn stop(&self) {
        self.handle.budget.close();
        // `join` reports a shard that is gone already.
        let _ = self.handle.post(Message::Stop);
    }

    pub(super) fn join(self) -> Result<()> {
        self.thread.join().unwrap_or(Err(Error::Closed))
    }
}

fn run(setup: ShardSetup, started: Reply<ShardHandle>) -> Result<()> {
    let ShardSetup { index, dir, devices, disk, options, control } = setup;
    let failed = |error| Error::io(&dir.path, error);
    let driver: Box<dyn Driver> = match disk {
        Disk::Uring { ring, running } => {
            let mut driver = UringDriver::from_ring(*ring)
                .map_err(|refused| Error::UringUnavailable { reason: refused.to_string() })?;
            driver.hold(&[running]).map_err(failed)?;
            Box::new(driver)
        }
        Disk::Posix => Box::new(PosixDriver::new().map_err(failed)?),
        Disk::ReadOnly(overlay) => Box::new(OverlayDriver::new(overlay).map_err(failed)?),
    };

    let (sender, inbox) = mpsc::channel();
    let checksum = Arc::default();
    started.send(Ok(ShardHandle {
        budget: Budget::new(options.write_buffer_bytes),
        checksum: Arc::clone(&checksum),
        access: options.access,
        inbox: sender,
        waker: driver.waker(),
    }));

    let io = Io::new(driver);
    let _tasks = AbandonTasks(&io);
    let logs = LogSet::sharing(&devices, io.clone(), options.log_limits(devices.shards()), index, vec![dir.clone()]);
    let mut partitions = Partitions::new(io.clone(), logs, checksum, control);
    serve(&io, &mut partitions, inbox);
    partitions.close().map_err(|error| match error {
        ShutdownError::Io(error) => failed(error),
        other => failed(std::io::Error::other(other)),
    })
}

/// Runs until the shard is told to stop and has finished what it accepted before.
fn serve(io: &Io, partitions: &mut Partitions, inbox: Receiver<Message>) {
    let mut inbox = Some(inbox);
    let mut completions = Vec::new();
    loop {
        io.turn(&mut completions);
        for done in completions.drain(..) {
            partitions.handle_completion(done);
        }

        let mut handled = 0;
        while handled < REQUESTS_PER_TURN
            && let Some(message) = inbox.as_ref().map(Receiver::try_recv)
        {
            match message {
                Ok(Message::Request(request)) => {
                    partitions.handle_request(request);
                    handled += 1;
                }
                Ok(Message::Stop) => inbox = None,
                // Sleeping would cost the caller a wake-up per append. Yielding lets it run if it shares this core.
                Err(_) if partitions.expects_appends() => std::thread::yield_now(),
                Err(_) => break,
            }
        }
        partitions.poll();

        if inbox.is_none() && partitions.is_settled() {
            return;
        }
        if handled < REQUESTS_PER_TURN {
            io.park(partitions.next_deadline());
        }
    }
}

/// Tasks hold the driver and callers' replies, so they must go even if the shard panics.
struct AbandonTasks<'a>(&'a Io);

impl Drop for AbandonTasks<'_> {
    fn drop(&mut self) {
        self.0.abandon_tasks();
    }
}
