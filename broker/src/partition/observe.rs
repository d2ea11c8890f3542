//! Observing: in a follower region a partition's leader copies what the other region has committed, as a follower copies its leader,
//! and its own followers copy that. It never cuts its log by itself: what the other region lacks may be the last copy.

use super::follow::Follower;
use super::state::{Partition, Role};
use super::{PartitionKey, Partitions};
use crate::log_dirs::Observed;
use crate::metadata::INTERNAL_TOPICS;
use crate::metadata::region::{RegionRole, first_epoch, generation_of};
use crate::store::Store;
use protocol::batch::Marker;

/// A leader's state as an observer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Observer {
    pub(super) copy: Follower,
    /// The leader epoch of the partition in the other region, once that is known.
    pub(super) peer_epoch: Option<i32>,
    /// Its high watermark there, as it was last told.
    pub(super) peer_end: Option<i64>,
    /// From this offset on the log has what the other region lacks.
    pub(super) tail: Option<i64>,
    /// The present leader there has said so.
    pub(super) is_tail_sure: bool,
    /// That is to be cut.
    pub(super) may_cut: bool,
}

impl Observer {
    /// The leader epoch to name in a fetch behind a batch of `last_epoch`; `None` if there is nothing to ask for. A leader of an earlier
    /// epoch than that batch has been replaced.
    pub(super) fn epoch_to_ask(&self, last_epoch: i32) -> Option<i32> {
        self.peer_epoch.filter(|epoch| *epoch >= last_epoch && (self.may_cut || !self.is_tail_sure))
    }
}

impl<C> Partition<C> {
    /// The state of copying: from its leader, or from another region.
    pub(super) fn copy_mut(&mut self) -> Option<&mut Follower> {
        match &mut self.role {
            Role::Follower(follower) => Some(follower),
            Role::Leader(_) => self.observer.as_mut().map(|observer| &mut observer.copy),
        }
    }

    /// Observes or not, as its role in the cluster and the cluster's among regions say.
    pub(super) fn take_region(&mut self, region: RegionRole) {
        self.is_read_only = region.follows() && !INTERNAL_TOPICS.contains(&&*self.name);
        let observes = self.is_read_only && matches!(self.role, Role::Leader(_));
        self.observer =
            observes.then(|| Observer { may_cut: region == RegionRole::Cutting, ..self.observer.unwrap_or_default() });
    }

    /// Notes that an observer has a tail from `offset` on. True if that has to stay.
    pub(super) fn keeps_tail(&mut self, index: i32, offset: i64) -> bool {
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
                "{}-{index} has records from offset {offset} on that the region which it follows lacks, and stands still. Save what you \
                 need of them, then run `ringlog region add --cut-tail`",
                self.name
            );
        }
        true
    }

    /// Where the records begin that this cluster has written since it last followed another.
    pub(super) fn own_start<S: Store>(&self, store: &S) -> i64 {
        let before = first_epoch(generation_of(self.leader_epoch)) - 1;
        (before >= 0).then(|| store.end_of_epoch(self.log, before)).flatten().map_or(i64::MIN, |(_, end)| end)
    }
}

impl<S: Store> Partitions<S> {
    /// The cluster plays this part from now on.
    pub(crate) fn take_region(&mut self, region: RegionRole) {
        (self.region, self.wants_review) = (region, true);
        self.by_key.values_mut().for_each(|partition| partition.take_region(region));
    }

    /// The partition has this leader epoch in the other region.
    pub(crate) fn observe(&mut self, key: &PartitionKey, peer_epoch: i32) {
        let observer = self.by_key.get_mut(key).and_then(|partition| partition.observer.as_mut());
        if let Some(observer) = observer.filter(|observer| observer.peer_epoch != Some(peer_epoch)) {
            // Another leader there may have what its predecessor lacked.
            (observer.peer_epoch, observer.copy, observer.is_tail_sure) =
                (Some(peer_epoch), observer.copy.under_new_leader(), false);
        }
    }

    /// The partition has no leader in the other region. While its topic `is_there`, records that it is known to have stay known.
    pub(crate) fn observe_nothing(&mut self, key: &PartitionKey, is_there: bool) {
        let Some(Partition { observer: Some(observer), offsets, .. }) = self.by_key.get_mut(key) else { return };
        observer.peer_end.take_if(|end| !is_there || *end <= offsets.end);
    }

    /// How an observer stands.
    pub(super) fn observed(&self, partition: &Partition<S::Chunk>) -> Option<Observed> {
        partition.observer.map(|Observer { peer_end, tail, .. }| Observed {
            end: partition.offsets.durable,
            peer_end,
            tail,
            silent_ms: self.peer_heard_ms.map(|ms| self.now_ms.saturating_sub(ms)),
        })
    }

    /// After a promotion, aborts the transactions that the other region had open: their coordinators have stayed there.
    pub(crate) fn abort_inherited(&mut self, wall_ms: i64) {
        let mut aborts = Vec::new();
        for (key, partition) in
            self.by_key.iter().filter(|(_, it)| !it.is_read_only && generation_of(it.leader_epoch) > 0)
        {
            let open = partition.producers.transactions.open().filter(|_| partition.leader().is_ok());
            for (id, open) in open.filter(|(_, open)| open.first < partition.own_start(&self.store)) {
                let marker =
                    Marker { is_commit: false, coordinator_epoch: partition.producers.coordinator_epoch(id).max(0) };
                aborts.push((
                    *key,
                    partition.name.clone(),
                    open.first,
                    marker.to_batch(id, open.epoch.max(0), wall_ms),
                ));
            }
        }
        for (key, name, first, batch) in aborts {
            if matches!(self.store_own(key, &batch), Ok(super::append::Outcome::Settled)) {
                tracing::warn!(
                    "{name}-{}: the transaction from offset {first} on was open in the other region, and is aborted",
                    key.index
                );
            }
        }
    }
}
