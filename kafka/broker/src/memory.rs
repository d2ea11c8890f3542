//! The memory that clients can make a broker hold: its limits, and how it is counted.
//!
//! Each limit is a setting for the node. The shards divide it equally, except that they count members and offsets together, because
//! a group lives on one shard however large it is. Whatever holds memory owns a [`Charge`] on its shard's [`Pool`].
//!
//! A pool never refuses a charge: callers check for room before they admit a request, and state that is loaded from a log or
//! replicated is charged without a check. What each entry costs is an estimate in the `limits` of its table.

use crate::config::Values;
use crate::config::broker::HOST_DEFAULT_PREFIX;
use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Milliseconds between two warnings that a pool is full.
const WARNING_MS: u64 = 60_000;

/// A pool's reserve is its limit divided by this.
const RESERVE_DIVISOR: usize = 8;

/// A setting that limits memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum MemoryLimit {
    /// The members of all groups, with their subscriptions and assignments.
    Members,
    /// Groups and their committed offsets.
    Offsets,
    /// Transactional ids and the partitions of their transactions.
    Transactions,
    /// What partitions remember of idempotent and transactional producers.
    Producers,
    /// Fetch sessions, share sessions, and the share partitions that a broker leads.
    FetchSessions,
    /// Large responses that are being built, and large fetches that wait.
    Responses,
}

impl MemoryLimit {
    /// The name of the setting.
    pub fn key(self) -> &'static str {
        match self {
            MemoryLimit::Members => "group.members.bytes.max",
            MemoryLimit::Offsets => "group.offsets.bytes.max",
            MemoryLimit::Transactions => "transaction.state.bytes.max",
            MemoryLimit::Producers => "producer.state.bytes.max",
            MemoryLimit::FetchSessions => "fetch.sessions.bytes.max",
            MemoryLimit::Responses => "responses.bytes.max",
        }
    }

    /// What an operator can do when the limit is reached.
    pub(crate) fn remedy(self) -> String {
        let relief = match self {
            MemoryLimit::Members => "Stop unused consumers",
            MemoryLimit::Offsets => "Delete unused groups, lower offsets.retention.minutes",
            MemoryLimit::Transactions => "Reuse ids, keep them short, lower transactional.id.expiration.ms",
            MemoryLimit::Producers => "Reuse producers, lower producer.id.expiration.ms, delete old aborted records",
            MemoryLimit::FetchSessions | MemoryLimit::Responses => "Run fewer consumers",
        };
        format!("{relief}, or raise {} and restart the broker", self.key())
    }

    /// The entry of the static settings that gives this limit a default, which the host derives from its memory.
    pub fn host_default(self, bytes: u64) -> (String, String) {
        (format!("{HOST_DEFAULT_PREFIX}{}", self.key()), bytes.to_string())
    }

    /// The limit of the whole node in bytes, unless neither the operator nor the host has given one.
    pub(crate) fn of_node(self, statics: &Values) -> Option<usize> {
        let parsed = |key: &str| statics.get(key)?.trim().parse().ok();
        parsed(self.key()).or_else(|| parsed(&format!("{HOST_DEFAULT_PREFIX}{}", self.key())))
    }

    /// One shard's share, in bytes.
    pub(crate) fn of_shard(self, statics: &Values, shards: u16) -> usize {
        self.of_node(statics).map_or(Pool::UNLIMITED, |bytes| bytes / usize::from(shards.max(1)))
    }
}

/// One shard's usage of a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct MemoryUsage {
    /// Which limit.
    pub limit: MemoryLimit,
    /// An estimate.
    pub used_bytes: usize,
    /// The shard's share, or the node's limit if the shards count together.
    pub max_bytes: usize,
}

/// One shard's share of a [`MemoryLimit`], and how much of it is taken.
#[derive(Debug)]
pub(crate) struct Pool {
    used: Arc<AtomicUsize>,
    max: usize,
    warned_ms: Cell<Option<u64>>,
    refused_ms: Cell<Option<u64>>,
}

impl Default for Pool {
    fn default() -> Self {
        Pool::new(Pool::UNLIMITED)
    }
}

impl Pool {
    /// Leaves room for arithmetic.
    pub(crate) const UNLIMITED: usize = usize::MAX / 4;

    pub(crate) fn new(max: usize) -> Self {
        Pool {
            used: Arc::default(),
            max: max.min(Pool::UNLIMITED),
            warned_ms: Cell::new(None),
            refused_ms: Cell::new(None),
        }
    }

    /// Counts together with every pool that is given the same counter. Call it before the first charge.
    pub(crate) fn share(&mut self, used: &Arc<AtomicUsize>) {
        self.used = Arc::clone(used);
    }

    /// Changes the limit, and keeps the charges.
    pub(crate) fn resize(&mut self, max: usize) {
        self.max = max.min(Pool::UNLIMITED);
    }

    #[inline]
    pub(crate) fn used(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    #[inline]
    pub(crate) fn max(&self) -> usize {
        self.max
    }

    /// Whether `more` bytes fit within the limit. Zero bytes always fit.
    #[inline]
    pub(crate) fn has_room(&self, more: usize) -> bool {
        more == 0 || self.used() + more <= self.max
    }

    /// Whether `more` bytes fit within the hard limit, which is the limit of [`Pool::has_room`] plus a reserve. The
    /// reserve keeps admitted clients working while new ones are rejected.
    pub(crate) fn fits_with_reserve(&self, more: usize) -> bool {
        more == 0 || self.used() + more <= self.max + self.max / RESERVE_DIVISOR
    }

    pub(crate) fn charge(&self, bytes: usize) -> Charge {
        Charge::of(&self.used, bytes)
    }

    /// Logs the consequence of reaching the limit, at most once a minute.
    #[cold]
    pub(crate) fn warn(&self, now_ms: u64, limit: MemoryLimit, consequence: &str) {
        if self.should_warn(now_ms) {
            let (used, max) = (self.used(), self.max);
            tracing::warn!(used, max, "{consequence}: the memory of {} is used up. {}", limit.key(), limit.remedy());
        }
    }

    /// When a request last found no room.
    pub(crate) fn refused_ms(&self) -> Option<u64> {
        self.refused_ms.get()
    }

    /// Records that a request has found no room. Returns true at most once a minute.
    pub(crate) fn should_warn(&self, now_ms: u64) -> bool {
        self.refused_ms.set(Some(now_ms));
        let is_due = self.warned_ms.get().is_none_or(|warned| now_ms >= warned + WARNING_MS);
        if is_due {
            self.warned_ms.set(Some(now_ms));
        }
        is_due
    }
}

/// Bytes of a pool, which are released on drop. A clone is charged too. The default belongs to no pool.
#[derive(Debug, Default)]
pub(crate) struct Charge {
    used: Option<Arc<AtomicUsize>>,
    bytes: usize,
}

impl Charge {
    fn of(used: &Arc<AtomicUsize>, bytes: usize) -> Self {
        used.fetch_add(bytes, Ordering::Relaxed);
        Charge { used: Some(Arc::clone(used)), bytes }
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        if let Some(used) = self.used.as_ref().filter(|_| bytes != before) {
            // Atomic addition wraps, so this also subtracts.
            used.fetch_add(bytes.wrapping_sub(before), Ordering::Relaxed);
        }
    }
}

impl Clone for Charge {
    fn clone(&self) -> Self {
        match &self.used {
            Some(used) => Charge::of(used, self.bytes),
            None => Charge { used: None, bytes: self.bytes },
        }
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.resize(0);
    }
}

/// All charges are equal, so that they do not affect comparisons of the values that own them.
impl PartialEq for Charge {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for Charge {}
