//! Keeps the records that a region failover may need. It can revoke any transaction above the baseline, so compaction must not let such
//! a transaction supersede older records, and the log start must not pass input that it consumed. A primary in turn must not
//! remove such records before its followers have them.

use crate::metadata::region::generation_of;
use crate::metadata::shadow::{SHADOW_TRANSACTIONS, SOURCE_YIELDS, is_shadow_name};
use crate::metadata::{INTERNAL_TOPICS, MetadataImage};
use crate::partition::replica::Partition;
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::region::SET_ASIDE_MS;

/// The next baseline may have been sampled already. The one after it covers all that a replica has now.
const BASELINES_TO_COVER: u64 = 2;
/// The controller may have begun the next round already. The one after it covers all that a replica has now, and must be over.
const ROUNDS_TO_COVER: u64 = 3;
/// A log start is held back for an hour at most, so that a stuck baseline cannot fill the disk.
const START_HELD_MS_MAX: u64 = 3_600_000;

/// What a shard knows of its region's baselines.
#[derive(Debug, Default)]
pub(in crate::partition) struct Baselines {
    stored: Option<u64>,
    /// What takes their place in a primary.
    round: Option<u64>,
    /// Rises of `stored` or `round`. A shard whose metadata has lagged counts several baselines as one.
    seen: u64,
    seen_at_expiry: u64,
    /// A switchover waits for equal log starts.
    source_yields: bool,
}

impl Baselines {
    /// A failover reads the partitions that have transactional producers, so producers expire only while baselines advance.
    pub(in crate::partition) fn permits_expiry(&mut self) -> bool {
        self.stored.is_none() || std::mem::replace(&mut self.seen_at_expiry, self.seen) < self.seen
    }
}

/// Delays a rising offset until a baseline covers it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Holdback {
    released: i64,
    /// An offset, and the [`Baselines::seen`] that releases it.
    waiting: Option<(i64, u64)>,
    since_ms: u64,
}

impl Holdback {
    /// How far towards `offset` it is safe to go.
    fn advance(&mut self, offset: i64, baselines: &Baselines, now_ms: u64) -> i64 {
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

impl<S: Storage> Partitions<S> {
    pub(crate) fn apply_baselines(&mut self, image: &MetadataImage) {
        let (old, stored) = (&self.baselines, image.baselines());
        let source_yields =
            image.shadow(SHADOW_TRANSACTIONS).is_some_and(|it| it.overrides.contains_key(SOURCE_YIELDS));
        let round = image.round().filter(|_| !image.region_role().follows());
        if (stored, round, source_yields) == (old.stored, old.round, old.source_yields) {
            return;
        }
        // What was released in another role may have been truncated since.
        if (stored.is_some(), round.is_some()) != (old.stored.is_some(), old.round.is_some()) {
            self.by_key.update_all(|partition| partition.compaction_holdback = Holdback::default());
        }
        let has_risen = [(old.stored, stored), (old.round, round)].iter().any(|(old, new)| old.is_some() && new > old);
        self.baselines = Baselines { stored, round, seen: old.seen + u64::from(has_risen), source_yields, ..*old };
        for (key, (epoch, offset)) in std::mem::take(&mut self.held_deletions) {
            let is_writable = !image.region_role().is_read_only();
            if is_writable && self.led(&key, epoch).is_ok() {
                let to = self.deletable_end(key, offset);
                self.advance_log_start(key, to);
            }
        }
        if round.is_some() {
            return;
        }

        let held =
            self.by_key.iter().filter(|(_, it)| it.observer.as_deref().is_some_and(|it| it.safe_start < it.peer_start));
        for key in held.map(|(key, _)| *key).collect::<Vec<_>>() {
            self.release_start(key);
        }
    }

    /// How far a DeleteRecords request for `offset` goes now. The rest follows with later rounds, unless the leader changes.
    pub(in crate::partition) fn deletable_end(&mut self, key: PartitionKey, offset: i64) -> i64 {
        let Some(partition) = self.by_key.get_mut(&key) else { return offset };
        let mut to = offset;
        if self.baselines.round.is_some() && is_repartition(&partition.name) && partition.producers.has_transactions() {
            to = partition.compaction_holdback.advance(to, &self.baselines, self.now_ms);
            if to < offset {
                let held = self.held_deletions.entry(key).or_default();
                *held = (partition.leader_epoch, offset).max(*held);
            }
        }
        to
    }

    /// Moves an observer's log start towards the primary's.
    pub(in crate::partition) fn release_start(&mut self, key: PartitionKey) {
        let Some(partition) = self.by_key.get_mut(&key).filter(|it| it.is_serving()) else { return };
        let Some(observer) = partition.observer.as_mut().filter(|it| !it.is_frozen) else { return };
        observer.safe_start = observer.peer_start;
        if let Baselines { stored: Some(_), source_yields: false, .. } = self.baselines
            && observer.peer_start > partition.offsets.start
            && partition.producers.has_transactions()
        {
            let covered = observer.start_holdback.advance(observer.peer_start, &self.baselines, self.now_ms);
            if self.now_ms < observer.start_holdback.since_ms + START_HELD_MS_MAX {
                observer.safe_start = covered;
            }
        }
        partition.follow_start(&mut self.store);
        if partition.is_replicated {
            self.unsent.insert(key);
        }
    }
}

impl<C> Partition<C> {
    /// Exclusive end of what may be compacted.
    pub(in crate::partition) fn compactable_end(&mut self, baselines: &Baselines, now_ms: u64) -> i64 {
        let mut stable = self.last_stable_offset();
        if baselines.round.is_some()
            && (INTERNAL_TOPICS.contains(&&*self.name) || self.producers.has_transactions())
            && !marks::planted!("region: compact what the follower lacks")
        {
            stable = self.compaction_holdback.advance(stable, baselines, now_ms);
        }

        if generation_of(self.leader_epoch) == 0 || marks::planted!("region: compact what a failover may revoke") {
            stable
        } else if !self.is_read_only {
            // Compaction removes aborted records, so the operator gets time to save those that the failover set aside.
            let Some(first) = self.producers.first_revoked() else { return stable };
            let (_, since_ms) = self.set_aside.filter(|(known, _)| *known == first).unwrap_or((first, now_ms));
            self.set_aside = Some((first, since_ms));
            let held_ms = SET_ASIDE_MS.min(self.rules.delete_retention_ms.unsigned_abs());
            if now_ms < since_ms + held_ms { stable.min(first) } else { stable }
        } else if baselines.stored.is_some() && (is_shadow_name(&self.name) || self.producers.has_transactions()) {
            self.compaction_holdback.advance(stable, baselines, now_ms)
        } else {
            stable
        }
    }
}

/// Kafka Streams deletes the records of these topics as soon as it has consumed them. Foreign-key joins have names of their own.
fn is_repartition(topic: &str) -> bool {
    let is_join =
        ["-subscription-registration-", "-subscription-response-"].map(|it| topic.to_lowercase().contains(it));
    topic.ends_with("-repartition") || (topic.ends_with("-topic") && is_join.contains(&true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_topics_that_streams_purges_are_held() {
        let held =
            ["a-repartition", "a-j-subscription-response-topic", "a-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-06-topic"];
        assert!(held.into_iter().all(is_repartition));
        assert!(!["orders", "a-topic", "a-changelog"].into_iter().any(is_repartition));
    }

    #[test]
    fn an_offset_is_released_by_the_second_baseline_after_it() {
        let mut holdback = Holdback::default();
        for (offset, seen, released) in [(10, 0, 0), (20, 1, 0), (30, 2, 10), (40, 3, 10), (40, 4, 30), (40, 6, 40)] {
            assert_eq!(
                holdback.advance(offset, &Baselines { seen, ..Baselines::default() }, 0),
                released,
                "{offset} at {seen}"
            );
        }
    }
}
