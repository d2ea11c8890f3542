//! The parts of one request while they are out at the shards that own their partitions: split, gathered, answered.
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
use crate::request::Header;
use crate::serve::effects::Effect;
use crate::serve::shard_message::ShardMessage;
use crate::settings::Endpoint;
use crate::share::{dead_letters, leader};
use crate::store::{Chunk, Store};
use crate::{Broker, api};
use protocol::{ErrorCode, Uuid};
use rustc_hash::FxHashMap;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Most requests have one topic and one partition. These lie in the gather itself: by the time a disk has answered, each allocation
/// of their own is a miss of the cache.
pub(crate) type InlineVec<T> = SmallVec<[T; 1]>;

/// One topic of a request, as the request named it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestedTopic {
    /// Its name, empty where the request has ids.
    pub(crate) name: Arc<str>,
    /// Its id, zero where the request has names.
    pub(crate) id: Uuid,
    /// Its partitions; each is one slot of the gather.
    pub(crate) partitions: SmallVec<[i32; 4]>,
}

/// What kind of request waits, and what its answer needs besides the parts.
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

/// One request that waits for parts.
#[derive(Debug)]
pub(crate) struct PendingRequest<C> {
    /// Whose request it is.
    pub(crate) origin: Origin,
    /// Its header.
    pub(crate) header: Header,
    /// When waiting ends, monotonic milliseconds.
    pub(crate) deadline_ms: Option<u64>,
    /// Topics and partitions in the request's order.
    pub(crate) topics: InlineVec<RequestedTopic>,
    /// The answers so far: one slot for each partition of `topics`, in order.
    pub(crate) slots: InlineVec<Option<PartitionResponse<C>>>,
    /// Number of empty slots.
    pub(crate) open: usize,
    pub(crate) kind: RequestKind,
}

impl<C> PendingRequest<C> {
    /// The name of each topic, with what `encode` makes of the index and slot of each of its partitions.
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
}

/// The requests of one shard that wait for parts.
#[derive(Debug)]
pub(crate) struct PendingRequests<C> {
    /// By a number that is never reused.
    by_id: FxHashMap<u64, Box<PendingRequest<C>>>,
    /// When each gives up waiting.
    deadlines: Deadlines,
    next: u64,
    /// Followers' fetches that have enough. They are answered when the input is done with, so that more partitions come along.
    ready: BTreeSet<u64>,
}

impl<C: Chunk> PendingRequests<C> {
    pub(crate) fn new() -> Self {
        PendingRequests {
            by_id: FxHashMap::default(),
            deadlines: Deadlines::default(),
            next: 0,
            ready: BTreeSet::new(),
        }
    }

    /// A number for tickets that no others have.
    pub(super) fn next_id(&mut self) -> u64 {
        self.next += 1;
        self.next - 1
    }

    pub(super) fn get(&self, id: u64) -> Option<&PendingRequest<C>> {
        self.by_id.get(&id).map(|gather| &**gather)
    }

    /// Keeps a gather until its last part or its deadline.
    fn open(&mut self, gather: PendingRequest<C>) -> u64 {
        let id = self.next_id();
        self.by_id.insert(id, Box::new(gather));
        id
    }

    /// Schedules the deadline of a gather, unless it is complete already, as most fetches from memory are.
    fn schedule(&mut self, id: u64) {
        if let Some(deadline_ms) = self.by_id.get(&id).and_then(|gather| gather.deadline_ms) {
            self.deadlines.insert(deadline_ms, id);
        }
    }

    /// Takes a gather out: it is complete, late or no longer wanted.
    fn close(&mut self, id: u64) -> Option<Box<PendingRequest<C>>> {
        let gather = self.by_id.remove(&id)?;
        if let Some(deadline_ms) = gather.deadline_ms {
            self.deadlines.remove(deadline_ms, id);
        }
        Some(gather)
    }

    /// When the first of them gives up, in monotonic milliseconds.
    pub(super) fn next_deadline(&self) -> Option<u64> {
        self.deadlines.first().map(|(deadline_ms, _)| deadline_ms)
    }

    /// The first gather whose deadline has come.
    pub(super) fn first_expired(&self, mono_ms: u64) -> Option<u64> {
        self.deadlines.first().filter(|(deadline_ms, _)| *deadline_ms <= mono_ms).map(|(_, id)| id)
    }

    /// Takes the result of one part. Returns whether to respond now.
    #[inline]
    fn fill(&mut self, ticket: ReplyTo, tell: PartitionResponse<C>) -> bool {
        let Some(gather) = self.by_id.get_mut(&ticket.request_id) else { return false };
        let Some(slot) = gather.slots.get_mut(ticket.slot as usize) else { return false };
        let has_news =
            !matches!(&tell, PartitionResponse::Fetch(fetched) if fetched.chunks.is_empty() && !fetched.ends_wait());
        if slot.replace(tell).is_none() {
            gather.open -= 1;
        } else if !has_news {
            // Only its high watermark has moved: that completes nothing, and to look at all parts each time would be quadratic.
            return false;
        }
        gather.open == 0 && self.is_complete(ticket.request_id)
    }

    /// All parts are there. Returns whether to respond now: a fetch may wait for more, and a follower's for [`PendingRequests::pop_ready`].
    fn is_complete(&mut self, id: u64) -> bool {
        let Some(gather) = self.by_id.get(&id) else { return false };
        let RequestKind::Fetch(wait) = &gather.kind else { return true };
        if self.ready.contains(&id) || !wait.can_complete(&gather.slots) {
            return false;
        }
        if wait.is_replica {
            self.ready.insert(id);
        }
        !wait.is_replica
    }

    /// The next fetch of a follower that has enough.
    pub(super) fn pop_ready(&mut self) -> Option<u64> {
        self.ready.pop_first()
    }

    /// Ends the wait of a gather. Returns whether to respond now, with what there is.
    pub(super) fn expire(&mut self, id: u64) -> bool {
        let Some(gather) = self.by_id.get_mut(&id) else { return false };
        match &mut gather.kind {
            // Batches are on their way from a disk or another shard: not a wait for data.
            RequestKind::Fetch(wait) if gather.open > 0 => {
                wait.is_expired = true;
                if let Some(deadline_ms) = gather.deadline_ms.take() {
                    self.deadlines.remove(deadline_ms, id);
                }
                false
            }
            _ => true,
        }
    }

    /// The waiting fetches of a connection, oldest first.
    fn fetches_of(&self, conn: ConnId) -> Vec<u64> {
        let of_conn = self.by_id.iter().filter(|(_, gather)| gather.origin.conn == conn);
        let fetches = of_conn.filter(|(_, gather)| matches!(gather.kind, RequestKind::Fetch(_)));
        let mut ids: Vec<u64> = fetches.map(|(id, _)| *id).collect();
        ids.sort_unstable();
        ids
    }

    /// Adds a partition to a waiting fetch. The slot starts with what the client already has, so the response never waits for it.
    pub(super) fn add_fetch_slot(
        &mut self,
        id: u64,
        (place, want): (TopicPartition, FetchPosition),
        told: SentOffsets,
        owner: Option<ShardId>,
    ) {
        let Some(gather) = self.by_id.get_mut(&id) else { return };
        let RequestKind::Fetch(wait) = &mut gather.kind else { return };
        let (name, id) = place.0.name_and_id();
        match gather.topics.last_mut().filter(|last| last.id == id && last.name == name) {
            Some(last) => last.partitions.push(place.1),
            None => gather.topics.push(RequestedTopic { name, id, partitions: smallvec::smallvec![place.1] }),
        }

        let SentOffsets { high_watermark, last_stable_offset, log_start } = told;
        let unchanged =
            FetchResult { high_watermark, last_stable_offset, log_start, ..FetchResult::failed(ErrorCode::None) };
        gather.slots.push(Some(PartitionResponse::Fetch(unchanged)));
        wait.positions.push((place, want));
        if let Some(owner) = owner.filter(|owner| !wait.watching_shards.contains(owner)) {
            wait.watching_shards.push(owner);
        }
    }
}

/// The parts of a request in the making.
#[derive(Debug)]
pub(crate) struct SplitRequest<C> {
    pub(crate) topics: InlineVec<RequestedTopic>,
    pub(crate) slots: InlineVec<Option<PartitionResponse<C>>>,
    asks: InlineVec<(ShardId, u32, PartitionKey, PartitionRequest<C>)>,
}

impl<C> SplitRequest<C> {
    pub(crate) fn new() -> Self {
        SplitRequest { topics: SmallVec::new(), slots: SmallVec::new(), asks: SmallVec::new() }
    }

    /// Begins the next topic.
    pub(crate) fn add_topic(&mut self, name: Arc<str>, id: Uuid) {
        self.topics.push(RequestedTopic { name, id, partitions: SmallVec::new() });
    }

    fn slot(&mut self, index: i32, tell: Option<PartitionResponse<C>>) -> u32 {
        let Some(topic) = self.topics.last_mut() else { unreachable!("a partition comes after its topic") };
        topic.partitions.push(index);
        self.slots.push(tell);
        (self.slots.len() - 1) as u32
    }

    /// Adds a partition whose answer is known already.
    pub(crate) fn add_result(&mut self, index: i32, tell: PartitionResponse<C>) {
        self.slot(index, Some(tell));
    }

    /// Adds a partition whose owner is asked.
    pub(crate) fn add_request(&mut self, owner: ShardId, key: PartitionKey, ask: PartitionRequest<C>) {
        let slot = self.slot(key.index, None);
        self.asks.push((owner, slot, key, ask));
    }

    /// The parts that are fetches, with their owners.
    pub(crate) fn fetches(&mut self) -> impl Iterator<Item = (ShardId, &mut FetchParams)> {
        self.asks.iter_mut().filter_map(|(owner, _, _, ask)| match ask {
            PartitionRequest::Fetch(fetch) => Some((*owner, fetch)),
            _ => None,
        })
    }
}

impl<S: Store> Broker<S> {
    /// Where a partition of `topic` lives.
    pub(crate) fn locate(&self, topic: &TopicImage, index: i32) -> Result<(ShardId, PartitionKey), ErrorCode> {
        topic.partition(index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        Ok((self.image.owner(topic.id, index, self.shard_count), PartitionKey { topic: topic.id, index }))
    }

    /// The endpoint and epoch of a partition's leader for a client of ours, if that is another broker.
    pub(crate) fn leader_hint(&self, conn: ConnId, key: PartitionKey) -> Option<(Endpoint, i32)> {
        let topic = self.image.topic_by_id(key.topic)?;
        let state = topic.partition(key.index).filter(|state| state.leader != self.settings.node_id)?;
        let listener = self.settings.listener_at(self.connections.by_id.get(&conn)?.client.local);
        Some((self.image.endpoint(state.leader, listener)?, state.leader_epoch))
    }

    /// Sends the parts of a request to their owners and answers it once all, or the deadline, have come.
    pub(crate) fn fan_out(
        &mut self,
        origin: Origin,
        header: &Header,
        deadline_ms: Option<u64>,
        parts: SplitRequest<S::Chunk>,
        kind: RequestKind,
    ) -> u64 {
        let open = parts.asks.len();
        let gather = PendingRequest {
            origin,
            header: header.clone(),
            deadline_ms,
            topics: parts.topics,
            slots: parts.slots,
            open,
            kind,
        };
        let id = self.pending_requests.open(gather);
        self.send_to_owners(id, parts.asks);
        if open == 0 && self.pending_requests.is_complete(id) {
            self.complete_request(id);
        }
        self.pending_requests.schedule(id);
        id
    }

    pub(super) fn send_to_owners(
        &mut self,
        gather: u64,
        asks: InlineVec<(ShardId, u32, PartitionKey, PartitionRequest<S::Chunk>)>,
    ) {
        // On one shard, and in most requests on several, all parts are ours: nothing to sort.
        if asks.iter().all(|(owner, ..)| *owner == self.shard) {
            return self.handle_partition_requests(
                self.shard,
                gather,
                asks.into_iter().map(|(_, slot, key, ask)| (slot, key, ask)),
            );
        }
        let mut by_owner: BTreeMap<ShardId, Vec<RoutedRequest<S::Chunk>>> = BTreeMap::new();
        for (owner, slot, key, ask) in asks {
            by_owner.entry(owner).or_default().push((slot, key, ask));
        }
        // Ours last: with them the request may be complete.
        let ours = by_owner.remove(&self.shard);
        for (to, parts) in by_owner {
            self.effects
                .push_back(Effect::Send { to, msg: ShardMessage::PartitionRequests { request_id: gather, parts } });
        }
        if let Some(parts) = ours {
            self.handle_partition_requests(self.shard, gather, parts);
        }
    }

    /// Does what another shard, or this one, asks of partitions here.
    pub(crate) fn handle_partition_requests(
        &mut self,
        shard: ShardId,
        gather: u64,
        parts: impl IntoIterator<Item = RoutedRequest<S::Chunk>>,
    ) {
        self.partitions.handle_requests(self.now, shard, gather, parts);
        self.drain_partitions();
    }

    /// Hands an answer to whoever gathers.
    pub(crate) fn send_partition_response(&mut self, ticket: ReplyTo, tell: PartitionResponse<S::Chunk>) {
        if ticket.shard == self.shard {
            self.handle_partition_response(self.shard, ticket, tell);
        } else {
            self.outgoing_responses.entry(ticket.shard).or_default().push((ticket, tell));
        }
    }

    /// An answer arrived. It may be late, or come again for a fetch that waits.
    pub(crate) fn handle_partition_response(
        &mut self,
        from: ShardId,
        ticket: ReplyTo,
        tell: PartitionResponse<S::Chunk>,
    ) {
        if let PartitionResponse::Produce(result) = tell {
            return api::k00_produce::resolve(
                self,
                ticket,
                result.map_or_else(ProduceStatus::failed, ProduceStatus::Appended),
            );
        }
        if matches!(ticket.slot, leader::SLOT | dead_letters::SLOT) {
            return self.share_log_read(ticket, tell);
        }
        if let PartitionResponse::ListOffsets(end) = tell
            && self.share_offset_requests.contains_key(&ticket.request_id)
        {
            return api::k90_describe_share_group_offsets::local_end_read(self, ticket, end);
        }
        if let PartitionResponse::WriteTxnMarker(result) = tell
            && self.coordinators.transactions.marker_told(self.now, ticket, result)
        {
            return;
        }
        if let PartitionResponse::Fetch(fetched) = &tell
            && let Some(gather) = self.pending_requests.get(ticket.request_id)
        {
            self.note_traffic(gather.origin, from, fetched.size_bytes());
        }
        if self.pending_requests.fill(ticket, tell) {
            self.complete_request(ticket.request_id);
        }
    }

    /// Responds with the parts that are there.
    pub(super) fn complete_request(&mut self, id: u64) {
        let Some(gather) = self.pending_requests.close(id) else { return };
        match &gather.kind {
            RequestKind::Fetch(wait) => {
                self.end_watches(id, wait);
                api::k01_fetch::finish(self, &gather, wait);
            }
            RequestKind::ListOffsets => api::k02_list_offsets::finish(self, &gather),
            RequestKind::DeleteRecords(_) => api::k21_delete_records::finish(self, &gather),
            RequestKind::OffsetForLeaderEpoch => api::k23_offset_for_leader_epoch::finish(self, &gather),
            RequestKind::DescribeProducers => api::k61_describe_producers::finish(self, &gather),
            RequestKind::WriteTxnMarkers(markers) => api::k27_write_txn_markers::finish(self, &gather, markers),
            RequestKind::AlterReplicaLogDirs => api::k34_alter_replica_log_dirs::finish(self, &gather),
        }
    }

    fn end_watches(&mut self, id: u64, wait: &api::k01_fetch::DelayedFetch) {
        for &owner in &wait.watching_shards {
            if owner == self.shard {
                self.partitions.cancel_delayed_fetch(self.shard, id);
            } else {
                self.effects.push_back(Effect::Send { to: owner, msg: ShardMessage::UnwatchFetch { request_id: id } });
            }
        }
    }

    /// A connection is gone: its long polls wait for nothing any more.
    pub(crate) fn cancel_fetches(&mut self, conn: ConnId) {
        for id in self.pending_requests.fetches_of(conn) {
            if let Some(gather) = self.pending_requests.close(id)
                && let RequestKind::Fetch(wait) = &gather.kind
            {
                self.end_watches(id, wait);
            }
        }
    }
}
