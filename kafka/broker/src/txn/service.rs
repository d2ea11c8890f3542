//! The transaction coordinator as its shard sees it: checks against the metadata, the routing of markers, and the [`Coordinator`]
//! interface.

use super::coordinator::{Markers, TxnCoordinator};
use super::limits::KAFKA_RESIGNS_MS;
use super::query::{TxnQuery, TxnRequest};
use super::settings::TxnSettings;
use crate::BrokerSettings;
use crate::coordinator::Coordinator;
use crate::group::memory::LongIds;
use crate::group::offsets::TopicPartition;
use crate::io::Now;
use crate::memory::{MemoryLimit, Pool};
use crate::metadata::{Coordinated, MetadataImage, TRANSACTIONS_TOPIC, features};
use crate::partition::request::{ReplyTo, VerificationRequest};
use crate::store::ReadFault;
use protocol::ErrorCode;
use protocol::batch::BatchView;
use rustc_hash::FxHashMap;
use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

/// What partitions ask about one transaction, each with the name that its coordinator knows it by. Not empty.
pub(crate) type Verifications = Vec<(TopicPartition, VerificationRequest)>;

/// Markers, and the epoch of the coordinator that sends them.
pub(crate) type Sent = (Markers, i32);

/// Transactions on one shard.
#[derive(Debug)]
pub(crate) struct Transactions {
    pub(crate) coordinator: TxnCoordinator,

    /// What partitions have asked in this turn.
    pub(crate) verifications: Vec<VerificationRequest>,
    /// Markers that are out at this broker's shards, by the number of their tickets, and how many have not been answered.
    marking: FxHashMap<u64, (Markers, usize)>,

    /// Partitions of `__transaction_state` that have come from a running Kafka, and until when that may not know, in monotonic milliseconds.
    contested: HashMap<i32, u64>,
}

impl Transactions {
    pub(crate) fn new(settings: &BrokerSettings, shards: u16) -> Self {
        let mut coordinator = TxnCoordinator::new(TxnSettings::of(settings));
        coordinator.memory = Pool::new(MemoryLimit::Transactions.of_shard(&settings.statics, shards));
        coordinator.long_ids = LongIds::beside(coordinator.memory.max());
        Transactions {
            coordinator,
            verifications: Vec::new(),
            marking: FxHashMap::default(),
            contested: HashMap::new(),
        }
    }

    /// Passes a request on to the coordinator. Fails at once if this shard's metadata is too old for it.
    pub(crate) fn query(
        &mut self,
        now: Now,
        image: &MetadataImage,
        ticket: ReplyTo,
        question: TxnQuery,
    ) -> Result<(), ErrorCode> {
        let is_unknown =
            |at: &TopicPartition| image.topic(&at.topic).and_then(|topic| topic.partition(at.partition)).is_none();
        let is_behind = match &question {
            TxnQuery::Request(id, TxnRequest::Add { .. }) if self.is_contested(now, image, id) => true,
            // A partition that the metadata does not have would be taken for deleted, and get no marker.
            TxnQuery::Request(_, TxnRequest::Add { partitions, .. } | TxnRequest::Verify { partitions, .. }) => {
                partitions.iter().any(is_unknown)
            }
            TxnQuery::List(filter) => image.version() < filter.metadata_version,
            _ => false,
        };
        if is_behind {
            return Err(ErrorCode::CoordinatorLoadInProgress);
        }
        self.coordinator.ask(now, ticket, question);
        Ok(())
    }

    /// Takes this turn's verification requests, by transaction.
    pub(crate) fn take_verifications(&mut self, image: &MetadataImage) -> impl Iterator<Item = Verifications> + use<> {
        let mut by_transaction: BTreeMap<_, Verifications> = BTreeMap::new();
        for question in std::mem::take(&mut self.verifications) {
            // A partition that is gone has told those who waited.
            let Some(topic) = image.topic_by_id(question.key.topic) else { continue };
            let at = TopicPartition { topic: Arc::clone(&topic.name), partition: question.key.index };
            let of = (
                Arc::clone(&question.txn_verification.transactional_id),
                (question.producer_id, question.epoch),
                question.txn_verification.adds_partition,
            );
            by_transaction.entry(of).or_default().push((at, question));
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
        for at in &markers.partitions {
            let Some(state) = image.topic(&at.topic).and_then(|topic| topic.partition(at.partition)) else {
                // Its records went with it (KAFKA-5202).
                self.coordinator.marked(now, &markers.id, markers.round, at, Ok(()));
                continue;
            };
            let leader = state.leader;
            let none = || Markers { id: markers.id.clone(), partitions: Vec::new(), ..*markers };
            by_leader.entry(leader).or_insert_with(none).partitions.push(at.clone());
        }
        by_leader
    }

    /// These markers go to this broker's partitions, with tickets numbered `gather`.
    pub(crate) fn await_markers(&mut self, gather: u64, markers: Markers) {
        let open = markers.partitions.len();
        assert!(open > 0, "an empty round would never complete");
        self.marking.insert(gather, (markers, open));
    }

    /// A partition of this broker has answered; false if that was not to this shard's coordinator.
    pub(crate) fn handle_marker_result(&mut self, now: Now, ticket: ReplyTo, result: Result<(), ErrorCode>) -> bool {
        let Some((markers, open)) = self.marking.get_mut(&ticket.request_id) else { return false };
        let at = &markers.partitions[ticket.slot as usize];
        self.coordinator.marked(now, &markers.id, markers.round, at, result);
        *open -= 1;
        if *open == 0 {
            self.marking.remove(&ticket.request_id);
        }
        true
    }

    /// Notes what this broker has taken over since the image `old` from a Kafka that still runs.
    fn note_contested(&mut self, now: Now, image: &MetadataImage, old: &MetadataImage) {
        let (me, name) = (image.settings().node_id, Coordinated::Transactions.topic());
        let Some((was, is)) = old.topic(name).zip(image.topic(name)) else { return };
        for (was, is) in was.partitions.iter().zip(is.partitions.iter()) {
            let runs = || image.members().brokers.get(&was.leader).is_some_and(|broker| !broker.fenced);
            if is.leader == me && was.leader != me && runs() && !image.is_ringlog(was.leader) {
                self.contested.insert(is.partition_id, now.mono_ms + KAFKA_RESIGNS_MS);
            }
        }
    }

    fn is_contested(&self, now: Now, image: &MetadataImage, id: &str) -> bool {
        let contested = &self.contested;
        !contested.is_empty()
            && Coordinated::Transactions
                .home(image, id)
                .and_then(|home| contested.get(&home.partition_id))
                .is_some_and(|until_ms| now.mono_ms < *until_ms)
    }
}

impl Coordinator for Transactions {
    fn apply_image(&mut self, now: Now, old: &MetadataImage, new: &Arc<MetadataImage>) {
        self.note_contested(now, new, old);
        let coordinator = &mut self.coordinator;
        coordinator.partition_count = Coordinated::Transactions.partition_count(new);
        coordinator.settings.level = new.features().get(features::TRANSACTION_VERSION).copied().unwrap_or(0);
        coordinator.settings.may_be_deposed = new.has_peers();
        coordinator.settings.is_expiry_suspended = !new.permits_expiry();
        coordinator.take_read_only(new.region_role().is_read_only());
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
