//! What a node reports about itself to `ringlog cluster status`, on whichever shard has the connection. The causes for which it
//! steps aside are found in [`health`](crate::cluster::health).

use crate::io::ShardId;
use crate::{Broker, Message, Store};
use protocol::sickness::Sickness;

impl<S: Store> Broker<S> {
    /// Whether this cause holds for the node.
    pub(crate) fn suffers(&self, cause: Sickness) -> bool {
        match cause {
            Sickness::ReplicaDamaged => !self.cluster.damaged_shards.is_empty(),
            Sickness::NotVoter => self.cluster.has_lost_vote,
            _ => self.image.health().suffers(cause),
        }
    }

    /// Notifies the other shards when this one's first repair begins, and when its last one ends.
    pub(super) fn announce_damage(&mut self) {
        let (me, is_damaged) = (self.me, self.partitions.has_repairs());
        if is_damaged != self.cluster.damaged_shards.contains(&me) {
            self.note_shard_damage(me, is_damaged);
            self.broadcast(|| Message::Damaged(is_damaged));
        }
    }

    /// Notifies the other shards when a recovery has left this controller an observer, and when it votes again. A controller that is
    /// still joining, or that an operator removed, is healthy.
    pub(super) fn announce_lost_vote(&mut self) {
        let Some(quorum) = self.quorum() else { return };
        // The finding outlasts the snapshot that removes the recovery from the log.
        let has_lost_vote = self.settings.cluster().controller.is_some()
            && self.settings.cluster().auto_join
            && quorum.voters().iter().all(|voter| voter.key.id != self.settings.node_id)
            && (self.cluster.has_lost_vote || quorum.is_dropped_by_recovery());
        if std::mem::replace(&mut self.cluster.has_lost_vote, has_lost_vote) != has_lost_vote {
            self.broadcast(|| Message::LostVote(has_lost_vote));
        }
    }

    pub(in crate::serve) fn note_shard_damage(&mut self, shard: ShardId, is_damaged: bool) {
        self.cluster.damaged_shards.retain(|known| *known != shard);
        self.cluster.damaged_shards.extend(is_damaged.then_some(shard));
    }
}
