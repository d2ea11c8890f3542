//! Holds back compaction and log start offsets, to keep the records that a region failover may need.
//!
//! A follower region periodically stores a *baseline*: offsets below which all transactions are known to be complete. A
//! failover can revoke any transaction above it. So compaction must not let such a transaction supersede older records,
//! and the log start offset must not pass the input records that such a transaction consumed. The primary region
//! likewise keeps such records until a *round*, a periodic check by its controller, has shown that its follower regions
//! have them.

use super::{Regions, ShardRegion};
use crate::io::Offset;
use crate::metadata::shadow::{SHADOW_TRANSACTIONS, SOURCE_YIELDS, is_shadow_name};
use crate::metadata::{INTERNAL_TOPICS, MetadataImage};
use crate::partition::PartitionKey;
use crate::partition::delete_records::is_repartition;
use crate::partition::replica::Partition;
use crate::store::Storage;
use protocol::region::SET_ASIDE_MS;

/// The number of baselines to wait for. The next one may have been sampled already, so only the one after it is sure to
/// cover the records that a replica has now.
const BASELINES_TO_COVER: u64 = 2;
/// The number of rounds to wait for. The next one may have begun already, so only the one after it is sure to cover the
/// records that a replica has now, and that round must have ended.
const ROUNDS_TO_COVER: u64 = 3;
/// A log start offset is held back for an hour at most, so that a stuck baseline cannot fill the disk.
const START_HELD_MS_MAX: u64 = 3_600_000;

/// What a shard knows of its region's baselines and rounds.
#[derive(Debug, Default)]
pub(super) struct Baselines {
    /// The number of baselines that a follower region has stored.
    stored: Option<u64>,
    /// The current round of a primary that has followers.
    round: Option<u64>,
    /// How often this shard has seen `stored` or `round` rise. If its metadata has lagged, it counts several as one.
    seen: u64,
    /// The value of `seen` at the last check for expired producers.
    seen_at_expiry: u64,
    /// A switchover is waiting for equal log start offsets.
    is_switching_over: bool,
}

impl ShardRegion {
    /// A failover reads the partitions that have transactional producers, so producers expire only while baselines advance.
    pub(in crate::partition) fn permits_producer_expiry(&mut self) -> bool {
        let Baselines { stored, seen, seen_at_expiry, .. } = &mut self.baselines;
        stored.is_none() || std::mem::replace(seen_at_expiry, *seen) < *seen
    }
}

/// Delays the advance of an offset until a baseline or a round covers it.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Holdback {
    released: Offset,
    /// An offset, and the value of [`Baselines::seen`] that releases it.
    waiting: Option<(Offset, u64)>,
    /// When that offset began to wait, in monotonic milliseconds.
    since_ms: u64,
}

impl Holdback {
    /// Returns how far towards `offset` it is safe to go now.
    fn advance(&mut self, offset: Offset, baselines: &Baselines, now_ms: u64) -> Offset {
        let (seen, steps) = (baselines.seen, baselines.round.map_or(BASELINES_TO_COVER, |_| ROUNDS_TO_COVER));
        if let Some((covered, _)) = self.waiting.take_if(|(_, due)| *due <= seen) {
            self.released = covered;
        }
        if self.waiting.is_none() && offset > self.released {
            (self.waiting, self.since_ms) = (Some((offset, seen + steps)), now_ms);
        }
        self.released.min(offset)
    }
}

impl<S: Storage> Regions<'_, S> {
    /// Takes the baselines and rounds from the metadata, and releases what they now cover.
    pub(crate) fn apply_baselines(&mut self, image: &MetadataImage) {
        let (old, stored) = (&self.state.baselines, image.baselines());
        let round = image.round().filter(|_| !image.region_role().follows());
        let is_switching_over =
            image.shadow(SHADOW_TRANSACTIONS).is_some_and(|it| it.overrides.contains_key(SOURCE_YIELDS));
        if (stored, round, is_switching_over) == (old.stored, old.round, old.is_switching_over) {
            return;
        }

        // An offset that was released while the region had another role may have been truncated since.
        if (stored.is_some(), round.is_some()) != (old.stored.is_some(), old.round.is_some()) {
            self.replicas.table.update_all(|partition| partition.region.reset_removal_limit());
        }
        let has_risen = [(old.stored, stored), (old.round, round)].iter().any(|(old, new)| old.is_some() && new > old);
        self.state.baselines =
            Baselines { stored, round, seen: old.seen + u64::from(has_risen), is_switching_over, ..*old };

        for (key, (leader_epoch, offset)) in std::mem::take(&mut self.state.held_deletions) {
            if !image.region_role().is_read_only() && self.replicas.led_partition(&key, leader_epoch.0).is_ok() {
                let Offset(released) = self.hold_back_deletion(key, offset);
                self.replicas.advance_log_start(key, released);
            }
        }

        if round.is_none() {
            let held = self.replicas.table.iter().filter(|(_, partition)| {
                partition.region.observer().is_some_and(|observer| observer.released_start < observer.source_start)
            });
            for key in held.map(|(key, _)| *key).collect::<Vec<_>>() {
                self.release_log_start(key);
            }
        }
    }

    /// Returns how far a DeleteRecords request for `offset` may go now. The rest follows with later rounds, unless the leader changes.
    pub(in crate::partition) fn hold_back_deletion(&mut self, key: PartitionKey, offset: Offset) -> Offset {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return offset };
        let baselines = &self.state.baselines;
        if baselines.round.is_none() || !is_repartition(&partition.name) || !partition.producers.has_transactions() {
            return offset;
        }

        let released = partition.region.removal_limit.advance(offset, baselines, self.replicas.now_ms);
        if released < offset {
            let held = self.state.held_deletions.entry(key).or_default();
            *held = (partition.metadata.leader_epoch(), offset).max(*held);
        }
        released
    }

    /// Moves an observer's log start offset towards its source's, as far as a baseline covers it.
    pub(super) fn release_log_start(&mut self, key: PartitionKey) {
        let Some(partition) = self.replicas.table.get_mut(&key).filter(|it| it.is_serving()) else { return };
        let Some(observer) = partition.region.observer_mut().filter(|it| !it.is_frozen) else { return };
        let baselines = &self.state.baselines;

        observer.released_start = observer.source_start;
        if baselines.stored.is_some()
            && !baselines.is_switching_over
            && observer.source_start > partition.offsets.log_start()
            && partition.producers.has_transactions()
        {
            let covered = observer.start_holdback.advance(observer.source_start, baselines, self.replicas.now_ms);
            if self.replicas.now_ms < observer.start_holdback.since_ms + START_HELD_MS_MAX {
                observer.released_start = covered;
            }
        }

        partition.advance_observer_log_start(self.replicas.store);
        if partition.metadata.is_replicated() {
            self.replicas.wake_followers(key);
        }
    }
}

impl<C> Partition<C> {
    /// The offset below which records may be compacted.
    pub(in crate::partition) fn compactable_end(&mut self, region: &ShardRegion, now_ms: u64) -> Offset {
        let end = self.final_end(region, now_ms);
        if !self.metadata.has_followed_region()
            || self.region.is_read_only()
            || marks::injected_bug!("region: compact what a failover may revoke")
        {
            return end;
        }

        // Compaction removes aborted records, so the operator gets time to save those that a failover or a restore has revoked.
        let Some(first) = self.producers.first_revoked().map(Offset) else { return end };
        let (_, since_ms) = self.region.revoked.filter(|(known, _)| *known == first).unwrap_or((first, now_ms));
        self.region.revoked = Some((first, since_ms));
        let held_ms = SET_ASIDE_MS.min(self.rules.delete_retention_ms.unsigned_abs());
        if now_ms < since_ms + held_ms { end.min(first) } else { end }
    }

    /// The offset below which records may be uploaded. An extent's list of aborted transactions cannot change.
    pub(in crate::partition) fn uploadable_end(&mut self, region: &ShardRegion, now_ms: u64) -> Offset {
        // A former primary has yet to learn of a failover that has happened: its tail, and the revocations that follow it.
        // Baselines cover those only once the shadow topics exist, and do not wait for a divergent tail forever.
        let awaits_source = self.region.observer().is_some_and(|observer| {
            let is_behind = observer.source_end > Some(self.offsets.log_end());
            !observer.matches_source
                || (is_behind && region.baselines.stored.is_none() && self.producers.has_transactions())
        });
        if awaits_source { Offset(0) } else { self.final_end(region, now_ms) }
    }

    /// The offset below which no failover or restore revokes a transaction. It is at most the last stable offset.
    fn final_end(&mut self, region: &ShardRegion, now_ms: u64) -> Offset {
        // A restore appends its revocations last, so nothing is final until it ends.
        if self.region.is_restoring() {
            return Offset(0);
        }

        let (baselines, mut end) = (&region.baselines, self.last_stable_offset());
        if baselines.round.is_some()
            && (INTERNAL_TOPICS.contains(&&*self.name) || self.producers.has_transactions())
            && !marks::injected_bug!("region: compact what the follower lacks")
        {
            end = self.region.removal_limit.advance(end, baselines, now_ms);
        }

        if self.metadata.has_followed_region()
            && self.region.is_read_only()
            && baselines.stored.is_some()
            && (is_shadow_name(&self.name) || self.producers.has_transactions())
            && !marks::injected_bug!("region: compact what a failover may revoke")
        {
            self.region.removal_limit.advance(end, baselines, now_ms)
        } else {
            end
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_is_released_by_the_second_baseline_after_it() {
        let mut holdback = Holdback::default();
        for (offset, seen, released) in [(10, 0, 0), (20, 1, 0), (30, 2, 10), (40, 3, 10), (40, 4, 30), (40, 6, 40)] {
            let baselines = Baselines { seen, ..Baselines::default() };
            assert_eq!(holdback.advance(Offset(offset), &baselines, 0), Offset(released), "{offset} at {seen}");
        }
    }
}
