//! The messages between an entry and a leader, in an Envelope's data after [`ENVELOPE_PREFIX`].
//!
//! They carry requests as the shards exchange them, after the entry has authorized the client and charged its quotas.
//! Fields follow each other in the order of the lists below. Integers are big-endian, a list or a string has a 32-bit count,
//! and an option, a result or an enum begins with one byte.

mod field;

use super::zones::CallerId;
use crate::io::PartitionKey;
use crate::partition::producers::ActiveProducer;
use crate::partition::request::{
    Acks, DownloadWait, FetchClient, FetchParams, FetchResult, ListOffsetsParams, PartitionRequest, PartitionResponse,
    ProduceError, ProduceParams, ProduceResult, SentOffsets, TimestampAndOffset, TxnMarkerParams, TxnVerification,
};
use crate::store::Chunk;
use field::{Field, fields, get, get_bytes, get_list, put, put_bytes};
use protocol::batch::{AbortedTransaction, HEADER_LEN, Marker};
use protocol::internal::relay::ENVELOPE_PREFIX;
use protocol::{ErrorCode, Uuid};
use tiering::relay::Location;

const FORWARD: u8 = 0;
const EXEMPT: u8 = 1;

/// What a broker sends.
#[derive(Debug)]
pub(crate) enum Message<C> {
    Forward(Forward<C>),
    /// Stop steering this client. The response is empty.
    Exempt(CallerId),
}

/// Requests for partitions that the receiver leads.
#[derive(Debug)]
pub(crate) struct Forward<C> {
    /// The sender's broker id.
    pub(crate) entry: i32,
    /// The end of the metadata that the entry has applied.
    pub(crate) metadata_offset: i64,
    /// It is the first after a [`Verdict::SendDirectly`].
    pub(crate) is_resent: bool,
    /// A Produce with a location has only the header of its batch.
    pub(crate) parts: Vec<(PartitionKey, PartitionRequest<C>)>,
}

/// The response to a [`Forward`].
#[derive(Debug)]
pub(crate) enum Verdict<C> {
    /// One for each part, or the error of a part that its replica has not answered.
    Results(Vec<Result<PartitionResponse<C>, ErrorCode>>),
    /// A download has failed. Nothing of this message was executed, and no later one will be until one [`Forward::is_resent`].
    SendDirectly,
}

/// Whether a request can be forwarded. The others concern the replica that receives them.
pub(crate) fn is_forwardable<C>(request: &PartitionRequest<C>) -> bool {
    match request {
        PartitionRequest::ListOffsets(params) => params.replica_id == -1,
        PartitionRequest::Acknowledge(_) | PartitionRequest::AlterReplicaLogDir(_) => false,
        _ => true,
    }
}

pub(super) fn encode_forward<'a, C: Chunk>(
    entry: i32,
    metadata_offset: i64,
    is_resent: bool,
    parts: impl ExactSizeIterator<Item = (PartitionKey, &'a PartitionRequest<C>)>,
) -> Vec<u8> {
    let mut to = ENVELOPE_PREFIX.to_vec();
    put!(&mut to; FORWARD, entry, metadata_offset, is_resent, parts.len() as u32);
    for (key, request) in parts {
        key.put(&mut to);
        put_request(&mut to, request);
    }
    to
}

pub(crate) fn encode_exemption(id: CallerId) -> Vec<u8> {
    let mut to = ENVELOPE_PREFIX.to_vec();
    put!(&mut to; EXEMPT, id);
    to
}

/// `None` if the bytes are malformed.
pub(crate) fn decode_message<C: Chunk>(bytes: &[u8]) -> Option<Message<C>> {
    let from = &mut bytes.strip_prefix(&ENVELOPE_PREFIX)?;
    match get(from)? {
        FORWARD => Some(Message::Forward(Forward {
            entry: get(from)?,
            metadata_offset: get(from)?,
            is_resent: get(from)?,
            parts: get_list(from, |from| Some((get(from)?, get_request(from)?)))?,
        })),
        EXEMPT => Some(Message::Exempt(get(from)?)),
        _ => None,
    }
}

impl<C: Chunk> Verdict<C> {
    pub(super) fn encode(&self) -> Vec<u8> {
        let Verdict::Results(results) = self else { return vec![1] };
        let mut to = vec![0];
        put!(&mut to; results.len() as u32);
        results.iter().for_each(|result| put_result(&mut to, result));
        to
    }

    pub(super) fn decode(mut bytes: &[u8]) -> Option<Verdict<C>> {
        match get::<u8>(&mut bytes)? {
            0 => get_list(&mut bytes, get_result).map(Verdict::Results),
            1 => Some(Verdict::SendDirectly),
            _ => None,
        }
    }
}

fn put_request<C: Chunk>(to: &mut Vec<u8>, request: &PartitionRequest<C>) {
    match request {
        PartitionRequest::Produce(it) => {
            put!(to; 0_u8, it.acks, it.zstd_allowed, it.may_be_message_set, it.txn_verification, it.expected_end_offset);
            put!(to; it.location.as_deref().copied());
            put_bytes(to, if it.location.is_some() { &it.records[..HEADER_LEN] } else { &it.records });
        }
        PartitionRequest::Fetch(it) => {
            put!(to; 1_u8, it.offset, it.bytes_max as u32, it.current_leader_epoch, it.last_fetched_epoch, it.read_committed);
        }
        PartitionRequest::ListOffsets(params) => put!(to; 2_u8, params),
        PartitionRequest::ListSegments { timestamp, count_max } => put!(to; 3_u8, timestamp, *count_max as u32),
        PartitionRequest::DeleteRecords { offset } => put!(to; 4_u8, offset),
        PartitionRequest::OffsetForLeaderEpoch { current_epoch, epoch } => put!(to; 5_u8, current_epoch, epoch),
        PartitionRequest::DescribeProducers => put!(to; 6_u8),
        PartitionRequest::WriteTxnMarker(params, prepared_ms) => put!(to; 7_u8, params, prepared_ms),
        PartitionRequest::Acknowledge(_) | PartitionRequest::AlterReplicaLogDir(_) => unreachable!("not forwardable"),
    }
}

fn get_request<C: Chunk>(from: &mut &[u8]) -> Option<PartitionRequest<C>> {
    Some(match get::<u8>(from)? {
        0 => PartitionRequest::Produce(ProduceParams {
            acks: get(from)?,
            zstd_allowed: get(from)?,
            may_be_message_set: get(from)?,
            txn_verification: get(from)?,
            expected_end_offset: get(from)?,
            location: get::<Option<Location>>(from)?.map(Box::new),
            records: C::from_vec(get_bytes(from)?.to_vec()),
        }),
        1 => {
            let (offset, bytes_max) = (get(from)?, get::<u32>(from)? as usize);
            PartitionRequest::Fetch(FetchParams {
                offset,
                bytes_max,
                shard_bytes_max: bytes_max,
                current_leader_epoch: get(from)?,
                last_fetched_epoch: get(from)?,
                read_committed: get(from)?,
                bytes_min: 0,
                min_one_batch: false,
                client: FetchClient::LeaderOnlyConsumer,
                download_wait: DownloadWait::IfRepeated,
            })
        }
        2 => PartitionRequest::ListOffsets(get(from)?),
        3 => PartitionRequest::ListSegments { timestamp: get(from)?, count_max: get::<u32>(from)? as usize },
        4 => PartitionRequest::DeleteRecords { offset: get(from)? },
        5 => PartitionRequest::OffsetForLeaderEpoch { current_epoch: get(from)?, epoch: get(from)? },
        6 => PartitionRequest::DescribeProducers,
        7 => PartitionRequest::WriteTxnMarker(get(from)?, get(from)?),
        _ => return None,
    })
}

fn put_result<C: Chunk>(to: &mut Vec<u8>, result: &Result<PartitionResponse<C>, ErrorCode>) {
    match result {
        Ok(PartitionResponse::Produce(result)) => put!(to; 0_u8, result),
        Ok(PartitionResponse::Fetch(it)) => {
            put!(to; 1_u8, SentOffsets::of(it), it.code, it.diverging_epoch, it.aborted, it.may_need_recompression);
            put!(to; it.size_bytes() as u32);
            it.chunks.iter().for_each(|chunk| to.extend_from_slice(chunk));
        }
        Ok(PartitionResponse::ListOffsets(result)) => put!(to; 2_u8, result),
        Ok(PartitionResponse::ListSegments(result)) => put!(to; 3_u8, result),
        Ok(PartitionResponse::DeleteRecords(result)) => put!(to; 4_u8, result),
        Ok(PartitionResponse::OffsetForLeaderEpoch(result)) => put!(to; 5_u8, result),
        Ok(PartitionResponse::DescribeProducers(result)) => put!(to; 6_u8, result),
        Ok(PartitionResponse::WriteTxnMarker(result)) => put!(to; 7_u8, result),
        Ok(PartitionResponse::AlterReplicaLogDir(_)) => unreachable!("not forwardable"),
        Err(code) => put!(to; u8::MAX, code),
    }
}

fn get_result<C: Chunk>(from: &mut &[u8]) -> Option<Result<PartitionResponse<C>, ErrorCode>> {
    Some(Ok(match get::<u8>(from)? {
        0 => PartitionResponse::Produce(get(from)?),
        1 => {
            let offsets: SentOffsets = get(from)?;
            PartitionResponse::Fetch(FetchResult {
                code: get(from)?,
                diverging_epoch: get(from)?,
                aborted: get(from)?,
                may_need_recompression: get(from)?,
                chunks: Vec::from_iter(
                    Some(get_bytes(from)?).filter(|it| !it.is_empty()).map(|it| C::from_vec(it.to_vec())),
                ),
                is_urgent: true,
                ..offsets.to_result()
            })
        }
        2 => PartitionResponse::ListOffsets(get(from)?),
        3 => PartitionResponse::ListSegments(get(from)?),
        4 => PartitionResponse::DeleteRecords(get(from)?),
        5 => PartitionResponse::OffsetForLeaderEpoch(get(from)?),
        6 => PartitionResponse::DescribeProducers(get(from)?),
        7 => PartitionResponse::WriteTxnMarker(get(from)?),
        u8::MAX => return Some(Err(get(from)?)),
        _ => return None,
    }))
}

fields!(PartitionKey: topic, index);
fields!(TxnVerification: transactional_id, adds_partition, is_verified);
fields!(ListOffsetsParams: timestamp, current_epoch, replica_id, read_committed);
fields!(TxnMarkerParams: producer_id, epoch, marker, bumps_epoch, checks_coordinator_epoch);
fields!(Marker: is_commit, coordinator_epoch);
fields!(ProduceResult: base_offset, append_time_ms, log_start);
fields!(ProduceError: code, message, records);
fields!(SentOffsets: high_watermark, last_stable_offset, log_start);
fields!(AbortedTransaction: producer_id, first, last);
fields!(TimestampAndOffset: timestamp, offset, epoch);
fields!(ActiveProducer: producer_id, epoch, last_sequence, last_timestamp, coordinator_epoch, transaction_start);

impl Field for Acks {
    fn put(&self, to: &mut Vec<u8>) {
        put!(to; *self as u8);
    }

    fn get(from: &mut &[u8]) -> Option<Acks> {
        let number = get::<u8>(from)?;
        [Acks::None, Acks::Leader, Acks::All].into_iter().find(|acks| *acks as u8 == number)
    }
}

impl Field for ErrorCode {
    fn put(&self, to: &mut Vec<u8>) {
        put!(to; self.code());
    }

    fn get(from: &mut &[u8]) -> Option<ErrorCode> {
        Some(ErrorCode::try_from(get::<i16>(from)?).unwrap_or(ErrorCode::UnknownServerError))
    }
}

impl Field for Uuid {
    fn put(&self, to: &mut Vec<u8>) {
        to.extend(self.0);
    }

    fn get(from: &mut &[u8]) -> Option<Uuid> {
        from.split_off(..16)?.try_into().ok().map(Uuid)
    }
}

impl Field for Location {
    fn put(&self, to: &mut Vec<u8>) {
        self.encode(to);
    }

    fn get(from: &mut &[u8]) -> Option<Location> {
        Location::decode(from.split_off(..Location::BYTES)?)
    }
}
