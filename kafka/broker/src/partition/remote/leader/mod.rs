//! What the leader of a tiered partition does: it uploads sealed segments, applies total retention, and trims the
//! manifest. It is the counterpart of the copy and expiration tasks of Kafka's `RemoteLogManager`.
//!
//! | Module | Job |
//! |---|---|
//! | `view`, `upload`, `retention`, `backup` | The pure decisions |
//! | `machine`, `session`, `extent` | The state of one leader, of its writes to the manifest, and of one extent |
//! | `backlog` | Whether a partition's uploads keep up |
//! | `scheduler` | The shard's timers, memory budget, copy quota and backoff |
//! | `deletions` | DeleteRecords requests that wait for the backup |
//! | `reupload` | Replacing what the audit has found missing or corrupt |
//! | `drive`, `results` | Carrying the decisions out, and passing results back |
//!
//! Events and results only wake a leader; it decides in the next tick. All other changes of its partition, such as a
//! rising last stable offset, reach it through [`Subscriber::TieringLeaders`]. So a produce does no work for it, and an
//! idle partition has no timer until something expires.

mod backlog;
mod backup;
mod deletions;
mod drive;
mod extent;
mod machine;
mod results;
mod retention;
mod reupload;
mod scheduler;
mod session;
mod upload;
mod view;

pub(in crate::partition) use backup::extent_age_ms;
pub(crate) use results::LeaderCall;
pub(in crate::partition) use session::SessionId;

use super::{BucketLink, Tiering};
use crate::io::{LeaderEpoch, Now};
use crate::memory::Charge;
use crate::metadata::MetadataImage;
use crate::partition::PartitionKey;
use crate::partition::table::{PartitionTable, Subscriber};
use crate::quota::Kind;
use crate::store::Storage;
use backlog::Backlog;
use deletions::HeldDeletion;
use machine::TieringLeader;
use scheduler::Scheduler;
use std::collections::BTreeMap;

/// How often a leader looks at a partition that changes, or that waits for its followers, in milliseconds.
const RECHECK_MS: u64 = 500;
/// The same while a request or a stop waits for the backup.
const URGENT_RECHECK_MS: u64 = 100;

/// The limit on the timers, and on the queued partitions, that one tick handles. Client requests are served between
/// ticks.
const LEADERS_PER_TICK_MAX: usize = 64;

/// The leaders of one shard's tiered partitions.
///
/// They are not stored in the partition table, where each step of an upload would count as a change of the partition.
#[derive(Debug, Default)]
pub(in crate::partition) struct TieringLeaders {
    by_key: BTreeMap<PartitionKey, LeaderEntry>,
    scheduler: Scheduler,
    last_session: u64,
    /// When the changed partitions are woken next, in monotonic milliseconds.
    next_recheck_ms: u64,
    /// The sum over `by_key`.
    sizes: TierSizes,
    /// The partitions whose next segment has transactions that may yet be revoked, and since when, in monotonic milliseconds.
    held_since_ms: BTreeMap<PartitionKey, u64>,
    /// They outlive a [`Term`], as their requests do.
    held_deletions: BTreeMap<PartitionKey, Vec<HeldDeletion>>,
}

#[derive(Debug)]
struct LeaderEntry {
    term: Term,
    leader: TieringLeader,
    sizes: TierSizes,
    /// Present while a sealed segment is due for upload.
    backlog: Option<Backlog>,
}

/// A leader starts over when this changes, and ignores the results of its earlier requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Term {
    leader_epoch: LeaderEpoch,
    is_enabled: bool,
    /// The replica is serving as leader, and its log is complete and intact enough for upload and retention decisions.
    is_usable: bool,
}

/// See [`RemoteStats`](super::RemoteStats).
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TierSizes {
    pub(super) remote_bytes: u64,
    pub(super) set_aside_bytes: u64,
    pub(super) pending_bytes: u64,
}

impl TierSizes {
    fn combine(self, other: TierSizes, operation: fn(u64, u64) -> u64) -> TierSizes {
        TierSizes {
            remote_bytes: operation(self.remote_bytes, other.remote_bytes),
            set_aside_bytes: operation(self.set_aside_bytes, other.set_aside_bytes),
            pending_bytes: operation(self.pending_bytes, other.pending_bytes),
        }
    }
}

impl TieringLeaders {
    /// When [`Tiering::drive_leaders`] is due, in monotonic milliseconds.
    #[inline]
    pub(super) fn next_deadline<C>(&self, bucket: &BucketLink, table: &PartitionTable<C>) -> u64 {
        if bucket.replicas.is_empty() && self.held_deletions.is_empty() {
            return u64::MAX;
        }
        let has_changes = !table.changed(Subscriber::TieringLeaders).is_empty() || !self.held_deletions.is_empty();
        let recheck_ms = if has_changes { self.next_recheck_ms } else { u64::MAX };
        self.scheduler.next_deadline(bucket.limits.upload_bytes).min(recheck_ms)
    }

    pub(super) fn sizes(&self) -> TierSizes {
        self.sizes
    }

    /// A write of the stream has succeeded. With a backup, the next write of a leader may be hours away.
    pub(in crate::partition) fn end_outage(&mut self) {
        self.scheduler.end_outage();
    }

    /// Counts memory against the budget for uploads, without waiting for it.
    pub(in crate::partition) fn charge_memory(&self, size_bytes: usize) -> Charge {
        self.scheduler.charge_memory(size_bytes)
    }

    /// Discards a partition's leader. The results of its requests are then ignored.
    pub(super) fn forget(&mut self, key: PartitionKey) {
        self.remove(key);
        self.held_since_ms.remove(&key);
    }

    /// As [`TieringLeaders::forget`], and a new leader decides in the next tick.
    pub(super) fn restart(&mut self, key: PartitionKey, now_ms: u64) {
        self.forget(key);
        self.scheduler.wake_at(key, now_ms);
    }

    /// The partition whose uploads have been held back the longest, and since when.
    pub(super) fn longest_hold(&self) -> Option<(PartitionKey, u64)> {
        self.held_since_ms.iter().map(|(key, since_ms)| (*key, *since_ms)).min_by_key(|(_, since_ms)| *since_ms)
    }

    /// The leader that has been fenced the longest, and since when.
    pub(super) fn longest_fenced(&self) -> Option<(PartitionKey, u64)> {
        let fenced = self.by_key.iter().filter_map(|(key, led)| Some((*key, led.leader.fenced_since_ms()?)));
        fenced.min_by_key(|(_, since_ms)| *since_ms)
    }

    /// The partition whose uploads have not kept up for the longest, and since when.
    pub(super) fn longest_backlog(&self, now_ms: u64) -> Option<(PartitionKey, u64)> {
        let growing = self.by_key.iter().filter_map(|(key, led)| Some((*key, led.backlog?.growing_since_ms(now_ms)?)));
        growing.min_by_key(|(_, since_ms)| *since_ms)
    }

    /// Whether the partition's leader is fenced, or has found its manifest corrupt.
    pub(in crate::partition) fn has_unusable_manifest(&self, key: PartitionKey) -> bool {
        self.by_key.get(&key).is_some_and(|led| led.leader.has_unusable_manifest())
    }

    fn update_hold(&mut self, key: PartitionKey, is_held: bool, now_ms: u64) {
        if is_held {
            self.held_since_ms.entry(key).or_insert(now_ms);
        } else {
            self.held_since_ms.remove(&key);
        }
    }

    /// The sizes come from manifests, so their sum may wrap.
    fn insert(&mut self, key: PartitionKey, led: LeaderEntry) {
        self.sizes = self.sizes.combine(led.sizes, u64::wrapping_add);
        assert!(self.by_key.insert(key, led).is_none(), "a leader is removed while it is driven");
    }

    fn remove(&mut self, key: PartitionKey) -> Option<LeaderEntry> {
        self.scheduler.cancel_timer(key);
        let led = self.by_key.remove(&key)?;
        self.sizes = self.sizes.combine(led.sizes, u64::wrapping_sub);
        Some(led)
    }
}

impl<S: Storage> Tiering<'_, S> {
    /// Schedules a tiered partition's uploads and remote retention for the next tick, which also creates or removes its `TieringLeader`.
    pub(super) fn wake_leader(&mut self, key: PartitionKey) {
        if self.bucket.replicas.contains_key(&key) {
            self.state.leaders.scheduler.wake_at(key, self.replicas.now_ms);
        }
    }

    /// Discards the state of a partition's uploads and remote retention, because its log was truncated or has failed.
    pub(super) fn reset_leader(&mut self, key: PartitionKey) {
        self.state.leaders.forget(key);
        // A former leader truncates only uncommitted records, and each of its reads checks that.
        if self.backup.deposed(key).is_none() {
            self.backup.retire(key, self.replicas.now_ms);
        }
        self.wake_leader(key);
    }

    /// Makes the stream write at once if the image has a new request for a restore point.
    pub(super) fn apply_point_request(&mut self, image: &MetadataImage) {
        if self.backup.apply_point_request(image.pending_point_request(), self.replicas.now_ms) {
            self.state.leaders.next_recheck_ms = 0;
        }
    }

    /// The node is stopping, so the stream writes at once. It may be called again.
    pub(crate) fn end_backup(&mut self) {
        if self.bucket.settings.backup_id.is_some() {
            self.backup.begin_ending();
            self.state.leaders.next_recheck_ms = 0;
        }
    }

    /// Applies the copy quota of the shard's current settings.
    pub(super) fn apply_copy_quota(&mut self, image: &MetadataImage) {
        let (rate, meters) = (self.bucket.settings.copy_bytes_per_s, &image.settings().security.meters);
        let quota = (rate < u64::MAX)
            .then(|| meters.allowance((Kind::RemoteCopy, None, None), rate as f64, self.replicas.now_ms));
        self.state.leaders.scheduler.set_quota(quota);
    }

    /// Drives the leaders whose timers are due, and then those whose turn it is.
    pub(super) fn drive_leaders(&mut self, now: Now) {
        if now.mono_ms < self.state.leaders.next_deadline(self.bucket, self.replicas.table) {
            return;
        }
        if now.mono_ms >= self.state.leaders.next_recheck_ms {
            let pause_ms = if self.backup.is_urgent(now.mono_ms) { URGENT_RECHECK_MS } else { RECHECK_MS };
            self.state.leaders.next_recheck_ms = now.mono_ms + pause_ms;
            self.release_deletions();
            while let Some(key) = self.replicas.table.pop_changed(Subscriber::TieringLeaders) {
                self.wake_leader(key);
            }
        }

        for key in Vec::from_iter(self.state.leaders.scheduler.due(now.mono_ms).take(LEADERS_PER_TICK_MAX)) {
            self.drive_leader(now, key, None);
        }
        for _ in 0..LEADERS_PER_TICK_MAX {
            let next = self.state.leaders.scheduler.poll_turn(now.mono_ms, self.bucket.limits.upload_bytes);
            let Some((key, turn)) = next else { break };
            self.drive_leader(now, key, Some(turn));
        }
    }
}

#[cfg(test)]
mod tests;
