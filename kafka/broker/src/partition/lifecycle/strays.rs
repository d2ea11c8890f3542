//! Which logs become [stray directories](protocol::strays), and with which label.
//!
//! At startup these are the logs that recovery found and that the metadata does not assign to this broker. A deletion is durable before
//! any directory is touched, so a crash may leave the directories. The image remembers the ids of deleted topics for that, until the
//! second snapshot after the deletion.

use crate::metadata::MetadataImage;
use crate::metadata::image::Absence;
use crate::metadata::recovery::recoveries_since;
use crate::partition::replica::Partition;
use crate::partition::{PartitionKey, Partitions};
use crate::store::{LogId, Storage};
use protocol::strays::{Cause, Label};

impl<S: Storage> Partitions<S> {
    /// Removes the logs of deleted topics, and those that a reassignment has safely replaced. Others are set aside, as in Kafka: one may
    /// be the only copy of its records.
    pub(crate) fn handle_stray_logs(&mut self, image: &MetadataImage) {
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

            let (state, absence) = (image.partition(key), image.absence(key, self.settings.node_id));
            let last_epoch = self.store.end_offset_for_epoch(log, i32::MAX).map(|(epoch, _)| epoch);
            // The metadata may be older than the log. A recovery of the quorum hides that by raising the leader epochs.
            let is_recovered =
                last_epoch.zip(state).is_some_and(|(epoch, state)| recoveries_since(epoch, state.leader_epoch) > 0);
            let is_ahead = last_epoch > state.map(|state| state.leader_epoch) || (is_recovered && absence.is_none());
            let has_copies = state.is_some_and(|state| state.leader >= 0 && state.isr.len() > 1);
            if absence == Some(Absence::Released) && has_copies && !is_ahead {
                tracing::info!("{name}-{index} was reassigned while this broker was down, and is removed");
                self.store.delete(log);
                continue;
            }

            let (why, cause) = match namesake {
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
            tracing::warn!("{name}-{index}{why}; the directory is kept, and ends in -stray");
            self.keep_as_stray(log, Label { cause, offset: 0 });
        }
    }

    /// Tells an open partition what is known of its elections.
    pub(crate) fn apply_election_history(&mut self, image: &MetadataImage, key: PartitionKey) {
        if self.has_peers
            && let Some(partition) = self.by_key.get_mut(&key)
        {
            partition.unclean_epoch = image.unclean_epoch(key).unwrap_or(-1);
            partition.history_epoch = image.history_epoch(key).unwrap_or(i32::MAX);
        }
    }

    /// Takes a log out of service and keeps its directory.
    pub(in crate::partition) fn keep_as_stray(&mut self, log: LogId, label: Label) {
        self.store.set_stray_label(log, label);
        self.store.rename_to_stray(log);
    }
}

impl<C> Partition<C> {
    /// The label for setting its records aside from `offset` on. `cause` applies only if all elections since its log was current are
    /// known to have been clean.
    pub(in crate::partition) fn stray_label(&self, store: &impl Storage, cause: Cause, offset: i64) -> Label {
        let epoch = self.last_epoch(store).max(self.agreed_epoch);
        let cause = if cause.hides_records() || self.unclean_epoch > epoch || epoch > self.leader_epoch {
            Cause::Lost
        } else if self.history_epoch > epoch {
            Cause::Unknown
        } else {
            cause
        };
        self.lost.unwrap_or(Label { cause, offset })
    }
}
