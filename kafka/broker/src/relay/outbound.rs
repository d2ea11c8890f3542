//! The queues of the broker that receives a client's requests: one for its own replicas, and two for each other leader.
//!
//! A part enters its queue on arrival and leaves it in order, whether it is uploaded or not. A part that was sent is never sent
//! again, unless the leader has said that it did not execute it. The transport's budget bounds the queues, because it counts
//! each request until its response.

use super::transfers::{TransferId, Transfers};
use super::wire::{self, Verdict};
use super::{Output, Outputs};
use crate::cluster::links::{Call, Channel, Outcome};
use crate::io::{ConnId, PartitionKey};
use crate::metadata::{MetadataImage, PartitionImage};
use crate::partition::request::{Acks, FetchResult, PartitionRequest, PartitionResponse, ProduceError, ReplyTo};
use crate::store::Chunk;
use protocol::ErrorCode;
use protocol::batch::HEADER_LEN;
use protocol::messages::{EnvelopeRequest, EnvelopeResponse};
use rustc_hash::{FxBuildHasher, FxHashMap};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::BuildHasher;
use tiering::relay::{Location, PIECE_BYTES_MAX, Piece};

/// A smaller batch goes directly: its reference would save little.
const UPLOAD_BYTES_MIN: usize = 256;

/// The size of one message, unless it has a single part. It stays below any likely `socket.request.max.bytes`.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// The calls in flight on a lane. The leader reads only 256 of a connection, and parts that wait here can still be cancelled.
const CALLS_IN_FLIGHT_MAX: usize = 128;
/// About what a part adds to a message besides its records.
const PART_BYTES: usize = 80;

/// How long a leader may take. It responds by itself after [`super::inbound::WAIT_MS`].
const CALL_TIMEOUT_MS: u64 = super::inbound::WAIT_MS + 5_000;

/// The records that a shard holds beyond what the transport counts: those that have grown by recompression, and those of
/// closed connections.
const EXTRA_BYTES_MAX: usize = 128 << 20;

type Context<'a> = crate::cluster::context::Context<'a, RelayCall>;

/// The purpose of a request to another broker.
#[derive(Debug)]
pub(crate) enum RelayCall {
    /// `generation` is the lane's when it was sent.
    Forward {
        leader: i32,
        channel: Channel,
        generation: u64,
    },
    Exemption,
}

/// One partition of a client's request.
#[derive(Debug)]
pub(crate) struct Part<C> {
    conn: ConnId,
    reply_to: ReplyTo,
    key: PartitionKey,
    request: PartitionRequest<C>,
    /// Present until its upload has ended.
    upload: Option<TransferId>,
    /// Its client has given it up, so it is not sent if it has not been.
    is_cancelled: bool,
}

/// The parts for one connection to a leader.
#[derive(Debug)]
struct Lane<C> {
    unsent: VecDeque<Part<C>>,
    /// The parts of each call in flight, oldest first.
    sent: VecDeque<Vec<Part<C>>>,
    /// It rises when the calls in flight are taken back, so that their responses are ignored.
    generation: u64,
    /// The next call is the first of its generation.
    is_resending: bool,
}

#[derive(Debug)]
pub(crate) struct Outbound<C> {
    local: VecDeque<Part<C>>,
    /// How many parts of `local` each partition has.
    local_counts: FxHashMap<PartitionKey, usize>,
    /// By leader and channel.
    lanes: BTreeMap<(i32, Channel), Lane<C>>,
    /// The number of all parts, and the size of their records.
    part_count: usize,
    held_bytes: usize,
}

impl<C: Chunk> Part<C> {
    pub(crate) fn new(conn: ConnId, reply_to: ReplyTo, key: PartitionKey, request: PartitionRequest<C>) -> Part<C> {
        assert!(wire::is_forwardable(&request), "{request:?} concerns this replica");
        Part { conn, reply_to, key, request, upload: None, is_cancelled: false }
    }

    /// Starts the upload of its batch, if it has one that is worth it.
    pub(crate) fn upload(&mut self, transfers: &mut Transfers, state: &PartitionImage) {
        let PartitionRequest::Produce(params) = &self.request else { return };
        let size_bytes = params.records.len();
        if is_worth_uploading(size_bytes) && !params.may_be_message_set && params.expected_end_offset.is_none() {
            // The order of the replicas differs between partitions, and must not matter.
            let readers =
                state.replicas.iter().fold(0, |sum: u64, id| sum.wrapping_add(FxBuildHasher.hash_one((id, id))));
            let piece = Piece::new(readers, params.records.slice(HEADER_LEN..size_bytes));
            self.upload = Some(transfers.upload(self.key.topic, piece));
        }
    }

    /// Whether it no longer waits for its upload.
    fn poll_ready(&mut self, transfers: &mut Transfers) -> bool {
        let Some(id) = self.upload else { return true };
        if self.is_cancelled {
            transfers.forget(id);
        } else {
            let Some(location) = transfers.poll_upload(id) else { return false };
            self.set_location(location);
        }
        self.upload = None;
        true
    }

    fn set_location(&mut self, location: Option<Location>) {
        if let PartitionRequest::Produce(params) = &mut self.request {
            params.location = location.map(Box::new);
        }
    }

    fn record_bytes(&self) -> usize {
        if let PartitionRequest::Produce(params) = &self.request { params.records.len() } else { 0 }
    }

    /// The bytes of its records that the connection to the leader carries.
    fn sent_bytes(&self) -> usize {
        match &self.request {
            PartitionRequest::Produce(params) if params.location.is_some() => HEADER_LEN + Location::BYTES,
            _ => self.record_bytes(),
        }
    }

    /// Its result if the leader has none. A batch's error must not say that it was not written, unless that is certain.
    fn failure(&self, code: ErrorCode) -> PartitionResponse<C> {
        match self.request {
            PartitionRequest::Produce(_) if code == ErrorCode::RequestTimedOut => {
                let message = "the leader has not answered the broker in this zone; the records may have been written";
                PartitionResponse::Produce(Err(ProduceError::new(code, message.to_owned())))
            }
            PartitionRequest::Produce(_) => PartitionResponse::Produce(Err(code.into())),
            PartitionRequest::Fetch(_) => PartitionResponse::Fetch(FetchResult::failed(ErrorCode::NotLeaderOrFollower)),
            PartitionRequest::ListOffsets(_) => PartitionResponse::ListOffsets(Err(code)),
            PartitionRequest::ListSegments { .. } => PartitionResponse::ListSegments(Err(code)),
            PartitionRequest::DeleteRecords { .. } => PartitionResponse::DeleteRecords(Err(code)),
            PartitionRequest::OffsetForLeaderEpoch { .. } => PartitionResponse::OffsetForLeaderEpoch(Err(code)),
            PartitionRequest::DescribeProducers => PartitionResponse::DescribeProducers(Err(code)),
            PartitionRequest::WriteTxnMarker(..) => PartitionResponse::WriteTxnMarker(Err(code)),
            PartitionRequest::Acknowledge(_) | PartitionRequest::AlterReplicaLogDir(_) => {
                unreachable!("not forwardable")
            }
        }
    }

    /// What the client gets for the leader's result.
    fn result(&self, result: Result<PartitionResponse<C>, ErrorCode>) -> PartitionResponse<C> {
        let unanswered = self.failure(ErrorCode::RequestTimedOut);
        match result {
            Ok(result) if std::mem::discriminant(&result) != std::mem::discriminant(&unanswered) => unanswered,
            // The leader does not wait for records. The error makes the consumer back off, where an empty result would not.
            Ok(PartitionResponse::Fetch(it))
                if it.code == ErrorCode::None && it.chunks.is_empty() && it.diverging_epoch.is_none() =>
            {
                unanswered
            }
            Ok(result) => result,
            Err(code) => self.failure(code),
        }
    }
}

/// Whether a batch of this size is uploaded.
pub(crate) fn is_worth_uploading(size_bytes: usize) -> bool {
    (UPLOAD_BYTES_MIN..=PIECE_BYTES_MAX).contains(&size_bytes)
}

impl<C: Chunk> Outbound<C> {
    pub(super) fn new() -> Self {
        let (local, local_counts, lanes) = Default::default();
        Outbound { local, local_counts, lanes, part_count: 0, held_bytes: 0 }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.part_count == 0
    }

    /// The size of the records in the queues, and of those that a leader has not answered.
    pub(crate) fn held_bytes(&self) -> usize {
        self.held_bytes
    }

    pub(crate) fn has_spare_memory(&self) -> bool {
        self.held_bytes < EXTRA_BYTES_MAX
    }

    /// Whether a batch for this node's replica must queue, so that it overtakes no other.
    pub(crate) fn has_local(&self, key: &PartitionKey) -> bool {
        self.local_counts.contains_key(key) && !marks::injected_bug!("relay: let a direct batch overtake an upload")
    }

    /// Queues a part for `leader`, or else for this node's replica.
    pub(crate) fn push(&mut self, part: Part<C>, leader: Option<i32>) {
        self.part_count += 1;
        self.held_bytes += part.record_bytes();
        let Some(leader) = leader else {
            *self.local_counts.entry(part.key).or_default() += 1;
            return self.local.push_back(part);
        };

        // Responses keep their order, so a query must not wait behind what waits for the replicas.
        use PartitionRequest::{DeleteRecords, Produce, WriteTxnMarker};
        let is_write = matches!(part.request, Produce(_) | DeleteRecords { .. } | WriteTxnMarker(..));
        let channel = if is_write { Channel::EntryProduces } else { Channel::EntryQueries };
        let new = || Lane { unsent: VecDeque::new(), sent: VecDeque::new(), generation: 0, is_resending: false };
        self.lanes.entry((leader, channel)).or_insert_with(new).unsent.push_back(part);
    }

    pub(crate) fn has_parts_of(&self, conn: ConnId) -> bool {
        let lanes = self.lanes.values().flat_map(|lane| lane.unsent.iter().chain(lane.sent.iter().flatten()));
        self.local.iter().chain(lanes).any(|part| part.conn == conn)
    }

    /// A client has closed its connection, or its request has timed out, so it may begin its next transaction. Only a
    /// producer without acknowledgements still expects its batches to be written.
    pub(crate) fn cancel(&mut self, conn: ConnId) {
        let has_spare_memory = self.has_spare_memory();
        let lanes =
            self.lanes.values_mut().flat_map(|lane| lane.unsent.iter_mut().chain(lane.sent.iter_mut().flatten()));
        for part in self.local.iter_mut().chain(lanes).filter(|part| part.conn == conn) {
            let is_expected = matches!(&part.request, PartitionRequest::Produce(params) if params.acks == Acks::None);
            part.is_cancelled = !(is_expected && has_spare_memory);
        }
    }

    /// Passes on the parts that are ready. The outcomes of all ended calls must have been handled, or a part could follow a lost
    /// one on a new connection.
    pub(crate) fn drive(&mut self, cx: &mut Context<'_>, transfers: &mut Transfers, outputs: &mut Outputs<C>) {
        let mut dropped = Vec::new();
        while let Some(part) = self.local.pop_front_if(|part| part.poll_ready(transfers)) {
            match self.local_counts.get_mut(&part.key) {
                Some(count @ 2..) => *count -= 1,
                _ => _ = self.local_counts.remove(&part.key),
            }
            if part.is_cancelled {
                dropped.push(part);
            } else {
                self.release(&part);
                outputs.push_back(Output::Submit(part.reply_to, part.key, part.request));
            }
        }

        for (&(leader, channel), lane) in &mut self.lanes {
            while lane.sent.len() < CALLS_IN_FLIGHT_MAX {
                let parts = lane.next_message(transfers, &mut dropped);
                if parts.is_empty() {
                    break;
                }
                for part in parts.iter().filter(|_| cx.image.is_in_other_rack(leader)) {
                    transfers.traffic.of(part.key.topic).cross_zone_bytes += part.sent_bytes() as u64;
                }
                lane.send(cx, leader, channel, parts);
            }
        }

        for part in dropped {
            marks::reached!("relay: a part was dropped before it was sent");
            self.finish(&part, part.failure(ErrorCode::RequestTimedOut), outputs);
        }
    }

    /// Handles a leader's response, or the failure of its connection.
    pub(crate) fn handle_response(
        &mut self,
        call: &RelayCall,
        outcome: &Outcome<C>,
        transfers: &mut Transfers,
        outputs: &mut Outputs<C>,
        now_ms: u64,
    ) {
        let RelayCall::Forward { leader, channel, generation } = *call else { return };
        let Some(lane) = self.lanes.get_mut(&(leader, channel)).filter(|lane| lane.generation == generation) else {
            return;
        };
        let response = outcome.read(EnvelopeResponse::decode).ok();
        let verdict = response.and_then(|response| Verdict::<C>::decode(&response.response_data?));

        if matches!(verdict, Some(Verdict::SendDirectly))
            || (verdict.is_none() && marks::injected_bug!("relay: resend after a broken link"))
        {
            marks::reached!("relay: an entry sent its batches again, directly");
            transfers.fall_back(format!("broker {leader} cannot download this node's objects"), now_ms);
            return lane.take_back(transfers);
        }

        let Some(parts) = lane.sent.pop_front() else { unreachable!("each call ends once") };
        let results = match verdict {
            Some(Verdict::Results(results)) if results.len() == parts.len() => results,
            _ if channel == Channel::EntryQueries => vec![Err(ErrorCode::NotLeaderOrFollower); parts.len()],
            // The leader may have appended any of the batches.
            _ => {
                marks::reached!("relay: the link to a leader broke with batches in flight");
                vec![Err(ErrorCode::RequestTimedOut); parts.len()]
            }
        };

        // No replica has seen these batches fail, so none would keep those behind them from overtaking their retries.
        let unanswered = parts.iter().zip(&results).filter(|(_, it)| it.is_err() && channel == Channel::EntryProduces);
        let fenced = BTreeSet::from_iter(unanswered.map(|(part, _)| part.conn));
        if !fenced.is_empty() {
            lane.unsent.iter_mut().for_each(|part| part.is_cancelled |= fenced.contains(&part.conn));
            outputs.extend(fenced.into_iter().map(Output::Fence));
        }

        for (part, result) in parts.iter().zip(results) {
            if let Ok(PartitionResponse::Fetch(fetched)) = &result {
                transfers.traffic.of(part.key.topic).cross_zone_bytes += fetched.size_bytes() as u64;
            }
            self.finish(part, part.result(result), outputs);
        }
    }

    fn finish(&mut self, part: &Part<C>, result: PartitionResponse<C>, outputs: &mut Outputs<C>) {
        self.release(part);
        outputs.push_back(Output::Result(part.reply_to, result));
    }

    fn release(&mut self, part: &Part<C>) {
        self.part_count -= 1;
        self.held_bytes -= part.record_bytes();
    }
}

impl<C: Chunk> Lane<C> {
    /// Takes the ready parts that fit one message. Uploaded records count too, because the leader needs memory for them.
    fn next_message(&mut self, transfers: &mut Transfers, dropped: &mut Vec<Part<C>>) -> Vec<Part<C>> {
        let (mut parts, mut size_bytes) = (Vec::new(), 0);
        while let Some(part) = self.unsent.pop_front_if(|part| {
            (parts.is_empty() || size_bytes + part.record_bytes() <= MESSAGE_BYTES_MAX) && part.poll_ready(transfers)
        }) {
            if part.is_cancelled {
                dropped.push(part);
            } else {
                size_bytes += PART_BYTES + part.record_bytes();
                parts.push(part);
            }
        }
        parts
    }

    fn send(&mut self, cx: &mut Context<'_>, leader: i32, channel: Channel, parts: Vec<Part<C>>) {
        let requests = parts.iter().map(|part| (part.key, &part.request));
        let is_resent = std::mem::take(&mut self.is_resending);
        let data = wire::encode_forward(cx.settings.node_id, cx.image.end_offset(), is_resent, requests);
        self.sent.push_back(parts);

        let purpose = RelayCall::Forward { leader, channel, generation: self.generation };
        match cx.image.broker_address(leader) {
            Some(to) => cx.links.call(&to, channel, envelope(data), purpose, cx.now.mono_ms + CALL_TIMEOUT_MS),
            None => cx.links.fail_unroutable(purpose),
        }
    }

    /// The leader has executed none of the calls in flight. Their parts and all later ones go directly.
    fn take_back(&mut self, transfers: &mut Transfers) {
        self.unsent = self.sent.drain(..).flatten().chain(self.unsent.drain(..)).collect();
        for part in &mut self.unsent {
            part.upload.take().into_iter().for_each(|id| transfers.forget(id));
            part.set_location(None);
        }
        (self.generation, self.is_resending) = (self.generation + 1, true);
    }
}

/// Tells the other brokers to stop steering a client. One that misses it is told again when the client comes back.
pub(crate) fn announce_exemption(cx: &mut Context<'_>, id: super::zones::CallerId) {
    let image: &MetadataImage = cx.image;
    let others = image.brokers().into_iter().filter(|id| *id != image.settings().node_id);
    for to in others.filter_map(|id| image.broker_address(id)) {
        let call = envelope(wire::encode_exemption(id));
        cx.links.call(&to, Channel::EntryQueries, call, RelayCall::Exemption, cx.now.mono_ms + CALL_TIMEOUT_MS);
    }
    cx.wake();
}

fn envelope(data: Vec<u8>) -> Call {
    Call::of(EnvelopeRequest { request_data: data.into(), ..EnvelopeRequest::default() })
}
