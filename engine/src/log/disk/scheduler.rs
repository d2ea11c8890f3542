//! Makes background I/O in a log directory yield to group commits, the writes and flushes that acknowledgements wait
//! for.
//!
//! A device cannot take back a request, so a group commit waits for whatever was submitted before it. While there are
//! group commits, background work therefore goes in small slices, and pauses for a group commit in flight. Two rules
//! keep it from starving: a pause is bounded, and every flushed byte earns it credit, so that followers and compaction
//! keep up with a saturating producer.
//!
//! All shards share the scheduler of a log directory, so their pauses follow each other instead of overlapping.
//! Since it sees every group commit, it also keeps the disk's [`Headroom`].

use super::headroom::{Headroom, Sample, SyncedWrite};
use crate::log::limits::BLOCK_BYTES;
use crate::log::sharing::lock;
use crate::shard::Io;
use crate::time::Mono;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

/// After this long without a group commit, background work has the disk to itself.
const IDLE_AFTER: Duration = Duration::from_millis(100);

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_millis(10);

/// The longest wait behind the pauses of other tasks. It also bounds how long a hung write can delay a read.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// Credit per flushed byte: compaction reads each byte twice and writes it once.
const CREDIT_PER_BYTE: usize = 3;

/// Bounds the burst of a task that starts after a long time without background work.
const CREDIT_BYTES_MAX: usize = 2 << 20;

/// A slice grows with the group commit latency: on an IOPS-bound disk, small slices would only use up more operations.
const SLICE_BYTES_PER_US: usize = 128;

/// Kinds of background work, each with its own credit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Background {
    /// Reads for consumers and followers that lag behind the tail cache.
    CatchUp,
    /// Compaction, scrubbing, repair, moves between log directories, and zeroing a journal.
    Maintenance,
}

impl Background {
    fn slice_bytes_min(self) -> usize {
        match self {
            Background::CatchUp => 512 << 10,
            Background::Maintenance => 256 << 10,
        }
    }
}

/// The scheduler of one log directory. Clones share their state.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskScheduler(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    /// [`Headroom::write_latency`] in nanoseconds, or 0. Every plan reads it, which must not take the lock.
    headroom_ns: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    /// `None` if the scheduler serves only background work.
    headroom: Option<Headroom>,
    flushes_in_flight: usize,
    /// The end of the last group commit, plus [`IDLE_AFTER`].
    idle_at: Mono,
    /// The moving average of the group commits' latency.
    flush_latency: Duration,
    /// Indexed by [`Background`].
    credit_bytes: [usize; 2],
    /// When the last pause ends, indexed by [`Background`].
    paused_until: [Mono; 2],
}

/// A group commit in flight.
#[derive(Debug)]
#[must_use = "background work yields until the flush is ended"]
pub(crate) struct InFlight {
    scheduler: DiskScheduler,
    began: Mono,
    kind: Option<SyncedWrite>,
    is_uncontended: bool,
}

impl DiskScheduler {
    /// A disk whose writes take at least `slow_write` may have [`Headroom`].
    pub(crate) fn new(slow_write: Duration) -> DiskScheduler {
        let state = State { headroom: Some(Headroom::new(slow_write)), ..State::default() };
        DiskScheduler(Arc::new(Shared { state: Mutex::new(state), ..Shared::default() }))
    }

    /// `kind` is `None` for a write and an fsync that are separate operations.
    pub(crate) fn begin_group_commit(&self, now: Mono, kind: Option<SyncedWrite>, has_write_backs: bool) -> InFlight {
        let mut state = lock(&self.0.state);
        let is_uncontended = state.flushes_in_flight == 0 && !has_write_backs;
        state.flushes_in_flight += 1;
        InFlight { scheduler: self.clone(), began: now, kind, is_uncontended }
    }

    /// The latency of one write, if the disk has [`Headroom`].
    pub(crate) fn headroom(&self) -> Option<Duration> {
        Some(Duration::from_nanos(self.0.headroom_ns.load(Ordering::Relaxed))).filter(|latency| !latency.is_zero())
    }

    /// The moving average of the group commits' latency.
    pub(crate) fn flush_latency(&self) -> Duration {
        lock(&self.0.state).flush_latency
    }

    /// Waits until one background operation may start, and returns how many of `wanted_bytes` it should read or write:
    /// either all of them, or a multiple of the block size.
    pub(crate) async fn admit(&self, io: &Io, kind: Background, wanted_bytes: usize) -> usize {
        let turn = lock(&self.0.state).next_turn(io.now(), kind, wanted_bytes);
        if let Some(turn) = turn {
            io.sleep_until(turn).await;
        }
        lock(&self.0.state).take_slice(io.now(), kind, wanted_bytes)
    }
}

impl InFlight {
    /// The group commit has written `bytes`. Returns its latency.
    pub(crate) fn end(self, now: Mono, bytes: usize) -> Duration {
        let (mut state, latency) = (lock(&self.scheduler.0.state), now.since(self.began));
        assert!(state.flushes_in_flight > 0, "a flush ends once");
        state.flushes_in_flight -= 1;
        state.idle_at = now + IDLE_AFTER;
        state.flush_latency = (state.flush_latency * 7 + latency) / 8;
        state.credit_bytes = state.credit_bytes.map(|credit| (credit + bytes * CREDIT_PER_BYTE).min(CREDIT_BYTES_MAX));

        if let (Some(headroom), Some(kind), 1..) = (&mut state.headroom, self.kind, bytes) {
            headroom.observe(now, Sample { kind, bytes, latency, is_uncontended: self.is_uncontended });
            let write_ns = headroom.write_latency().map_or(0, |latency| latency.as_nanos() as u64);
            self.scheduler.0.headroom_ns.store(write_ns, Ordering::Relaxed);
        }
        latency
    }
}

impl State {
    /// When an operation may start, if not at once.
    fn next_turn(&mut self, now: Mono, kind: Background, wanted_bytes: usize) -> Option<Mono> {
        let pause = Some(self.pause(kind, wanted_bytes)).filter(|pause| !pause.is_zero())?;
        let paused_until = &mut self.paused_until[kind as usize];
        *paused_until = (now.max(*paused_until) + pause).min(now + WAIT_MAX);
        Some(*paused_until)
    }

    fn pause(&self, kind: Background, wanted_bytes: usize) -> Duration {
        let yields =
            self.flushes_in_flight > 0 && self.credit_bytes[kind as usize] < wanted_bytes.min(CREDIT_BYTES_MAX);
        // A group commit in flight is half done on average. A small operation delays it less, so its pause is shorter.
        let share = wanted_bytes.min(kind.slice_bytes_min()) as f64 / kind.slice_bytes_min() as f64;
        if yields { (self.flush_latency / 2).min(PAUSE_MAX).mul_f64(share) } else { Duration::ZERO }
    }

    fn take_slice(&mut self, now: Mono, kind: Background, wanted_bytes: usize) -> usize {
        if self.flushes_in_flight == 0 && now >= self.idle_at {
            return wanted_bytes;
        }
        let by_latency = (self.flush_latency.as_micros() as usize).saturating_mul(SLICE_BYTES_PER_US);
        let credit = &mut self.credit_bytes[kind as usize];
        let allowed = kind.slice_bytes_min().max(by_latency).max(*credit);
        let slice = wanted_bytes.min(allowed - allowed % BLOCK_BYTES as usize);
        *credit = credit.saturating_sub(slice);
        slice
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1 << 20;

    /// The pause in microseconds and the slice that maintenance gets between back-to-back group commits.
    fn between_flushes(flush_us: u64, flush_bytes: usize, wanted_bytes: usize) -> (u128, usize) {
        let (scheduler, mut now, mut last) = (DiskScheduler::default(), Mono(0), (0, 0));
        for _ in 0..200 {
            let group_commit = scheduler.begin_group_commit(now, None, false);
            let mut state = lock(&scheduler.0.state);
            let pause = state.pause(Background::Maintenance, wanted_bytes);
            last = (pause.as_nanos().div_ceil(1000), state.take_slice(now, Background::Maintenance, wanted_bytes));
            drop(state);
            now = now + Duration::from_micros(flush_us);
            group_commit.end(now, flush_bytes);
        }
        last
    }

    #[test]
    fn background_work_yields_without_starving() {
        assert_eq!(between_flushes(400, 16 << 10, MIB), (200, MIB / 4), "small flushes go first");
        assert_eq!(between_flushes(400, MIB, MIB), (0, MIB), "large flushes earn credit");
        assert_eq!(between_flushes(500_000, 4096, 32 * MIB), (10_000, 32 * MIB), "a slow disk gets large slices");
    }

    #[test]
    fn the_pauses_of_several_shards_follow_each_other() {
        let mut state = State { flushes_in_flight: 1, flush_latency: Duration::from_millis(2), ..State::default() };
        let turns = [0; 3].map(|_| state.next_turn(Mono(0), Background::Maintenance, MIB));
        assert_eq!(turns, [1, 2, 3].map(|ms| Some(Mono(0).plus_millis(ms))));
    }

    #[test]
    fn an_idle_disk_is_not_throttled() {
        let scheduler = DiskScheduler::default();
        scheduler.begin_group_commit(Mono(0), None, false).end(Mono(1000), 0);
        let mut state = lock(&scheduler.0.state);
        assert_eq!(state.pause(Background::CatchUp, MIB), Duration::ZERO);
        assert_eq!(state.take_slice(Mono(1000), Background::CatchUp, MIB), MIB / 2);
        assert_eq!(state.take_slice(Mono(1000) + IDLE_AFTER, Background::CatchUp, MIB), MIB);
    }
}
