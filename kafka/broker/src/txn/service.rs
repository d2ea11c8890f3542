//! Connects the transaction coordinator to its shard: checks against the metadata, the routing of markers, and the
//! [`Coordinator`] interface.
//!
//! During a migration from Kafka, after taking a partition of `__transaction_state` over from a running Kafka broker,
//! the coordinator returns `COORDINATOR_LOAD_IN_PROGRESS` to AddPartitionsToTxn and AddOffsetsToTxn for 1 s. Otherwise
//! that broker, whose metadata may be stale, could still act as the coordinator and fail the producer's EndTxn with
//! `INVALID_TXN_STATE`. When the coordinator moves from one Kafka broker to another, EndTxn can still fail with that
//! error, as in any Kafka cluster, and that transaction does not commit.

use super::coordinator::{Markers, TxnCoordinator};
use super::limits::TAKEOVER_GRACE_MS;
use super::operation::{TxnOperation, TxnRequest};
use super::settings::TxnSettings;
use crate::BrokerSettings;
use crate::coordinator::Coordinator;
use crate::group::memory::OversizedNameBudget;
use crate::group::offsets::TopicPartition;
use crate::io::Now;
use crate::memory::{MemoryLimit, Pool};
use crate::metadata::{CoordinatorType, MetadataImage, TRANSACTIONS_TOPIC, features};
use crate::partition::request::{ReplyTo, VerificationRequest};
use crate::store::ReadFault;
use protocol::ErrorCode;
use protocol::batch::BatchView;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// The verification requests of one transaction, each with its topic name and partition. It is never empty.
pub(crate) type Verifications = Vec<(TopicPartition, VerificationRequest)>;

/// Markers, and the epoch of the coordinator that sends them.
pub(crate) type MarkersWithEpoch = (Markers, i32);

/// One shard's transaction coordinator, and its verifications and markers in flight.
#[derive(Debug)]
pub(crate) struct Transactions {
    pub(crate) coordinator: TxnCoordinator,

    /// The verifications that this shard's partitions have requested while it handles the current event.
    pub(crate) verifications: Vec<VerificationRequest>,
    /// The markers in flight to this broker's partitions, by request id, and the number of results that are
    /// outstanding.
    local_markers: FxHashMap<u64, (Markers, usize)>,

    /// The partitions of `__transaction_state` that were taken over from a running Kafka broker, and until when that
    /// broker may still act as their coordinator, in monotonic milliseconds.
    takeover_grace_until_ms: HashMap<i32, u64>,
}

impl Transactions {
    pub(crate) fn new(settings: &BrokerSettings, shards: u16) -> Self {
        let mut coordinator = TxnCoordinator::new(TxnSettings::of(settings));
        coordinator.memory = Pool::new(MemoryLimit::Transactions.of_shard(&settings.statics, shards));
        coordinator.oversized_names = OversizedNameBudget::for_limit(coordinator.memory.max());
        Transactions {
            coordinator,
            verifications: Vec::new(),
            local_markers: FxHashMap::default(),
            takeover_grace_until_ms: HashMap::new(),
        }
    }

    /// Passes a request on to the coordinator. Fails at once with `COORDINATOR_LOAD_IN_PROGRESS` if this shard's
    /// metadata image is too old for the request, or if the request adds partitions just after a takeover from Kafka.
    pub(crate) fn submit(
        &mut self,
        now: Now,
        image: &MetadataImage,
        reply_to: ReplyTo,
        operation: TxnOperation,
    ) -> Result<(), ErrorCode> {
        let is_unknown = |topic_partition: &TopicPartition| {
            image.topic(&topic_partition.topic).and_then(|topic| topic.partition(topic_partition.partition)).is_none()
        };
        let must_retry = match &operation {
            TxnOperation::Request(id, TxnRequest::Add { .. }) if self.is_in_takeover_grace(now, image, id) => true,
            // A partition that is missing from the metadata would be treated as deleted, and get no marker.
            TxnOperation::Request(_, TxnRequest::Add { partitions, .. } | TxnRequest::Verify { partitions, .. }) => {
                partitions.iter().any(is_unknown)
            }
            TxnOperation::List(filter) => image.end_offset() < filter.metadata_offset,
            _ => false,
        };
        if must_retry {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        self.coordinator.handle_operation(now, reply_to, operation);
        Ok(())
    }

    /// Takes the pending verification requests, grouped by transaction.
    pub(crate) fn take_verifications(&mut self, image: &MetadataImage) -> impl Iterator<Item = Verifications> + use<> {
        let mut by_transaction: BTreeMap<_, Verifications> = BTreeMap::new();
        for request in std::mem::take(&mut self.verifications) {
            // A deleted partition has already failed its waiting appends.
            let Some(topic) = image.topic_by_id(request.key.topic) else { continue };
            let topic_partition = TopicPartition { topic: Arc::clone(&topic.name), partition: request.key.index };
            let transaction = (
                Arc::clone(&request.txn_verification.transactional_id),
                (request.producer_id, request.epoch),
                request.txn_verification.adds_partition,
            );
            by_transaction.entry(transaction).or_default().push((topic_partition, request));
        }
        by_transaction.into_values()
    }

    /// Splits markers by the leaders of their partitions.
    pub(crate) fn route_markers(
        &mut self,
        now: Now,
        image: &MetadataImage,
        markers: &Markers,
    ) -> BTreeMap<i32, Markers> {
        let mut by_leader = BTreeMap::new();
        for topic_partition in &markers.partitions {
            let Some(state) =
                image.topic(&topic_partition.topic).and_then(|topic| topic.partition(topic_partition.partition))
            else {
                // The partition was deleted, so it needs no marker (KAFKA-5202).
                self.coordinator.handle_marker_result(
                    now,
                    &markers.id,
                    markers.marker_sequence,
                    topic_partition,
                    Ok(()),
                );
                continue;
            };
            let leader = state.leader;
            let empty = || Markers { id: markers.id.clone(), partitions: Vec::new(), ..*markers };
            by_leader.entry(leader).or_insert_with(empty).partitions.push(topic_partition.clone());
        }
        by_leader
    }

    /// Tracks markers that are sent to this broker's partitions. Each result identifies its partition by a `slot`,
    /// which is an index into `markers.partitions`.
    pub(crate) fn await_markers(&mut self, request_id: u64, markers: Markers) {
        let outstanding = markers.partitions.len();
        assert!(outstanding > 0, "an empty set of markers would never complete");
        let earlier = self.local_markers.insert(request_id, (markers, outstanding));
        assert!(earlier.is_none(), "each set of markers in flight has its own request id");
    }

    /// Handles a marker's result from a partition of this broker. Returns false if this shard's coordinator did not
    /// send it.
    pub(crate) fn handle_marker_result(&mut self, now: Now, reply_to: ReplyTo, result: Result<(), ErrorCode>) -> bool {
        let Some((markers, outstanding)) = self.local_markers.get_mut(&reply_to.request_id) else { return false };
        let topic_partition = &markers.partitions[reply_to.slot as usize];
        self.coordinator.handle_marker_result(now, &markers.id, markers.marker_sequence, topic_partition, result);
        *outstanding -= 1;
        if *outstanding == 0 {
            self.local_markers.remove(&reply_to.request_id);
        }
        true
    }

    /// Records the partitions that this broker has taken over from a running Kafka broker since the image `old`.
    fn start_takeover_grace(&mut self, now: Now, image: &MetadataImage, old: &MetadataImage) {
        let (node_id, name) = (image.settings().node_id, CoordinatorType::Transactions.topic());
        let Some((before, after)) = old.topic(name).zip(image.topic(name)) else { return };
        for (before, after) in before.partitions.iter().zip(after.partitions.iter()) {
            let is_running = || image.members().brokers.get(&before.leader).is_some_and(|broker| !broker.fenced);
            if after.leader == node_id && before.leader != node_id && is_running() && !image.is_ringlog(before.leader) {
                self.takeover_grace_until_ms.insert(after.partition_id, now.mono_ms + TAKEOVER_GRACE_MS);
            }
        }
    }

    fn is_in_takeover_grace(&self, now: Now, image: &MetadataImage, id: &str) -> bool {
        !self.takeover_grace_until_ms.is_empty()
            && CoordinatorType::Transactions
                .partition_for(image, id)
                .and_then(|state_partition| self.takeover_grace_until_ms.get(&state_partition.partition_id))
                .is_some_and(|until_ms| now.mono_ms < *until_ms)
    }
}

impl Coordinator for Transactions {
    fn apply_image(&mut self, now: Now, old: &MetadataImage, new: &Arc<MetadataImage>) {
        self.start_takeover_grace(now, new, old);
        let coordinator = &mut self.coordinator;
        coordinator.partition_count = CoordinatorType::Transactions.partition_count(new);
        coordinator.settings.feature_level = new.features().get(features::TRANSACTION_VERSION).copied().unwrap_or(0);
        coordinator.settings.may_be_zombie = new.has_peers();
        coordinator.settings.is_expiry_suspended = !new.permits_expiry();
        coordinator.apply_read_only(new.region_role().is_read_only());
    }

    fn begin_load(&mut self, partition: i32) {
        self.coordinator.begin_load(partition);
    }

    fn replay(&mut self, partition: i32, batch: &BatchView<'_>) {
        if let Err(error) = self.coordinator.replay(partition, batch) {
            tracing::error!(
                partition,
                offset = batch.base_offset(),
                error,
                "records of {TRANSACTIONS_TOPIC} cannot be read; the partition's transactional ids are not served"
            );
        }
    }

    fn finish_load(&mut self, now: Now, partition: i32) {
        self.coordinator.finish_load(now, partition);
    }

    fn fail_load(&mut self, _: Now, partition: i32, fault: &ReadFault) {
        tracing::error!(partition, ?fault, "{TRANSACTIONS_TOPIC} cannot be read; its transactional ids are not served");
        self.coordinator.fail_load(partition);
    }

    fn unload(&mut self, _: Now, partition: i32) {
        self.coordinator.unload(partition);
    }

    fn appended(&mut self, now: Now, token: u64, result: Result<(), ErrorCode>) {
        self.coordinator.appended(now, token, result);
    }

    fn next_deadline(&self) -> Option<u64> {
        self.coordinator.next_deadline()
    }

    fn handle_timers(&mut self, now: Now) {
        self.coordinator.handle_timers(now);
    }
}
