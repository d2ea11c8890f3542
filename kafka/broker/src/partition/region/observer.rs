//! Observers. In a follower region, a partition's leader fetches the committed records of the same partition in the other region, its
//! *source*, as a follower fetches from its leader. Its own followers then fetch from it.
//!
//! An observer does not truncate a divergent tail without the operator's consent, because those records may be the last copy.

use super::holdback::Holdback;
use super::{Regions, ShardRegion};
use crate::io::{LeaderEpoch, Offset};
use crate::log_dirs::Observed;
use crate::metadata::region::{first_epoch, generation_of};
use crate::partition::PartitionKey;
use crate::partition::replica::Partition;
use crate::partition::replication::follower::Follower;
use crate::replication::session::has_error_or_divergence;
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::messages::fetch::{FetchPartition, PartitionData};

/// A leader's state as an observer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Observer {
    /// The state of fetching from the source.
    pub(super) follower: Follower,
    /// The source's leader epoch, once it is known.
    pub(super) source_epoch: Option<LeaderEpoch>,
    /// The source's high watermark in its last response.
    pub(super) source_end: Option<Offset>,
    /// The source's log start offset.
    pub(super) source_start: Offset,
    /// How far the log start offset may follow the source's.
    pub(super) released_start: Offset,
    pub(super) start_holdback: Holdback,
    /// A failover is reading the log, so nothing more is replicated.
    pub(super) is_frozen: bool,
    /// The first offset of the records that the source lacks.
    pub(super) divergent_tail: Option<Offset>,
    /// The source's current leader has confirmed the divergence.
    pub(super) is_divergence_confirmed: bool,
    /// The source has confirmed that it has the whole log.
    pub(super) matches_source: bool,
    /// A divergent tail may be truncated.
    pub(super) may_truncate: bool,
    /// It copies records again that it may have uploaded, so it must first set their extents aside.
    pub(super) is_recopying: bool,
}

impl Observer {
    pub(in crate::partition) fn follower(&self) -> &Follower {
        &self.follower
    }

    pub(in crate::partition) fn follower_mut(&mut self) -> &mut Follower {
        &mut self.follower
    }

    pub(in crate::partition) fn source_epoch(&self) -> Option<LeaderEpoch> {
        self.source_epoch
    }

    /// The current leader epoch for the next fetch, if the log's last batch has `last_epoch`. `None` if no fetch should be sent.
    pub(in crate::partition) fn epoch_to_fetch(&self, last_epoch: LeaderEpoch) -> Option<LeaderEpoch> {
        // The log shows that the source has had a later leader than the one that is known.
        let is_stale = |epoch: LeaderEpoch| epoch < last_epoch && generation_of(epoch.0) == generation_of(last_epoch.0);
        let is_stalled = self.is_divergence_confirmed && !self.may_truncate;
        self.source_epoch.filter(|epoch| !self.is_frozen && !is_stale(*epoch) && !is_stalled)
    }

    pub(in crate::partition) fn handle_truncation(&mut self, is_locally_empty: bool) {
        self.is_recopying |= is_locally_empty && self.may_truncate;
        self.is_divergence_confirmed = false;
        (self.source_start, self.released_start, self.start_holdback) = Default::default();
    }
}

/// What a replica does with the records that its leader, or its source, lacks.
#[derive(Clone, Copy, Debug)]
#[must_use]
pub(in crate::partition) enum DivergentTail {
    Truncate,
    /// The replica is an observer, and the operator has not agreed to the truncation.
    Keep,
}

impl DivergentTail {
    pub(in crate::partition) fn must_be_kept(self) -> bool {
        matches!(self, DivergentTail::Keep)
    }
}

impl<C> Partition<C> {
    /// Records that an observer's log diverges from its source's at `offset`. Any other replica records nothing, and truncates.
    pub(in crate::partition) fn record_region_divergence(&mut self, index: i32, offset: Offset) -> DivergentTail {
        let Some(observer) = self.region.observer_mut() else { return DivergentTail::Truncate };
        let offset = offset.clamp(self.offsets.log_start(), self.offsets.log_end());
        let is_new = observer.divergent_tail.replace(offset) != Some(offset);
        observer.matches_source = false;
        if observer.may_truncate || marks::injected_bug!("region: truncate a tail without consent") {
            marks::reached!("region: a tail was truncated");
            return DivergentTail::Truncate;
        }

        observer.is_divergence_confirmed = true;
        if is_new {
            tracing::warn!(
                "{}-{index} diverges from the primary region at offset {offset}, so \
                 replication is stalled. Save the records that you need, then run `ringlog region add --cut-tail`",
                self.name
            );
        }
        DivergentTail::Keep
    }

    /// Records that an observer's source has found no divergence.
    #[inline]
    pub(in crate::partition) fn record_region_match(&mut self) {
        if let Some(observer) = self.region.observer_mut() {
            (observer.divergent_tail, observer.is_divergence_confirmed, observer.matches_source) = (None, false, true);
            observer.is_recopying = false;
        }
    }

    /// Lets an observer truncate records that its source has confirmed, until its next successful fetch.
    pub(in crate::partition) fn begin_region_recopy(&mut self) {
        if let Some(observer) = self.region.observer_mut() {
            observer.is_recopying = true;
        }
    }

    /// The log shares no record with its source's. If it ends in an earlier region generation than that of `request`, the source
    /// cannot determine whether it diverges, so all of it is recorded as divergent.
    pub(in crate::partition) fn record_disjoint_region_log(
        &mut self,
        index: i32,
        request: &FetchPartition,
    ) -> DivergentTail {
        let earlier_region_generations = 0..first_epoch(generation_of(request.current_leader_epoch));
        if !earlier_region_generations.contains(&request.last_fetched_epoch) {
            return DivergentTail::Truncate;
        }
        let log_start = self.offsets.log_start();
        self.record_region_divergence(index, log_start)
    }

    /// Whether an observer that restarts at `source_start`, after a fetch for `fetch_offset`, skips records of the other region.
    /// A new follower region starts at offset 0, and has missed nothing.
    pub(in crate::partition) fn skips_region_records(&self, fetch_offset: i64, source_start: i64) -> bool {
        self.region.observer().is_some() && (1..source_start).contains(&fetch_offset)
    }

    /// An observer's progress, for DescribeLogDirs.
    pub(in crate::partition) fn describe_observer(&self, region: &ShardRegion, now_ms: u64) -> Option<Observed> {
        self.region.observer().map(|observer| Observed {
            end: self.offsets.durable().0,
            peer_end: observer.source_end.map(|offset| offset.0),
            tail: observer.divergent_tail.map(|offset| offset.0),
            silent_ms: region.source_responded_ms.map(|ms| now_ms.saturating_sub(ms)),
        })
    }

    /// Advances an observer's log start offset towards its source's, but not past its own high watermark.
    #[inline]
    pub(in crate::partition) fn advance_observer_log_start(&mut self, store: &mut impl Storage) {
        let Some(observer) = self.region.observer() else { return };
        let log_start = observer.released_start.min(self.offsets.high_watermark());
        if log_start > self.offsets.log_start() {
            self.delete_records_before(store, log_start);
        }
    }
}

impl<S: Storage> Regions<'_, S> {
    /// The other region's metadata shows this leader epoch for the partition.
    pub(crate) fn set_source_leader_epoch(&mut self, key: &PartitionKey, epoch: LeaderEpoch) {
        let observer = self.replicas.table.get_mut(key).and_then(|partition| partition.region.observer_mut());
        if let Some(observer) = observer.filter(|observer| observer.source_epoch != Some(epoch)) {
            observer.source_epoch = Some(epoch);
            observer.follower = observer.follower.under_new_leader();
            // The new leader may have the records that its predecessor lacked.
            observer.is_divergence_confirmed = false;
        }
    }

    /// The partition has no leader in the other region. The last known lag is still reported, provided that the topic
    /// still exists there.
    pub(crate) fn clear_source_leader(&mut self, key: &PartitionKey, topic_exists: bool) {
        let Some(partition) = self.replicas.table.get_mut(key) else { return };
        if let Some(observer) = partition.region.observer_mut() {
            observer.source_end.take_if(|end| !topic_exists || *end <= partition.offsets.log_end());
        }
    }

    /// Takes the source's offsets from its response. Its high watermark only measures the lag: this region's own replicas decide
    /// what is committed here.
    pub(super) fn apply_source_offsets(&mut self, key: PartitionKey, response: &PartitionData<'_>) {
        let Some(partition) = self.replicas.table.get_mut(&key) else { return };
        let Some(observer) = partition.region.observer_mut() else { return };
        if response.error_code != ErrorCode::None.code() {
            return;
        }
        observer.source_end = Some(Offset(response.high_watermark.max(0)));
        if has_error_or_divergence(response) || partition.status.is_truncating() {
            return;
        }

        observer.source_start = Offset(response.log_start_offset);
        self.release_log_start(key);
    }
}
