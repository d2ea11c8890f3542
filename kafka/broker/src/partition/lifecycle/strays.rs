//! Decides which logs become [stray directories](protocol::strays), and for which recorded reason.
//!
//! At startup these are the recovered logs that the metadata does not assign to this broker. A topic's deletion is durable in the
//! metadata before any directory is touched, so a crash may leave its directories behind. To recognize them, the image remembers the
//! ids of deleted topics until the second snapshot after the deletion, or for a minute of the next run.

use crate::io::Offset;
use crate::metadata::MetadataImage;
use crate::metadata::image::Absence;
use crate::metadata::recovery::recoveries_since;
use crate::partition::replica::Partition;
use crate::partition::{PartitionKey, Partitions};
use crate::store::{LogId, Storage};
use protocol::strays::{Cause, StrayReason};

impl<S: Storage> Partitions<S> {
    /// Deletes the logs of deleted topics, and those that a reassignment has safely replaced. Other unassigned logs are set aside,
    /// as in Kafka, because one may be the only copy of its records.
    pub(crate) fn handle_stray_logs(&mut self, image: &MetadataImage) {
        let is_assigned =
            |key: &PartitionKey| image.topic_by_id(key.topic).is_some_and(|topic| self.is_assigned(topic, key.index));
        let strays = self.recovered.logs().filter(|(key, _)| !is_assigned(key));
        for (key, name) in Vec::from_iter(strays.map(|(key, unopened)| (*key, unopened.topic.clone()))) {
            self.handle_stray_log(image, key, &name);
        }
    }

    fn handle_stray_log(&mut self, image: &MetadataImage, key: PartitionKey, name: &str) {
        let PartitionKey { topic: id, index } = key;
        let was_deleted = image.was_deleted(id) && !marks::injected_bug!("broker: leave the logs of deleted topics");
        let same_name = image.topic(name).filter(|topic| topic.partition(index).is_some());
        // A single-node cluster keeps a log of an unknown topic, such as one that Kafka wrote, and creates the topic
        // for it.
        if !was_deleted && same_name.is_none() && !image.has_peers() {
            return;
        }

        self.table.announce(key);
        let Some(log) = self.recovered.take_log(&key).map(|unopened| unopened.log) else { return };
        if was_deleted {
            marks::reached!("broker: startup removed the remains of a deleted topic");
            tracing::info!("{name}-{index}: its topic was deleted, so what is left of it is removed");
            return self.store.delete(log);
        }

        // The metadata may be older than the log. A recovery of the quorum hides that, by raising the leader epochs.
        let (state, absence) = (image.partition(key), image.absence(key, self.settings.node_id));
        let last_epoch = self.store.end_offset_for_epoch(log, i32::MAX).map(|(epoch, _)| epoch);
        let was_quorum_recovered =
            last_epoch.zip(state).is_some_and(|(epoch, state)| recoveries_since(epoch, state.leader_epoch) > 0);
        let is_ahead =
            last_epoch > state.map(|state| state.leader_epoch) || (was_quorum_recovered && absence.is_none());
        let has_copies = state.is_some_and(|state| state.leader >= 0 && state.isr.len() > 1);
        if absence == Some(Absence::Released) && has_copies && !is_ahead {
            tracing::info!("{name}-{index} was reassigned while this broker was down, and is removed");
            return self.store.delete(log);
        }

        let (reason, cause) = match same_name {
            Some(topic) if topic.id == id => {
                let cause = match absence {
                    _ if is_ahead => Cause::Lost,
                    Some(_) => Cause::Reassigned,
                    None if image.unclean_epoch(key) > last_epoch => Cause::Lost,
                    None => Cause::Unknown,
                };
                (" was reassigned while this broker was down".to_owned(), cause)
            }
            Some(topic) => (
                format!(" of the topic id {id} conflicts with the topic that has this name now ({})", topic.id),
                Cause::UnknownTopic,
            ),
            None => (format!(": the cluster has no topic of the id {id}"), Cause::UnknownTopic),
        };
        tracing::warn!("{name}-{index}{reason}; the directory is kept, and ends in -stray");
        self.keep_as_stray(log, StrayReason { cause, offset: 0 });
    }

    /// Gives an open partition the election history that [`Partition::stray_reason`] and its retention need.
    pub(crate) fn apply_election_history(&mut self, image: &MetadataImage, key: PartitionKey) {
        if self.has_peers
            && let Some(partition) = self.table.get_mut(&key)
        {
            partition.metadata.update_election_history(image, key);
            partition.update_replication_hold(&mut self.store);
        }
    }

    /// Closes a log, and keeps its files in a stray directory.
    pub(super) fn keep_as_stray(&mut self, log: LogId, reason: StrayReason) {
        self.store.set_stray_reason(log, reason);
        self.store.rename_to_stray(log);
    }
}

impl<C> Partition<C> {
    /// The reason for setting the records from `offset` on aside. `cause` applies only if every election since this log was current
    /// is known to have been clean. Otherwise the records may exist nowhere else.
    pub(in crate::partition) fn stray_reason(&self, store: &impl Storage, cause: Cause, offset: Offset) -> StrayReason {
        let epoch = self.last_epoch(store).max(self.status.matched_epoch());
        let is_ahead = epoch > self.metadata.leader_epoch();
        let cause = if cause.hides_records() || self.metadata.has_unclean_election_after(epoch) || is_ahead {
            Cause::Lost
        } else if self.metadata.knows_elections_after(epoch) {
            cause
        } else {
            Cause::Unknown
        };
        self.repair.loss().unwrap_or(StrayReason { cause, offset: offset.0 })
    }
}
