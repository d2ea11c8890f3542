//! Requests that wait for the results of their partitions, like the delayed operations in Kafka's purgatory.
//!
//! A handler splits a request into one part per partition ([`SplitRequest`]). [`Broker::fan_out`] sends each part to
//! the shard that owns its partition, and keeps a [`PendingRequest`] with one slot per result. The request completes
//! when all slots are filled, or at its deadline. A fetch may also wait for `min_bytes`, and its slots are updated
//! meanwhile.
//!
//! Produce requests wait in `pending_produces` instead.

use super::admin_log::Requester;
use super::deadlines::Deadlines;
use super::pending_produces::ProduceStatus;
use crate::connections::sessions::{FetchPosition, SentOffsets, TopicPartition};
use crate::io::{ConnId, Origin, ShardId};
use crate::metadata::TopicImage;
use crate::partition::PartitionKey;
use crate::partition::request::{
    FetchParams, FetchResult, PartitionRequest, PartitionResponse, ReplyTo, RoutedRequest,
};
use crate::relay::inbound;
use crate::request::Header;
use crate::serve::host::Effect;
use crate::serve::shard_message::ShardMessage;
use crate::settings::Endpoint;
use crate::share::{dead_letters, leader};
use crate::store::{Chunk, Storage};
use crate::{Broker, api};
use protocol::{ErrorCode, Uuid};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A list that stores its first item inline. Most requests have one topic and one partition, and each separate
/// allocation would be a cache miss by the time the disk responds.
pub(crate) type InlineVec<T> = SmallVec<T, 1>;

/// One topic of a request, as the request named it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestedTopic {
    /// Empty if the request uses topic ids.
    pub(crate) name: Arc<str>,
    /// Zero if the request uses topic names.
    pub(crate) id: Uuid,
    /// The partition indexes. Each has one result slot.
    pub(crate) partitions: SmallVec<i32, 4>,
}

/// The API of a pending request, with what its response needs besides the partitions' results.
#[derive(Debug)]
pub(crate) enum RequestKind {
    Fetch(api::k01_fetch::DelayedFetch),
    ListOffsets,
    DeleteRecords(Box<Requester>),
    OffsetForLeaderEpoch,
    DescribeProducers,
    AlterReplicaLogDirs,
    /// The producer id of each marker, and the number of its topics.
    WriteTxnMarkers(Vec<(i64, usize)>),
}

/// A request that waits for the results of its partitions.
#[derive(Debug)]
pub(crate) struct PendingRequest<C> {
    pub(crate) origin: Origin,
    pub(crate) header: Header,
    /// When the request times out, in monotonic milliseconds.
    pub(crate) deadline_ms: Option<u64>,
    /// Topics and partitions in the request's order.
    pub(crate) topics: InlineVec<RequestedTopic>,
    /// The results so far: one slot for each partition of `topics`, in order.
    pub(crate) slots: InlineVec<Option<PartitionResponse<C>>>,
    /// The number of empty slots.
    pub(crate) missing: usize,
    pub(crate) kind: RequestKind,
}

impl<C> PendingRequest<C> {
    /// Each topic's name and partition results. `encode` gets a partition's index and its slot.
    pub(crate) fn results<T>(
        &self,
        encode: impl Fn(i32, &Option<PartitionResponse<C>>) -> T,
    ) -> impl Iterator<Item = (&str, Vec<T>)> {
        let mut slots = self.slots.iter();
        self.topics.iter().map(move |topic| {
            let partitions = topic.partitions.iter().zip(&mut slots).map(|(index, slot)| encode(*index, slot));
            (&*topic.name, partitions.collect())
        })
    }

    /// Adds a partition to a fetch that has begun.
    fn push_fetch_slot(
        &mut self,
        (partition, position): (TopicPartition, FetchPosition),
        result: FetchResult<C>,
    ) -> &mut api::k01_fetch::DelayedFetch {
        let RequestKind::Fetch(fetch) = &mut self.kind else { unreachable!("request ids are not reused") };
        match self.topics.last_mut().filter(|last| partition.0.is(&last.name, last.id)) {
            Some(last) => last.partitions.push(partition.1),
            None => {
                let (name, id) = partition.0.name_and_id();
                self.topics.push(RequestedTopic { name, id, partitions: SmallVec::from([partition.1]) })
            }
        }
        self.slots.push(Some(PartitionResponse::Fetch(result)));
        fetch.fetch_partitions.push((partition, position));
        fetch
    }
}

/// The pending requests of one shard's connections.
#[derive(Debug)]
pub(crate) struct PendingRequests<C> {
    /// By request id. Ids are never reused, so a late result finds no request.
    by_id: FxHashMap<u64, Box<PendingRequest<C>>>,
    deadlines: Deadlines,
    next_id: u64,
    /// Follower fetches that can complete. They do so at the end of the current input, so that one response covers more
    /// partitions.
    ready_follower_fetches: BTreeSet<u64>,
}

impl<C: Chunk> PendingRequests<C> {
    pub(crate) fn new() -> Self {
        PendingRequests {
            by_id: FxHashMap::default(),
            deadlines: Deadlines::default(),
            next_id: 0,
            ready_follower_fetches: BTreeSet::new(),
        }
    }

    /// Allocates a request id. Other operations that receive results from shards use these ids too.
    pub(super) fn next_id(&mut self) -> u64 {
        self.next_id += 1;
        self.next_id - 1
    }

    pub(super) fn get(&self, id: u64) -> Option<&PendingRequest<C>> {
        self.by_id.get(&id).map(|pending| &**pending)
    }

    fn insert(&mut self, pending: PendingRequest<C>) -> u64 {
        let id = self.next_id();
        self.by_id.insert(id, Box::new(pending));
        id
    }

    /// Schedules a request's deadline, unless it has completed already, as most fetches from memory have.
    fn schedule(&mut self, id: u64) {
        if let Some(deadline_ms) = self.by_id.get(&id).and_then(|pending| pending.deadline_ms) {
            self.deadlines.insert(deadline_ms, id);
        }
    }

    /// Removes a request and its deadline.
    fn remove(&mut self, id: u64) -> Option<Box<PendingRequest<C>>> {
        let pending = self.by_id.remove(&id)?;
        if let Some(deadline_ms) = pending.deadline_ms {
            self.deadlines.remove(deadline_ms, id);
        }
        Some(pending)
    }

    /// The earliest deadline, in monotonic milliseconds.
    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(deadline_ms, _)| deadline_ms)
    }

    /// The id of the first request whose deadline has passed.
    pub(super) fn first_expired(&self, mono_ms: u64) -> Option<u64> {
        self.deadlines.first().filter(|(deadline_ms, _)| *deadline_ms <= mono_ms).map(|(_, id)| id)
    }

    /// Stores one partition's result. Returns whether the request should complete now.
    #[inline]
    fn store_response(&mut self, reply_to: ReplyTo, response: PartitionResponse<C>) -> bool {
        let Some(pending) = self.by_id.get_mut(&reply_to.request_id) else { return false };
        let Some(slot) = pending.slots.get_mut(reply_to.slot as usize) else { return false };
        let may_complete = !matches!(&response, PartitionResponse::Fetch(fetched) if fetched.chunks.is_empty() && !fetched.ends_wait());
        if slot.replace(response).is_none() {
            pending.missing -= 1;
        } else if !may_complete {
            // Only the high watermark has moved, which completes no fetch. Checking all slots each time would be
            // quadratic.
            return false;
        }
        pending.missing == 0 && self.check_complete(reply_to.request_id)
    }

    /// Called when all slots are filled. Returns whether the request should complete now. A fetch may wait for more
    /// bytes, and a follower's is queued for [`PendingRequests::pop_ready`].
    fn check_complete(&mut self, id: u64) -> bool {
        let Some(pending) = self.by_id.get(&id) else { return false };
        debug_assert_eq!(pending.missing, 0);
        let RequestKind::Fetch(fetch) = &pending.kind else { return true };
        if self.ready_follower_fetches.contains(&id) || !fetch.can_complete(&pending.slots) {
            return false;
        }
        if fetch.is_replica {
            self.ready_follower_fetches.insert(id);
        }
        !fetch.is_replica
    }

    /// The id of the next follower fetch that can complete.
    pub(super) fn pop_ready(&mut self) -> Option<u64> {
        self.ready_follower_fetches.pop_first()
    }

    /// Ends a request's wait. Returns whether it should complete now, with the results that it has.
    pub(super) fn expire(&mut self, id: u64) -> bool {
        let Some(pending) = self.by_id.get_mut(&id) else { return false };
        match &mut pending.kind {
            // `max_wait_ms` limits the wait for new records only. Reads from a disk, the bucket or another shard must finish.
            RequestKind::Fetch(fetch) if pending.missing > 0 => {
                fetch.is_expired = true;
                if let Some(deadline_ms) = pending.deadline_ms.take() {
                    self.deadlines.remove(deadline_ms, id);
                }
                false
            }
            _ => true,
        }
    }

    /// The ids of a connection's delayed fetches, oldest first.
    fn fetches_of(&self, conn: ConnId) -> Vec<u64> {
        let of_conn = self.by_id.iter().filter(|(_, pending)| pending.origin.conn == conn);
        let fetches = of_conn.filter(|(_, pending)| matches!(pending.kind, RequestKind::Fetch(_)));
        let mut ids: Vec<u64> = fetches.map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids
    }

    /// Adds an idle partition of a fetch session to a delayed fetch. Its slot starts with the offsets that the client
    /// already has, so the response never waits for it.
    pub(super) fn add_fetch_slot(
        &mut self,
        id: u64,
        (partition, position): (TopicPartition, FetchPosition),
        sent: SentOffsets,
        owner: Option<ShardId>,
    ) {
        let Some(pending) = self.by_id.get_mut(&id) else { return };
        let fetch = pending.push_fetch_slot((partition, position), sent.to_result());
        if let Some(owner) = owner.filter(|owner| !fetch.delaying_shards.contains(owner)) {
            fetch.delaying_shards.push(owner);
        }
    }

    /// Adds the records of a parked partition to a follower's fetch, which then completes. It reserves space for `more`.
    pub(super) fn add_fetch_result(
        &mut self,
        id: u64,
        partition: (TopicPartition, FetchPosition),
        result: FetchResult<C>,
        more: usize,
    ) {
        let Some(pending) = self.by_id.get_mut(&id) else { return };
        pending.slots.reserve(1 + more);
        pending.push_fetch_slot(partition, result).fetch_partitions.reserve(more);
        if pending.missing == 0 {
            self.check_complete(id);
        }
    }
}

/// A request split into one part per partition, as a handler builds it for [`Broker::fan_out`].
#[derive(Debug)]
pub(crate) struct SplitRequest<C> {
    pub(crate) topics: InlineVec<RequestedTopic>,
    pub(crate) slots: InlineVec<Option<PartitionResponse<C>>>,
    /// The owner, slot, partition and operation of each part that has no result yet.
    requests: InlineVec<(ShardId, u32, PartitionKey, PartitionRequest<C>)>,
}

impl<C> SplitRequest<C> {
    pub(crate) fn new() -> Self {
        SplitRequest { topics: SmallVec::new(), slots: SmallVec::new(), requests: SmallVec::new() }
    }

    /// Starts the next topic. The partitions that are added next belong to it.
    pub(crate) fn add_topic(&mut self, name: Arc<str>, id: Uuid) {
        self.topics.push(RequestedTopic { name, id, partitions: SmallVec::new() });
    }

    fn push_slot(&mut self, index: i32, response: Option<PartitionResponse<C>>) -> u32 {
        let Some(topic) = self.topics.last_mut() else { unreachable!("`add_topic` comes first") };
        topic.partitions.push(index);
        self.slots.push(response);
        (self.slots.len() - 1) as u32
    }

    /// Adds a partition whose result is known already, such as an authorization error.
    pub(crate) fn add_result(&mut self, index: i32, response: PartitionResponse<C>) {
        self.push_slot(index, Some(response));
    }

    /// Adds a partition for the shard `owner` to serve.
    pub(crate) fn add_request(&mut self, owner: ShardId, key: PartitionKey, request: PartitionRequest<C>) {
        let slot = self.push_slot(key.index, None);
        self.requests.push((owner, slot, key, request));
    }

    /// The parts that are fetches, with their owners.
    pub(crate) fn fetches(&mut self) -> impl Iterator<Item = (ShardId, &mut FetchParams)> {
        self.requests.iter_mut().filter_map(|(owner, _, _, request)| match request {
            PartitionRequest::Fetch(fetch) => Some((*owner, fetch)),
            _ => None,
        })
    }
}

impl<S: Storage> Broker<S> {
    /// The shard that owns a partition of `topic`, and the partition's key.
    pub(crate) fn locate(&self, topic: &TopicImage, index: i32) -> Result<(ShardId, PartitionKey), ErrorCode> {
        topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok((self.image.owner(topic.id, index, self.shard_count), PartitionKey { topic: topic.id, index }))
    }

    /// The endpoint and epoch of a partition's leader, if that is another broker (KIP-951). The endpoint is on the
    /// listener that `conn` uses.
    pub(crate) fn leader_hint(&self, conn: ConnId, key: PartitionKey) -> Option<(Endpoint, i32)> {
        let topic = self.image.topic_by_id(key.topic)?;
        let state = topic.partition(key.index).filter(|state| state.leader != self.settings.node_id)?;
        let listener = self.settings.listener_at(self.connections.by_id.get(&conn)?.client.local);
        Some((self.image.endpoint(state.leader, listener)?, state.leader_epoch))
    }

    /// Sends the parts of a request to their owners, and returns the request's id. The request completes when all
    /// results have arrived or its deadline has passed, possibly before this call returns.
    pub(crate) fn fan_out(
        &mut self,
        origin: Origin,
        header: &Header,
        deadline_ms: Option<u64>,
        parts: SplitRequest<S::Chunk>,
        kind: RequestKind,
    ) -> u64 {
        let missing = parts.requests.len();
        let pending = PendingRequest {
            origin,
            header: header.clone(),
            deadline_ms,
            topics: parts.topics,
            slots: parts.slots,
            missing,
            kind,
        };

        let id = self.pending_requests.insert(pending);
        let own = if self.relay.is_active { self.relay_queries(id, parts.requests) } else { parts.requests };
        self.send_to_shards(id, own);
        if missing == 0 && self.pending_requests.check_complete(id) {
            self.complete_request(id);
        }

        self.pending_requests.schedule(id);
        id
    }

    /// Sends one message to each other shard that owns some of the partitions, and serves this shard's own.
    pub(super) fn send_to_shards(
        &mut self,
        request_id: u64,
        requests: InlineVec<(ShardId, u32, PartitionKey, PartitionRequest<S::Chunk>)>,
    ) {
        // Usually this shard owns all partitions, and no grouping is needed.
        if requests.iter().all(|(owner, ..)| *owner == self.shard) {
            return self.handle_partition_requests(
                self.shard,
                request_id,
                requests.into_iter().map(|(_, slot, key, request)| (slot, key, request)),
            );
        }

        let mut by_owner: BTreeMap<ShardId, Vec<RoutedRequest<S::Chunk>>> = BTreeMap::new();
        for (owner, slot, key, request) in requests {
            by_owner.entry(owner).or_default().push((slot, key, request));
        }

        // The local parts go last, because they may complete the request.
        let local = by_owner.remove(&self.shard);
        for (to, parts) in by_owner {
            self.effects.push_back(Effect::Send { to, msg: ShardMessage::PartitionRequests { request_id, parts } });
        }

        if let Some(parts) = local {
            self.handle_partition_requests(self.shard, request_id, parts);
        }
    }

    /// Passes the parts of a request from `shard`, which may be this one, to the partitions here.
    pub(crate) fn handle_partition_requests(
        &mut self,
        shard: ShardId,
        request_id: u64,
        parts: impl IntoIterator<Item = RoutedRequest<S::Chunk>>,
    ) {
        self.partitions.handle_requests(self.now, shard, request_id, parts);
        self.drain_partitions();
    }

    /// Returns a partition's result to the shard that holds its request.
    pub(crate) fn send_partition_response(&mut self, reply_to: ReplyTo, response: PartitionResponse<S::Chunk>) {
        if reply_to.shard == self.shard {
            self.handle_partition_response(self.shard, reply_to, response);
        } else {
            self.outgoing_responses.entry(reply_to.shard).or_default().push((reply_to, response));
        }
    }

    /// Passes a partition's result to whatever waits for it. It may arrive after the deadline, or repeatedly for a
    /// delayed fetch.
    pub(crate) fn handle_partition_response(
        &mut self,
        from: ShardId,
        reply_to: ReplyTo,
        response: PartitionResponse<S::Chunk>,
    ) {
        if let PartitionResponse::Produce(result) = response {
            return api::k00_produce::resolve(
                self,
                reply_to,
                result.map_or_else(ProduceStatus::failed, ProduceStatus::Acknowledged),
            );
        }

        if inbound::SLOTS.contains(&reply_to.slot) {
            return self.handle_forwarded_result(reply_to, response);
        }

        // The broker also makes partition requests of its own, for share groups and transaction markers.
        if matches!(reply_to.slot, leader::SLOT | dead_letters::SLOT) {
            return self.handle_share_log_read(reply_to, response);
        }

        if let PartitionResponse::ListOffsets(end) = response
            && self.share_offset_requests.contains_key(&reply_to.request_id)
        {
            return api::k90_describe_share_group_offsets::handle_local_offset(self, reply_to, end);
        }

        if let PartitionResponse::WriteTxnMarker(result) = response
            && self.coordinators.transactions.handle_marker_result(self.now, reply_to, result)
        {
            return;
        }

        if let PartitionResponse::Fetch(fetched) = &response
            && let Some(pending) = self.pending_requests.get(reply_to.request_id)
        {
            self.note_traffic(pending.origin, from, fetched.size_bytes());
            if fetched.code == ErrorCode::NotLeaderOrFollower && self.relay_refused_fetch(reply_to) {
                return;
            }
        }
        self.store_partition_response(reply_to, response);
    }

    /// Gives a pending request one of its results, which may complete it.
    #[inline]
    pub(super) fn store_partition_response(&mut self, reply_to: ReplyTo, response: PartitionResponse<S::Chunk>) {
        if self.pending_requests.store_response(reply_to, response) {
            self.complete_request(reply_to.request_id);
        }
    }

    /// Removes a request, and has its API's handler respond with the results that it has.
    pub(super) fn complete_request(&mut self, id: u64) {
        let Some(pending) = self.pending_requests.remove(id) else { return };
        match &pending.kind {
            RequestKind::Fetch(fetch) => {
                self.cancel_delayed_fetch(id, fetch);
                api::k01_fetch::finish(self, &pending, fetch);
            }
            RequestKind::ListOffsets => api::k02_list_offsets::finish(self, &pending),
            RequestKind::DeleteRecords(_) => api::k21_delete_records::finish(self, &pending),
            RequestKind::OffsetForLeaderEpoch => api::k23_offset_for_leader_epoch::finish(self, &pending),
            RequestKind::DescribeProducers => api::k61_describe_producers::finish(self, &pending),
            RequestKind::WriteTxnMarkers(markers) => api::k27_write_txn_markers::finish(self, &pending, markers),
            RequestKind::AlterReplicaLogDirs => api::k34_alter_replica_log_dirs::finish(self, &pending),
        }
    }

    /// Notifies the owners of a delayed fetch's partitions that it no longer waits for new records.
    fn cancel_delayed_fetch(&mut self, id: u64, fetch: &api::k01_fetch::DelayedFetch) {
        for &owner in &fetch.delaying_shards {
            if owner == self.shard {
                self.partitions.cancel_delayed_fetch(self.shard, id);
            } else {
                self.effects
                    .push_back(Effect::Send { to: owner, msg: ShardMessage::CancelDelayedFetch { request_id: id } });
            }
        }
    }

    /// Drops the delayed fetches of a closed connection.
    pub(crate) fn cancel_fetches(&mut self, conn: ConnId) {
        for id in self.pending_requests.fetches_of(conn) {
            if let Some(pending) = self.pending_requests.remove(id)
                && let RequestKind::Fetch(fetch) = &pending.kind
            {
                self.cancel_delayed_fetch(id, fetch);
            }
        }
    }
}
