//! What a node reports about itself to `ringlog cluster status`, on whichever shard has the connection. The causes for which it
//! steps aside are found in [`health`](crate::cluster::health).

use crate::io::ShardId;
use crate::{Broker, Effect, Message, Store};
use protocol::sickness::Sickness;

impl<S: Store> Broker<S> {
    /// Whether this cause holds for the node.
    pub(crate) fn suffers(&self, cause: Sickness) -> bool {
        match cause {
            Sickness::ReplicaDamaged => !self.cluster.damaged_shards.is_empty(),
            Sickness::NotVoter => {
                // The log of a static quorum names no voters.
                let voters = self.image.quorum().voters();
                self.settings.cluster.as_ref().is_some_and(|cluster| cluster.controller.is_some() && cluster.auto_join)
                    && !voters.is_empty()
                    && voters.iter().all(|(id, _)| *id != self.settings.node_id)
            }
            _ => self.image.health().suffers(cause),
        }
    }

    /// Notifies the other shards when this one's first repair begins, and when its last one ends.
    pub(super) fn announce_damage(&mut self) {
        let (me, is_damaged) = (self.me, self.partitions.has_repairs());
        if is_damaged != self.cluster.damaged_shards.contains(&me) {
            self.note_shard_damage(me, is_damaged);
            let others = (0..self.shards).map(ShardId).filter(|shard| *shard != me);
            self.effects.extend(others.map(|to| Effect::Send { to, msg: Message::Damaged(is_damaged) }));
        }
    }

    pub(in crate::serve) fn note_shard_damage(&mut self, shard: ShardId, is_damaged: bool) {
        self.cluster.damaged_shards.retain(|known| *known != shard);
        self.cluster.damaged_shards.extend(is_damaged.then_some(shard));
    }
}
