//! What a replica caches from the metadata image, so that requests need not look the partition up there.

use crate::config::relay;
use crate::io::{LeaderEpoch, PartitionEpoch};
use crate::metadata::region::{first_epoch, generation_of};
use crate::metadata::{MetadataImage, PartitionImage, TopicImage};
use crate::partition::PartitionKey;

/// One partition's metadata, as of the last image that changed it.
#[derive(Debug)]
pub(crate) struct PartitionMetadata {
    leader_epoch: LeaderEpoch,
    /// -1 until the first update.
    partition_epoch: PartitionEpoch,
    /// The replication factor is above 1.
    is_replicated: bool,
    /// `replication.path=bucket`.
    is_relayed: bool,
    /// A reassignment is adding this replica.
    is_being_added: bool,
    /// `unclean.leader.election.enable`.
    allows_unclean_election: bool,
    /// The metadata has directory assignments (KIP-858). Only then can this replica be reported as lost, which is
    /// required before its log is moved to a `-stray` directory.
    can_move_to_stray: bool,
    /// Fewer than two other replicas are in sync, so this log is moved to a `-stray` directory instead of deleted.
    may_be_last_intact_copy: bool,
    /// Every replica is on a Ringlog broker that sends [replica reports](crate::replication::report) and serves repairs.
    supports_replica_reports: bool,
    /// The leader epoch of the last unclean election, if one is known.
    unclean_epoch: LeaderEpoch,
    /// All elections after this leader epoch are known.
    history_epoch: LeaderEpoch,
}

impl PartitionMetadata {
    pub(crate) fn new(leader_epoch: LeaderEpoch) -> Self {
        PartitionMetadata {
            leader_epoch,
            partition_epoch: PartitionEpoch(-1),
            is_replicated: false,
            is_relayed: false,
            is_being_added: false,
            allows_unclean_election: false,
            can_move_to_stray: false,
            may_be_last_intact_copy: false,
            supports_replica_reports: false,
            unclean_epoch: LeaderEpoch::NONE,
            history_epoch: LeaderEpoch(i32::MAX),
        }
    }

    #[cfg(test)]
    pub(super) fn replicated() -> Self {
        PartitionMetadata { is_replicated: true, ..PartitionMetadata::new(LeaderEpoch(0)) }
    }

    /// Applies the partition's state for the replica on broker `me`. `is_recopying` says that its log is an unfinished copy, which
    /// is not worth keeping.
    pub(crate) fn update(&mut self, topic: &TopicImage, state: &PartitionImage, me: i32, is_recopying: bool) {
        self.leader_epoch = LeaderEpoch(state.leader_epoch);
        self.partition_epoch = PartitionEpoch(state.partition_epoch);
        self.is_replicated = state.replicas.len() > 1;
        self.is_relayed = relay::is_requested(&topic.overrides);
        self.is_being_added = state.adding_replicas.contains(&me);
        self.allows_unclean_election = topic.settings.unclean_leader_election_enable;
        self.can_move_to_stray = !state.directories.is_empty();

        let others_in_sync = state.isr.iter().filter(|id| **id != me).count();
        self.may_be_last_intact_copy = others_in_sync < 2 && self.can_move_to_stray && !is_recopying;
    }

    /// A broker that is upgraded registers again, which need not change the partition. So this is updated separately.
    pub(crate) fn update_report_support(&mut self, image: &MetadataImage, state: &PartitionImage) {
        self.supports_replica_reports = image.has_reports(state);
    }

    pub(crate) fn update_election_history(&mut self, image: &MetadataImage, key: PartitionKey) {
        self.unclean_epoch = LeaderEpoch(image.unclean_epoch(key).unwrap_or(-1));
        self.history_epoch = LeaderEpoch(image.history_epoch(key).unwrap_or(i32::MAX));
    }

    #[inline]
    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub(crate) fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    #[inline]
    pub(crate) fn is_replicated(&self) -> bool {
        self.is_replicated
    }

    #[inline]
    pub(crate) fn is_relayed(&self) -> bool {
        self.is_relayed
    }

    pub(crate) fn is_being_added(&self) -> bool {
        self.is_being_added
    }

    pub(crate) fn allows_unclean_election(&self) -> bool {
        self.allows_unclean_election
    }

    pub(crate) fn can_move_to_stray(&self) -> bool {
        self.can_move_to_stray
    }

    pub(crate) fn may_be_last_intact_copy(&self) -> bool {
        self.may_be_last_intact_copy
    }

    /// Whether every replica is on a Ringlog broker that sends replica reports. A Kafka broker sends none.
    pub(crate) fn supports_replica_reports(&self) -> bool {
        self.supports_replica_reports
    }

    /// Whether an unclean election is known to have come after `epoch`.
    pub(crate) fn has_unclean_election_after(&self, epoch: LeaderEpoch) -> bool {
        self.unclean_epoch > epoch
    }

    /// Whether the metadata has recorded every election after `epoch`.
    pub(crate) fn knows_elections_after(&self, epoch: LeaderEpoch) -> bool {
        self.history_epoch <= epoch
    }

    /// Whether this cluster follows another region or once did. Its leader epochs are then of a later
    /// [generation](crate::metadata::region) than the first.
    pub(crate) fn has_followed_region(&self) -> bool {
        generation_of(self.leader_epoch.0) > 0
    }

    /// The first leader epoch of the current generation. Lower epochs belong to records of another region, or to those
    /// from before this region last became a primary or a follower.
    pub(crate) fn region_generation_start(&self) -> LeaderEpoch {
        LeaderEpoch(first_epoch(generation_of(self.leader_epoch.0)))
    }
}
