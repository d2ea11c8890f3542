//! DeleteRecords, and the other ways in which a leader advances its log start offset on request.

use super::replica::locate::Location;
use super::replicas::Replicas;
use super::request::{PartitionResponse, ReplyTo};
use super::{PartitionKey, Partitions};
use crate::io::Offset;
use crate::store::Storage;
use protocol::ErrorCode;

impl<S: Storage> Partitions<S> {
    /// Advances the log start offset. The response waits until every replica in the ISR has made that durable.
    pub(super) fn delete_records(&mut self, reply_to: ReplyTo, key: PartitionKey, offset: i64) {
        let Some(partition) = self.table.get_mut(&key) else {
            return self.respond(reply_to, PartitionResponse::DeleteRecords(Err(self.not_open_error())));
        };
        let high_watermark = partition.offsets.high_watermark();
        let offset = if offset == -1 { high_watermark } else { Offset(offset) };

        // A follower region rejects DeleteRecords, because after its promotion the other region would adopt this log
        // start offset. A restore from backup uses the request to set the original log start offset.
        let is_refused = partition.region.is_read_only() && !partition.region.is_restoring();
        let read_only = is_refused.then_some(ErrorCode::PolicyViolation);
        let out_of_range = (offset.0 < 0 || offset > high_watermark).then_some(ErrorCode::OffsetOutOfRange);
        if let Some(code) = partition.check_leader(-1).err().or(read_only).or(out_of_range) {
            return self.respond(reply_to, PartitionResponse::DeleteRecords(Err(code)));
        }

        // Kafka Streams repeats its purges, so they neither hurry the backup nor wait for it. The rest follows by itself.
        let is_urgent = !is_repartition(&partition.name);
        let offset = self.with_regions(|regions| regions.hold_back_deletion(key, offset));
        let released = self.with_tiering(|tiering| tiering.hold_back_deletion(key, offset, is_urgent));
        let offset = if is_urgent { offset } else { released };
        if let Some(partition) = self.table.get_mut(&key) {
            // Retention and other requests raise the log start offset before the new one is durable. The response must
            // not report an older one than consumers have seen.
            let visible_start = partition.offsets.log_start_before_loss();
            partition.purgatory.await_low_watermark(offset.max(visible_start), reply_to);
        }
        self.advance_log_start(key, released.0);
    }

    /// See [`Replicas::advance_log_start`].
    pub(crate) fn advance_log_start(&mut self, key: PartitionKey, offset: i64) {
        self.with_replicas(|replicas| replicas.advance_log_start(key, offset));
    }

    /// See [`Replicas::handle_log_start_checkpointed`].
    pub(crate) fn handle_log_start_checkpointed(&mut self, key: PartitionKey) {
        self.with_replicas(|replicas| replicas.handle_log_start_checkpointed(key));
    }
}

impl<S: Storage> Replicas<'_, S> {
    /// Deletes a leader's records below `offset`.
    pub(super) fn advance_log_start(&mut self, key: PartitionKey, offset: i64) {
        let (offset, Some(partition)) = (Offset(offset), self.table.get_mut(&key)) else { return };
        let last_deleted = Offset(offset.0.saturating_sub(1));
        if partition.locate(last_deleted) != Location::BelowStart {
            partition.delete_records_before(self.store, offset);
            // Followers learn the new log start offset from their fetch responses.
            partition.purgatory.expedite_follower_fetches();
        }

        self.advance_lost_segments_start(key, offset);
        self.maybe_advance_high_watermark(key);
        self.wake_delayed_fetches(key);
    }

    /// Gives up the records below `offset` whose segment files are missing.
    pub(super) fn advance_lost_segments_start(&mut self, key: PartitionKey, offset: Offset) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        let Some(missing_start) = partition.offsets.lost_segments_start() else { return };

        if self.store.missing_start(partition.log).is_none() {
            // Storage has restored the segments, or its log start offset has passed them.
            partition.offsets.resolve_lost_segments_start(self.store.offsets(partition.log));
            partition.repair.retry_now();
        } else if missing_start < offset {
            // In a tiered log, storage's start lags behind a new log start offset.
            let local_start =
                partition.offsets.local_start().min(Offset(self.store.offsets(partition.log).local_start));
            let still_missing = Some(offset).filter(|offset| *offset < local_start);
            partition.offsets.set_lost_segments_start(still_missing);
            self.store.set_missing_start(partition.log, still_missing.map(|offset| offset.0));
            partition.repair.retry_now();
            tracing::info!(
                "{}-{}: the log start offset is now {}",
                partition.name,
                key.index,
                partition.offsets.log_start_before_loss()
            );
        }
    }

    /// A higher log start offset has become durable. A DeleteRecords request may be waiting for that, here or at the leader.
    pub(super) fn handle_log_start_checkpointed(&mut self, key: PartitionKey) {
        let Some(partition) = self.table.get_mut(&key) else { return };
        if partition.tiered().is_some() && partition.offsets.lost_segments_start().is_none() {
            partition.trim_aborted(self.store);
        }
        if !partition.status.is_leader() {
            self.mark_follower_changed(key);
        }
        self.maybe_advance_high_watermark(key);
    }
}

/// Kafka Streams deletes the records of these topics as soon as it has consumed them. Foreign-key joins have their own topic names.
pub(super) fn is_repartition(topic: &str) -> bool {
    let is_join =
        ["-subscription-registration-", "-subscription-response-"].map(|it| topic.to_lowercase().contains(it));
    topic.ends_with("-repartition") || (topic.ends_with("-topic") && is_join.contains(&true))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_topics_that_streams_purges_are_held() {
        let held =
            ["a-repartition", "a-j-subscription-response-topic", "a-KTABLE-FK-JOIN-SUBSCRIPTION-REGISTRATION-06-topic"];
        assert!(held.into_iter().all(is_repartition));
        assert!(!["orders", "a-topic", "a-changelog"].into_iter().any(is_repartition));
    }
}
