//! One entry of the block cache: a block that is queued, being downloaded or cached, and the rules for its eviction.

use super::block::{CachedBlock, Taken};
use tiering::request::BLOCK_BYTES;

/// After this time without a fetch, a block's reader is presumed gone.
pub(super) const IDLE_MS: u64 = 5_000;

/// After this time without a fetch, a block is dropped even if nothing needs its memory.
pub(super) const EXPIRY_MS: u64 = 30_000;

/// How long a reader may keep a partly read block while other readers wait for memory.
pub(super) const TURN_MS: u64 = 1_000;

/// The minimum size that a non-empty block counts against the capacity, which limits the number of entries.
const CHARGE_BYTES_MIN: usize = 32 << 10;

#[derive(Debug)]
pub(super) struct Slot<C> {
    /// Its position in the queue. It rises with each new slot, but a repeated miss gets that of its first attempt.
    pub(super) id: u64,
    /// The end of its offsets. While its block is unknown, a slot covers only the offset that was requested.
    pub(super) end: i64,
    /// `None` while its block is unknown.
    pub(super) size_bytes: Option<usize>,
    pub(super) content: Content<C>,
    pub(super) usage: Usage,
    /// How many blocks are read ahead for a reader of this one.
    pub(super) window: usize,
    pub(super) used_ms: u64,
    /// How many downloads of it have failed.
    pub(super) failure_count: u32,
    pub(super) wait: Wait,
}

/// Whether fetches wait for a slot's download. They share one period, so a hanging download delays a consumer only once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    NotBegun,
    /// In monotonic milliseconds.
    Until(u64),
    /// The time is over, or a download has failed.
    Ended,
}

#[derive(Debug)]
pub(super) enum Content<C> {
    Queued { due_ms: u64, has_unreported_failure: bool },
    Downloading,
    Ready(CachedBlock<C>),
}

/// Where a block is relative to its reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Usage {
    /// It is read ahead.
    Ahead,
    /// The reader has consumed the block before it.
    Next,
    /// A fetch has found nothing, because the block was not there.
    Awaited,
    Reading {
        since_ms: u64,
    },
    /// Its last batch has been fetched.
    Consumed,
}

/// Why a block may be evicted, in order of preference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Eviction {
    Consumed,
    Idle,
    /// Its reader has had its turn. Only an awaited block may replace it.
    TurnEnded,
}

impl<C> Slot<C> {
    pub(super) fn block(&self) -> Option<&CachedBlock<C>> {
        if let Content::Ready(block) = &self.content { Some(block) } else { None }
    }

    pub(super) fn expected_bytes(&self) -> usize {
        self.size_bytes.unwrap_or(BLOCK_BYTES)
    }

    pub(super) fn is_idle(&self, now_ms: u64) -> bool {
        now_ms >= self.used_ms + IDLE_MS
    }

    /// Whether a reader's position is in this block.
    pub(super) fn has_reader(&self, now_ms: u64) -> bool {
        !matches!(self.usage, Usage::Ahead | Usage::Consumed) && !self.is_idle(now_ms)
    }

    /// When fetches stop waiting for it, if they do wait.
    pub(super) fn wait_end_ms(&self) -> Option<u64> {
        if let Wait::Until(end_ms) = self.wait { Some(end_ms) } else { None }
    }

    /// Whether dropping it now would leave a reader without the block that it has asked for, through no fault of the bucket.
    pub(super) fn is_unserved(&self) -> bool {
        self.usage == Usage::Awaited && self.failure_count == 0
    }

    pub(super) fn has_expired(&self, now_ms: u64) -> bool {
        match self.content {
            Content::Queued { .. } => self.is_idle(now_ms) && self.wait_end_ms().is_none(),
            Content::Downloading => false,
            Content::Ready(_) => now_ms >= self.used_ms + EXPIRY_MS,
        }
    }

    /// `None` if the block must stay. A block without batches (a gap) always stays, because its reader needs the next
    /// block at the same time.
    pub(super) fn eviction(&self, now_ms: u64) -> Option<Eviction> {
        match self.usage {
            _ if self.block().is_none() || self.expected_bytes() == 0 => None,
            Usage::Consumed => Some(Eviction::Consumed),
            _ if self.is_idle(now_ms) => Some(Eviction::Idle),
            Usage::Reading { since_ms } if now_ms >= since_ms + TURN_MS => Some(Eviction::TurnEnded),
            Usage::Ahead | Usage::Next | Usage::Awaited | Usage::Reading { .. } => None,
        }
    }

    pub(super) fn record_fetch(&mut self, taken: Taken, now_ms: u64) {
        match (taken, self.usage) {
            // Fetches that take nothing must not keep a block in memory.
            (Taken::Nothing, _) => return self.record_approach(),
            (Taken::Part, Usage::Reading { .. }) => {}
            (Taken::Part, _) => self.usage = Usage::Reading { since_ms: now_ms },
            (Taken::Rest, _) => self.usage = Usage::Consumed,
        }
        self.used_ms = now_ms;
    }

    /// A reader's next fetch will begin in this block.
    pub(super) fn record_approach(&mut self) {
        if self.usage == Usage::Ahead {
            self.usage = Usage::Next;
        }
    }
}

/// What a block of `size_bytes` counts against the cache's capacity. A gap is free.
pub(super) fn charge(size_bytes: usize) -> usize {
    if size_bytes == 0 { 0 } else { size_bytes.max(CHARGE_BYTES_MIN) }
}
