//! Logs that recovery found and that the metadata does not assign to this broker.
//!
//! A deletion is durable before any directory is touched, so a crash may leave the directories. The image remembers the ids of deleted
//! topics for that, until the second snapshot after the deletion.

use super::{PartitionKey, Partitions};
use crate::metadata::MetadataImage;
use crate::store::Store;

impl<S: Store> Partitions<S> {
    /// Removes the logs of deleted topics. Others are set aside, as in Kafka: one may be the only copy of its records.
    pub(crate) fn settle_strays(&mut self, image: &MetadataImage) {
        let is_listed =
            |key: &PartitionKey| image.topic_by_id(key.topic).is_some_and(|topic| self.is_assigned(topic, key.index));
        let strays = self.adopted().filter(|(key, _)| !is_listed(key));
        let strays: Vec<(PartitionKey, String)> = strays.map(|(key, topic)| (key, topic.to_owned())).collect();

        for (key @ PartitionKey { topic: id, index }, name) in strays {
            let was_deleted = image.was_deleted(id) && !marks::planted!("broker: leave the logs of deleted topics");
            let namesake = image.topic(&name).filter(|topic| topic.partition(index).is_some());
            // A single node takes over the topics that another broker has left.
            if !was_deleted && namesake.is_none() && !image.has_peers() {
                continue;
            }

            let Some(log) = self.disown(&key) else { continue };
            if was_deleted {
                marks::reached!("broker: a start removed what a crash had left of a deleted topic");
                tracing::info!("{name}-{index}: its topic was deleted, so what is left of it is removed");
                self.store.delete(log);
                continue;
            }

            let why = match namesake {
                Some(topic) if topic.id == id => " was reassigned while this broker was down".to_owned(),
                Some(topic) => {
                    format!(" of the topic id {id} conflicts with the topic that has this name now ({})", topic.id)
                }
                None => format!(": the cluster has no topic of the id {id}"),
            };
            tracing::warn!("{name}-{index}{why}; the directory is kept, and ends in -stray");
            self.store.put_aside(log);
        }
    }
}
