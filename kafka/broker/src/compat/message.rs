//! The messages between shards as release 0.3 had them, and their conversions to and from [`ShardMessage`].

use crate::PartitionKey;
use crate::connections::Client;
use crate::connections::heartbeat_hold::HoldEndReason;
use crate::group::query::{GroupQuery, GroupResult};
use crate::io::{ConnId, Origin, ReplyPart};
use crate::log_dirs::{PartitionFilter, PreferredLogDir, Replica};
use crate::metadata::MetadataImage;
use crate::partition::ask::{AskPart, PartTicket, TellPart};
use crate::serve::cluster::streams_topics::StreamsTopics;
use crate::serve::shard_message::ShardMessage;
use crate::store::Chunk;
use crate::txn::operation::{TxnOperation, TxnResult};
use std::sync::Arc;

#[doc(hidden)]
#[deprecated(note = "only `Message` carries it")]
#[derive(Clone, Debug)]
pub struct GroupAsk(GroupQuery);

#[doc(hidden)]
#[deprecated(note = "only `Message` carries it")]
#[derive(Clone, Debug)]
pub struct GroupTell(GroupResult);

#[doc(hidden)]
#[deprecated(note = "only `Message` carries it")]
#[derive(Clone, Debug)]
pub struct TxnAsk(TxnOperation);

#[doc(hidden)]
#[deprecated(note = "only `Message` carries it")]
#[derive(Clone, Debug)]
pub struct TxnTell(TxnResult);

#[doc(hidden)]
#[deprecated(note = "the messages between shards are internal; pass them on without matching on them")]
#[derive(Debug)]
pub enum Message<C: Chunk> {
    Forward { origin: Origin, frame: C, client: Client },
    EndHold { conn: ConnId, ending: HoldEndReason },
    Answer { origin: Origin, parts: Vec<ReplyPart<C>> },
    Close { origin: Origin, reason: String },
    Ask { gather: u64, parts: Vec<AskPart<C>> },
    Tell { parts: Vec<TellPart<C>> },
    GroupAsk { ticket: PartTicket, ask: GroupAsk },
    GroupTell { ticket: PartTicket, tell: GroupTell },
    TxnAsk { ticket: PartTicket, ask: TxnAsk },
    TxnTell { ticket: PartTicket, tell: TxnTell },
    ShareState(crate::serve::share_state::StateMessage),
    DirsAsk { gather: u64, wanted: PartitionFilter },
    DirsTell { gather: u64, replicas: Vec<Replica> },
    DirWish(PreferredLogDir),
    Unwatch { gather: u64 },
    Image(Arc<MetadataImage>),
    ImageApplied { version: i64 },
    EnsureTopic { name: Arc<str> },
    StreamsTopics(StreamsTopics),
    Left,
    AllLeft { version: i64 },
    WantProducerIds,
    ProducerIds { first: Option<i64> },
    Stranded,
    Damaged(bool),
    LostVote(bool),
    Share(crate::serve::shares::SharePayload<C>),
    Idle(crate::serve::idle_fetches::IdleMessage),
}

impl<C: Chunk> Message<C> {
    /// Returns `None` for the variants that no shard sends.
    #[doc(hidden)]
    #[deprecated(note = "use `broker::internal::ShardMessage`")]
    pub fn into_shard_message(self) -> Option<ShardMessage<C>> {
        Some(match self {
            Message::Forward { origin, frame, client } => ShardMessage::ForwardedRequest { origin, frame, client },
            Message::EndHold { conn, ending } => ShardMessage::EndHeartbeatWait { conn, ending },
            Message::Answer { origin, parts } => ShardMessage::ForwardedResponse { origin, parts },
            Message::Close { origin, reason } => ShardMessage::CloseConnection { origin, reason },
            Message::Ask { gather, parts } => {
                ShardMessage::PartitionRequests { request_id: gather, parts: convert_requests(parts) }
            }
            Message::Tell { parts } => ShardMessage::PartitionResponses { parts: convert_responses(parts) },
            Message::GroupAsk { ticket, ask: GroupAsk(query) } => {
                ShardMessage::GroupQuery { reply_to: ticket.into(), query }
            }
            Message::GroupTell { ticket, tell: GroupTell(result) } => {
                ShardMessage::GroupResult { reply_to: ticket.into(), result }
            }
            Message::TxnAsk { ticket, ask: TxnAsk(operation) } => {
                ShardMessage::TxnOperation { reply_to: ticket.into(), operation }
            }
            Message::TxnTell { ticket, tell: TxnTell(result) } => {
                ShardMessage::TxnResult { reply_to: ticket.into(), result }
            }
            Message::ShareState(message) => ShardMessage::ShareState(message),
            Message::DirsAsk { gather, wanted } => ShardMessage::ListReplicas { request_id: gather, wanted },
            Message::DirsTell { gather, replicas } => ShardMessage::ReplicasListed { request_id: gather, replicas },
            Message::DirWish(wish) => ShardMessage::PreferredDir(wish),
            Message::Unwatch { gather } => ShardMessage::CancelDelayedFetch { request_id: gather },
            Message::Image(image) => ShardMessage::Image(image),
            Message::ImageApplied { version } => ShardMessage::ImageApplied { version },
            Message::EnsureTopic { name } => ShardMessage::EnsureTopic { name },
            Message::StreamsTopics(message) => ShardMessage::StreamsTopics(message),
            Message::Left => ShardMessage::ShutdownAllowed,
            Message::Stranded => ShardMessage::DisconnectClients,
            Message::Damaged(is_damaged) => ShardMessage::Damaged(is_damaged),
            Message::LostVote(has_lost_vote) => ShardMessage::LostVote(has_lost_vote),
            Message::Share(payload) => ShardMessage::Share(payload),
            Message::Idle(message) => ShardMessage::IdleFetch(message),
            Message::AllLeft { .. } | Message::WantProducerIds | Message::ProducerIds { .. } => return None,
        })
    }
}

impl<C: Chunk> From<ShardMessage<C>> for Message<C> {
    fn from(message: ShardMessage<C>) -> Message<C> {
        match message {
            ShardMessage::ForwardedRequest { origin, frame, client } => Message::Forward { origin, frame, client },
            ShardMessage::EndHeartbeatWait { conn, ending } => Message::EndHold { conn, ending },
            ShardMessage::ForwardedResponse { origin, parts } => Message::Answer { origin, parts },
            ShardMessage::CloseConnection { origin, reason } => Message::Close { origin, reason },
            ShardMessage::PartitionRequests { request_id: gather, parts } => {
                Message::Ask { gather, parts: convert_requests(parts) }
            }
            ShardMessage::PartitionResponses { parts } => Message::Tell { parts: convert_responses(parts) },
            ShardMessage::GroupQuery { reply_to: ticket, query } => {
                Message::GroupAsk { ticket: ticket.into(), ask: GroupAsk(query) }
            }
            ShardMessage::GroupResult { reply_to: ticket, result } => {
                Message::GroupTell { ticket: ticket.into(), tell: GroupTell(result) }
            }
            ShardMessage::TxnOperation { reply_to: ticket, operation } => {
                Message::TxnAsk { ticket: ticket.into(), ask: TxnAsk(operation) }
            }
            ShardMessage::TxnResult { reply_to: ticket, result } => {
                Message::TxnTell { ticket: ticket.into(), tell: TxnTell(result) }
            }
            ShardMessage::ShareState(message) => Message::ShareState(message),
            ShardMessage::ListReplicas { request_id: gather, wanted } => Message::DirsAsk { gather, wanted },
            ShardMessage::ReplicasListed { request_id: gather, replicas } => Message::DirsTell { gather, replicas },
            ShardMessage::PreferredDir(wish) => Message::DirWish(wish),
            ShardMessage::CancelDelayedFetch { request_id: gather } => Message::Unwatch { gather },
            ShardMessage::Image(image) => Message::Image(image),
            ShardMessage::ImageApplied { version } => Message::ImageApplied { version },
            ShardMessage::EnsureTopic { name } => Message::EnsureTopic { name },
            ShardMessage::StreamsTopics(message) => Message::StreamsTopics(message),
            ShardMessage::ShutdownAllowed => Message::Left,
            ShardMessage::DisconnectClients => Message::Stranded,
            ShardMessage::Damaged(is_damaged) => Message::Damaged(is_damaged),
            ShardMessage::LostVote(has_lost_vote) => Message::LostVote(has_lost_vote),
            ShardMessage::Share(payload) => Message::Share(payload),
            ShardMessage::IdleFetch(message) => Message::Idle(message),
        }
    }
}

fn convert_requests<A: Into<B>, B>(parts: Vec<(u32, PartitionKey, A)>) -> Vec<(u32, PartitionKey, B)> {
    parts.into_iter().map(|(slot, key, request)| (slot, key, request.into())).collect()
}

fn convert_responses<T: Into<U>, U, A: Into<B>, B>(parts: Vec<(T, A)>) -> Vec<(U, B)> {
    parts.into_iter().map(|(reply_to, response)| (reply_to.into(), response.into())).collect()
}
