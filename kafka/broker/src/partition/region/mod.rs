//! Observing: in a follower region a partition's leader copies what the other region has committed, as a follower copies its leader,
//! and its own followers copy that. It never cuts its log by itself: what the other region lacks may be the last copy.

pub(super) mod holdback;

use crate::io::LeaderEpoch;
use crate::log_dirs::Observed;
use crate::metadata::region::{RegionRole, first_epoch, generation_of};
use crate::metadata::shadow::is_shadow_name;
use crate::metadata::{INTERNAL_TOPICS, MetadataImage};
use crate::partition::region::holdback::Holdback;
use crate::partition::replica::{Partition, Role};
use crate::partition::replication::follower::Follower;
use crate::partition::transactions::OpenTransaction;
use crate::partition::{PartitionKey, Partitions};
use crate::store::Storage;
use protocol::ErrorCode;
use protocol::batch::{Marker, ProducerBatch};
use protocol::region::{revocation, revoked_from};

/// What the region's state means for its partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::partition) struct RegionMode {
    role: RegionRole,
    is_frozen: bool,
}

/// A leader's state as an observer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Observer {
    pub(in crate::partition) copy: Follower,
    /// The leader epoch of the partition in the other region, once that is known.
    pub(in crate::partition) peer_epoch: Option<i32>,
    /// Its high watermark there, as it was last told.
    pub(in crate::partition) peer_end: Option<i64>,
    /// Its first offset there.
    pub(in crate::partition) peer_start: i64,
    /// How far the log start may follow that.
    pub(in crate::partition) safe_start: i64,
    pub(in crate::partition) start_holdback: Holdback,
    /// A failover is reading the log, so nothing more is replicated.
    pub(in crate::partition) is_frozen: bool,
    /// From this offset on the log has what the other region lacks.
    pub(in crate::partition) tail: Option<i64>,
    /// The present leader there has said so.
    pub(in crate::partition) is_tail_sure: bool,
    /// That is to be cut.
    pub(in crate::partition) may_cut: bool,
}

impl Observer {
    /// The leader epoch to name in a fetch behind a batch of `last_epoch`; `None` if there is nothing to ask for. A leader of an earlier
    /// epoch of that batch's generation has been replaced.
    pub(in crate::partition) fn epoch_to_ask(&self, last_epoch: i32) -> Option<i32> {
        let is_replaced = |epoch| epoch < last_epoch && generation_of(epoch) == generation_of(last_epoch);
        self.peer_epoch.filter(|epoch| !self.is_frozen && !is_replaced(*epoch) && (self.may_cut || !self.is_tail_sure))
    }
}

impl<C> Partition<C> {
    /// The state of copying: from its leader, or from another region.
    pub(in crate::partition) fn copy_mut(&mut self) -> Option<&mut Follower> {
        match &mut self.role {
            Role::Follower(follower) => Some(follower),
            Role::Leader(_) => self.observer.as_mut().map(|observer| &mut observer.copy),
        }
    }

    /// Observes or not, as its role in the cluster and the cluster's among regions say.
    pub(in crate::partition) fn take_region(&mut self, RegionMode { role: region, is_frozen }: RegionMode) {
        self.is_read_only = region.is_read_only() && !INTERNAL_TOPICS.contains(&&*self.name);
        let observes = self.is_read_only && region.follows() && matches!(self.role, Role::Leader(_));
        let may_cut = region == RegionRole::Cutting || is_shadow_name(&self.name);
        self.observer =
            observes.then(|| Box::new(Observer { may_cut, is_frozen, ..*self.observer.take().unwrap_or_default() }));
    }

    /// Notes that an observer has a tail from `offset` on. True if that has to stay.
    pub(in crate::partition) fn keeps_tail(&mut self, index: i32, offset: i64) -> bool {
        let Some(observer) = &mut self.observer else { return false };
        let offset = offset.clamp(self.offsets.start, self.offsets.end);
        if observer.may_cut || marks::planted!("region: cut a tail without being told") {
            marks::reached!("region: a tail was cut");
            observer.tail = Some(offset);
            return false;
        }
        observer.is_tail_sure = true;
        if observer.tail.replace(offset) != Some(offset) {
            tracing::warn!(
                "{}-{index} diverges from the primary region at offset {offset}, so \
                 replication is stalled. Save the records that you need, then run `ringlog region add --cut-tail`",
                self.name
            );
        }
        true
    }

    /// An observer starts where the other region does, as far as it has committed.
    pub(in crate::partition) fn follow_start<S: Storage>(&mut self, store: &mut S) {
        let start = self.observer.as_ref().map_or(0, |observer| observer.safe_start.min(self.high_watermark));
        if start > self.offsets.start {
            store.advance_log_start(self.log, start);
            self.offsets.start = start;
        }
    }

    /// Whether `next` revokes records that this replica has taken for committed, and may have compacted as such.
    pub(in crate::partition) fn has_misjudged<S: Storage>(&self, store: &S, next: &ProducerBatch) -> bool {
        let first = next.marker.and_then(|marker| revoked_from(marker, next.header.base_offset));
        let Some(first) = first.filter(|first| self.rules.keys_required || *first < store.first_dirty_offset(self.log))
        else {
            return false;
        };
        let open = self.producers.transactions.open_of(next.header.producer_id);
        first >= self.offsets.start && open.is_none_or(|open| open.first > first)
    }

    /// The controller counts a revocation's distance from the end of the primary's records. Returns the marker for the log end.
    pub(in crate::partition) fn place_revocation<S: Storage>(
        &self,
        store: &S,
        requested: Marker,
    ) -> Result<Marker, ErrorCode> {
        let first = revoked_from(requested, self.own_start(store)).filter(|_| self.is_frozen());
        first.map(|first| revocation(first, self.offsets.end)).ok_or(ErrorCode::TransactionCoordinatorFenced)
    }

    pub(in crate::partition) fn is_frozen(&self) -> bool {
        self.observer.as_deref().is_some_and(|observer| observer.is_frozen)
    }

    /// Where the records begin that this cluster has written since it last followed another.
    pub(in crate::partition) fn own_start<S: Storage>(&self, store: &S) -> i64 {
        let before = first_epoch(generation_of(self.leader_epoch)) - 1;
        (before >= 0).then(|| store.end_offset_for_epoch(self.log, before)).flatten().map_or(i64::MIN, |(_, end)| end)
    }
}

impl<S: Storage> Partitions<S> {
    /// The cluster plays this part from now on.
    pub(crate) fn take_region(&mut self, image: &MetadataImage) {
        let region = RegionMode { role: image.region_role(), is_frozen: image.is_region_frozen() };
        if std::mem::replace(&mut self.region, region) != region {
            self.needs_review = true;
            self.by_key.update_all(|partition| partition.take_region(region));
        }
    }

    /// The partition has this leader epoch in the other region.
    pub(crate) fn set_source_leader_epoch(&mut self, key: &PartitionKey, LeaderEpoch(peer_epoch): LeaderEpoch) {
        let observer = self.by_key.get_mut(key).and_then(|partition| partition.observer.as_mut());
        if let Some(observer) = observer.filter(|observer| observer.peer_epoch != Some(peer_epoch)) {
            // Another leader there may have what its predecessor lacked.
            (observer.peer_epoch, observer.copy, observer.is_tail_sure) =
                (Some(peer_epoch), observer.copy.under_new_leader(), false);
        }
    }

    /// The partition has no leader in the other region. While its topic `is_there`, records that it is known to have stay known.
    pub(crate) fn clear_source_leader(&mut self, key: &PartitionKey, is_there: bool) {
        let Some(Partition { observer: Some(observer), offsets, .. }) = self.by_key.get_mut(key) else { return };
        observer.peer_end.take_if(|end| !is_there || *end <= offsets.end);
    }

    /// How an observer stands.
    pub(in crate::partition) fn observed(&self, partition: &Partition<S::Chunk>) -> Option<Observed> {
        partition.observer.as_deref().map(|&Observer { peer_end, tail, .. }| Observed {
            end: partition.offsets.durable,
            peer_end,
            tail,
            silent_ms: self.source_responded_ms.map(|ms| self.now_ms.saturating_sub(ms)),
        })
    }

    /// After a promotion, aborts the transactions that the other region had open: their coordinators have stayed there.
    pub(crate) fn abort_transactions_of_old_primary(&mut self, wall_ms: i64) {
        let mut aborts = Vec::new();
        for (key, partition) in self
            .unsettled()
            .filter(|(_, it)| !it.is_read_only && generation_of(it.leader_epoch) > 0 && !is_shadow_name(&it.name))
        {
            let open = partition.producers.transactions.open().filter(|_| partition.leader().is_ok());
            let inherited = open.filter(|(_, open)| open.first < partition.own_start(&self.store));
            aborts.extend(inherited.map(|(id, open)| (*key, id, open)));
        }
        for (key, id, OpenTransaction { first, epoch }) in aborts {
            let (name, end) = (self.by_key[&key].name.clone(), self.by_key[&key].offsets.end);
            let batch = revocation(first, end).to_batch(id, epoch.max(0), wall_ms);
            if matches!(self.store_own(key, &batch), Ok(crate::partition::produce::Outcome::Settled)) {
                tracing::warn!(
                    "{name}-{}: the transaction from offset {first} on was open in the other region, and is aborted",
                    key.index
                );
            }
        }
    }
}
