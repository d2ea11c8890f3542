//! The faults that a node reports to `ringlog cluster status`. Every shard keeps them, because any shard may receive
//! that request. The faults that make a node give up its partition leaderships are detected in
//! [`health`](crate::cluster::health).

use crate::io::ShardId;
use crate::metadata::MetadataImage;
use crate::partition::Partitions;
use crate::settings::BrokerSettings;
use crate::store::Storage;
use protocol::sickness::Sickness;

/// The faults that one shard detects, and announces to the others.
#[derive(Debug, Default)]
pub(in crate::serve) struct Faults {
    /// The shards of this node that have a replica awaiting repair.
    damaged_shards: Vec<ShardId>,
    /// This shard has a corrupt or missing log, and no peer to repair it from.
    pub(in crate::serve) has_corrupt_log: bool,
    /// `cluster recover` on another node has turned this controller from a voter into an observer.
    pub(in crate::serve) has_lost_vote: bool,
}

impl Faults {
    /// Whether the node has this fault.
    pub(in crate::serve) fn has(&self, image: &MetadataImage, cause: Sickness) -> bool {
        match cause {
            // Corruption is not reported while a log directory is missing: the operator would be advised to discard
            // records that return with the directory.
            Sickness::ReplicaDamaged => !self.damaged_shards.is_empty() && !image.health().is_dir_gone,
            Sickness::NotVoter => self.has_lost_vote,
            Sickness::RecoveryUnfinished | Sickness::RestoreUnfinished => image.unfinished_recovery() == Some(cause),
            Sickness::NewerMetadata => image.recovery().is_some_and(|it| !it.refused.is_empty()),
            _ => image.health().suffers(cause),
        }
    }

    /// Records whether a shard has a damaged replica. Returns whether that has changed.
    pub(in crate::serve) fn note_damage(&mut self, shard: ShardId, is_damaged: bool) -> bool {
        let was_damaged = self.damaged_shards.contains(&shard);
        self.damaged_shards.retain(|known| *known != shard);
        self.damaged_shards.extend(is_damaged.then_some(shard));
        is_damaged != was_damaged
    }

    /// Detects damage for which no repair is scheduled: a partition's only replica that is unusable, and any corrupt
    /// log in a single-node cluster.
    pub(super) fn check_logs(&mut self, image: &MetadataImage, partitions: &Partitions<impl Storage>) {
        // The logs of a failed log directory are not corrupt.
        let has_failed_dir =
            image.health().suffers(Sickness::DiskFailed) || image.settings().log_dirs.iter().any(|dir| dir.is_offline);
        let is_unusable = partitions.repair_status().has_unusable_sole_replica() && !has_failed_dir;
        let is_single_node = !image.has_peers() && image.cluster_id().is_some();
        self.has_corrupt_log =
            is_unusable || (is_single_node && !partitions.store().logs_with_read_errors().is_empty());
    }

    /// Returns `Some(true)` when a quorum recovery has turned this controller into an observer, and `Some(false)` when
    /// it votes again. A controller that is still joining, or that an operator removed, is healthy.
    pub(super) fn check_voter_status(&mut self, quorum: &raft::Quorum, settings: &BrokerSettings) -> Option<bool> {
        // The flag stays set after a snapshot has removed the recovery's records from the log.
        let has_lost_vote = settings.cluster().controller.is_some()
            && settings.cluster().auto_join
            && quorum.voters().iter().all(|voter| voter.key.id != settings.node_id)
            && (self.has_lost_vote || quorum.is_dropped_by_recovery());
        (std::mem::replace(&mut self.has_lost_vote, has_lost_vote) != has_lost_vote).then_some(has_lost_vote)
    }
}
