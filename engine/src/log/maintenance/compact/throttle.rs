//! Paces a compaction pass or a repair: it yields the disk and the CPU to clients, observes a rate limit, and ends at a
//! shutdown.

use super::pass::CleanError;
use crate::log::device::KeyMemoryTicket;
use crate::log::disk::scheduler::{Background, DiskScheduler};
use crate::log::limits::{CLEAN_SLICE_BYTES, CLEAN_SLICE_US, CLEAN_WAIT_MS};
use crate::shard::{Io, Permit, Semaphore};
use crate::time::Mono;
use std::cell::Cell;
use std::rc::Rc;

/// The throttle of one pass.
pub(crate) struct Throttle {
    semaphore: Semaphore,
    scheduler: DiskScheduler,
    /// The rate limit, which may change at any time.
    bytes_per_s: Rc<Cell<u64>>,
    is_closing: Rc<Cell<bool>>,
    /// Set when the log needs its files for something else.
    stop: Rc<Cell<bool>>,
    /// The time of the last read or write, and its bytes times the number of passes that share the rate.
    last_io: (Mono, usize),
    /// When the task last yielded to the shard's other work, and the bytes that it has processed since.
    time_slice: (Mono, usize),
    /// A compaction's share of the cleaner's memory, and thereby of its rate.
    ticket: Option<KeyMemoryTicket>,
}

impl Throttle {
    pub(crate) fn new(
        io: &Io,
        semaphore: Semaphore,
        scheduler: DiskScheduler,
        bytes_per_s: Rc<Cell<u64>>,
        is_closing: Rc<Cell<bool>>,
        stop: Rc<Cell<bool>>,
    ) -> Throttle {
        let now = io.now();
        Throttle {
            semaphore,
            scheduler,
            bytes_per_s,
            is_closing,
            stop,
            last_io: (now, 0),
            time_slice: (now, 0),
            ticket: None,
        }
    }

    /// Waits until the passes of other shards leave enough of the dedupe buffer, and holds that share from then on.
    pub(crate) async fn wait_for_memory(&mut self, io: &Io, ticket: KeyMemoryTicket) -> Result<(), CleanError> {
        while !ticket.is_admitted() {
            self.check_stopped()?;
            io.sleep_until(io.now().plus_millis(CLEAN_WAIT_MS)).await;
        }
        self.ticket = Some(ticket);
        Ok(())
    }

    /// Waits until a read or write may start. Returns a permit to hold during it, and how many of `bytes` it should
    /// transfer.
    pub(crate) async fn acquire(
        &mut self,
        io: &Io,
        bytes_min: usize,
        bytes: usize,
    ) -> Result<(Permit, usize), CleanError> {
        while let Some(next) = self.next_io_at().filter(|&next| next > io.now() && !self.is_stopped()) {
            io.sleep_until(next.min(io.now().plus_millis(CLEAN_WAIT_MS))).await;
        }
        let bytes = self.scheduler.admit(io, Background::Maintenance, bytes).await.max(bytes_min);
        self.last_io = (io.now(), bytes * self.ticket.as_ref().map_or(1, KeyMemoryTicket::passes));
        self.check_stopped()?;
        Ok((self.semaphore.acquire().await, bytes))
    }

    /// When the rate allows the next read or write. `None` if it allows one at once.
    fn next_io_at(&self) -> Option<Mono> {
        let (at, bytes) = self.last_io;
        let cost_ns = (bytes as u64).saturating_mul(1_000_000_000) / self.bytes_per_s.get().max(1);
        (cost_ns > 0).then(|| Mono(at.0.saturating_add(cost_ns)))
    }

    /// Starts a new time slice. Call it after a wait, during which the shard's other work has run.
    pub(super) fn reset_time_slice(&mut self, io: &Io) {
        self.time_slice = (io.now(), 0);
    }

    /// Call it after processing `bytes`. Once the time slice is used up, it yields to the shard's other work.
    pub(crate) async fn yield_if_due(&mut self, io: &Io, bytes: usize) -> Result<(), CleanError> {
        self.time_slice.1 += bytes;
        let (began, bytes) = self.time_slice;
        if bytes < CLEAN_SLICE_BYTES && io.now().0 < began.0 + CLEAN_SLICE_US * 1_000 {
            return Ok(());
        }
        io.yield_now().await;
        self.reset_time_slice(io);
        self.check_stopped()
    }

    fn is_stopped(&self) -> bool {
        self.is_closing.get() || self.stop.get()
    }

    pub(super) fn check_stopped(&self) -> Result<(), CleanError> {
        if self.is_stopped() { Err(CleanError::Stopped) } else { Ok(()) }
    }
}
