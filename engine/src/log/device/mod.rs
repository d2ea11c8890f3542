//! The state that the shards of a process share because they share its disks: the journal, the budgets for write-back
//! and background I/O, and free space. Partition state is never here.
//!
//! ```text
//!   shard 0 ── DeviceHandle ──┐                   ┌─ journal       the records for the next block
//!   shard 1 ── DeviceHandle ──┼── Device ── lock ─┼─ write_backs   which shard may start a write-back
//!   shard 2 ── DeviceHandle ──┘                   └─ release       which shard still has to free preallocated space
//! ```
//! A device has no thread of its own. A shard takes the lock at most a few times per event loop iteration, never across
//! I/O, and does whatever is due on behalf of all shards. If that affects another shard, it wakes that shard through
//! its doorbell.

mod allowances;
mod cache_budget;
mod release;
mod write_backs;

pub(crate) use allowances::{KeyMemory, KeyMemoryTicket, Pacer};
pub use cache_budget::CacheBudget;

use crate::io::Waker;
use crate::log::config::LogLimits;
use crate::log::disk::descriptors::Descriptors;
use crate::log::disk::scheduler::DiskScheduler;
use crate::log::sharing::{ShardIndex, lock};
use crate::log::write::journal::Journal;
use crate::log::write::policy::FlushPolicy;
use release::SpaceRelease;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use write_backs::WriteBacks;

/// The disks of one process, for [`LogSet::sharing`](super::LogSet::sharing). Clones share their state.
///
/// The sets that share it have one journal per log directory. Their limits for the journal, compaction, scrubbing and
/// moves apply to all of them together.
#[derive(Clone)]
pub struct Devices(Arc<Shared>);

struct Shared {
    policy: FlushPolicy,
    shards: usize,
    /// The number in the journals' file names, which must differ from that of any other `Devices` in the same
    /// directories.
    number: u16,
    by_dir: Mutex<BTreeMap<PathBuf, Arc<Device>>>,
    key_memory: Arc<KeyMemory>,
    scrubbing: Arc<Pacer>,
    moving: Arc<Pacer>,
    /// Each [`PendingRename`] holds a clone.
    pending_renames: Arc<()>,
    descriptors: Arc<Descriptors>,
    cache_budget: Arc<CacheBudget>,
}

/// Exists while a partition directory is being renamed to free its name, until the rename is durable.
pub(crate) struct PendingRename {
    _count: Arc<()>,
}

impl Devices {
    /// The devices for all `shards` log sets of a process.
    pub fn new(shards: usize, policy: FlushPolicy) -> Devices {
        Devices::numbered(0, shards, policy)
    }

    /// The devices for a log set that shares nothing with other shards.
    pub(crate) fn private(shard: u16) -> Devices {
        Devices::numbered(shard, 1, FlushPolicy::default())
    }

    fn numbered(number: u16, shards: usize, policy: FlushPolicy) -> Devices {
        let (by_dir, key_memory, scrubbing, moving, pending_renames) = Default::default();
        Devices(Arc::new(Shared {
            policy,
            shards: shards.max(1),
            number,
            by_dir,
            key_memory,
            scrubbing,
            moving,
            pending_renames,
            descriptors: Arc::default(),
            cache_budget: Arc::default(),
        }))
    }

    /// The memory that the read caches of all shards may borrow.
    pub fn cache_budget(&self) -> &Arc<CacheBudget> {
        &self.0.cache_budget
    }

    pub(crate) fn policy(&self) -> FlushPolicy {
        self.0.policy
    }

    pub(crate) fn shards(&self) -> usize {
        self.0.shards
    }

    pub(crate) fn number(&self) -> u16 {
        self.0.number
    }

    pub(crate) fn key_memory(&self) -> Arc<KeyMemory> {
        Arc::clone(&self.0.key_memory)
    }

    pub(crate) fn scrubbing(&self) -> Arc<Pacer> {
        Arc::clone(&self.0.scrubbing)
    }

    pub(crate) fn moving(&self) -> Arc<Pacer> {
        Arc::clone(&self.0.moving)
    }

    pub(crate) fn descriptors(&self) -> &Arc<Descriptors> {
        &self.0.descriptors
    }

    pub(crate) fn begin_rename(&self) -> PendingRename {
        PendingRename { _count: Arc::clone(&self.0.pending_renames) }
    }

    /// Whether a rename is not durable yet, so that a crash could bring back a directory whose name appears to be free.
    pub(crate) fn has_pending_rename(&self) -> bool {
        Arc::strong_count(&self.0.pending_renames) > 1
    }

    /// Adds a shard to the device of the log directory `log_dir`.
    pub(crate) fn join(&self, log_dir: &Path, limits: &LogLimits, waker: Arc<dyn Waker>) -> DeviceHandle {
        let create = || {
            let journal = Journal::new(limits.journal(self.0.shards), limits.journal_flushes_min, self.0.policy);
            let (write_backs, release, doorbells) = Default::default();
            let state = Mutex::new(State { journal, write_backs, release, doorbells });
            let scheduler = DiskScheduler::new(self.0.policy.slow_write);
            Arc::new(Device { state, scheduler, overdue_bytes: AtomicU64::new(0) })
        };
        let device = Arc::clone(lock(&self.0.by_dir).entry(log_dir.to_owned()).or_insert_with(create));

        let doorbell = Arc::new(Doorbell { is_notified: AtomicBool::new(true), waker });
        let mut state = lock(&device.state);
        let shard = ShardIndex(state.doorbells.len());
        state.doorbells.push(Arc::clone(&doorbell));
        state.journal.join(shard);
        state.write_backs.join(shard);
        state.release.join(shard);
        drop(state);
        DeviceHandle { device, shard, doorbell }
    }
}

impl std::fmt::Debug for Devices {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Devices").field("shards", &self.0.shards).finish_non_exhaustive()
    }
}

/// The shared state of one log directory.
struct Device {
    state: Mutex<State>,
    scheduler: DiskScheduler,
    /// Bytes in the page cache whose flush is due, over all shards.
    overdue_bytes: AtomicU64,
}

/// The state under a device's lock. Each part is a pure state machine that lists the shards to notify of a change.
pub(crate) struct State {
    pub(crate) journal: Journal,
    pub(crate) write_backs: WriteBacks,
    pub(crate) release: SpaceRelease,
    /// Indexed by [`ShardIndex`].
    doorbells: Vec<Arc<Doorbell>>,
}

/// Notifies one shard of a change to the device.
struct Doorbell {
    /// Set after the state has changed, and cleared before it is read, so that no change is missed.
    is_notified: AtomicBool,
    waker: Arc<dyn Waker>,
}

/// One shard's access to a device.
pub(crate) struct DeviceHandle {
    device: Arc<Device>,
    shard: ShardIndex,
    doorbell: Arc<Doorbell>,
}

impl DeviceHandle {
    /// Runs `change` under the device's lock, and then wakes the shards that it concerns.
    pub(crate) fn with<T>(&self, change: impl FnOnce(&mut State, ShardIndex) -> T) -> T {
        let mut guard = lock(&self.device.state);
        let result = change(&mut guard, self.shard);

        let State { journal, write_backs, release, doorbells } = &mut *guard;
        let notified = journal.notified.drain(..).chain(write_backs.notified.drain(..));
        let mut to_wake = Vec::new();
        for shard in notified.chain(release.notified.drain(..)) {
            let doorbell = &doorbells[shard.0];
            if !doorbell.is_notified.swap(true, Ordering::AcqRel) && shard != self.shard {
                to_wake.push(Arc::clone(doorbell));
            }
        }
        // A wake-up is a system call, so it is made outside the lock.
        drop(guard);
        to_wake.iter().for_each(|doorbell| doorbell.waker.wake());
        result
    }

    pub(crate) fn is_notified(&self) -> bool {
        self.doorbell.is_notified.load(Ordering::Acquire)
    }

    /// Whether the state has changed for this shard since the last call.
    pub(crate) fn take_notification(&self) -> bool {
        self.is_notified() && self.doorbell.is_notified.swap(false, Ordering::AcqRel)
    }

    pub(crate) fn scheduler(&self) -> &DiskScheduler {
        &self.device.scheduler
    }

    pub(crate) fn overdue_bytes(&self) -> u64 {
        self.device.overdue_bytes.load(Ordering::Relaxed)
    }

    /// This shard's part of [`DeviceHandle::overdue_bytes`] has changed.
    pub(crate) fn change_overdue_bytes(&self, from: u64, to: u64) {
        self.device.overdue_bytes.fetch_add(to.wrapping_sub(from), Ordering::Relaxed);
    }
}

impl Drop for DeviceHandle {
    /// Other shards must not wait for one that has stopped, even by a panic.
    fn drop(&mut self) {
        self.with(|state, me| {
            state.journal.abandon(me);
            state.write_backs.leave(me);
            state.release.leave(me);
        });
    }
}
